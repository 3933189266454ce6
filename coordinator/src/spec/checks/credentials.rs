//! Reads the private files that `credentialsFile` names. No message has any of their values.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_proto::Secret;

use crate::spec::parser::companion::{LARGEST, read};
use crate::spec::parser::report::Report;

pub(super) const CREDENTIALS_HINT: &str =
    "write one line USER:PASSWORD into it, and run `chmod 600` for it";
const OF_BACKUP: &str = "spec.backup.credentialsFile";

/// Returns the text of a file that only its owner reads, and when it was modified.
fn private(file: &Path) -> Result<(Secret, u64), String> {
    let text = Secret::new(read(file, LARGEST).map_err(|error| error.to_string())?);
    let metadata = fs::metadata(file).map_err(|error| error.to_string())?;
    if metadata.mode() & 0o077 != 0 {
        return Err(format!("other users can read {}", file.display()));
    }
    Ok((text, metadata.mtime().unsigned_abs()))
}

/// Returns `USER:PASSWORD` from such a file.
pub(super) fn credentials(file: &Path) -> Result<(Secret, u64), String> {
    let (text, modified_s) = private(file)?;
    let line = text.expose().trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    let parts = line.split_once(':').filter(|_| !line.contains(char::is_control));
    let Some((user, password)) = parts else {
        return Err(format!("{} has another format", file.display()));
    };
    if password.starts_with("//") && (user.starts_with("http") || user.starts_with("socks")) {
        return Err(format!("{} has a URL, not a user and a password", file.display()));
    }
    if user.trim() != user || password.starts_with(char::is_whitespace) {
        return Err(format!("{} has a space beside the user or the colon", file.display()));
    }
    Ok((Secret::new(line.to_owned()), modified_s))
}

/// Returns the lines `NAME=VALUE` for restic from a file, which may be written for a shell.
pub(super) fn restic_variables(
    file: &Path,
    repository: Option<&str>,
    report: &mut Report,
) -> Option<Secret> {
    const HINT: &str =
        "write lines such as AWS_ACCESS_KEY_ID=KEY into it, and run `chmod 600` for it";
    const LITERAL: &str = "write the value itself, in single quotes: quorate runs no shell";
    let (text, _) = report.parsed(OF_BACKUP, private(file), HINT)?;
    let mut lines = String::new();
    for (number, line) in (1..).zip(text.expose().trim_start_matches('\u{feff}').lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = format!("line {number} of {}", file.display());
        let assignment = assignment(line).ok_or_else(|| format!("{place} is not NAME=VALUE"));
        let (name, written) = report.parsed(OF_BACKUP, assignment, HINT)?;
        let value = shell_value(written).map_err(|why| format!("{place} {why}"));
        let Value { text, is_ambiguous } = report.parsed(OF_BACKUP, value, LITERAL)?;
        if is_ambiguous {
            let message =
                format!("a shell would change the value in {place}, and quorate does not");
            report.warn(OF_BACKUP, message, LITERAL);
        }
        if let Some(hint) = why_ignored(name, &text, repository) {
            report.error(OF_BACKUP, format!("{name} in {place} has no effect"), hint);
        }
        lines.extend([name, "=", &text, "\n"]);
    }
    let lines = Some(lines).filter(|lines| !lines.is_empty());
    let lines = lines.ok_or_else(|| format!("{} has no variable", file.display()));
    report.parsed(OF_BACKUP, lines, HINT).map(Secret::new)
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let exported = line.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t']));
    let (name, value) = exported.map_or(line, str::trim_start).split_once('=')?;
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-@".contains(letter);
    (!name.is_empty() && name.chars().all(is_plain)).then_some((name, value))
}

/// Returns a hint for a variable that the nodes set themselves.
fn why_ignored(name: &str, value: &str, repository: Option<&str>) -> Option<&'static str> {
    match name {
        "RESTIC_REPOSITORY" if repository == Some(value) => None,
        "RESTIC_REPOSITORY" | "RESTIC_REPOSITORY_FILE" => {
            Some("remove the line, and write the repository into spec.backup.repository")
        }
        "RESTIC_PASSWORD" | "RESTIC_PASSWORD_FILE" | "RESTIC_PASSWORD_COMMAND" => Some(
            "remove the line: the password of the repository is that of the state directory, see \
             docs/tasks/backups.md",
        ),
        _ => None,
    }
}

struct Value {
    text: String,
    /// Whether a shell and an environment file of Docker would read it differently.
    is_ambiguous: bool,
}

/// Reads what follows `=`. Without quotes, the text up to a comment is taken literally.
fn shell_value(written: &str) -> Result<Value, &'static str> {
    let code = without_comment(written);
    let expanded = outside_single_quotes(code);
    let is_variable = |name: &str| {
        !name.is_empty() && name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
    };
    let is_reference = expanded.trim_matches('"').strip_prefix('$').is_some_and(is_variable);
    if is_reference || expanded.contains("$(") || expanded.contains("${") || code.starts_with('`') {
        return Err("has a variable or a command of the shell");
    }
    if !code.starts_with(['"', '\'']) {
        let is_ambiguous =
            code.contains(['$', '`', '\\', '"', '\'']) || code.starts_with(['~', ' ']);
        return Ok(Value { text: code.to_owned(), is_ambiguous });
    }
    match shlex::split(code).as_deref() {
        Some([word]) => {
            Ok(Value { text: word.clone(), is_ambiguous: expanded.contains(['$', '`']) })
        }
        Some(_) => Err("has text after its closing quote"),
        None => Err("has a quote that does not end"),
    }
}

/// Returns each character with its position and the quote that is open before it. A backslash and
/// the character that it escapes are left out.
fn with_quotes(text: &str) -> impl Iterator<Item = (usize, char, Option<char>)> {
    let mut open = None;
    let mut is_escaped = false;
    text.char_indices().filter_map(move |(at, letter)| {
        let before = open;
        let is_skipped = is_escaped || (letter == '\\' && open != Some('\''));
        is_escaped = is_skipped && !is_escaped;
        match (open, letter) {
            _ if is_skipped => return None,
            (None, '"' | '\'') => open = Some(letter),
            (Some(quote), _) if quote == letter => open = None,
            _ => {}
        }
        Some((at, letter, before))
    })
}

fn without_comment(written: &str) -> &str {
    let mut hashes =
        with_quotes(written).filter(|&(_, letter, open)| letter == '#' && open.is_none());
    let code =
        hashes.find_map(|(at, ..)| written.get(..at).filter(|code| code.ends_with([' ', '\t'])));
    code.unwrap_or(written).trim_end()
}

fn outside_single_quotes(code: &str) -> String {
    let outside = with_quotes(code).filter(|(.., open)| *open != Some('\''));
    outside.map(|(_, letter, _)| letter).collect()
}
