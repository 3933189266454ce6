//! Tests TCP ports, and reads from local servers without TLS.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::diagnosis::PortState;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::host::linux::LinuxHost;
use crate::host::{HostError, Result, Tcp};

/// The kernel repeats a lost first packet after one second.
const DEADLINE: Duration = Duration::from_secs(2);
/// Bytes. The metrics of etcd have a tenth of this.
const LARGEST_RESPONSE: u64 = 4 << 20;

#[async_trait]
impl Tcp for LinuxHost {
    async fn port_state(&self, server: SocketAddr) -> PortState {
        match timeout(DEADLINE, TcpStream::connect(server)).await {
            Ok(Ok(_)) => PortState::Open,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => PortState::Refused,
            Ok(Err(_)) | Err(_) => PortState::Unreachable,
        }
    }

    /// Uses HTTP/1.0, whose response has no chunks and ends with the connection.
    async fn http_get(&self, server: SocketAddr, path: &str) -> Result<String> {
        let service = format!("http://{server}{path}");
        let ask = async {
            let mut stream = TcpStream::connect(server).await?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
            let mut response = String::new();
            stream.take(LARGEST_RESPONSE).read_to_string(&mut response).await?;
            Ok::<_, std::io::Error>(response)
        };
        let response = timeout(DEADLINE, ask).await;
        let response = response.map_err(|late| HostError::unreachable(&service, late))?;
        let response = response.map_err(|error| HostError::unreachable(&service, error))?;
        let body = response.split_once("\r\n\r\n").map(|(_, body)| body.to_owned());
        body.ok_or_else(|| HostError::unreachable(&service, "the response is not HTTP"))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn closed_port_is_refused() {
        let (host, listener) = (LinuxHost::new(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let open = listener.local_addr().unwrap();
        assert_eq!(host.port_state(open).await, PortState::Open);
        // No server can have this port.
        assert_eq!(host.port_state(SocketAddr::new(open.ip(), 0)).await, PortState::Refused);
    }
}
