//! Why the page cannot be offered.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use quorate_trust::ScrapeTlsError;

use crate::site::SiteError;

/// Why the page cannot start, or a link cannot be issued.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    #[error(transparent)]
    Site(#[from] SiteError),
    #[error(
        "{0} is not an address on loopback, and this page has no TLS\nhint: forward its port with \
         `ssh -L`, or offer it to a team with `quorate serve --web ADDRESS:PORT`"
    )]
    NotLoopback(SocketAddr),
    #[error(
        "{0:?} is neither a DNS name nor an IP address\nhint: write the name without https:// and \
         without a port"
    )]
    Name(String),
    #[error(
        "the page has never been served from {0}, so its address is unknown\nhint: start `quorate \
         serve --web ADDRESS:PORT` first"
    )]
    NeverServed(PathBuf),
    #[error("cannot read {path}\nhint: check the path, its owner and its mode")]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "cannot use the certificate of the page\nhint: --web-cert needs a chain and --web-key its \
         private key, both as PEM"
    )]
    Tls(#[from] ScrapeTlsError),
    #[error("cannot create a certificate for the page\nhint: provide one with --web-cert")]
    Create(#[from] rcgen::Error),
    #[error("cannot start a thread for the page\nhint: see `ulimit -u` and free memory")]
    Thread(#[source] io::Error),
}
