//! Connects to TLS servers without verifying them, and reads their certificates.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_trust::pem_of;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::net::TcpStream;
use tokio::time;
use tokio_rustls::TlsConnector;

use super::tls;
use crate::host::linux::LinuxHost;
use crate::host::{HostError, TlsServer};

/// API servers and kubelets answer in milliseconds, or in a second on a busy machine.
const DEADLINE: Duration = Duration::from_secs(2);

#[async_trait]
impl TlsServer for LinuxHost {
    async fn served_certificate(&self, server: SocketAddr) -> Option<String> {
        let certificate = time::timeout(DEADLINE, certificate(server)).await.ok()??;
        Some(pem_of(&certificate))
    }
}

/// Returns the certificate of a server as DER. The connection ends after the handshake.
async fn certificate(server: SocketAddr) -> Option<CertificateDer<'static>> {
    let config = unverified_config().ok()?;
    let tcp = TcpStream::connect(server).await.ok()?;
    let name = ServerName::IpAddress(server.ip().into());
    let stream = TlsConnector::from(Arc::new(config)).connect(name, tcp).await.ok()?;
    let (_, connection) = stream.get_ref();
    connection.peer_certificates()?.first().map(|certificate| certificate.clone().into_owned())
}

/// Returns a configuration that accepts every server, for connections that carry no secret.
pub(super) fn unverified_config() -> Result<ClientConfig, HostError> {
    let provider = Arc::new(tls::provider_for_probes());
    let verifier = Arc::new(AnyCertificate(Arc::clone(&provider)));
    let versions = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| tls::unusable("provider", &error))?;
    Ok(versions.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Accepts every certificate, such as an expired one.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
