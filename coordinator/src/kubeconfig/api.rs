//! Single requests to an API server, with a client certificate.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HOST};
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper_util::rt::TokioIo;
use quorate_proto::in_one_line;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Access, KubeconfigError, decoded};

const TIMEOUT: Duration = Duration::from_secs(15);
/// The largest answer, in bytes.
const LARGEST: usize = 1 << 20;

type AnyError = Box<dyn Error + Send + Sync>;

/// Sends a request, and returns the object of a successful answer.
pub(super) async fn call(
    access: &Access,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, KubeconfigError> {
    let unreachable = |why| KubeconfigError::Unreachable { server: access.server.clone(), why };
    let answer = tokio::time::timeout(TIMEOUT, exchange(access, method, path, body)).await;
    let answer = answer.or(Err(unreachable(format!("no answer in {} s", TIMEOUT.as_secs()))))?;
    let (status, object) = answer.map_err(|error| unreachable(in_one_line(&*error)))?;
    if status.is_success() {
        return Ok(object);
    }
    let message = object.get("message").and_then(Value::as_str);
    Err(KubeconfigError::Rejected(message.map_or_else(|| status.to_string(), str::to_owned)))
}

async fn exchange(
    access: &Access,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<(StatusCode, Value), AnyError> {
    let server: Uri = access.server.parse()?;
    let authority = server.authority().ok_or("the server has no host")?;
    let host = authority.host().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, authority.port_u16().unwrap_or(443))).await?;
    let stream = connector(access)?.connect(ServerName::try_from(host.to_owned())?, stream).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // It ends when the sender is dropped.
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path).header(HOST, authority.as_str());
    let body = body.map(Value::to_string).unwrap_or_default();
    let answer =
        sender.send_request(request.header(CONTENT_TYPE, "application/json").body(body)?).await?;
    let status = answer.status();
    let bytes = Limited::new(answer.into_body(), LARGEST).collect().await?.to_bytes();
    Ok((status, serde_json::from_slice(&bytes).unwrap_or_default()))
}

fn connector(access: &Access) -> Result<TlsConnector, AnyError> {
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(&decoded(&access.authority)?) {
        roots.add(root?)?;
    }
    let chain =
        CertificateDer::pem_slice_iter(&decoded(&access.certificate)?).collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(&decoded(access.key.expose())?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    Ok(Arc::new(config).into())
}
