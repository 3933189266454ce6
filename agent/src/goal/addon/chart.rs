//! Installs the chart of an add-on with Helm, and reads the state of its release.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams};
use kube::core::PartialObjectMeta;
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::{Addon, AddonContent, Chart, ChartOrigin, ObjectId};
use quorate_proto::{ActivityKind, Drift, Sha256};

use super::helm::{self, FOLDER};
use super::installed::workload;
use super::record::Record;
use crate::goal::{Work, archive};
use crate::host::{ApiServer, Host, HostError, Result};
use crate::kubernetes::{list, namespaced, unless_gone};

/// A label with the revision that quorate makes. Later revisions of others inherit its value.
const MARK: &str = "quorate.dev/revision";

/// The newest revision of a release. Helm stores each in a Secret, whose labels have its state.
pub(super) struct Release {
    secret: String,
    revision: u32,
    status: String,
    is_own: bool,
}

impl Release {
    pub(super) async fn read(host: &dyn Host, name: &str, namespace: &str) -> Result<Option<Self>> {
        let secrets = namespaced::<PartialObjectMeta<Secret>>(host, namespace).await?;
        let selection = ListParams::default().labels(&format!("owner=helm,name={name}"));
        let all = list(secrets, selection, |secret| {
            let revision = secret.labels().get("version")?.parse().ok()?;
            let status = secret.labels().get("status")?.clone();
            let is_own = secret.labels().get(MARK) == secret.labels().get("version");
            Some(Self { secret: secret.name_any(), revision, status, is_own })
        });
        Ok(all.await?.into_iter().max_by_key(|release| release.revision))
    }

    fn is_pending(&self) -> bool {
        self.status.starts_with("pending-")
    }
}

/// Returns how the release differs from the one that quorate has made.
pub(super) async fn differences(
    host: &dyn Host,
    addon: &Addon,
    record: Option<&Record>,
) -> Result<Vec<Drift>> {
    const WANTED: &str = "the chart and only the values of cluster.yaml";
    let Addon { name, namespace, .. } = addon;
    let what = format!("release {name} in {namespace}");
    let release = Release::read(host, name, namespace).await?;
    if let Some(Release { status, .. }) =
        release.as_ref().filter(|it| it.is_pending() && !it.is_own)
    {
        return Err(HostError::Refused(format!(
            "the {what} is {status}, by a Helm that quorate has not started: wait for it, or run \
             `helm rollback --namespace {namespace} {name}`"
        )));
    }
    if record.is_some_and(|record| record.is_changing) {
        return Ok(Vec::new());
    }
    let Some(release) = release else {
        return Ok(Vec::from_iter(record.map(|_| Drift::new(what, "missing", "deployed"))));
    };
    let Some(record) = record.filter(|record| record.revision == Some(release.revision)) else {
        let found = format!("revision {}, by others", release.revision);
        return Ok(vec![Drift::new(what, found, WANTED).foreign()]);
    };
    let is_deployed = release.status == "deployed";
    let mut drifts =
        Vec::from_iter((!is_deployed).then(|| Drift::new(what, release.status, "deployed")));
    for id in record.objects.iter().filter_map(|id| workload(id, namespace)) {
        if id.get(host).await?.is_none() {
            drifts.push(Drift::new(id.to_string(), "missing", "present"));
        }
    }
    Ok(drifts)
}

/// Installs or upgrades the release, and returns its revision.
pub(super) async fn install(
    host: &dyn Host,
    work: &Work<'_>,
    addon: &Addon,
    chart: &Chart,
    content: &AddonContent,
) -> Result<u32> {
    let Addon { name, namespace, .. } = addon;
    helm::install(host, work, &chart.helm).await?;
    let newest = Release::read(host, name, namespace).await?;
    let mut revision = newest.as_ref().map_or(1, |it| it.revision.saturating_add(1));
    // A change stays pending if its machine stops, and Helm would reject every further one.
    if let Some(stopped) = newest.filter(|it| it.is_pending() && it.is_own) {
        let secrets = namespaced::<Secret>(host, namespace).await?;
        unless_gone(secrets.delete(&stopped.secret, &DeleteParams::default()).await)?;
        revision = stopped.revision;
    }
    // An interrupted operation may have left files of other inputs.
    let folder = format!("{FOLDER}/{}", Sha256::of(format!("{:?}", addon.values).as_bytes()));
    let mut args = Vec::from(["upgrade", "--install", name].map(str::to_owned));
    let mut fetched = None;
    match &chart.origin {
        ChartOrigin::Remote { chart, repo, version } => {
            args.extend([chart.clone(), format!("--version={version}")]);
            args.extend(repo.iter().map(|repo| format!("--repo={repo}")));
        }
        ChartOrigin::Archive { url, sha256 } => {
            args.push(fetched.insert(archive::fetch(host, work, url, sha256).await?).clone());
        }
        ChartOrigin::Sent(path) => {
            write_files(host, &folder, content).await?;
            args.push(format!("{folder}/{path}"));
        }
    }
    for (number, values) in content.values.iter().enumerate() {
        let path = format!("{folder}/values-{number}.yaml");
        host.write(&path, values.expose().as_bytes(), 0o600).await?;
        args.push(format!("--values={path}"));
    }
    // The three-way merge keeps fields that others have set, and has no conflicts with them.
    let flags = ["--create-namespace", "--reset-values", "--server-side=false", "--hide-notes"];
    args.extend(flags.map(str::to_owned));
    args.push(format!("--labels={MARK}={revision}"));
    args.extend(chart.take_ownership.then(|| "--take-ownership".to_owned()));
    work.progress.doing(ActivityKind::Own, format!("helm upgrade --install {name}"));
    let limit = Duration::from_secs(addon.timeout_s);
    let ran = helm::run(host, work, &chart.helm, namespace, args, limit).await;
    if let Some(path) = fetched {
        host.remove(&path).await?;
    }
    ran?;
    let release = Release::read(host, name, namespace).await?;
    let lost = || HostError::NotYet(format!("the release {name} that Helm has made is missing"));
    release.map(|release| release.revision).ok_or_else(lost)
}

async fn write_files(host: &dyn Host, folder: &str, content: &AddonContent) -> Result<()> {
    for (path, encoded) in &content.files {
        let is_below = path.split('/').all(|part| !["", ".", ".."].contains(&part));
        let bytes = STANDARD.decode(encoded.expose()).ok().filter(|_| is_below);
        let invalid = || HostError::Refused(format!("{path:?} is not a file of a chart"));
        host.write(&format!("{folder}/{path}"), &bytes.ok_or_else(invalid)?, 0o600).await?;
    }
    Ok(())
}

/// Returns the workloads of the release, by the marks that Helm gives to each of its objects.
pub(super) async fn workloads(host: &dyn Host, addon: &Addon) -> Result<Vec<ObjectId>> {
    let kinds = [
        ApiResource::erase::<DaemonSet>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<StatefulSet>(&()),
    ];
    let marks = [("name", &addon.name), ("namespace", &addon.namespace)]
        .map(|(field, value)| (format!("meta.helm.sh/release-{field}"), value));
    let mut found = Vec::new();
    for kind in kinds {
        let api: Api<PartialObjectMeta<DynamicObject>> =
            Api::all_with(host.client(&ApiServer::Own).await?, &kind);
        let selection = ListParams::default().labels("app.kubernetes.io/managed-by=Helm");
        let own = list(api, selection, |it| {
            let is_own = marks.iter().all(|(key, value)| it.annotations().get(key) == Some(*value));
            is_own.then(|| ObjectId {
                api_version: kind.api_version.clone(),
                kind: kind.kind.clone(),
                namespace: it.namespace(),
                name: it.name_any(),
            })
        });
        found.extend(own.await?);
    }
    Ok(found)
}
