//! Compares the arguments of processes with those in their files.

use std::collections::BTreeMap;

use quorate_proto::Drift;

use crate::host::{Host, Process, Result};
use crate::kubeadm::manifest;

/// Returns the arguments of a component's process that differ from the wanted ones. If there are
/// several processes, the closest one counts. A missing process is not a difference: other goals
/// check whether the component is ready.
pub(in crate::goal) async fn process_drifts(
    host: &dyn Host,
    component: &str,
    wanted: &BTreeMap<String, String>,
    ignored: &[&str],
) -> Result<Vec<Drift>> {
    let processes = processes(host, component, wanted).await?;
    let own = processes.iter().map(|process| manifest::comparable_args(process, wanted));
    let place = format!("of the running {component}");
    let drifts = own.map(|args| differing(&args, wanted, ignored, &place));
    Ok(drifts.min_by_key(Vec::len).unwrap_or_default())
}

/// Returns the processes of the component whose manifest has these arguments, also outdated ones,
/// but not the etcd of an application on this machine.
pub(in crate::goal) async fn processes(
    host: &dyn Host,
    component: &str,
    wanted: &BTreeMap<String, String>,
) -> Result<Vec<Process>> {
    // A name that only the kubelet knows fits any etcd, so the others decide.
    const IDENTITY: [&str; 3] = ["name", "data-dir", "initial-advertise-peer-urls"];
    let mut found = host.processes(component).await?;
    found.retain(|process| {
        let args = manifest::comparable_args(process, wanted);
        component != "etcd"
            || manifest::process_args(process).get("name") == wanted.get("name")
            || IDENTITY.iter().all(|name| args.get(*name) == wanted.get(*name))
    });
    Ok(found)
}

/// Returns the arguments that differ. `place` follows their names in messages.
pub(in crate::goal) fn differing(
    found: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
    ignored: &[&str],
    place: &str,
) -> Vec<Drift> {
    changes(found, wanted)
        .filter(|(name, ..)| !ignored.contains(name))
        .map(|(name, found, wanted)| Drift::new(format!("--{name} {place}"), found, wanted))
        .collect()
}

/// Returns the entries that differ, each with both values.
fn changes<'a>(
    found: &'a BTreeMap<String, String>,
    wanted: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
    let value = |entries: &'a BTreeMap<String, String>, name: &str| {
        entries.get(name).map_or("not set", String::as_str)
    };
    let added = found.keys().filter(|name| !wanted.contains_key(*name));
    let names = wanted.keys().chain(added).filter(|name| found.get(*name) != wanted.get(*name));
    names.map(move |name| (name.as_str(), value(found, name), value(wanted, name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    fn args(list: &[(&str, &str)]) -> BTreeMap<String, String> {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn changed_and_missing_arguments_differ() {
        let found = args(&[("a", "1"), ("b", "2"), ("same", "x"), ("first-start", "y")]);
        let wanted = args(&[("a", "3"), ("c", "4"), ("same", "x")]);
        let drifts = differing(&found, &wanted, &["first-start"], "of x");
        let expected =
            [("--a of x", "1", "3"), ("--c of x", "not set", "4"), ("--b of x", "2", "not set")];
        assert_eq!(drifts, expected.map(|(what, found, wanted)| Drift::new(what, found, wanted)));
    }

    #[tokio::test]
    async fn etcd_with_a_name_from_the_kubelet_is_compared() {
        let host = FakeHost::bare();
        let running = ["--name=cp-1", "--log-level=info"].map(str::to_owned);
        host.state().in_pods.push(("etcd".to_owned(), running.into()));
        let outdated = Drift::new("--log-level of the running etcd", "info", "warn");
        for (name, expected) in [("$(NODE)", vec![outdated]), ("cp-2", vec![])] {
            let wanted = args(&[("name", name), ("log-level", "warn")]);
            assert_eq!(process_drifts(&host, "etcd", &wanted, &[]).await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn etcd_of_an_application_does_not_stand_in_for_the_member() {
        let host = FakeHost::bare();
        for running in [
            "--name=shop-0 --data-dir=/data --initial-advertise-peer-urls=https://a:2380",
            "--name=shop-1 --data-dir=/var/lib/etcd --initial-advertise-peer-urls=https://b:2380",
        ] {
            let running = running.split(' ').map(str::to_owned).collect();
            host.state().in_pods.push(("etcd".to_owned(), running));
        }
        let peer = ("initial-advertise-peer-urls", "https://a:2380");
        for name in ["$(NODE)", "cp-1"] {
            let wanted = args(&[("name", name), ("data-dir", "/var/lib/etcd"), peer]);
            assert_eq!(process_drifts(&host, "etcd", &wanted, &[]).await.unwrap(), []);
            assert_eq!(processes(&host, "etcd", &wanted).await.unwrap(), []);
        }
    }
}
