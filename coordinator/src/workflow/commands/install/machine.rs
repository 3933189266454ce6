//! What SSH has found on a machine, and what that machine needs to become a node.

use quorate_proto::{Diagnose, Diagnostic, NodeName, Secret, plain};
use quorate_trust::{Credentials, KeyDigest, Leaf, SiteId, Who};

use crate::agent_package::{AgentPackage, AgentPackages, Form, PackageError};
use crate::ssh::SshError;

/// The result of `scripts/inspect.sh`.
#[derive(Debug, Clone)]
pub(super) struct Machine {
    /// `None` with neither apt nor dnf.
    form: Option<Form>,
    architecture: String,
    id: String,
    has_systemd: bool,
    agent: Agent,
    certificate: Option<Leaf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Agent {
    Missing,
    Stopped,
    Running,
}

/// What the site has recorded of a node.
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    /// `None` before the site is created.
    pub(super) site: Option<SiteId>,
    /// The keys that the node may use; `None` if it has never had one.
    pub(super) keys: Option<Vec<KeyDigest>>,
    pub(super) machine_id: Option<String>,
}

/// The steps for one machine. Its agent is started after them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Needs {
    pub(super) package: Option<AgentPackage>,
    pub(super) enrolment: bool,
}

/// Why a machine cannot become a node.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub(super) enum Obstacle {
    #[error(transparent)]
    Ssh(#[from] SshError),
    #[error(transparent)]
    Package(#[from] PackageError),
    Incomplete(&'static str),
    Unsupported(&'static str),
    OtherSite(SiteId),
    OtherNode(Who),
    Damaged,
    RetiredKey,
    OtherMachine(NodeName),
    PortTaken(u16),
    PortClosed {
        port: u16,
        why: String,
        hint: String,
    },
    Failing(String),
}

impl Diagnose for Obstacle {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Ssh(error) => error.diagnostic(),
            Self::Package(error) => error.diagnostic(),
            Self::Incomplete(what) => Diagnostic::new(
                "machine-incomplete",
                format!("the login has not printed {what}"),
            )
            .hint("check that the user's shell runs commands, and that sshd has no ForceCommand"),
            Self::Unsupported(what) => {
                Diagnostic::new("machine-unsupported", format!("the machine has no {what}"))
                    .hint("install a system with systemd, and apt or dnf")
            }
            Self::OtherSite(site) => Diagnostic::new(
                "machine-other-site",
                format!("the machine is enrolled with another site, {site}"),
            )
            .hint(format!(
                "check the address, and select that site with --context or --state; to take \
                     the machine from it, {RESET}"
            )),
            Self::OtherNode(who) => {
                Diagnostic::new("machine-other-node", format!("the machine is enrolled as {who}"))
                    .hint(format!("check the address; to rename it, {RESET}"))
            }
            Self::Damaged => {
                Diagnostic::new("machine-damaged", "the certificate of the agent cannot be read")
                    .hint(format!("to enrol the node again, {RESET}"))
            }
            Self::RetiredKey => Diagnostic::new(
                "machine-retired-key",
                "the agent has a key that the site does not accept: the node was removed, or this \
                 machine is a copy",
            )
            .hint(format!("to enrol it again, {RESET}")),
            Self::OtherMachine(node) => Diagnostic::new(
                "machine-other-machine",
                "another machine is enrolled with this name",
            )
            .on(node)
            .hint(format!(
                "check the address, and give another cluster its own site with --state; if \
                     this machine replaces that one, run `quorate node install {node} \
                     --reinstalled`"
            )),
            Self::PortTaken(port) => Diagnostic::new(
                "machine-port-taken",
                format!("another program listens on port {port}"),
            )
            .hint("stop it, or set `agentPort` of the node"),
            Self::PortClosed { port, why, hint } => Diagnostic::new(
                "machine-port-closed",
                format!("port {port} cannot be reached: {why}"),
            )
            .hint(hint),
            Self::Failing(why) => Diagnostic::new("machine-failing", why)
                .hint("run `journalctl -u quorate-agent` there"),
        }
    }
}

const RESET: &str = "run `quorate-agent reset --identity && systemctl stop quorate-agent` there";

impl Obstacle {
    /// Returns whether the specification may be that of another cluster than the site's.
    pub(super) fn is_other_machine(&self) -> bool {
        matches!(self, Self::OtherMachine(_) | Self::OtherSite(_) | Self::OtherNode(_))
    }
}

impl Record {
    pub(super) fn is_enrolled(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| !keys.is_empty())
    }
}

impl Machine {
    /// Reads the fields among whatever else the user's shell prints.
    pub(super) fn parse(printed: &str) -> Result<Self, Obstacle> {
        let values = |name: &'static str| {
            let fields = printed.lines().filter_map(|line| Some(line.split_once("quorate-")?.1));
            fields.filter_map(move |field| field.strip_prefix(name)?.strip_prefix('='))
        };
        let field = |name| values(name).next().ok_or(Obstacle::Incomplete(name));
        let chain = Credentials {
            chain_pem: Vec::from_iter(values("chain")).join("\n"),
            key_pem: Secret::new(String::new()),
            peer_roots_pem: String::new(),
        };
        let certificate = (!chain.chain_pem.is_empty()).then(|| chain.leaf());
        Ok(Self {
            form: [Form::Deb, Form::Rpm]
                .into_iter()
                .find(|it| values("form").any(|form| form == it.to_string())),
            architecture: plain(field("machine")?).into_owned(),
            id: field("machine-id")?.to_owned(),
            has_systemd: field("systemd")? == "yes",
            agent: match field("agent")? {
                "missing" => Agent::Missing,
                "active" => Agent::Running,
                _ => Agent::Stopped,
            },
            certificate: certificate.transpose().map_err(|_unread| Obstacle::Damaged)?,
        })
    }

    pub(super) fn runs_agent(&self) -> bool {
        self.agent == Agent::Running
    }

    pub(super) fn package(&self, packages: &AgentPackages) -> Result<AgentPackage, Obstacle> {
        let form = self.form.ok_or(Obstacle::Unsupported("apt or dnf"))?;
        Ok(packages.select(form, &self.architecture)?.clone())
    }

    /// Returns the steps that are missing, or all obstacles. An installed agent is kept.
    pub(super) fn needs(
        &self,
        node: &NodeName,
        record: &Record,
        packages: &AgentPackages,
        is_reinstalled: bool,
    ) -> Result<Needs, Vec<Obstacle>> {
        let mut obstacles = Vec::from_iter(self.identity(node, record, is_reinstalled).err());
        obstacles.extend((!self.has_systemd).then_some(Obstacle::Unsupported("systemd")));
        let package = (self.agent == Agent::Missing).then(|| self.package(packages));
        let package = package.and_then(|found| found.map_err(|it| obstacles.push(it)).ok());
        let needs = Needs { package, enrolment: self.certificate.is_none() };
        if obstacles.is_empty() { Ok(needs) } else { Err(obstacles) }
    }

    /// Requires that the machine is this node of this site, or no node at all.
    pub(super) fn identity(
        &self,
        node: &NodeName,
        record: &Record,
        is_reinstalled: bool,
    ) -> Result<(), Obstacle> {
        let Some(Leaf { identity, key, .. }) = &self.certificate else {
            // A new certificate would lock out the machine that has the name.
            let is_other = record.is_enrolled() && record.machine_id.as_ref() != Some(&self.id);
            let is_refused = is_other && !is_reinstalled;
            return if is_refused { Err(Obstacle::OtherMachine(node.clone())) } else { Ok(()) };
        };
        if record.site != Some(identity.site) {
            return Err(Obstacle::OtherSite(identity.site));
        }
        if identity.who != Who::Node(node.clone()) {
            return Err(Obstacle::OtherNode(identity.who.clone()));
        }
        if record.keys.as_ref().is_some_and(|keys| !keys.contains(key)) {
            return Err(Obstacle::RetiredKey);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use quorate_trust::{NodeKey, Roots, SigningRequest, pem_of};

    use super::*;
    use crate::agent_package::deb;

    const BARE: &str = "Welcome! quorate-form=deb\nquorate-machine=x86_64\nquorate-machine-id=one\n\
                        quorate-systemd=yes\nquorate-agent=missing\n";

    fn needs(printed: &str, record: &Record, reinstalled: bool) -> Result<Needs, Vec<Obstacle>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, deb("quorate-agent", "0.2.0-1", "amd64")).unwrap();
        let packages = AgentPackages::find(&[file.path().into()]).unwrap();
        Machine::parse(printed).unwrap().needs(
            &"cp-1".parse().unwrap(),
            record,
            &packages,
            reinstalled,
        )
    }

    /// Returns the output of a machine that is enrolled with a new site, and that site's record.
    fn enrolled(name: &str) -> (String, Record) {
        let (site, now, key) = (SiteId::random(), SystemTime::now(), NodeKey::generate().unwrap());
        let request = SigningRequest::from_der(&key.request().unwrap()).unwrap();
        let roots = Roots::create(site, now).unwrap();
        let issued = roots.certify_node(&name.parse().unwrap(), &request, now).unwrap();
        let chain = pem_of(&issued.chain[0]);
        let chain = String::from_iter(chain.lines().map(|line| format!("quorate-chain={line}\n")));
        let record = Record {
            site: Some(site),
            keys: Some(vec![key.key_digest()]),
            machine_id: Some("one".to_owned()),
        };
        (BARE.replace("missing", "stopped") + &chain, record)
    }

    #[test]
    fn each_stage_continues_with_what_is_missing() {
        let steps = |printed: &str, record| {
            let needs = needs(printed, record, false).unwrap();
            (needs.package.is_some(), needs.enrolment)
        };
        let (none, (printed, record)) = (Record::default(), enrolled("cp-1"));
        let installed = BARE.replace("missing", "stopped");
        assert_eq!(steps(BARE, &none), (true, true));
        assert_eq!(steps(&installed, &none), (false, true));
        // The site has signed a certificate that has not arrived.
        assert_eq!(steps(&installed, &record), (false, true));
        assert_eq!(steps(&printed, &record), (false, false));
    }

    #[test]
    fn foreign_identity_is_kept() {
        let ((ours, record), (theirs, of_theirs)) = (enrolled("cp-1"), enrolled("cp-2"));
        let first = |printed, record| needs(printed, record, true).unwrap_err().remove(0);
        let (none, removed) = (Record::default(), Record { keys: Some(vec![]), ..record.clone() });
        assert!(matches!(first(&ours, &none), Obstacle::OtherSite(_)));
        assert!(matches!(first(&theirs, &record), Obstacle::OtherSite(_)));
        assert!(matches!(first(&theirs, &of_theirs), Obstacle::OtherNode(_)));
        assert!(matches!(first(&ours, &removed), Obstacle::RetiredKey));
    }

    #[test]
    fn name_passes_to_another_machine_on_request() {
        let (other, (_, record)) = (BARE.replace("=one", "=two"), enrolled("cp-1"));
        let refused = needs(&other, &record, false).unwrap_err();
        assert!(matches!(refused[..], [Obstacle::OtherMachine(_)]));
        assert!(refused[0].is_other_machine());
        assert!(needs(&other, &record, true).unwrap().enrolment);
    }

    #[test]
    fn all_obstacles_of_a_machine_are_listed() {
        let odd = BARE.replace("x86_64", "aarch64").replace("systemd=yes", "systemd=no");
        let found = needs(&odd, &Record::default(), false).unwrap_err();
        assert!(matches!(found[..], [Obstacle::Unsupported(_), Obstacle::Package(_)]));
        assert!(matches!(Machine::parse("This account is locked"), Err(Obstacle::Incomplete(_))));
    }
}
