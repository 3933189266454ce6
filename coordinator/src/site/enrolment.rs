//! Runs the enrolment service until it is stopped.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use quorate_proto::NodeName;
use quorate_trust::enrol::enrol_server::EnrolServer;
use quorate_trust::{Bounds, enrol_server_config, incoming};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::{Clock, EnrolService, Site, SiteError};

/// The certificate of the listener is valid for a day.
const RENEW: Duration = Duration::from_hours(8);
/// A valid claim has some hundred bytes.
const MAX_MESSAGE: usize = 64 * 1024;
/// Limits of one connection: enough for one claim over a slow link.
const BOUNDS: Bounds = Bounds {
    streams: 4,
    calls: 1,
    // Claims are handled one at a time, each with a write to the disk.
    call: Duration::from_secs(20),
    connection: Duration::from_mins(1),
};
/// The time for pending answers after the listener has closed.
const FAREWELL: Duration = Duration::from_secs(5);

/// An event of the enrolment service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EnrolEvent {
    /// A node waits for approval. Reported once per node.
    Waiting {
        node: NodeName,
        source: IpAddr,
    },
    Enrolled(NodeName),
}

/// Serves enrolment until `stop` or, if `awaited` names nodes, until they have enrolled. `report`
/// gets every event.
pub async fn serve_enrolment(
    site: Arc<Site>,
    listener: TcpListener,
    clock: Clock,
    mut awaited: BTreeSet<NodeName>,
    stop: impl Future<Output = ()>,
    report: impl Fn(&EnrolEvent),
) -> Result<(), SiteError> {
    let until_enrolled = !awaited.is_empty();
    let config = |site: &Site| {
        let credentials = site.service_credentials(clock())?;
        enrol_server_config(&credentials).map_err(SiteError::Trust)
    };
    let current = Arc::new(ArcSwap::from_pointee(config(&site)?));
    let (sender, mut events) = mpsc::unbounded_channel();
    let claims = EnrolService::new(Arc::clone(&site), Arc::clone(&clock), sender)?;
    let service = EnrolServer::new(claims.clone()).max_decoding_message_size(MAX_MESSAGE);
    let (end, ended) = oneshot::channel::<()>();
    let mut server =
        tokio::spawn(BOUNDS.server().add_service(service).serve_with_incoming_shutdown(
            incoming(listener, Arc::clone(&current)),
            async {
                ended.await.ok();
            },
        ));

    // Enrolments from here on cause events; earlier ones are read from the store.
    let store = site.store()?;
    for node in awaited.clone() {
        if store.enrolled(&node).map_err(SiteError::Store)? {
            awaited.remove(&node);
        }
    }
    let mut reported = BTreeSet::new();
    let mut renew = tokio::time::interval(RENEW);
    renew.tick().await;
    tokio::pin!(stop);
    while !(until_enrolled && awaited.is_empty()) {
        tokio::select! {
            () = &mut stop => break,
            _ = renew.tick() => {
                // The process may outlive the authorities with which it started.
                let site = site.reopened()?;
                current.store(Arc::new(config(&site)?));
                claims.replace_site(Arc::new(site));
            }
            Some(event) = events.recv() => match &event {
                EnrolEvent::Waiting { node, .. } => {
                    if reported.insert(node.clone()) {
                        report(&event);
                    }
                }
                EnrolEvent::Enrolled(node) => {
                    report(&event);
                    reported.remove(node);
                    awaited.remove(node);
                }
            },
            // The server ends only after a failure.
            result = &mut server => return served(result),
        }
    }
    end.send(()).ok();
    match tokio::time::timeout(FAREWELL, &mut server).await {
        Ok(result) => served(result),
        Err(_) => {
            server.abort();
            Ok(())
        }
    }
}

fn served(
    result: Result<Result<(), tonic::transport::Error>, tokio::task::JoinError>,
) -> Result<(), SiteError> {
    // A join error is a panic, which was already reported, or the abort above.
    result.unwrap_or(Ok(())).map_err(SiteError::Serve)
}
