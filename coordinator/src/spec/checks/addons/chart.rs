//! Reads the chart and the values of an add-on.

use std::path::Path;
use std::{fs, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Secret;
use quorate_proto::goal::{AddonContent, AddonSource, Chart, ChartOrigin, Helm};
use quorate_proto::redact::names_secret;
use serde_json::Value;

use super::{Entry, Read, digest, printable};
use crate::spec::checks::api_server_files::is_secret_variable;
use crate::spec::checks::packages;
use crate::spec::parser::companion::{self, LARGEST_MANIFEST, ReadError};
use crate::spec::parser::report::Report;
use crate::spec::parser::yaml;

/// A local chart is sent in one message, and each of its files is in the record of the add-on.
const MOST_FILES: usize = 2000;
/// A plan shows the digest of a longer value.
const LONGEST_VALUE: usize = 200;

type Inputs = Vec<(String, String)>;

pub(super) fn read(entry: &Entry, helm: &Helm, folder: &Path, report: &mut Report) -> Option<Read> {
    let (mut inputs, mut content) = (Vec::new(), AddonContent::default());
    let chart = entry.file.chart.as_deref()?;
    let origin = if entry.file.repo.is_some() || chart.contains("://") {
        remote(entry, chart, &mut inputs, report)
    } else {
        local(entry, &folder.join(chart), &mut inputs, &mut content, report)
    };
    values(entry, folder, &mut inputs, &mut content, report);
    let take_ownership = entry.file.take_ownership == Some(true);
    let chart = Chart { helm: helm.clone(), origin: origin?, take_ownership };
    Some(Read { source: AddonSource::Chart(chart), inputs, content })
}

fn remote(
    entry: &Entry,
    chart: &str,
    inputs: &mut Inputs,
    report: &mut Report,
) -> Option<ChartOrigin> {
    match &entry.file.repo {
        Some(repo) if repo.starts_with("oci://") || chart.contains('/') => {
            let hint = "write repo: https://HOST/PATH with chart: NAME, or only chart: oci://HOST/PATH/NAME";
            report.error(&entry.at("repo"), "repo and chart do not fit each other", hint);
        }
        Some(repo) => packages::url(&entry.at("repo"), repo, &["http", "https"], report),
        None => packages::url(&entry.at("chart"), chart, &["oci", "http", "https"], report),
    }
    let is_exact = |version: &&String| {
        let numbers = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
        let numbers = Vec::from_iter(numbers.split('.').map(str::parse::<u64>));
        numbers.len() == 3 && numbers.iter().all(Result::is_ok)
    };
    let Some(version) = entry.file.version.as_ref().filter(is_exact).cloned() else {
        let hint =
            "write one such as version: 1.2.3, so that the chart changes only with this file";
        report.error(&entry.at("version"), "the chart needs an exact version", hint);
        return None;
    };
    // A mirror has the same chart, so its address is no input.
    let name = chart.rsplit('/').next().unwrap_or(chart);
    inputs.push(("chart".to_owned(), format!("{name} {version}")));
    Some(ChartOrigin::Remote { chart: chart.to_owned(), repo: entry.file.repo.clone(), version })
}

fn local(
    entry: &Entry,
    path: &Path,
    inputs: &mut Inputs,
    content: &mut AddonContent,
    report: &mut Report,
) -> Option<ChartOrigin> {
    const HINT: &str = "write the path of a folder with Chart.yaml or of a .tgz, relative to this \
                        file; for a chart in a repository, add repo: URL and version";
    if entry.file.version.is_some() {
        let hint = "remove it, or add repo: URL for a chart in a repository";
        report.error(&entry.at("version"), "a local chart has its version in Chart.yaml", hint);
    }
    let sent = if path.is_dir() { "chart" } else { "chart.tgz" };
    let mut files = Vec::new();
    report.parsed(&entry.at("chart"), collect(path, sent, &mut files), HINT)?;
    let is_chart = |(name, bytes): &(String, Vec<u8>)| {
        name == "chart/Chart.yaml" || (name == "chart.tgz" && bytes.starts_with(&[0x1f, 0x8b]))
    };
    if !files.iter().any(is_chart) {
        report.error(&entry.at("chart"), format!("{} is not a chart", path.display()), HINT);
    }
    for (name, bytes) in files {
        inputs.push((printable(&name), digest(&bytes)));
        content.files.insert(name, Secret::new(STANDARD.encode(bytes)));
    }
    Some(ChartOrigin::Sent(sent.to_owned()))
}

/// Adds a file, or all files below a folder. Helm applies its .helmignore later.
fn collect(path: &Path, name: &str, files: &mut Vec<(String, Vec<u8>)>) -> Result<(), ReadError> {
    let failed = |source| ReadError::Io { path: path.display().to_string(), source };
    if files.len() >= MOST_FILES {
        return Err(failed(io::Error::other(format!("a chart may have {MOST_FILES} files"))));
    }
    if !path.is_dir() {
        files.push((name.to_owned(), companion::read_bytes(path, LARGEST_MANIFEST)?));
        if files.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > LARGEST_MANIFEST {
            let path = format!("with {name}, the chart");
            return Err(ReadError::Large { path, limit: LARGEST_MANIFEST });
        }
        return Ok(());
    }
    let entries = fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut names = Vec::from_iter(entries.map_err(failed)?.iter().map(fs::DirEntry::file_name));
    names.sort();
    for below in names.iter().filter(|below| *below != ".git") {
        collect(&path.join(below), &format!("{name}/{}", below.display()), files)?;
    }
    Ok(())
}

/// Helm reads and merges the values itself, so that they mean what they mean on its command line.
fn values(
    entry: &Entry,
    folder: &Path,
    inputs: &mut Inputs,
    content: &mut AddonContent,
    report: &mut Report,
) {
    const HINT: &str = "write the path of a YAML file with values, relative to this file";
    content.values.extend(entry.derived.iter().map(|values| Secret::new(values.to_string())));
    for (at, name) in entry.file.values_files.iter().enumerate() {
        let path = entry.at(&format!("valuesFiles[{at}]"));
        let text = companion::read(&folder.join(name), LARGEST_MANIFEST);
        let Some(text) = report.parsed(&path, text, HINT) else { continue };
        let documents = yaml::documents(&text).map_err(|error| format!("{name}: {error}"));
        if report.parsed(&path, documents, HINT).iter().flatten().any(|it| !it.is_object()) {
            report.error(&path, format!("{name} is not a mapping of values"), HINT);
        }
        inputs.push((format!("valuesFiles[{at}]"), digest(text.as_bytes())));
        content.values.push(Secret::new(text));
    }
    let own = Value::Object(entry.file.values.clone());
    if let Some(name) = secret_in(&own) {
        let hint = "move it to a file in valuesFiles, which no plan, record or support bundle has";
        report.warn(&entry.at("values"), format!("{name:?} seems to be a secret"), hint);
    }
    content.values.push(Secret::new(own.to_string()));
    let mut leaves = Vec::new();
    for values in entry.derived.iter().chain([&own]) {
        flatten("values", values, &mut leaves);
    }
    inputs.extend(std::collections::BTreeMap::from_iter(leaves));
}

/// Returns the name of a value or a variable that is a secret, and not the name of a Secret.
fn secret_in(value: &Value) -> Option<&str> {
    let is_secret = |(name, text): &(&str, &str)| {
        let lower = name.to_lowercase();
        let refers = lower.starts_with("existing") || lower.ends_with("name");
        !refers && is_secret_variable(name, text)
    };
    let fields = || value.as_object().into_iter().flatten();
    let variable = value["name"].as_str().zip(value["value"].as_str());
    let texts = fields().filter_map(|(name, it)| Some((name.as_str(), it.as_str()?)));
    let mut below = fields().map(|(_, it)| it).chain(value.as_array().into_iter().flatten());
    texts
        .chain(variable)
        .find(is_secret)
        .map(|(name, _)| name)
        .or_else(|| below.find_map(secret_in))
}

fn flatten(path: &str, value: &Value, leaves: &mut Inputs) {
    if let Some(fields) = value.as_object().filter(|it| !it.is_empty() || path == "values") {
        for (name, value) in fields {
            flatten(&format!("{path}.{name}"), value, leaves);
        }
        return;
    }
    let text = value.to_string();
    let is_shown = text.len() <= LONGEST_VALUE && !names_secret(path) && printable(&text) == text;
    leaves.push((printable(path), if is_shown { text } else { digest(text.as_bytes()) }));
}
