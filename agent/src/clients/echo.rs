//! A TCP server that returns what it receives, and its client, for the paths between pods.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

/// Most bytes that one connection gets back.
const MOST: u64 = 64 << 10;
const CONNECTION: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);

/// Returns whether the network of this process has an address.
pub(crate) async fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).await.is_ok()
}

pub(crate) struct Server(TcpListener);

impl Server {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        TcpListener::bind(address).await.map(Self)
    }

    /// Serves until it is dropped.
    pub(crate) async fn serve(self) {
        loop {
            let Ok((mut stream, _)) = self.0.accept().await else {
                sleep(PAUSE).await;
                continue;
            };
            tokio::spawn(timeout(CONNECTION, async move {
                let (reader, mut writer) = stream.split();
                tokio::io::copy(&mut reader.take(MOST), &mut writer).await
            }));
        }
    }
}

/// Connects, sends so many bytes, and waits until as many have returned.
pub(crate) async fn exchange(server: SocketAddr, bytes: usize, limit: Duration) -> io::Result<()> {
    let both_ways = async {
        let mut stream = TcpStream::connect(server).await?;
        let mut payload = vec![b'q'; bytes];
        stream.write_all(&payload).await?;
        stream.read_exact(&mut payload).await.map(drop)
    };
    timeout(limit, both_ways).await.unwrap_or_else(|_elapsed| Err(ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_return_only_while_it_serves() {
        let server = Server::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = server.0.local_addr().unwrap();
        let unanswered = exchange(address, 16, PAUSE).await.unwrap_err();
        assert_eq!(unanswered.kind(), ErrorKind::TimedOut);
        let serving = tokio::spawn(server.serve());
        exchange(address, 10_000, CONNECTION).await.unwrap();
        serving.abort();
    }
}
