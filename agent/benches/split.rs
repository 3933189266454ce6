//! Measures the executor's socket and the signatures of commands: a check and a claim, each by a
//! worker of the same process and by one behind the socket, on a thread and a runtime of its own.
//! Fails above the limits.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::StreamExt as _;
use quorate_agent::executor::operators::fake;
use quorate_agent::goal;
use quorate_agent::host::fake::FakeHost;
use quorate_agent::host::linux::socket::Admission;
use quorate_agent::socket::caller::Caller;
use quorate_agent::socket::{Call, Execute, OverSocket, Reply, Request, listen};
use quorate_proto::goal::HostGoal;
use quorate_proto::wire::Command;
use quorate_proto::{Goal, RunId, Term};
use quorate_trust::{Role, Roots, SiteId};
use tokio::net::UnixListener;
use tokio::runtime::{Builder, Runtime};

/// What the socket may add to a call.
const SOCKET_LIMIT: Duration = Duration::from_millis(1);
/// What the signature may add to a call.
const SIGNATURE_LIMIT: Duration = Duration::from_micros(500);
const CALLS: usize = 2000;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Outcome<ExitCode> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("executor.sock");
    let socket = std::os::unix::net::UnixListener::bind(&path)?;
    socket.set_nonblocking(true)?;
    let roots = Arc::new(Roots::create(SiteId::random(), SystemTime::now())?);
    let (behind, of_executor) = (runtime()?, Arc::clone(&roots));
    std::thread::spawn(move || behind.block_on(executor(socket, &of_executor)));

    let ours = runtime()?;
    let near: Arc<dyn Execute> = ours.block_on(local(&roots));
    let far: Arc<dyn Execute> = Arc::new(OverSocket::at(path));
    let check = Call::Check { goals: vec![Goal::Host(HostGoal::SwapOff)] };
    // A claim of the same term changes nothing, so its signature is most of its time.
    let alice = fake::alice(&roots, Role::Operator);
    let term = Term { number: 1, run: RunId("r".to_owned()) };
    let claim = Call::Command(fake::sign(&alice, Command::Claim(term)));
    let (mut in_process, mut split, mut signed) = (Vec::new(), Vec::new(), Vec::new());
    // Alternating, so that other load on the machine affects all of them.
    for _ in 0..CALLS {
        in_process.push(ours.block_on(time(&*near, check.clone()))?);
        split.push(ours.block_on(time(&*far, check.clone()))?);
        signed.push(ours.block_on(time(&*near, claim.clone()))?);
    }
    let (in_process, split, signed) = (median(in_process), median(split), median(signed));
    let more = split.saturating_sub(in_process);
    let text = format!(
        "a check: in process {in_process:?}, split {split:?}, {more:?} more\na signed claim: in \
         process {signed:?}\n"
    );
    std::io::stdout().write_all(text.as_bytes())?;
    let good = more <= SOCKET_LIMIT && signed <= SIGNATURE_LIMIT;
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

async fn local(roots: &Roots) -> Arc<dyn Execute> {
    fake::executor(&Arc::new(FakeHost::bare()), goal::of, roots).await
}

async fn executor(socket: std::os::unix::net::UnixListener, roots: &Roots) -> Option<()> {
    let socket = UnixListener::from_std(socket).ok()?;
    listen(socket, Admission::of_this_process(), local(roots).await).await;
    None
}

/// Returns the time until the only reply to a call.
async fn time(executor: &dyn Execute, call: Call) -> Outcome<Duration> {
    let caller = Caller { operator: "alice".try_into()?, address: "10.0.0.9:40000".parse()? };
    let started = Instant::now();
    match executor.call(Request { caller, call }).next().await.transpose()? {
        Some(Reply::Findings(_) | Reply::Recorded) => Ok(started.elapsed()),
        other => Err(format!("unexpected reply: {other:?}").into()),
    }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}
