//! Runs the front end: starts the listener with the node's identity, and shuts it down.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use quorate_proto::in_one_line;
use quorate_trust::{Bounds, Connection, TrustError, incoming, listen};
use sd_notify::NotifyState;
use tokio::sync::oneshot;
use tonic::service::Routes;

use crate::daemon::{tell_systemd, until_stopped};
use crate::enrol::identity::{NodeIdentity, NodeIdentityError};
use crate::frontend::monitor::Monitor;
use crate::frontend::server;
use crate::frontend::trust::{self, Trust};
use crate::host::Host;
use crate::settings::Settings;
use crate::socket::Execute;
use crate::socket::caller::Caller;

/// Limits of a connection. A coordinator needs a few calls at the same time, and waits for an
/// answer for 30 s at most. Runs that take longer than a day connect again.
pub const BOUNDS: Bounds = Bounds {
    streams: 32,
    calls: 8,
    call: Duration::from_mins(1),
    connection: Duration::from_hours(24),
};
/// Time for open streams to end after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the front end cannot run.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(
        "this node is not enrolled: {folder} contains no identity; run `quorate node token NAME` \
         at the coordinator, then `quorate-agent enrol --coordinator ADDRESS:7444` here"
    )]
    NotEnrolled { folder: String },
    #[error("cannot load the identity of this node")]
    Identity(#[from] NodeIdentityError),
    #[error("cannot prepare TLS with the certificate of this node")]
    Trust(#[from] TrustError),
    #[error(
        "cannot listen at {0}: if another program uses the port, change `listen` in the settings"
    )]
    Listen(SocketAddr, #[source] io::Error),
    #[error("cannot wait for signals")]
    Signal(#[source] io::Error),
    #[error("the listener failed")]
    Transport(#[from] tonic::transport::Error),
}

/// Accepts calls until SIGTERM or SIGINT. The executor continues to run afterwards.
pub async fn serve(
    settings: &Settings,
    host: Arc<dyn Host>,
    executor: Arc<dyn Execute>,
) -> Result<(), ServeError> {
    let folder = &settings.identity_folder;
    let identity = NodeIdentity::load(&*host, folder).await?;
    let identity = identity.ok_or_else(|| ServeError::NotEnrolled { folder: folder.clone() })?;
    let node = identity.node.clone();
    let operator = "quorate-agent".try_into().map_err(TrustError::Nameless)?;
    let this = Caller { operator, address: settings.listen };
    // The executor may have an older trust bundle, and then reject newer operators.
    if let Err(error) = trust::send_bundle(&*executor, &this, &identity.bundle).await {
        tracing::warn!("cannot send the trust bundle to the executor: {}", in_one_line(&error));
    }
    let trust = Trust::open(Arc::clone(&host), Arc::clone(&executor), folder, identity)?;
    let trust = Arc::new(trust);
    let stop = until_stopped().map_err(ServeError::Signal)?;
    let listener =
        listen(settings.listen).map_err(|error| ServeError::Listen(settings.listen, error))?;
    tracing::info!(%node, listen = %settings.listen, "accepts calls");
    let monitor = Monitor {
        host: Arc::clone(&host),
        executor: Arc::clone(&executor),
        trust: Arc::clone(&trust),
        caller: this,
        node: node.clone(),
    };
    if let Some(every) = settings.drift.every.0 {
        tokio::spawn(monitor.clone().check_drift(every));
    }
    tokio::spawn(monitor.serve_metrics(settings.metrics.clone()));
    let team = server::team_service(Arc::clone(&executor), node.clone(), trust.access());
    let objects =
        server::backup_objects_service(Arc::clone(&executor), node.clone(), trust.access());
    let service = server::service(executor, node, trust.access());
    let incoming = incoming(listener, trust.config());
    let services = Routes::new(service)
        .add_service(team)
        .add_service(objects)
        .add_service(trust::service(trust));
    serve_until(stop, services, incoming, &*host).await
}

async fn serve_until(
    stop: impl Future<Output = ()>,
    services: Routes,
    incoming: impl Stream<Item = io::Result<Connection>>,
    host: &dyn Host,
) -> Result<(), ServeError> {
    let (shutdown, requested) = oneshot::channel::<()>();
    let requested = async { requested.await.unwrap_or_default() };
    let server = BOUNDS.server().add_routes(services);
    let mut serving = pin!(server.serve_with_incoming_shutdown(incoming, requested));
    tell_systemd(&NotifyState::Ready);
    tokio::select! {
        served = &mut serving => return Ok(served?),
        () = stop => {}
    }
    tell_systemd(&NotifyState::Stopping);
    tracing::info!("stopping; the executor continues");
    shutdown.send(()).ok();
    tokio::select! {
        biased;
        served = &mut serving => Ok(served?),
        () = host.pause(SHUTDOWN_TIMEOUT) => Ok(()),
    }
}

#[cfg(test)]
mod tests;
