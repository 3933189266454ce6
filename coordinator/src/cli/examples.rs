//! The examples at the end of the help of everyday commands.

use clap::Command;

use crate::manual::with_installed_paths;

/// A purpose, and the command line for it.
type Example = (&'static str, &'static str);

/// Each command with its page of the manual and its examples, in the order of `quorate --help`.
/// clap wraps the help at the width of the terminal, so a line has at most 80 columns.
const EXAMPLES: &[(&str, &str, &[Example])] = &[
    (
        "up",
        "docs/tasks/ssh.md",
        &[
            ("Create the cluster of ./cluster.yaml, or apply an edit of that file", "quorate up"),
            (
                "Use another file, and do not ask for confirmation",
                "quorate up --file staging.yaml --yes",
            ),
        ],
    ),
    (
        "plan",
        "docs/tasks/pipelines.md",
        &[
            ("Show what an edit of cluster.yaml changes", "quorate plan"),
            ("Save the plan for a review", "quorate plan --out plan.json"),
        ],
    ),
    (
        "apply",
        "docs/tasks/pipelines.md",
        &[
            ("Apply cluster.yaml to nodes that are already enrolled", "quorate apply"),
            ("Apply a saved plan in a pipeline", "quorate apply plan.json --yes"),
        ],
    ),
    (
        "upgrade",
        "docs/tasks/upgrades.md",
        &[
            (
                "Check a version before you edit cluster.yaml",
                "quorate upgrade --check --to v1.36.3",
            ),
            (
                "Upgrade after you have set spec.kubernetes.version in cluster.yaml",
                "quorate upgrade",
            ),
            (
                "Stop after the first control plane, to check it",
                "quorate upgrade --pause-after cp-1",
            ),
            ("Return to the version from before the last upgrade", "quorate upgrade --rollback"),
        ],
    ),
    (
        "kubeconfig",
        "docs/tasks/access.md",
        &[
            ("Add the cluster to ~/.kube/config", "quorate kubeconfig --merge"),
            (
                "Write a kubeconfig for a user, valid for 8 hours",
                "quorate kubeconfig --user alice --group dev --ttl 8h --out alice.conf",
            ),
        ],
    ),
    (
        "cluster shutdown",
        "docs/tasks/power.md",
        &[
            ("Show what would stop, and in which order", "quorate cluster shutdown --dry-run"),
            ("Power the cluster off for at most a week", "quorate cluster shutdown --for 7d"),
        ],
    ),
    (
        "cluster move",
        "docs/tasks/move.md",
        &[
            ("Show which addresses change, and the steps", "quorate cluster move --dry-run"),
            ("Follow the machines, after you have edited cluster.yaml", "quorate cluster move"),
        ],
    ),
    (
        "cluster resume",
        "docs/tasks/power.md",
        &[
            ("Start the applications after the machines have booted", "quorate cluster resume"),
            ("Do not wait for a broken machine", "quorate cluster resume --without worker-2"),
        ],
    ),
    (
        "destroy",
        "docs/tasks/destroy.md",
        &[
            ("Show what would be deleted", "quorate destroy --dry-run"),
            ("Remove Kubernetes and etcd from all nodes", "quorate destroy"),
        ],
    ),
    (
        "status",
        "docs/runbooks/troubleshooting.md",
        &[
            ("Show the health of the cluster and its nodes", "quorate status"),
            ("Keep showing it until Ctrl-C", "quorate status --watch"),
            ("Print it for a script", "quorate status --output json"),
        ],
    ),
    (
        "dashboard",
        "docs/tasks/dashboard.md",
        &[
            ("Open the dashboard in a browser", "quorate dashboard"),
            ("Start it without opening a browser", "quorate dashboard --no-open"),
        ],
    ),
    (
        "verify",
        "docs/tasks/pipelines.md",
        &[("Check in a script that the cluster matches cluster.yaml", "quorate verify")],
    ),
    (
        "doctor",
        "docs/reference/doctor.md",
        &[
            ("Find the cause of a problem", "quorate doctor"),
            ("Also write a support bundle", "quorate doctor --bundle support.tar.gz"),
        ],
    ),
    (
        "logs",
        "docs/runbooks/troubleshooting.md",
        &[
            ("Print the last 100 lines of etcd on cp-1", "quorate logs cp-1 etcd --tail 100"),
            (
                "Print the kubelet's last 5 minutes, and then its new lines",
                "quorate logs worker-1 kubelet --since 5m --follow",
            ),
        ],
    ),
    (
        "runs",
        "docs/reference/json-output.md",
        &[
            ("List the last 5 runs", "quorate runs --limit 5"),
            (
                "Show the newest run again, with the duration of each step",
                "quorate runs show --timings",
            ),
        ],
    ),
    (
        "repair",
        "docs/tasks/repair.md",
        &[
            ("Show the repairs without making them", "quorate repair --dry-run"),
            ("Repair one node", "quorate repair worker-2"),
            (
                "Move the pods without local volumes away from a machine that is off",
                "quorate repair --powered-off worker-2",
            ),
        ],
    ),
    (
        "node remove",
        "docs/tasks/nodes.md",
        &[
            (
                "Remove a lost node, after you have deleted it from cluster.yaml",
                "quorate node remove worker-3",
            ),
            (
                "Drain and remove a running node, and remove Kubernetes from its machine",
                "quorate node remove worker-3 --reset",
            ),
        ],
    ),
    (
        "node replace",
        "docs/tasks/nodes.md",
        &[(
            "Replace cp-3, after you have written cp-4 in its place in cluster.yaml",
            "quorate node replace cp-3 cp-4",
        )],
    ),
    (
        "node rejoin",
        "docs/tasks/repair.md",
        &[("Reset a broken node, and join it to the cluster again", "quorate node rejoin cp-1")],
    ),
    (
        "node cordon",
        "docs/tasks/nodes.md",
        &[("Schedule no new pods on a node", "quorate node cordon worker-2")],
    ),
    (
        "node uncordon",
        "docs/tasks/nodes.md",
        &[("Schedule pods on a node again", "quorate node uncordon worker-2")],
    ),
    (
        "node drain",
        "docs/tasks/nodes.md",
        &[
            ("Evict the pods of a node", "quorate node drain worker-2"),
            ("Also delete its pods that have no controller", "quorate node drain worker-2 --force"),
        ],
    ),
    (
        "node test-bmc",
        "docs/tasks/fencing.md",
        &[("Restart a worker to show that its BMC works", "quorate node test-bmc worker-1")],
    ),
    (
        "node maintain",
        "docs/tasks/os-updates.md",
        &[
            ("Drain and reboot a node", "quorate node maintain worker-1 --reboot"),
            (
                "Install security updates on all nodes",
                "quorate node maintain --all --update security",
            ),
            (
                "Drain a node for work on its hardware",
                "quorate node maintain cp-2 --until-uncordoned",
            ),
        ],
    ),
    (
        "node updates",
        "docs/tasks/os-updates.md",
        &[("List the pending updates of the operating system", "quorate node updates")],
    ),
    (
        "agent upgrade",
        "docs/tasks/upgrades.md",
        &[
            ("Upgrade all agents, after you have upgraded quorate", "quorate agent upgrade"),
            ("Upgrade one agent first", "quorate agent upgrade worker-1"),
        ],
    ),
    (
        "certs status",
        "docs/tasks/certificates.md",
        &[("Show when the certificates expire", "quorate certs status")],
    ),
    (
        "certs renew",
        "docs/tasks/certificates.md",
        &[
            ("Renew the certificates of Kubernetes and etcd", "quorate certs renew"),
            ("Renew only those that expire soon", "quorate certs renew --expiring"),
        ],
    ),
    (
        "etcd defrag",
        "docs/runbooks/etcd-full.md",
        &[(
            "Free the unused space of the etcd databases, one member at a time",
            "quorate etcd defrag",
        )],
    ),
    (
        "backup now",
        "docs/tasks/backups.md",
        &[("Make a backup before a risky change", "quorate backup now")],
    ),
    (
        "backup list",
        "docs/tasks/backups.md",
        &[("List the backups, with the IDs that --snapshot accepts", "quorate backup list")],
    ),
    (
        "backup diff",
        "docs/runbooks/objects-deleted.md",
        &[(
            "List the changes in a namespace since the newest backup",
            "quorate backup diff --namespace shop",
        )],
    ),
    (
        "backup get",
        "docs/runbooks/objects-deleted.md",
        &[
            (
                "Print a Secret of the newest backup",
                "quorate backup get secret/db --namespace shop",
            ),
            (
                "Save a whole namespace of an older backup",
                "quorate backup get --namespace shop --snapshot 07376582 > shop.yaml",
            ),
        ],
    ),
    (
        "backup fetch",
        "docs/tasks/backups.md",
        &[(
            "Copy the backups from the nodes to this machine",
            "quorate backup fetch /mnt/safe/backups",
        )],
    ),
    (
        "restore",
        "docs/tasks/backups.md",
        &[
            (
                "Restore the newest backup, after etcd has permanently lost its quorum",
                "quorate restore",
            ),
            (
                "Replace the data of a working etcd with an older backup",
                "quorate restore --snapshot 07376582 --replace --diff",
            ),
            (
                "Restore the data of a surviving member instead of a backup",
                "quorate restore --from-survivor",
            ),
        ],
    ),
    (
        "state backup",
        "docs/tasks/team.md",
        &[("Copy the state directory to another disk", "quorate state backup /mnt/safe/state")],
    ),
    (
        "operator issue",
        "docs/tasks/access.md",
        &[(
            "Let a colleague inspect the cluster for 30 days",
            "quorate operator issue alice --role viewer --for 30d --out alice.json",
        )],
    ),
    (
        "serve",
        "docs/tasks/daemon.md",
        &[("Run the quorate daemon in the foreground", "quorate serve --maintain")],
    ),
    (
        "spec new",
        "docs/tasks/ssh.md",
        &[
            (
                "Describe a cluster of one machine",
                "quorate spec new --control-planes 192.0.2.11 > cluster.yaml",
            ),
            (
                "Describe a highly available cluster",
                "quorate spec new --control-planes 192.0.2.11-13 --workers 192.0.2.21-22 \\\n    \
                 --virtual-ip 192.0.2.10 > cluster.yaml",
            ),
        ],
    ),
    (
        "spec check",
        "docs/reference/cluster-yaml.md",
        &[
            ("Validate ./cluster.yaml", "quorate spec check"),
            ("Validate another file", "quorate spec check staging.yaml"),
        ],
    ),
    (
        "spec explain",
        "docs/reference/cluster-yaml.md",
        &[
            ("Describe a field", "quorate spec explain kubeadm.extraArgs.apiServer"),
            ("List all fields", "quorate spec explain --recursive"),
        ],
    ),
    (
        "spec schema",
        "docs/tasks/settings.md",
        &[("Save the schema next to cluster.yaml", "quorate spec schema > cluster.schema.json")],
    ),
    (
        "context add",
        "docs/tasks/contexts.md",
        &[(
            "Name a cluster for which you have received credentials",
            "quorate context add production --file cluster.yaml --credentials alice.json",
        )],
    ),
    (
        "context use",
        "docs/tasks/contexts.md",
        &[("Select the cluster for the following commands", "quorate context use staging")],
    ),
];

/// Adds the examples to a top-level command, and to the commands below it.
pub(super) fn attach(command: Command) -> Command {
    let path = command.get_name().to_owned();
    attach_at(&path, command)
}

/// `path` is the name of the command after those of its parents, such as `node drain`.
fn attach_at(path: &str, command: Command) -> Command {
    let command = command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        attach_at(&path, below)
    });
    match EXAMPLES.iter().find(|(name, _, _)| *name == path) {
        Some((_, page, examples)) => command.after_help(text(page, examples)),
        None => command,
    }
}

fn text(page: &str, examples: &[Example]) -> String {
    let blocks = examples.iter().map(|(purpose, line)| format!("  # {purpose}\n  {line}"));
    let blocks = Vec::from_iter(blocks).join("\n\n");
    format!("Examples:\n{blocks}\n\nManual: {}", with_installed_paths(page))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn each_example_parses_and_is_in_the_help() {
        let mut program = Cli::command();
        for (path, _, examples) in EXAMPLES {
            let command = path.split(' ').try_fold(&program, Command::find_subcommand);
            let help = command.and_then(Command::get_after_help).map(ToString::to_string);
            for (_, line) in *examples {
                assert!(line.starts_with(&format!("quorate {path}")), "{line}");
                assert!(help.as_ref().is_some_and(|help| help.contains(*line)), "{line}");
                // The shell removes redirections, and the backslash that continues a line.
                let words = line.split_whitespace().take_while(|word| *word != ">");
                let parsed = program.try_get_matches_from_mut(words.filter(|word| *word != "\\"));
                assert_eq!(parsed.err().map(|error| error.to_string()), None, "{line}");
            }
        }
    }
}
