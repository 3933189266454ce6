//! The steps of a survey. Its ports are those of the cluster, so it yields to every run.

use std::collections::BTreeSet;

use quorate_proto::Refusal;
use quorate_proto::diagnosis::{Port, SurveyReply, SurveyStep};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard};
use tonic::Status;

use super::{NodeService, unexpected};
use crate::clients::survey::{Listeners, send};
use crate::socket::caller::Caller;
use crate::socket::{Call, Reply};

/// The ports that a survey has opened.
#[derive(Default)]
pub(super) struct Ports {
    /// Checks and the starts of operations share it. Opening ports needs it alone.
    gate: RwLock<()>,
    open: Mutex<Option<Listeners>>,
}

impl Ports {
    /// Closes the ports, and keeps them closed until the result is dropped.
    pub(super) async fn release(&self) -> RwLockReadGuard<'_, ()> {
        let guard = self.gate.read().await;
        let mut open = self.open.lock().await;
        if let Some(listeners) = open.take() {
            listeners.close().await;
        }
        guard
    }
}

fn refused(why: &str) -> Status {
    Status::from(&Refusal::Invalid(why.to_owned()))
}

fn busy() -> Status {
    refused("another command is using the node")
}

impl NodeService {
    pub(super) async fn survey_step(
        &self,
        caller: Caller,
        step: SurveyStep,
    ) -> Result<SurveyReply, Status> {
        match step {
            SurveyStep::Listen { id, ports } if ports.len() <= SurveyStep::MOST_PORTS => {
                self.listen(caller, id, ports).await.map(|()| SurveyReply::default())
            }
            SurveyStep::Send { id, attempts } if attempts.len() <= SurveyStep::MOST_ATTEMPTS => {
                let sent = send(id, attempts).await;
                sent.map_err(|error| Status::internal(format!("cannot create a socket: {error}")))
            }
            SurveyStep::Listen { .. } | SurveyStep::Send { .. } => {
                Err(refused("the survey has too many ports"))
            }
            SurveyStep::Close { id } => {
                let mut open = self.ports.open.lock().await;
                let listeners = open.take_if(|it| it.id == id).ok_or_else(busy)?;
                listeners.close().await.ok_or_else(|| refused("the survey timed out"))
            }
            SurveyStep::Fsync => {
                self.check_bare(caller.clone()).await?;
                match self.ask(caller, Call::Fsync).await? {
                    (Reply::Fsync(fsync), _) => Ok(SurveyReply { fsync, ..SurveyReply::default() }),
                    (other, _) => Err(unexpected(&other)),
                }
            }
        }
    }

    async fn listen(&self, caller: Caller, id: u64, ports: BTreeSet<Port>) -> Result<(), Status> {
        let _alone = self.ports.gate.try_write().map_err(|_shared| busy())?;
        self.check_bare(caller).await?;
        let mut open = self.ports.open.lock().await;
        if open.as_ref().is_some_and(Listeners::is_open) {
            return Err(refused("another survey has the ports, for 30 s at most"));
        }
        *open = Some(Listeners::open(id, ports).await);
        Ok(())
    }

    async fn check_bare(&self, caller: Caller) -> Result<(), Status> {
        match self.ask(caller, Call::Describe { node: self.node.clone() }).await? {
            (Reply::Facts(facts), _) if facts.under_way.is_some() => Err(busy()),
            (Reply::Facts(facts), _) if facts.kubernetes.is_bare() => Ok(()),
            (Reply::Facts(_), _) => Err(refused("the node is part of a cluster")),
            (other, _) => Err(unexpected(&other)),
        }
    }
}
