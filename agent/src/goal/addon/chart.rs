//! Installs the chart of an add-on with Helm, and compares its release with the record.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::PartialObjectMeta;
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::{Addon, AddonContent, Chart, ChartOrigin, ObjectId};
use quorate_proto::{ActivityKind, Drift};

use super::failed;
use super::helm::{self, FOLDER};
use super::present::{self, Present};
use super::record::Record;
use super::release::{INPUTS, MARK, Release, Revision};
use crate::goal::{Work, archive};
use crate::host::{ApiServer, Host, HostError, Result};
use crate::kubernetes::list;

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
    let is_own = |it: &Revision| {
        it.is_own
            || (it.status == "pending-rollback" && record.is_some_and(|it| it.is_rolling_back))
    };
    if let Some(Revision { status, .. }) =
        release.newest().filter(|it| it.is_pending() && !is_own(it))
    {
        return Err(HostError::Refused(format!(
            "the {what} is {status}, by a Helm that quorate has not started: wait for it, or run \
             `helm rollback --namespace {namespace} {name}`"
        )));
    }
    let mut drifts = Vec::new();
    if let Some(revision) = release.of_others(record) {
        let found = format!("revision {}, by others", revision.number);
        drifts.push(Drift::new(&what, found, WANTED).foreign());
        let found = release.stored(host, revision).await?.chart();
        let wanted = addon.input(Addon::CHART).unwrap_or("that of cluster.yaml");
        let found = found.as_deref().unwrap_or("unknown");
        drifts.push(Drift::new("chart of the release", found, wanted).foreign());
    }
    drifts
        .extend(Box::pin(failed::remains(host, &release, addon)).await?.iter().map(Present::fate));
    let Some(record) = record.filter(|record| !record.is_changing && drifts.is_empty()) else {
        return Ok(drifts);
    };
    match release.live().last() {
        None => return Ok(vec![Drift::new(what, "missing", "deployed")]),
        Some(Revision { status, .. }) if status != "deployed" => {
            drifts.push(Drift::new(what, status, "deployed"));
        }
        Some(_) => {}
    }
    let client = host.client(&ApiServer::Own).await?;
    for id in &record.objects {
        let Some(kind) = kinds().into_iter().find(|kind| kind.kind == id.kind) else { continue };
        let api: Api<DynamicObject> = Api::namespaced_with(
            client.clone(),
            id.namespace.as_deref().unwrap_or(namespace),
            &kind,
        );
        if api.get_metadata_opt(&id.name).await?.is_none() {
            drifts.push(Drift::new(id.to_string(), "missing", "present"));
        }
    }
    Ok(drifts)
}

/// Installs or upgrades the release, and returns its revision.
pub(super) async fn install(
    host: &dyn Host,
    work: &Work<'_>,
    (addon, chart): (&Addon, &Chart),
    content: &AddonContent,
    record: &mut Record,
) -> Result<u32> {
    helm::install(host, work, &chart.helm).await?;
    let release = failed::settled(host, &addon.name, record).await?;
    let former = release.objects(host, release.live()).await?;
    Box::pin(failed::undo(host, work, (addon, &chart.helm), record, (&release, &former))).await?;
    let mut release = release.again(host).await?;
    // A change stays pending if its machine stops, and Helm would reject every further one.
    while let Some(stopped) = release.newest().filter(|it| it.is_pending() && it.is_own) {
        release.forget_after(host, stopped.number.saturating_sub(1)).await?;
        release = release.again(host).await?;
    }
    present::protect(host, &release, &former).await?;
    Box::pin(upgrade(host, work, (addon, chart), content, release.next_number())).await?;

    let release = release.again(host).await?;
    let now = release.objects(host, release.live()).await?;
    // Helm deletes only what its last deployed revision had.
    let mut strays = present::find(host, &release, Vec::from_iter(&former), &now).await?;
    strays.retain(|it| {
        release.owns(&it.metadata) && !it.is_kept() && it.metadata.deletion_timestamp.is_none()
    });
    present::delete(host, work, &strays, Duration::from_secs(addon.timeout_s)).await?;
    present::unprotect(host, &release, &former, &now).await?;
    let lost = || format!("the release {} that Helm has made is missing", addon.name);
    release.newest().map(|it| it.number).ok_or_else(|| HostError::NotYet(lost()))
}

async fn upgrade(
    host: &dyn Host,
    work: &Work<'_>,
    (addon, chart): (&Addon, &Chart),
    content: &AddonContent,
    revision: u32,
) -> Result<()> {
    let (name, inputs) = (&addon.name, failed::digest(addon));
    let mut args = Vec::from(["upgrade", "--install", name].map(str::to_owned));
    let mut fetched = None;
    if let ChartOrigin::Archive { url, sha256 } = &chart.origin {
        args.push(fetched.insert(archive::fetch(host, work, url, sha256).await?).clone());
    }
    // An interrupted operation may have left files of other inputs.
    args.extend(
        arguments(host, &helm::program(&chart.helm), chart, content, &format!("{FOLDER}/{inputs}"))
            .await?,
    );
    // The three-way merge keeps fields that others have set, and has no conflicts with them.
    let flags = ["--create-namespace", "--reset-values", "--server-side=false", "--hide-notes"];
    args.extend(flags.map(str::to_owned));
    args.push(format!("--labels={MARK}={revision},{INPUTS}={inputs}"));
    args.extend(chart.take_ownership.then(|| "--take-ownership".to_owned()));
    work.progress.doing(ActivityKind::Own, format!("helm upgrade --install {name}"));
    let limit = Duration::from_secs(addon.timeout_s);
    let ran = helm::run(host, work, &chart.helm, &addon.namespace, args, limit).await;
    if let Some(path) = fetched {
        host.remove(&path).await?;
    }
    ran
}

/// Writes the files of an add-on to a folder, and returns Helm's arguments for its chart and its
/// values. The caller fetches an archive.
pub(super) async fn arguments(
    host: &dyn Host,
    program: &str,
    chart: &Chart,
    content: &AddonContent,
    folder: &str,
) -> Result<Vec<String>> {
    let mut args = Vec::new();
    match &chart.origin {
        ChartOrigin::Remote { chart, repo, version } => {
            let logins = content.helm_logins(chart, repo.as_deref());
            let mut options = Vec::new();
            for (name, text) in
                ["repository-config", "registry-config"].iter().zip(logins.iter().flatten())
            {
                let path = format!("{folder}/logins/{name}");
                host.write(&path, text.expose().as_bytes(), 0o600).await?;
                options.push(format!("--{name}={path}"));
            }
            if logins.is_some() && repo.is_some() {
                options.push(format!("--repository-cache={folder}/logins/cache"));
                let update =
                    ["repo", "update"].map(str::to_owned).into_iter().chain(options.clone());
                let update =
                    helm::command(host, program, "default", update.collect(), folder).await?;
                host.output_of(&update.within(Duration::from_secs(300))).await?;
                args.push(format!("{}/{chart}", AddonContent::REPOSITORY));
            } else {
                args.push(chart.clone());
                args.extend(repo.iter().map(|repo| format!("--repo={repo}")));
            }
            args.push(format!("--version={version}"));
            args.extend(options);
        }
        ChartOrigin::Archive { .. } => {}
        ChartOrigin::Sent(path) => {
            write_files(host, folder, content).await?;
            args.push(format!("{folder}/{path}"));
        }
    }
    for (number, values) in content.values.iter().enumerate() {
        let path = format!("{folder}/values-{number}.yaml");
        host.write(&path, values.expose().as_bytes(), 0o600).await?;
        args.push(format!("--values={path}"));
    }
    Ok(args)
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

fn kinds() -> [ApiResource; 3] {
    [
        ApiResource::erase::<DaemonSet>(&()),
        ApiResource::erase::<Deployment>(&()),
        ApiResource::erase::<StatefulSet>(&()),
    ]
}

/// Returns the workloads of the release, by the marks that Helm gives to each of its objects.
pub(super) async fn workloads(host: &dyn Host, addon: &Addon) -> Result<Vec<ObjectId>> {
    let marks = [("name", &addon.name), ("namespace", &addon.namespace)]
        .map(|(field, value)| (format!("meta.helm.sh/release-{field}"), value));
    let mut found = Vec::new();
    for kind in kinds() {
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
