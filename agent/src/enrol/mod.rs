//! Enrolment: the node creates a key and exchanges an enrolment token for a certificate.
//!
//! The key is written before the token is used. After an interruption, the same command with the
//! same token continues with the same key. If the claim needs approval, the command shows a code
//! that a person compares.

pub mod identity;
pub mod token_file;
pub mod trusted;
pub mod unclaimed;

#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_proto::{Machine, NodeName, in_one_line};
use quorate_trust::enrol::enrol_client::EnrolClient;
use quorate_trust::{
    EnrolCode, EnrolToken, GrantedIdentity, NodeKey, SiteId, TokenError, TrustError, Who,
    enrol_channel, prove,
};
use tonic::{Code, Status};

use crate::enrol::identity::{NodeIdentity, NodeIdentityError, path, read};
use crate::enrol::trusted::TrustedError;
use crate::host::linux::user::UserError;
use crate::host::{Host, HostError};

/// Exists while the node waits for approval.
const CODE_FILE: &str = "/run/quorate-agent/enrol-code";
/// The coordinator answers within milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two reminders that approval is pending.
const REMINDER_INTERVAL_MS: u64 = 5 * 60 * 1000;
/// Limits of the interval that the coordinator may ask for.
const RETRY_INTERVAL: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(60);

/// The reason why the node did not enrol.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    #[error(
        "this node is enrolled as {node} of a site, and an enrolled node does not enrol again; to \
         give it another identity, run `quorate-agent reset --identity` as root first"
    )]
    Enrolled { node: NodeName },
    #[error("{path} does not exist; write the token to it, readable only by root")]
    NoToken { path: String },
    #[error("cannot take the enrolment token")]
    TokenFile(#[source] HostError),
    #[error("cannot read the enrolment token")]
    Token(#[from] TokenError),
    #[error(
        "the address of the coordinator is missing; set it with --coordinator ADDRESS:PORT, or in \
         enrol.coordinators of the settings"
    )]
    NoCoordinator,
    #[error("cannot listen at {address}; choose another address with --listen")]
    Listen {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("cannot serve the coordinator's claim")]
    Serve(#[source] tonic::transport::Error),
    #[error("cannot prepare the claim")]
    Prepare(#[source] TrustError),
    #[error(
        "cannot reach the coordinator; check that `quorate serve` is running there and that the \
         clocks agree"
    )]
    Reach(#[source] TrustError),
    #[error("the coordinator rejected the claim: {0}")]
    Refused(String),
    #[error("the coordinator did not answer the claim; run the same command again")]
    Lost(#[source] Status),
    #[error(
        "this node is not approved yet; run `quorate node approve NAME --code \"{code}\"` at \
         the coordinator, then the same command here again: it continues with the same key"
    )]
    Unapproved { code: EnrolCode },
    #[error("the coordinator returned a certificate that is not for this node's key")]
    Granted(#[source] TrustError),
    #[error("cannot read the machine's facts")]
    Machine(#[source] HostError),
    #[error(transparent)]
    Trusted(#[from] TrustedError),
    #[error("cannot switch to the user of the agent")]
    User(#[from] UserError),
    #[error("keeping the node's identity; the same command may be run again, with the same token")]
    Identity(#[source] NodeIdentityError),
}

/// What has to change before enrolment can succeed. The exit code depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// The token or its file is invalid; no coordinator was contacted.
    Token,
    /// The coordinator that answers did not create the token.
    WrongCoordinator,
    /// The coordinator rejected the token: a new one is needed.
    NewToken,
    /// The node is enrolled already.
    Reset,
    /// The same command may succeed later.
    Again,
    /// An argument or a setting is missing.
    Usage,
    /// This machine has a problem, such as a full disk.
    Machine,
}

impl EnrolError {
    /// Returns what has to change before enrolment can succeed.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Enrolled { .. } => Remedy::Reset,
            Self::NoToken { .. } | Self::TokenFile(_) | Self::Token(_) => Remedy::Token,
            Self::NoCoordinator => Remedy::Usage,
            Self::Refused(_) => Remedy::NewToken,
            Self::Granted(_) => Remedy::WrongCoordinator,
            Self::Reach(
                TrustError::Unreachable { .. }
                | TrustError::Stalled { .. }
                | TrustError::Handshake { .. },
            )
            | Self::Lost(_)
            | Self::Unapproved { .. } => Remedy::Again,
            Self::Reach(_) => Remedy::WrongCoordinator,
            Self::Prepare(_)
            | Self::Machine(_)
            | Self::Identity(_)
            | Self::Trusted(_)
            | Self::User(_)
            | Self::Listen { .. }
            | Self::Serve(_) => Remedy::Machine,
        }
    }
}

/// Writes the trust bundle of the executor, which needs root, while the identity belongs to the
/// user of the front end. It is called before the identity is stored: an interrupted enrolment can
/// be repeated until the node has both.
pub type StoreTrusted<'a> =
    dyn Fn(NodeIdentity) -> BoxFuture<'a, Result<(), EnrolError>> + Sync + 'a;

/// The parameters of an enrolment.
pub struct Enrolment<'a> {
    /// Each `HOST:PORT`, tried in this order.
    pub coordinators: &'a [String],
    pub token: &'a EnrolToken,
    /// Folder for the identity: [`crate::enrol::identity::FOLDER`] on an installed node.
    pub folder: &'a str,
    /// Longest wait for a person's approval.
    pub wait: Duration,
    /// Receives the messages for the person at the node.
    pub tell: &'a (dyn Fn(&str) + Sync),
    pub store_trusted: &'a StoreTrusted<'a>,
}

/// The coordinator's answer to a claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Granted(Box<NodeIdentity>),
    /// A person has to approve the claim first; repeat it after this time.
    Waits(Duration),
}

/// Reads a token from a file that only root can read.
pub async fn read_token(host: &dyn Host, path: &str) -> Result<EnrolToken, EnrolError> {
    let text = host.read_secret(path).await.map_err(EnrolError::TokenFile)?;
    let text = text.ok_or_else(|| EnrolError::NoToken { path: path.to_owned() })?;
    Ok(text.expose().parse()?)
}

/// Enrols this node and stores its identity.
///
/// # Errors
/// If the node is enrolled already, or enrolment fails.
pub async fn enrol(host: &dyn Host, enrolment: &Enrolment<'_>) -> Result<NodeIdentity, EnrolError> {
    let Enrolment { token, folder, store_trusted, .. } = *enrolment;
    let (pending, key) = prepare(host, token, folder).await?;
    let machine = host.machine().await.map_err(EnrolError::Machine)?;
    let identity = obtain(host, enrolment, &key, &machine).await;
    // The code is useless now, also after an error.
    host.remove(CODE_FILE).await.ok();
    let identity = identity?;
    store_identity(host, folder, &pending, &identity, store_trusted).await?;
    Ok(identity)
}

/// Returns the key for this token, and the path where it is stored until it has a certificate.
///
/// # Errors
/// If the node is enrolled already.
async fn prepare(
    host: &dyn Host,
    token: &EnrolToken,
    folder: &str,
) -> Result<(String, NodeKey), EnrolError> {
    if let Some(identity) = NodeIdentity::load(host, folder).await.map_err(EnrolError::Identity)? {
        return Err(EnrolError::Enrolled { node: identity.node });
    }
    // Each token has its own key: the coordinator rejects a key that another token has certified.
    let pending = path(folder, &format!("pending-{}.key", token.id()));
    let key = pending_key(host, &pending).await?;
    Ok((pending, key))
}

async fn store_identity(
    host: &dyn Host,
    folder: &str,
    pending: &str,
    identity: &NodeIdentity,
    store_trusted: &StoreTrusted<'_>,
) -> Result<(), EnrolError> {
    store_trusted(identity.clone()).await?;
    identity.store(host, folder).await.map_err(EnrolError::Identity)?;
    host.remove(pending).await.map_err(|error| EnrolError::Identity(error.into()))
}

/// Repeats the claim until it is granted or rejected, or the time for approval is over.
async fn obtain(
    host: &dyn Host,
    enrolment: &Enrolment<'_>,
    key: &NodeKey,
    machine: &Machine,
) -> Result<NodeIdentity, EnrolError> {
    let Enrolment { wait, tell, .. } = *enrolment;
    let started = host.uptime_ms();
    let deadline = started.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
    let code = EnrolCode::of(&key.key_digest());
    let (mut shown, mut last_reminder, mut after) = (false, started, *RETRY_INTERVAL.end());
    loop {
        match claim_from_any(enrolment, key, machine).await {
            Ok(Answer::Granted(identity)) => return Ok(*identity),
            Ok(Answer::Waits(time)) => {
                after = time.clamp(*RETRY_INTERVAL.start(), *RETRY_INTERVAL.end());
            }
            // The coordinator has received the claim, so it may be unreachable for a while.
            Err(error) if shown && error.remedy() == Remedy::Again => tell(&in_one_line(&error)),
            Err(error) => return Err(error),
        }
        if !shown {
            show_code(host, &code, tell).await;
            shown = true;
        }
        let now = host.uptime_ms();
        if now >= deadline {
            return Err(EnrolError::Unapproved { code });
        }
        if now.saturating_sub(last_reminder) >= REMINDER_INTERVAL_MS {
            last_reminder = now;
            let minutes = now.saturating_sub(started) / 60_000;
            tell(&format!("waiting for approval for {minutes} min; the code is: {code}"));
        }
        host.pause(after).await;
    }
}

/// Sends the claim to each coordinator until one answers. If none does, the error is that of a
/// coordinator of another site, if there is one: it is more useful than a timeout.
async fn claim_from_any(
    enrolment: &Enrolment<'_>,
    key: &NodeKey,
    machine: &Machine,
) -> Result<Answer, EnrolError> {
    let Enrolment { coordinators, token, .. } = *enrolment;
    let mut failure = EnrolError::NoCoordinator;
    for coordinator in coordinators {
        match claim(coordinator, token, key, machine).await {
            Err(error @ EnrolError::Reach(_)) => {
                if failure.remedy() != Remedy::WrongCoordinator {
                    failure = error;
                }
            }
            answer => return answer,
        }
    }
    Err(failure)
}

/// Shows the code on the terminal and in the journal, and writes it to a file.
async fn show_code(host: &dyn Host, code: &EnrolCode, tell: &(dyn Fn(&str) + Sync)) {
    tell(&format!(
        "this node is waiting for approval. Its code is:\n\n    {code}\n\nat the coordinator, run: \
         quorate node approve NAME --code \"{code}\"\n"
    ));
    let written = host.write(CODE_FILE, format!("{code}\n").as_bytes(), 0o644).await;
    if let Err(error) = written {
        tell(&format!("cannot write {}: {}", CODE_FILE, in_one_line(&error)));
    }
}

/// Sends a claim for the certificate of a key. A granted identity is checked: it belongs to this
/// key and to the site of the token.
pub async fn claim(
    coordinator: &str,
    token: &EnrolToken,
    key: &NodeKey,
    machine: &Machine,
) -> Result<Answer, EnrolError> {
    let (channel, binding, site) =
        enrol_channel(coordinator, token.pin()).await.map_err(EnrolError::Reach)?;
    // Plain data always serialises.
    let facts = serde_json::to_string(machine).unwrap_or_default();
    let request = key.request().and_then(|request| prove(token, &binding, request, facts));
    let mut request = tonic::Request::new(request.map_err(EnrolError::Prepare)?);
    request.set_timeout(ANSWER_TIMEOUT);
    let reply = EnrolClient::new(channel).claim(request).await.map_err(refusal)?.into_inner();
    if let Some(time) = quorate_trust::ask_again_after(&reply) {
        return Ok(Answer::Waits(time));
    }
    let granted = GrantedIdentity::from(reply);
    checked(granted, token, key, site).map(|identity| Answer::Granted(Box::new(identity)))
}

/// Returns the granted identity if it belongs to this key and to the site of the token.
fn checked(
    granted: GrantedIdentity,
    token: &EnrolToken,
    key: &NodeKey,
    site: SiteId,
) -> Result<NodeIdentity, EnrolError> {
    let identity = granted.check(key.key_digest(), token.pin(), site);
    let identity = identity.map_err(EnrolError::Granted)?;
    let Who::Node(node) = identity.who else {
        let wanted = "node";
        return Err(EnrolError::Granted(TrustError::NotEntitled { identity, wanted }));
    };
    let credentials = granted.credentials(key.to_pem());
    let node_root_pem = granted.node_root_pem();
    Ok(NodeIdentity { site, node, credentials, node_root_pem, bundle: granted.bundle })
}

fn refusal(status: Status) -> EnrolError {
    if status.code() == Code::PermissionDenied {
        EnrolError::Refused(status.message().to_owned())
    } else {
        EnrolError::Lost(status)
    }
}

async fn pending_key(host: &dyn Host, path: &str) -> Result<NodeKey, EnrolError> {
    if let Some(pem) = read(host, path).await.map_err(EnrolError::Identity)? {
        return NodeKey::from_pem(&pem).map_err(EnrolError::Prepare);
    }
    let key = NodeKey::generate().map_err(EnrolError::Prepare)?;
    let written = host.write(path, key.to_pem().expose().as_bytes(), 0o600).await;
    written.map_err(|error| EnrolError::Identity(error.into()))?;
    Ok(key)
}
