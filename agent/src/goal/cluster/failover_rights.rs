//! Goal: the cluster has the namespace, the roles and the FlowSchema of the failover, or none of them.

use futures_util::future::try_join_all;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, DynamicObject, Patch, TypeMeta};
use quorate_proto::goal::Failover;
use quorate_proto::{Drift, Finding};
use serde_json::{Value, json};

use super::join_rights::{binding, object};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::{by_quorate, like, missing, title, unless_gone};

const NAME: &str = Failover::NAMESPACE;
const LEASES: &str = "coordination.k8s.io";
const SLICES: &str = "discovery.k8s.io";

pub(super) async fn check(host: &dyn Host, is_wanted: bool) -> Result<Finding> {
    let drifts = try_join_all(objects().map(|object| drift(host, object, is_wanted))).await?;
    Ok(Finding::from_drifts(drifts.into_iter().flatten()))
}

async fn drift(host: &dyn Host, object: DynamicObject, is_wanted: bool) -> Result<Option<Drift>> {
    let found = like(host, &object).await?.get_opt(NAME).await?;
    // A namespace terminates for some seconds.
    let Some(found) = found.filter(|found| found.metadata.deletion_timestamp.is_none()) else {
        return Ok(is_wanted.then(|| missing(&object)));
    };
    if !is_wanted {
        return Ok(Some(Drift::new(title(&object), "present", "deleted")));
    }
    let differs = ["rules", "subjects", "spec"]
        .iter()
        .any(|field| object.data.get(field).is_some_and(|own| found.data.get(field) != Some(own)));
    Ok(differs.then(|| Drift::new(title(&object), "edited", "as quorate writes it")))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, is_wanted: bool) -> Result<()> {
    for object in objects() {
        if drift(host, object.clone(), is_wanted).await?.is_none() {
            continue;
        }
        let api = like(host, &object).await?;
        if is_wanted {
            api.patch(&object.name_any(), &by_quorate().force(), &Patch::Apply(&object)).await?;
        } else {
            unless_gone(api.delete(NAME, &DeleteParams::default()).await)?;
        }
    }
    Ok(())
}

fn objects() -> [DynamicObject; 6] {
    let of_group = |api_version: &str, kind: &str, data| {
        let types = TypeMeta { api_version: api_version.to_owned(), kind: kind.to_owned() };
        DynamicObject { types: Some(types), ..object(kind, None, NAME, data) }
    };
    // Otherwise it would queue behind all users that reconnect after the loss of an API server.
    let requests = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": true});
    let subject = json!({"kind": "User", "user": {"name": Failover::USER}});
    let flow = json!({"spec": {
        "priorityLevelConfiguration": {"name": "workload-high"},
        "matchingPrecedence": 800,
        "distinguisherMethod": {"type": "ByUser"},
        "rules": [{"subjects": [subject], "resourceRules": [requests]}],
    }});
    let everywhere = [
        rule("", "nodes", &["get", "list"]),
        rule("", "pods", &["list", "delete"]),
        rule("", "pods/status", &["patch"]),
        rule("", "events", &["create"]),
        rule("apps", "replicasets", &["get"]),
        rule(SLICES, "endpointslices", &["get", "list", "patch"]),
        rule(LEASES, "leases", &["get"]),
    ];
    let own = [rule(LEASES, "leases", &["list", "create", "patch", "delete"])];
    let user = [("User", Failover::USER)];
    [
        of_group("v1", "Namespace", json!({})),
        of_group("flowcontrol.apiserver.k8s.io/v1", "FlowSchema", flow),
        object("ClusterRole", None, NAME, json!({"rules": everywhere})),
        binding(None, NAME, NAME, &user),
        object("Role", Some(NAME), NAME, json!({"rules": own})),
        binding(Some(NAME), NAME, NAME, &user),
    ]
}

fn rule(group: &str, resource: &str, verbs: &[&str]) -> Value {
    json!({"apiGroups": [group], "resources": [resource], "verbs": verbs})
}
