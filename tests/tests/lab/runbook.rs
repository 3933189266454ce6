//! Runs the commands of a page in docs/runbooks, and compares what they print with the page.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Instant;

use quorate_tests::lab::text;

use crate::cluster::Cluster;

/// The user and the group of the operator on this machine.
const NOBODY: u32 = 65_534;

/// In a context, quorate asks before it changes a cluster, and only at a terminal.
const CONFIRMED: &str = r#"
quorate() {
    if command quorate "$@" --help </dev/null | grep -e '-y, --yes' >/dev/null; then set -- "$@" --yes; fi
    command quorate "$@"
}
"#;

/// Gives the operator the programs, the site and a login to the nodes. It runs before each command,
/// because the stories change the site as root.
const HAND_OVER: &str = r#"
mkdir -p "$OPERATOR"/{bin,safe}
cp --update "$QUORATE_BIN/quorate" "$OPERATOR/bin/quorate"
cp --update "$("$LAB" bin kubectl)" "$OPERATOR/bin/kubectl"
cp "$SITE/../ssh/key" "$OPERATOR/key"
sed "s,^IdentityFile .*,IdentityFile $OPERATOR/key," "$SITE/../ssh/config" >"$OPERATOR/ssh-config"
chown -R "$ID:$ID" "$OPERATOR" "$SITE"
"#;

/// A page.
pub(crate) struct Runbook {
    text: String,
    /// Whether its commands run as alice on the node `admin`, instead of on this machine.
    is_of_user: bool,
}

/// Runs a command as alice, in the directory with her cluster.yaml.
pub(crate) fn as_user(cluster: &Cluster, command: &str) -> Output {
    let script = format!("set -eo pipefail; cd cluster; {command}");
    cluster.lab.in_node("admin", &["runuser", "--login", "alice", "--command", &script])
}

/// Returns the home directory of the operator on this machine, which ends with the lab.
pub(crate) fn home(cluster: &Cluster) -> PathBuf {
    cluster.lab.site.with_file_name("operator")
}

/// Runs a command on this machine without root, in a context as `quorate up` creates it.
fn as_operator(cluster: &Cluster, command: &str) -> Output {
    let (home, site) = (home(cluster), &cluster.lab.site);
    let as_root = |script: &str| {
        let mut shell = Command::new("bash");
        shell.args(["-euc", script]).env("LAB", cluster.lab.command("lab").get_program());
        shell.env("ID", NOBODY.to_string());
        let output = shell.env("OPERATOR", &home).env("SITE", site).output().unwrap();
        assert!(output.status.success(), "{script}: {}", text(&output));
    };
    let run = |command: &str| {
        let mut shell = Command::new("bash");
        let script = format!("ssh() {{ command ssh -F ~/ssh-config \"$@\"; }}\n{command}");
        shell.args(["-c", &script]).uid(NOBODY).gid(NOBODY).current_dir(site).env_clear();
        shell.env("PATH", format!("{}/bin:/usr/bin:/bin", home.display()));
        shell.env("HOME", &home).env("KUBECONFIG", site.join("kubeconfig")).output().unwrap()
    };
    let is_new = !home.exists();
    as_root(HAND_OVER);
    if is_new {
        let added = run(r#"quorate context add production -f cluster.yaml --state "$PWD""#);
        assert!(added.status.success(), "{}", text(&added));
    }
    let output = run(command);
    as_root(r#"chown -R 0:0 "$SITE""#);
    output
}

/// A command, and the lines that the page shows of its output.
struct Example<'a> {
    /// The command with its prompt: `$` on the admin machine, `#` on a node.
    line: &'a str,
    shown: Vec<&'a str>,
}

impl Runbook {
    /// Reads a page.
    pub(crate) fn of(page: &str) -> Self {
        let path = format!("{}/../docs/runbooks/{page}.md", env!("CARGO_MANIFEST_DIR"));
        Self { text: fs::read_to_string(&path).unwrap(), is_of_user: false }
    }

    /// Lets [`as_user`] run the commands.
    pub(crate) fn of_user(self) -> Self {
        Self { is_of_user: true, ..self }
    }

    /// Replaces an example, such as the ID of a backup, by the value in this cluster.
    pub(crate) fn with(self, example: &str, value: &str) -> Self {
        assert!(self.text.contains(example), "the page has no {example}");
        Self { text: self.text.replace(example, value), ..self }
    }

    /// Runs the commands that show the disaster. They may fail.
    pub(crate) fn be_sure(&self, cluster: &Cluster) {
        self.play(cluster, "Diagnose");
    }

    /// Runs the commands of another section, which have to succeed.
    pub(crate) fn run(&self, cluster: &Cluster, section: &str) {
        assert_eq!(self.play(cluster, section), [""; 0], "these commands failed");
    }

    /// Runs the sections `Repair` and `Check`.
    pub(crate) fn repair(&self, cluster: &Cluster) {
        self.run(cluster, "Repair");
        self.run(cluster, "Check");
    }

    /// Returns the commands that failed.
    fn play(&self, cluster: &Cluster, section: &str) -> Vec<&str> {
        let mut failed = Vec::new();
        for Example { line, shown } in self.examples(section) {
            let began = Instant::now();
            let output = self.execute(cluster, line);
            let printed = text(&output);
            println!("{line}\n{printed}after {:.1} s", began.elapsed().as_secs_f64());
            for shown in shown {
                assert!(
                    printed.lines().any(|it| matches(shown, it)),
                    "{line} does not print: {shown}"
                );
            }
            failed.extend((!output.status.success()).then_some(line));
        }
        failed
    }

    fn examples(&self, title: &str) -> Vec<Example<'_>> {
        let mut sections = self.text.split("\n## ");
        let section = sections.find(|section| section.lines().next() == Some(title)).unwrap();
        let blocks = section.split("```").skip(1).step_by(2);
        let mut examples: Vec<Example<'_>> = Vec::new();
        for line in blocks.flat_map(|block| block.lines().skip(1)) {
            if line.starts_with("$ ") || line.starts_with("# ") {
                examples.push(Example { line, shown: Vec::new() });
            } else {
                examples.last_mut().unwrap().shown.push(line);
            }
        }
        assert!(!examples.is_empty(), "{title} has no commands");
        examples
    }

    /// Runs a command on the admin machine, or as root on the node that its comment names.
    fn execute(&self, cluster: &Cluster, line: &str) -> Output {
        let (prompt, line) = line.split_once(' ').unwrap();
        let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
        if prompt == "$" {
            let script = format!("{CONFIRMED}{command}");
            let run = if self.is_of_user { as_user } else { as_operator };
            return run(cluster, &script);
        }
        cluster.lab.in_node(comment.strip_prefix("on ").unwrap(), &["bash", "-c", command])
    }
}

/// Returns whether a line is as a page shows it, where `...` stands for any text.
fn matches(shown: &str, line: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (shown, line) = (words(shown), words(line));
    let mut parts = shown.split("...");
    let rest = line.strip_prefix(parts.next().unwrap());
    let rest =
        rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some_and(|rest| rest.is_empty() || shown.ends_with("..."))
}
