//! The command line, one file per command. Commands print through `ui`.

mod adopt;
mod agent;
mod apply;
mod args;
mod audit;
mod backup;
mod backup_diff;
mod backup_get;
mod backup_query;
mod bmc_test;
mod bundle;
mod certs;
mod claim;
mod cluster;
mod completion;
mod confirm;
mod context;
mod context_status;
mod cordon;
mod dashboard;
mod denial;
mod destroy;
mod doctor;
mod drains;
mod drill;
mod endpoint;
mod error;
mod etcd;
mod examples;
mod fetch;
mod guesses;
mod help;
mod init;
mod install;
mod keep_safe;
mod kubeconfig;
mod logs;
mod maintain;
mod metrics;
mod moving;
mod node;
mod nodes;
mod operator;
mod plan;
mod procedure;
mod remove;
mod renew;
mod repair;
mod replace;
mod restore;
mod rollback;
mod rotate;
mod rotate_keys;
mod rotate_password;
mod runs;
mod serve;
mod shutdown;
mod spec;
mod start;
mod state;
mod status;
mod terminal;
mod trust;
mod up;
mod updates;
mod upgrade;
mod verify;

use std::path::Path;
use std::sync::OnceLock;

use clap::{Parser, Subcommand};
use cluster::{ClusterArgs, SiteArgs};
pub use completion::Shell;
pub use error::{CliError, Exit};
pub use start::main;
use terminal::Loading;
pub(crate) use terminal::Terminal;

use crate::spec::{Loaded, Variant};
use crate::ui::{self, Console};
use crate::workflow;

/// Build and operate highly available Kubernetes clusters with kubeadm
#[derive(Debug, Parser)]
#[command(name = "quorate", version, arg_required_else_help = true, help_template = help::template())]
#[command(mut_subcommands = examples::attach)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Print what each step does, and a log on standard error; with -vv also each call to a node
    #[arg(short, long, global = true, action = clap::ArgAction::Count, display_order = 900)]
    verbose: u8,
}

#[derive(Debug, Subcommand)]
enum Command {
    Up(up::UpArgs),
    Plan(plan::PlanArgs),
    Apply(apply::ApplyArgs),
    Upgrade(upgrade::UpgradeArgs),
    Verify(verify::VerifyArgs),
    Status(status::StatusArgs),
    Dashboard(dashboard::DashboardArgs),
    Doctor(doctor::DoctorArgs),
    Repair(repair::RepairArgs),
    Drill(drill::DrillArgs),
    /// Prepare the monitoring of a cluster with Prometheus
    #[command(subcommand)]
    Metrics(metrics::MetricsCommand),
    Runs(runs::RunsArgs),
    /// Show and verify the audit logs of the nodes
    ///
    /// Each entry of a log contains the digest of the previous entry. Because root on a node can
    /// replace the whole log, quorate also records the digests that it has seen, and compares them
    /// with the log.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    Kubeconfig(kubeconfig::KubeconfigArgs),
    /// Write, validate and explain a cluster specification
    #[command(subcommand)]
    Spec(spec::SpecCommand),
    /// Install clusters in an air-gapped network
    #[command(subcommand)]
    Bundle(bundle::BundleCommand),
    Init(init::InitArgs),
    /// Copy the state directory
    #[command(subcommand)]
    State(state::StateCommand),
    Adopt(adopt::AdoptArgs),
    /// Change the endpoint at which clients reach the cluster
    #[command(subcommand)]
    Endpoint(endpoint::EndpointCommand),
    /// Enrol, rejoin, replace, remove, drain and reboot nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Issue credentials to operators on other machines, and links to the dashboard
    #[command(subcommand)]
    Operator(operator::OperatorCommand),
    /// Show and renew the certificates of Kubernetes and etcd
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Manage backups of etcd and the control planes
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    Restore(restore::RestoreArgs),
    /// Show the etcd databases, and free space in them
    #[command(subcommand)]
    Etcd(etcd::EtcdCommand),
    /// Manage certificates and the trust between nodes and operators
    #[command(subcommand)]
    Trust(trust::TrustCommand),
    Serve(serve::ServeArgs),
    /// Upgrade the agents of the nodes
    #[command(subcommand)]
    Agent(agent::AgentCommand),
    Logs(logs::LogsArgs),
    /// Shut the whole cluster down, resume it, or move it to other addresses
    #[command(subcommand)]
    Cluster(shutdown::ClusterCommand),
    Destroy(destroy::DestroyArgs),
    /// Name clusters, and switch between them
    #[command(subcommand)]
    Context(context::ContextCommand),
    Completion(completion::CompletionArgs),
}

impl Cli {
    /// Runs the command that was given.
    pub async fn run(&self) -> Result<Exit, CliError> {
        ui::start_log(self.verbose);
        match &self.command {
            Command::Up(args) => Box::pin(args.run()).await,
            Command::Agent(args) => Box::pin(args.run()).await,
            Command::Logs(args) => args.run().await,
            Command::Cluster(args) => Box::pin(args.run()).await,
            Command::Destroy(args) => Box::pin(args.run()).await,
            Command::Context(args) => Box::pin(args.run()).await,
            Command::Completion(args) => Ok(args.run()),
            Command::Plan(args) => args.run().await,
            Command::Apply(args) => Box::pin(args.run()).await,
            Command::Upgrade(args) => Box::pin(args.run()).await,
            Command::Verify(args) => args.run().await,
            Command::Status(args) => args.run().await,
            Command::Dashboard(args) => Box::pin(args.run()).await,
            Command::Doctor(args) => args.run().await,
            Command::Repair(args) => Box::pin(args.run()).await,
            Command::Drill(args) => Box::pin(args.run()).await,
            Command::Metrics(args) => args.run(),
            Command::Runs(args) => args.run().await,
            Command::Audit(args) => args.run().await,
            Command::Kubeconfig(args) => args.run().await,
            Command::Spec(args) => Box::pin(args.run()).await,
            Command::Bundle(args) => args.run().await,
            Command::Init(args) => args.run().await,
            Command::State(args) => args.run(),
            Command::Adopt(args) => args.run().await,
            Command::Endpoint(args) => args.run().await,
            Command::Node(args) => args.run().await,
            Command::Operator(args) => args.run(),
            Command::Certs(args) => args.run().await,
            Command::Backup(args) => args.run().await,
            Command::Restore(args) => args.run().await,
            Command::Etcd(args) => args.run().await,
            Command::Trust(args) => args.run().await,
            Command::Serve(args) => Box::pin(args.run()).await,
        }
    }
}

/// Prints the warnings of a specification.
fn warn(loaded: &Loaded) {
    for warning in &loaded.warnings {
        ui::print_styled_error(&format!("{}\n", warning.render(ui::use_colours())));
    }
}

/// Reads a specification, and prints its problems if it has any.
fn load(file: &Path) -> Result<Loaded, CliError> {
    load_as(file, Variant::AsWritten)
}

fn load_as(file: &Path, variant: Variant) -> Result<Loaded, CliError> {
    if let Some(hint) = crate::spec::missing_file_hint(file) {
        // Programs read the problems of any specification from the details.
        let problems = crate::spec::load_as(file, variant).err();
        let message = format!("{} does not exist, no changes were made", file.display());
        let error = CliError::message(Exit::Spec, message).hint(hint);
        return Err(error.details(problems.map(|problems| problems.render(false))));
    }
    let observer =
        Loading { terminal: Terminal::new(&Console::default()), problems: OnceLock::new() };
    let loaded = workflow::load(file, variant, &observer);
    loaded.map_err(|error| CliError::from(error).details(observer.problems.into_inner()))
}

#[cfg(test)]
pub(crate) use tests::{SPEC, masked};

#[cfg(test)]
mod tests {
    use std::path::Path;

    /// Replaces the path of a temporary folder in a text, for snapshots.
    pub(crate) fn masked(text: &str, folder: &Path) -> String {
        text.replace(folder.to_str().unwrap(), "FOLDER")
    }

    /// The smallest specification. Commands call its agent on the loopback interface.
    pub(crate) const SPEC: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.11}
  network: {plugin: none}
  nodes:
  - {name: cp-1, address: 10.0.0.11, agentAddress: 127.0.0.1, agentPort: 1, roles: [control-plane]}
";

    #[test]
    fn missing_file_names_the_one_with_yml() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("cluster.yml"), SPEC).unwrap();
        let error = super::load(&folder.path().join("cluster.yaml")).err().unwrap();
        assert_eq!(error.exit, super::Exit::Spec);
        insta::assert_snapshot!(masked(&error.text(), folder.path()));
    }
}
