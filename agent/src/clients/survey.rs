//! The sockets of a survey. They need no privileges, and belong to the front end, because the
//! executor listens on no network.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use quorate_proto::diagnosis::{Connection, PathMtu, Port, Protocol, SurveyReply, SurveyStep};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The ports close by themselves if the coordinator does not return.
const LIFETIME: Duration = Duration::from_secs(30);
/// The kernel repeats a lost first packet after one second.
const CONNECT: Duration = Duration::from_secs(2);
/// Within this time the kernel sends a segment three times.
const REACTION: Duration = Duration::from_secs(1);
/// Longest search for an MTU.
const SEARCH: Duration = Duration::from_secs(12);
/// A segment that fits every path.
const SMALL: u32 = 536;
/// Sizes that a search tries simultaneously.
const SIZES: u32 = 10;
/// Connections that a port serves simultaneously.
const CONNECTIONS: usize = 1_024;
const DATAGRAMS: usize = 4;
const BETWEEN_DATAGRAMS: Duration = Duration::from_millis(100);

/// Open ports. They close when it is dropped.
pub(crate) struct Listeners {
    pub(crate) id: u64,
    end: Instant,
    tasks: JoinSet<()>,
    reply: Arc<Mutex<SurveyReply>>,
}

impl Listeners {
    /// Opens those of the ports that this process can have.
    pub(crate) async fn open(id: u64, ports: BTreeSet<Port>) -> Self {
        let end = Instant::now() + LIFETIME;
        let mut all = Self { id, end, tasks: JoinSet::new(), reply: Arc::default() };
        for port in ports {
            let opened = match port.protocol {
                Protocol::Tcp => listen(port.at).map(|it| all.spawn(answer(it))),
                Protocol::Udp => {
                    let reply = Arc::clone(&all.reply);
                    UdpSocket::bind(port.at).await.map(|it| all.spawn(record(it, id, reply)))
                }
            };
            let mut reply = all.reply.lock().await;
            match opened {
                Ok(()) => reply.held.extend([port]),
                Err(error) if error.kind() == ErrorKind::AddrInUse => reply.taken.extend([port]),
                Err(error) => tracing::info!(at = %port.at, %error, "the survey cannot listen"),
            }
        }
        all
    }

    fn spawn(&mut self, serve: impl Future<Output = ()> + Send + 'static) {
        let limited = timeout_at(self.end, serve);
        self.tasks.spawn(async { limited.await.unwrap_or_default() });
    }

    pub(crate) fn is_open(&self) -> bool {
        Instant::now() < self.end
    }

    /// Returns when all ports are free again; `None` if their time was over before.
    pub(crate) async fn close(mut self) -> Option<SurveyReply> {
        self.tasks.shutdown().await;
        let reply = self.reply.lock().await.clone();
        self.is_open().then_some(reply)
    }
}

fn socket_for(address: SocketAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

fn listen(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket_for(at)?;
    socket.set_reuseaddr(true)?;
    // A connection in TIME_WAIT would keep the port from servers without SO_REUSEADDR.
    SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
    socket.bind(at)?;
    socket.listen(4_096)
}

/// Ends each connection when its first byte arrives, as a TLS server does for zeros.
async fn answer(listener: TcpListener) {
    let accepted = stream::poll_fn(|context| listener.poll_accept(context).map(Some));
    let serve = |accepted: io::Result<(TcpStream, SocketAddr)>| async {
        match accepted {
            // The limit is longer than that of the client, which would take the end for a reaction.
            Ok((mut stream, _)) => drop(timeout(REACTION * 3, stream.read_u8()).await),
            Err(_) => sleep(REACTION).await,
        }
    };
    accepted.for_each_concurrent(CONNECTIONS, serve).await;
}

/// Sends no answers: VXLAN has none, so a firewall need not let them pass.
async fn record(socket: UdpSocket, id: u64, reply: Arc<Mutex<SurveyReply>>) {
    let mut buffer = [0; 64];
    while let Ok(bytes) = socket.recv(&mut buffer).await {
        let text = String::from_utf8_lossy(buffer.get(..bytes).unwrap_or_default());
        let number = text.strip_prefix(&format!("{id} ")).and_then(|it| it.parse::<usize>().ok());
        reply.lock().await.arrived.extend(number.filter(|it| *it < SurveyStep::MOST_ATTEMPTS));
    }
}

/// Makes all attempts simultaneously, and returns the results of those with TCP.
pub(crate) async fn send(id: u64, attempts: Vec<(usize, Port)>) -> io::Result<SurveyReply> {
    let targets = BTreeMap::from_iter(attempts.iter().map(|(_, port)| (port.at.ip(), port.at)));
    let sources = targets.into_iter().filter_map(|(ip, at)| Some((ip, source(at).ok()?))).collect();
    let all = attempts.into_iter().map(|(number, Port { protocol, at })| async move {
        match protocol {
            Protocol::Tcp => connection(at).await.map(|it| Some((number, it))),
            Protocol::Udp => datagrams(at, &format!("{id} {number}")).await.map(|()| None),
        }
    });
    let results = join_all(all).await.into_iter().filter_map(Result::transpose);
    let connections = results.collect::<Result<_, _>>()?;
    Ok(SurveyReply { connections, sources, ..SurveyReply::default() })
}

fn any_for(to: SocketAddr) -> (IpAddr, u16) {
    (if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }, 0)
}

/// Returns the address that the routes select for a target. No packet is sent.
fn source(to: SocketAddr) -> io::Result<IpAddr> {
    let socket = std::net::UdpSocket::bind(any_for(to))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

async fn datagrams(to: SocketAddr, text: &str) -> io::Result<()> {
    let socket = UdpSocket::bind(any_for(to)).await?;
    for _ in 0..DATAGRAMS {
        // An error, as from the firewall of this machine, shows as a missing datagram.
        socket.send_to(text.as_bytes(), to).await.ok();
        sleep(BETWEEN_DATAGRAMS).await;
    }
    Ok(())
}

async fn connection(to: SocketAddr) -> io::Result<Connection> {
    let socket = socket_for(to)?;
    SockRef::from(&socket).set_tcp_mss(SMALL)?;
    Ok(match timeout(CONNECT, socket.connect(to)).await {
        Ok(Ok(stream)) => Connection::Open(timeout(SEARCH, mtu(to, stream)).await.ok().flatten()),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Connection::Refused,
        Ok(Err(_)) => Connection::Rejected,
        Err(_) => Connection::TimedOut,
    })
}

/// Measures with TCP, which forbids fragments, needs no further port in a firewall, and also works
/// with the servers of a running cluster. `small` is limited to segments of [`SMALL`].
async fn mtu(to: SocketAddr, small: TcpStream) -> Option<PathMtu> {
    // The kernel subtracts the options of TCP, such as timestamps, from the requested size.
    let mut passes = segment(small, SMALL).await?.ok()?;
    let headers = SMALL.saturating_sub(passes) + if to.is_ipv4() { 40 } else { 60 };
    let attempt = |bytes| async move {
        segment(timeout(CONNECT, TcpStream::connect(to)).await.ok()?.ok()?, bytes).await
    };
    let full = match attempt(u32::MAX).await? {
        Ok(bytes) => return Some(PathMtu { bytes: bytes + headers, loses_larger: false }),
        Err(bytes) => bytes,
    };
    // The full size is tried again, because the server may only have been slow.
    let mut most = full;
    while passes < most {
        let step = (most - passes).div_ceil(SIZES);
        let sizes = (0..SIZES).map(|at| most.saturating_sub(at * step)).filter(|it| *it > passes);
        let results = join_all(sizes.map(attempt)).await.into_iter().collect::<Option<Vec<_>>>()?;
        passes = results.iter().filter_map(|it| it.ok()).fold(passes, u32::max);
        let lost = results.iter().filter_map(|it| it.err()).filter(|it| *it > passes).min();
        most = lost.map_or(passes, |lost| lost - 1);
    }
    Some(PathMtu { bytes: passes + headers, loses_larger: passes < full })
}

/// Sends one segment of at most this size. Returns its size, as an error if the server does not
/// react. Several segments could pass a virtual switch as one packet, whatever its MTU.
async fn segment(mut stream: TcpStream, most: u32) -> Option<Result<u32, u32>> {
    let bytes = SockRef::from(&stream).tcp_mss().ok()?.min(most);
    stream.write_all(&vec![0; bytes.try_into().ok()?]).await.ok()?;
    if timeout(REACTION, stream.read_u8()).await.is_err() {
        // The kernel would repeat the segment for minutes.
        SockRef::from(&stream).set_linger(Some(Duration::ZERO)).ok()?;
        return Some(Err(bytes));
    }
    // A router may have reported a smaller MTU meanwhile.
    Some(Ok(SockRef::from(&stream).tcp_mss().ok()?.min(bytes)))
}

/// Runs the calling test in a process of its own, unless this is that process. Returns whether the
/// test has passed there.
///
/// A test needs this to see a port close. If another test starts a program, the child keeps all
/// sockets of the process open between fork and exec.
#[cfg(test)]
pub(crate) fn has_passed_in_own_process() -> bool {
    const MARKER: &str = "QUORATE_TEST_IN_OWN_PROCESS";
    if std::env::var_os(MARKER).is_some() {
        return false;
    }
    let test = std::thread::current();
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", test.name().unwrap()]).env(MARKER, "1");
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn search_finds_the_largest_packet() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        SockRef::from(&listener).set_tcp_mss(1_460).unwrap();
        let serve = async {
            let mut ignored = Vec::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                if stream.read(&mut [0; 2_000]).await.unwrap() > 1_248 {
                    ignored.push(stream);
                }
            }
        };
        let found = tokio::select! {
            found = connection(listener.local_addr().unwrap()) => found.unwrap(),
            never = serve => never,
        };
        // With and without timestamps.
        let expected = [1_300, 1_288].map(|bytes| Some(PathMtu { bytes, loses_larger: true }));
        assert!(expected.map(Connection::Open).contains(&found), "{found:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn ports_close_without_the_coordinator() {
        if has_passed_in_own_process() {
            return;
        }
        let at = TcpListener::bind("127.0.53.1:0").await.unwrap().local_addr().unwrap();
        let listeners = Listeners::open(1, [Port { protocol: Protocol::Tcp, at }].into()).await;
        TcpListener::bind(at).await.unwrap_err();
        sleep(LIFETIME + REACTION).await;
        TcpListener::bind(at).await.unwrap();
        assert_eq!(listeners.close().await, None);
    }

    #[tokio::test]
    async fn source_is_that_of_the_route() {
        let at = TcpListener::bind("127.0.53.2:0").await.unwrap().local_addr().unwrap();
        let reply = send(1, vec![(0, Port { protocol: Protocol::Tcp, at })]).await.unwrap();
        assert_eq!(reply.sources, [(at.ip(), Ipv4Addr::LOCALHOST.into())].into());
    }
}
