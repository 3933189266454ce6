//! Enrolment with a minimal coordinator, over TLS on loopback.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use arc_swap::ArcSwap;
use quorate_trust::enrol::enrol_server::{Enrol, EnrolServer};
use quorate_trust::enrol::{ClaimReply, ClaimRequest};
use quorate_trust::{
    KeyDigest, Peer, Roots, SigningRequest, VerifyKey, check_proof, enrol_server_config, incoming,
};
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::{Request, Response};

use super::*;
use crate::host::Files as _;
use crate::host::fake::FakeHost;

const FOLDER: &str = identity::FOLDER;

/// Grants every claim with a valid proof, after `losses` lost answers and `waits` answers to wait.
struct Coordinator {
    roots: Arc<Roots>,
    verify_key: VerifyKey,
    losses: Mutex<u32>,
    /// Number of claims that are answered with "wait".
    waits: Mutex<u32>,
    seen: Arc<Mutex<Vec<Vec<u8>>>>,
}

#[tonic::async_trait]
impl Enrol for Coordinator {
    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<ClaimReply>, Status> {
        let peer = request.extensions().get::<Peer>().unwrap().clone();
        let claim = request.into_inner();
        if check_proof(&claim, &peer.binding, &self.verify_key).is_err() {
            return Err(Status::permission_denied("the claim is refused"));
        }
        let request = SigningRequest::from_der(&claim.csr_der).unwrap();
        self.seen.lock().unwrap().push(request.key_digest().0.to_vec());
        let mut losses = self.losses.lock().unwrap();
        if *losses > 0 {
            *losses -= 1;
            return Err(Status::unavailable("power cut"));
        }
        let mut waits = self.waits.lock().unwrap();
        if *waits > 0 {
            *waits -= 1;
            return Ok(Response::new(quorate_trust::waiting_reply(Duration::from_secs(5))));
        }
        let node = NodeName::try_from("cp-1").unwrap();
        let issued = self.roots.certify_node(&node, &request, SystemTime::now()).unwrap();
        Ok(Response::new(self.roots.grant(issued.chain).into()))
    }
}

struct Site {
    roots: Arc<Roots>,
    token: EnrolToken,
    seen: Arc<Mutex<Vec<Vec<u8>>>>,
    address: SocketAddr,
}

impl Site {
    async fn start(losses: u32) -> Self {
        Self::start_with_waits(losses, 0).await
    }

    async fn start_with_waits(losses: u32, waits: u32) -> Self {
        let now = SystemTime::now();
        let roots = Arc::new(Roots::create(SiteId::random(), now).unwrap());
        let token = EnrolToken::mint(roots.pin().unwrap()).unwrap();
        let seen = Arc::default();
        let service = Coordinator {
            roots: Arc::clone(&roots),
            verify_key: token.verify_key().unwrap(),
            losses: Mutex::new(losses),
            waits: Mutex::new(waits),
            seen: Arc::clone(&seen),
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let config = enrol_server_config(&roots.service(now).unwrap()).unwrap();
        let connections = incoming(listener, Arc::new(ArcSwap::from_pointee(config)));
        let server = Server::builder().add_service(EnrolServer::new(service));
        tokio::spawn(server.serve_with_incoming(connections));
        Self { roots, token, seen, address }
    }

    async fn enrol(&self, host: &FakeHost, token: &EnrolToken) -> Result<NodeIdentity, EnrolError> {
        let coordinators = [self.address.to_string()];
        enrol_at(host, &coordinators, token, &|_| {}).await
    }
}

async fn enrol_at(
    host: &FakeHost,
    coordinators: &[String],
    token: &EnrolToken,
    tell: &(dyn Fn(&str) + Sync),
) -> Result<NodeIdentity, EnrolError> {
    let wait = Duration::from_mins(30);
    let store_trusted: &StoreTrusted<'_> = &|_| Box::pin(async { Ok(()) });
    enrol(host, &Enrolment { coordinators, token, folder: FOLDER, wait, tell, store_trusted }).await
}

#[tokio::test]
async fn enrolled_node_loads_its_identity() {
    let (site, disk) = (Site::start(0).await, FakeHost::bare());
    assert_eq!(NodeIdentity::load(&disk, FOLDER).await.unwrap(), None);
    let identity = site.enrol(&disk, &site.token).await.unwrap();
    assert_eq!((identity.node.as_str(), identity.site), ("cp-1", site.roots.site()));
    assert_eq!(NodeIdentity::load(&disk, FOLDER).await.unwrap(), Some(identity));
    let names = ["chain.pem", "key.pem", "nodes.pem", "operators.pem"];
    assert_eq!(disk.list(FOLDER).await.unwrap(), names);
    let state = disk.state();
    assert!(names.iter().all(|name| state.modes.get(&format!("{FOLDER}/{name}")) == Some(&0o600)));
    assert!(state.files.keys().all(|path| !state.text(path).contains("qrt1_")));
}

#[tokio::test]
async fn enrolled_node_cannot_enrol_again() {
    let (site, disk) = (Site::start(0).await, FakeHost::bare());
    site.enrol(&disk, &site.token).await.unwrap();
    let error = site.enrol(&disk, &site.token).await.unwrap_err();
    assert!(matches!(error, EnrolError::Enrolled { .. }), "{error}");
    assert_eq!(site.seen.lock().unwrap().len(), 1, "an enrolled node sent a claim");
}

#[tokio::test]
async fn lost_answer_is_retried_with_same_key() {
    let (site, disk) = (Site::start(1).await, FakeHost::bare());
    let error = site.enrol(&disk, &site.token).await.unwrap_err();
    assert!(matches!(error, EnrolError::Lost(_)), "{error}");
    assert_eq!(NodeIdentity::load(&disk, FOLDER).await.unwrap(), None);
    site.enrol(&disk, &site.token).await.unwrap();
    let seen = site.seen.lock().unwrap();
    assert_eq!((seen.len(), &seen[0]), (2, &seen[1]));
}

#[tokio::test]
async fn rejected_claim_leaves_no_identity() {
    let (site, other, disk) = (Site::start(0).await, Site::start(0).await, FakeHost::bare());
    let guessed = EnrolToken::mint(site.token.pin()).unwrap();
    let error = site.enrol(&disk, &guessed).await.unwrap_err();
    assert!(matches!(error, EnrolError::Refused(_)), "{error}");
    let error = site.enrol(&disk, &other.token).await.unwrap_err();
    assert!(matches!(error, EnrolError::Reach(TrustError::OtherCoordinator)), "{error}");
    assert!(site.seen.lock().unwrap().is_empty());
    assert_eq!(NodeIdentity::load(&disk, FOLDER).await.unwrap(), None);
}

#[tokio::test]
async fn incomplete_identity_is_rejected() {
    let (site, disk) = (Site::start(0).await, FakeHost::bare());
    site.enrol(&disk, &site.token).await.unwrap();
    let key = path(FOLDER, "key.pem");
    let other = NodeKey::generate().unwrap().to_pem();
    disk.write(&key, other.expose().as_bytes(), 0o600).await.unwrap();
    let error = NodeIdentity::load(&disk, FOLDER).await.unwrap_err();
    assert!(matches!(error, NodeIdentityError::Unfit { .. }), "{error}");
    disk.remove(&key).await.unwrap();
    let error = NodeIdentity::load(&disk, FOLDER).await.unwrap_err();
    assert!(matches!(error, NodeIdentityError::Missing { .. }), "{error}");
}

#[tokio::test]
async fn mistyped_token_is_rejected() {
    let disk = FakeHost::bare();
    let error = read_token(&disk, "/token").await.unwrap_err();
    assert!(matches!(error, EnrolError::NoToken { .. }), "{error}");
    let token = EnrolToken::mint(KeyDigest([1; 32])).unwrap();
    let text = token.to_text();
    let (rest, last) = text.expose().split_at(text.expose().len() - 1);
    let mistyped = format!("{rest}{}", if last == "0" { "8" } else { "0" });
    disk.write("/token", mistyped.as_bytes(), 0o600).await.unwrap();
    let error = read_token(&disk, "/token").await.unwrap_err();
    assert!(matches!(error, EnrolError::Token(TokenError::Typo)), "{error}");
    let good = format!("{}\n", text.expose());
    disk.write("/token", good.as_bytes(), 0o600).await.unwrap();
    assert_eq!(read_token(&disk, "/token").await.unwrap().id(), token.id());
}

#[tokio::test]
async fn waiting_node_shows_code_and_keeps_key() {
    let (site, disk) = (Site::start_with_waits(0, 70).await, FakeHost::bare());
    let output = Mutex::new(String::new());
    let tell = |text: &str| output.lock().unwrap().push_str(text);
    let coordinators = [site.address.to_string()];
    enrol_at(&disk, &coordinators, &site.token, &tell).await.unwrap();
    let output = output.into_inner().unwrap();
    let seen = site.seen.lock().unwrap();
    assert_eq!(seen.len(), 71);
    assert!(seen.iter().all(|key| *key == seen[0]));
    let code = EnrolCode::of(&KeyDigest(seen[0].clone().try_into().unwrap())).to_string();
    assert!(output.contains(&format!("\n    {code}\n")), "{output}");
    assert_eq!(output.matches("approval for 5 min").count(), 1, "number of reminders");
    let history = disk.history();
    let written = format!("writing {}", CODE_FILE);
    assert!(history.contains(&written), "{history:?}");
    assert!(!disk.state().files.contains_key(CODE_FILE), "the code was not removed");
}

#[tokio::test]
async fn late_approval_continues_with_same_key() {
    let (site, disk) = (Site::start_with_waits(0, 400).await, FakeHost::bare());
    let error = site.enrol(&disk, &site.token).await.unwrap_err();
    assert!(matches!(error, EnrolError::Unapproved { .. }), "{error}");
    assert_eq!(error.remedy(), Remedy::Again);
    assert!(disk.state().uptime_ms >= 30 * 60 * 1000);
    site.enrol(&disk, &site.token).await.unwrap();
    let seen = site.seen.lock().unwrap();
    assert!(seen.iter().all(|key| *key == seen[0]));
}

#[tokio::test]
async fn coordinators_are_tried_in_order() {
    let (site, other, disk) = (Site::start(0).await, Site::start(0).await, FakeHost::bare());
    // No server can have this port.
    let unreachable = "127.0.0.1:0".to_owned();
    let (ours, foreign) = (site.address.to_string(), other.address.to_string());
    let tries = [foreign.clone(), unreachable.clone()];
    let error = enrol_at(&disk, &tries, &site.token, &|_| {}).await.unwrap_err();
    assert_eq!(error.remedy(), Remedy::WrongCoordinator, "{error}");
    let error = enrol_at(&disk, &[], &site.token, &|_| {}).await.unwrap_err();
    assert_eq!(error.remedy(), Remedy::Usage, "{error}");
    let error = enrol_at(&disk, std::slice::from_ref(&unreachable), &site.token, &|_| {}).await;
    assert_eq!(error.unwrap_err().remedy(), Remedy::Again);
    enrol_at(&disk, &[foreign, unreachable, ours], &site.token, &|_| {}).await.unwrap();
    assert!(other.seen.lock().unwrap().is_empty(), "the token was sent to another site");
}

#[tokio::test]
async fn full_disk_leaves_no_partial_identity() {
    for writes in 0..6 {
        let (site, disk) = (Site::start(0).await, FakeHost::bare());
        disk.interrupt_after(writes);
        let error = site.enrol(&disk, &site.token).await.unwrap_err();
        assert!(matches!(error, EnrolError::Identity(_)), "{error}");
        assert!(disk.revive());
        let loaded = NodeIdentity::load(&disk, FOLDER).await.unwrap();
        // The last change removes the pending key: the identity is complete then.
        assert_eq!(loaded.is_some(), writes == 5, "after {writes} writes");
        if loaded.is_none() {
            site.enrol(&disk, &site.token).await.unwrap();
        }
        let seen = site.seen.lock().unwrap();
        assert!(seen.iter().all(|key| *key == seen[0]), "another key after {writes} writes");
    }
}

#[tokio::test]
async fn node_enrols_again_after_reset() {
    let (site, disk) = (Site::start(0).await, FakeHost::bare());
    assert!(!identity::remove(&disk, FOLDER).await.unwrap());
    site.enrol(&disk, &site.token).await.unwrap();
    disk.interrupt_after(1);
    assert!(identity::remove(&disk, FOLDER).await.is_err());
    assert!(disk.revive());
    assert_eq!(
        NodeIdentity::load(&disk, FOLDER).await.unwrap(),
        None,
        "the certificate must be removed first"
    );
    assert!(identity::remove(&disk, FOLDER).await.unwrap());
    assert_eq!(disk.list(FOLDER).await.unwrap(), [""; 0]);
    site.enrol(&disk, &site.token).await.unwrap();
}

#[tokio::test]
async fn used_token_is_removed_from_its_file() {
    let (disk, pin) = (FakeHost::bare(), KeyDigest([1; 32]));
    let (token, other) = (EnrolToken::mint(pin).unwrap(), EnrolToken::mint(pin).unwrap());
    let put = |path: &str, token: &EnrolToken| disk.state().put(path, token.to_text().expose());
    put(token_file::PATH, &token);
    put("/var/lib/cloud/instance/user-data.txt", &token);
    put("/other", &other);
    assert!(token_file::remove(&disk, token_file::PATH, &token).await.unwrap());
    for kept in [token_file::PATH, "/other"] {
        assert!(!token_file::remove(&disk, kept, &token).await.unwrap());
    }
    let state = disk.state();
    let has_token = |path: &&String| state.text(path).starts_with("qrt1_");
    let remaining: Vec<&String> = state.files.keys().filter(has_token).collect();
    assert_eq!(remaining, ["/other", "/var/lib/cloud/instance/user-data.txt"]);
}

#[tokio::test]
async fn token_readable_by_others_is_rejected() {
    let disk = FakeHost::bare();
    token_file::check(&disk).await.unwrap();
    disk.write(token_file::PATH, b"qrt1_x", 0o644).await.unwrap();
    let error = token_file::check(&disk).await.unwrap_err();
    assert_eq!(error.remedy(), Remedy::Token, "{error}");
    let error = read_token(&disk, token_file::PATH).await.unwrap_err();
    assert!(matches!(error, EnrolError::TokenFile(_)), "{error}");
}
