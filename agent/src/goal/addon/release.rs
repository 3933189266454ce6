//! The revisions of a Helm release. Helm stores each in a Secret, whose labels have its state.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::TryStreamExt as _;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, ObjectMeta, PostParams};
use kube::core::PartialObjectMeta;
use quorate_proto::goal::ObjectId;
use quorate_proto::inquiry::Item;
use serde::Deserialize;
use serde_json::{Value, json};
use serde_saphyr::DuplicateKeyPolicy;

use super::record::Record;
use crate::host::{Command, Host, HostError, Result};
use crate::kubernetes::{list, namespaced, unless_gone};

/// A label with the revision that quorate makes. Later revisions of others inherit its value.
pub(super) const MARK: &str = "quorate.dev/revision";
/// A label with a digest of the inputs of such a revision.
pub(super) const INPUTS: &str = "quorate.dev/inputs";
/// The label of the revision from [`Release::prepare_uninstall`].
const UNINSTALL: &str = "quorate.dev/uninstall";
/// The annotation whose value `keep` makes Helm leave an object.
pub(super) const POLICY: &str = "helm.sh/resource-policy";
/// The start of gzip's format, in Base64.
const GZIP: &str = "H4sI";
/// Most bytes of a revision, or of a rendered chart.
const LARGEST: usize = 64 << 20;

pub(super) struct Release {
    pub name: String,
    pub namespace: String,
    /// From the oldest one; empty if there is no such release.
    revisions: Vec<Revision>,
    /// The Secrets that an unfinished uninstallation has left.
    prepared: Vec<String>,
}

pub(super) struct Revision {
    secret: String,
    pub number: u32,
    pub status: String,
    pub is_own: bool,
    pub inputs: Option<String>,
    pub created: Option<Time>,
}

/// The content of a revision. Its values and its manifest may be secret.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Stored {
    chart: StoredChart,
    /// The values, without the chart's defaults.
    pub config: Value,
    manifest: String,
    hooks: Option<Vec<Value>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredChart {
    metadata: Value,
}

/// An object of a rendered chart.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rendered {
    pub id: ObjectId,
    /// Whether the chart gives it a [`POLICY`].
    pub has_policy: bool,
}

impl Revision {
    pub(super) fn is_pending(&self) -> bool {
        self.status.starts_with("pending-")
    }
}

impl Release {
    pub(super) async fn read(host: &dyn Host, name: &str, namespace: &str) -> Result<Self> {
        let secrets = namespaced::<PartialObjectMeta<Secret>>(host, namespace).await?;
        let selection = ListParams::default().labels(&format!("owner=helm,name={name}"));
        let mut prepared = Vec::new();
        let all = list(secrets, selection, |secret| {
            let labels = secret.labels();
            if labels.contains_key(UNINSTALL) {
                prepared.push(secret.name_any());
                return None;
            }
            Some(Revision {
                secret: secret.name_any(),
                number: labels.get("version")?.parse().ok()?,
                status: labels.get("status")?.clone(),
                is_own: labels.get(MARK) == labels.get("version"),
                inputs: labels.get(INPUTS).cloned(),
                created: secret.creation_timestamp(),
            })
        });
        let mut revisions = all.await?;
        revisions.sort_by_key(|revision| revision.number);
        Ok(Self { name: name.to_owned(), namespace: namespace.to_owned(), revisions, prepared })
    }

    pub(super) async fn again(&self, host: &dyn Host) -> Result<Self> {
        Self::read(host, &self.name, &self.namespace).await
    }

    pub(super) fn newest(&self) -> Option<&Revision> {
        self.revisions.last()
    }

    pub(super) fn next_number(&self) -> u32 {
        self.newest().map_or(1, |it| it.number.saturating_add(1))
    }

    /// Returns the revisions whose objects may exist: the last one that has succeeded, and those
    /// after it.
    pub(super) fn live(&self) -> &[Revision] {
        let current =
            self.revisions.rsplit(|it| it.status == "uninstalled").next().unwrap_or_default();
        let last = |status: &str| current.iter().rposition(|it| it.status == status);
        current
            .get(last("deployed").or_else(|| last("superseded")).unwrap_or(0)..)
            .unwrap_or_default()
    }

    /// Returns the last revision that has succeeded.
    pub(super) fn base(&self) -> Option<&Revision> {
        self.live().first().filter(|it| ["deployed", "superseded"].contains(&it.status.as_str()))
    }

    /// Returns the revisions after that, which have failed or were interrupted.
    pub(super) fn failed(&self) -> &[Revision] {
        self.live().get(usize::from(self.base().is_some())..).unwrap_or_default()
    }

    /// Returns the revision of others that a change by quorate takes over.
    pub(super) fn of_others(&self, record: Option<&Record>) -> Option<&Revision> {
        let made = record.and_then(|record| record.revision);
        if record.is_some_and(|record| record.is_changing) {
            return self.base().filter(|it| !it.is_own && made != Some(it.number));
        }
        self.live().last().filter(|it| made != Some(it.number))
    }

    /// Returns whether an object has the marks that Helm gives to each object of the release.
    pub(super) fn owns(&self, object: &ObjectMeta) -> bool {
        let mark = |field: &str| {
            object.annotations.as_ref()?.get(&format!("meta.helm.sh/release-{field}"))
        };
        mark("name") == Some(&self.name) && mark("namespace") == Some(&self.namespace)
    }

    pub(super) async fn stored(&self, host: &dyn Host, revision: &Revision) -> Result<Stored> {
        let secret =
            namespaced::<Secret>(host, &self.namespace).await?.get(&revision.secret).await?;
        let Some(encoded) = secret.data.and_then(|mut data| data.remove("release")) else {
            return Ok(Stored::default());
        };
        let json = decoded(host, String::from_utf8_lossy(&encoded.0).into_owned()).await?;
        // The error could quote a value.
        serde_json::from_slice(&json).ok().ok_or_else(|| {
            HostError::Refused(format!(
                "the Secret {}/{} contains no revision that Helm can read: restore it, or delete it",
                self.namespace, revision.secret
            ))
        })
    }

    /// Returns the objects of these revisions, in the order in which Helm creates them.
    pub(super) async fn objects(&self, host: &dyn Host, of: &[Revision]) -> Result<Vec<Rendered>> {
        let mut all = Vec::new();
        for revision in of {
            all.extend(objects(&self.stored(host, revision).await?.manifest)?);
        }
        Ok(all)
    }

    /// Deletes the revisions after a number, the newest first. Their objects stay.
    pub(super) async fn forget_after(&self, host: &dyn Host, number: u32) -> Result<()> {
        let secrets = namespaced::<Secret>(host, &self.namespace).await?;
        let later = self.revisions.iter().rev().filter(|it| it.number > number);
        for name in Vec::from_iter(self.prepared.iter().chain(later.map(|it| &it.secret))) {
            unless_gone(secrets.delete(name, &DeleteParams::default()).await)?;
        }
        Ok(())
    }

    /// Adds a revision with these objects and the hooks of the release. `helm uninstall` deletes the
    /// objects of the newest revision, and has no flag that would leave some out or add others.
    pub(super) async fn prepare_uninstall(&self, host: &dyn Host, ids: &[&ObjectId]) -> Result<()> {
        let Some(last) = self.base().or_else(|| self.live().last()) else { return Ok(()) };
        let Stored { chart, hooks, .. } = self.stored(host, last).await?;
        let document = |ObjectId { api_version, kind, namespace, name }: &ObjectId| {
            let metadata =
                json!({"name": name, "namespace": namespace.as_deref().unwrap_or_default()});
            [
                "---\n",
                &json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}).to_string(),
                "\n",
            ]
            .concat()
        };
        let mut hooks = hooks.unwrap_or_default();
        hooks.retain(|hook| hook["events"].to_string().contains("-delete"));
        let (name, number, status) = (&self.name, self.next_number(), "uninstalling");
        let revision = json!({
            "name": name, "namespace": self.namespace, "version": number, "info": {"status": status},
            "chart": {"metadata": chart.metadata}, "hooks": hooks,
            "manifest": String::from_iter(ids.iter().copied().map(document)),
        });
        let version = number.to_string();
        let labels = [
            ("owner", "helm"),
            ("name", name),
            ("status", status),
            ("version", &version),
            (UNINSTALL, "true"),
        ];
        let content = k8s_openapi::ByteString(STANDARD.encode(revision.to_string()).into_bytes());
        let secret = Secret {
            metadata: ObjectMeta {
                name: Some(format!("sh.helm.release.v1.{name}.v{number}")),
                labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
                ..ObjectMeta::default()
            },
            type_: Some("helm.sh/release.v1".to_owned()),
            data: Some([("release".to_owned(), content)].into()),
            ..Secret::default()
        };
        namespaced(host, &self.namespace).await?.create(&PostParams::default(), &secret).await?;
        Ok(())
    }
}

impl Stored {
    /// Returns the name and the version of the chart, such as `cilium 1.20.5`.
    pub(super) fn chart(&self) -> Option<String> {
        let text = |field| self.chart.metadata.get(field)?.as_str();
        Some(format!("{} {}", text("name")?, text("version")?))
    }

    pub(super) fn hooks(&self) -> Result<Vec<Rendered>> {
        let manifests = self.hooks.iter().flatten().filter_map(|hook| hook["manifest"].as_str());
        objects(&Vec::from_iter(manifests).join("\n---\n"))
    }
}

/// Returns the deployed releases of all namespaces, whoever has made them.
pub(in crate::goal) async fn deployed(host: &dyn Host) -> Result<Vec<Item>> {
    let secrets = crate::kubernetes::all::<PartialObjectMeta<Secret>>(host).await?;
    let selection = ListParams::default().labels("owner=helm,status=deployed");
    let names =
        list(secrets, selection, |it| Some((it.namespace()?, it.labels().get("name")?.clone())));
    let mut items = Vec::new();
    for (namespace, name) in std::collections::BTreeSet::from_iter(names.await?) {
        let release = Release::read(host, &name, &namespace).await?;
        let Some(revision) = release.base() else { continue };
        let stored = release.stored(host, revision).await?;
        let range = stored.chart.metadata.get("kubeVersion").and_then(Value::as_str);
        let (chart, kubernetes) = (stored.chart().unwrap_or_default(), range.map(str::to_owned));
        items.push(Item::Release { namespace, name, chart, kubernetes });
    }
    Ok(items)
}

async fn decoded(host: &dyn Host, encoded: String) -> Result<Vec<u8>> {
    if !encoded.starts_with(GZIP) {
        return Ok(STANDARD.decode(encoded).unwrap_or_default());
    }
    let mut command = Command::new("sh", &["-c", "base64 --decode | gzip --decompress"]);
    command.stdin = Some(quorate_proto::Secret::new(encoded));
    long_output(host, &command).await
}

/// Returns an output that may be longer than that of a query.
pub(super) async fn long_output(host: &dyn Host, command: &Command) -> Result<Vec<u8>> {
    let (mut parts, mut output) = (host.stream(command).await?, Vec::new());
    while let Some(part) = parts.try_next().await? {
        output.extend(part);
        if output.len() > LARGEST {
            return Err(HostError::Refused(format!("the release exceeds {} MiB", LARGEST >> 20)));
        }
    }
    Ok(output)
}

/// Returns the documents of a text; `None` if it is no YAML. Charts repeat keys, as Helm allows.
pub(super) fn documents(text: &str) -> Option<Vec<Value>> {
    let options = serde_saphyr::options! {
        legacy_octal_numbers: true,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
    };
    serde_saphyr::from_multiple_with_options(text, options).ok()
}

/// Returns the objects of a rendered chart.
pub(super) fn objects(manifest: &str) -> Result<Vec<Rendered>> {
    let read = |text: &str| {
        let all = documents(text)?.into_iter().flat_map(ObjectId::unlisted);
        Some(Vec::from_iter(all.filter_map(|it| {
            let policy = it.pointer("/metadata/annotations").and_then(|it| it.get(POLICY));
            Some(Rendered { id: ObjectId::of(&it)?, has_policy: policy.is_some() })
        })))
    };
    let mut all = Vec::new();
    let lines = Vec::from_iter(manifest.lines());
    for document in lines.split(|line| line.starts_with("---")) {
        // The rest of a definition has thousands of lines.
        let mut is_needed = false;
        let head = document.iter().copied().filter(|line| {
            if line.starts_with(|first: char| first.is_ascii_alphabetic()) {
                is_needed = ["apiVersion", "kind", "metadata", "items"]
                    .iter()
                    .any(|it| line.starts_with(it));
            }
            is_needed
        });
        let found = read(&Vec::from_iter(head).join("\n")).filter(|found| !found.is_empty());
        all.extend(found.or_else(|| read(&document.join("\n"))).ok_or_else(|| {
            let source = document.iter().find_map(|line| line.strip_prefix("# Source: "));
            HostError::Refused(format!(
                "the output of {} is no YAML",
                source.unwrap_or("a template")
            ))
        })?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::linux::LinuxHost;

    #[tokio::test]
    async fn large_revision_is_decompressed() {
        let host = LinuxHost::new();
        let packed = Command::new("sh", &["-c", "seq 900000 | gzip -1 | base64 --wrap=0"]);
        let encoded = String::from_utf8(long_output(&host, &packed).await.unwrap()).unwrap();
        assert!(decoded(&host, encoded).await.unwrap().ends_with(b"\n900000\n"));
        decoded(&host, format!("{GZIP}AAAA")).await.unwrap_err();
    }

    #[test]
    fn objects_are_found_in_each_form() {
        let manifest = "---\n# Source: a\nkind: A\napiVersion: v1\nspec: [\nmetadata:\n  name: x\n  name: a\n\
            ---\n# nothing\n---\n{apiVersion: v1, kind: B, metadata: {name: b, namespace: other}}\n\
            ---\napiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: C\n  metadata:\n    name: c\n    \
            annotations: {helm.sh/resource-policy: keep}\n";
        let found = objects(manifest).unwrap();
        let found = Vec::from_iter(found.iter().map(|it| format!("{} {}", it.id, it.has_policy)));
        assert_eq!(found, ["A a false", "B other/b false", "C c true"]);
        objects("metadata: [").unwrap_err();
    }
}
