//! Finds etcd members with no data, older data or other data, and the copy that has to survive.
//!
//! `status`, plans, `doctor`, the dashboard and the service all take this one judgement.

use quorate_proto::diagnosis::Cause;
use quorate_proto::{
    ClusterIdentity, Contradiction, Diagnostic, EtcdData, EtcdFacts, EtcdMember, Facts, NodeName,
};

use super::{Blocked, Observed};
use crate::spec::{ClusterSpec, NodeSpec};

const RUNBOOK: &str = "docs/runbooks/wrong-data.md";

/// The members whose data are wrong, and what to do about them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WrongData {
    /// Never empty.
    pub(crate) defects: Vec<Defect>,
    /// The reachable members with the cluster's data, the most advanced one first.
    pub(crate) holders: Vec<NodeName>,
    /// Whether the holders have a quorum, and no other member serves clients.
    pub(crate) is_contained: bool,
    /// Whether the holders have a quorum.
    pub(crate) has_quorum: bool,
    pub(crate) remedy: String,
}

/// What is wrong with the data of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Defect {
    pub(crate) node: NodeName,
    /// One of the causes `EtcdData...`.
    pub(crate) cause: Cause,
    pub(crate) evidence: String,
}

impl WrongData {
    /// Returns `None` if no reachable node shows wrong data, or a restore is replacing them.
    pub(crate) fn of(spec: &ClusterSpec, observed: &Observed) -> Option<Self> {
        let is_restoring = observed.all_facts().any(|facts| facts.kubernetes.restore.is_some());
        if !spec.manages_etcd() || is_restoring {
            return None;
        }
        let witnesses = Witnesses::of(observed);
        let members = spec.etcd_members().filter_map(|it| Some((it, observed.facts(&it.name)?)));
        let (mut defects, mut holders) = (Vec::new(), Vec::new());
        for (node, facts) in members {
            match defect(node, facts, &witnesses, observed) {
                Some((cause, evidence)) => {
                    defects.push(Defect { node: node.name.clone(), cause, evidence });
                }
                None => holders.extend(facts.kubernetes.etcd_data.then_some(facts)),
            }
        }
        if defects.is_empty() {
            return None;
        }
        holders.sort_by_key(|facts| {
            let revision = identity(facts).map(|it| it.revision);
            std::cmp::Reverse((facts.kubernetes.etcd_commit, revision))
        });
        let holders = Vec::from_iter(holders.into_iter().map(|facts| facts.node.clone()));
        let is_silent = |it: &Defect| observed.facts(&it.node).is_none_or(|it| it.etcd.is_none());
        let has_quorum = have_quorum(&holders, observed);
        let is_contained = has_quorum && defects.iter().all(is_silent);
        let remedy = remedy(&defects, &holders, spec, observed);
        Some(Self { defects, holders, is_contained, has_quorum, remedy })
    }

    /// Returns whether a node's data are wrong.
    pub(crate) fn concerns(&self, node: &NodeName) -> bool {
        self.defects.iter().any(|defect| defect.node == *node)
    }

    /// Returns one line for each member.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.defects.iter().map(|it| format!("{}: {}", it.node, it.evidence)).collect()
    }

    /// Returns the reason for a plan, which ends with the remedy.
    pub(crate) fn blocked(&self) -> Blocked {
        let reason = |it: &Defect| (it.node.clone(), it.evidence.clone());
        let mut reasons = Vec::from_iter(self.defects.iter().map(reason));
        if let Some((_, last)) = reasons.last_mut() {
            *last = Diagnostic::new("wrong-data", &*last).hint(&self.remedy).to_string();
        }
        Blocked::Refused(reasons)
    }
}

/// Returns the report of a member if all voters serve the same data, whatever the nodes have
/// recorded. The voters are exactly the members of cluster.yaml, so that no better copy is left out.
pub(crate) fn agreement<'a>(
    spec: &ClusterSpec,
    observed: &'a Observed,
) -> Option<(&'a NodeName, &'a EtcdFacts)> {
    let report = |node: &NodeSpec| {
        let facts = observed.facts(&node.name)?;
        let etcd = facts.etcd.as_ref().filter(|etcd| etcd.leader.is_some())?;
        let has_member =
            |node: &NodeSpec| etcd.voters().any(|voter| voter.is_of(&node.name, node.address));
        let is_whole = etcd.voters().all(|voter| voter.healthy)
            && etcd.voters().count() == spec.etcd_members().count()
            && spec.etcd_members().all(has_member);
        let is_diverged =
            facts.kubernetes.etcd_state.iter().any(|state| !state.diverged.is_empty());
        (is_whole && !is_diverged).then_some((&facts.node, etcd))
    };
    let reports: Vec<_> = spec.etcd_members().map(report).collect::<Option<_>>()?;
    let first = *reports.first()?;
    // A member that has a write which the others lack has the better copy.
    let mut contradicted = spec.etcd_members().map(|node| is_contradicted(node, observed));
    let are_alike = contradicted.next().is_some_and(|first| contradicted.all(|next| next == first));
    let has_one_id = reports.iter().all(|(_, etcd)| etcd.cluster_id == first.1.cluster_id);
    (are_alike && has_one_id).then_some(first)
}

/// Returns whether the member of a node lacks the last write of any node.
fn is_contradicted(node: &NodeSpec, observed: &Observed) -> bool {
    let url = EtcdMember::client_url(node.address);
    let states = observed.all_facts().filter_map(|facts| facts.kubernetes.etcd_state.as_ref());
    states.flat_map(|state| &state.contradictions).any(|contradiction| contradiction.url == url)
}

/// Returns the identity that a node has recorded.
pub(crate) fn identity(facts: &Facts) -> Option<&ClusterIdentity> {
    facts.kubernetes.etcd_state.as_ref()?.identity.as_ref()
}

/// Returns the identity of the cluster: the one that got furthest. A restore skips revisions, and a
/// second init begins at the first.
pub(crate) fn current(observed: &Observed) -> Option<&ClusterIdentity> {
    observed.all_facts().filter_map(identity).max_by_key(|identity| identity.revision)
}

/// What the nodes of the current cluster have found.
struct Witnesses<'a> {
    current: Option<&'a ClusterIdentity>,
    /// Each with the node that has found it, and the revision of that node's last write.
    contradictions: Vec<(&'a NodeName, i64, &'a Contradiction)>,
}

impl<'a> Witnesses<'a> {
    fn of(observed: &'a Observed) -> Self {
        let (current, mut contradictions) = (current(observed), Vec::new());
        for facts in observed.all_facts() {
            // A node that has missed a restore contradicts the right data.
            let is_current =
                |own: &&ClusterIdentity| current.is_some_and(|it| it.is_same_cluster(own));
            let Some(own) = identity(facts).filter(is_current) else { continue };
            let found = facts.kubernetes.etcd_state.iter().flat_map(|it| &it.contradictions);
            contradictions.extend(found.map(|it| (&facts.node, own.revision, it)));
        }
        Self { current, contradictions }
    }
}

fn defect(
    node: &NodeSpec,
    facts: &Facts,
    witnesses: &Witnesses<'_>,
    observed: &Observed,
) -> Option<(Cause, String)> {
    let unknown = EtcdData::default();
    let state = facts.kubernetes.etcd_state.as_ref().unwrap_or(&unknown);
    if !facts.kubernetes.etcd_data && facts.etcd.is_none() {
        let place = if state.directory.is_empty() { "its directory" } else { &state.directory };
        let evidence = format!("its etcd member has no data in {place}");
        return has_lost_data(node, facts, state, observed)
            .then_some((Cause::EtcdDataMissing, evidence));
    }
    let url = EtcdMember::client_url(node.address);
    let against = witnesses.contradictions.iter().filter(|(.., it)| it.url == url);
    let against = against.max_by_key(|(_, revision, _)| *revision);
    if let Some(current) = witnesses.current {
        let in_log = state.cluster_id.filter(|id| *id != current.cluster_id);
        let served = against.map(|(.., it)| &it.found).or(state.identity.as_ref());
        let other = served.filter(|found| !current.is_same_cluster(found));
        if in_log.is_some() || other.is_some() {
            let at = other.map(|it| format!(", at revision {}", it.revision)).unwrap_or_default();
            let evidence = format!(
                "its etcd member has the data of another cluster, or from before a restore{at}; \
                 this cluster had reached revision {}",
                current.revision
            );
            return Some((Cause::EtcdDataForeign, evidence));
        }
    }
    if let Some((witness, revision, _)) = against {
        let evidence = format!(
            "its etcd member has older data: it lacks a write that etcd acknowledged to {witness} at \
             revision {revision}"
        );
        return Some((Cause::EtcdDataOlder, evidence));
    }
    let recorded = state.identity.as_ref().and_then(|it| it.commit);
    if let Some((now, before)) = facts.kubernetes.etcd_commit.zip(recorded).filter(|it| it.0 < it.1)
    {
        let evidence = format!(
            "its etcd member has older data: its log went back from index {before} to {now}"
        );
        return Some((Cause::EtcdDataOlder, evidence));
    }
    let states = observed.all_facts().filter_map(|it| it.kubernetes.etcd_state.as_ref());
    let diverged = states.flat_map(|it| &it.diverged).find(|it| it.member == node.name.as_str());
    // If a write is known to be lost, those that have it are right, however few they are.
    let diverged = diverged.filter(|_| witnesses.contradictions.is_empty())?;
    let evidence =
        format!("its etcd member has different data than the others: {}", diverged.evidence);
    Some((Cause::EtcdDataDiverged, evidence))
}

/// Returns whether a node without data has had a member, and is not about to join as a new one.
fn has_lost_data(node: &NodeSpec, facts: &Facts, state: &EtcdData, observed: &Observed) -> bool {
    let held = &facts.kubernetes;
    // Its kubelet got a certificate from an API server that used this member.
    let has_served =
        held.static_pods.iter().any(|pod| pod == "etcd") && held.in_force.kubelet_node.is_some();
    let led = observed.etcd().map(|(_, etcd)| etcd).filter(|etcd| etcd.leader.is_some());
    // A reinstalled machine remembers nothing.
    let mut voters = led.iter().flat_map(|etcd| etcd.voters());
    let is_missed = voters.any(|it| it.name == node.name.as_str() && !it.healthy)
        && !held.static_pods.iter().any(|pod| pod == "etcd")
        && facts.under_way.is_none();
    let had_member =
        state.identity.is_some() || state.is_sealed == Some(true) || has_served || is_missed;
    had_member && led.is_none_or(|etcd| etcd.voters().any(|it| it.is_of(&node.name, node.address)))
}

/// Returns whether these members have a leader, and are most of the voters.
fn have_quorum(holders: &[NodeName], observed: &Observed) -> bool {
    let mut views = holders.iter().filter_map(|node| observed.facts(node)?.etcd.as_ref());
    views.any(|etcd| {
        let holds = |it: &&EtcdMember| holders.iter().any(|node| node.as_str() == it.name);
        etcd.leader.is_some() && etcd.voters().filter(holds).count() * 2 > etcd.voters().count()
    })
}

/// Returns what a person has to do. It replaces a member only if a quorum is known to be right.
fn remedy(
    defects: &[Defect],
    holders: &[NodeName],
    spec: &ClusterSpec,
    observed: &Observed,
) -> String {
    let wrong = names(defects.iter().map(|it| &it.node));
    let mount = format!("if a disk for etcd is not mounted on {wrong}, mount it and reboot");
    let members = || spec.etcd_members().map(|node| &node.name);
    let unreachable = Vec::from_iter(members().filter(|it| observed.facts(it).is_none()));
    // A restore asks for --replace while any member names a leader, even a dead one.
    let serves = observed.etcd().is_some_and(|(_, etcd)| etcd.leader.is_some());
    let replace = if serves { " --replace" } else { "" };
    // Without --replace, a restore rejects a member whose data are wrong, or that may get a quorum.
    let keep = |node: &NodeName| format!("`quorate restore --from-survivor {node} --replace`");
    let older = defects.iter().find(|it| it.cause == Cause::EtcdDataOlder).map(|it| &it.node);
    let diverged = defects.iter().find(|it| it.cause == Cause::EtcdDataDiverged);

    if agreement(spec, observed).is_some() {
        return format!(
            "all members serve the same data. If they are intended, as after a restore by hand, run \
             `quorate etcd accept`, which says what was lost; otherwise run `quorate restore --replace` \
             for the newest backup (see {RUNBOOK})"
        );
    }
    let advice = if let Some(Defect { node, .. }) = diverged {
        let other = holders.first().map(|it| format!(", or {} for that of {it}", keep(it)));
        format!(
            "it is unknown which copy is right: run {} to keep that of {node}{}. The other copies \
             are moved aside",
            keep(node),
            other.unwrap_or_default()
        )
    } else if have_quorum(holders, observed) {
        let first = defects.first().map_or("NODE", |it| it.node.as_str());
        // A member that serves may be the one that is right, so a person has to name it.
        let is_silent = |it: &Defect| observed.facts(&it.node).is_none_or(|it| it.etcd.is_none());
        let command = if defects.iter().all(is_silent) {
            "`quorate repair`".to_owned()
        } else {
            format!("`quorate node rejoin {first}`")
        };
        format!(
            "{} have the data and a quorum: {mount}. Otherwise run {command}, which gives \
             it a new member. To retire the machine, take it out of cluster.yaml and run `quorate \
             node remove {first} --reset`",
            names(holders)
        )
    } else if !unreachable.is_empty() {
        let best = holders.first().map_or_else(|| format!("`quorate restore{replace}`"), keep);
        format!(
            "reset no node, and start the machines of {}, which may have the only data; {mount}. If \
             they are permanently lost, remove them from cluster.yaml and run {best}",
            names(unreachable)
        )
    } else if holders.len() * 2 > members().count() {
        format!(
            "reset no node: {} have the data, and are enough for a quorum once their members run; \
             {mount}. Then run `quorate status` again",
            names(holders)
        )
    } else if let Some(best) = holders.first() {
        format!(
            "{best} has the best copy: {mount}. Otherwise run {}, which moves the other copies aside",
            keep(best)
        )
    } else {
        let accept = older.map(|it| format!(", or {} to continue with the older data", keep(it)));
        format!(
            "no member has all data: {mount}. Otherwise run `quorate restore{replace}` for the newest \
             backup{}",
            accept.unwrap_or_else(|| ", or `quorate destroy` to give up the cluster".to_owned())
        )
    };
    let is_specified =
        |it: &&EtcdMember| spec.etcd_members().any(|node| it.is_of(&node.name, node.address));
    let voters = observed.etcd().into_iter().flat_map(|(_, etcd)| etcd.voters());
    let unasked = Vec::from_iter(voters.filter(|it| !is_specified(it)).map(|it| it.name.as_str()));
    if have_quorum(holders, observed) {
        return format!("{advice} (see {RUNBOOK})");
    }
    let advice = format!(
        "{advice}. If you are restoring etcd by hand, `quorate etcd accept` keeps its data once all \
         members serve them"
    );
    if unasked.is_empty() {
        return format!("{advice} (see {RUNBOOK})");
    }
    format!(
        "first add {} to cluster.yaml again, which may have better data. If that is permanently \
         lost: {advice} (see {RUNBOOK})",
        unasked.join(", ")
    )
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    Vec::from_iter(nodes.into_iter().map(NodeName::as_str)).join(", ")
}
