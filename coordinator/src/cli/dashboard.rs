//! `quorate dashboard`: serves the page on loopback. Also the flags of `quorate serve` that offer it
//! to a team.

use std::fs::{self, OpenOptions};
use std::io::{self, IsTerminal as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::SystemTime;

use quorate_proto::Secret;
use quorate_trust::Role;
use serde_json::json;
use tokio::net::TcpListener;
use uuid::Uuid;

use super::serve::listen_at;
use super::{CliError, ClusterArgs, Exit, SiteArgs};
use crate::ui::{self, Console};
use crate::web::{Access, Announcement, Dashboard, ReadSpec, TeamSettings, WebError};
use crate::workflow::{Applied, Session};

const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7448);

/// Show the cluster, its nodes, its runs and its plan in a browser, until Ctrl-C
///
/// The dashboard is read-only, and works while the Kubernetes API is down. It listens on loopback,
/// and needs a one-time link; Enter prints another link. For a team see `quorate serve --web`.
#[derive(Debug, clap::Args)]
pub(super) struct DashboardArgs {
    /// Listen on this loopback address; port 0 selects a free one
    #[arg(long, value_name = "ADDRESS:PORT", default_value_t = LOOPBACK)]
    listen: SocketAddr,
    /// Only print the link, and do not open a browser
    #[arg(long)]
    no_open: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The flags that offer the page to a team.
#[derive(Debug, Default, clap::Args)]
pub(super) struct WebArgs {
    /// Serve the read-only dashboard at this address over TLS, such as 0.0.0.0:7448
    ///
    /// People open it with links from `quorate operator link`. Without a cluster.yaml it uses the
    /// specification that was last applied.
    #[arg(long, value_name = "ADDRESS:PORT")]
    web: Option<SocketAddr>,
    /// Accept this host name from browsers; links have the first one
    ///
    /// Default: the address of --web or, for all addresses, the name of this machine.
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "web")]
    web_name: Vec<String>,
    /// Serve this PEM certificate chain instead of a self-signed one; it is reloaded every minute
    #[arg(long, value_name = "FILE", requires_all = ["web", "web_key"])]
    web_cert: Option<PathBuf>,
    /// Read the private key of --web-cert from this file
    #[arg(long, value_name = "FILE", requires = "web_cert")]
    web_key: Option<PathBuf>,
}

impl From<WebError> for CliError {
    fn from(error: WebError) -> Self {
        if let WebError::Site(error) = error {
            return error.into();
        }
        let is_usage = matches!(error, WebError::NotLoopback(_) | WebError::Name(_));
        Self::new(if is_usage { Exit::Usage } else { Exit::Failed }, &error)
    }
}

/// Returns the listener, and its address with the selected port.
fn bind(address: SocketAddr, flag: &str) -> Result<(TcpListener, SocketAddr), CliError> {
    let listener = listen_at(address, flag)?;
    let bound = listener.local_addr().map_err(|error| CliError::new(Exit::Failed, &error))?;
    Ok((listener, bound))
}

fn reader(file: &Path) -> ReadSpec {
    let file = file.to_owned();
    Box::new(move || crate::spec::load(&file).ok())
}

impl DashboardArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        if !self.listen.ip().is_loopback() {
            return Err(WebError::NotLoopback(self.listen).into());
        }
        let (session, output) = (self.cluster.open()?, &self.cluster.output);
        let role = Role::ALL.into_iter().rfind(|role| session.require_role(*role).is_ok());
        let (listener, address) = bind(self.listen, "--listen")?;
        let access = Arc::new(Access::local(address, role.unwrap_or(Role::Viewer))?);
        let dashboard = Dashboard::with_hints(
            session,
            reader(&self.cluster.file),
            self.cluster.paths(),
            output.hints.clone(),
        )?;
        let link = print_link(&access, output)?;
        let is_attended = io::stdin().is_terminal() && io::stdout().is_terminal();
        let _redirect = link.filter(|_| is_attended && !self.no_open).and_then(|it| open(&it));
        if is_attended {
            ui::print_error("Enter prints another link, and Ctrl-C ends the dashboard.\n");
            let (access, output) = (Arc::clone(&access), output.clone());
            std::thread::spawn(move || {
                for _line in io::stdin().lines().map_while(Result::ok) {
                    if let Err(error) = print_link(&access, &output) {
                        error.print(&output);
                    }
                }
            });
        }
        tokio::select! {
            () = Box::pin(dashboard.serve(listener, access)) => {}
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        Ok(Exit::Success)
    }
}

fn print_link(access: &Access, output: &Console) -> Result<Option<Secret>, CliError> {
    let link = access.local_link(SystemTime::now())?;
    if let Some(link) = link.as_ref().map(Secret::expose) {
        let value = json!({ "url": access.announcement().url, "link": link });
        output
            .print_result(&value, || format!("open this link, once and within an hour: {link}\n"));
    }
    Ok(link)
}

/// A private file that leads to a link. It is removed when this is dropped.
struct Redirect(PathBuf);

impl Drop for Redirect {
    fn drop(&mut self) {
        fs::remove_file(&self.0).ok();
    }
}

/// Starts the browser of a desktop, if there is one. Other users can read the arguments of a
/// program, so it gets a file instead of the link.
fn open(link: &Secret) -> Option<Redirect> {
    let is_set = |name| std::env::var_os(name).is_some();
    let program = if cfg!(target_os = "macos") {
        (!is_set("SSH_CONNECTION")).then_some("open")?
    } else {
        (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then_some("xdg-open")?
    };
    let path = std::env::temp_dir().join(format!("quorate-{}.html", Uuid::new_v4()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).ok()?;
    let redirect = Redirect(path);
    let link = link.expose();
    writeln!(file, "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url={link}\">").ok()?;
    let mut opener = tokio::process::Command::new(program);
    opener.arg(&redirect.0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C must not end the browser.
    opener.process_group(0).spawn().ok()?;
    Some(redirect)
}

/// Opens the selected cluster or else, as the service does, the only one that was applied.
fn open_for_team(site: &SiteArgs) -> Result<(Session, ReadSpec), CliError> {
    if site.chosen_file().is_some() || site.file.exists() {
        return Ok((site.open()?, reader(&site.file)));
    }
    let (state, clusters) = (site.state.clone(), Applied::clusters(&site.state)?);
    let applied = match clusters.as_slice() {
        [only] => Applied::read(&state, only)?,
        _ => None,
    };
    let Some(applied) = applied else {
        let count = crate::spec::plural(clusters.len(), "applied cluster");
        return Err(CliError::message(Exit::Usage, "--web needs the specification of one cluster")
            .because(format!("there is no cluster.yaml, and {} has {count}", state.display()))
            .hint("select one with --file"));
    };
    let session = Session::open(applied.load()?, site.paths())?;
    let cluster = session.loaded.spec.name.clone();
    Ok((session, Box::new(move || Applied::read(&state, &cluster).ok()??.load().ok())))
}

impl WebArgs {
    /// Listens if `--web` is given, prints the address, and serves the page in the background.
    pub(super) fn serve(&self, site: &SiteArgs) -> Result<(), CliError> {
        let Some(address) = self.web else { return Ok(()) };
        let (session, read) = open_for_team(site)?;
        let (listener, address) = bind(address, "--web")?;
        let certificate = self.web_cert.clone().zip(self.web_key.clone());
        let settings = TeamSettings { names: self.web_name.clone(), certificate };
        let access = Arc::new(Access::team(&site.state, address, settings)?);
        let dashboard =
            Dashboard::with_hints(session, read, site.paths(), site.output.hints.clone())?;
        let Announcement { url, certificate } = access.announcement();
        site.output.print_result(&json!({ "web": url, "certificate_sha256": certificate }), || {
            format!(
                "serving the dashboard at {url}; `quorate operator link NAME` prints a link to it\n"
            )
        });
        tokio::spawn(async move { Box::pin(dashboard.serve(listener, access)).await });
        Ok(())
    }
}
