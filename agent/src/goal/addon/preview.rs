//! Shows what the change of a chart would delete, and which values of others it would replace.
//!
//! It changes nothing in the cluster, and leaves no file. Only an operator may ask for it: a chart
//! can read every object, and a comparison would confirm a guess of a secret value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::goal::{Addon, AddonContent, AddonSource, Chart, ChartOrigin};
use quorate_proto::redact::names_secret;
use quorate_proto::{Drift, Finding};
use serde_json::Value;
use tokio::sync::{Mutex, mpsc};

use super::record::Record;
use super::release::{self, Release, Rendered};
use super::{chart, failed, helm, present};
use crate::goal::{Work, archive};
use crate::host::progress::Progress;
use crate::host::{Command, Host, HostError, Result, redacted, within};

/// In memory: values may be secret.
const FILES: &str = "/run/quorate/preview";
/// For a Helm that is not installed yet. Programs in /run may not be executed.
const DOWNLOADS: &str = "/var/lib/quorate-executor/preview";
const RENDERING: Duration = Duration::from_secs(60);
/// Previews share their folders.
static TURN: Mutex<()> = Mutex::const_new(());

pub(crate) async fn preview(host: &dyn Host, addon: &Addon, content: &AddonContent) -> Finding {
    let _turn = TURN.lock().await;
    let found = Box::pin(differences(host, addon, content)).await;
    let removed = host.output_of(&Command::new("rm", &["-rf", FILES, DOWNLOADS])).await;
    removed
        .and(found)
        .map_or_else(|it| Finding::Unknown { why: redacted(&it) }, Finding::from_drifts)
}

async fn differences(host: &dyn Host, addon: &Addon, content: &AddonContent) -> Result<Vec<Drift>> {
    let release = Release::read(host, &addon.name, &addon.namespace).await?;
    let (AddonSource::Chart(chart), [_, ..]) = (&addon.source, release.live()) else {
        return Ok(Vec::new());
    };
    let mut drifts = Vec::new();
    if let Some(revision) = release.of_others(Record::read(host, &addon.name).await?.as_ref()) {
        drifts = replaced_values(&release.stored(host, revision).await?.config, addon, content);
    }
    let wanted = match Box::pin(rendered(host, addon, chart, content)).await {
        Ok(wanted) => wanted,
        Err(error) => {
            return Ok([drifts, vec![Drift::unlisted_deletions(&why(&error, addon))]].concat());
        }
    };
    let all = release.objects(host, release.live()).await?;
    let dropped = present::find(host, &release, Vec::from_iter(&all), &wanted).await?;
    // The check has listed these.
    let remains = failed::remains(host, &release, addon).await?;
    let dropped = dropped.iter().filter(|it| remains.iter().all(|listed| listed.id != it.id));
    drifts.extend(dropped.map(|it| it.fate().foreign()));
    Ok(drifts)
}

async fn rendered(
    host: &dyn Host,
    addon: &Addon,
    chart: &Chart,
    content: &AddonContent,
) -> Result<Vec<Rendered>> {
    let progress = Progress::new(mpsc::unbounded_channel().0);
    let work = Work { progress: &progress, material: None };
    let program = helm::borrow(host, &work, &chart.helm, DOWNLOADS).await?;
    let mut args = Vec::from(["template", &addon.name].map(str::to_owned));
    if let ChartOrigin::Archive { url, sha256 } = &chart.origin {
        args.push(archive::fetch_now(host, url, sha256, format!("{DOWNLOADS}/chart.tgz")).await?);
    }
    args.extend(chart::arguments(host, &program, chart, content, FILES).await?);
    args.extend(["--is-upgrade", "--dry-run=server", "--no-hooks"].map(str::to_owned));
    let command = helm::command(host, &program, &addon.namespace, args, FILES).await?;
    let output = within(host, RENDERING, release::long_output(host, &command)).await;
    let late = || HostError::NotYet(format!("Helm took more than {} s", RENDERING.as_secs()));
    release::objects(&String::from_utf8_lossy(&output.ok_or_else(late)??))
}

fn why(error: &HostError, addon: &Addon) -> String {
    let HostError::Failed { output, .. } = error else { return redacted(error) };
    // Helm's errors quote values.
    if addon.values.iter().any(|(name, _)| name.starts_with("valuesFiles[") || names_secret(name)) {
        return "the chart cannot be fetched or rendered; `helm template` shows why".to_owned();
    }
    let line = output.iter().find(|line| line.starts_with("Error")).or_else(|| output.last());
    line.cloned().unwrap_or_else(|| redacted(error))
}

/// Returns the values of a release that differ from those of the add-on.
fn replaced_values(config: &Value, addon: &Addon, content: &AddonContent) -> Vec<Drift> {
    let mut merged = Value::Null;
    for text in &content.values {
        let Some(layers) = release::documents(text.expose()) else {
            return vec![
                Drift::new("the values of the release", "not compared", "replaced").foreign(),
            ];
        };
        layers.into_iter().filter(Value::is_object).for_each(|layer| merge(&mut merged, layer));
    }
    let (mut found, mut wanted) = (BTreeMap::new(), BTreeMap::new());
    flatten("values", config, &mut found);
    flatten("values", &merged, &mut wanted);
    let paths = BTreeSet::from_iter(found.keys().chain(wanted.keys()));
    let differing = paths.into_iter().filter(|path| found.get(*path) != wanted.get(*path));
    let drift = |path: &String| {
        let (found, wanted) = (found.get(path).copied(), wanted.get(path).copied());
        // Plans show the inputs anyway, and the values of files are not among them.
        let public = wanted.filter(|it| addon.input(path) == Some(it.to_string().as_str()));
        let is_harmless = |value: &Value| {
            let has_secret_name = names_secret(path) || path.to_lowercase().ends_with("key");
            let is_small = !value.is_string() && value.to_string().len() <= "false".len();
            let replaces_word = public.is_some_and(is_word) && is_word(value);
            !has_secret_name
                && (wanted.is_none() || public.is_some())
                && (is_small || replaces_word)
        };
        let shown = |value: Option<&Value>, is_shown: bool, otherwise: &str| match value {
            None => "not set".to_owned(),
            Some(value) if is_shown => value.to_string(),
            Some(_) => otherwise.to_owned(),
        };
        let found = shown(found, found.is_some_and(is_harmless), "(hidden)");
        let wanted = shown(wanted, public.is_some(), "(hidden; as in cluster.yaml)");
        Drift::new(format!("{path} of the release"), found, wanted).foreign()
    };
    differing.map(drift).collect()
}

/// Returns whether a value is a name, a version or an address, and no URL with a password.
fn is_word(value: &Value) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._/:".contains(it);
    value.as_str().is_some_and(|it| (1..=31).contains(&it.len()) && it.chars().all(is_plain))
}

/// Merges a layer of values as Helm does: mappings by their keys, and all else as a whole.
fn merge(into: &mut Value, layer: Value) {
    match (into, layer) {
        (Value::Object(fields), Value::Object(others)) => {
            for (name, value) in others {
                merge(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (into, layer) => *into = layer,
    }
}

fn flatten<'a>(path: &str, value: &'a Value, leaves: &mut BTreeMap<String, &'a Value>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        if value.as_object().is_some_and(|fields| !fields.is_empty()) {
            flatten(&path, value, leaves);
        } else {
            leaves.insert(path, value);
        }
    }
}
