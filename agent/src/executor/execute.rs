//! Runs the executor: as root, without a network listener, for the front end alone.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::in_one_line;
use sd_notify::NotifyState;

use crate::backup::restore;
use crate::daemon::{tell_systemd, until_stopped};
use crate::etcd_data::witness;
use crate::executor::dispatch::Dispatcher;
use crate::executor::operators::Operators;
use crate::executor::worker::{OpenError, Worker};
use crate::executor::{access, failover, renewal};
use crate::goal;
use crate::host::Host;
use crate::host::linux::socket::{self, Admission, AdmissionError};
use crate::migrations::{self, MigrationError};
use crate::settings::Settings;
use crate::socket::{UNIT, USER, listen};

/// An edit that works for less time may not become the last working configuration.
const RECORD_INTERVAL: Duration = Duration::from_secs(5);

/// Why the executor cannot run.
#[derive(Debug, thiserror::Error)]
pub enum ExecuteError {
    #[error(
        "standard input is not the executor's socket: systemd starts the executor with \
         quorate-executor.socket when the agent calls it"
    )]
    Socket(#[source] io::Error),
    #[error("cannot determine the permitted caller")]
    Admission(#[from] AdmissionError),
    #[error("cannot continue the work of the previous executor")]
    Open(#[from] OpenError),
    #[error("cannot use the state of the previous executor")]
    Migration(#[from] MigrationError),
    #[error("cannot wait for signals")]
    Signal(#[source] io::Error),
}

/// Executes calls until SIGTERM or SIGINT. Units of an operation continue to run afterwards.
pub async fn execute(settings: &Settings, host: Arc<dyn Host>) -> Result<(), ExecuteError> {
    let listener = socket::inherited().map_err(ExecuteError::Socket)?;
    let admission = Admission::beside_this_unit(USER, UNIT)?;
    migrations::migrate(&*host, settings).await?;
    let folder = &settings.state_folder;
    let worker = Worker::open(Arc::clone(&host), goal::of, folder).await?;
    tokio::spawn(watch_etcd(Arc::clone(&host)));
    tokio::spawn(keep_records(Arc::clone(&worker)));
    tokio::spawn(renewal::watch(Arc::clone(&worker)));
    tokio::spawn(failover::watch(Arc::clone(&worker)));
    tokio::spawn(access::watch(Arc::clone(&host), Operators::new(Arc::clone(&host), folder)));
    let executor = Arc::new(Dispatcher::new(worker, Operators::new(host, folder)));
    let stopped = until_stopped().map_err(ExecuteError::Signal)?;
    tell_systemd(&NotifyState::Ready);
    tracing::info!("accepts calls from {}", UNIT);
    tokio::select! {
        () = listen(listener, admission, executor) => {}
        () = stopped => {}
    }
    tell_systemd(&NotifyState::Stopping);
    tracing::info!("stopping; running units continue");
    Ok(())
}

/// Checks at intervals that etcd has kept its data, except while a restore replaces them.
async fn watch_etcd(host: Arc<dyn Host>) {
    loop {
        if restore::record(&*host).await.is_ok_and(|restore| restore.is_none())
            && let Err(error) = Box::pin(witness::round(&*host)).await
        {
            // The facts and the metrics report a member that is down.
            tracing::debug!("etcd's data were not checked: {}", in_one_line(&error));
        }
        host.pause(witness::INTERVAL).await;
    }
}

/// Keeps the records of a repair current, except while an operation or a restore changes the node.
async fn keep_records(worker: Arc<Worker>) {
    let host = &**worker.host();
    let mut is_annotated = false;
    loop {
        host.pause(RECORD_INTERVAL).await;
        let is_idle = worker.under_way().await.is_none()
            && restore::record(host).await.is_ok_and(|restore| restore.is_none());
        if is_idle && let Err(error) = Box::pin(goal::keep_records(host)).await {
            tracing::debug!("the records of a repair are not current: {}", in_one_line(&error));
        }
        // This reads all Nodes, so it is repeated only until it has succeeded.
        if is_idle && !is_annotated {
            match Box::pin(goal::annotate_released(host)).await {
                Ok(()) => is_annotated = true,
                Err(error) => tracing::debug!("cannot annotate Nodes: {}", in_one_line(&error)),
            }
        }
    }
}
