//! A client of HTTP/1.1 that sends any header, and keeps its cookie.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

/// Only a failing test waits so long.
const PATIENCE: Duration = Duration::from_mins(2);

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

#[derive(Clone)]
pub(super) struct Client {
    pub url: String,
    pub address: String,
    pub cookie: String,
    tls: Option<TlsConnector>,
}

/// A response whose body has not been read.
pub(super) struct Open {
    pub status: u16,
    pub head: String,
    stream: BufReader<Box<dyn Io>>,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Client {
    /// Over TLS it trusts only the self-signed certificate in the state folder.
    pub(super) fn new(url: &str, state: &Path) -> Self {
        let (scheme, address) = url.split_once("://").unwrap();
        let tls = (scheme == "https").then(|| {
            let stored = std::fs::read(state.join("web/certificate.json")).unwrap();
            let stored: Value = serde_json::from_slice(&stored).unwrap();
            let mut roots = RootCertStore::empty();
            let chain = stored["chain"].as_str().unwrap().as_bytes();
            roots.add(CertificateDer::from_pem_slice(chain).unwrap()).unwrap();
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let config = ClientConfig::builder_with_provider(provider);
            let config = config.with_safe_default_protocol_versions().unwrap();
            Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into()
        });
        Self { url: url.to_owned(), address: address.to_owned(), cookie: String::new(), tls }
    }

    /// Sends a request, such as `GET /`, and reads the head of its response.
    pub(super) async fn open(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Open {
        let tcp = TcpStream::connect(&self.address).await.unwrap();
        let stream: Box<dyn Io> = match &self.tls {
            Some(tls) => Box::new(tls.connect("127.0.0.1".try_into().unwrap(), tcp).await.unwrap()),
            None => Box::new(tcp),
        };
        let length = body.len().to_string();
        let usual = [
            ("Host", self.address.as_str()),
            ("Cookie", &self.cookie),
            ("Content-Length", &length),
            ("Connection", "close"),
        ];
        let usual = usual.iter().filter(|(name, _)| headers.iter().all(|it| it.0 != *name));
        let headers = usual.chain(headers).map(|(name, value)| format!("{name}: {value}\r\n"));
        let request = format!("{line} HTTP/1.1\r\n{}\r\n{body}", headers.collect::<String>());
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        while !head.ends_with("\r\n\r\n") {
            let read = timeout(PATIENCE, stream.read_line(&mut head)).await.unwrap();
            assert_ne!(read.unwrap(), 0, "{line}: closed after {head:?}");
        }
        Open { status: head.split(' ').nth(1).unwrap().parse().unwrap(), head, stream }
    }

    pub(super) async fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Reply {
        self.open(line, headers, body).await.rest().await
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        self.send(&format!("GET {path}"), &[], "").await
    }

    pub(super) async fn redeem(&self, link: &str) -> Reply {
        let token = link.strip_prefix(&format!("{}/login#", self.url)).unwrap();
        self.send("POST /login", &[("Origin", &self.url)], token).await
    }

    pub(super) async fn signed_in(self, link: &str) -> Self {
        let reply = self.redeem(link).await;
        assert_eq!(reply.status, 204, "{reply:?}");
        let cookie = reply.head.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap();
        Self { cookie: cookie.to_owned(), ..self }
    }

    /// Requests a page until it contains a text, and returns it.
    pub(super) async fn until(&self, path: &str, wanted: &str) -> String {
        let began = Instant::now();
        loop {
            let Reply { body, .. } = self.get(path).await;
            if body.contains(wanted) {
                return body;
            }
            assert!(began.elapsed() < PATIENCE, "{path} lacks {wanted:?}: {body}");
            sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Open {
    /// Reads the body until the server closes the connection.
    pub(super) async fn rest(mut self) -> Reply {
        let mut body = String::new();
        timeout(PATIENCE, self.stream.read_to_string(&mut body)).await.unwrap().unwrap();
        Reply { status: self.status, head: self.head, body }
    }
}

impl Reply {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{self:?}"))
    }

    /// Returns the status, and the kind of the error in JSON.
    pub(super) fn refusal(&self) -> String {
        format!("{} {}", self.status, self.json()["error"]["kind"].as_str().unwrap_or("none"))
    }
}
