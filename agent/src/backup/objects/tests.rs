//! Queries against two API servers in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Bytes;
use percent_encoding::percent_decode_str;
use quorate_proto::backup_objects::Target;
use serde_json::{Value, json};

use super::api::{Api, text};
use super::notes::Note;
use super::*;
use crate::host::fake::FakeHost;
use crate::kubeadm::manifest::StaticPod;

/// The version, the kind, the plural and the short name; the last six have no namespaces.
const RESOURCES: [[&str; 4]; 15] = [
    ["apps/v1", "StatefulSet", "statefulsets", "sts"],
    ["batch/v1", "Job", "jobs", ""],
    ["v1", "Event", "events", "ev"],
    ["v1", "ResourceQuota", "resourcequotas", "quota"],
    ["v1", "Pod", "pods", "po"],
    ["v1", "Secret", "secrets", ""],
    ["v1", "Service", "services", "svc"],
    ["v1", "ServiceAccount", "serviceaccounts", "sa"],
    ["v1", "PersistentVolumeClaim", "persistentvolumeclaims", "pvc"],
    ["v1", "PersistentVolume", "persistentvolumes", "pv"],
    ["v1", "Namespace", "namespaces", "ns"],
    ["v1", "Node", "nodes", "no"],
    ["apiextensions.k8s.io/v1", "CustomResourceDefinition", "customresourcedefinitions", "crd"],
    ["apiregistration.k8s.io/v1", "APIService", "apiservices", ""],
    ["rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "clusterrolebindings", ""],
];
const NAMESPACED: usize = 9;

/// An API server.
#[derive(Clone, Default)]
struct Server {
    /// By plural and key.
    objects: BTreeMap<(String, String), Value>,
    /// Requests whose URI contains this text fail.
    failing: Option<&'static str>,
}

impl Server {
    /// Adds an object. A namespaced one is in `shop` unless its name is `NAMESPACE/NAME`.
    fn with(mut self, plural: &str, name: &str, mut object: Value) -> Self {
        let is_global = RESOURCES[NAMESPACED..].iter().any(|resource| resource[2] == plural);
        let (namespace, name) =
            name.split_once('/').unwrap_or((if is_global { "" } else { "shop" }, name));
        let revision = object.to_string().len().to_string();
        let metadata = &mut object["metadata"];
        metadata["name"] = name.into();
        metadata["resourceVersion"] = revision.into();
        if metadata.get("uid").is_none() {
            metadata["uid"] = format!("uid-{name}").into();
        }
        if !is_global {
            metadata["namespace"] = namespace.into();
        }
        self.objects.insert((plural.to_owned(), format!("{namespace}/{name}")), object);
        self
    }

    fn api(&self) -> Api {
        let server = Arc::new(self.clone());
        Api::new(crate::host::kube::client(move |request: Request<_>| {
            assert_eq!(request.method(), "GET");
            let uri = request.uri().to_string();
            let (status, body) = match server.failing.filter(|text| uri.contains(text)) {
                Some(_) => (500, json!({"message": "it is broken"})),
                None => (200, server.answer(&uri)),
            };
            let body = Full::new(Bytes::from(body.to_string()));
            std::future::ready(Ok(Response::builder().status(status).body(body).unwrap()))
        }))
    }

    fn answer(&self, uri: &str) -> Value {
        let uri = percent_decode_str(uri).decode_utf8().unwrap();
        let Some((path, query)) = uri.split_once('?') else { return discovery(&uri) };
        let option = |name: &str| query.split('&').find_map(|option| option.strip_prefix(name));
        let (parent, plural) = path.rsplit_once('/').unwrap();
        let namespace = parent.split_once("/namespaces/").map(|(_, namespace)| namespace);
        let matching = self.objects.iter().filter(|((own, key), object)| {
            let has = |pointer, wanted: Option<&str>| {
                wanted.is_none_or(|wanted| text(object, pointer) == wanted)
            };
            own == plural
                && key.as_str() > option("continue=").unwrap()
                && has("/metadata/namespace", namespace)
                && has("/metadata/name", option("fieldSelector=metadata.name="))
        });
        let limit = option("limit=").unwrap().parse().unwrap();
        let page = Vec::from_iter(matching.take(limit));
        let token = page.get(limit - 1).map(|((_, key), _)| key);
        json!({"metadata": {"continue": token}, "items": Vec::from_iter(page.iter().map(|entry| entry.1))})
    }
}

fn discovery(path: &str) -> Value {
    if path == "/apis" {
        let groups = RESOURCES.iter().filter_map(|[version, ..]| {
            Some(json!({"name": version.split_once('/')?.0, "versions": [{"groupVersion": version}]}))
        });
        return json!({"groups": Vec::from_iter(groups)});
    }
    let own = RESOURCES
        .iter()
        .enumerate()
        .filter(|(_, [version, ..])| path.splitn(3, '/').last() == Some(version));
    let entries = own.map(|(position, [_, kind, plural, short])| {
        let categories = Vec::from_iter(["pods", "services"].contains(plural).then_some("all"));
        json!({
            "name": plural, "kind": kind, "shortNames": [short], "categories": categories,
            "namespaced": position < NAMESPACED, "verbs": ["list", "watch"],
        })
    });
    json!({"resources": Vec::from_iter(entries)})
}

fn query(wanted: Wanted, namespace: Option<&str>, targets: &[&str]) -> Query {
    let target = |text: &&str| match text.split_once('/') {
        Some((resource, name)) => Target::new(resource, Some(name)),
        None => Target::new(text, None),
    };
    Query {
        wanted,
        snapshot: None,
        namespace: namespace.map(str::to_owned),
        targets: targets.iter().map(target).collect(),
        only_missing: wanted == Wanted::Objects,
    }
}

async fn parts(saved: &Server, live: Option<&Server>, query: &Query) -> Result<Vec<Part>> {
    let parts = Mutex::new(Vec::new());
    let output = |line: &str| {
        parts.lock().unwrap().push(serde_json::from_str(line).unwrap());
        Ok(())
    };
    let (saved, live) = (saved.api(), live.map(Server::api));
    if query.wanted == Wanted::Objects {
        export::print(&saved, live.as_ref(), query, Sink(&output)).await?;
    } else {
        changes::list(&saved, &live.unwrap(), query, Sink(&output)).await?;
    }
    Ok(parts.into_inner().unwrap())
}

/// Returns a line for each difference and each unread resource.
async fn diff(saved: &Server, live: &Server, query: &Query) -> Vec<String> {
    let line = |part| {
        if let Part::Changed { change, object, fields } = part {
            Some(format!("{change} {object} {}", fields.join(" ")).trim().to_owned())
        } else if let Part::Unread { resource, .. } = part {
            Some(format!("unread {resource}"))
        } else {
            None
        }
    };
    parts(saved, Some(live), query).await.unwrap().into_iter().filter_map(line).collect()
}

/// The answer to `backup get --namespace shop`.
struct Printed(Vec<Part>);

impl Printed {
    async fn of(saved: &Server, live: Option<&Server>, targets: &[&str]) -> Self {
        let saved = saved.clone().with("namespaces", "shop", json!({}));
        Self(parts(&saved, live, &query(Wanted::Objects, Some("shop"), targets)).await.unwrap())
    }

    fn objects(&self) -> impl Iterator<Item = Value> {
        self.0.iter().filter_map(|part| {
            let Part::Object(json) = part else { return None };
            serde_json::from_str(json.expose()).ok()
        })
    }

    fn kinds(&self) -> Vec<String> {
        self.objects().map(|object| text(&object, "/kind").to_owned()).collect()
    }

    fn first(&self, kind: &str) -> Value {
        self.objects().find(|object| object["kind"] == kind).unwrap()
    }

    fn has(&self, note: Note, about: &str) -> bool {
        self.0.contains(&note.about(about.to_owned()))
    }
}

fn owned_by(kind: &str) -> Value {
    json!({"metadata": {"ownerReferences": [{"kind": kind, "uid": "stale", "controller": true}]}})
}

fn volume(policy: &str, claim: &str) -> Value {
    let reference = json!({"namespace": "shop", "name": claim, "uid": format!("uid-{claim}")});
    json!({"spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": reference}})
}

fn claim(volume: &str) -> Value {
    let annotations = json!({"pv.kubernetes.io/bind-completed": "yes"});
    json!({"metadata": {"annotations": annotations}, "spec": {"volumeName": volume}})
}

fn with_claim(policy: &str) -> Server {
    Server::default().with("persistentvolumes", "disk", volume(policy, "data")).with(
        "persistentvolumeclaims",
        "data",
        claim("disk"),
    )
}

fn shop() -> Server {
    let definition = json!({"spec": {
        "group": "example.org", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v2", "served": true}, {"name": "v1", "served": true, "storage": true}],
    }});
    with_claim("Retain")
        .with("namespaces", "shop", json!({}))
        .with("customresourcedefinitions", "widgets.example.org", definition)
        .with("widgets", "one", json!({}))
        .with("resourcequotas", "limit", json!({}))
        .with("statefulsets", "db", json!({"spec": {"replicas": 1}, "status": {"replicas": 1}}))
        .with("pods", "db-0", owned_by("StatefulSet"))
        .with("events", "started", json!({}))
        .with("secrets", "login", owned_by("Widget"))
        .with("secrets", "other/login", json!({"data": {"password": "first"}}))
        .with("serviceaccounts", "db", json!({}))
}

#[tokio::test]
async fn diff_has_fields_and_no_values_or_noise() {
    let mut live = shop()
        .with("statefulsets", "db", json!({"spec": {"replicas": 1}, "status": {"replicas": 10}}))
        .with("secrets", "other/login", json!({"data": {"password": "second"}}))
        .with("secrets", "new", json!({}))
        .with("pods", "db-1", owned_by("StatefulSet"));
    live.objects.retain(|(plural, _), _| !["events", "serviceaccounts"].contains(&plural.as_str()));
    let usual =
        ["changed secret/login data.password", "created secret/new", "deleted serviceaccount/db"];
    assert_eq!(diff(&shop(), &live, &query(Wanted::Changes, None, &[])).await, usual);

    let all = query(Wanted::AllChanges, None, &[]);
    let mut noise = diff(&shop(), &live, &all).await;
    noise.retain(|line| !usual.contains(&line.as_str()));
    assert_eq!(
        noise,
        [
            "deleted event/started",
            "created pod/db-1",
            "changed statefulset.apps/db status.replicas"
        ]
    );
    let sent = serde_json::to_string(&parts(&shop(), Some(&live), &all).await.unwrap()).unwrap();
    assert!(!sent.contains("first") && !sent.contains("second"), "{sent}");
}

#[tokio::test]
async fn diff_of_a_namespace_has_its_volumes() {
    let saved = shop().with("persistentvolumes", "spare", json!({}));
    let mut found =
        diff(&saved, &Server::default(), &query(Wanted::Changes, Some("shop"), &[])).await;
    assert_eq!(
        [found.remove(0), found.pop().unwrap()],
        ["deleted namespace/shop", "deleted persistentvolume/disk"]
    );
    assert!(found.contains(&"deleted widget.example.org/one".to_owned()));
    assert_eq!(found.len(), 6, "{found:?}");
}

#[tokio::test]
async fn diff_of_a_mistyped_namespace_is_an_error() {
    let of = |namespace| query(Wanted::Changes, Some(namespace), &[]);
    parts(&shop(), Some(&shop()), &of("shpo")).await.unwrap_err();
    parts(&Server::default(), Some(&shop()), &of("shop")).await.unwrap();
}

#[tokio::test]
async fn diff_of_a_mistyped_name_is_an_error() {
    let of = |target| query(Wanted::Changes, None, &[target]);
    let empty = Server::default();
    parts(&shop(), Some(&shop()), &of("secret/lgoin")).await.unwrap_err();
    for (saved, live) in [(&shop(), &shop()), (&empty, &shop()), (&shop(), &empty)] {
        parts(saved, Some(live), &of("secret/login")).await.unwrap();
    }
}

#[tokio::test]
async fn unread_objects_are_not_deleted() {
    let secret =
        |server: Server, number: u32| server.with("secrets", &format!("s{number:03}"), json!({}));
    let saved = (0..600).fold(Server::default(), secret);
    let all = query(Wanted::Changes, None, &[]);
    // The second request fails only after the first page.
    for failing in ["/secrets?", "continue=shop"] {
        let broken = Server { failing: Some(failing), ..saved.clone() };
        assert_eq!(diff(&saved, &broken, &all).await, ["unread secrets"]);
        assert_eq!(diff(&broken, &saved, &all).await, ["unread secrets"]);
    }
    let broken = Server { failing: Some("/apis/apps/v1"), ..shop() };
    assert_eq!(diff(&shop(), &broken, &all).await, ["unread apps", "unread statefulsets.apps"]);
}

#[tokio::test]
async fn aggregated_api_is_unread() {
    let service = |group| json!({"spec": {"group": group, "service": {"name": "elsewhere"}}});
    let server = Server::default().with("apiservices", "a", service("example.org")).with(
        "apiservices",
        "b",
        service("metrics.k8s.io"),
    );
    assert_eq!(
        diff(&server, &server, &query(Wanted::Changes, None, &[])).await,
        ["unread example.org"]
    );
}

#[tokio::test]
async fn large_objects_get_smaller_pages() {
    let large = json!({"data": {"text": "x".repeat(1 << 20)}});
    let secret =
        |server: Server, number: u32| server.with("secrets", &number.to_string(), large.clone());
    let printed = Printed::of(&(0..7).fold(Server::default(), secret), None, &["secrets"]).await;
    assert_eq!(printed.kinds().len(), 7);
}

#[tokio::test]
async fn namespace_is_printed_in_a_working_order() {
    let printed = Printed::of(&shop(), Some(&Server::default()), &[]).await;
    let order = "Namespace ServiceAccount Secret PersistentVolume PersistentVolumeClaim StatefulSet Widget ResourceQuota";
    assert_eq!(printed.kinds().join(" "), order);
    assert_eq!(printed.first("Widget")["apiVersion"], "example.org/v1");
    assert_eq!(printed.first("Secret")["metadata"], json!({"name": "login", "namespace": "shop"}));
    assert_eq!(printed.first("StatefulSet").get("status"), None);
    assert!(printed.has(Note::OwnerRemoved, "secret/login"));
    assert!(printed.has(Note::Generated, "pod/db-0"));
    assert!(printed.has(Note::Transient, "events"));
    assert!(printed.has(Note::DefinitionMissing, "widgets.example.org"));
}

#[tokio::test]
async fn types_have_the_names_of_kubectl() {
    let saved = shop().with("services", "db", json!({}));
    for name in ["sts", "StatefulSet", "statefulsets.apps", "statefulsets.v1.apps/db"] {
        assert_eq!(Printed::of(&saved, None, &[name]).await.kinds(), ["StatefulSet"], "{name}");
    }
    let all = Printed::of(&saved, None, &["all"]).await;
    assert_eq!(all.kinds(), ["Service"]);
    assert!(all.has(Note::Category, "all"));
    assert_eq!(Printed::of(&saved, None, &["po/db-0"]).await.kinds(), ["Pod"]);
    for missing in ["gadgets", "sts.batch", "sts/web"] {
        parts(&saved, None, &query(Wanted::Objects, Some("shop"), &[missing])).await.unwrap_err();
    }
    for targets in [&[][..], &["secrets"], &["secrets", "crd"]] {
        parts(&saved, None, &query(Wanted::Objects, Some("absent"), targets)).await.unwrap_err();
    }
}

#[tokio::test]
async fn surviving_volume_is_bound_and_retained() {
    let live = Server::default().with("persistentvolumes", "disk", volume("Retain", "data"));
    let printed = Printed::of(&with_claim("Delete"), Some(&live), &["pvc", "pv"]).await;
    assert_eq!(printed.kinds(), ["PersistentVolume", "PersistentVolumeClaim"]);
    let (volume, found) =
        (printed.first("PersistentVolume"), live.objects.values().next().unwrap());
    assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(
        [&volume["spec"]["claimRef"]["name"], &volume["spec"]["claimRef"]["uid"]],
        ["data", ""]
    );
    assert_eq!(volume["metadata"]["resourceVersion"], found["metadata"]["resourceVersion"]);
    let claim = printed.first("PersistentVolumeClaim");
    assert_eq!(claim["spec"], json!({"volumeName": "disk", "storageClassName": ""}));
    assert_eq!(claim["metadata"].get("annotations"), None);
}

#[tokio::test]
async fn volume_of_unknown_state_keeps_its_binding() {
    let printed = Printed::of(&with_claim("Delete"), None, &["pvc"]).await;
    let spec = &printed.first("PersistentVolume")["spec"];
    assert_eq!(spec["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(spec["claimRef"].get("uid"), None);
    assert!(printed.has(Note::VolumeUnknown, "persistentvolume/disk"));
}

#[tokio::test]
async fn claim_of_a_lost_volume_requests_a_new_one() {
    let taken = Server::default().with("persistentvolumes", "disk", volume("Delete", "another"));
    for (live, note) in [(Server::default(), Note::VolumeErased), (taken, Note::VolumeTaken)] {
        let printed = Printed::of(&with_claim("Delete"), Some(&live), &["pvc"]).await;
        assert_eq!(printed.kinds(), ["PersistentVolumeClaim"]);
        assert_eq!(printed.first("PersistentVolumeClaim")["spec"], json!({}));
        assert!(printed.has(note, "persistentvolume/disk"));
    }
}

#[tokio::test]
async fn bound_volume_and_claim_are_left_alone() {
    let saved = with_claim("Retain");
    assert_eq!(Printed::of(&saved, Some(&saved), &["pv", "pvc"]).await.kinds(), [""; 0]);
    let live = saved.clone().with("persistentvolumeclaims", "data", claim("empty"));
    let printed = Printed::of(&saved, Some(&live), &["pvc"]).await;
    assert!(
        printed.kinds().is_empty() && printed.has(Note::OtherVolume, "persistentvolumeclaim/data")
    );
}

#[tokio::test]
async fn failed_lookup_of_a_volume_prints_no_claim() {
    let live = Server { failing: Some("/persistentvolumes?"), ..Server::default() };
    let printed = Printed::of(&with_claim("Delete"), Some(&live), &["pvc"]).await;
    assert_eq!(printed.kinds(), [""; 0]);
    assert!(matches!(printed.0.last(), Some(Part::Unread { .. })));
}

#[tokio::test]
async fn no_workload_is_printed_without_its_claim() {
    let failing = Server { failing: Some("/persistentvolumes?"), ..Server::default() };
    let mut deleted = claim("disk");
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    for live in [failing, Server::default().with("persistentvolumeclaims", "data", deleted)] {
        let printed = Printed::of(&shop(), Some(&live), &[]).await;
        assert!(!printed.kinds().contains(&"StatefulSet".to_owned()));
        assert!(matches!(printed.0.last(), Some(Part::Unread { .. })));
    }
}

/// Returns a backup, and a cluster that has since changed a password and lost a ServiceAccount.
fn after_a_leak() -> (Server, Server) {
    let with = |password| shop().with("secrets", "db", json!({"data": {"password": password}}));
    let mut live = with("changed");
    live.objects.retain(|(plural, _), _| plural != "serviceaccounts");
    (with("leaked"), live)
}

#[tokio::test]
async fn existing_objects_are_left_out() {
    let (saved, live) = after_a_leak();
    for targets in [&[][..], &["secrets", "sa"]] {
        let printed = Printed::of(&saved, Some(&live), targets).await;
        assert_eq!(printed.kinds(), ["ServiceAccount"]);
        assert!(printed.has(Note::Differs, "secret/db") && printed.has(Note::Same, "secret/login"));
    }
}

#[tokio::test]
async fn name_or_flag_prints_an_existing_object() {
    let (saved, live) = after_a_leak();
    let mut all = query(Wanted::Objects, Some("shop"), &["secrets"]);
    all.only_missing = false;
    let all = Printed(parts(&saved, Some(&live), &all).await.unwrap());
    for printed in [all, Printed::of(&saved, Some(&live), &["secret/db", "secret/login"]).await] {
        assert_eq!(printed.first("Secret")["data"]["password"], "leaked");
        assert!(printed.has(Note::Reverts, "secret/db"));
        assert!(!printed.has(Note::Reverts, "secret/login"));
        assert!(!printed.has(Note::OwnerRemoved, "secret/login"));
    }
}

#[tokio::test]
async fn object_that_may_exist_is_not_printed() {
    let (saved, live) = after_a_leak();
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    let terminating = live.clone().with("namespaces", "shop", deleted);
    for live in [Server { failing: Some("/secrets?"), ..live }, terminating] {
        let printed = Printed::of(&saved, Some(&live), &[]).await;
        assert_eq!(printed.kinds(), ["ServiceAccount"]);
        assert!(matches!(printed.0.last(), Some(Part::Unread { .. })));
    }
    let works_without_api = |targets: &[&str], only_missing| {
        let mut query = query(Wanted::Objects, Some("shop"), targets);
        query.only_missing = only_missing;
        export::require_no_comparison(&query, "connection refused").is_ok()
    };
    assert!(!works_without_api(&[], true) && !works_without_api(&["secret/db", "sa"], true));
    assert!(works_without_api(&[], false) && works_without_api(&["secret/db"], true));
}

#[tokio::test]
async fn service_losing_its_cluster_ip_is_named() {
    for (address, is_named) in [("10.96.0.7", true), ("None", false), ("", false)] {
        let service = json!({"metadata": {}, "spec": {"clusterIP": address}});
        let saved = Server::default().with("services", "web", service);
        let printed = Printed::of(&saved, None, &["svc"]).await;
        assert_eq!(printed.has(Note::NewClusterIp, "service/web"), is_named, "{address}");
    }
}

#[tokio::test]
async fn load_balancer_requests_its_previous_address() {
    let printed = async |annotations: Value, ingress: Value| {
        let service = json!({
            "metadata": annotations, "spec": {"type": "LoadBalancer"},
            "status": {"loadBalancer": {"ingress": ingress}},
        });
        Printed::of(&Server::default().with("services", "web", service), None, &["svc"]).await
    };
    let one = printed(json!({}), json!([{"ip": "192.0.2.77"}])).await;
    assert_eq!(one.first("Service")["spec"]["loadBalancerIP"], "192.0.2.77");
    assert!(one.has(Note::AddressRequested, "service/web (192.0.2.77)"));

    let two = printed(json!({}), json!([{"ip": "192.0.2.77"}, {"ip": "2001:db8::7"}])).await;
    let two = two.first("Service");
    let annotation = &two["metadata"]["annotations"]["metallb.io/loadBalancerIPs"];
    assert_eq!(annotation, "192.0.2.77,2001:db8::7");
    let own = json!({"annotations": {"metallb.universe.tf/loadBalancerIPs": "192.0.2.77"}});
    let own = printed(own, json!([{"ip": "192.0.2.77"}])).await.first("Service");
    assert_eq!([&two["spec"], &own["spec"]], [&json!({"type": "LoadBalancer"}); 2]);

    let named = printed(json!({}), json!([{"hostname": "lb.example.org"}])).await;
    assert!(named.has(Note::AddressLost, "service/web (lb.example.org)"));
}

#[tokio::test]
async fn volume_is_printed_for_a_claim_that_was_created_again() {
    let mut again = claim("disk");
    again["metadata"]["uid"] = "new".into();
    let live = with_claim("Retain").with("persistentvolumeclaims", "data", again);
    let printed = Printed::of(&with_claim("Retain"), Some(&live), &["pvc"]).await;
    assert_eq!(printed.kinds(), ["PersistentVolume"]);
    assert_eq!(printed.first("PersistentVolume")["spec"]["claimRef"]["uid"], "");
}

#[tokio::test]
async fn data_that_may_be_gone_are_not_promised() {
    let released = Server::default().with("persistentvolumes", "disk", volume("Delete", "data"));
    let printed = Printed::of(&with_claim("Delete"), Some(&released), &["pvc"]).await;
    assert!(printed.has(Note::VolumeReclaimed, "persistentvolume/disk"));
    let replaced = Server::default().with("persistentvolumeclaims", "data", claim("new"));
    let printed = Printed::of(&with_claim("Delete"), Some(&replaced), &["pvc"]).await;
    assert!(printed.has(Note::PreviousVolumeLost, "persistentvolumeclaim/data"));
}

#[tokio::test]
async fn no_job_starts_again() {
    let job = |condition: &str| {
        let labels = json!({"batch.kubernetes.io/controller-uid": "stale", "app": "shop"});
        json!({
            "spec": {"selector": {}, "template": {"metadata": {"labels": labels}}},
            "status": {"conditions": [{"type": condition, "status": "True"}]},
        })
    };
    let live = Server::default().with("jobs", "still-running", job(""));
    let saved = live
        .clone()
        .with("jobs", "done", job("Complete"))
        .with("jobs", "failed", job("Failed"))
        .with("jobs", "running", job(""));
    let expected = json!({"suspend": true, "template": {"metadata": {"labels": {"app": "shop"}}}});
    for (target, name) in [("jobs", "running"), ("job/done", "done")] {
        let printed = Printed::of(&saved, Some(&live), &[target]).await;
        assert_eq!(printed.kinds(), ["Job"]);
        assert_eq!(printed.first("Job")["spec"], expected);
        assert!(printed.has(Note::Suspended, &format!("job.batch/{name}")));
    }
}

#[tokio::test]
async fn service_keeps_only_a_chosen_address() {
    let chosen = json!([{"fieldsV1": {"f:spec": {"f:clusterIP": {}}}}]);
    for (address, managed, is_kept) in
        [("10.96.0.7", json!([]), false), ("None", json!([]), true), ("10.96.0.10", chosen, true)]
    {
        let service =
            json!({"metadata": {"managedFields": managed}, "spec": {"clusterIP": address}});
        let printed =
            Printed::of(&Server::default().with("services", "db", service), None, &["svc"]).await;
        assert_eq!(
            printed.first("Service")["spec"].get("clusterIP").is_some(),
            is_kept,
            "{address}"
        );
    }
}

#[tokio::test]
async fn rollback_prints_only_the_objects_of_users() {
    let of_kubernetes =
        json!({"metadata": {"annotations": {"apf.kubernetes.io/autoupdate-spec": "true"}}});
    let live = shop()
        .with("secrets", "new", json!({}))
        .with("secrets", "maintained", of_kubernetes)
        .with("secrets", "kube-system/quorate-applied", json!({}));
    let undone = query(Wanted::Undone, None, &[]);
    assert_eq!(diff(&shop(), &live, &undone).await.len(), 3);
    let mut sent = parts(&shop(), Some(&live), &undone).await.unwrap();
    sent.retain(|part| matches!(part, Part::Object(_)));
    assert!(matches!(&sent[..], [Part::Object(json)] if json.expose().contains("\"new\"")));
}

#[tokio::test]
async fn rollback_omits_controllers_and_kube_router() {
    let default = json!({"metadata": {"labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}});
    let live = shop()
        .with("clusterrolebindings", "system:controller:new-controller", default)
        .with("clusterrolebindings", "quorate-kube-router", json!({}))
        .with("serviceaccounts", "kube-flannel/kube-router", json!({}))
        .with("serviceaccounts", "kube-system/new-controller", json!({}))
        .with("serviceaccounts", "kube-system/own-controller", json!({}));
    let undone = query(Wanted::Undone, None, &[]);
    let printed = Printed(parts(&shop(), Some(&live), &undone).await.unwrap());
    assert_eq!(printed.kinds(), ["ServiceAccount"]);
    assert_eq!(printed.first("ServiceAccount")["metadata"]["name"], "own-controller");
}

#[tokio::test]
async fn rollback_prints_the_writes_after_a_revision() {
    // The revision of an object in these servers is its length.
    let long = json!({"data": {"key": "x".repeat(200)}});
    let restored = shop().with("secrets", "after-restore", long.clone());
    let replaced = shop().with("secrets", "early", json!({})).with("secrets", "late", long);
    let discarded = query(Wanted::Discarded(100), None, &[]);
    assert_eq!(diff(&restored, &replaced, &discarded).await, ["created secret/late"]);
    let mut sent = parts(&restored, Some(&replaced), &discarded).await.unwrap();
    sent.retain(|part| matches!(part, Part::Object(_)));
    assert_eq!(sent.len(), 1);
}

#[test]
fn newer_api_server_reads_an_older_backup() {
    let pod = |version: &str| StaticPod {
        image: format!("api:{version}"),
        args: ["feature-gates", "encryption-provider-config"]
            .map(|name| (name.to_owned(), version.to_owned()))
            .into(),
        ..StaticPod::default()
    };
    for (own, present, expected) in [
        ("v1.34.0", &["v1.33.4", "v1.34.0"][..], "v1.34.0"),
        ("v1.34.0", &["v1.33.4"], "v1.33.4"),
        ("v1.35.0", &["v1.33.4", "v1.35.0"], "v1.33.4"),
        ("v1.35.0", &["v1.35.0"], "v1.35.0"),
        ("v1.32.3", &["v1.32.3", "v1.33.4"], "v1.33.4"),
        ("v1.32.3", &["v1.32.3"], "v1.33.4"),
    ] {
        let images = Vec::from_iter(present.iter().map(|version| pod(version).image));
        let used = servers::api_server(pod("v1.33.4"), Some(pod(own)), &images);
        assert_eq!((used.tag(), used.arg("feature-gates")), (expected, Some(expected)));
        assert_eq!(used.arg("encryption-provider-config"), Some("v1.33.4"));
    }
}

#[tokio::test]
async fn failure_is_the_last_part_and_leaves_no_files() {
    let (host, lines) = (FakeHost::bare(), Mutex::new(Vec::new()));
    let left = format!("{}/restored/key", crate::backup::FOLDER);
    host.state().put(&left, "of a killed command");
    let output = |line: &str| {
        lines.lock().unwrap().push(line.to_owned());
        Ok(())
    };
    Box::pin(run(&host, "no query", &output)).await.unwrap();
    let last = serde_json::from_str(lines.lock().unwrap().last().unwrap()).unwrap();
    assert!(matches!(last, Part::Ended { failure: Some(_) }));
    assert!(!host.state().files.contains_key(&left));
}
