//! `quorate spec new`: prints a specification for these machines.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_proto::{Diagnostic, Version};

use crate::cli::args::OutputArgs;
use crate::cli::{CliError, Exit};
use crate::context::Contexts;
use crate::spec::{
    self, Hosts, NetworkPlugin, Problem, Problems, Resolver, Severity, SshSpec, Template, Variant,
};
use crate::ui::{self, Output};

/// Print a cluster.yaml for these machines
///
/// MACHINES is a list of addresses, ranges, host names and SSH aliases, separated by commas or
/// spaces: 192.0.2.11-13,cp4,admin@cp5. A node is named after its host, or cp-1, worker-1, lb-1 and
/// so on, or as in gpu-1=192.0.2.31. Control planes run pods if there are no workers. For
/// dual-stack, write 192.0.2.11-13+2001:db8::11-13.
#[derive(Debug, Args)]
pub(in crate::cli) struct NewArgs {
    /// Use these machines as control planes: one, or three or five for high availability
    #[arg(
        long,
        value_name = "MACHINES",
        num_args = 1..,
        required = true,
        aliases = ["control-plane", "masters", "master"]
    )]
    control_planes: Vec<Hosts>,
    /// Use these machines as workers
    #[arg(long, value_name = "MACHINES", num_args = 1.., alias = "worker")]
    workers: Vec<Hosts>,
    /// Run HAProxy on these machines
    #[arg(long, value_name = "MACHINES", num_args = 1.., alias = "load-balancer")]
    load_balancers: Vec<Hosts>,
    /// Move this free address between the load balancers, which are the control planes unless
    /// --load-balancers is given
    #[arg(long, value_name = "ADDRESS", alias = "vip")]
    virtual_ip: Option<IpAddr>,
    /// Reach the cluster at this DNS name, or at an external load balancer
    #[arg(long, value_name = "HOST[:PORT]")]
    endpoint: Option<String>,
    /// Run a load balancer on each node, for networks without a virtual IP address
    #[arg(long, conflicts_with_all = ["load_balancers", "virtual_ip"])]
    node_local: bool,
    /// Name the cluster
    #[arg(long, default_value = "kubernetes")]
    name: String,
    /// Install this version of Kubernetes, instead of the newest known one that the network plugin
    /// supports
    #[arg(long, value_name = "VERSION", alias = "version")]
    kubernetes_version: Option<Version>,
    /// Install this network plugin, which cannot change later
    #[arg(
        long,
        value_name = "PLUGIN",
        default_value = "flannel",
        ignore_case = true,
        aliases = ["cni", "network-plugin", "plugin"]
    )]
    network: NetworkPlugin,
    /// Log in to the machines as this user
    #[arg(long, value_name = "USER")]
    ssh_user: Option<String>,
    /// Connect to SSH at this port
    #[arg(long, value_name = "PORT")]
    ssh_port: Option<u16>,
    /// Log in with this private key; a relative path starts at the directory of cluster.yaml
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Connect through this jump host, as `ssh -J` does
    #[arg(long, value_name = "[USER@]HOST[:PORT]")]
    ssh_jump: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
}

impl NewArgs {
    pub(super) fn run(&self) -> Result<Exit, CliError> {
        let template = self.template(&crate::ssh::addresses)?;
        let (text, warnings) = checked(&template, jiff::Timestamp::now().as_second())?;
        if let Some(choice) = template.choice_of_version() {
            ui::print_error(&format!("{choice}; --kubernetes-version selects another\n"));
        }
        let lists = [&self.control_planes, &self.load_balancers, &self.workers];
        for (first, last, count) in lists.into_iter().flatten().flat_map(Hosts::hexadecimal_ranges)
        {
            let message = format!("{first} to {last} are {count} machines, counted in hexadecimal");
            let hint = "a range in brackets, as in 2001:db8::[21-30], counts in decimal";
            ui::print_error(&ui::hints::warning(&Diagnostic::new("doubtful", message).hint(hint)));
        }
        for Problem { message, hint, .. } in warnings {
            ui::print_error(&ui::hints::warning(&Diagnostic::new("doubtful", message).hint(hint)));
        }
        // Contexts that cannot be read are no reason to withhold the file.
        if let Ok(other) = Contexts::of_user().unwrap_or_default().get(&self.name) {
            let message = format!(
                "context {} already has this name, for {}",
                other.name,
                other.file.display()
            );
            let hint = "name another cluster with --name, because that cannot change later";
            ui::print_error(&ui::hints::warning(
                &Diagnostic::new("context-exists", message).hint(hint),
            ));
        }
        super::print_document(self.output.output, &text, Output::Yaml);
        Ok(Exit::Success)
    }

    fn template(&self, resolve: Resolver<'_>) -> Result<Template, CliError> {
        let lists = [&self.control_planes, &self.load_balancers, &self.workers];
        let mut written =
            lists.into_iter().flatten().flat_map(Hosts::addresses).chain(self.virtual_ip);
        let prefers_ipv6 = written.next().is_some_and(|address| address.is_ipv6());
        let resolve =
            |host: &str, user: Option<&str>| resolve(host, user.or(self.ssh_user.as_deref()));
        let mut failures = Vec::new();
        let [control_planes, load_balancers, workers] = lists.map(|list| {
            let all = list.iter().flat_map(|hosts| hosts.machines(&resolve, prefers_ipv6));
            all.filter_map(|found| {
                found.map_err(|why| failures.push(Diagnostic::new("no-address", why))).ok()
            })
            .collect()
        });
        if !failures.is_empty() {
            let error =
                CliError::message(Exit::Usage, "cluster.yaml needs the address of each machine");
            return Err(error.reasons(failures).hint("check the spelling and your SSH config; a range of names is written as web[1-4]").hint(
                "or write NAME=ADDRESS with the address at which the other nodes reach it; to keep its \
                 settings of ssh, add `ssh: {host: ALIAS}` to that node in the file",
            ));
        }
        Ok(Template {
            name: self.name.clone(),
            version: self.kubernetes_version,
            plugin: self.network,
            endpoint: self.endpoint.clone(),
            virtual_ip: self.virtual_ip,
            node_local: self.node_local,
            control_planes,
            load_balancers,
            workers,
            ssh: SshSpec {
                host: None,
                user: self.ssh_user.clone(),
                port: self.ssh_port,
                identity_file: self.ssh_key.clone(),
                proxy_jump: self.ssh_jump.clone(),
            },
        })
    }
}

/// Returns the text with its warnings, if it passes `spec check`.
fn checked(template: &Template, now_s: i64) -> Result<(String, Vec<Problem>), CliError> {
    let text = template.text().map_err(|error| CliError::of(Exit::Usage, &error))?;
    let loaded = spec::parse_as(&text, "cluster.yaml", Path::new(""), Variant::AsOf(now_s));
    let loaded = loaded.map_err(|Problems(all)| {
        let errors = all.into_iter().filter(|problem| problem.severity == Severity::Error);
        let reason = |it: Problem| {
            Diagnostic::new("invalid", format!("{}: {}", it.path, it.message)).hint(it.hint)
        };
        CliError::message(Exit::Usage, "these options give an invalid specification")
            .diagnosed(errors.map(reason).collect(), None)
    })?;
    Ok((text, loaded.warnings))
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};
    use insta::assert_snapshot;

    use super::*;
    use crate::spec::{ClusterSpec, Plugin, Role};

    /// September 2026.
    const NOW_S: i64 = 1_790_000_000;

    fn resolve(host: &str, _: Option<&str>) -> Result<Vec<IpAddr>, String> {
        let found = match host {
            "cp1" => "fd00::1 10.0.0.1 10.0.0.1",
            "cp2" | "forwarded" => "10.0.0.2",
            "GPU_box.lan" => "10.0.0.7",
            "here" => "127.0.1.1",
            "twice" => "10.0.0.8 10.0.0.9",
            _ => return Err(format!("{host} is unknown")),
        };
        Ok(found.split(' ').map(|address| address.parse().unwrap()).collect())
    }

    fn new(options: &str) -> Result<(String, Vec<Problem>), CliError> {
        new_at(options, NOW_S)
    }

    fn new_at(options: &str, now_s: i64) -> Result<(String, Vec<Problem>), CliError> {
        let command = NewArgs::augment_args(Command::new("new").no_binary_name(true));
        let matches = command.try_get_matches_from(options.split(' ')).unwrap();
        checked(&NewArgs::from_arg_matches(&matches).unwrap().template(&resolve)?, now_s)
    }

    fn cluster(options: &str) -> ClusterSpec {
        let (text, warnings) = new(options).unwrap();
        assert_eq!(warnings, [], "{text}");
        spec::parse(&text, "cluster.yaml", Path::new("")).unwrap().spec
    }

    #[test]
    fn control_planes_carry_the_virtual_ip() {
        let options =
            "--control-planes 192.0.2.11-13 --workers 192.0.2.21-22 --virtual-ip 192.0.2.10";
        assert_eq!(cluster(options).with_role(Role::LoadBalancer).count(), 3);
        assert_snapshot!(new(options).unwrap().0);
    }

    #[test]
    fn readme_has_no_warnings_at_the_release() {
        let readme = include_str!("../../../../README.md").replace("\\\n", "");
        let commands = readme.lines().filter_map(|line| line.strip_prefix("$ quorate spec new "));
        let commands = Vec::from_iter(commands);
        assert!(!commands.is_empty());
        for command in commands {
            let words = command.split_whitespace().take_while(|word| *word != ">");
            let options = Vec::from_iter(words).join(" ");
            assert_eq!(new_at(&options, spec::tests::samples::release_s()).unwrap().1, []);
        }
    }

    #[test]
    fn endpoint_follows_the_options() {
        for (options, endpoint, balancers) in [
            ("10.0.0.1", "10.0.0.1:6443", 0),
            ("10.0.0.1-3 --endpoint API.example.org", "api.example.org:6443", 0),
            ("10.0.0.1-3 --endpoint https://10.0.0.9:443", "10.0.0.9:443", 0),
            ("10.0.0.1-3 --load-balancers 10.0.0.9", "10.0.0.9:6443", 1),
            (
                "10.0.0.1-3 --load-balancers 10.0.0.7,10.0.0.9 --virtual-ip 10.0.0.8",
                "10.0.0.8:6443",
                2,
            ),
            ("10.0.0.1-3 --load-balancers 10.0.0.3-4 --virtual-ip 10.0.0.8", "10.0.0.8:8443", 2),
            ("10.0.0.1-3 --virtual-ip 10.0.0.8 --endpoint a.example", "a.example:8443", 3),
            ("10.0.0.1-3 --node-local --name edge", "api.edge.internal:8443", 0),
            ("fd00::1-3 --virtual-ip fd00::8", "[fd00::8]:8443", 3),
        ] {
            let spec = cluster(&format!("--control-planes {options}"));
            let found = (spec.endpoint.to_string(), spec.with_role(Role::LoadBalancer).count());
            assert_eq!(found, (endpoint.to_owned(), balancers), "{options}");
        }
    }

    #[test]
    fn machine_behind_the_same_address_is_not_dropped() {
        for other in ["--workers forwarded", "--load-balancers forwarded", "--workers w=10.0.0.2"] {
            assert!(new(&format!("--control-planes cp2 {other}")).is_err(), "{other}");
        }
        assert!(new("--control-planes 10.0.0.2 --workers cp2,forwarded").is_err());
        for same in ["--workers cp2", "--workers 10.0.0.2"] {
            assert_eq!(cluster(&format!("--control-planes cp2 {same}")).nodes.len(), 1, "{same}");
        }
    }

    #[test]
    fn nodes_keep_their_addresses_and_names() {
        let spec = cluster(
            "--control-planes 10.0.0.1 --workers 10.0.0.255-10.0.1.0,gpu=10.0.2.1,10.0.2.2",
        );
        let nodes =
            Vec::from_iter(spec.nodes.iter().map(|it| format!("{} {}", it.name, it.address)));
        let wanted =
            "cp-1 10.0.0.1,worker-1 10.0.0.255,worker-2 10.0.1.0,gpu 10.0.2.1,worker-4 10.0.2.2";
        assert_eq!(nodes.join(","), wanted);
        assert!(!spec.nodes[0].labels.untainted);
        assert!(cluster("--control-planes 10.0.0.1").nodes[0].labels.untainted);
    }

    #[test]
    fn subnets_avoid_the_machines_and_fit_them() {
        let network = cluster("--control-planes 10.244.0.1 --workers 10.100.0.1").network;
        let found = [network.pod_subnet, network.service_subnet].map(|it| it.to_string());
        assert_eq!(found, ["172.20.0.0/16", "172.21.0.0/16"]);
        new("--control-planes 10.0.0.1 --workers 10.1.0.1-10.1.3.255").unwrap();
    }

    #[test]
    fn plus_gives_a_dual_stack_cluster() {
        let spec = cluster(
            "--masters 10.0.0.1-3+fd00::1-3 --workers 10.0.0.4+fd00::4,10.0.0.5+fd00::9 --vip 10.0.0.9",
        );
        let second = spec.nodes.iter().map(|it| it.second_address.unwrap().to_string());
        assert_eq!(Vec::from_iter(second), ["fd00::1", "fd00::2", "fd00::3", "fd00::4", "fd00::9"]);
        assert_eq!(spec.network.pod_subnet.to_string(), "10.244.0.0/16,fd00:244::/56");
        assert!("10.0.0.1-3+fd00::1".parse::<Hosts>().is_err());
    }

    #[test]
    fn range_that_looks_decimal_is_noticed() {
        let counts = ["fd00::21-30", "fd00::[21-30]", "fd00::1-9", "fd00::9-b", "10.0.0.9-30"]
            .map(|it| it.parse::<Hosts>().unwrap().hexadecimal_ranges().next().map(|it| it.2));
        assert_eq!(counts, [Some(16), None, None, None, None]);
    }

    #[test]
    fn text_of_an_option_stays_text() {
        let ssh = "--ssh-user no --ssh-port 2222 --ssh-key a},b#\" --ssh-jump me@[fd00::1]:22,b";
        let spec = cluster(&format!("--control-planes 10.0.0.1 --name 1.10 {ssh}"));
        let wanted = SshSpec {
            host: None,
            user: Some("no".to_owned()),
            port: Some(2222),
            identity_file: Some("a},b#\"".into()),
            proxy_jump: Some("me@[fd00::1]:22,b".to_owned()),
        };
        assert_eq!((spec.name.as_str(), &spec.nodes[0].ssh), ("1.10", &wanted));
    }

    #[test]
    fn incomplete_options_are_a_usage_error() {
        let texts =
            ["10.0.0.1-3", "10.0.0.1 --virtual-ip 10.0.0.9", "10.0.0.1-3 --virtual-ip 10.0.0.2"]
                .map(|options| new(&format!("--control-planes {options}")).unwrap_err())
                .map(|error| format!("{}: {}", error.exit.code(), error.text()));
        assert_snapshot!(texts.concat());
    }

    #[test]
    fn version_is_the_newest_for_the_plugin() {
        for (plugin, version) in [("cilium", "v1.36.8"), ("calico", "v1.35.12")] {
            let (text, warnings) =
                new(&format!("--control-planes 10.0.0.1 --network {plugin}")).unwrap();
            let experimental =
                Vec::from_iter(warnings.iter().map(|it| it.message.contains("experimental")));
            assert_eq!(experimental, vec![true; usize::from(plugin == "calico")]);
            let spec = spec::parse(&text, "cluster.yaml", Path::new("")).unwrap().spec;
            assert_eq!(spec.plugin, Plugin::Addon(plugin.to_owned()));
            assert_eq!(spec.version.to_string(), version);
            assert!(!spec.text.contains("NetworkPolicy"));
        }
        assert_eq!(cluster("--control-planes 10.0.0.1").version.minor, *Version::MINORS.end());
    }

    #[test]
    fn version_beyond_the_plugin_gets_a_warning() {
        for (plugin, count) in [("flannel", 0), ("cilium", 1), ("calico", 1)] {
            let options = format!(
                "--control-planes 10.0.0.1 --kubernetes-version v1.37.2 --network {plugin}"
            );
            let (_, warnings) = new(&options).unwrap();
            let of_version = warnings.iter().filter(|it| it.path == "spec.kubernetes.version");
            assert_eq!(of_version.count(), count, "{plugin}");
        }
    }

    #[test]
    fn node_local_endpoint_is_not_offered_to_move() {
        let moves = |options| cluster(options).text.contains("endpoint change");
        assert!(moves("--control-planes 10.0.0.1"));
        assert!(!moves("--control-planes 10.0.0.1-3 --node-local"));
    }

    #[test]
    fn chosen_version_stays_with_a_warning() {
        let (text, warnings) =
            new("--control-planes 10.0.0.1 --kubernetes-version v1.33.4").unwrap();
        assert!(text.contains("v1.33.4") && !text.contains("newest"), "{text}");
        assert_eq!(
            Vec::from_iter(warnings.iter().map(|it| &*it.path)),
            ["spec.kubernetes.version"]
        );
    }

    #[test]
    fn hosts_keep_their_logins() {
        let spec = cluster(
            "--control-planes cp1,admin@cp2, root@10.0.0.3 --virtual-ip 10.0.0.10 --ssh-user me \
             --workers GPU_box.lan\t10.0.0.4 ops@10.0.0.5-6",
        );
        let line = |it: &spec::NodeSpec| {
            let [user, host] = [&it.ssh.user, &it.ssh.host].map(|it| it.as_deref().unwrap_or("-"));
            format!("{} {} {user}@{host}", it.name, it.address)
        };
        let wanted = [
            "cp1 10.0.0.1 me@cp1",
            "cp2 10.0.0.2 admin@cp2",
            "cp-3 10.0.0.3 root@-",
            "gpu-box.lan 10.0.0.7 me@GPU_box.lan",
            "worker-2 10.0.0.4 me@-",
            "worker-3 10.0.0.5 ops@-",
            "worker-4 10.0.0.6 ops@-",
        ];
        assert_eq!(Vec::from_iter(spec.nodes.iter().map(line)), wanted);
        let other = cluster("--control-planes first=cp1 --workers fd00::9").nodes.remove(0);
        assert_eq!(line(&other), "first fd00::1 -@cp1");
    }

    #[test]
    fn hosts_without_one_address_are_listed() {
        let error = new("--control-planes here,twice --workers cp[2-3]").unwrap_err();
        assert_snapshot!(format!("{}: {}", error.exit.code(), error.text()));
        for bad in
            ["", ",", "10.0.0.256", "10.0.0.9-8", "-oX", "a;b", "@cp1", "a=cp[1-2]", "a=10.0.0.1-2"]
        {
            assert!(bad.parse::<Hosts>().is_err(), "{bad}");
        }
    }
}
