//! Enrolment of a node that cannot reach the coordinator: the node listens, and the coordinator
//! connects to it.
//!
//! The listener serves only the two calls of enrolment. TLS accepts only the coordinator whose root
//! the token pins.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use quorate_proto::in_one_line;
use quorate_trust::enrol::unclaimed_server::{Unclaimed, UnclaimedServer};
use quorate_trust::enrol::{AnswerReply, ClaimReply, ClaimRequest, OfferRequest};
use quorate_trust::{
    Bounds, EnrolCode, EnrolToken, GrantedIdentity, NodeKey, Peer, incoming, prove,
    unclaimed_server_config,
};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

use super::{CODE_FILE, EnrolError, StoreTrusted, checked, prepare, show_code, store_identity};
use crate::enrol::identity::NodeIdentity;
use crate::host::Host;

/// Three certificates have some thousand bytes.
const MAX_MESSAGE: usize = 64 * 1024;
/// One connection needs two calls, one after the other: offer and answer.
const BOUNDS: Bounds = Bounds {
    streams: 4,
    calls: 1,
    call: Duration::from_secs(30),
    connection: Duration::from_mins(1),
};
/// Time for the last reply to reach the coordinator.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens the listener for the coordinator.
pub async fn listen(address: SocketAddr) -> Result<TcpListener, EnrolError> {
    TcpListener::bind(address).await.map_err(|source| EnrolError::Listen { address, source })
}

/// Waits until the coordinator has claimed this node, and stores the identity that it grants.
pub async fn wait(
    host: &dyn Host,
    listener: TcpListener,
    token: &EnrolToken,
    folder: &str,
    tell: &(dyn Fn(&str) + Sync),
    store_trusted: &StoreTrusted<'_>,
) -> Result<NodeIdentity, EnrolError> {
    let (pending, key) = prepare(host, token, folder).await?;
    let machine = host.machine().await.map_err(EnrolError::Machine)?;
    let code = EnrolCode::of(&key.key_digest());
    let config = unclaimed_server_config(token.pin()).map_err(EnrolError::Prepare)?;
    let (granted, mut grants) = mpsc::channel(1);
    // Plain data always serialises.
    let facts_json = serde_json::to_string(&machine).unwrap_or_default();
    let claimant = Claimant { token: token.clone(), key, facts_json, granted };
    if let Ok(address) = listener.local_addr() {
        tell(&format!(
            "waiting at {address} for the coordinator; there, run: quorate node claim NAME \
             --address {address}"
        ));
    }
    show_code(host, &code, tell).await;
    let (end, ended) = oneshot::channel::<()>();
    let ended = async { ended.await.unwrap_or_default() };
    let service = UnclaimedServer::new(claimant).max_decoding_message_size(MAX_MESSAGE);
    let incoming = incoming(listener, Arc::new(ArcSwap::from_pointee(config)));
    let server = BOUNDS.server().add_service(service);
    let mut serving = pin!(server.serve_with_incoming_shutdown(incoming, ended));
    let result = tokio::select! {
        served = &mut serving => {
            // Without a shutdown, the server only ends after an error.
            served.map_err(EnrolError::Serve)?;
            return Err(EnrolError::Lost(Status::unavailable("the listener has closed")));
        }
        Some((identity, stored)) = grants.recv() => {
            let result = store_identity(host, folder, &pending, &identity, store_trusted).await;
            stored.send(result.as_ref().map(drop).map_err(|error| in_one_line(error))).ok();
            result.map(|()| identity)
        }
    };
    end.send(()).ok();
    tokio::time::timeout(SHUTDOWN_TIMEOUT, serving).await.ok();
    host.remove(CODE_FILE).await.ok();
    result
}

/// Reports whether the identity was stored, or the error.
type Stored = oneshot::Sender<Result<(), String>>;

/// The service that the coordinator calls.
struct Claimant {
    token: EnrolToken,
    key: NodeKey,
    facts_json: String,
    granted: mpsc::Sender<(NodeIdentity, Stored)>,
}

#[tonic::async_trait]
impl Unclaimed for Claimant {
    async fn offer(
        &self,
        request: Request<OfferRequest>,
    ) -> Result<Response<ClaimRequest>, Status> {
        let peer = peer(&request)?;
        let Self { token, key, facts_json, .. } = self;
        let claim = key
            .request()
            .and_then(|request| prove(token, &peer.binding, request, facts_json.clone()));
        claim.map(Response::new).map_err(|error| Status::internal(in_one_line(&error)))
    }

    async fn answer(&self, request: Request<ClaimReply>) -> Result<Response<AnswerReply>, Status> {
        let site = peer(&request)?.leaf.map(|leaf| leaf.identity.site);
        let site =
            site.ok_or_else(|| Status::unauthenticated("the coordinator has no certificate"))?;
        let reply = request.into_inner();
        if quorate_trust::ask_again_after(&reply).is_some() {
            // The code is on the screen already.
            return Ok(Response::new(AnswerReply {}));
        }
        let granted = GrantedIdentity::from(reply);
        let identity = checked(granted, &self.token, &self.key, site);
        let identity = identity.map_err(|error| Status::invalid_argument(in_one_line(&error)))?;
        let (stored, result) = oneshot::channel();
        let ended = || Status::unavailable("this node no longer waits for a claim");
        self.granted.send((identity, stored)).await.map_err(|_full| ended())?;
        match result.await.map_err(|_gone| ended())? {
            Ok(()) => Ok(Response::new(AnswerReply {})),
            Err(why) => Err(Status::aborted(why)),
        }
    }
}

fn peer<T>(request: &Request<T>) -> Result<Peer, Status> {
    let peer = request.extensions().get::<Peer>().cloned();
    peer.ok_or_else(|| Status::internal("the connection has no TLS session"))
}
