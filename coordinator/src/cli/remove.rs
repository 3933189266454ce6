//! `quorate node remove`: removes a node from the cluster.

use std::net::IpAddr;

use quorate_proto::{Machine, NodeName};
use tokio::time::Instant;

use super::args::{BackupArgs, EvictionArgs};
use super::procedure::{carry_out, show};
use super::reset::reset;
use super::{CliError, ClusterArgs, Exit, needs_state_folder};
use crate::plan::Blocked;
use crate::procedure::{Procedure, Removal, Then};
use crate::session::SessionError;
use crate::store::{Store, StoreError};
use crate::ui::plan_text::Detail;

/// Remove a node from the cluster: its etcd member, its Node object and its system pods
///
/// Use it for a machine that is permanently lost, or whose join did not complete. Remove the node
/// from the specification first. Without --reset nothing is changed on the machine itself.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// Name of the node, which must not be in the specification any more
    name: NodeName,
    /// Find an etcd member that never started, and has no name, by this address
    ///
    /// Default: the addresses that the node reported when it enrolled.
    #[arg(long)]
    address: Option<IpAddr>,
    /// Remove the node even if it is running; its pods move to other nodes first
    #[arg(long)]
    alive: bool,
    /// Also remove Kubernetes and etcd from the machine, which has to be running; implies --alive
    #[arg(long)]
    reset: bool,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    evictions: EvictionArgs,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RemoveArgs {
    /// Plans and runs the removal.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let session = self.cluster.open()?;
        let node = self.name.clone();
        if session.loaded.spec.node(&node).is_some() {
            return Err(SessionError::from(Blocked::StillSpecified { node }).into());
        }
        let Some(store) = &session.store else { return Err(needs_state_folder()) };
        let removal = self.removal(store)?;
        let addresses = removal.addresses.clone();
        let procedure = Procedure::Remove(removal);
        if self.dry_run {
            return show(&self.cluster, &session, &procedure, &[], Detail::Full).await;
        }
        let exit = carry_out(&self.cluster, session, procedure, began, false).await?;
        if !self.reset || exit != Exit::Success {
            return Ok(exit);
        }
        reset(&self.cluster, &self.name, &addresses).await?.ok_or_else(|| {
            let message =
                format!("the agent of {} is unreachable, its machine was not reset", self.name);
            CliError::message(Exit::Failed, message).hint(
                "run the same command again when the machine has started, with --address if it has a new \
                 address",
            )
        })
    }

    fn removal(&self, store: &Store) -> Result<Removal, StoreError> {
        let addresses = match self.address {
            Some(address) => vec![address],
            None => enrolled_at(store, &self.name)?,
        };
        Ok(Removal {
            node: self.name.clone(),
            addresses,
            alive: self.alive || self.reset,
            evictions: self.evictions.into(),
            backup: self.first.backup,
            then: if self.reset { Then::Reset } else { Then::Nothing },
        })
    }
}

/// Returns the addresses that a node reported when it enrolled.
pub(super) fn enrolled_at(store: &Store, node: &NodeName) -> Result<Vec<IpAddr>, StoreError> {
    let facts = store.enrolment_facts(node)?;
    let machine = facts.and_then(|facts| serde_json::from_str::<Machine>(&facts).ok());
    Ok(machine.map(|machine| machine.addresses).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::SystemTime;

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_trust::{KeyDigest, TokenId, VerifyKey};

    use super::*;
    use crate::cli::{Cli, SPEC, masked};
    use crate::site::Site;
    use crate::spec::Role;
    use crate::store::{Approval, Claimant, StoredCertificate, TokenRecord, TokenState};

    fn site(folder: &Path) -> Vec<String> {
        let (file, state) = (folder.join("cluster.yaml"), folder.join("state"));
        std::fs::write(&file, SPEC).unwrap();
        Site::create(&state, SystemTime::now()).unwrap();
        let at = |path: &Path| path.to_str().unwrap().to_owned();
        vec!["-f".to_owned(), at(&file), "--state".to_owned(), at(&state)]
    }

    #[tokio::test]
    async fn removal_of_specified_node_is_blocked() {
        let folder = tempfile::tempdir().unwrap();
        let mut words = ["quorate", "node", "remove", "cp-1"].map(str::to_owned).to_vec();
        words.extend(site(folder.path()));
        let error = Cli::try_parse_from(words).unwrap().run().await.unwrap_err();
        assert_eq!(error.exit, Exit::Blocked);
        assert_snapshot!(masked(&error.text(), folder.path()));
    }

    /// Enrols a node that reports this address.
    fn enrol(store: &mut Store, node: &str, address: &str) {
        let token = TokenRecord {
            id: TokenId([7; 10]),
            node: node.try_into().unwrap(),
            verify_key: VerifyKey([9; 32]),
            role: Role::ControlPlane,
            approval: Approval::Auto,
            issued_at: 0,
            not_after: i64::MAX,
            state: TokenState::Issued,
            claimant: None,
        };
        let key = KeyDigest([1; 32]);
        let certificate = StoredCertificate { der: Vec::new(), issued_at: 0, not_after: i64::MAX };
        let addresses = vec![address.parse().unwrap()];
        let facts = serde_json::to_string(&Machine { addresses, ..Machine::default() }).unwrap();
        store.add_token(&token).unwrap();
        let claimant = Claimant { at: 1, from: address.to_owned(), facts_json: facts.clone() };
        store.claim(&token.id, &key, &claimant).unwrap();
        assert!(store.sign(&token, &key, &certificate, &facts).unwrap());
    }

    #[derive(Debug, clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: RemoveArgs,
    }

    #[test]
    fn given_address_overrides_enrolment() {
        let folder = tempfile::tempdir().unwrap();
        site(folder.path());
        let mut store = Store::open(&folder.path().join("state")).unwrap();
        enrol(&mut store, "cp-3", "10.0.0.13");
        let addresses = |words: &[&str]| {
            let line = Line::try_parse_from(words).unwrap();
            let addresses = line.args.removal(&store).unwrap().addresses;
            addresses.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(addresses(&["remove", "cp-9"]), [""; 0], "it never enrolled");
        assert_eq!(addresses(&["remove", "cp-3"]), ["10.0.0.13"]);
        assert_eq!(addresses(&["remove", "cp-3", "--address", "10.0.0.14"]), ["10.0.0.14"]);
    }
}
