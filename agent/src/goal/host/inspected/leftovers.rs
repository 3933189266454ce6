//! What `kubeadm reset` and other tools leave on a machine, and what a new node would use.

use std::net::IpAddr;

use quorate_proto::goal::Inspection;
use quorate_proto::{Drift, Secret};

use super::{cni_files, kubelet_flags};
use crate::goal::Work;
use crate::goal::own_file::{self, BACKUP, Shared, with_copy};
use crate::host::{Command, Host, Profile, Result, Unit};

/// A new kubelet would use the identity of the former one.
const KUBELET_PKI: &str = "/var/lib/kubelet/pki";
/// A kubelet does not start with the state of another policy, and pods would get former subnets.
const STATES: [&str; 3] = [
    "/run/flannel/subnet.env",
    "/var/lib/kubelet/cpu_manager_state",
    "/var/lib/kubelet/memory_manager_state",
];
const LINKS: [&str; 7] = [
    "cilium_host",
    "cilium_vxlan",
    "cni0",
    "flannel-v6.1",
    "flannel.1",
    "kube-ipvs0",
    "vxlan.calico",
];
/// The names of the chains of kube-proxy and network plugins begin like this.
const CHAINS: [&str; 4] = ["CILIUM_", "FLANNEL-", "KUBE-", "cali-"];

pub(super) enum Leftover {
    File(String),
    Link(String),
    /// Flags of the kubelet, with the path of their file.
    Flags(&'static str, Vec<String>),
    /// The program, and all of its rules that stay.
    Rules(&'static str, String),
    /// The family of a table of kube-proxy in nftables.
    Table(&'static str),
}

pub(super) async fn find(host: &dyn Host, goal: &Inspection) -> Result<Vec<Leftover>> {
    let names = host.list(KUBELET_PKI).await?.into_iter().filter(|name| !name.contains(BACKUP));
    let mut files: Vec<String> = names.map(|name| format!("{KUBELET_PKI}/{name}")).collect();
    // Without a plugin in the specification, the files may be those of the administrator's.
    if goal.plugin.is_some() {
        files.extend(cni_files(host).await?);
    }
    for path in STATES {
        files.extend(host.read(path).await?.map(|_| path.to_owned()));
    }
    let mut found: Vec<Leftover> = files.into_iter().map(Leftover::File).collect();
    let links = host.list("/sys/class/net").await?.into_iter();
    found.extend(links.filter(|link| LINKS.contains(&link.as_str())).map(Leftover::Link));
    for path in kubelet_flags::DEFAULTS {
        let text = Shared::read(host, path).await?.text;
        let flags = kubelet_flags::conflicting(&text, goal).into_iter().map(str::to_owned);
        let flags: Vec<String> = flags.collect();
        found.extend((!flags.is_empty()).then_some(Leftover::Flags(path, flags)));
    }
    let ipv6 = goal.addresses.iter().any(IpAddr::is_ipv6).then_some("ip6tables");
    for program in ["iptables"].into_iter().chain(ipv6) {
        found.extend(rules(host, program).await?);
    }
    let tables = printed(host, &Command::new("nft", &["list", "tables"])).await?;
    let exists = |family: &&str| tables.contains(&format!("table {family} kube-proxy\n"));
    found.extend(["ip", "ip6"].into_iter().filter(exists).map(Leftover::Table));
    Ok(found)
}

/// Returns the rules of iptables or ip6tables; none if it is not installed.
pub(super) async fn saved_rules(host: &dyn Host, program: &str) -> Result<String> {
    printed(host, &Command::new(&format!("{program}-save"), &[])).await
}

async fn printed(host: &dyn Host, command: &Command) -> Result<String> {
    match host.run(command).await {
        Err(error) if error.program_missing() => Ok(String::new()),
        output => Ok(output?.stdout),
    }
}

/// Whether a line of `iptables-save` names a chain of kube-proxy or of a network plugin.
pub(super) fn is_of_kubernetes(line: &str) -> bool {
    let mut words = line.split_whitespace().map(|word| word.trim_start_matches(':'));
    words.any(|word| CHAINS.iter().any(|chain| word.starts_with(chain)))
}

async fn rules(host: &dyn Host, program: &'static str) -> Result<Option<Leftover>> {
    let saved = saved_rules(host, program).await?;
    let others: String = saved.split_inclusive('\n').filter(|it| !is_of_kubernetes(it)).collect();
    Ok((others != saved).then_some(Leftover::Rules(program, others)))
}

impl Leftover {
    pub(super) fn drift(&self) -> Drift {
        let found = "left by a former cluster";
        match self {
            Self::File(path) => with_copy(Drift::new(path, found, "removed"), path),
            Self::Link(name) => Drift::new(format!("interface {name}"), found, "deleted").foreign(),
            Self::Flags(path, flags) => {
                let what = format!("{} in {path}", flags.join(" "));
                with_copy(Drift::new(what, "contradicts cluster.yaml", "removed"), path)
            }
            Self::Table(family) => {
                Drift::new(format!("table {family} kube-proxy of nftables"), found, "deleted")
                    .foreign()
            }
            Self::Rules(program, _) => {
                Drift::new(format!("{program} rules of Kubernetes"), found, "deleted").foreign()
            }
        }
    }

    pub(super) async fn remove(self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        match self {
            Self::File(path) => own_file::set_aside(host, &path).await,
            Self::Link(name) => {
                host.output_of(&Command::new("ip", &["link", "delete", &name])).await.map(drop)
            }
            Self::Flags(path, mut flags) => {
                // One may be the start of another.
                flags.sort_by_key(|flag| std::cmp::Reverse(flag.len()));
                let file = Shared::read(host, path).await?;
                let text = flags.iter().fold(file.text.clone(), |text, it| text.replace(it, ""));
                file.write(host, &text).await
            }
            Self::Table(family) => {
                let delete = Command::new("nft", &["delete", "table", family, "kube-proxy"]);
                host.run_unit(&Unit::new(Profile::Reset, delete), work.progress).await
            }
            Self::Rules(program, others) => {
                let restore = Command::new(&format!("{program}-restore"), &[]);
                let restore = Command { stdin: Some(Secret::new(others)), ..restore };
                host.run_unit(&Unit::new(Profile::Reset, restore), work.progress).await
            }
        }
    }
}
