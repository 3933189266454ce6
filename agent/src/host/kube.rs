//! What the clients for Kubernetes of all hosts share: retries, and the meaning of statuses.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, mem};

use http::{Request, Response};
use hyper::body::Bytes;
use kube::client::Body;
use kube::client::retry::RetryPolicy;
use quorate_proto::Sha256;
use tower::retry::Retry;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::{ApiServer, HostError, Result};

const SERVICE: &str = "the Kubernetes API";
/// How often a request is repeated after the statuses 429, 503 and 504.
const RETRIES: u32 = 5;

/// Returns a client that sends its requests by a function, and honours `Retry-After`.
pub(crate) fn client<F, B>(
    send: impl Fn(Request<Body>) -> F + Clone + Send + 'static,
) -> kube::Client
where
    F: Future<Output = Result<Response<B>>> + Send + 'static,
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let policy = RetryPolicy::new(Duration::from_millis(50), Duration::from_secs(2), RETRIES, true);
    let service = service_fn(send).map_err(|error: HostError| -> BoxError { Box::new(error) });
    kube::Client::new(Retry::new(policy.unwrap_or_default(), service), "default")
}

/// The latest client for each kind of server, with a digest of its address and its credentials.
#[derive(Default)]
pub(crate) struct Clients(Mutex<Vec<(ApiServer, Sha256, kube::Client)>>);

impl Clients {
    pub(crate) fn get(&self, at: &ApiServer, files: &Sha256) -> Option<kube::Client> {
        let clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        clients.iter().find(|it| it.0 == *at && it.1 == *files).map(|(.., client)| client.clone())
    }

    pub(crate) fn insert(&self, at: &ApiServer, files: Sha256, client: kube::Client) {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        clients.retain(|(other, ..)| mem::discriminant(other) != mem::discriminant(at));
        clients.push((at.clone(), files, client));
    }
}

impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clients").finish_non_exhaustive()
    }
}

impl From<kube::Error> for HostError {
    fn from(error: kube::Error) -> Self {
        if let kube::Error::Service(source) = error {
            return source.downcast().map_or_else(|it| Self::unreachable(SERVICE, it), |own| *own);
        }
        let kube::Error::Api(status) = error else { return Self::unreachable(SERVICE, error) };
        let (code, message) = (status.code, &status.message);
        let rejected = || format!("{SERVICE} rejected the request: {message}");
        match code {
            // A webhook that does not answer has the status 500, and a budget 429.
            _ if message.contains("webhook") || message.contains("disruption budget") => {
                Self::Refused(rejected())
            }
            403 if message.contains("forbidden: User") => Self::NoRights,
            409 => Self::NotYet(rejected()),
            400 | 403 | 404 | 413 | 422 => Self::Refused(rejected()),
            _ => Self::unreachable(SERVICE, format!("status {code}: {message}")),
        }
    }
}
