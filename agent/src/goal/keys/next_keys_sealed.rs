//! Goal: the keys of a rotation are encrypted for a node that has requested them.

use quorate_proto::goal::{KeyProgress, Transfer};

use crate::goal::Work;
pub(in crate::goal) use crate::goal::kubeadm::transfer::sealed::check;
use crate::goal::kubeadm::transfer::send;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::keyring::{Keyring, Part};
use crate::kubeadm::transfer::sealed_for;

pub(in crate::goal) async fn apply(host: &dyn Host, _: &Work<'_>, goal: &Transfer) -> Result<()> {
    // The check would accept an earlier message if this one fails.
    host.remove(&sealed_for(&goal.peer)).await?;
    let mut keyring = Keyring { signing: None, ..Keyring::read(host).await? };
    let Some(rotation) = &mut keyring.rotation else {
        let why = format!("{} has no new keys: run the same command again", goal.on.node);
        return Err(HostError::Refused(why));
    };
    rotation.progress = KeyProgress::new(rotation.progress.id.clone());
    // An etcd member must not be able to decrypt the Secrets that it stores.
    if goal.on.cluster.control_planes.iter().all(|plane| plane.node != goal.peer) {
        rotation.pairs.retain(|part, _| *part == Part::Etcd);
        keyring.seeds.clear();
    }
    send(host, goal, &keyring.text()).await
}
