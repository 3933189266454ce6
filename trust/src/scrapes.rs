//! Serves `/metrics` over HTTP/1.1, with or without TLS.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::limiter::Limiter;
use super::verifier::provider;

/// Most open connections, in total and from one address.
const CONNECTIONS: (usize, usize) = (32, 8);
/// Longest connection. It has one request, and Prometheus waits for 10 s by default.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Scrapes within this time get the same response, so that a flood causes little work.
const REUSE: Duration = Duration::from_millis(200);
/// Pause after a failed accept, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Returns the series of a scrape as text.
pub type Collect = Box<dyn Fn() -> BoxFuture<'static, String> + Send + Sync>;

/// Why TLS cannot be prepared for scrapes.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeTlsError {
    #[error("a file is not PEM, or lacks its certificate or key")]
    Pem(#[from] pem::Error),
    #[error("the certificate or its key is not usable")]
    Tls(#[from] rustls::Error),
    #[error("the authority of clients is not usable")]
    Clients(#[from] VerifierBuilderError),
}

/// Returns the TLS configuration for scrapes. With `clients`, each client needs a certificate of
/// one of these authorities. All arguments are PEM.
pub fn scrape_config(
    chain: &[u8],
    key: &[u8],
    clients: Option<&[u8]>,
) -> Result<ServerConfig, ScrapeTlsError> {
    let verifier = match clients {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(authorities) => {
            let mut roots = RootCertStore::empty();
            for authority in CertificateDer::pem_slice_iter(authorities) {
                roots.add(authority?)?;
            }
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build()?
        }
    };
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?;
    Ok(ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key)?)?)
}

/// Answers scrapes, and never returns. It has no timer while no client is connected.
pub async fn serve_scrapes(listener: TcpListener, tls: Option<ServerConfig>, collect: Collect) {
    let tls = tls.map(|config| TlsAcceptor::from(Arc::new(config)));
    let server = Arc::new(Server { tls, collect, last: Mutex::default() });
    let limiter = Limiter::new(CONNECTIONS.0, CONNECTIONS.1);
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(permit) = limiter.acquire(peer.ip()) else { continue };
        let server = Arc::clone(&server);
        tokio::spawn(async move {
            if let Ok(Err(error)) = timeout(CONNECTION_TIMEOUT, server.accept(stream)).await {
                tracing::debug!(%peer, %error, "scrape failed");
            }
            drop(permit);
        });
    }
}

struct Server {
    tls: Option<TlsAcceptor>,
    collect: Collect,
    /// The last response, and when it was complete. Locked while the next one is collected.
    last: Mutex<Option<(Instant, String)>>,
}

/// A connection with or without TLS. One type for both keeps the agent small.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Server {
    async fn accept(self: Arc<Self>, stream: TcpStream) -> io::Result<()> {
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.accept(stream).await?),
            None => Box::new(stream),
        };
        let respond = service_fn(move |request: Request<_>| {
            let is_scrape = request.method() == Method::GET && request.uri().path() == "/metrics";
            let server = Arc::clone(&self);
            async move { Ok::<_, Infallible>(server.respond(is_scrape).await) }
        });
        let mut http = http1::Builder::new();
        let served = http.keep_alive(false).serve_connection(TokioIo::new(stream), respond);
        served.await.map_err(io::Error::other)
    }

    async fn respond(&self, is_scrape: bool) -> Response<String> {
        if !is_scrape {
            let mut response = Response::new("only GET /metrics is served here\n".to_owned());
            *response.status_mut() = StatusCode::NOT_FOUND;
            return response;
        }
        let mut last = self.last.lock().await;
        let (at, text) = match last.take().filter(|(at, _)| at.elapsed() < REUSE) {
            Some(recent) => recent,
            None => {
                let text = (self.collect)().await + "# EOF\n";
                (Instant::now(), text)
            }
        };
        *last = Some((at, text.clone()));
        let mut response = Response::new(text);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(OPEN_METRICS));
        response
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use futures_util::FutureExt as _;
    use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
    use rustls::ClientConfig;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::TlsConnector;

    use super::*;

    async fn start(tls: Option<ServerConfig>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let collect = Box::new(|| async { "quorate_executor_up 1\n".to_owned() }.boxed());
        tokio::spawn(serve_scrapes(listener, tls, collect));
        address
    }

    /// Returns the status and the body; `None` if the server does not answer.
    async fn get(mut stream: impl Stream, path: &str) -> Option<(u16, String)> {
        let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }

    fn identity() -> CertifiedKey<KeyPair> {
        generate_simple_self_signed(["node".to_owned()]).unwrap()
    }

    #[tokio::test]
    async fn only_metrics_are_served() {
        let address = start(None).await;
        let ask = async |path| get(TcpStream::connect(address).await.unwrap(), path).await.unwrap();
        assert_eq!(ask("/metrics").await, (200, "quorate_executor_up 1\n# EOF\n".to_owned()));
        assert_eq!(ask("/").await.0, 404);
    }

    #[tokio::test]
    async fn client_needs_a_trusted_certificate() {
        let (server, client, stranger) = (identity(), identity(), identity());
        let (chain, key) = (server.cert.pem(), server.signing_key.serialize_pem());
        let clients = client.cert.pem();
        let tls = scrape_config(chain.as_bytes(), key.as_bytes(), Some(clients.as_bytes()));
        let address = start(Some(tls.unwrap())).await;
        for (identity, status) in [(Some(client), Some(200)), (Some(stranger), None), (None, None)]
        {
            let mut roots = RootCertStore::empty();
            roots.add(server.cert.der().clone()).unwrap();
            let config = ClientConfig::builder_with_provider(provider());
            let config = config.with_protocol_versions(&[&TLS13]).unwrap();
            let config = config.with_root_certificates(roots);
            let config = match identity {
                None => config.with_no_client_auth(),
                Some(it) => {
                    let key = it.signing_key.serialize_der().try_into().unwrap();
                    config.with_client_auth_cert(vec![it.cert.der().clone()], key).unwrap()
                }
            };
            let tcp = TcpStream::connect(address).await.unwrap();
            let connector = TlsConnector::from(Arc::new(config));
            let stream = connector.connect("node".try_into().unwrap(), tcp).await.unwrap();
            assert_eq!(get(stream, "/metrics").await.map(|(status, _)| status), status);
        }
    }

    #[test]
    fn file_without_a_key_is_rejected() {
        let chain = identity().cert.pem();
        let error = scrape_config(chain.as_bytes(), chain.as_bytes(), None).unwrap_err();
        assert!(matches!(error, ScrapeTlsError::Pem(_)), "{error}");
    }
}
