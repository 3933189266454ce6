//! One object of an add-on: what kubeadm renders, merged with what the cluster has.

use kube::ResourceExt as _;
use kube::api::{DynamicObject, PostParams};
use quorate_proto::goal::{Cluster, Patch};
use quorate_proto::{Drift, Version};
use serde_json::{Value, json};

use super::{dns, pings};
use crate::goal::merge::{self, Merged, Owner};
use crate::goal::patched::Patched;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest;
use crate::kubernetes::{MANAGER, like, missing, title};

/// The YAML documents in kube-proxy's ConfigMap, which are merged field by field too.
const EMBEDDED: [&str; 2] = ["/data/config.conf", "/data/kubeconfig.conf"];

pub(super) struct Object {
    pub(super) title: String,
    /// The rendered object in the form that is merged.
    pub(super) wanted: Value,
    rendered: DynamicObject,
    /// The object in the cluster, and its next content; `None` if it is missing.
    existing: Option<(Value, Merged)>,
}

impl Object {
    pub(super) async fn read(
        host: &dyn Host,
        cluster: &Cluster,
        base: Option<&Value>,
        mut rendered: DynamicObject,
    ) -> Result<Self> {
        // kubeadm gives one to the Service.
        rendered.metadata.resource_version = None;
        let custom = &cluster.custom;
        let target = match title(&rendered).as_str() {
            "Deployment coredns" => Patch::COREDNS,
            "DaemonSet kube-proxy" => Patch::KUBE_PROXY,
            _ => "",
        };
        let mut patched = Patched::of(custom, target, &rendered.data);
        if target == Patch::COREDNS {
            dns::customise(&mut rendered.data, &custom.dns);
            patched.add(Vec::new(), &dns::patch(&custom.dns));
        } else if target == Patch::KUBE_PROXY
            && let Some(timeout_s) = custom.kube_proxy_ping_s
        {
            pings::customise(&mut rendered.data, timeout_s);
            patched.add(Vec::new(), &pings::patch(timeout_s));
        }
        let wanted = opened(json!(rendered));
        let found = like(host, &rendered).await?.get_opt(&rendered.name_any()).await?;
        let existing = found.map(|found| {
            let has_base = base.is_some();
            let owners = Owners { cluster, has_base, patched, found: &found, rendered: &rendered };
            let (base, found) = (base.unwrap_or(&wanted), json!(found));
            let mut present = opened(found.clone());
            for other in [base, &wanted] {
                dns::respell(&mut present, other);
            }
            let merged = merge::three_way(base, &present, &wanted, &|it| owners.of(it));
            (found, merged)
        });
        Ok(Self { title: title(&rendered), wanted, rendered, existing })
    }

    pub(super) fn conflicts(&self) -> impl Iterator<Item = String> {
        self.existing.iter().flat_map(|(_, merged)| merged.conflicts(&self.title))
    }

    pub(super) fn drifts(&self) -> Vec<Drift> {
        match &self.existing {
            Some((_, merged)) => merged.drifts(&self.title).map(Drift::in_use).collect(),
            None => vec![Drift {
                // The pods restart for a new one.
                in_use: self.title.starts_with("ServiceAccount ")
                    || self.title == "ConfigMap kube-proxy",
                ..missing(&self.rendered)
            }],
        }
    }

    /// Writes the object. The API server rejects that if another client has written it meanwhile.
    pub(super) async fn write(&self, host: &dyn Host) -> Result<()> {
        let api = like(host, &self.rendered).await?;
        let options =
            PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let Some((found, merged)) = &self.existing else {
            return Ok(api.create(&options, &self.rendered).await.map(drop)?);
        };
        let mut next = merged.value.clone();
        for path in EMBEDDED {
            let Some(document) = next.pointer_mut(path) else { continue };
            *document = match found.pointer(path).filter(|text| parsed(text) == *document) {
                Some(unchanged) => unchanged.clone(),
                None => manifest::to_yaml(document)?.into(),
            };
        }
        let invalid = |error| HostError::Refused(format!("{} is invalid: {error}", self.title));
        let next: DynamicObject = serde_json::from_value(next).map_err(invalid)?;
        Ok(api.replace(&self.rendered.name_any(), &options, &next).await.map(drop)?)
    }
}

/// Returns an object with the structure of its documents instead of their texts.
fn opened(mut object: Value) -> Value {
    for path in EMBEDDED {
        if let Some(text) = object.pointer_mut(path) {
            *text = parsed(text);
        }
    }
    object
}

/// Returns a document, or its text if that is invalid.
fn parsed(text: &Value) -> Value {
    let document = text.as_str().map(|text| manifest::yaml(text.as_bytes()));
    document.filter(Value::is_object).unwrap_or_else(|| text.clone())
}

struct Owners<'a> {
    cluster: &'a Cluster,
    has_base: bool,
    patched: Patched,
    found: &'a DynamicObject,
    rendered: &'a DynamicObject,
}

impl Owners<'_> {
    fn of(&self, path: &[String]) -> Owner {
        match Vec::from_iter(path.iter().map(String::as_str))[..] {
            ["status"] => Owner::Other,
            // An autoscaler may set it.
            ["spec", "replicas"] if self.patched.has(path) => Owner::Upgrade,
            ["spec", "replicas"] => Owner::Administrator,
            [.., "containers", "coredns", "image"]
                if !self.cluster.custom.dns.image.is_default() =>
            {
                Owner::Upgrade
            }
            ["spec" | "metadata", ..] if self.patched.has(path) => Owner::Quorate,
            ["data", "Corefile"] => Owner::Administrator,
            ["data", "config.conf"] | ["data", "config.conf", "clusterCIDR"] => Owner::Quorate,
            ["data", "config.conf", ref field @ ..] => {
                let pointer = format!("/{}", field.join("/"));
                let is_specified = json!(self.cluster.kube_proxy).pointer(&pointer).is_some();
                // Without a base, an edit looks like a setting that cluster.yaml has no longer.
                if is_specified || !self.has_base { Owner::Quorate } else { Owner::Shared }
            }
            [.., "cluster", "server"] | [.., "containers", "kube-proxy", "image"] => Owner::Quorate,
            [.., "containers", "coredns", "image"] => self.of_dns_image(),
            _ => Owner::Shared,
        }
    }

    /// An older version of kubeadm's image is upgraded. A newer one, and another image that an
    /// administrator has chosen, stay.
    fn of_dns_image(&self) -> Owner {
        let image = |deployment: &DynamicObject| {
            let containers = deployment.data.pointer("/spec/template/spec/containers")?;
            let dns = containers.as_array()?.iter().find(|it| it["name"] == "coredns")?;
            let (name, tag) = dns["image"].as_str()?.rsplit_once(':')?;
            Some((name.to_owned(), tag.parse::<Version>().ok()?))
        };
        let both = image(self.found).zip(image(self.rendered));
        let is_older =
            both.is_some_and(|(found, wanted)| found.0 == wanted.0 && found.1 < wanted.1);
        if is_older { Owner::Upgrade } else { Owner::Administrator }
    }
}
