//! `quorate node remove`: removes a node from the cluster.

use std::net::IpAddr;

use quorate_proto::NodeName;

use super::args::{BackupArgs, EvictionArgs};
use super::confirm::Consent;
use super::drains::{Drains, Order};
use super::procedure::{judge, run, show};
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::Procedure;
use crate::ui::plan_text::Detail;
use crate::workflow::RemoveRequest;

/// Remove a node from the cluster: its etcd member, its Node object and its pods
///
/// Use it for a machine that is permanently lost, or whose join did not complete. Remove the node
/// from the specification first. Without --reset nothing is changed on the machine itself.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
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
    /// Continue although the node has the only copy of bound local volumes
    #[arg(long)]
    abandon_local_volumes: bool,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    evictions: EvictionArgs,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RemoveArgs {
    /// Plans and runs the removal.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let (session, request) = (cluster.open()?, self.request());
        if !self.dry_run {
            let reset = if self.reset { ", and delete its data" } else { "" };
            let action = format!("remove {}{reset}", self.name);
            // Only a running node is drained.
            let drained = Vec::from_iter((self.alive || self.reset).then(|| self.name.clone()));
            let drains = Drains::of(drained, &request.pods, Order::IfNeeded);
            if self.consent.is_needed(cluster) {
                // A person should not answer for a removal that is blocked.
                judge(cluster, &session, &request).await?;
            }
            self.consent.confirm_drains(cluster, &session, drains, &action).await?;
            return run(cluster, &session, &request, false).await;
        }
        let procedure = Procedure::Remove(judge(cluster, &session, &request).await?);
        show(cluster, &session, &procedure.with_drained_pods(request.pods), &[], Detail::Full).await
    }

    fn request(&self) -> RemoveRequest {
        RemoveRequest {
            node: self.name.clone(),
            address: self.address,
            alive: self.alive,
            reset: self.reset,
            evictions: self.evictions.evictions(),
            pods: self.evictions.pods(),
            backup: self.first.backup,
            abandons_volumes: self.abandon_local_volumes,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::SystemTime;

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_proto::Machine;
    use quorate_trust::{KeyDigest, TokenId, VerifyKey};

    use super::*;
    use crate::cli::{Cli, SPEC, masked};
    use crate::site::Site;
    use crate::spec::Role;
    use crate::store::{Approval, Claimant, Store, StoredCertificate, TokenRecord, TokenState};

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
        let mut words = ["quorate", "node", "remove", "cp-1", "--yes"].map(str::to_owned).to_vec();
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

    #[tokio::test]
    async fn given_address_overrides_enrolment() {
        let folder = tempfile::tempdir().unwrap();
        site(folder.path());
        let state = folder.path().join("state");
        enrol(&mut Store::open(&state).unwrap(), "cp-3", "10.0.0.13");
        let mut loaded = crate::spec::parse(SPEC, "cluster.yaml", folder.path()).unwrap();
        // No control plane is asked for the record.
        loaded.spec.nodes.clear();
        let paths = crate::workflow::Paths { state, credentials: None };
        let session = crate::workflow::Session::open(loaded, paths).unwrap();
        let addresses = async |words: &[&str]| {
            let line = Line::try_parse_from(words).unwrap();
            let addresses = line.args.request().removal(&session).await.unwrap().addresses;
            addresses.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(addresses(&["remove", "cp-9"]).await, [""; 0], "it never enrolled");
        assert_eq!(addresses(&["remove", "cp-3"]).await, ["10.0.0.13"]);
        assert_eq!(addresses(&["remove", "cp-3", "--address", "10.0.0.14"]).await, ["10.0.0.14"]);
    }
}
