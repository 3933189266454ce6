//! Finds what would stop an upgrade, or break after it. Changes nothing.

mod kube_proxy;
mod range;
mod waits;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use quorate_proto::goal::{Addon, ClusterGoal};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{Diagnose as _, Finding, Goal, NodeName, Right, Version};

use crate::plan::{Observed, Warning, bad_release, containerd_releases, old_containerd};
use crate::procedure::{Procedure, Upgrade};
use crate::spec::{Role, Variant, default_release, plural};
use crate::status::readiness::{Grade, Readiness, Remark};
use crate::workflow::{Observer, Problem, Session, WorkflowError, load};

/// The minor versions of Kubernetes that each release of a network plugin is tested with, according
/// to the requirements in its documentation.
const PLUGINS: [(&str, &str, RangeInclusive<u16>); 5] = [
    ("cilium", "1.18.", 30..=33),
    ("cilium", "1.19.", 31..=34),
    ("cilium", "1.20.", 33..=36),
    ("tigera-operator", "3.29.", 29..=32),
    ("tigera-operator", "3.31.", 32..=35),
];

/// Checks the upgrade to a version, and also returns the session for its first part.
pub(crate) async fn check(
    session: &Session,
    file: &Path,
    (via, to): (&[Version], Version),
    observer: &dyn Observer,
) -> Result<(Readiness, Session), WorkflowError> {
    session.require_role(Right::Ensure.least())?;
    let observed = session.observe().await;
    let Some(from) = observed.all_facts().filter_map(|it| it.kubernetes.in_force.version).min()
    else {
        return Err(Problem::failed("no control plane reports its version")
            .hint("`quorate status` shows why")
            .into());
    };
    let stop = |minor| {
        via.iter().copied().find(|it| it.minor == minor).unwrap_or_else(|| default_release(minor))
    };
    let stops = Vec::from_iter((from.minor + 1..to.minor).map(stop));
    let at = |version| -> Result<Session, WorkflowError> {
        Ok(session.with(load(file, Variant::Version(version), observer)?)?)
    };
    let (first, last) = (at(stops.first().copied().unwrap_or(to))?, at(to)?);
    let mut check = Check { last: &last, observed: &observed, from, findings: Vec::new() };
    check.versions(&stops);
    Box::pin(check.plan(&first)).await;
    Box::pin(check.apis()).await;
    Box::pin(check.charts()).await;
    Box::pin(check.kube_proxy()).await;
    check.containerd();
    Box::pin(check.budgets()).await;
    Box::pin(check.gates()).await;
    let path = [from].into_iter().chain(stops).chain([to]).collect();
    Ok((Readiness { path, findings: check.findings }, first))
}

struct Check<'a> {
    /// With the last version.
    last: &'a Session,
    observed: &'a Observed,
    from: Version,
    findings: Vec<Remark>,
}

impl Check<'_> {
    fn to(&self) -> Version {
        self.last.loaded.spec.version
    }

    fn add(&mut self, check: &'static str, result: Grade, message: String) {
        self.findings.push(Remark { check, result, message });
    }

    /// Says that all is well, unless the check has another finding.
    fn otherwise(&mut self, check: &'static str, message: String) {
        if self.findings.iter().all(|it| it.check != check) {
            self.add(check, Grade::Ok, message);
        }
    }

    fn planes(&self) -> Vec<NodeName> {
        self.last.loaded.spec.with_role(Role::ControlPlane).map(|it| it.name.clone()).collect()
    }

    fn serving_plane(&self) -> Option<NodeName> {
        let serves =
            |node: &NodeName| self.observed.facts(node).is_some_and(|it| it.nodes.is_some());
        self.planes().into_iter().find(serves)
    }

    /// Asks a control plane; without one, any that serves.
    async fn ask(
        &mut self,
        check: &'static str,
        plane: Option<&NodeName>,
        inquiry: Inquiry,
    ) -> Vec<Item> {
        let why = match plane.cloned().or_else(|| self.serving_plane()) {
            None => "no API server answers".to_owned(),
            Some(node) if !self.observed.is_reachable(&node) => format!("{node} is unreachable"),
            Some(node) => match self.last.fleet.inquire(&node, inquiry).await {
                Ok(items) => return items,
                Err(error) => format!("{node}: {}", error.why()),
            },
        };
        self.add(check, Grade::Unknown, why);
        Vec::new()
    }

    fn versions(&mut self, stops: &[Version]) {
        let (from, to) = (self.from, self.to());
        let options = String::from_iter(stops.iter().map(|it| format!(" --via {it}")));
        if from == to {
            let message = format!("the cluster runs {to} already; --to VERSION checks another one");
            self.add("versions", Grade::Warning, message);
        }
        self.otherwise(
            "versions",
            format!(
                "from {from} to {to}: set kubernetes.version, and run `quorate upgrade{options}`"
            ),
        );
        let mut previous = from;
        for version in stops.iter().copied().chain([to]) {
            if let Some(fault) = bad_release(std::mem::replace(&mut previous, version), version) {
                self.add("releases", Grade::Warning, fault.in_one_line());
            }
        }
        self.otherwise("releases", "none on the way has a known fault".to_owned());
    }

    async fn plan(&mut self, first: &Session) {
        let upgrade = Upgrade { apis: None, ..Upgrade::of(&first.loaded.spec) };
        let plan = match first.assess(&Procedure::Upgrade(upgrade)).await {
            Ok(assessed) => assessed.plan,
            Err(error) => {
                return error
                    .reasons()
                    .into_iter()
                    .for_each(|why| self.add("plan", Grade::Blocks, why));
            }
        };
        for warning in
            plan.warnings.iter().filter(|it| !matches!(it, Warning::OldContainerd { .. }))
        {
            let blocks = matches!(warning, Warning::Withheld { .. } | Warning::Unreachable { .. });
            let reason = warning.diagnostic();
            if reason.kind != "bad-release" {
                self.add(
                    "plan",
                    if blocks { Grade::Blocks } else { Grade::Warning },
                    reason.in_one_line(),
                );
            }
        }
        let steps = plural(plan.steps.len(), "step");
        self.otherwise(
            "plan",
            format!("{steps} to {}, and nothing blocks them", first.loaded.spec.version),
        );
    }

    async fn apis(&mut self) {
        let (to, mut requested, mut clients) = (self.to(), BTreeSet::new(), Vec::new());
        let mut has_log = false;
        for plane in self.planes() {
            let goal = Goal::Cluster(ClusterGoal::RemovedApisUnused(to));
            let found = self.last.fleet.check(&plane, &[goal]).await;
            match found.map(|mut findings| findings.pop()).map_err(|error| error.why()) {
                Ok(Some(Finding::Drifted(drifts))) => {
                    requested.extend(drifts.into_iter().map(|it| it.what));
                }
                Ok(Some(Finding::Unknown { why } | Finding::Refused { why })) | Err(why) => {
                    self.add("apis", Grade::Unknown, format!("{plane}: {why}"));
                    continue;
                }
                Ok(Some(Finding::Satisfied) | None) => {}
            }
            let items = self.ask("apis", Some(&plane), Inquiry::Clients(to)).await;
            has_log |= !items.contains(&Item::NoAuditLog);
            clients.extend(items);
        }
        for api in &requested {
            let hint = if has_log { "" } else { "; an audit log would name the client" };
            self.add(
                "apis",
                Grade::Blocks,
                format!("{api} was requested since an API server started{hint}"),
            );
        }
        for item in clients {
            if let Item::Client { api, user, agent, address, last } = item {
                let message =
                    format!("{api}: {user} at {address} with {agent}, last at {last:.19}");
                self.add("apis", Grade::Warning, message);
            }
        }
        self.otherwise("apis", format!("no client has requested an API that {to} lacks"));
    }

    async fn charts(&mut self) {
        let (to, releases) = (self.to(), self.ask("charts", None, Inquiry::Releases).await);
        let count = plural(releases.len(), "release");
        for item in releases {
            let Item::Release { namespace, name, mut chart, kubernetes } = item else { continue };
            let specified = self
                .last
                .loaded
                .spec
                .addons
                .goals()
                .find(|it| it.name == name && it.namespace == namespace);
            let next = specified.and_then(|it| it.input(Addon::CHART)).filter(|it| *it != chart);
            let (next, release) =
                (next.map(str::to_owned), format!("{namespace}/{name} has {chart}"));
            if let Some(range) = kubernetes.filter(|it| range::contains(it, to) != Some(true)) {
                let (grade, remedy) = match (&next, range::contains(&range, to)) {
                    (_, None) => (Grade::Warning, "that range cannot be read".to_owned()),
                    (Some(next), _) => (Grade::Warning, format!("the upgrade installs {next}")),
                    (None, _) => (Grade::Blocks, "upgrade the chart first".to_owned()),
                };
                self.add(
                    "charts",
                    grade,
                    format!("{release}, which needs Kubernetes {range}: {remedy}"),
                );
            }
            chart = next.unwrap_or(chart);
            self.plugin(&chart);
        }
        self.otherwise("charts", format!("{count} of Helm, of which none excludes {to}"));
        self.otherwise("network", "Helm has installed no plugin with a published range".to_owned());
    }

    fn plugin(&mut self, chart: &str) {
        let (name, version) = chart.split_once(' ').unwrap_or_default();
        let of_plugin = || PLUGINS.iter().filter(|(known, ..)| *known == name);
        let tested =
            of_plugin().find(|(_, start, _)| version.trim_start_matches('v').starts_with(start));
        if let Some((.., minors)) = tested {
            let grade = if minors.contains(&self.to().minor) { Grade::Ok } else { Grade::Warning };
            let (first, last) = (minors.start(), minors.end());
            self.add("network", grade, format!("{chart} is tested with v1.{first} to v1.{last}"));
        } else if of_plugin().next().is_some() {
            let message =
                format!("quorate does not know the range of {chart}: see its documentation");
            self.add("network", Grade::Warning, message);
        }
    }

    fn containerd(&mut self) {
        let spec = &self.last.loaded.spec;
        let known = plural(containerd_releases(spec, self.observed).len(), "node");
        if let Some(warning) = old_containerd(spec, self.observed) {
            self.add("containerd", Grade::Warning, warning.diagnostic().in_one_line());
        }
        self.otherwise("containerd", format!("recommended for {} on {known}", self.to()));
    }
}
