//! Runs the executor: as root, without a network listener, for the front end alone.

use std::io;
use std::sync::Arc;

use sd_notify::NotifyState;

use crate::compat::{self, MigrationError};
use crate::daemon::{tell_systemd, until_stopped};
use crate::executor::dispatch::Dispatcher;
use crate::executor::operators::Operators;
use crate::executor::worker::{OpenError, Worker};
use crate::goal;
use crate::host::Host;
use crate::host::linux::socket::{self, Admission, AdmissionError};
use crate::settings::Settings;
use crate::socket::{UNIT, USER, listen};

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
    compat::migrate(&*host, settings).await?;
    let folder = &settings.state_folder;
    let worker = Worker::open(Arc::clone(&host), goal::of, folder).await?;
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
