//! How a page is reached: on loopback by one person, or over TLS by a team.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use quorate_proto::{Secret, Sha256, in_one_line};
use quorate_trust::Role;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

use super::WebError;
use super::certificate::Source;
use super::links::{FOLDER, Links, Local, Team, link, read_document, write_document};
use crate::listener::Limits;
use crate::site::SiteError;

/// Half of the common limit of 1,024 file descriptors.
const CONNECTIONS: usize = 512;
/// How often the certificate is read again, because another program may renew it.
const RELOAD: Duration = Duration::from_mins(1);
const ANNOUNCEMENT: &str = "page.json";

/// The address, the links and the certificate of a listener.
pub struct Access {
    announcement: Announcement,
    /// The names that requests may have as their host, beside the address of their connection.
    names: Vec<String>,
    port: u16,
    pub(super) links: Links,
    tls: Option<Tls>,
}

struct Tls {
    state: PathBuf,
    source: Source,
    config: ArcSwap<ServerConfig>,
}

/// The settings of a page for a team.
#[derive(Debug, Clone, Default)]
pub struct TeamSettings {
    /// The names by which browsers reach it; links have the first one. If there is none, its
    /// address or the name of this machine.
    pub names: Vec<String>,
    /// The files of its certificate chain and of its key; `None` for a self-signed certificate.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

/// Where a page is served. That of a team is stored, for `quorate operator link`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// Without a path.
    pub url: String,
    /// The digest of its certificate, if that is self-signed.
    pub certificate: Option<Sha256>,
}

impl Announcement {
    pub(super) fn read(state: &Path) -> Result<Self, WebError> {
        let stored = read_document(&state.join(FOLDER).join(ANNOUNCEMENT))?;
        stored.ok_or_else(|| WebError::NeverServed(state.to_owned()))
    }

    pub(super) fn write(&self, state: &Path) -> Result<(), SiteError> {
        write_document(&state.join(FOLDER).join(ANNOUNCEMENT), self)
    }
}

impl Access {
    /// Returns the access for a listener on loopback, whose visitors have this role.
    pub fn local(address: SocketAddr, role: Role) -> Result<Self, WebError> {
        if !address.ip().is_loopback() {
            return Err(WebError::NotLoopback(address));
        }
        Ok(Self {
            announcement: Announcement { url: format!("http://{address}"), certificate: None },
            names: Vec::new(),
            port: address.port(),
            links: Links::Local(Local::new(role)),
            tls: None,
        })
    }

    /// Returns the access for a team, and records its address in the state folder.
    pub fn team(
        state: &Path,
        address: SocketAddr,
        settings: TeamSettings,
    ) -> Result<Self, WebError> {
        let links = Links::Team(Box::new(Team::open(state)?));
        let mut names = Vec::from_iter(settings.names.iter().map(|it| it.to_ascii_lowercase()));
        if names.is_empty() {
            names.push(default_name(address.ip()));
        }
        if let Some(wrong) = names.iter().find(|it| ServerName::try_from(it.as_str()).is_err()) {
            return Err(WebError::Name(wrong.clone()));
        }
        let first = names.first().map_or("", String::as_str);
        let host = if first.contains(':') { format!("[{first}]") } else { first.to_owned() };
        let is_self_signed = settings.certificate.is_none();
        let source = match settings.certificate {
            Some((chain, key)) => Source::Files { chain, key },
            None => {
                let file = state.join(FOLDER).join("certificate.json");
                Source::SelfSigned { file, names: names.clone() }
            }
        };
        let (config, digest) = source.load(SystemTime::now())?;
        let announcement = Announcement {
            url: format!("https://{host}:{}", address.port()),
            certificate: is_self_signed.then_some(digest),
        };
        announcement.write(state)?;
        let tls = Tls { state: state.to_owned(), source, config: ArcSwap::from_pointee(config) };
        Ok(Self { announcement, names, port: address.port(), links, tls: Some(tls) })
    }

    /// Returns where the page is served.
    pub fn announcement(&self) -> &Announcement {
        &self.announcement
    }

    /// Returns a new link to a page on loopback, valid once within an hour; `None` for a team.
    pub fn local_link(&self, now: SystemTime) -> Result<Option<Secret>, SiteError> {
        let Links::Local(local) = &self.links else { return Ok(None) };
        Ok(Some(link(&self.announcement.url, &local.issue(now)?)))
    }

    /// Returns whether a request for this host is meant for the page. Another name that resolves to
    /// this machine would let the scripts of its owner read it. The port is free, for tunnels.
    pub(super) fn is_own_host(&self, host: &str, local: IpAddr) -> bool {
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        let address = host.parse::<IpAddr>().ok();
        let is_loopback = host == "localhost" || address.is_some_and(|it| it.is_loopback());
        address == Some(local) || (is_loopback && local.is_loopback()) || self.names.contains(&host)
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// All ports of a host share their cookies, so each page has a name of its own.
    pub(super) fn cookie_name(&self) -> String {
        let prefix = if self.tls.is_some() { "__Host-" } else { "" };
        format!("{prefix}quorate-{}", self.port)
    }

    pub(super) fn tls(&self) -> Option<&ArcSwap<ServerConfig>> {
        self.tls.as_ref().map(|tls| &tls.config)
    }

    pub(super) fn limits(&self) -> Limits {
        // On loopback all clients have the same address.
        let per_address = if self.tls.is_some() { CONNECTIONS / 4 } else { usize::MAX };
        Limits { total: CONNECTIONS, per_address }
    }

    /// Uses a renewed certificate for new connections. Returns immediately without TLS.
    pub(super) async fn keep_certificate(&self) {
        let Some(Tls { state, source, config }) = &self.tls else { return };
        let mut announced = self.announcement.clone();
        loop {
            tokio::time::sleep(RELOAD).await;
            let reloaded = source.load(SystemTime::now()).and_then(|(new, digest)| {
                config.store(new.into());
                if announced.certificate.as_ref().is_some_and(|former| *former != digest) {
                    announced.certificate = Some(digest);
                    announced.write(state)?;
                }
                Ok(())
            });
            if let Err(error) = reloaded {
                tracing::warn!(
                    "cannot renew the certificate of the dashboard: {}",
                    in_one_line(&error)
                );
            }
        }
    }
}

fn default_name(address: IpAddr) -> String {
    if !address.is_unspecified() {
        return address.to_string();
    }
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.map_or_else(|| "localhost".to_owned(), |name| name.to_ascii_lowercase())
}
