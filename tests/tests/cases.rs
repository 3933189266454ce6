//! The specifications in tests/cases, with mistakes that people have made. The first line of each
//! has the severity of its worst problems, and their fields; `-` stands for the whole file.

mod goals;

use std::fs;

use quorate::spec::{self, Problems, Severity};

use crate::house::root;

#[test]
#[expect(clippy::print_stdout, reason = "`make cases` shows the table")]
fn specifications_are_judged_as_expected() {
    let files = fs::read_dir(root().join("tests/cases")).unwrap().map(|it| it.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|it| it.extension().is_some_and(|it| it == "yaml")).collect();
    files.sort();
    let (mut passed, mut messages) = (0, Vec::new());
    println!("\n| case | expected | result |\n|---|---|---|");
    for file in &files {
        let (name, text) = (file.file_stem().unwrap().display(), fs::read_to_string(file).unwrap());
        let expected = text.lines().next().unwrap().strip_prefix("# expected: ").unwrap();
        let (verdict, mut problems) = match spec::load(file) {
            Ok(loaded) if loaded.warnings.is_empty() => ("valid", Vec::new()),
            Ok(loaded) => ("warning", loaded.warnings),
            Err(Problems(problems)) => ("error", problems),
        };
        problems.retain(|it| verdict == "warning" || it.severity == Severity::Error);
        let paths = problems.iter().map(|it| if it.path.is_empty() { "-" } else { &*it.path });
        let found = Vec::from_iter([verdict].into_iter().chain(paths)).join(" ");
        passed += usize::from(found == expected);
        let result =
            if found == expected { "passed".to_owned() } else { format!("FAILED: {found}") };
        println!("| {name} | {expected} | {result} |");
        messages.extend(problems.iter().map(|it| format!("{name}: {}\n  {}", it.message, it.hint)));
    }
    println!("\n{passed} passed, {} failed", files.len() - passed);
    assert_eq!(passed, files.len());
    insta::assert_snapshot!(messages.join("\n"));
}
