//! Rotates the root CAs as a run: it takes the lock of the state folder, and is stored and shown
//! like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::SystemTime;

use async_trait::async_trait;
use quorate_proto::{NodeName, RunId};
use quorate_trust::Role;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::{Instrument as _, info_span};

use crate::procedure::Title;
use crate::run::driver::{DriveError, now_ms};
use crate::run::{Outcome, RunEvent};
use crate::site::{Phase, Rotated, Rotation, SiteError};
use crate::workflow::flow::INTERRUPTED;
use crate::workflow::{Flow, Observer, Session, Workflow, WorkflowError, own_run};

/// A request to replace both root CAs. The site and the nodes have all its progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateRootsRequest {
    /// The folder with the keys of the roots, if they are not in the state folder, which is not to
    /// reveal it.
    #[serde(skip)]
    pub root_keys: Option<PathBuf>,
    /// Nodes that are skipped, and must be enrolled again.
    pub without: BTreeSet<NodeName>,
    /// Whether to remove the old roots.
    pub retire: bool,
}

impl RotateRootsRequest {
    /// Returns the phase, and the nodes that it waits for. Changes nothing.
    pub async fn status(
        &self,
        session: &Session,
    ) -> Result<(Phase, BTreeMap<NodeName, String>), WorkflowError> {
        session.site()?;
        Ok(self.rotation(session).status(SystemTime::now()).await?)
    }

    fn rotation<'a>(&'a self, session: &'a Session) -> Rotation<'a> {
        Rotation {
            state: &session.paths.state,
            spec: &session.loaded.spec,
            root_keys: self.root_keys.as_deref(),
            without: &self.without,
            retire: self.retire,
        }
    }
}

#[async_trait]
impl Workflow for RotateRootsRequest {
    const KIND: &str = "rotate-roots";
    const COMMAND: &str = "quorate trust rotate";
    type Progress = ();
    type Course = ();

    fn least_role(&self) -> Role {
        Role::Admin
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    /// Unreachable nodes are no obstacle: each phase is safe to stay in until they are back.
    async fn judge(
        &self,
        session: &Session,
        _: &mut (),
        _: &dyn Observer,
    ) -> Result<(), WorkflowError> {
        session.site().map(drop)
    }

    async fn run(&self, _: (), flow: &mut Flow<'_, ()>) -> Result<Outcome, WorkflowError> {
        let (run, began) = flow.next_run()?;
        let (session, span) = (flow.session, info_span!("run", %run));
        let whole = async {
            Box::pin(session.catch_up(self.root_keys.as_deref())).await?;
            flow.record_run()?;
            flow.announce(session, &Title::rotation(&session.loaded.spec.name), None);
            rotate(&self.rotation(session), flow, run, began).await
        };
        whole.instrument(span).await
    }
}

/// Continues the rotation as far as the state of the nodes allows.
async fn rotate(
    rotation: &Rotation<'_>,
    flow: &Flow<'_, ()>,
    run: RunId,
    began: Instant,
) -> Result<Outcome, WorkflowError> {
    let Session { loaded, paths, .. } = flow.session;
    let mut store = paths.history()?;
    let (title, view) = (Title::rotation(&loaded.spec.name), flow.caller.observer.view());
    let record = own_run::begin(&mut store, loaded, (run, began), title, view);
    let mut record = record.map_err(DriveError::Store)?;
    let mut report = |node, text| {
        record.push(RunEvent::Note { node, text });
        record.flush().map_err(SiteError::Store)
    };
    let rotated =
        flow.caller.unless_interrupted(rotation.run(SystemTime::now(), &mut report)).await;
    let rotated = rotated.transpose().inspect_err(|_| record.close())?;
    let outcome = match rotated {
        None => INTERRUPTED,
        Some(Rotated::Complete | Rotated::ReadyToRetire) => Outcome::Satisfied,
        Some(Rotated::Waiting(_, late)) => Outcome::Blocked {
            reasons: late.into_iter().map(|(node, why)| format!("{node}: {why}")).collect(),
        },
    };
    record.finish(&outcome, now_ms()).map_err(DriveError::Store)?;
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::path::Path;

    use super::*;
    use crate::cli::{SPEC, Terminal};
    use crate::run::RunStarted;
    use crate::site::Site;
    use crate::spec;
    use crate::store::{Store, StoredEvent};
    use crate::ui::hints::Hints;
    use crate::ui::{Console, Output};
    use crate::workflow::{self, Caller, Paths};

    fn note(node: Option<&NodeName>, begin: &str, event: &RunEvent) -> bool {
        matches!(event, RunEvent::Note { node: at, text }
            if at.as_ref() == node && text.starts_with(begin))
    }

    #[tokio::test]
    async fn rotation_is_recorded_as_a_run() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        Site::create(&state, SystemTime::now()).unwrap();
        let mut loaded = spec::parse(SPEC, "cluster.yaml", Path::new("")).unwrap();
        let node = &mut loaded.spec.nodes[0];
        // No server can have this port.
        (node.address, node.agent_port) = (Ipv4Addr::LOCALHOST.into(), 0);
        let cp_1 = node.name.clone();
        let (all, without) = (BTreeSet::new(), BTreeSet::from([cp_1.clone()]));
        let run = async |without| {
            let request = RotateRootsRequest { without, ..RotateRootsRequest::default() };
            let paths = Paths { state: state.clone(), credentials: None };
            let session = Session::open(loaded.clone(), paths).unwrap();
            let terminal =
                Terminal::new(&Console { format: Output::Plain, hints: Hints::default() });
            let outcome = workflow::run(&request, &session, Caller::new(&terminal)).await.unwrap();
            let store = Store::open(&state).unwrap();
            let stored = store.newest_run().unwrap().unwrap();
            assert_eq!(stored.outcome.as_ref(), Some(&outcome));
            let events = store.events(&stored.id).unwrap();
            let events = events.iter().filter_map(StoredEvent::read).map(|stamped| stamped.event);
            (stored.term, outcome, events.collect::<Vec<_>>())
        };

        let (term, outcome, events) = run(all).await;
        let Outcome::Blocked { reasons } = outcome else { panic!("{outcome:?}") };
        assert!(term == 1 && reasons[0].starts_with("cp-1: "), "{reasons:?}");
        let [began, made, waits, RunEvent::Finished { .. }] = &events[..] else {
            panic!("{events:?}")
        };
        let RunEvent::Started(RunStarted { title, .. }) = began else { panic!("{began:?}") };
        assert_eq!(title, &Title::rotation("lab"));
        assert!(note(None, "created new roots", made), "{made:?}");
        assert!(note(Some(&cp_1), "waiting: ", waits), "{waits:?}");

        let (term, outcome, events) = run(without).await;
        assert_eq!((term, outcome), (2, Outcome::Satisfied));
        let [_, used, overlaps, RunEvent::Finished { .. }] = &events[..] else {
            panic!("{events:?}")
        };
        assert!(note(None, "every node trusts the new roots", used), "{used:?}");
        assert!(note(None, "every node uses the new roots", overlaps), "{overlaps:?}");
    }
}
