//! Calls the control planes, any of which can reach the shared objects.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use quorate_proto::NodeName;
use quorate_proto::team::{Answer, Change, Reading, Receipt, TeamState};
use tokio::time::timeout;

use crate::fleet::{Fleet, FleetError};
use crate::plan::Observed;
use crate::spec::Role;
use crate::workflow::Session;

/// After this time without an answer, the next control plane is called too.
const HEAD_START: Duration = Duration::from_millis(700);

/// Why no control plane has answered; `None` if all reject the call. The oldest agents keep no
/// Lease, and `quorate agent upgrade` has to lift them.
pub(super) type Silence = Option<String>;

#[derive(Clone)]
pub(super) struct Planes {
    fleet: Arc<dyn Fleet>,
    nodes: Vec<NodeName>,
}

fn silence(error: &FleetError) -> Silence {
    (!matches!(error, FleetError::Refused { .. })).then(|| format!("{error}: {}", error.why()))
}

impl Planes {
    /// Returns the control planes of a session, or those among them that have just answered.
    pub(super) fn of(session: &Session, observed: Option<&Observed>) -> Self {
        let planes = session.loaded.spec.with_role(Role::ControlPlane).map(|it| it.name.clone());
        let nodes = planes.filter(|node| observed.is_none_or(|it| it.facts(node).is_some()));
        Self { fleet: Arc::clone(&session.fleet), nodes: nodes.collect() }
    }

    /// Keeps those whose API servers have just answered.
    pub(super) fn serving(mut self, observed: &Observed) -> Self {
        self.nodes.retain(|node| observed.facts(node).is_some_and(|facts| facts.nodes.is_some()));
        self
    }

    /// Returns the answers of all that answer.
    pub(super) async fn read_all(&self, reading: Reading) -> Vec<TeamState> {
        let calls = Vec::from_iter(self.nodes.iter().map(|it| self.fleet.team_state(it, reading)));
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Returns the lease and the runs, from the first that reaches its API server.
    pub(super) async fn read_any(&self) -> Result<TeamState, Silence> {
        self.first(|node| {
            Box::pin(async move {
                let state = self.fleet.team_state(node, Reading::Activity).await;
                let state = state.map_err(|error| silence(&error))?;
                state.unavailable.clone().map_or(Ok(state), |why| Err(Some(why)))
            })
        })
        .await
    }

    /// Makes a change through the first that reaches its API server. Each may be repeated.
    pub(super) async fn change(&self, change: &Change) -> Result<Answer, Silence> {
        self.first(|node| {
            Box::pin(async move {
                match self.fleet.team_change(node, change.clone()).await {
                    Ok(Answer::Unavailable(why)) => Err(Some(why)),
                    answer => answer.map_err(|error| silence(&error)),
                }
            })
        })
        .await
    }

    /// Gives each a receipt. One that misses it has an older one, which does not count.
    pub(super) async fn confirm(&self, receipt: Receipt, is_complete: bool) {
        let change = Change::Confirm { receipt, is_complete };
        let calls = self.nodes.iter().map(|node| self.fleet.team_change(node, change.clone()));
        join_all(Vec::from_iter(calls)).await;
    }

    async fn first<'a, T>(
        &'a self,
        call: impl Fn(&'a NodeName) -> BoxFuture<'a, Result<T, Silence>>,
    ) -> Result<T, Silence> {
        let (mut nodes, mut calls, mut why) = (self.nodes.iter(), FuturesUnordered::new(), None);
        loop {
            calls.extend(nodes.next().map(&call));
            match timeout(HEAD_START, calls.next()).await {
                Ok(None) => return Err(why),
                Ok(Some(Ok(answer))) => return Ok(answer),
                Ok(Some(Err(silence))) => why = why.or(silence),
                Err(_late) => {}
            }
        }
    }
}
