//! Traits for the services that goals use: the Kubernetes API, etcd, DNS, TCP and Unix sockets.
//! `clients` implements them for Linux.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::diagnosis::PortState;
use quorate_proto::{Divergence, EtcdDatabase, EtcdFacts, Secret};
use serde_json::Value;

use super::Result;

/// The Kubernetes API of the cluster that the node is in.
#[async_trait]
pub trait KubeApi: Send + Sync {
    /// Probes a server with one request over a new connection.
    async fn api(&self, request: &ApiRequest) -> Result<ApiAnswer>;
    /// Returns a client for the objects of an API server, with the current credentials.
    async fn client(&self, at: &ApiServer) -> Result<kube::Client>;
}

/// The Container Runtime Interface of containerd.
#[async_trait]
pub trait Cri: Send + Sync {
    /// Pulls an image as the kubelet does: with the proxy and the mirrors of containerd.
    /// `ctr` would use none of them. `credentials` are `USER:PASSWORD` in base64.
    async fn pull_image(&self, name: &str, credentials: Option<&Secret>) -> Result<()>;
    /// Returns the names of the images in containerd's namespace for Kubernetes.
    async fn image_names(&self) -> Result<Vec<String>>;
    /// Asks for the sandboxes of all pods, as the kubelet does every second.
    async fn list_sandboxes(&self) -> Result<()>;
    /// Returns the containers of the kubelet that are running.
    async fn containers(&self) -> Result<Vec<Container>>;
    /// Sends a container its stop signal, and kills it after the grace period.
    async fn stop_container(&self, id: &str, grace: Duration) -> Result<()>;
    /// Returns the names of those images that have this label with the value `true`.
    async fn labelled_images(&self, label: &str) -> Result<Vec<String>>;
}

/// The cluster's etcd.
#[async_trait]
pub trait Etcd: Send + Sync {
    /// Returns the members of etcd. The request goes to this node's member or, if there is none, to
    /// `peers`: client URLs such as `https://10.0.0.1:2379`.
    async fn etcd(&self, peers: &[String]) -> Result<EtcdFacts>;
    /// Changes the members of etcd through the first of `peers` that answers, or the leader through
    /// the leader. Succeeds if an earlier call has made the change.
    async fn change_etcd(&self, peers: &[String], change: &MemberChange) -> Result<()>;
    /// Replaces a file by a snapshot of this node's member, whose digest was compared.
    ///
    /// # Errors
    /// If less space than twice the snapshot is free: etcd may use the same disk.
    async fn save_etcd(&self, path: &str) -> Result<()>;
    /// Returns the database of the member at a client URL. That needs no quorum.
    async fn etcd_database(&self, url: &str) -> Result<EtcdDatabase>;
    /// Frees space through the member at a client URL, and returns when that is complete.
    async fn maintain_etcd(&self, url: &str, task: Upkeep) -> Result<()>;
    /// Ends the alarm CORRUPT of all members, through the one at a client URL.
    async fn end_corrupt_alarm(&self, url: &str) -> Result<()>;

    /// Returns the members as one of those at these client URLs lists them. This node's own member
    /// may belong to another cluster.
    async fn etcd_at(&self, urls: &[String]) -> Result<EtcdFacts>;
    /// Returns the members whose data differ from those of the others, among those that this node's
    /// member lists and that answer.
    async fn etcd_divergence(&self, by: Comparison) -> Result<Vec<Divergence>>;
    /// Returns the last raft index that the member at a client URL has committed.
    async fn etcd_commit(&self, url: &str) -> Result<u64>;
    /// Reads a key at one member, after that has applied all acknowledged writes. It needs a quorum.
    async fn etcd_get(&self, url: &str, key: &str) -> Result<EtcdValue>;
    /// Returns whether an etcd of others has a key. `files` are the paths of its authority, of a
    /// client certificate and of its key.
    async fn etcd_has(&self, files: [&str; 3], url: &str, key: &str) -> Result<bool>;
    /// Deletes a key through one member, with the same `files`.
    async fn etcd_delete(&self, files: [&str; 3], url: &str, key: &str) -> Result<()>;
    /// Returns the metrics that a member serves at its client URL.
    async fn etcd_metrics(&self, url: &str) -> Result<String>;
    /// Writes a key through one member, and returns the revision of the write.
    async fn etcd_put(&self, url: &str, key: &str, value: &str) -> Result<i64>;
    /// Appends entries to the raft log that change no key and no revision.
    async fn etcd_pad(&self, url: &str, entries: u32) -> Result<()>;
}

/// A running container, as the kubelet has described it to containerd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    pub name: String,
    pub namespace: String,
    pub pod_uid: String,
    /// The `terminationGracePeriodSeconds` of its pod.
    pub grace: Option<Duration>,
}

/// How the data of etcd's members are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// By their revisions and raft indexes, which takes milliseconds.
    Revisions,
    /// Also by hashes, for which each member reads its whole database.
    Hashes,
}

/// A key, as one member has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdValue {
    pub cluster_id: u64,
    /// The revision of the member.
    pub revision: i64,
    /// The revision of the key's last write; `None` if it does not exist.
    pub modified: Option<i64>,
    pub value: Vec<u8>,
}

/// The member on this node: kubeadm lets etcd listen at the loopback address of the node's family.
pub(crate) const OWN_MEMBER: [&str; 2] = ["https://127.0.0.1:2379", "https://[::1]:2379"];

/// Work on the space of etcd. Each can be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upkeep {
    /// Discards the history before a revision on all members. Their files keep their size.
    Compact { revision: i64 },
    /// Shrinks the file of one member, which answers no request meanwhile.
    Defragment,
    /// Ends the alarm NOSPACE of all members.
    Disarm,
}

impl fmt::Display for Upkeep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Compact { revision } => return write!(f, "compact its history to {revision}"),
            Self::Defragment => "defragment its database",
            Self::Disarm => "disarm its alarm",
        })
    }
}

/// A change of etcd's membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a learner.
    Add {
        peer_url: String,
    },
    /// Makes a learner a voter.
    Promote {
        id: u64,
    },
    Remove {
        id: u64,
    },
    /// Gives a member another peer URL.
    Move {
        id: u64,
        peer_url: String,
    },
    /// Makes a voter the leader.
    Lead {
        id: u64,
    },
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { peer_url } => write!(f, "add the member {peer_url}"),
            Self::Promote { id } => write!(f, "promote the member {id:x}"),
            Self::Remove { id } => write!(f, "remove the member {id:x}"),
            Self::Move { id, peer_url } => write!(f, "move the member {id:x} to {peer_url}"),
            Self::Lead { id } => write!(f, "make the member {id:x} the leader"),
        }
    }
}

/// DNS servers.
#[async_trait]
pub trait Dns: Send + Sync {
    /// Resolves a name at one DNS server over UDP, and returns the number of addresses.
    async fn resolve(&self, name: &str, server: SocketAddr) -> Result<usize>;
    /// Sends the same query, and returns the RCODE of its response (RFC 1035, section 4.1.1).
    async fn response_code(&self, name: &str, server: SocketAddr) -> Result<u8>;
}

/// TLS servers.
#[async_trait]
pub trait TlsServer: Send + Sync {
    /// Returns the certificate of a server as PEM; `None` if it does not answer with one.
    async fn served_certificate(&self, server: SocketAddr) -> Option<String>;
}

/// TCP ports and plain HTTP.
#[async_trait]
pub trait Tcp: Send + Sync {
    /// Tests whether connections, and large packets, reach a TLS server.
    async fn port_state(&self, server: SocketAddr) -> PortState;
    /// Returns whether a server accepts a connection, and sends it nothing.
    async fn accepts(&self, server: SocketAddr) -> bool;
    /// Asks the kernel of a machine for a connection, and never completes it, so that no server
    /// notices.
    async fn knock(&self, server: SocketAddr) -> Echo;
    /// Returns the response to a GET request, whatever its status.
    async fn http_get(&self, server: SocketAddr, path: &str) -> Result<Page>;
}

/// The result of [`Tcp::knock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Echo {
    Accepted,
    /// No program listens, or a firewall on the way has rejected the connection.
    Refused,
    /// Nothing has come within a second, or there is no route.
    Silence,
    /// This machine lacks a resource, which says nothing about the other one.
    NotSent,
}

/// A response of an HTTP server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub status: http::StatusCode,
    pub body: String,
}

impl Page {
    /// Returns the body, unless the server has answered with an error.
    pub(crate) fn success(self, service: &str) -> Result<String> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        Err(super::HostError::unreachable(service, format!("it answers with {}", self.status)))
    }
}

/// Unix sockets with a line protocol.
#[async_trait]
pub trait UnixLine: Send + Sync {
    /// Sends one line, unless it is empty, and reads the reply until the socket closes: HAProxy's
    /// stats socket needs a line, nginx accepts none.
    async fn ask_socket(&self, path: &str, line: &str) -> Result<String>;
}

/// A request to the Kubernetes API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiRequest {
    pub method: ApiMethod,
    /// Such as `/api/v1/nodes/cp-1`.
    pub path: String,
    pub at: ApiServer,
}

/// The methods that goals need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiMethod {
    Get,
    /// A list as rows of a table, as kubectl requests it. It is small, however large the objects
    /// are.
    Table,
    Delete,
}

/// The API server of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiServer {
    /// The API server of this node.
    Own,
    /// The API server that the kubelet uses, with the credentials of the kubelet: it may read its
    /// Node.
    OfKubelet,
    /// An address and port, such as those of the endpoint. The certificate must be of this cluster.
    At(String),
    /// The cluster's endpoint, `HOST:PORT`. This also works before kubeadm has configured the node:
    /// the certificate must then be of the authority that the node has, if any.
    Endpoint(String),
    /// An address and port, without credentials. That is enough for `/readyz`, and saves the
    /// signature of the handshake.
    Anonymous(String),
    /// The controller manager or the scheduler of this node, without credentials. Their
    /// certificates are self-signed, and are not verified. Also an API server, for a node without a CA.
    Controller(SocketAddr),
}

/// A response of the API, including errors such as 404.
#[derive(Debug, Clone, PartialEq)]
pub struct ApiAnswer {
    pub status: u16,
    /// JSON; a response in another format is a JSON string.
    pub body: Value,
}
