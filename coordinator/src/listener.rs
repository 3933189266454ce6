//! Accepts the connections of an HTTP service. `axum::serve` has no TLS, no limit of connections,
//! and no timer that closes idle ones.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use quorate_trust::Limiter;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Pause after a failed accept, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The longest time until the head of the next request is complete.
const IDLE: Duration = Duration::from_secs(30);

/// The most open connections.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Further connections wait until one is closed.
    pub(crate) total: usize,
    /// Further connections of that address are closed.
    pub(crate) per_address: usize,
}

impl Limits {
    /// Only the number of file descriptors limits connections.
    pub(crate) const NONE: Self = Self { total: usize::MAX, per_address: usize::MAX };
}

/// The address of this machine that a client has connected to. Each request has it as an extension.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalAddress(pub(crate) IpAddr);

/// Answers requests, and never returns. Dropping the future closes all connections.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<&ArcSwap<ServerConfig>>,
    limits: Limits,
    router: Router,
) {
    let limiter = Limiter::new(usize::MAX, limits.per_address);
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= limits.total {
            connections.join_next().await;
        }
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(permit) = limiter.acquire(peer.ip().to_canonical()) else { continue };
        let (tls, router) = (tls.map(ArcSwap::load_full), router.clone());
        connections.spawn(async move {
            if let Err(error) = Box::pin(connect(stream, tls, router)).await {
                tracing::debug!(%peer, %error, "connection failed");
            }
            drop(permit);
        });
    }
}

async fn connect(
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
    router: Router,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let local = LocalAddress(stream.local_addr()?.ip().to_canonical());
    let Some(tls) = tls else { return answer(stream, local, router).await };
    let stream = timeout(HANDSHAKE, TlsAcceptor::from(tls).accept(stream)).await??;
    answer(stream, local, router).await
}

async fn answer(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    local: LocalAddress,
    router: Router,
) -> io::Result<()> {
    let service = TowerToHyperService::new(router);
    let respond = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(local);
        service.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE);
    http.serve_connection(TokioIo::new(stream), respond).await.map_err(io::Error::other)
}
