//! The two root certificates of a site, and the issuing authorities below them, which sign all leaf
//! certificates.
//!
//! The type of the holder determines the issuing authority, usage and lifetime of a certificate, so
//! callers cannot mix them up. Only [`RootKeys`] contains the keys of the roots, which may be
//! stored offline.

use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose as Usage;
use rustls::pki_types::CertificateDer;

use super::authority::{Authority, BACKDATE, IssuedCertificate, SigningRequest};
use super::bundle::{SignedBundle, TrustBundle, signed_bytes};
use super::certificate::{KeyDigest, not_after, not_before};
use super::credentials::{Credentials, GrantedIdentity};
use super::error::TrustError;
use super::identity::{Identity, OperatorName, SiteId, Who};
use super::pem::{certificates, pem_of};
use super::policy::OPERATOR_LIFETIME;
use quorate_proto::NodeName;
use quorate_proto::Role;
use quorate_proto::Secret;

const DAY: Duration = Duration::from_hours(24);
/// Certificates of nodes are renewed by commands of the coordinator, which may not run for months.
const NODE_LIFETIME: Duration = Duration::from_hours(24 * 90);

/// The root certificates of a site, with the issuing authorities.
#[derive(Debug)]
pub struct Roots {
    site: SiteId,
    operators: Branch,
    nodes: Branch,
}

/// A root certificate, and the issuing authority below it.
#[derive(Debug)]
struct Branch {
    root: CertificateDer<'static>,
    issuing: Authority,
}

/// The contents of [`Roots`] as PEM, for storage. It does not contain the keys of the roots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RootsPem {
    pub operators_pem: String,
    pub operators_issuing_pem: String,
    /// Of the issuing authority.
    pub operators_key_pem: Secret,
    pub nodes_pem: String,
    pub nodes_issuing_pem: String,
    /// Of the issuing authority.
    pub nodes_key_pem: Secret,
}

/// The root certificates of a site with their keys.
#[derive(Debug)]
pub struct RootKeys {
    site: SiteId,
    operators: Authority,
    nodes: Authority,
}

impl RootKeys {
    /// Creates root certificates that are valid for ten years.
    pub fn create(site: SiteId, now: SystemTime) -> Result<Self, TrustError> {
        Ok(Self {
            site,
            operators: Authority::root(&format!("quorate operators of site {site}"), now)?,
            nodes: Authority::root(&format!("quorate nodes of site {site}"), now)?,
        })
    }

    /// Creates the next root certificates. They are always newer than these, even if the clock was
    /// set back, because the newer ones are found by their start of validity.
    pub fn successor(&self, now: SystemTime) -> Result<Self, TrustError> {
        let own = [&self.operators.certificate, &self.nodes.certificate].map(not_before);
        let [operators, nodes] = own;
        let own = u64::try_from(operators?.max(nodes?)).unwrap_or_default();
        let after = SystemTime::UNIX_EPOCH + Duration::from_secs(own) + BACKDATE;
        Self::create(self.site, now.max(after + Duration::from_secs(1)))
    }

    /// Returns whether the key belongs to this root certificate.
    pub fn is_key_of(key: &Secret, root_pem: &str) -> bool {
        Authority::load(root_pem, key, "the root").is_ok()
    }

    /// Reads the keys of the operators' root and of the nodes' root, which are PEM.
    ///
    /// # Errors
    /// If a key does not belong to its root certificate.
    pub fn load(
        site: SiteId,
        [operators_pem, nodes_pem]: [&str; 2],
        operators_key: &Secret,
        nodes_key: &Secret,
    ) -> Result<Self, TrustError> {
        Ok(Self {
            site,
            operators: Authority::load(operators_pem, operators_key, "the operators' root")?,
            nodes: Authority::load(nodes_pem, nodes_key, "the nodes' root")?,
        })
    }

    /// Returns the keys of the operators' root and of the nodes' root as PEM.
    pub fn keys_pem(&self) -> (Secret, Secret) {
        (self.operators.key_pem(), self.nodes.key_pem())
    }

    /// Returns the first trust bundle of a site, of generation 1.
    pub fn first_bundle(&self, now: SystemTime) -> TrustBundle {
        let since = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        TrustBundle {
            site: self.site,
            generation: 1,
            issued_at: i64::try_from(since.as_secs()).unwrap_or(i64::MAX),
            operator_roots: vec![pem_of(&self.operators.certificate)],
            node_roots: vec![pem_of(&self.nodes.certificate)],
            epoch: 0,
            deny: Vec::new(),
        }
    }

    /// Signs a bundle with the operators' root.
    pub fn sign(&self, bundle: &TrustBundle) -> Result<SignedBundle, TrustError> {
        let signature = self.operators.sign_bytes(&signed_bytes(&bundle.canonical()))?;
        let signer = KeyDigest::of_certificate(&self.operators.certificate)?;
        Ok(SignedBundle::new(bundle, signer, &signature))
    }

    /// Creates issuing authorities with new keys, valid for a year.
    pub fn issue(&self, now: SystemTime) -> Result<Roots, TrustError> {
        let Self { site, operators, nodes } = self;
        let below = |root: &Authority, of: &str| {
            let issuing = root.issuing(&format!("quorate {of} of site {site}, issuing"), now)?;
            Ok(Branch { root: root.certificate.clone(), issuing })
        };
        let (operators, nodes) = (below(operators, "operators")?, below(nodes, "nodes")?);
        Ok(Roots { site: *site, operators, nodes })
    }
}

impl Roots {
    /// Creates roots and issuing authorities, and deletes the keys of the roots. Only leaf
    /// certificates can be signed then.
    pub fn create(site: SiteId, now: SystemTime) -> Result<Self, TrustError> {
        RootKeys::create(site, now)?.issue(now)
    }

    /// Reads the roots and issuing authorities from PEM.
    ///
    /// # Errors
    /// If a text is not PEM, or a key does not belong to its certificate.
    pub fn load(site: SiteId, pem: &RootsPem) -> Result<Self, TrustError> {
        let branch = |root: &str, issuing: &str, key: &Secret, what| {
            let root = certificates(root, what)?;
            let root = root.into_iter().next().ok_or(TrustError::Pem { what })?;
            Ok(Branch { root, issuing: Authority::load(issuing, key, what)? })
        };
        let RootsPem { operators_pem, operators_issuing_pem, operators_key_pem, .. } = pem;
        let RootsPem { nodes_pem, nodes_issuing_pem, nodes_key_pem, .. } = pem;
        let what = "the operators' issuing authority";
        let operators = branch(operators_pem, operators_issuing_pem, operators_key_pem, what)?;
        let what = "the nodes' issuing authority";
        let nodes = branch(nodes_pem, nodes_issuing_pem, nodes_key_pem, what)?;
        Ok(Self { site, operators, nodes })
    }

    /// For keeping.
    pub fn to_pem(&self) -> RootsPem {
        RootsPem {
            operators_pem: pem_of(&self.operators.root),
            operators_issuing_pem: pem_of(&self.operators.issuing.certificate),
            operators_key_pem: self.operators.issuing.key_pem(),
            nodes_pem: pem_of(&self.nodes.root),
            nodes_issuing_pem: pem_of(&self.nodes.issuing.certificate),
            nodes_key_pem: self.nodes.issuing.key_pem(),
        }
    }

    /// Returns the site that the certificates name.
    pub fn site(&self) -> SiteId {
        self.site
    }

    /// Returns the end of validity of each authority, in seconds since 1970.
    pub fn ends(&self) -> Result<[(&'static str, i64); 4], TrustError> {
        Ok([
            ("operators-root", not_after(&self.operators.root)?),
            ("operators-issuing", not_after(&self.operators.issuing.certificate)?),
            ("nodes-root", not_after(&self.nodes.root)?),
            ("nodes-issuing", not_after(&self.nodes.issuing.certificate)?),
        ])
    }

    /// Returns the digest of the operators' root key, which enrolment tokens pin.
    pub fn pin(&self) -> Result<KeyDigest, TrustError> {
        KeyDigest::of_certificate(&self.operators.root)
    }

    /// Issues a certificate of 90 days to a node, as server and client.
    pub fn certify_node(
        &self,
        node: &NodeName,
        request: &SigningRequest,
        now: SystemTime,
    ) -> Result<IssuedCertificate, TrustError> {
        let identity = Identity { site: self.site, who: Who::Node(node.clone()) };
        let usages = [Usage::ServerAuth, Usage::ClientAuth];
        let until = self.nodes.until(now + NODE_LIFETIME)?;
        let leaf = self.nodes.issuing.sign(&identity, &usages, now, until, &request.key)?;
        Ok(IssuedCertificate { chain: self.node_chain(leaf), not_after: until })
    }

    /// Returns the chain of a node: the leaf certificate and its issuing authority.
    pub fn node_chain(&self, leaf: CertificateDer<'static>) -> Vec<CertificateDer<'static>> {
        vec![leaf, self.nodes.issuing.certificate.clone()]
    }

    /// Returns the reply to an enrolment, with a chain of [`Self::certify_node`] and without a
    /// trust bundle.
    pub fn grant(&self, chain: Vec<CertificateDer<'static>>) -> GrantedIdentity {
        let (operator_root, node_root) = (self.operators.root.clone(), self.nodes.root.clone());
        GrantedIdentity { chain, operator_root, node_root, bundle: String::new() }
    }

    /// Issues credentials to an operator. They are valid for 90 days at most, because agents reject
    /// longer ones.
    pub fn operator(
        &self,
        name: &OperatorName,
        role: Role,
        lifetime: Duration,
        now: SystemTime,
    ) -> Result<Credentials, TrustError> {
        let who = Who::Operator { name: name.clone(), role };
        let identity = Identity { site: self.site, who };
        let until = now + lifetime.min(OPERATOR_LIFETIME);
        let (chain_pem, key_pem) = self.operators.leaf(&identity, Usage::ClientAuth, now, until)?;
        Ok(Credentials { chain_pem, key_pem, peer_roots_pem: pem_of(&self.nodes.root) })
    }

    /// Issues credentials for the enrolment service, for a day; they are never stored. The chain
    /// includes the root, because a node that enrols has only the digest of its key.
    pub fn service(&self, now: SystemTime) -> Result<Credentials, TrustError> {
        self.coordinator(Usage::ServerAuth, now)
    }

    /// Issues credentials to call a node that waits to be claimed. Otherwise like
    /// [`Self::service`].
    pub fn claimer(&self, now: SystemTime) -> Result<Credentials, TrustError> {
        self.coordinator(Usage::ClientAuth, now)
    }

    fn coordinator(&self, usage: Usage, now: SystemTime) -> Result<Credentials, TrustError> {
        let identity = Identity { site: self.site, who: Who::Coordinator };
        let (chain_pem, key_pem) = self.operators.leaf(&identity, usage, now, now + DAY)?;
        Ok(Credentials {
            chain_pem: chain_pem + &pem_of(&self.operators.root),
            key_pem,
            peer_roots_pem: pem_of(&self.nodes.root),
        })
    }
}

impl Branch {
    /// Limits the validity of a leaf certificate to that of its issuing authority.
    fn until(&self, wanted: SystemTime) -> Result<SystemTime, TrustError> {
        let end = u64::try_from(not_after(&self.issuing.certificate)?).unwrap_or_default();
        Ok(wanted.min(SystemTime::UNIX_EPOCH + Duration::from_secs(end)))
    }

    /// Issues a leaf certificate with a new key. Returns the chain and the key as PEM.
    fn leaf(
        &self,
        identity: &Identity,
        usage: Usage,
        now: SystemTime,
        until: SystemTime,
    ) -> Result<(String, Secret), TrustError> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(TrustError::Issue)?;
        let leaf = self.issuing.sign(identity, &[usage], now, self.until(until)?, &key)?;
        let chain_pem = pem_of(&leaf) + &pem_of(&self.issuing.certificate);
        Ok((chain_pem, Secret::new(key.serialize_pem())))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose};

    use super::*;
    use crate::NodeKey;

    fn roots() -> Roots {
        Roots::create(SiteId::random(), SystemTime::UNIX_EPOCH + DAY).unwrap()
    }

    #[test]
    fn roots_with_swapped_keys_are_rejected() {
        let keys = RootKeys::create(SiteId::random(), SystemTime::UNIX_EPOCH + DAY).unwrap();
        let roots = keys.issue(SystemTime::UNIX_EPOCH + DAY).unwrap();
        let pem = roots.to_pem();
        let loaded = Roots::load(roots.site(), &pem).unwrap();
        assert_eq!(loaded.pin().unwrap(), roots.pin().unwrap());
        assert_eq!(loaded.to_pem(), pem);
        let swapped = RootsPem { operators_key_pem: pem.nodes_key_pem.clone(), ..pem.clone() };
        let error = Roots::load(roots.site(), &swapped).unwrap_err();
        assert!(matches!(error, TrustError::KeyMismatch(_)), "{error}");

        let (operators, nodes) = keys.keys_pem();
        let of_roots = [&*pem.operators_pem, &*pem.nodes_pem];
        let again = RootKeys::load(roots.site(), of_roots, &operators, &nodes).unwrap();
        assert_eq!(
            again.issue(SystemTime::UNIX_EPOCH + DAY).unwrap().pin().unwrap(),
            roots.pin().unwrap()
        );
        let error = RootKeys::load(roots.site(), of_roots, &nodes, &operators).unwrap_err();
        assert!(matches!(error, TrustError::KeyMismatch("the operators' root")), "{error}");
    }

    #[test]
    fn leaf_does_not_outlive_issuing_ca() {
        let now = SystemTime::UNIX_EPOCH + DAY;
        let roots = Roots::create(SiteId::random(), now).unwrap();
        let pem = roots.to_pem();
        for text in [&pem.operators_issuing_pem, &pem.nodes_issuing_pem] {
            let der = certificates(text, "it").unwrap();
            let (_, issuing) = x509_parser::parse_x509_certificate(&der[0]).unwrap();
            let constraints = issuing.basic_constraints().unwrap().unwrap().value;
            assert_eq!((constraints.ca, constraints.path_len_constraint), (true, Some(0)));
            let validity = issuing.validity();
            let days = (validity.not_after.timestamp() - validity.not_before.timestamp()) / 86_400;
            assert_eq!(days, 365);
        }
        let key = NodeKey::generate().unwrap();
        let request = SigningRequest::from_der(&key.request().unwrap()).unwrap();
        let node = NodeName::try_from("cp-1").unwrap();
        let late = now + 300 * DAY;
        let issued = roots.certify_node(&node, &request, late).unwrap();
        assert_eq!(issued.not_after, now + 365 * DAY);
    }

    #[test]
    fn csr_provides_only_the_key() {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut greedy = CertificateParams::new(vec!["admin.example".to_owned()]).unwrap();
        greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        greedy.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let der = greedy.serialize_request(&key).unwrap();

        let request = SigningRequest::from_der(der.der()).unwrap();
        let node = NodeName::try_from("cp-1").unwrap();
        let issued = roots().certify_node(&node, &request, SystemTime::UNIX_EPOCH + DAY).unwrap();

        let (_, leaf) = x509_parser::parse_x509_certificate(&issued.chain[0]).unwrap();
        assert!(!leaf.is_ca());
        assert!(!leaf.key_usage().unwrap().unwrap().value.key_cert_sign());
        assert_eq!(leaf.subject().iter().count(), 0);
        let names = format!("{:?}", leaf.subject_alternative_name().unwrap().unwrap().value);
        assert!(names.contains(":node:cp-1") && !names.contains("admin"), "{names}");
        assert_eq!(KeyDigest::of_certificate(&issued.chain[0]).unwrap(), request.key_digest());
    }

    #[test]
    fn invalid_csr_is_rejected() {
        let mut der = NodeKey::generate().unwrap().request().unwrap();
        if let Some(last) = der.last_mut() {
            *last ^= 1;
        }
        assert!(SigningRequest::from_der(&der).is_err());

        let ed25519 = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let der = CertificateParams::default().serialize_request(&ed25519).unwrap();
        let error = SigningRequest::from_der(der.der()).unwrap_err();
        assert!(matches!(error, TrustError::Request(_)), "{error}");
        assert!(SigningRequest::from_der(&[0; 4097]).is_err());
    }

    #[test]
    fn keys_are_not_printed() {
        let roots = roots();
        let key = NodeKey::generate().unwrap();
        let printed = format!("{roots:?} {:?} {key:?}", roots.to_pem());
        assert!(!printed.contains("PRIVATE"), "{printed}");
        let secret = key.to_pem();
        let body = secret.expose().lines().nth(1).unwrap();
        assert!(!printed.contains(body), "{printed}");
    }
}
