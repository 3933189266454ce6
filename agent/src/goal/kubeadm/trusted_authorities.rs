//! Goal: ca.crt has the certificates of the current stage of a replacement, and API server and
//! kubelet have read it.
//!
//! The plan takes the next stage when all nodes have reached this one.

use std::time::Duration;

use quorate_proto::goal::{CaRotation, CaStage, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::guard;
use crate::goal::{Work, wait};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{CA, CA_KEY, NEXT, SIGNING_CA, pki};
use crate::node::facts;

/// Components read the file within a minute.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    if let Some(why) = guard::foreign_data(host, node, node.cluster.ca.as_ref()).await? {
        return Ok(Finding::Refused { why });
    }
    let Some(rotation) = &node.cluster.ca_rotation else { return Ok(Finding::Satisfied) };
    let wanted = match wanted(host, rotation).await {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        wanted => wanted?,
    };
    let mut drifts = Vec::new();
    if host.text(CA).await?.unwrap_or_default() != wanted.concat() {
        drifts.push(Drift::new(CA, "content differs", text(rotation.stage)));
    } else if !signs(host, node, rotation).await? {
        drifts.push(Drift::new(CA_KEY, "the key of the former authority", "that of the next one"));
    } else if facts::authority(host).await?.is_some_and(|authority| authority.is_new) {
        drifts.push(Drift::new(CA, "written a moment ago", "read by API server and kubelet"));
    }
    let leftovers = leftovers(host, rotation).await?.into_iter();
    drifts.extend(leftovers.map(|path| Drift::new(path, "present", "removed")));
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    let Some(rotation) = &node.cluster.ca_rotation else { return Ok(()) };
    work.progress.doing(ActivityKind::Own, "changing the trusted certificate authorities");
    let wanted = wanted(host, rotation).await?;
    if !signs(host, node, rotation).await? {
        let path = format!("{NEXT}/ca.key");
        let key = host.read_secret(&path).await?;
        let key = key.ok_or_else(|| HostError::NotYet(format!("{path} is missing")))?;
        // Until both files belong together, the controller manager signs with the former authority.
        let signing = wanted.first().cloned().unwrap_or_default();
        host.write(SIGNING_CA, signing.as_bytes(), 0o644).await?;
        host.write(CA_KEY, key.expose().as_bytes(), 0o600).await?;
    }
    let wanted = wanted.concat();
    if host.text(CA).await?.unwrap_or_default() != wanted {
        host.write(CA, wanted.as_bytes(), 0o644).await?;
    }
    for path in leftovers(host, rotation).await? {
        host.remove(&path).await?;
    }
    let what = format!("API server and kubelet of {} have read {CA}", node.node);
    wait::until(|| check(host, node), host, work, &what, TIMEOUT).await
}

/// Returns the certificates for ca.crt. Those of a later stage stay.
///
/// # Errors
/// If the present authority has not signed the next one: its certificate comes from another node.
async fn wanted(host: &dyn Host, rotation: &CaRotation) -> Result<Vec<String>> {
    let CaRotation { stage, authority_pem, cross_pem, .. } = rotation;
    let own = pki::certificates(&host.text(CA).await?.unwrap_or_default());
    let (known, former): (Vec<String>, Vec<String>) =
        own.iter().cloned().partition(|pem| pki::have_same_key(pem, authority_pem));
    let signs = own.first().is_some_and(|first| known.first() == Some(first));
    let is_signed =
        || own.first().is_some_and(|own| pki::is_cross_certificate(cross_pem, authority_pem, own));
    match stage {
        CaStage::Trusted if !known.is_empty() => Ok(own),
        CaStage::Trusted if is_signed() => {
            // Only the first one was verified.
            Ok(own.into_iter().chain([pki::first_certificate(authority_pem)]).collect())
        }
        CaStage::Signing if !known.is_empty() => Ok([known, former].concat()),
        CaStage::Alone | CaStage::Complete if signs => Ok(known),
        CaStage::Trusted | CaStage::Signing | CaStage::Alone | CaStage::Complete => {
            Err(HostError::Refused(format!(
                "the authority in {CA} has not signed the next one: compare this file on the control planes, \
             then run the same command again"
            )))
        }
    }
}

/// Returns whether the key of a control plane belongs to the authority of this stage.
async fn signs(host: &dyn Host, node: &KubeNode, rotation: &CaRotation) -> Result<bool> {
    if !node.is_control_plane() || rotation.stage == CaStage::Trusted {
        return Ok(true);
    }
    let key = host.read(CA_KEY).await?.unwrap_or_default();
    Ok(pki::is_key_of(&key, rotation.authority_pem.as_bytes()))
}

/// Returns the files that only the replacement needed.
async fn leftovers(host: &dyn Host, rotation: &CaRotation) -> Result<Vec<String>> {
    if rotation.stage != CaStage::Complete {
        return Ok(Vec::new());
    }
    let signing = host.read(SIGNING_CA).await?.map(|_| SIGNING_CA.to_owned());
    let next = host.list(NEXT).await?.into_iter().map(|file| format!("{NEXT}/{file}"));
    // The pair of certificate and key comes last: it shows that the replacement is incomplete.
    Ok(signing.into_iter().chain(next.rev()).collect())
}

fn text(stage: CaStage) -> &'static str {
    match stage {
        CaStage::Trusted => "with the next authority",
        CaStage::Signing => "with the next authority as the first one",
        CaStage::Alone | CaStage::Complete => "without the former authority",
    }
}
