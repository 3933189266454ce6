//! Tests of certificates for users, with an API server on loopback that knows only their requests.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::TcpListener;
use x509_parser::prelude::{FromDer as _, X509CertificationRequest};

use super::*;
use crate::kubeconfig::decoded;

type Stored = Arc<Mutex<Value>>;

/// Starts a server that answers the first look at an approved request without `status`.
async fn server(status: Value) -> (Access, Stored) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key);
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let admin = Access {
        server: format!("https://{}", listener.local_addr().unwrap()),
        authority: encoded(own.cert.pem()),
        certificate: encoded(own.cert.pem()),
        key: Secret::new(encoded(own.signing_key.serialize_pem())),
    };
    let stored = Stored::default();
    let shared = Arc::clone(&stored);
    tokio::spawn(async move {
        loop {
            let Ok(stream) = tls.accept(listener.accept().await.unwrap().0).await else { continue };
            let service = hyper::service::service_fn(|it| answer(it, &shared, &status));
            let builder = hyper::server::conn::http1::Builder::new();
            builder.serve_connection(TokioIo::new(stream), service).await.ok();
        }
    });
    (admin, stored)
}

async fn answer(
    request: Request<Incoming>,
    stored: &Stored,
    status: &Value,
) -> Result<Response<String>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let mut stored = stored.lock().unwrap();
    if head.method == Method::GET {
        let former = stored.to_string();
        if stored["status"]["conditions"][0]["type"] == "Approved" {
            stored["status"] = status.clone();
        }
        return Ok(Response::new(former));
    }
    if status.get("code").is_some() {
        return Ok(Response::builder().status(403).body(status.to_string()).unwrap());
    }
    assert_eq!(head.method == Method::PUT, head.uri.path().ends_with("/approval"));
    *stored = serde_json::from_slice(&body).unwrap();
    Ok(Response::new(stored.to_string()))
}

fn alice(groups: &[String]) -> User<'_> {
    User { name: "alice@example.org", groups, lifetime: Duration::from_hours(8) }
}

#[tokio::test]
async fn request_has_the_user_and_each_group() {
    let (admin, stored) = server(json!({"certificate": "c2lnbmVk"})).await;
    let groups = ["dev", "oncall", "équipe"].map(str::to_owned);
    let access = issue(&admin, alice(&groups)).await.unwrap();
    assert_eq!((access.certificate.as_str(), &access.server), ("c2lnbmVk", &admin.server));

    let spec = stored.lock().unwrap()["spec"].clone();
    assert_eq!(spec["expirationSeconds"], 28_800);
    let der = pem::parse(decoded(spec["request"].as_str().unwrap()).unwrap()).unwrap();
    quorate_trust::SigningRequest::from_der(der.contents()).unwrap();
    let info =
        X509CertificationRequest::from_der(der.contents()).unwrap().1.certification_request_info;
    assert_eq!(info.subject.to_string(), "O=dev, O=oncall, O=équipe, CN=alice@example.org");
    let key = String::from_utf8(decoded(access.key.expose()).unwrap()).unwrap();
    assert_eq!(KeyPair::from_pem(&key).unwrap().subject_public_key_info(), info.subject_pki.raw);
}

#[tokio::test]
async fn refusal_has_the_reason_of_the_server() {
    let failed = json!({"conditions": [{"type": "Failed", "message": "why"}]});
    for status in [failed, json!({"code": 403, "message": "why"})] {
        let error = issue(&server(status).await.0, alice(&[])).await.unwrap_err();
        assert!(matches!(&error, KubeconfigError::Rejected(why) if why == "why"), "{error}");
    }
}

#[tokio::test]
async fn server_of_another_authority_gets_no_request() {
    let ((admin, stored), (other, _)) = (server(Value::Null).await, server(Value::Null).await);
    let error =
        issue(&Access { authority: other.authority, ..admin }, alice(&[])).await.unwrap_err();
    assert!(matches!(error, KubeconfigError::Unreachable { .. }), "{error}");
    assert!(stored.lock().unwrap().is_null());
}
