//! Writes a short, commented specification from the addresses of machines.

mod hosts;
mod machines;
mod plugin;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use quorate_proto::goal::Endpoint;
use quorate_proto::{Diagnose, Diagnostic, Version};

pub(crate) use self::hosts::{Hosts, Machine, Resolver};
pub(crate) use self::machines::Machines;
pub(crate) use self::plugin::NetworkPlugin;
use crate::spec::checks::version::API_VERSION;
use crate::spec::parser::ranges;
use crate::spec::{Role, SshSpec};

/// The port of an endpoint whose load balancers share their machines with API servers.
const SHARED_PORT: u16 = 8443;
const API_PORT: u16 = 6443;
/// Candidates, of which the first that contains no machine and is large enough is used.
const PODS: [&str; 6] = [
    "10.244.0.0/16",
    "172.20.0.0/16",
    "10.240.0.0/12",
    "100.64.0.0/10",
    "fd00:244::/56",
    "fd44:244::/48",
];
const SERVICES: [&str; 5] =
    ["10.96.0.0/12", "172.21.0.0/16", "192.168.128.0/17", "fd00:96::/112", "fd44:96::/112"];

/// This is in new files, and no default, because it would renew the certificates of running clusters.
const KEYS: &str = "  # ECDSA keys are quick to create. Tokens are signed with RSA, which all outside verifiers accept.
  keyAlgorithms: {certificates: ECDSA-P256, serviceAccounts: RSA-2048}";
/// The first minor version whose kubeadm creates ECDSA keys.
const ECDSA_SINCE: u16 = 31;

/// The choices for a new specification.
#[derive(Debug, Clone)]
pub(crate) struct Template {
    pub(crate) name: String,
    /// `None` for the newest one that the plugin supports.
    pub(crate) version: Option<Version>,
    pub(crate) plugin: NetworkPlugin,
    /// `HOST` or `HOST:PORT`.
    pub(crate) endpoint: Option<String>,
    pub(crate) virtual_ip: Option<IpAddr>,
    pub(crate) node_local: bool,
    pub(crate) control_planes: Vec<Machine>,
    pub(crate) load_balancers: Vec<Machine>,
    pub(crate) workers: Vec<Machine>,
    pub(crate) ssh: SshSpec,
}

/// Why the choices describe no cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub(crate) enum TemplateError {
    NoEndpoint,
    SingleBalancer,
}

impl Diagnose for TemplateError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::NoEndpoint => Diagnostic::new(
                "template-no-endpoint",
                "several control planes or load balancers need a common address",
            )
            .hint(
                "add --virtual-ip with a free address in their subnet, --endpoint with a DNS name \
                 or your own load balancer, or --node-local for a load balancer on each node",
            ),
            Self::SingleBalancer => Diagnostic::new(
                "template-single-balancer",
                "a virtual IP address needs two load balancers, or two control planes that run \
                 them",
            )
            .hint("add machines, or remove --virtual-ip"),
        }
    }
}

/// Nodes with consecutive numbers and addresses, which are one entry of `nodes`.
struct Entry {
    /// A whole name, or the part before the number.
    name: String,
    /// The number of the first node; `None` if the name is whole.
    number: Option<usize>,
    addresses: Vec<IpAddr>,
    /// The address of the other family of the first node.
    second: Option<IpAddr>,
    roles: Vec<Role>,
    is_untainted: bool,
    /// Its own `ssh.host` and `ssh.user`.
    login: [Option<String>; 2],
}

impl Template {
    /// Returns the text of cluster.yaml, which still has to be checked.
    pub(crate) fn text(&self) -> Result<String, TemplateError> {
        let mut lines = vec![
            "# `quorate up` builds this cluster. `quorate spec explain FIELD` describes a field."
                .to_owned(),
            "# For completion in an editor, see `quorate spec schema --help`.".to_owned(),
            format!("apiVersion: {API_VERSION}\nkind: Cluster"),
            "# Permanent: the name cannot change once the cluster exists.".to_owned(),
            format!("metadata: {{name: {}}}\nspec:", scalar(&self.name)),
        ];
        lines.extend(self.choice_of_version().map(|choice| format!("  # {choice}.")));
        let version = self.version.unwrap_or_else(|| self.plugin.newest_kubernetes());
        lines.extend([
            "  # `quorate upgrade` raises it later. Kubernetes has no downgrade.".to_owned(),
            format!("  kubernetes: {{version: {version}}}"),
        ]);
        lines.extend(self.endpoint_lines()?);
        lines.extend([
            "  # Permanent: the plugin and both subnets, which must not overlap any network of the \
             nodes."
                .to_owned(),
            format!("  network: {}", self.network()),
            "  # Nodes install kubeadm, kubelet and kubectl from pkgs.k8s.io.".to_owned(),
            "  packages: {upstream: true}".to_owned(),
            "  # What is not set for SSH comes from ~/.ssh/config.".to_owned(),
            self.ssh_line(),
        ]);
        lines.extend((version.minor >= ECDSA_SINCE).then(|| KEYS.to_owned()));
        let entries = self.entries();
        if entries.iter().any(|entry| entry.is_untainted) {
            lines.push("  # With `taints: []`, a control plane runs your pods too.".to_owned());
        }
        lines.push("  nodes:".to_owned());
        lines.extend(entries.iter().map(Entry::line));
        Ok(lines.join("\n") + "\n")
    }

    /// Says which version of Kubernetes the text has, and why, unless the user has chosen it.
    pub(crate) fn choice_of_version(&self) -> Option<String> {
        let (version, plugin) = (self.plugin.newest_kubernetes(), self.plugin.title());
        self.version.is_none().then(|| {
            format!("Kubernetes {version} is the newest known version that {plugin} supports")
        })
    }

    /// Returns the addresses of the machines with the role load-balancer.
    fn balancers(&self) -> BTreeSet<IpAddr> {
        let is_shared = self.load_balancers.is_empty() && self.virtual_ip.is_some();
        addresses(if is_shared { &self.control_planes } else { &self.load_balancers })
    }

    fn endpoint_lines(&self) -> Result<Vec<String>, TemplateError> {
        let (planes, balancers) = (addresses(&self.control_planes), self.balancers());
        if self.virtual_ip.is_some() && balancers.len() < 2 {
            return Err(TemplateError::SingleBalancer);
        }
        let is_shared = self.node_local || !planes.is_disjoint(&balancers);
        let port = if is_shared { SHARED_PORT } else { API_PORT };
        let servers = if balancers.is_empty() { &planes } else { &balancers };
        let only = servers.first().copied().filter(|_| servers.len() == 1);
        let Endpoint { host, port } = match (&self.endpoint, self.virtual_ip.or(only)) {
            (Some(text), _) => endpoint(text, port),
            (None, _) if self.node_local => {
                Endpoint { host: format!("api.{}.internal", self.name), port }
            }
            (None, Some(address)) => Endpoint { host: address.to_string(), port },
            (None, None) => return Err(TemplateError::NoEndpoint),
        };
        let (comment, balancer) = match self.virtual_ip {
            Some(address) => {
                let address = scalar(&address.to_string());
                let named = self.endpoint.as_ref().map(|_| format!("address: {address}"));
                (
                    "keepalived moves the address to a load balancer that works.",
                    format!("{{haproxy: {{}}, virtualIP: {{{}}}}}", named.unwrap_or_default()),
                )
            }
            None if self.node_local => {
                ("Each node has a load balancer of its own.", "{nodeLocal: true}".to_owned())
            }
            None if balancers.is_empty() => ("quorate installs no load balancer.", "none".into()),
            None => ("It runs on each node with the role load-balancer.", "haproxy".to_owned()),
        };
        let later = if self.node_local {
            "Permanent."
        } else if balancers.is_empty() {
            "Only `quorate endpoint change` moves it."
        } else {
            "The port is permanent;\n  # only `quorate endpoint change` moves the host."
        };
        Ok(vec![
            format!("  # Where kubectl and the nodes reach the API servers. {later}"),
            format!("  endpoint: {{host: {}, port: {port}}}", scalar(&host)),
            format!("  # {comment}\n  loadBalancer: {balancer}"),
        ])
    }

    fn network(&self) -> String {
        let mut used = addresses(self.control_planes.iter().chain(&self.workers));
        let kubelets = used.len();
        let is_ipv4 = used.first().is_none_or(IpAddr::is_ipv4);
        used.extend(self.balancers().into_iter().chain(self.virtual_ip));
        used.extend(self.endpoint.iter().flat_map(|it| endpoint(it, 0).host.parse::<IpAddr>()));
        let machines = self.control_planes.iter().chain(&self.workers);
        let second = Vec::from_iter(machines.filter_map(|machine| machine.second));
        let families =
            Vec::from_iter([is_ipv4].into_iter().chain(second.first().map(IpAddr::is_ipv4)));
        used.extend(second);
        let free = |candidates: &[&str], is_ipv4: bool, least_bits: u32| {
            let all = candidates.iter().filter_map(|text| text.parse::<IpNet>().ok());
            let mut all = all.filter(|net| net.addr().is_ipv4() == is_ipv4).peekable();
            let first = all.peek().copied();
            let fits = |net: &IpNet| {
                u32::from(net.max_prefix_len() - net.prefix_len()) >= least_bits
                    && !used.iter().any(|address| net.contains(address))
            };
            all.find(fits).or(first).map(|net| net.to_string()).unwrap_or_default()
        };
        let of_nodes = kubelets.next_power_of_two().trailing_zeros();
        let pods = families.iter().map(|it| free(&PODS, *it, of_nodes + if *it { 8 } else { 64 }));
        let services = families.iter().map(|it| free(&SERVICES, *it, 0));
        let pods = scalar(&Vec::from_iter(pods).join(","));
        let (plugin, services) = (self.plugin.field(), scalar(&Vec::from_iter(services).join(",")));
        format!("{{plugin: {plugin}, podSubnet: {pods}, serviceSubnet: {services}}}")
    }

    fn ssh_line(&self) -> String {
        let SshSpec { user, port, identity_file, proxy_jump, .. } = &self.ssh;
        let fields = [
            ("user", user.as_deref().map(scalar)),
            ("port", port.map(|port| port.to_string())),
            ("identityFile", identity_file.as_ref().map(|it| scalar(&it.to_string_lossy()))),
            ("proxyJump", proxy_jump.as_deref().map(scalar)),
        ];
        let fields = fields.into_iter().filter_map(|(name, it)| Some(format!("{name}: {}", it?)));
        match Vec::from_iter(fields).join(", ").as_str() {
            "" => "  # ssh: {user: ubuntu, identityFile: ~/.ssh/id_ed25519}".to_owned(),
            fields => format!("  ssh: {{{fields}}}"),
        }
    }

    fn aliases_of(&self, address: IpAddr) -> usize {
        let all = self.control_planes.iter().chain(&self.load_balancers).chain(&self.workers);
        let at_address = all.filter(|machine| machine.address == address);
        BTreeSet::from_iter(at_address.filter_map(|machine| machine.host.as_ref())).len()
    }

    /// A control plane that is listed as a load balancer or a worker too is one node.
    fn entries(&self) -> Vec<Entry> {
        // Aliases can lead to one address with different ports. `spec check` then reports the nodes.
        let is_plane_too = |machine: &&Machine, role| {
            self.control_planes.iter().any(|plane| {
                let names = plane.name.as_ref().zip(machine.name.as_ref());
                let has_other_name =
                    role == Role::Worker && names.is_some_and(|(own, other)| own != other);
                plane.address == machine.address
                    && !has_other_name
                    && self.aliases_of(plane.address) < 2
            })
        };
        let workers =
            addresses(self.workers.iter().filter(|worker| is_plane_too(worker, Role::Worker)));
        let balancers = self.balancers();
        let mut entries: Vec<Entry> = Vec::new();
        for (role, prefix, list) in [
            (Role::LoadBalancer, "lb-", &self.load_balancers),
            (Role::ControlPlane, "cp-", &self.control_planes),
            (Role::Worker, "worker-", &self.workers),
        ] {
            let is_plane = role == Role::ControlPlane;
            let all = list.iter().filter(|it| is_plane || !is_plane_too(it, role));
            for (number, Machine { name, address, second, user, host }) in (1..).zip(all) {
                let address = *address;
                let balances = is_plane && balancers.contains(&address);
                let entry = Entry {
                    name: name.as_ref().map_or_else(|| prefix.to_owned(), ToString::to_string),
                    number: name.is_none().then_some(number),
                    addresses: vec![address],
                    second: *second,
                    roles: [role]
                        .into_iter()
                        .chain(balances.then_some(Role::LoadBalancer))
                        .collect(),
                    is_untainted: is_plane
                        && (self.workers.is_empty() || workers.contains(&address)),
                    login: [host.clone(), user.clone()],
                };
                match entries.last_mut().filter(|last| last.continues_with(&entry)) {
                    Some(last) => last.addresses.push(address),
                    None => entries.push(entry),
                }
            }
        }
        entries
    }
}

impl Entry {
    fn continues_with(&self, next: &Self) -> bool {
        let address = self.addresses.last().and_then(|last| ranges::later(*last, 1));
        self.number.is_some()
            && next.number.is_some()
            && (&self.roles, self.is_untainted) == (&next.roles, next.is_untainted)
            && self.login == next.login
            && self.second.and_then(|it| ranges::later(it, self.addresses.len())) == next.second
            && address.as_ref() == next.addresses.first()
    }

    fn line(&self) -> String {
        let Self { name, number, addresses, second, roles, is_untainted, login } = self;
        let name = match (number, addresses.len() - 1) {
            (None, _) => name.clone(),
            (Some(number), 0) => format!("{name}{number}"),
            (Some(first), more) => format!("{name}[{first}-{}]", first + more),
        };
        let address = match addresses[..] {
            [IpAddr::V4(first), .., IpAddr::V4(last)]
                if first.to_bits() >> 8 == last.to_bits() >> 8 =>
            {
                let ([a, b, c, from], [.., to]) = (first.octets(), last.octets());
                format!("{a}.{b}.{c}.[{from}-{to}]")
            }
            _ => addresses.first().map(ToString::to_string).unwrap_or_default(),
        };
        let address = second.map_or_else(|| address.clone(), |it| format!("{address},{it}"));
        let login = ["host", "user"].into_iter().zip(login);
        let login =
            login.filter_map(|(field, it)| Some(format!("{field}: {}", scalar(it.as_ref()?))));
        let login = Vec::from_iter(login).join(", ");
        let login = if login.is_empty() { login } else { format!(", ssh: {{{login}}}") };
        format!(
            "  - {{name: {}, address: {}, roles: [{}]{}{login}}}",
            scalar(&name),
            scalar(&address),
            Vec::from_iter(roles.iter().map(|role| role.as_str())).join(", "),
            if *is_untainted { ", taints: []" } else { "" },
        )
    }
}

fn addresses<'a>(list: impl IntoIterator<Item = &'a Machine>) -> BTreeSet<IpAddr> {
    list.into_iter().map(|machine| machine.address).collect()
}

/// Parses `HOST`, `HOST:PORT` or the URL of a kubeconfig.
pub(in crate::spec) fn endpoint(text: &str, port: u16) -> Endpoint {
    let text = text.trim_start_matches("https://").trim_end_matches('/');
    let with_port = Endpoint::parse(text).filter(|_| text.parse::<IpAddr>().is_err());
    with_port.unwrap_or_else(|| Endpoint { host: text.trim_matches(['[', ']']).to_owned(), port })
}

/// Returns a text as a value in a flow mapping, in quotes if YAML could read it as something else.
fn scalar(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._/@-".contains(letter);
    let is_text = crate::spec::parser::yaml::value(text) == text;
    if text.chars().all(is_plain) && is_text {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}
