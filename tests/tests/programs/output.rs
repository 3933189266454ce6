//! Every command with `-o json` and `-o yaml`.

use clap::{Command, CommandFactory as _};
use quorate::cli::Cli;
use quorate_tests::lab::text;
use serde_json::Value;

use super::one_node;
use super::site::LocalSite;

/// Each command on a site with one bare machine, and its exit code. Those that would use SSH or a
/// package repository get no specification.
const LINES: &[(&str, i32)] = &[
    ("init --state ../other", 0),
    ("adopt --state ../other", 1),
    ("state backup ../copy", 0),
    ("context add --state .", 0),
    ("context use local", 0),
    ("context list", 0),
    ("context status", 0),
    ("context remove local", 0),
    ("spec new --control-planes 192.0.2.11", 0),
    ("spec check", 0),
    ("spec import missing.yaml", 3),
    ("spec get", 1),
    ("spec schema", 0),
    ("spec explain spec.nodes", 0),
    ("up -f missing.yaml", 3),
    ("plan", 0),
    ("apply --dry-run", 0),
    ("upgrade --dry-run", 4),
    ("verify", 1),
    ("status", 0),
    ("dashboard --listen 0.0.0.0:0", 2),
    ("doctor", 0),
    ("repair --dry-run", 4),
    ("drill --dry-run", 4),
    ("metrics targets", 0),
    ("kubeconfig", 0),
    ("bundle create -f missing.yaml", 3),
    ("bundle serve missing.tar", 1),
    ("endpoint change --dry-run", 4),
    ("serve --listen 127.0.0.1:0 --until-enrolled cp-1", 0),
    ("node install -f missing.yaml", 3),
    ("node cloud-init cp-9 --preinstalled", 2),
    ("node token cp-9", 0),
    ("node list", 0),
    ("node approve cp-9 --code wrong", 1),
    ("node claim cp-9 --address 127.0.0.1:0 --state ../none", 1),
    ("node remove cp-1 --dry-run", 4),
    ("node replace cp-1 cp-2 --dry-run", 2),
    ("node rejoin cp-9 --dry-run", 2),
    ("node cordon cp-1", 4),
    ("node uncordon cp-1", 4),
    ("node drain cp-1 cp-2", 2),
    ("node updates", 0),
    ("node maintain cp-1 --reboot --dry-run", 2),
    ("agent upgrade -f missing.yaml", 3),
    ("logs cp-1 kubelet --context none", 2),
    ("destroy -f missing.yaml", 3),
    ("operator issue reader --role viewer --out reader.json", 0),
    ("operator link reader", 1),
    ("certs status", 0),
    ("certs renew --dry-run", 4),
    ("certs rotate-ca --dry-run", 4),
    ("certs rotate-keys --dry-run", 4),
    ("backup rotate-key --dry-run", 4),
    ("backup now --dry-run", 4),
    ("backup list", 0),
    ("backup check --dry-run", 4),
    ("backup drill --dry-run", 4),
    ("backup diff", 4),
    ("backup get --namespace shop", 4),
    ("backup fetch ../fetched", 1),
    ("backup key", 0),
    ("restore --dry-run", 0),
    ("etcd status", 0),
    ("etcd defrag --dry-run", 4),
    ("etcd accept --dry-run", 4),
    ("audit verify", 0),
    ("audit show cp-1", 0),
    ("audit accept cp-1", 0),
    ("trust status", 0),
    ("trust push", 0),
    ("trust renew --all", 0),
    ("trust reissue", 0),
    ("trust deny operator reader", 0),
    ("trust deny operators --dry-run", 0),
    ("trust deny node cp-9", 0),
    ("trust deny key 0000000000000000000000000000000000000000000000000000000000000000", 0),
    ("trust rotate", 0),
    ("cluster shutdown --dry-run", 4),
    ("cluster resume --timeout 0s", 1),
    ("cluster move --yes --no-kubeconfig", 4),
    ("node test-bmc cp-1 --yes", 2),
    ("runs list", 0),
    ("runs show", 0),
];

/// Returns the names of all commands without subcommands.
fn leaves(command: &Command, name: &str) -> Vec<String> {
    if !command.has_subcommands() {
        return vec![name.trim_start().to_owned()];
    }
    command
        .get_subcommands()
        .flat_map(|it| leaves(it, &format!("{name} {}", it.get_name())))
        .collect()
}

/// Runs a command, and returns its exit code and its results.
fn results(site: &LocalSite, line: &str, format: &str) -> (Option<i32>, Vec<Value>) {
    let output = site.quorate(&format!("{line} -o {format}"));
    let printed = std::str::from_utf8(&output.stdout).unwrap();
    let values: Option<Vec<Value>> = match format {
        "json" => printed.lines().map(|line| serde_json::from_str(line).ok()).collect(),
        _ => serde_saphyr::from_multiple(printed).ok(),
    };
    let is_data = |values: &Vec<Value>| {
        !values.is_empty() && values.iter().all(|it| it.is_object() || it.is_array())
    };
    let values = values.filter(is_data).unwrap_or_else(|| panic!("{line}: {}", text(&output)));
    (output.status.code(), values)
}

#[test]
fn every_command_is_listed() {
    let is_listed = |name: &String| {
        let is_line = |line: &str| format!("{line} ").starts_with(&format!("{name} "));
        // It prints a script.
        name == "completion" || LINES.iter().any(|(line, _)| is_line(line))
    };
    let commands = leaves(&Cli::command(), "");
    assert_eq!(
        Vec::from_iter(commands.iter().filter(|it| !is_listed(it))),
        [""; 0],
        "not in LINES"
    );
}

#[test]
fn every_command_prints_only_json() {
    prints_only("json");
}

#[test]
fn every_command_prints_only_yaml() {
    prints_only("yaml");
}

fn prints_only(format: &str) {
    let mut wrong = Vec::new();
    let (site, host, _agent) = one_node();
    host.state().put("/etc/kubernetes/admin.conf", "apiVersion: v1\nkind: Config\n");
    for (line, expected) in LINES {
        let (code, values) = results(&site, line, format);
        let error = values.last().unwrap().pointer("/error/exit_code");
        // The differences that `verify` finds are its result.
        let is_error = *expected != 0 && *line != "verify";
        if code != Some(*expected) || error != is_error.then(|| Value::from(*expected)).as_ref() {
            wrong.push(format!("{line} -o {format}: {code:?}, {error:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn early_errors_are_results_too() {
    let site = LocalSite::empty();
    std::fs::write(site.path("cluster.yaml"), "apiVersion: quorate.dev/v1alpha1\nknid: a").unwrap();
    let error = |line| results(&site, line, "json").1.remove(0)["error"].take();
    assert_eq!(error("plan --fast")["kind"], "usage");
    assert_eq!(error("plan --context none")["kind"], "usage");
    assert!(error("plan")["details"].as_str().unwrap().contains("knid"));
}
