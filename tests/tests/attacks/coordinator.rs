//! A coordinator as target: its real code behind TLS on loopback, called by the agent's code or
//! with hand-made claims.

use std::collections::BTreeSet;
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quorate::site::{Clock, EnrolEvent, Site, TokenTerms, serve_enrolment};
use quorate::spec::Role;
use quorate::store::{Approval, Approved, TokenState};
use quorate_agent::enrol::identity::NodeIdentity;
use quorate_agent::enrol::{EnrolError, Enrolment, enrol};
use quorate_agent::host::fake::FakeHost;
use quorate_proto::{Machine, NodeName};
use quorate_trust::enrol::enrol_client::EnrolClient;
use quorate_trust::enrol::{ClaimReply, ClaimRequest};
use quorate_trust::{ChannelBinding, EnrolToken, NodeKey, enrol_channel, prove};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) const FOLDER: &str = "/var/lib/quorate-agent/identity";
pub(super) const HOUR: Duration = Duration::from_hours(1);
pub(super) const AUTO: TokenTerms =
    TokenTerms { role: Role::ControlPlane, approval: Approval::Auto, ttl: HOUR };
pub(super) const BY_CODE: TokenTerms = TokenTerms { approval: Approval::Code, ..AUTO };

/// A coordinator with an enrolment service and a manual clock.
pub(super) struct Coordinator {
    pub(super) site: Arc<Site>,
    pub(super) address: SocketAddr,
    now: Arc<Mutex<SystemTime>>,
    folder: TempDir,
}

impl Coordinator {
    pub(super) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let start = SystemTime::now();
        let site = Arc::new(Site::create(&folder.path().join("state"), start).unwrap());
        let now = Arc::new(Mutex::new(start));
        let address = serve(&site, &now).await;
        Self { site, address, now, folder }
    }

    /// Returns the same coordinator after a restart.
    pub(super) async fn restarted(&self) -> Self {
        let state = self.folder.path().join("state");
        let site = Arc::new(Site::open(&state).unwrap());
        let address = serve(&site, &self.now).await;
        let now = Arc::clone(&self.now);
        Self { site, address, now, folder: tempfile::tempdir().unwrap() }
    }

    pub(super) fn now(&self) -> SystemTime {
        *self.now.lock().unwrap()
    }

    pub(super) fn pass(&self, time: Duration) {
        *self.now.lock().unwrap() += time;
    }

    pub(super) fn token(&self, node: &str, terms: &TokenTerms) -> EnrolToken {
        let token = self.site.issue_token(&name(node), terms, self.now()).unwrap();
        token.text.expose().parse().unwrap()
    }

    pub(super) fn state(&self, token: &EnrolToken) -> TokenState {
        self.site.store().unwrap().token(&token.id()).unwrap().unwrap().state
    }

    pub(super) fn approve(&self, node: &str, code: &str) -> Approved {
        self.site.store().unwrap().approve(&name(node), code, self.now()).unwrap()
    }

    /// Enrols with the agent's code.
    pub(super) async fn enrol(
        &self,
        disk: &FakeHost,
        token: &EnrolToken,
    ) -> Result<NodeIdentity, EnrolError> {
        let coordinators = [self.address.to_string()];
        let (folder, wait) = (FOLDER, Duration::from_secs(60));
        let coordinators = coordinators.as_slice();
        enrol(
            disk,
            &Enrolment {
                coordinators,
                token,
                folder,
                wait,
                tell: &|_| {},
                store_trusted: &|_| Box::pin(async { Ok(()) }),
            },
        )
        .await
    }

    pub(super) async fn connect(&self, token: &EnrolToken) -> (Channel, ChannelBinding) {
        let (channel, binding, _) =
            enrol_channel(&self.address.to_string(), token.pin()).await.unwrap();
        (channel, binding)
    }

    /// Sends a claim with these parts and a valid signature.
    pub(super) async fn claim(
        &self,
        token: &EnrolToken,
        csr: Vec<u8>,
        facts: &str,
    ) -> Result<ClaimReply, Status> {
        let (channel, binding) = self.connect(token).await;
        send(channel, prove(token, &binding, csr, facts.to_owned()).unwrap()).await
    }

    pub(super) async fn claim_with(
        &self,
        token: &EnrolToken,
        key: &NodeKey,
    ) -> Result<ClaimReply, Status> {
        self.claim(token, key.request().unwrap(), &facts()).await
    }
}

async fn serve(site: &Arc<Site>, now: &Arc<Mutex<SystemTime>>) -> SocketAddr {
    let now = Arc::clone(now);
    let clock: Clock = Arc::new(move || *now.lock().unwrap());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let tell = |_: &EnrolEvent| {};
    let site = Arc::clone(site);
    tokio::spawn(serve_enrolment(site, listener, clock, BTreeSet::new(), pending(), tell));
    address
}

pub(super) async fn send(channel: Channel, claim: ClaimRequest) -> Result<ClaimReply, Status> {
    EnrolClient::new(channel).claim(claim).await.map(tonic::Response::into_inner)
}

pub(super) fn name(name: &str) -> NodeName {
    NodeName::try_from(name).unwrap()
}

pub(super) fn key() -> NodeKey {
    NodeKey::generate().unwrap()
}

pub(super) fn facts() -> String {
    serde_json::to_string(&Machine::default()).unwrap()
}

/// Returns the message of a refusal.
pub(super) fn refused<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    let status = result.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
    status.message().to_owned()
}
