//! Jump hosts, which carry logins and the connections to agents.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::Stdio;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate_trust::{Connecting, Route, Transport, Tunnel};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::process::Child;

use super::{Login, Questions, SshError};
use crate::spec::NodeSpec;

/// One login for each jump host and key, made when it is first used.
#[derive(Debug, Default)]
pub(crate) struct JumpHosts(HashMap<(String, Option<PathBuf>), Arc<Login>>);

impl JumpHosts {
    /// Returns the way to the agent of a node.
    pub(crate) fn route(&mut self, node: &NodeSpec) -> Route {
        Route { address: node.agent(), tunnel: self.of(node).map(|it| -> Arc<dyn Tunnel> { it }) }
    }

    pub(super) fn login(&mut self, node: &NodeSpec) -> Arc<Login> {
        Arc::new(Login::of_node(node, self.of(node)))
    }

    fn of(&mut self, node: &NodeSpec) -> Option<Arc<Login>> {
        let (hops, key) = (node.ssh.proxy_jump.as_ref()?, &node.ssh.identity_file);
        let login = || Arc::new(Login::of_jump_host(hops, key.as_deref()));
        Some(Arc::clone(self.0.entry((hops.clone(), key.clone())).or_insert_with(login)))
    }
}

impl Tunnel for Login {
    fn connect(&self, address: SocketAddr) -> Connecting<'_> {
        // The hints are about flags of the commands that install agents.
        let failed = |error: SshError| {
            io::Error::other(error.to_string().lines().next().unwrap_or_default().to_owned())
        };
        Box::pin(async move {
            self.open(Questions::None).await.map_err(failed)?;
            let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
            let theirs = OwnedFd::from(theirs);
            let mut command = self.command(&["-W", &address.to_string()]).map_err(failed)?;
            command.stdin(theirs.try_clone()?).stdout(theirs).stderr(Stdio::null());
            ours.set_nonblocking(true)?;
            let forwarded: Box<dyn Transport> = Box::new(Forwarded {
                socket: UnixStream::from_std(ours)?,
                unanswered: Some(format!("{} cannot connect to it", self.host)),
                _ssh: command.spawn()?,
            });
            Ok(forwarded)
        })
    }
}

/// The standard input and output of `ssh -W`.
#[derive(Debug)]
struct Forwarded {
    socket: UnixStream,
    /// The error of an end before the first byte: ssh reports a failed connection only so.
    unanswered: Option<String>,
    _ssh: Child,
}

impl Forwarded {
    fn explained(&self, error: io::Error) -> io::Error {
        self.unanswered.clone().map_or(error, io::Error::other)
    }
}

impl AsyncRead for Forwarded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.socket).poll_read(context, buffer));
        if buffer.filled().len() > filled {
            self.unanswered = None;
        }
        Poll::Ready(self.unanswered.clone().map_or(read, |why| Err(io::Error::other(why))))
    }
}

impl AsyncWrite for Forwarded {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes).map_err(|it| self.explained(it))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
