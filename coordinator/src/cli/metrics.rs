//! `quorate metrics`: lists the agents for Prometheus.

use std::net::SocketAddr;

use quorate_proto::METRICS_PORT;
use serde_json::{Value, json};

use super::{CliError, Exit, SiteArgs};
use crate::spec::{ClusterSpec, NodeSpec};

#[derive(Debug, clap::Subcommand)]
pub(super) enum MetricsCommand {
    Targets(TargetsArgs),
}

/// Print the agents of a cluster as targets for Prometheus
///
/// The alerting rules need the labels of these targets. Agents serve metrics only to their own
/// machine, unless cluster.yaml has `metrics: {}`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("state", |arg| arg.hide(true)))]
pub(super) struct TargetsArgs {
    /// Use this port [default: that of spec.metrics, or 7445]
    #[arg(long)]
    port: Option<u16>,
    /// Select what to print
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    site: SiteArgs,
}

#[derive(Debug, Clone, Copy, Default, clap::ValueEnum)]
enum Format {
    /// A file for `file_sd_configs`
    #[default]
    FileSd,
    /// An object of the Prometheus Operator, for `kubectl apply`
    ScrapeConfig,
}

impl MetricsCommand {
    pub(super) fn run(&self) -> Result<Exit, CliError> {
        let Self::Targets(TargetsArgs { port, format, site }) = self;
        let spec = site.load()?.spec;
        let port = port.or(spec.custom.upkeep.metrics_port).unwrap_or(METRICS_PORT);
        let document = document(&spec, port, *format);
        site.output.print_data(&document, &format!("{document:#}"));
        Ok(Exit::Success)
    }
}

fn document(spec: &ClusterSpec, port: u16, format: Format) -> Value {
    let target = |node: &NodeSpec| {
        json!({
            "targets": [SocketAddr::new(node.address, port)],
            "labels": {
                "job": "quorate",
                "cluster": spec.name,
                "node": node.name,
                "role": node.main_role().as_str(),
                "etcd": node.roles.contains(&spec.etcd_role()).to_string(),
                "zone": node.zone().unwrap_or_default(),
            },
        })
    };
    let targets: Vec<Value> = spec.nodes.iter().map(target).collect();
    match format {
        Format::FileSd => targets.into(),
        Format::ScrapeConfig => json!({
            "apiVersion": "monitoring.coreos.com/v1alpha1",
            "kind": "ScrapeConfig",
            "metadata": {"name": format!("quorate-{}", spec.name)},
            "spec": {"scrapeInterval": "15s", "staticConfigs": targets},
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::cli::SPEC;

    #[test]
    fn targets_have_the_labels_of_the_rules() {
        let spec = crate::spec::parse(SPEC, "cluster.yaml", Path::new("")).unwrap().spec;
        let [file, object] =
            [Format::FileSd, Format::ScrapeConfig].map(|it| document(&spec, 7445, it));
        assert_eq!(object["spec"]["staticConfigs"], file);
        insta::assert_snapshot!(format!("{object:#}"));
    }
}
