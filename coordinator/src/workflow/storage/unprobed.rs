//! The changed nodes whose probe has failed or was interrupted, as requests of a journal.
//!
//! A repeated command changes nothing, and would otherwise succeed although no pod starts.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use serde_json::json;

use super::journal::FOLDER;
use crate::site::{SiteError, folder};
use crate::workflow::{Journal, Session, StoredRequest};

const KIND: &str = "probe";

pub(in crate::workflow) fn read(session: &Session) -> Result<BTreeSet<NodeName>, SiteError> {
    let journal = Journal::read(&session.paths.state, KIND)?;
    let own = journal.requests.iter().find(|stored| stored.cluster == session.loaded.spec.name);
    own.map_or_else(|| Ok(BTreeSet::new()), |stored| journal.parse(&stored.request))
}

pub(in crate::workflow) fn write(
    session: &Session,
    nodes: &BTreeSet<NodeName>,
) -> Result<(), SiteError> {
    let cluster = session.loaded.spec.name.clone();
    let mut journal = Journal::read(&session.paths.state, KIND)?;
    journal.requests.retain(|stored| stored.cluster != cluster);
    if !nodes.is_empty() {
        journal.requests.push(StoredRequest {
            cluster,
            request: json!(nodes),
            ..StoredRequest::default()
        });
    }
    folder::make_private(&session.paths.state.join(FOLDER))?;
    journal.save()
}
