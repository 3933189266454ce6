//! Whether a search domain of pods answers names that do not exist.
//!
//! With `ndots:5`, a pod tries nearly every name in its search domains first. The node itself tries
//! the name as it is, so it does not notice a wildcard record.

use std::net::SocketAddr;

use futures_util::future::join_all;
use quorate_proto::diagnosis::{Cause, DnsProbes, Malfunction};
use quorate_proto::plain;
use serde_json::Value;

use super::names::{NOERROR, unknown_name};
use crate::host::{Host, Result};
use crate::kubeadm::manifest;

/// The kubelet gives a pod no more domains than this.
const MOST: usize = 32;

/// Asks the Service of DNS, which is the last server of the probes, for a name in each domain.
pub(super) async fn wildcards(
    host: &dyn Host,
    probes: Option<&DnsProbes>,
) -> Result<Vec<Malfunction>> {
    let Some(DnsProbes { name, servers }) = probes else { return Ok(Vec::new()) };
    let Some(&service) = servers.last() else { return Ok(Vec::new()) };
    let inherited = inherited(host).await?;
    Ok(answering(host, SocketAddr::new(service, 53), &domains(name, &inherited)).await)
}

/// Returns the resolv.conf from which the kubelet copies search domains; empty if it is unknown.
async fn inherited(host: &dyn Host) -> Result<String> {
    // A pod can have a process with this name, too.
    let processes = host.processes("kubelet").await?;
    let [kubelet] = processes.as_slice() else { return Ok(String::new()) };
    let args = manifest::process_args(kubelet);
    let config = super::kubelet_config(host, &args).await?;
    let configured = config.as_ref().map(|config| {
        config.get("resolvConf").and_then(Value::as_str).unwrap_or("/etc/resolv.conf")
    });
    match args.get("resolv-conf").map(String::as_str).or(configured) {
        None | Some("") => Ok(String::new()),
        Some(path) => Ok(host.text(path).await?.unwrap_or_default()),
    }
}

/// Returns the search list of a pod in the namespace of a Service, which has this full name.
fn domains<'a>(service: &'a str, resolv_conf: &'a str) -> Vec<&'a str> {
    let of_cluster = (1..=3).filter_map(|labels| service.splitn(labels + 1, '.').nth(labels));
    // The last line replaces earlier ones.
    let line = resolv_conf.lines().rev().find_map(|line| line.trim().strip_prefix("search"));
    let of_node = line.unwrap_or_default().split_whitespace();
    let all = of_cluster.chain(of_node).map(|domain| domain.trim_end_matches('.'));
    all.filter(|domain| !domain.is_empty()).take(MOST).collect()
}

async fn answering(host: &dyn Host, server: SocketAddr, domains: &[&str]) -> Vec<Malfunction> {
    let unknown = unknown_name(host).await;
    let mut queries = Vec::new();
    for domain in domains {
        queries.push(wildcard(host, server, &unknown, domain));
    }
    join_all(queries).await.into_iter().flatten().collect()
}

async fn wildcard(
    host: &dyn Host,
    server: SocketAddr,
    unknown: &str,
    domain: &str,
) -> Option<Malfunction> {
    let name = format!("{unknown}.{domain}");
    // An alias of a name that does not exist has records too, but a resolver continues after it.
    let resolves = host.resolve(&name, server).await.ok()? > 0
        && host.response_code(&name, server).await.ok()? == NOERROR;
    let message = format!("the cluster's DNS resolves {}, which does not exist", plain(&name));
    resolves.then(|| Malfunction::new(Cause::SearchDomainWildcard, &plain(domain), message))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::host::fake::FakeHost;

    #[test]
    fn search_list_is_that_of_a_pod() {
        let resolv_conf = "search old.test\nsearch lan.test. .\n# search other.test\n";
        let found = domains("kubernetes.default.svc.a.local", resolv_conf);
        assert_eq!(found, ["default.svc.a.local", "svc.a.local", "a.local", "lan.test"]);
    }

    #[tokio::test]
    async fn only_the_domain_with_a_wildcard_is_named() {
        let host = FakeHost::bare();
        let server = "[fd00::a]:53".parse().unwrap();
        let domains = ["cluster.local", "lan.test"];
        host.state().put("/fake/wildcard", "lan.test");
        assert_eq!(answering(&host, server, &domains).await, [], "no name server answers");

        let coredns = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
        let cluster = host.state().cluster.clone();
        cluster.shared().objects.insert(coredns.to_owned(), json!({}));
        let found = answering(&host, server, &domains).await;
        assert_eq!(Vec::from_iter(found.iter().map(|found| &found.subject)), ["lan.test"]);
    }
}
