//! Rotates both root CAs with overlap. Its state is derived from the bundle, the authorities and
//! the nodes, so it can be interrupted at any time and run again.
//!
//! First all nodes get a bundle with the new roots. Then the site signs with them, and renews all
//! nodes. The old roots are removed last, and only on request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use quorate_proto::NodeName;
use quorate_trust::RootsPem;
use serde::Serialize;

use super::folder::lock;
use super::keys::{
    keep, keep_next_root_keys, load_root_keys, root_keys_folder, root_keys_of, settle_root_keys,
};
use super::{RenewalMode, Site, SiteError, renew_all, trust};
use crate::fleet::Pushed;
use crate::spec::ClusterSpec;

/// The phase of a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// One root of each kind: no rotation is in progress.
    Standby,
    /// The new roots are distributed to the nodes; the old ones still sign.
    Announced,
    /// The new roots sign; the old ones are still trusted.
    InUse,
}

/// Reports a completed change, of a node or of the site, before the next one starts.
pub type Report<'a> = dyn FnMut(Option<NodeName>, String) -> Result<(), SiteError> + Send + 'a;

/// A rotation.
#[derive(Debug, Clone, Copy)]
pub struct Rotation<'a> {
    pub state: &'a Path,
    pub spec: &'a ClusterSpec,
    pub root_keys: Option<&'a Path>,
    /// Nodes that are skipped, and must be enrolled again.
    pub without: &'a BTreeSet<NodeName>,
    /// Whether to remove the old roots.
    pub retire: bool,
}

/// The result of a rotation that cannot continue by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rotated {
    /// The old roots are removed, and all nodes are up to date.
    Complete,
    /// The old roots can be removed.
    ReadyToRetire,
    /// The rotation waits for these nodes, for these reasons.
    Waiting(Phase, BTreeMap<NodeName, String>),
}

impl Rotation<'_> {
    /// Returns the phase, and the nodes that it waits for. Changes nothing.
    pub async fn status(
        &self,
        now: SystemTime,
    ) -> Result<(Phase, BTreeMap<NodeName, String>), SiteError> {
        let site = Site::open(self.state)?;
        let phase = site.phase()?;
        let (newest, _) = site.bundle()?;
        let mut late = self.unspecified(&site, now)?;
        for (node, answer) in site.run_calls(self.spec, now)?.statuses().await {
            match answer {
                Err(error) => drop(late.insert(node, error.why())),
                Ok(status) if status.generation < newest.generation => {
                    let why = format!("it has trust bundle generation {}", status.generation);
                    late.insert(node, why);
                }
                Ok(_) => {}
            }
        }
        if phase == Phase::InUse {
            for (node, why) in self.behind(&site, now).await? {
                late.entry(node).or_insert(why);
            }
        }
        late.retain(|node, _| !self.without.contains(node));
        Ok((phase, late))
    }

    /// Continues as far as the state of the nodes allows.
    pub async fn run(
        &self,
        now: SystemTime,
        report: &mut Report<'_>,
    ) -> Result<Rotated, SiteError> {
        loop {
            // Reads everything again after each phase.
            let site = Arc::new(Site::open(self.state)?);
            let phase = site.phase()?;
            if phase == Phase::Standby && !self.retire {
                site.announce(self.root_keys, now)?;
                let text =
                    "created new roots; the old ones sign until every node trusts the new ones";
                report(None, text.to_owned())?;
                continue;
            }
            let mut late = self.unspecified(&site, now)?;
            late.extend(self.push(&site, now, report).await?);
            if phase == Phase::InUse {
                self.renew(&site, now, report).await?;
                for (node, why) in self.behind(&site, now).await? {
                    late.entry(node).or_insert(why);
                }
            }
            late.retain(|node, _| !self.without.contains(node));
            if !late.is_empty() {
                for (node, why) in &late {
                    report(Some(node.clone()), format!("waiting: {why}"))?;
                }
                return Ok(Rotated::Waiting(phase, late));
            }
            match phase {
                Phase::Standby => {
                    settle_root_keys(&site.root_keys(self.root_keys), &site.roots.to_pem())?;
                    let text = "rotation complete: old roots removed, all nodes up to date; replace copies of \
                                the root keys";
                    report(None, text.to_owned())?;
                    return Ok(Rotated::Complete);
                }
                Phase::Announced => {
                    let void = site.use_new(self.root_keys, now)?;
                    report(
                        None,
                        "every node trusts the new roots, which sign from now on".to_owned(),
                    )?;
                    for node in void {
                        let text = format!(
                            "the enrolment token of {node} is revoked, as it pins the old root: run `quorate node \
                             token {node}`"
                        );
                        report(None, text)?;
                    }
                }
                Phase::InUse if self.retire => {
                    site.retire(self.root_keys, now)?;
                    report(None, "removed the old roots from the trust bundle".to_owned())?;
                }
                Phase::InUse => {
                    let text = "every node uses the new roots: issue new credentials to operators, then run \
                                `quorate trust rotate --retire` to remove the old roots";
                    report(None, text.to_owned())?;
                    return Ok(Rotated::ReadyToRetire);
                }
            }
        }
    }

    /// Returns nodes that have a certificate but are not in the specification, so that they cannot
    /// be updated.
    fn unspecified(
        &self,
        site: &Site,
        now: SystemTime,
    ) -> Result<BTreeMap<NodeName, String>, SiteError> {
        let why = "it has a certificate of this site, but is not in the specification";
        Ok(site
            .enrolled_beside(self.spec, now)?
            .into_iter()
            .map(|node| (node, why.to_owned()))
            .collect())
    }

    /// Sends the newest bundle to all nodes, and returns those without it.
    async fn push(
        &self,
        site: &Site,
        now: SystemTime,
        report: &mut Report<'_>,
    ) -> Result<BTreeMap<NodeName, String>, SiteError> {
        let (newest, signed) = site.bundle()?;
        let calls = site.run_calls(self.spec, now)?;
        let statuses = calls.statuses().await;
        let pushed = calls.push(statuses, newest.generation, &signed.to_json()).await;
        let mut late = BTreeMap::new();
        for (node, answer) in pushed {
            match answer {
                Ok(Pushed::Updated(generation) | Pushed::Current(generation)) => {
                    report(Some(node), format!("has trust bundle generation {generation}"))?;
                }
                Ok(Pushed::Newer(generation)) => {
                    let why = format!(
                        "it has trust bundle generation {generation}, newer than the state directory: restore the \
                         newest backup"
                    );
                    late.insert(node, why);
                }
                Err(error) => drop(late.insert(node, error.why())),
            }
        }
        Ok(late)
    }

    /// Renews all nodes whose certificate is not signed by the new root.
    async fn renew(
        &self,
        site: &Arc<Site>,
        now: SystemTime,
        report: &mut Report<'_>,
    ) -> Result<(), SiteError> {
        let behind = self.behind(site, now).await?.into_keys().collect();
        let calls = site.run_calls(self.spec, now)?;
        // Failed renewals are found by the next check.
        for (node, renewed) in renew_all(site, &calls, behind, RenewalMode::Now, now).await {
            if renewed.is_ok() {
                report(Some(node), "renewed its certificate with the new root".to_owned())?;
            }
        }
        Ok(())
    }

    /// Returns the nodes that do not yet accept operators of the new root, or use a certificate of
    /// the old one.
    async fn behind(
        &self,
        site: &Site,
        now: SystemTime,
    ) -> Result<BTreeMap<NodeName, String>, SiteError> {
        let [_, nodes] = site.newest_roots()?;
        let mut credentials = site.run_credentials(now)?.credentials;
        credentials.peer_roots_pem = nodes;
        let answers = site.trust_calls(self.spec, credentials)?.statuses().await;
        Ok(answers
            .into_iter()
            .filter_map(|(node, answer)| Some((node, answer.err()?.why())))
            .collect())
    }
}

impl Site {
    /// Returns the phase of the rotation.
    pub fn phase(&self) -> Result<Phase, SiteError> {
        let (bundle, _) = self.bundle()?;
        if bundle.operator_roots.len() < 2 && bundle.node_roots.len() < 2 {
            return Ok(Phase::Standby);
        }
        let [newest, _] = bundle.newest_roots().map_err(SiteError::Trust)?;
        let first = bundle.operator_roots.first().is_some_and(|first| first == newest);
        Ok(if first { Phase::InUse } else { Phase::Announced })
    }

    fn newest_roots(&self) -> Result<[String; 2], SiteError> {
        let (bundle, _) = self.bundle()?;
        let newest = bundle.newest_roots().map_err(SiteError::Trust)?;
        Ok(newest.map(str::to_owned))
    }

    fn root_keys(&self, root_keys: Option<&Path>) -> std::path::PathBuf {
        root_keys_folder(&self.folder, root_keys)
    }

    /// Creates new roots, and adds them to the bundle. Keys without a bundle are replaced by the
    /// next attempt.
    fn announce(&self, root_keys: Option<&Path>, now: SystemTime) -> Result<(), SiteError> {
        let keys = load_root_keys(&self.folder, root_keys, self.id())?;
        let _lock = lock(&self.folder)?;
        let folder = self.root_keys(root_keys);
        // The previous rotation may have been interrupted before its last step.
        settle_root_keys(&folder, &self.roots.to_pem())?;
        let (mut bundle, _) = self.bundle()?;
        let next = keys.successor(now).map_err(SiteError::Trust)?;
        keep_next_root_keys(&folder, &next)?;
        let first = next.first_bundle(now);
        bundle.operator_roots.extend(first.operator_roots);
        bundle.node_roots.extend(first.node_roots);
        self.keep_bundle(root_keys, &trust::sign_next(&keys, &mut bundle, now)?)
    }

    /// Switches to the new roots, and returns the nodes whose enrolment tokens this revokes, as
    /// they pin the old root.
    fn use_new(
        &self,
        root_keys: Option<&Path>,
        now: SystemTime,
    ) -> Result<Vec<NodeName>, SiteError> {
        let [operators, nodes] = self.newest_roots()?;
        let keys = root_keys_of([&operators, &nodes], &self.root_keys(root_keys), self.id())?;
        let _lock = lock(&self.folder)?;
        let void = self.store()?.void_tokens(now).map_err(SiteError::Store)?;
        keep(&self.folder, &keys.issue(now).map_err(SiteError::Trust)?)?;
        let (mut bundle, _) = self.bundle()?;
        // The roots in use come first.
        let new_first = |roots: &mut Vec<String>, new: &String| {
            roots.sort_by_key(|root| root != new);
        };
        new_first(&mut bundle.operator_roots, &operators);
        new_first(&mut bundle.node_roots, &nodes);
        self.keep_bundle(root_keys, &trust::sign_next(&keys, &mut bundle, now)?)?;
        Ok(void)
    }

    /// Removes the old roots from the bundle.
    fn retire(&self, root_keys: Option<&Path>, now: SystemTime) -> Result<(), SiteError> {
        let keys = load_root_keys(&self.folder, root_keys, self.id())?;
        let _lock = lock(&self.folder)?;
        let (mut bundle, _) = self.bundle()?;
        let RootsPem { operators_pem, nodes_pem, .. } = self.roots.to_pem();
        bundle.operator_roots = vec![operators_pem];
        bundle.node_roots = vec![nodes_pem];
        self.keep_bundle(root_keys, &trust::sign_next(&keys, &mut bundle, now)?)
    }
}

#[cfg(test)]
mod tests;
