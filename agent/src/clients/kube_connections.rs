//! The connections to one API server, below a client of `kube`. They are reused, and need no timer
//! while the agent is idle: the server closes them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::header::{ACCEPT, HOST, HeaderValue, USER_AGENT};
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Either, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use kube::client::Body;
use rustls::ClientConfig;
use tokio::time::{Instant, timeout};
use tower::BoxError;

use super::tls;
use crate::host::linux::Servers;
use crate::host::{self, HostError, Result, shared};

/// A running API server answers a read within milliseconds, and a starting one may take seconds.
pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// The API server's own limit of a request. A write waits for webhooks, and a page may be large.
const LONG_DEADLINE: Duration = Duration::from_secs(60);
/// A page of objects that all have the most annotations allowed is half of it.
const LARGEST_ANSWER: usize = 128 << 20;
/// An older connection may lead to a machine that is gone.
const REUSED_WITHIN: Duration = Duration::from_secs(10);
const MOST_IDLE: usize = 8;
const LARGEST_SHARED: usize = 256 << 10;

pub(super) struct Connections {
    server: String,
    config: Arc<ClientConfig>,
    servers: Arc<Servers>,
    idle: Mutex<Vec<(Instant, SendRequest<Body>)>>,
}

impl Connections {
    pub(super) fn new(server: String, config: ClientConfig, servers: Arc<Servers>) -> Self {
        Self { server, config: Arc::new(config), servers, idle: Mutex::default() }
    }

    pub(super) fn client(self) -> kube::Client {
        let connections = Arc::new(self);
        host::kube::client(move |request| Box::pin(Arc::clone(&connections).send(request)))
    }

    async fn send(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Result<Response<Either<Incoming, Full<Bytes>>>> {
        let query = request.uri().query().unwrap_or_default();
        let has = |option: &str| query.split('&').any(|it| it.starts_with(option));
        if has("watch=true") {
            return Ok(self.head(request).await?.1.map(Either::Left));
        }
        // The further pages of large lists would fill the memory.
        let response = if request.method() == Method::GET && !has("continue=") {
            // Each client has credentials of its own.
            let key = format!("{self:p} {} {:?}", request.uri(), request.headers().get(ACCEPT));
            shared::once_if(key, is_shared, Box::pin(self.whole(request))).await?
        } else {
            self.whole(request).await?
        };
        Ok(response.map(|body| Either::Right(Full::new(body))))
    }

    /// Sends a request, and returns its connection when the response begins.
    async fn head(
        &self,
        mut request: Request<Body>,
    ) -> Result<(SendRequest<Body>, Response<Incoming>)> {
        let server = HeaderValue::try_from(&self.server).map_err(|error| self.lost(error))?;
        let agent = HeaderValue::from_static(concat!("quorate/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().extend([(HOST, server), (USER_AGENT, agent)]);
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let deadline = if method == Method::GET { DEADLINE } else { LONG_DEADLINE };
        let head = async {
            let mut sender = self.connection().await?;
            let response = sender.send_request(request).await.map_err(|error| self.lost(error))?;
            Ok((sender, response))
        };
        let (sender, response) =
            self.servers.answer(&self.server, &name(&self.server), deadline, head).await?;
        tracing::debug!(%method, %uri, status = response.status().as_u16(), "Kubernetes API");
        Ok((sender, response))
    }

    async fn whole(&self, request: Request<Body>) -> Result<Response<Bytes>> {
        let (sender, response) = self.head(request).await?;
        let (head, body) = response.into_parts();
        let body = timeout(LONG_DEADLINE, Limited::new(body, LARGEST_ANSWER).collect()).await;
        let body = body.map_err(|error| self.lost(error))?.map_err(|error| self.lost(error))?;
        let mut idle = self.idle();
        if idle.len() < MOST_IDLE {
            idle.push((Instant::now(), sender));
        }
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    async fn connection(&self) -> Result<SendRequest<Body>> {
        loop {
            let Some((since, mut sender)) = self.idle().pop() else { break };
            if since.elapsed() < REUSED_WITHIN && sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        let config = Arc::clone(&self.config);
        let stream = TokioIo::new(tls::connect(&self.server, config, &name(&self.server)).await?);
        let (sender, connection) = http1::handshake(stream).await.map_err(|it| self.lost(it))?;
        tokio::spawn(connection);
        Ok(sender)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, SendRequest<Body>)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lost(&self, error: impl Into<BoxError>) -> HostError {
        HostError::unreachable(&name(&self.server), error)
    }
}

/// A request that is repeated after another status has to reach the server.
fn is_shared(response: &Response<Bytes>) -> bool {
    matches!(response.status().as_u16(), 200 | 404) && response.body().len() <= LARGEST_SHARED
}

pub(super) fn name(server: &str) -> String {
    format!("the Kubernetes API at {server}")
}
