//! Runs a single phase of kubeadm as a transient unit.

use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, JoinMaterial, Secret};

use super::dialect::Dialect;
use super::repeat::Rejections;
use super::{config, patches};
use crate::host::work::Work;
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

/// Twice the longest of kubeadm's own timeouts in [`config`], and more: a phase waits for at most
/// two events.
const DEADLINE: Duration = Duration::from_secs(15 * 60);

/// Runs `kubeadm init phase PHASE`, with the join material if the operation has it.
pub async fn init(host: &dyn Host, work: &Work<'_>, node: &KubeNode, phase: &str) -> Result<()> {
    let command = format!("init phase {phase}");
    report(work, &command);
    patches::place(host, patches::OF_PHASES, &node.cluster.custom).await?;
    run(host, work, &command, config::init_files(node, work.material)).await
}

/// Runs `kubeadm init phase certs CERTIFICATE` with another folder for certificates.
pub(crate) async fn certificate_in(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    folder: &str,
    certificate: &str,
) -> Result<()> {
    let command = format!("init phase certs {certificate}");
    report(work, &command);
    let config = Secret::new(config::init_in(node, folder));
    run(host, work, &command, vec![(config::CONFIG_FILE.to_owned(), config)]).await
}

/// Renews a certificate in its file, with the same names: `kubeadm certs renew CERTIFICATE`.
pub async fn renew(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    certificate: &str,
) -> Result<()> {
    let command = format!("certs renew {certificate}");
    report(work, &command);
    run(host, work, &command, config::init_files(node, work.material)).await
}

/// Uploads the certificates that all control planes share.
pub(crate) async fn upload_certificates(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<()> {
    let command = "init phase upload-certs --upload-certs --skip-certificate-key-print";
    report(work, command);
    run(host, work, command, config::upload_files(node, work.material)).await
}

/// Runs `kubeadm join phase PHASE`, which needs the join material.
pub async fn join(host: &dyn Host, work: &Work<'_>, node: &KubeNode, phase: &str) -> Result<()> {
    let files = config::join_files(node, material(work)?).ok_or_else(|| {
        HostError::Refused(
            "the operation has no certificate authority of the cluster: run `quorate apply` again \
             once the first control plane is initialised"
                .to_owned(),
        )
    })?;
    let command = Dialect::of(node.cluster.version).join(node.entry, phase);
    // The command of some phases names only those that it skips.
    report(work, &format!("join phase {phase}"));
    patches::place(host, patches::OF_PHASES, &node.cluster.custom).await?;
    let mut rejections = Rejections::default();
    loop {
        let outcome = run(host, work, &command, files.clone()).await;
        let Err(HostError::Failed { output, .. }) = &outcome else { return outcome };
        if !rejections.may_end(output, host.uptime_ms()) {
            return outcome;
        }
        host.pause(Duration::from_millis(500)).await;
    }
}

/// Returns a kubeconfig of the node. This control plane signs it with the cluster's authority.
pub(crate) async fn node_kubeconfig(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<Secret> {
    let name = format!("system:node:{}", node.node);
    let args = ["kubeconfig", "user", "--org", "system:nodes", "--client-name", &name];
    report(work, &args.join(" "));
    let args: Vec<&str> = args.into_iter().chain(["--config", "/dev/stdin"]).collect();
    let stdin = Some(Secret::new(config::init(node, None)));
    let command = Command { stdin, ..Command::new("kubeadm", &args) };
    host.output_of(&command).await.map(Secret::new)
}

/// Returns the join material of the operation.
pub fn material<'a>(work: &Work<'a>) -> Result<&'a JoinMaterial> {
    work.material.ok_or_else(|| {
        HostError::Refused(
            "the operation has no join material: run `quorate apply` again, which creates it"
                .to_owned(),
        )
    })
}

fn report(work: &Work<'_>, command: &str) {
    work.progress.doing(ActivityKind::Kubeadm, format!("kubeadm {command}"));
}

async fn run(
    host: &dyn Host,
    work: &Work<'_>,
    command: &str,
    files: Vec<(String, Secret)>,
) -> Result<()> {
    let config = format!("{{dir}}/{}", config::CONFIG_FILE);
    let args: Vec<&str> = command.split(' ').chain(["--config", &config]).collect();
    let command = Command { deadline: DEADLINE, ..Command::new("kubeadm", &args) };
    host.run_unit(&Unit::new(Profile::Kubeadm, command).with_files(files), work.progress).await
}
