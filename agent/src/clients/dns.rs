//! Resolves a name at one DNS server over UDP.

use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use tokio::net::UdpSocket;

use crate::host::linux::LinuxHost;
use crate::host::{Dns, HostError, Result};

/// The cluster's DNS answers in milliseconds, and callers retry.
const DEADLINE: Duration = Duration::from_secs(1);
/// The largest datagram without EDNS. A truncated answer still has the number of addresses.
const LARGEST: usize = 512;
const TYPE_A: u16 = 1;
const TYPE_AAAA: u16 = 28;
const CLASS_IN: u16 = 1;

#[async_trait]
impl Dns for LinuxHost {
    /// Counts the addresses of the family that the server itself has.
    async fn resolve(&self, name: &str, server: SocketAddr) -> Result<usize> {
        query(name, server, answers).await
    }

    async fn response_code(&self, name: &str, server: SocketAddr) -> Result<u8> {
        query(name, server, |message| Some(message.get(3)? & 0x0f)).await
    }
}

/// Returns what `read` finds in the response to one query.
async fn query<T>(name: &str, server: SocketAddr, read: fn(&[u8]) -> Option<T>) -> Result<T> {
    let service = format!("the DNS server at {server}");
    let kind = if server.is_ipv4() { TYPE_A } else { TYPE_AAAA };
    let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let ask = async {
        let socket = UdpSocket::bind(any).await?;
        socket.connect(server).await?;
        // The socket is connected and has a random port, so the ID does not matter.
        socket.send(&question(name, kind)).await?;
        let mut answer = [0; LARGEST];
        let length = socket.recv(&mut answer).await?;
        Ok::<_, std::io::Error>(answer.iter().copied().take(length).collect::<Vec<u8>>())
    };
    let answer = tokio::time::timeout(DEADLINE, ask).await;
    let answer = answer.map_err(|late| HostError::unreachable(&service, late))?;
    let answer = answer.map_err(|error| HostError::unreachable(&service, error))?;
    read(&answer).ok_or_else(|| HostError::unreachable(&service, "the answer is not a DNS message"))
}

fn question(name: &str, kind: u16) -> Vec<u8> {
    // ID, recursion desired, one question, no other records.
    let mut message = vec![0x71, 0x75, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.').filter(|label| !label.is_empty()) {
        // The server rejects labels of more than 63 bytes.
        message.push(u8::try_from(label.len()).unwrap_or(u8::MAX));
        message.extend(label.bytes());
    }
    message.push(0);
    message.extend(kind.to_be_bytes());
    message.extend(CLASS_IN.to_be_bytes());
    message
}

/// Returns the number of answers in the header of a message; `None` if it has no header.
fn answers(message: &[u8]) -> Option<usize> {
    let header = message.first_chunk::<12>()?;
    let [_, _, _, _, _, _, high, low, ..] = *header;
    Some(u16::from_be_bytes([high, low]).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the answer to a question for `a.b`: a pointer to the name, and 10.0.0.1.
    fn answered() -> Vec<u8> {
        let mut message = question("a.b", TYPE_A);
        message[7] = 1;
        message.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4, 10, 0, 0, 1]);
        message
    }

    #[test]
    fn answers_are_counted() {
        assert_eq!(answers(&answered()), Some(1));
        assert_eq!(answers(&question("a.b", TYPE_A)), Some(0));
        assert_eq!(answers(&answered()[..11]), None, "the header is incomplete");
    }

    #[tokio::test]
    async fn a_server_is_asked_over_udp() {
        let host = LinuxHost::new();
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap();
        let serve = async {
            let mut asked = [0; 512];
            let (length, from) = server.recv_from(&mut asked).await.unwrap();
            assert_eq!(asked[..length], question("a.b", TYPE_A));
            server.send_to(&answered(), from).await.unwrap();
        };
        let (found, ()) = tokio::join!(host.resolve("a.b.", address), serve);
        assert_eq!(found.unwrap(), 1);
    }
}
