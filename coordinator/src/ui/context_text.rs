//! The output of `quorate context`.

use std::collections::BTreeSet;

use quorate_proto::Version;
use serde::Serialize;

use super::{duration, table};
use crate::context::{Context, Contexts, Ports};
use crate::health::State;
use crate::status::{Action, Summary};

const NONE: &str = "no contexts yet; `quorate up` and `quorate context add` create one\n";

/// An item in the output of `quorate context status --output json`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct ContextStatus {
    pub(crate) name: String,
    pub(crate) cluster: Option<ClusterLine>,
    /// `None` if no service has maintained the cluster from this state directory.
    pub(crate) service: Option<ServiceLine>,
    pub(crate) ports: Option<Ports>,
    /// Why the cluster or the service is unknown.
    pub(crate) error: Option<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ClusterLine {
    pub(crate) health: Summary,
    /// Failing backups and unfinished rotations, with which the cluster is still healthy.
    pub(crate) unprotected: Vec<String>,
    /// Those of the API servers.
    pub(crate) versions: BTreeSet<Version>,
    pub(crate) nodes: usize,
    pub(crate) reachable: usize,
}

#[derive(Debug, Serialize)]
pub(crate) struct ServiceLine {
    /// Seconds since 1970.
    pub(crate) checked_s: i64,
    pub(crate) failures: Vec<String>,
}

impl ContextStatus {
    pub(crate) fn is_in_order(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.health.is_in_order)
            && self.remarks().next().is_none()
    }

    fn state(&self) -> State {
        self.cluster.as_ref().map_or(State::Unknown, |cluster| cluster.health.state)
    }

    fn next(&self) -> String {
        let next = self.cluster.as_ref().map(|cluster| &cluster.health.next);
        match next.filter(|next| next.action != Action::None) {
            Some(next) => format!("for {}, {}", self.name, next.text),
            None => format!("run `quorate status --context {}`", self.name),
        }
    }

    fn needs_attention(&self) -> bool {
        self.state() != State::Healthy
            || self.cluster.as_ref().is_some_and(|cluster| !cluster.unprotected.is_empty())
    }

    fn row(&self, now_ms: u64) -> [String; 7] {
        let cluster = self.cluster.as_ref();
        let versions = cluster.iter().flat_map(|cluster| &cluster.versions).map(Version::to_string);
        let checked = self.service.as_ref().map(|service| {
            let age_s = (now_ms / 1_000).saturating_sub(service.checked_s.unsigned_abs());
            format!("{} ago", duration(age_s * 1_000))
        });
        let cells = [
            Some(self.name.clone()),
            Some(self.state().as_str().to_owned()),
            versions.reduce(|all, next| format!("{all},{next}")),
            cluster.map(|cluster| format!("{}/{}", cluster.reachable, cluster.nodes)),
            checked.or_else(|| self.error.is_none().then(|| "never".to_owned())),
            self.ports.map(|ports| ports.enrolment.to_string()),
            self.ports.map(|ports| ports.metrics.to_string()),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    }

    fn remarks(&self) -> impl Iterator<Item = String> {
        let worst = self.cluster.iter().filter_map(|cluster| cluster.health.faults.first());
        let unprotected = self.cluster.iter().flat_map(|cluster| &cluster.unprotected);
        let failures = self.service.iter().flat_map(|service| &service.failures);
        self.error
            .iter()
            .chain(worst)
            .chain(unprotected)
            .chain(failures)
            .map(|text| format!("{}: {text}\n", self.name))
    }
}

/// Returns a line for each context, and below these what is wrong.
pub(crate) fn status(all: &[ContextStatus], now_ms: u64) -> String {
    if all.is_empty() {
        return NONE.to_owned();
    }
    let head = ["CONTEXT", "HEALTH", "VERSION", "AGENTS", "MAINTAINED", "ENROLMENT", "METRICS"];
    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(all.iter().map(|status| status.row(now_ms)));
    let mut text = table(&rows, 0..0);
    text.extend(all.iter().flat_map(ContextStatus::remarks));
    let troubled = all.iter().find(|status| status.needs_attention());
    text.extend(troubled.map(|status| format!("next: {}\n", status.next())));
    text
}

/// Returns the contexts as a table.
pub fn list(contexts: &Contexts) -> String {
    if contexts.all().is_empty() {
        return NONE.to_owned();
    }
    let row = |context: &Context| {
        let Context { name, file, state, credentials, confirm } = context;
        [
            if contexts.current() == Some(context) { "*" } else { "" }.to_owned(),
            name.clone(),
            if *confirm { "yes" } else { "no" }.to_owned(),
            file.display().to_string(),
            credentials.as_ref().unwrap_or(state).display().to_string(),
        ]
    };
    let head = ["CURRENT", "NAME", "CONFIRM", "FILE", "STATE OR CREDENTIALS"].map(str::to_owned);
    table(&Vec::from_iter([head].into_iter().chain(contexts.all().iter().map(row))), 0..0)
}

/// Returns the result of `context add`. `is_usable` says whether it has a site or credentials.
pub fn added(Context { name, file, state, .. }: &Context, is_usable: bool) -> String {
    let next = if is_usable {
        format!("run `quorate status --context {name}`")
    } else {
        format!("{} has no site yet: run `quorate up --context {name}`", state.display())
    };
    format!("added context {name} for {}\nnext: {next}\n", file.display())
}
