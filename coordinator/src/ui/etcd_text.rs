//! The output of `quorate etcd status`.

use super::backup_text::size;
use super::table;
use crate::status::{DatabaseStatus, DatabasesStatus, MemberState};

/// Returns one line per member, then the alarms, and what to do next.
pub fn text(status: &DatabasesStatus) -> String {
    let head = ["MEMBER", "ID", "STATE", "VERSION", "REVISION", "SIZE", "IN USE", "QUOTA"];
    let rows = std::iter::once(head.map(str::to_owned)).chain(status.members.iter().map(row));
    let unknown = status.members.iter().filter_map(|it| {
        Some(format!("warning: the database of {} is unknown: {}\n", it.name, it.unknown.as_ref()?))
    });
    let alarms = match &status.alarms {
        None => "unknown".to_owned(),
        Some(alarms) if alarms.is_empty() => "none".to_owned(),
        Some(alarms) => Vec::from_iter(alarms.iter().map(String::as_str)).join(", "),
    };
    let next = status.next.as_ref().map(|next| format!("next: {next}\n")).unwrap_or_default();
    let (table, unknown) = (table(&Vec::from_iter(rows), 4..8), String::from_iter(unknown));
    format!("{table}{unknown}alarms: {alarms}\n{next}")
}

fn row(member: &DatabaseStatus) -> [String; 8] {
    let state = member.state.map(|state| match state {
        MemberState::Voter if member.leader => "leader",
        MemberState::Voter => "voter",
        MemberState::Learner => "learner",
        MemberState::Unstarted => "unstarted",
    });
    let cells = [
        Some(member.name.clone()),
        member.id.clone(),
        state.map(str::to_owned),
        member.version.clone(),
        member.revision.map(|revision| revision.to_string()),
        member.bytes.map(size),
        member.used_bytes.map(size),
        member.quota_bytes.map(|bytes| if bytes == 0 { "none".to_owned() } else { size(bytes) }),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "?".to_owned()))
}
