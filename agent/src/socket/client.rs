//! The front end's end of the socket: one connection for each call.
//!
//! The executor may still work on a call whose caller has disconnected. Therefore a call counts
//! towards its operator's limit until the executor closes the connection.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_trust::{LimitReached, Limiter, OperatorName, Permit};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy, sink};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::call::{Receipt, Request};
use super::{Execute, FrameError, MAX_CALLS, Replies, Reply, frame};
use crate::host::linux::socket;

/// Time for the executor to accept a call, including its start by systemd. Shorter than the timeout
/// of coordinators, so that they receive the cause.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(4);
/// Limit of simultaneous calls of one operator.
pub(super) const MAX_CALLS_OF_OPERATOR: usize = 16;

/// Why a call has no reply, or no further one. An operation that it started may still run.
#[derive(Debug, thiserror::Error)]
pub enum CallFailed {
    #[error(
        "cannot connect to the agent's executor at {0}; on the node, run `systemctl start \
         quorate-executor.socket`"
    )]
    Connect(String, #[source] io::Error),
    #[error(
        "the agent's executor did not accept the call within {} s; on the node, see \
         `systemctl status quorate-executor` and `journalctl -u quorate-executor`",
        ACCEPT_TIMEOUT.as_secs()
    )]
    Timeout,
    #[error(
        "the agent's executor closed the connection: it was restarted, or rejected the call; \
         on the node, see `journalctl -u quorate-executor`"
    )]
    Closed,
    #[error("too many calls to the agent's executor: {0}; wait until some have ended")]
    Limit(#[from] LimitReached),
    #[error("the connection to the agent's executor broke; see `journalctl -u quorate-executor`")]
    Frame(#[from] FrameError),
}

/// An executor in another process.
#[derive(Debug)]
pub struct OverSocket {
    path: PathBuf,
    limiter: Arc<Limiter<OperatorName>>,
}

impl OverSocket {
    /// Returns the executor with this socket, without connecting.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), limiter: Limiter::new(MAX_CALLS, MAX_CALLS_OF_OPERATOR) }
    }
}

impl Execute for OverSocket {
    fn call(&self, request: Request) -> Replies {
        let (path, limiter) = (self.path.clone(), Arc::clone(&self.limiter));
        let started = async move {
            match limiter.acquire(request.caller.operator.clone()) {
                Ok(permit) => {
                    let (sender, replies) = mpsc::channel(1);
                    tokio::spawn(forward(path, request, sender, permit));
                    ReceiverStream::new(replies).boxed()
                }
                Err(limit) => stream::iter([Err(limit.into())]).boxed(),
            }
        };
        stream::once(started).flatten().boxed()
    }
}

/// Forwards the replies to one call, and returns when the executor has closed the connection.
async fn forward(
    path: PathBuf,
    request: Request,
    sender: mpsc::Sender<Result<Reply, CallFailed>>,
    _permit: Permit<OperatorName>,
) {
    let connected = timeout(ACCEPT_TIMEOUT, connect(path, &request)).await;
    let mut connection = match connected.unwrap_or(Err(CallFailed::Timeout)) {
        Ok(connection) => connection,
        Err(failed) => return sender.send(Err(failed)).await.unwrap_or_default(),
    };
    loop {
        let reply = tokio::select! {
            biased;
            () = sender.closed() => break,
            reply = frame::read::<Reply>(&mut connection) => reply,
        };
        let reply = match reply {
            Ok(reply) => reply.ok_or(CallFailed::Closed),
            Err(error) => Err(error.into()),
        };
        let last = reply.as_ref().map_or(true, Reply::is_last);
        if sender.send(reply).await.is_err() || last {
            break;
        }
    }
    connection.shutdown().await.ok();
    copy(&mut connection, &mut sink()).await.ok();
}

/// Sends the request, and waits until the executor accepts it.
async fn connect(
    path: PathBuf,
    request: &Request,
) -> Result<impl AsyncRead + AsyncWrite + Unpin + Send + use<>, CallFailed> {
    let connected = socket::connect(&path).await;
    let mut connection =
        connected.map_err(|error| CallFailed::Connect(path.display().to_string(), error))?;
    let sent = match frame::write(&mut connection, request).await {
        Err(error @ FrameError::Io(_)) => Err(error),
        // Nothing was sent, so there will be no receipt.
        written => Ok(written?),
    };
    match frame::read(&mut connection).await {
        Ok(Some(Receipt::Accepted)) => {}
        // An executor that rejects the caller closes the connection immediately, so sending may
        // fail.
        Ok(None) => return Err(CallFailed::Closed),
        Err(FrameError::Io(error)) if error.kind() == io::ErrorKind::ConnectionReset => {
            return Err(CallFailed::Closed);
        }
        Err(error) => return Err(error.into()),
    }
    sent?;
    Ok(connection)
}
