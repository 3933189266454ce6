//! Goal: the files of the node's etcd member and API server have the addresses of the specification.
//!
//! Only addresses change, so the servers keep their versions and an administrator's edits. If etcd
//! is rebuilt, the manifests are those from which its restore resumes. Otherwise the other members
//! learn the new address first.

use std::net::IpAddr;
use std::time::Duration;

use quorate_proto::goal::{KubeNode, ServerMove};
use quorate_proto::{ActivityKind, Drift, EtcdMember, Finding, RestoreStage, Secret};

use crate::backup::{restore, servers};
use crate::goal::etcd::etcd_stopped;
use crate::goal::repair::working;
use crate::goal::{Work, own_file, wait};
use crate::host::systemd::{ServiceState, systemctl};
use crate::host::{Command, Host, HostError, MemberChange, Result};
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{
    ADMIN_CONF, CONTROLLER_MANAGER_CONF, ETCD_CONFIG, KUBELET_CONF, MANIFESTS, SCHEDULER_CONF,
    SUPER_ADMIN_CONF, addresses, external_etcd,
};

const KUBELET: &str = "kubelet";
const API_SERVER: &str = "kube-apiserver";
/// The API server comes last, because its manifest shows the previous address to the next attempt.
const COMPONENTS: [&str; 4] = ["etcd", "kube-controller-manager", "kube-scheduler", API_SERVER];
/// Tokens contain the values of these arguments, and would be rejected with other ones.
const OF_TOKENS: [&str; 2] = ["--service-account-issuer", "--api-audiences"];
/// A member reads its database before it answers, and the kubelet takes seconds to start it.
const TIMEOUT: Duration = Duration::from_secs(240);

pub(in crate::goal) async fn check(host: &dyn Host, goal: &ServerMove) -> Result<Finding> {
    let node = &goal.on;
    let mut drifts = Vec::new();
    for (path, found, wanted) in kubeconfigs(host, node).await? {
        drifts.push(Drift::new(format!("server in {path}"), found, wanted));
    }
    let mut paths = Vec::from_iter(
        manifests(host, goal).await?.into_iter().map(|(component, _)| manifest::path(component)),
    );
    paths.extend(previous_of_member(host, node).await?.map(|_| ETCD_CONFIG.to_owned()));
    drifts.extend(
        paths.into_iter().map(|path| {
            Drift::new(format!("addresses in {path}"), "previous ones", "as specified")
        }),
    );
    // An attempt may have been interrupted after it had changed the last manifest.
    if node.is_control_plane() && ServiceState::of(host, KUBELET).await?.is_stopped() {
        drifts.push(Drift::new(KUBELET, "stopped", "running"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &ServerMove,
) -> Result<()> {
    let node = &goal.on;
    if let Some(restore) = &goal.restore
        && restore::stage(host, restore).await? < Some(RestoreStage::Stopped)
    {
        return Err(HostError::Refused("etcd has not been stopped for the move".to_owned()));
    }
    let (changed, of_member) =
        (manifests(host, goal).await?, previous_of_member(host, node).await?);
    let is_stacked_member = node.cluster.is_stacked() && !changed.is_empty();
    let rejoins = goal.restore.is_none() && (is_stacked_member || of_member.is_some());
    if rejoins {
        work.progress.doing(ActivityKind::Own, "giving the etcd member its new peer URL");
        wait::until(|| announce(host, node), host, work, "etcd has the new peer URL", TIMEOUT)
            .await?;
    }
    let outdated = kubeconfigs(host, node).await?;
    let replaces_pods = goal.restore.is_none() && !changed.is_empty();
    // A kubelet that has never reached the API ends no pod, and starts no successor beside it. While
    // its requests time out, it also needs a minute to start a static pod.
    if replaces_pods || outdated.iter().any(|(path, ..)| *path == KUBELET_CONF) {
        systemctl(host, "stop", KUBELET).await?;
    }
    for (path, found, wanted) in outdated {
        replace_server(host, path, &found, &wanted).await?;
    }
    if replaces_pods {
        let components = Vec::from_iter(changed.iter().map(|(component, _)| *component));
        let ended = || etcd_stopped::ended(host, MANIFESTS, &components);
        wait::until(ended, host, work, "the previous servers have ended", TIMEOUT).await?;
    }
    for (component, text) in changed {
        let path = match &goal.restore {
            Some(restore) => format!("{}/{component}.yaml", restore::former(host, restore).await?),
            None => manifest::path(component),
        };
        // A repair must not put the previous addresses back.
        working::forget(host, component).await?;
        host.write(&path, text.as_bytes(), 0o600).await?;
    }
    if node.is_control_plane() {
        ServiceState::of(host, KUBELET).await?.enable_and_start(host).await?;
    }
    if let Some(previous) = of_member {
        move_external_member(host, node, previous, rejoins).await?;
    }
    if rejoins {
        let what = format!("the etcd member {} is a healthy voter", node.node);
        wait::until(|| votes(host, node), host, work, &what, TIMEOUT).await?;
    }
    Ok(())
}

/// Replaces the server in a kubeconfig, and keeps its credentials.
pub(super) async fn replace_server(
    host: &dyn Host,
    path: &str,
    previous: &str,
    next: &str,
) -> Result<()> {
    let found = Secret::new(host.text(path).await?.unwrap_or_default());
    let changed = Secret::new(found.expose().replace(previous, next));
    host.write(path, changed.expose().as_bytes(), 0o600).await
}

/// Returns the kubeconfigs with another server: their paths, that server, and the right one.
async fn kubeconfigs(
    host: &dyn Host,
    node: &KubeNode,
) -> Result<Vec<(&'static str, String, String)>> {
    let [endpoint, own] = [node.cluster.endpoint.to_string(), node.own_api_server()]
        .map(|at| format!("https://{at}"));
    let all = [
        (ADMIN_CONF, &endpoint),
        (SUPER_ADMIN_CONF, &endpoint),
        (CONTROLLER_MANAGER_CONF, &own),
        (SCHEDULER_CONF, &own),
        (KUBELET_CONF, &own),
    ];
    let mut outdated = Vec::new();
    for (path, wanted) in all.into_iter().filter(|_| node.is_control_plane()) {
        // `quorate apply` replaces one that is missing or damaged.
        let found = Kubeconfig::parse(&host.read(path).await?.unwrap_or_default()).ok();
        let is_right =
            |server: &String| server == wanted || (path == KUBELET_CONF && *server == endpoint);
        let found = found.map(|config| config.server).filter(|server| !is_right(server));
        outdated.extend(found.map(|found| (path, found, wanted.clone())));
    }
    Ok(outdated)
}

/// Returns the components whose manifests change, with their next texts.
async fn manifests(host: &dyn Host, goal: &ServerMove) -> Result<Vec<(&'static str, String)>> {
    let (node, restore) = (&goal.on, goal.restore.as_ref());
    let api_server = servers::manifest(host, restore, API_SERVER).await?.unwrap_or_default();
    let advertised =
        argument(&api_server, "advertise-address").and_then(|address| address.parse().ok());
    // An API server that still serves gets other members of etcd in a rolling change.
    let Some(previous) =
        advertised.filter(|previous| restore.is_some() || *previous != node.address)
    else {
        return Ok(Vec::new());
    };
    let mut changed = Vec::new();
    for component in COMPONENTS {
        let Some(found) = servers::manifest(host, restore, component).await? else { continue };
        let mut text = with_address(&found, previous, node.address);
        if let Some(used) =
            argument(&text, "etcd-servers").filter(|_| node.cluster.external_etcd.is_some())
        {
            text = text.replace(&used, &node.cluster.etcd_client_urls().join(","));
        }
        changed.extend((text != found).then_some((component, text)));
    }
    Ok(changed)
}

fn argument(manifest: &str, name: &str) -> Option<String> {
    StaticPod::parse(manifest.as_bytes())?.args.remove(name)
}

fn with_address(text: &str, previous: IpAddr, next: IpAddr) -> String {
    let follow = |word: &str| {
        let stays = OF_TOKENS.iter().any(|flag| word.contains(flag));
        if stays { word.to_owned() } else { addresses::replaced(word, previous, next) }
    };
    // A manifest may be JSON on one line.
    text.split_inclusive(['\n', '"']).map(follow).collect()
}

/// Returns the address of the node's external member, if that is outdated.
async fn previous_of_member(host: &dyn Host, node: &KubeNode) -> Result<Option<IpAddr>> {
    let found = external_etcd::address(host).await?;
    Ok(found.filter(|found| *found != node.address && !node.is_control_plane()))
}

async fn move_external_member(
    host: &dyn Host,
    node: &KubeNode,
    previous: IpAddr,
    starts: bool,
) -> Result<()> {
    systemctl(host, "stop", "etcd").await?;
    let config = host.text(ETCD_CONFIG).await?.unwrap_or_default();
    own_file::put(host, ETCD_CONFIG, &addresses::replaced(&config, previous, node.address)).await?;
    if starts {
        // systemd would wait until the member is in a quorum.
        host.output_of(&Command::new("systemctl", &["start", "--no-block", "--", "etcd.service"]))
            .await?;
    }
    Ok(())
}

fn peers(node: &KubeNode) -> Vec<String> {
    let others = node.cluster.etcd_members().iter().filter(|peer| peer.node != node.node);
    others.map(|peer| EtcdMember::client_url(peer.address)).collect()
}

/// Makes the next change after which etcd lists the node's member at its new address.
async fn announce(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let (peers, peer_url) = (peers(node), EtcdMember::peer_url(node.address));
    let members = host.etcd_at(&peers).await?.members;
    let Some(own) = members.iter().find(|member| member.name == node.node.as_str()) else {
        let why = format!("etcd has no member {0}: run `quorate node rejoin {0}`", node.node);
        return Ok(Finding::Refused { why });
    };
    let change = match members.iter().find(|member| member.peer_urls.contains(&peer_url)) {
        Some(holder) if holder.id == own.id => return Ok(Finding::Satisfied),
        // Two members have swapped their addresses, and no two may have the same URL.
        Some(EtcdMember { id, .. }) => {
            MemberChange::Move { id: *id, peer_url: format!("https://member-{id:x}.invalid:2380") }
        }
        None => MemberChange::Move { id: own.id, peer_url: peer_url.clone() },
    };
    // A change needs a member that answers, and those that have moved may not.
    let healthy =
        members.iter().filter(|member| member.healthy).flat_map(|member| &member.peer_urls);
    let healthy = Vec::from_iter(healthy.filter_map(|url| crate::etcd_data::client_url(url)));
    host.change_etcd(&healthy, &change).await?;
    Ok(Finding::from_drifts([Drift::new(
        "peer URL of the etcd member",
        "the previous one",
        peer_url,
    )]))
}

async fn votes(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let facts = host.etcd_at(&peers(node)).await?;
    let votes = facts.voters().any(|voter| voter.healthy && voter.name == node.node.as_str());
    Ok(Finding::from_drifts(
        (!votes).then(|| Drift::new("etcd member", "starting", "a healthy voter")),
    ))
}
