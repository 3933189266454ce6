//! Contexts and hints, for a user with two clusters.

use std::fs;
use std::process::Output;

use nix::pty::openpty;
use quorate_tests::lab::text;

use super::one_node;
use super::site::LocalSite;

/// Runs `quorate` without QUORATE_STATE, in a folder of the site.
fn within(site: &LocalSite, folder: &str, words: &str) -> Output {
    site.command(words).env_remove("QUORATE_STATE").current_dir(site.path(folder)).output().unwrap()
}

/// Returns the command after `next:`, without the name of the program.
fn next(output: &Output) -> String {
    let printed = text(output);
    let line = printed.lines().find(|line| line.starts_with("next: ")).expect(&printed);
    line.split('`').nth(1).unwrap().strip_prefix("quorate ").unwrap().to_owned()
}

/// Adds the current context `production`, whose agent is the only one, and `staging`.
fn add_contexts(site: &LocalSite) {
    let spec = fs::read_to_string(site.path("state/cluster.yaml")).unwrap();
    fs::write(site.path("staging.yaml"), spec.replace("name: local", "name: staging")).unwrap();
    for words in [
        "context add production -f state/cluster.yaml --state state",
        "context add -f staging.yaml",
        "init --context staging",
    ] {
        let output = within(site, "", words);
        assert!(output.status.success(), "{words}: {}", text(&output));
    }
}

#[test]
fn pasted_hint_selects_the_same_cluster() {
    let (site, _, _agent) = one_node();
    fs::copy(site.path("state/cluster.yaml"), site.path("a.yaml")).unwrap();
    assert_eq!(
        next(&within(&site, "", "plan -f a.yaml --state state")),
        "apply -f a.yaml --state state"
    );
    let state = site.path("state");
    assert_eq!(next(&site.quorate("status")), format!("apply --state {}", state.display()));
    add_contexts(&site);
    assert_eq!(next(&within(&site, "", "plan")), "apply --context production");
    assert_eq!(
        next(&within(&site, "", "plan --context production -f a.yaml")),
        "apply --context production -f a.yaml"
    );
}

#[test]
fn file_is_used_with_its_own_site_only() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    assert!(site.path("home/.local/share/quorate/sites/staging/site.id").exists());
    let reaches = |folder, words| {
        within(&site, folder, &format!("certs status --strict{words}")).status.code()
    };
    assert_eq!((reaches("", ""), reaches("", " -f staging.yaml")), (Some(0), Some(1)));
    assert_eq!(reaches("", " --context production -f staging.yaml"), Some(2));
    fs::copy(site.path("staging.yaml"), site.path("copy.yaml")).unwrap();
    assert_eq!(reaches("", " --context production -f copy.yaml"), Some(2));
    within(&site, "", "context use staging");
    assert_eq!((reaches("", ""), reaches("state", "")), (Some(1), Some(0)));
}

#[test]
fn commands_ask_with_and_without_a_context() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    let asks = |words: &str| {
        let output = within(&site, "state", words);
        output.status.code() == Some(4) && text(&output).contains("again with --yes")
    };
    for words in [
        "apply",
        "upgrade",
        "restore",
        "restore --abort",
        "node remove cp-2",
        "node replace cp-1 cp-2",
        "node drain cp-1",
        "node maintain --all --reboot",
        "certs renew",
        "certs rotate-ca",
        "endpoint change",
        "etcd defrag",
        "trust rotate --retire",
        "trust deny operator alice",
    ] {
        assert!(asks(words), "{words}");
        assert!(asks(&format!("{words} --state .")), "{words} without a context");
        assert!(!asks(&format!("{words} --dry-run")), "{words}");
    }
    assert_eq!(site.report("runs")["runs"], serde_json::json!([]));
    assert_eq!(site.report("trust status")["generation"], 1);
    assert!(!asks("trust deny operator alice --yes"));
    assert!(
        within(&site, "", "context add ci -f state/cluster.yaml --state state --no-confirm")
            .status
            .success()
    );
    assert!(!asks("trust deny operator bob --context ci"));
    assert_eq!(site.report("trust status")["generation"], 3);
    assert!(!asks("certs renew --expiring") && !asks("certs renew --expiring --state ."));
}

#[test]
fn restore_warns_once_of_returning_keys() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    for (words, asks) in [("restore", true), ("restore --yes", false)] {
        let terminal = openpty(None, None).unwrap();
        nix::unistd::write(&terminal.master, b"local\n").unwrap();
        let mut quorate = site.command(words);
        quorate.env_remove("QUORATE_STATE").current_dir(site.path("state")).stdin(terminal.slave);
        let printed = text(&quorate.output().unwrap());
        assert_eq!(printed.matches("is trusted again").count(), 1, "{printed}");
        let (_, after_warning) = printed.split_once("is trusted again").unwrap();
        assert_eq!(after_warning.contains("Type the name"), asks, "{printed}");
    }
}

#[test]
fn bash_completes_nodes_and_contexts() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    let completed = |words: &str| {
        let quorate = site.command("");
        let script = format!(
            "source <(\"$0\" completion bash); COMP_WORDS=(quorate {words}); \
             COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
             _quorate \"$0\" \"${{COMP_WORDS[-1]}}\" \"${{COMP_WORDS[-2]}}\"; echo \"${{COMPREPLY[*]}}\""
        );
        let mut bash = std::process::Command::new("bash");
        bash.args(["-c", &script]).arg(quorate.get_program()).env_clear();
        let output = bash.env("HOME", site.path("home")).current_dir(site.path("")).output();
        text(&output.unwrap()).trim().to_owned()
    };
    assert_eq!(completed("node drain ''"), "cp-1");
    assert_eq!(completed("status --context s"), "staging");
    assert_eq!(completed("context use ''"), "production staging");
}

#[test]
fn broken_context_hides_no_other() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    fs::write(site.path("staging.yaml"), "spec: [").unwrap();
    let report = site.report("context status");
    let [production, staging] = [0, 1].map(|index| &report["contexts"][index]);
    assert_eq!(production["cluster"]["reachable"], 1);
    assert_eq!(production["cluster"]["health"]["state"], "absent");
    assert!(staging["cluster"].is_null() && staging["error"].is_string(), "{staging}");
    site.exits(1, "context status --strict");
}

#[test]
fn new_specification_warns_of_a_taken_name() {
    let (site, _, _agent) = one_node();
    add_contexts(&site);
    let warns = |name: &str| {
        let output = site.quorate(&format!("spec new --control-planes 192.0.2.1 --name {name}"));
        assert!(output.status.success(), "{}", text(&output));
        text(&output).contains("staging.yaml")
    };
    assert_eq!([warns("staging"), warns("third")], [true, false]);
}
