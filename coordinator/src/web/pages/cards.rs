//! The four figures of the overview.

use quorate_proto::Backup;

use crate::spec::{Role, first_few, plural};
use crate::status::OutsideCopy;
use crate::ui::utc_s;
use crate::web::examination::Examination;
use crate::web::look::{Expiry, Look, serves_api};
use crate::web::parts::{Age, Text, Tone, roughly};

/// A certificate that expires within this time needs attention.
const SOON_S: i64 = 30 * 86_400;

pub(super) struct Card {
    pub(super) label: &'static str,
    pub(super) tone: Tone,
    pub(super) value: String,
    /// Shown instead of the value.
    pub(super) age: Option<Age>,
    pub(super) note: Text,
    /// The node whose page lists the certificate of the note.
    pub(super) holder: Option<String>,
    /// What needs attention, and the next command.
    pub(super) concern: Option<(String, String)>,
}

impl Card {
    fn new(label: &'static str, tone: Tone, value: &str, note: &str) -> Self {
        Self {
            label,
            tone,
            value: value.to_owned(),
            age: None,
            note: Text::of(note),
            holder: None,
            concern: None,
        }
    }

    fn concerning(self, why: &str, command: &str) -> Self {
        Self { concern: Some((why.to_owned(), format!("run `quorate {command}`"))), ..self }
    }
}

/// `examination` is `None` unless it is current.
pub(super) fn of(look: &Look, examination: Option<&Examination>, now_ms: u64) -> [Card; 4] {
    [tolerance(look), backup(look, now_ms), expiry(look, now_ms), drift(look, examination)]
}

fn tolerance(look: &Look) -> Card {
    const LABEL: &str = "Control plane tolerates";
    let Some(etcd) = &look.judgement.status.etcd else {
        let is_managed = look.judgement.status.unmanaged_etcd.is_empty();
        let why =
            if is_managed { "No member of etcd answers." } else { "quorate does not manage etcd." };
        return Card::new(LABEL, Tone::Unknown, "Unknown", why);
    };
    let (voters, healthy) =
        (etcd.count.voters, etcd.count.voters.saturating_sub(etcd.count.unhealthy));
    let note = format!("{healthy} of {voters} etcd voters are healthy.");
    let Some(leader) = &etcd.leader else { return Card::new(LABEL, Tone::Bad, "No quorum", &note) };
    let servers = look.judgement.status.nodes.iter().filter(|node| serves_api(node)).count();
    let failures = etcd.tolerance.min(servers.saturating_sub(1));
    let spec = &look.session.loaded.spec;
    let single =
        spec.single_way_to_endpoint().filter(|_| spec.with_role(Role::ControlPlane).count() > 1);
    let single = single.map(|node| format!(" The endpoint depends on {} alone.", node.name));
    let note = format!("{note} {leader} leads.{}", single.unwrap_or_default());
    match failures {
        0 => Card::new(LABEL, Tone::Warn, "0 failures", &note),
        _ => Card::new(LABEL, Tone::Good, &plural(failures, "failure"), &note),
    }
}

fn backup(look: &Look, now_ms: u64) -> Card {
    const LABEL: &str = "Last verified backup";
    let Some(status) = &look.judgement.status.backup else {
        return Card::new(LABEL, Tone::Warn, "None", "cluster.yaml has no backups.");
    };
    let problem = status.problems.iter().next();
    let problem = problem.map(|(node, why)| format!("The last backup of {node} {why}."));
    let Some(newest) = Backup::select(status.backups.iter(), None) else {
        if !status.unreachable.is_empty() {
            let OutsideCopy::Fetched { age_s, .. } = status.outside_copy else {
                return Card::new(LABEL, Tone::Unknown, "Unknown", "No reachable node has one.");
            };
            let age_ms = u64::try_from(age_s).unwrap_or_default().saturating_mul(1000);
            let age = Age::of(look.at_ms.saturating_sub(age_ms), now_ms);
            let note = "This is the newest fetched copy. Unreachable nodes may have a newer one.";
            return Card { age: Some(age), ..Card::new(LABEL, Tone::Unknown, "", note) };
        }
        let note = problem.unwrap_or_else(|| "No node has made a backup yet.".to_owned());
        return Card::new(LABEL, Tone::Warn, "None", &note).concerning(&note, "backup now");
    };
    let drilled = status.drill.as_ref().map_or_else(
        || "Never drilled.".to_owned(),
        |it| {
            let age_s = (now_ms / 1000).saturating_sub(it.at_s.try_into().unwrap_or_default());
            format!("Drilled {} ago.", roughly(age_s))
        },
    );
    let card = match problem {
        Some(why) => Card::new(LABEL, Tone::Warn, "", &why).concerning(&why, "backup now"),
        None => Card::new(LABEL, Tone::Good, "", &format!("Made on {}. {drilled}", newest.node)),
    };
    Card { age: Some(Age::of_seconds(newest.at_s, now_ms)), ..card }
}

fn expiry(look: &Look, now_ms: u64) -> Card {
    const LABEL: &str = "Next certificate expires";
    let first = look.expiries.iter().min_by_key(|expiry| expiry.ends_s);
    let Some(Expiry { what, node, ends_s, command, .. }) = first else {
        return Card::new(LABEL, Tone::Unknown, "Unknown", "See `quorate certs status`.");
    };
    let left_s = ends_s - i64::try_from(now_ms / 1000).unwrap_or_default();
    let (span, unseen) = (roughly(left_s.unsigned_abs()), unreachable(look));
    let date = utc_s(*ends_s);
    let note = format!("That of {what}, at {date} UTC.{}", unseen.as_deref().unwrap_or_default());
    let card = match left_s {
        ..0 => Card::new(LABEL, Tone::Bad, &format!("{span} ago"), &note)
            .concerning(&format!("The certificate of {what} has expired."), command),
        0..SOON_S => Card::new(LABEL, Tone::Warn, &format!("in {span}"), &note)
            .concerning(&format!("The certificate of {what} expires in {span}."), command),
        SOON_S.. => {
            let tone = if unseen.is_some() { Tone::Unknown } else { Tone::Good };
            Card::new(LABEL, tone, &format!("in {span}"), &note)
        }
    };
    Card { holder: node.as_ref().map(ToString::to_string), ..card }
}

fn drift(look: &Look, examination: Option<&Examination>) -> Card {
    const LABEL: &str = "Drift from cluster.yaml";
    let drifted = look.judgement.status.nodes.iter().filter(|node| node.drift().is_some());
    let drifted = Vec::from_iter(drifted.map(|node| node.node.to_string()));
    let unknown = |note: &str| Card::new(LABEL, Tone::Unknown, "Unknown", note.trim());
    match (examination.map(|it| &it.plan), unreachable(look)) {
        (Some(Ok(plan)), None) if plan.is_complete() => {
            let note = format!("All {} are satisfied.", plural(plan.satisfied.len(), "check"));
            Card::new(LABEL, Tone::Good, "None", &note)
        }
        (Some(Ok(plan)), None) => {
            let steps = plural(plan.steps.len(), "step");
            Card::new(LABEL, Tone::Warn, &steps, "The plan lists the differences.")
                .concerning(&format!("The cluster differs from cluster.yaml by {steps}."), "plan")
        }
        _ if !drifted.is_empty() => {
            let why = format!("Reported by {}.", first_few(&drifted, 3));
            Card::new(LABEL, Tone::Warn, &plural(drifted.len(), "node"), &why)
                .concerning("Nodes report drift.", "plan")
        }
        (_, Some(unseen)) => unknown(&unseen),
        (Some(Err(_)), None) if look.has_other_version() => {
            let note = format!("cluster.yaml has {}.", look.session.loaded.spec.version);
            Card::new(LABEL, Tone::Warn, "An upgrade", &note).concerning(&note, "upgrade")
        }
        (Some(Err(_)), None) => {
            unknown("The plan is blocked.").concerning("The plan is blocked.", "plan")
        }
        (None, None) if look.judgement.is_changing => unknown("Checked again after the run."),
        (None, None) => unknown("Checking the nodes."),
    }
}

/// Returns a sentence about the nodes whose state is not included, after a space.
fn unreachable(look: &Look) -> Option<String> {
    let unseen = look.judgement.status.nodes.iter().filter(|node| node.unreachable.is_some());
    let unseen = Vec::from_iter(unseen.map(|node| node.node.to_string()));
    (!unseen.is_empty()).then(|| format!(" Not checked: {}.", first_few(&unseen, 2)))
}
