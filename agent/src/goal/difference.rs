//! Collects the files that a check finds different, with the lines that its goal would change.
//!
//! Every role may send a check, so its drifts quote no files. These lines only answer a signed
//! question.

use std::sync::{Mutex, PoisonError};

use quorate_proto::Redactor;
use quorate_proto::inquiry::FileDifference;
use quorate_proto::redact::{HIDDEN, Lines};
use similar::{Algorithm, DiffTag, capture_diff_slices};

/// Most lines for one file.
const MOST_LINES: usize = 40;
/// Most characters of a line.
const LONGEST: usize = 200;
/// Files below these paths are keys, or may be as a whole.
const PRIVATE: [&str; 3] = ["/etc/kubernetes/files/", "/etc/kubernetes/pki/", "/etc/quorate/"];
/// Whatever follows a name with one of these is hidden. `value` is that of a pod's variable.
const SECRET_NAMES: [&str; 8] =
    ["pass", "secret", "token", "credential", "auth", "key", "header", "value"];
/// The ends of names whose values are no secrets.
const PUBLIC_NAMES: [&str; 4] = ["file", "-mode", "anonymous-auth", "client-cert-auth"];
/// Sections of the kubelet's configuration.
const PUBLIC_LINES: [&str; 2] = ["authentication:", "authorization:"];

tokio::task_local! {
    static NOTED: Mutex<Vec<FileDifference>>;
}

/// Runs a check, and returns its result with the files that it has noted.
pub(super) async fn collected<F: Future>(check: F) -> (F::Output, Vec<FileDifference>) {
    let collect = async {
        let output = check.await;
        (output, with_noted(std::mem::take).unwrap_or_default())
    };
    NOTED.scope(Mutex::default(), collect).await
}

fn with_noted<T>(action: impl FnOnce(&mut Vec<FileDifference>) -> T) -> Option<T> {
    NOTED.try_with(|noted| action(&mut noted.lock().unwrap_or_else(PoisonError::into_inner))).ok()
}

/// Notes that a file would get another text. It does nothing outside of [`collected`].
pub(super) fn note(path: &str, found: &str, wanted: &str) {
    with_noted(|noted| {
        let mut difference = FileDifference::default();
        path.clone_into(&mut difference.path);
        difference.lines = shown(path, found, wanted);
        noted.push(difference);
    });
}

/// Returns the lines of a file's change that may be shown.
pub(super) fn shown(path: &str, found: &str, wanted: &str) -> Vec<String> {
    if PRIVATE.iter().any(|private| path.starts_with(private)) {
        Vec::new()
    } else {
        lines(found, wanted)
    }
}

/// Notes that a file would be written whose content must not be shown.
pub(super) fn note_path(path: &str) {
    note(path, "", "");
}

/// Returns whether the check runs inside of [`collected`], so that it is worth judging a difference.
pub(super) fn is_collected() -> bool {
    with_noted(|_| ()).is_some()
}

/// Marks the file that was noted last: a person has only added settings, which work.
pub(super) fn mark_as_working_addition() {
    with_noted(|noted| {
        noted.last_mut().into_iter().for_each(|last| last.is_working_addition = true);
    });
}

fn lines(found: &str, wanted: &str) -> Vec<String> {
    let [old, new] = [found, wanted].map(|text| Vec::from_iter(text.lines()));
    let [shown_old, shown_new] = [&old, &new].map(|lines| without_secrets(lines));
    let mut lines = Vec::new();
    for operation in capture_diff_slices(Algorithm::Myers, &old, &new) {
        let (tag, removed, added) = operation.as_tag_tuple();
        if tag != DiffTag::Equal {
            let removed = shown_old.get(removed).into_iter().flatten();
            lines.extend(removed.map(|line| format!("- {line:.LONGEST$}")));
            let added = shown_new.get(added).into_iter().flatten();
            lines.extend(added.map(|line| format!("+ {line:.LONGEST$}")));
        }
    }
    if lines.len() > MOST_LINES {
        let more = lines.len() - MOST_LINES;
        lines.truncate(MOST_LINES);
        lines.push(format!("and {more} more lines"));
    }
    lines
}

/// Hides the values of names that suggest a secret, also those that follow on further lines.
fn without_secrets(lines: &[&str]) -> Vec<String> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let mut redactor = Lines::new(Redactor::default());
    // The indentation of a secret name whose value follows, and whether that has begun.
    let mut open: Option<(usize, bool)> = None;
    let mut shown = Vec::new();
    for line in lines {
        let redacted = redactor.line(line);
        let continues = |(depth, has_begun): &(usize, bool)| {
            let is_item = indentation(line) == *depth && line.trim_start().starts_with('-');
            indentation(line) > *depth || (!has_begun && (is_item || !line.contains([':', '='])))
        };
        if let Some((depth, _)) = open.filter(continues) {
            open = Some((depth, true));
            shown.push(format!("{}{HIDDEN}", " ".repeat(indentation(line))));
            continue;
        }
        open = None;
        shown.push(match split_at_secret(&redacted) {
            Some((_, value))
                if value.trim_matches([' ', '|', '>', '-', '[', '"', '\'']).is_empty() =>
            {
                open = Some((indentation(line), false));
                redacted
            }
            Some((name, _)) => format!("{name}{HIDDEN}"),
            None => redacted,
        });
    }
    shown
}

/// Splits a line after the first name that suggests a secret, with its separator.
fn split_at_secret(line: &str) -> Option<(&str, &str)> {
    if PUBLIC_LINES.contains(&line) {
        return None;
    }
    let is_separator = |letter: char| letter.is_whitespace() || "=:".contains(letter);
    let is_secret = |name: &str| {
        SECRET_NAMES.iter().any(|part| name.contains(part))
            && !PUBLIC_NAMES.iter().any(|end| name.ends_with(end))
            && !name.starts_with('/')
    };
    let mut end = 0;
    line.to_ascii_lowercase().split_inclusive(is_separator).find(|word| {
        end += word.len();
        is_secret(word.trim_end_matches(is_separator))
    })?;
    let value = line.get(end..)?.trim_start_matches(is_separator);
    line.split_at_checked(line.len() - value.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_lines_are_shown() {
        let shown = lines("a\n- --v=2\n- --no-such-flag\nb\n", "a\n- --v=2\nb\nc\n");
        assert_eq!(shown, ["- - --no-such-flag", "+ c"]);
    }

    #[test]
    fn secrets_are_hidden_in_each_format() {
        for text in [
            "    - --oidc-client-secret=canary",
            "    - --etcd-password\n    - canary",
            "    env:\n    - name: DSN\n      value: canary",
            "    - name: DSN\n      value: |\n        first\n        a: canary",
            "  password = \"canary\"",
            "  Authorization = [\n    \"Basic canary\",\n  ]",
            "[host.a.header]\n  x-login = \"canary\"",
            "  stats auth admin:canary",
            "  auth_pass canary",
            "KUBELET_EXTRA_ARGS=--v=2 --token=canary",
            "HTTPS_PROXY=http://user:canary@proxy:3128",
        ] {
            let shown = lines(text, "").join("\n");
            assert!(!shown.is_empty() && !shown.contains("canary"), "{shown}");
        }
    }

    #[test]
    fn modes_and_paths_are_shown() {
        for text in [
            "- --authorization-mode=Node,RBCA",
            "authorization:\n  mode: RBCA",
            "- --token-auth-file=/RBCA",
        ] {
            assert!(lines(text, "").join("\n").contains("RBCA"), "{text}");
        }
    }

    #[tokio::test]
    async fn keys_are_named_without_their_lines() {
        let check = async { note("/etc/kubernetes/files/tokens.csv", "canary", "") };
        let ((), noted) = collected(check).await;
        assert_eq!(Vec::from_iter(noted.iter().map(|file| file.lines.len())), [0]);
    }
}
