//! Links that are valid once, and the visits that they start.
//!
//! Only digests of their tokens are kept. A link of a team is a file with a certificate of its
//! operator, whose key is discarded: `quorate trust status` lists it, and each denial ends it as it
//! ends credentials. Its use renames the file, which succeeds once.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use quorate_proto::{Secret, Sha256, hex, stored, unhex};
use quorate_trust::{Leaf, OperatorName, Policy, Role, Who};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Announcement, WebError};
use crate::random;
use crate::site::folder::{failed, make_private, read, write_private};
use crate::site::{Site, SiteError};
use crate::store::seconds;

/// The folder of the page in the state folder.
pub(super) const FOLDER: &str = "web";
/// How long a link waits for its use: on loopback, and at most for a team.
const LOCAL_LINK: Duration = Duration::from_hours(1);
const TEAM_LINK: Duration = Duration::from_hours(24);
const LINK: &str = "link-";
const VISIT: &str = "visit-";

/// A person who has opened a link.
#[derive(Debug, Clone)]
pub(super) struct Visitor {
    /// The digest of the cookie.
    pub(super) id: Sha256,
    /// `None` for the user of `quorate dashboard`.
    pub(super) name: Option<OperatorName>,
    pub(super) role: Role,
    /// Seconds since 1970; `None` if the visit ends with this process.
    pub(super) ends_s: Option<i64>,
}

/// Why a link or a cookie is not accepted.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejected {
    #[error("it is unknown")]
    Unknown,
    #[error("it has expired")]
    Expired,
    #[error("it was revoked")]
    Revoked,
    #[error(transparent)]
    Failed(#[from] SiteError),
}

/// The links of one listener.
pub(super) enum Links {
    Local(Local),
    Team(Box<Team>),
}

/// Links and visits that end with this process.
pub(super) struct Local {
    role: Role,
    /// Each link with its expiry, and each visit with `None`.
    known: Mutex<HashMap<Sha256, Option<SystemTime>>>,
}

/// Links and visits in the state folder.
pub(super) struct Team {
    site: Site,
    folder: PathBuf,
    policy: Mutex<Option<(Instant, Arc<Policy>)>>,
}

/// The stored form of a link, and of its visit.
#[derive(Serialize, Deserialize)]
struct Grant {
    /// DER, in hexadecimal digits.
    certificate: String,
    /// The digests of the operators' roots at that time. The grant ends when all are retired.
    roots: Vec<Sha256>,
    /// When the link expires without a use, in seconds since 1970.
    open_until_s: i64,
}

/// A new link for a member of a team.
#[derive(Debug)]
pub struct TeamLink {
    pub url: Secret,
    /// When it expires without a use, in seconds since 1970.
    pub open_until_s: i64,
    /// When the access ends, in seconds since 1970.
    pub expires_s: i64,
    /// The digest of the page's certificate, if that is self-signed.
    pub certificate: Option<Sha256>,
}

/// Issues a link to the page that `quorate serve --web` has last served from a state folder.
pub fn issue_team_link(
    state: &Path,
    name: &OperatorName,
    role: Role,
    lifetime: Duration,
    now: SystemTime,
) -> Result<TeamLink, WebError> {
    let team = Team::open(state)?;
    let Announcement { url, certificate } = Announcement::read(state)?;
    team.remove_expired(now);
    let credentials = team.site.issue_operator(name, role, lifetime, now)?.credentials;
    let expires_s = credentials.not_after().map_err(SiteError::Trust)?;
    let policy = team.policy(Duration::ZERO)?;
    let grant = Grant {
        certificate: hex(&credentials.certificate().map_err(SiteError::Trust)?),
        roots: roots(&policy).collect(),
        open_until_s: expires_s.min(seconds(now + TEAM_LINK)),
    };
    let token = token()?;
    write_document(&team.file(LINK, &digest(token.expose())), &grant)?;
    Ok(TeamLink {
        url: link(&url, &token),
        open_until_s: grant.open_until_s,
        expires_s,
        certificate,
    })
}

/// Browsers do not send the fragment, so a preview in a chat does not use the link.
pub(super) fn link(url: &str, token: &Secret) -> Secret {
    Secret::new(format!("{url}/login#{}", token.expose()))
}

/// Returns 200 random bits.
fn token() -> Result<Secret, SiteError> {
    random::letters::<40>().map(Secret::new).map_err(SiteError::Random)
}

pub(super) fn digest(token: &str) -> Sha256 {
    Sha256::of(token.as_bytes())
}

fn roots(policy: &Policy) -> impl Iterator<Item = Sha256> {
    policy.bundle().operator_roots.iter().map(|pem| Sha256::of(pem.as_bytes()))
}

impl Links {
    /// Uses a link, and returns the cookie of its visit.
    pub(super) fn redeem(
        &self,
        link: &str,
        now: SystemTime,
    ) -> Result<(Secret, Visitor), Rejected> {
        let (link, cookie) = (digest(link), token()?);
        let id = digest(cookie.expose());
        match self {
            Self::Local(local) => local.redeem(&link, &id, now)?,
            Self::Team(team) => team.redeem(&link, &id, now)?,
        }
        Ok((cookie, self.visitor(&id, now, Duration::ZERO)?))
    }

    /// Returns the person of a visit, by a trust bundle that was read at most `age` ago.
    pub(super) fn visitor(
        &self,
        id: &Sha256,
        now: SystemTime,
        age: Duration,
    ) -> Result<Visitor, Rejected> {
        match self {
            Self::Local(local) if local.known().get(id) == Some(&None) => {
                Ok(Visitor { id: id.clone(), name: None, role: local.role, ends_s: None })
            }
            Self::Local(_) => Err(Rejected::Unknown),
            Self::Team(team) => {
                let grant = read_document(&team.file(VISIT, id))?.ok_or(Rejected::Unknown)?;
                team.visitor(&grant, id, now, age)
            }
        }
    }

    /// Ends a visit.
    pub(super) fn end(&self, id: &Sha256) -> Result<(), SiteError> {
        match self {
            Self::Local(local) => drop(local.known().remove(id)),
            Self::Team(team) => {
                let file = team.file(VISIT, id);
                fs::remove_file(&file).map_err(failed("remove", &file))?;
            }
        }
        Ok(())
    }
}

impl Local {
    pub(super) fn new(role: Role) -> Self {
        Self { role, known: Mutex::default() }
    }

    /// Returns the token of a new link.
    pub(super) fn issue(&self, now: SystemTime) -> Result<Secret, SiteError> {
        let token = token()?;
        self.known().insert(digest(token.expose()), Some(now + LOCAL_LINK));
        Ok(token)
    }

    fn redeem(&self, link: &Sha256, id: &Sha256, now: SystemTime) -> Result<(), Rejected> {
        let mut known = self.known();
        if known.get(link).copied().flatten().ok_or(Rejected::Unknown)? < now {
            return Err(Rejected::Expired);
        }
        known.remove(link);
        known.insert(id.clone(), None);
        Ok(())
    }

    fn known(&self) -> MutexGuard<'_, HashMap<Sha256, Option<SystemTime>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Team {
    pub(super) fn open(state: &Path) -> Result<Self, SiteError> {
        Ok(Self { site: Site::open(state)?, folder: state.join(FOLDER), policy: Mutex::default() })
    }

    fn file(&self, kind: &str, digest: &Sha256) -> PathBuf {
        self.folder.join(format!("{kind}{}.json", digest.as_str()))
    }

    fn policy(&self, age: Duration) -> Result<Arc<Policy>, SiteError> {
        let mut last = self.policy.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, policy)) = last.as_ref().filter(|(at, _)| at.elapsed() < age) {
            return Ok(Arc::clone(policy));
        }
        let (at, policy) = (Instant::now(), Arc::new(Policy::new(self.site.bundle()?.0)));
        *last = Some((at, Arc::clone(&policy)));
        Ok(policy)
    }

    fn redeem(&self, link: &Sha256, id: &Sha256, now: SystemTime) -> Result<(), Rejected> {
        let file = self.file(LINK, link);
        let grant: Grant = read_document(&file)?.ok_or(Rejected::Unknown)?;
        if seconds(now) > grant.open_until_s {
            return Err(Rejected::Expired);
        }
        self.visitor(&grant, id, now, Duration::ZERO)?;
        match fs::rename(&file, self.file(VISIT, id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(Rejected::Unknown),
            renamed => renamed.map_err(failed("rename", &file))?,
        }
        // After a power failure the link must not be valid again.
        let synced = fs::File::open(&self.folder).and_then(|folder| folder.sync_all());
        Ok(synced.map_err(failed("write", &self.folder))?)
    }

    fn visitor(
        &self,
        grant: &Grant,
        id: &Sha256,
        now: SystemTime,
        age: Duration,
    ) -> Result<Visitor, Rejected> {
        let (leaf, policy) = (grant.leaf().ok_or(Rejected::Unknown)?, self.policy(age)?);
        if seconds(now) > leaf.not_after {
            return Err(Rejected::Expired);
        }
        let has_root = roots(&policy).any(|root| grant.roots.contains(&root));
        if !has_root || policy.check(&leaf, now).is_err() {
            return Err(Rejected::Revoked);
        }
        let Who::Operator { name, role } = leaf.identity.who else { return Err(Rejected::Unknown) };
        Ok(Visitor { id: id.clone(), name: Some(name), role, ends_s: Some(leaf.not_after) })
    }

    /// Removes the files of expired certificates. Others stay, also if they cannot be read.
    fn remove_expired(&self, now: SystemTime) {
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let grant = read_document::<Grant>(&entry.path()).ok().flatten();
            if grant.and_then(|it| it.leaf()).is_some_and(|leaf| leaf.not_after < seconds(now)) {
                // The next link removes it otherwise, and it grants nothing.
                fs::remove_file(entry.path()).ok();
            }
        }
    }
}

impl Grant {
    fn leaf(&self) -> Option<Leaf> {
        Leaf::read(&unhex(&self.certificate)?.into()).ok()
    }
}

/// Reads a private file with a version; `None` if it does not exist.
pub(super) fn read_document<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, SiteError> {
    let parse = |text: Secret| stored::read(&path.display().to_string(), text.expose().as_bytes());
    read(path)?.map(parse).transpose().map_err(SiteError::Format)
}

pub(super) fn write_document(path: &Path, value: &impl Serialize) -> Result<(), SiteError> {
    path.parent().filter(|folder| !folder.exists()).map_or(Ok(()), make_private)?;
    write_private(path, &format!("{}\n", stored::document(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::Deny;

    const HOUR: Duration = Duration::from_hours(1);

    fn served() -> (tempfile::TempDir, PathBuf, Links) {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        Site::create(&state, SystemTime::now()).unwrap();
        let announcement = Announcement { url: "https://a.test".to_owned(), certificate: None };
        announcement.write(&state).unwrap();
        let links = Links::Team(Box::new(Team::open(&state).unwrap()));
        (folder, state, links)
    }

    fn issue(state: &Path, lifetime: Duration, now: SystemTime) -> String {
        let name = OperatorName::try_from("alice").unwrap();
        let link = issue_team_link(state, &name, Role::Viewer, lifetime, now).unwrap();
        link.url.expose().strip_prefix("https://a.test/login#").unwrap().to_owned()
    }

    #[test]
    fn visit_outlasts_its_link_and_a_restart() {
        let ((_folder, state, links), now) = (served(), SystemTime::now());
        let [used, unused] = [0; 2].map(|_| issue(&state, HOUR * 48, now));
        let (cookie, Visitor { id, .. }) = links.redeem(&used, now).unwrap();
        assert!(matches!(links.redeem(cookie.expose(), now), Err(Rejected::Unknown)));
        assert!(matches!(links.redeem(&unused, now + HOUR * 25), Err(Rejected::Expired)));
        let restarted = Links::Team(Box::new(Team::open(&state).unwrap()));
        let at = |hours| restarted.visitor(&id, now + HOUR * hours, Duration::ZERO);
        assert_eq!(at(47).unwrap().role, Role::Viewer);
        assert!(matches!(at(49), Err(Rejected::Expired)));

        issue(&state, HOUR, now + HOUR * 49);
        assert_eq!(fs::read_dir(state.join(FOLDER)).unwrap().count(), 2, "the page and one link");
    }

    #[test]
    fn every_kind_of_denial_ends_a_visit() {
        for kind in 0..3 {
            let ((_folder, state, links), now) = (served(), SystemTime::now());
            let id = links.redeem(&issue(&state, HOUR * 72, now), now).unwrap().1.id;
            let site = Site::open(&state).unwrap();
            let issued = site.store().unwrap().operators().unwrap().remove(0);
            let denials = [Deny::Operator(issued.name), Deny::Operators, Deny::Key(issued.key)];
            site.deny(&denials[kind], None, now).unwrap();
            for later in [now, now + HOUR * 48] {
                let found = links.visitor(&id, later, Duration::ZERO);
                assert!(matches!(found, Err(Rejected::Revoked)), "{kind}: {found:?}");
            }
        }
    }

    #[test]
    fn link_of_a_retired_root_is_revoked() {
        let ((_folder, state, links), now) = (served(), SystemTime::now());
        let token = issue(&state, HOUR, now);
        let file = Team::open(&state).unwrap().file(LINK, &digest(&token));
        let grant: Grant = read_document(&file).unwrap().unwrap();
        write_document(&file, &Grant { roots: vec![Sha256::of(b"former")], ..grant }).unwrap();
        assert!(matches!(links.redeem(&token, now), Err(Rejected::Revoked)));
    }

    #[test]
    fn files_of_version_1_are_read() {
        let link = include_bytes!("../../../tests/compat/web-1/link.json");
        let leaf = stored::read::<Grant>("link", link).unwrap().leaf().unwrap();
        assert!(matches!(leaf.identity.who, Who::Operator { role: Role::Viewer, .. }));
        let page = include_bytes!("../../../tests/compat/web-1/page.json");
        let page = stored::read::<Announcement>("page", page).unwrap();
        assert!(page.url.starts_with("https://127.0.0.1:") && page.certificate.is_some());
    }
}
