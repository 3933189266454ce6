//! Why the page cannot be offered.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use quorate_proto::{Diagnose, Diagnostic};
use quorate_trust::ScrapeTlsError;

use crate::site::SiteError;

/// Why the page cannot start, or a link cannot be issued.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum WebError {
    #[error(transparent)]
    Site(#[from] SiteError),
    NotLoopback(SocketAddr),
    Name(String),
    NeverServed(PathBuf),
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    Tls(#[from] ScrapeTlsError),
    Create(#[from] rcgen::Error),
    Thread(#[source] io::Error),
}

impl Diagnose for WebError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Site(error) => error.diagnostic(),
            Self::NotLoopback(address) => Diagnostic::new(
                "dashboard-not-loopback",
                format!("{address} is not an address on loopback, and this dashboard has no TLS"),
            )
            .hint(
                "forward its port with `ssh -L`, or offer it to a team with `quorate serve --web \
                 ADDRESS:PORT`",
            ),
            Self::Name(name) => Diagnostic::new(
                "dashboard-name",
                format!("{name:?} is neither a DNS name nor an IP address"),
            )
            .hint("write the name without https:// and without a port"),
            Self::NeverServed(path) => {
                let path = path.display();
                Diagnostic::new(
                    "dashboard-never-served",
                    format!(
                        "the dashboard has never been served from {path}, so its address is unknown"
                    ),
                )
                .hint("start `quorate serve --web ADDRESS:PORT` first")
            }
            Self::Read { path, .. } => {
                let path = path.display();
                Diagnostic::new("dashboard-read", format!("cannot read {path}"))
                    .hint("check the path, its owner and its mode")
            }
            Self::Tls(_) => {
                Diagnostic::new("dashboard-tls", "cannot use the certificate of the dashboard")
                    .hint("--web-cert needs a chain and --web-key its private key, both as PEM")
            }
            Self::Create(_) => {
                Diagnostic::new("dashboard-create", "cannot create a certificate for the dashboard")
                    .hint("provide one with --web-cert")
            }
            Self::Thread(_) => {
                Diagnostic::new("dashboard-thread", "cannot start a thread for the dashboard")
                    .hint("see `ulimit -u` and free memory")
            }
        }
    }
}
