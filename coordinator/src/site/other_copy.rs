//! Learns from the nodes what another copy of the site has done: its denials, and the keys that it
//! has renewed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use futures_util::future::join_all;
use quorate_proto::NodeName;
use quorate_trust::{Denied, Leaf, NodeKeys, SignedBundle, TrustBundle};

use super::folder::lock;
use super::keys::load_root_keys;
use super::{AgentTrust, Site, SiteError, trust};
use crate::fleet::{FleetError, Statuses};
use crate::store::{StoredCertificate, seconds};

impl Site {
    /// Makes the site's bundle the newest one, with the denials of all these bundles of nodes. Two
    /// that differ need a new signature; without the root keys they stay as they are.
    ///
    /// Returns a node with other roots, if there is one. Nothing is changed then, because a bundle
    /// from here would undo their rotation.
    pub(crate) fn merge_bundles(
        &self,
        of_nodes: BTreeMap<String, NodeName>,
        root_keys: Option<&Path>,
        now: SystemTime,
    ) -> Result<Option<NodeName>, SiteError> {
        let _lock = lock(&self.folder)?;
        let (own, signed) = self.bundle()?;
        let judge = TrustBundle { generation: 0, ..own.clone() };
        let mut all = vec![(own.clone(), signed)];
        for (json, node) in of_nodes {
            // A node cannot prevent a denial with a bundle that no root has signed.
            let Ok(signed) = SignedBundle::from_json(&json) else { continue };
            let Ok(bundle) = judge.accept(&signed) else { continue };
            let has_own_roots = (&bundle.operator_roots, &bundle.node_roots)
                == (&own.operator_roots, &own.node_roots);
            if !has_own_roots && bundle.generation >= own.generation {
                return Ok(Some(node));
            }
            all.push((bundle, signed));
        }
        all.sort_by_key(|(bundle, _)| bundle.generation);
        let Some((newest, mut signed)) = all.pop() else { return Ok(None) };
        let mut merged = newest.clone();
        for (other, _) in &all {
            merged.epoch = merged.epoch.max(other.epoch);
            for denial in other.deny.iter().filter(|it| it.until >= seconds(now)) {
                if !merged.deny.contains(denial) {
                    merged.deny.push(denial.clone());
                }
            }
        }
        let has_twin =
            all.iter().any(|(it, _)| it.generation == newest.generation && *it != newest);
        if merged != newest || has_twin {
            if !self.has_root_keys(root_keys) {
                return Ok(None);
            }
            let keys = load_root_keys(&self.folder, root_keys, self.id())?;
            signed = trust::sign_next(&keys, &mut merged, now)?;
        }
        if merged != own {
            self.retire_denied(&merged, &own)?;
            trust::keep(&self.folder, &signed)?;
        }
        Ok(None)
    }

    fn retire_denied(&self, bundle: &TrustBundle, previous: &TrustBundle) -> Result<(), SiteError> {
        let mut store = self.store()?;
        let new = Vec::from_iter(bundle.deny.iter().filter(|it| !previous.deny.contains(it)));
        for held in store.node_certificates().map_err(SiteError::Store)? {
            let key = Denied::Key(held.key.to_string());
            if held.state.is_of_use() && new.iter().any(|denial| denial.who == key) {
                store.retire_node(&held.node).map_err(SiteError::Store)?;
            }
        }
        Ok(())
    }

    /// Records the keys that these nodes have got from another copy. Returns whether there was one.
    pub(crate) async fn learn_keys(
        &self,
        calls: &dyn AgentTrust,
        statuses: &Statuses,
    ) -> Result<bool, SiteError> {
        let strangers =
            statuses.iter().filter(|it| matches!(it.1, Err(FleetError::WrongPeer { .. })));
        let shown = strangers.map(async |(node, _)| Some((node, proven(calls, node).await?)));
        let mut has_learnt = false;
        for (node, (leaf, der)) in join_all(Vec::from_iter(shown)).await.into_iter().flatten() {
            let mut store = self.store()?;
            // A clone or an old snapshot has a key that this copy has retired.
            let is_new = store.certificate(&leaf.key).map_err(SiteError::Store)?.is_none();
            let keys = store.keys_of(node).map_err(SiteError::Store)?.unwrap_or_default();
            if !is_new || keys.is_empty() || self.denies(&leaf)? {
                continue;
            }
            let next =
                StoredCertificate { der, issued_at: leaf.not_before, not_after: leaf.not_after };
            store.renew(node, (&leaf.key, &next), (&leaf.key, &next)).map_err(SiteError::Store)?;
            store.settle_renewal(node, &leaf.key).map_err(SiteError::Store)?;
            has_learnt = true;
        }
        Ok(has_learnt)
    }
}

/// Returns the certificate of a node, if a handshake shows that the site's root has certified its key.
async fn proven(calls: &dyn AgentTrust, node: &NodeName) -> Option<(Leaf, Vec<u8>)> {
    let der = calls.shown(node, &NodeKeys::default()).ok()?.status(node).await.ok()?.certificate;
    let leaf = Leaf::read(&der.clone().into()).ok()?;
    calls.shown(node, &NodeKeys::only(leaf.key)).ok()?.status(node).await.ok()?;
    Some((leaf, der))
}

#[cfg(test)]
mod tests {
    use quorate_trust::KeyDigest;

    use super::*;
    use crate::site::Deny;

    #[test]
    fn denials_of_two_copies_are_united() {
        let (folder, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let site = Site::create(&folder.path().join("state"), now).unwrap();
        let first = site.bundle().unwrap().1;
        let deny = |key| {
            trust::keep(&site.folder, &first).unwrap();
            site.deny(&Deny::Key(KeyDigest([key; 32])), None, now).unwrap();
            site.bundle().unwrap().1.to_json()
        };
        let merged = |json: String| {
            let node = "cp-1".parse().unwrap();
            assert_eq!(site.merge_bundles([(json, node)].into(), None, now).unwrap(), None);
            let bundle = site.bundle().unwrap().0;
            (bundle.generation, bundle.deny.len())
        };
        let of_other = deny(1);
        trust::keep(&site.folder, &first).unwrap();
        assert_eq!(merged(of_other.replace("0101", "0202")), (1, 0), "it is forged");
        assert_eq!(merged(of_other.clone()), (2, 1), "it is newer");
        deny(2);
        assert_eq!(merged(of_other.clone()), (3, 2), "it has the same generation");
        assert_eq!(merged(of_other), (3, 2), "it is older");
    }
}
