//! Generated clients, servers and messages. `wire`, the crate `trust` and the agent's etcd client
//! convert them.

#![expect(
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    clippy::as_conversions,
    unused_qualifications,
    reason = "generated"
)]

/// Of node.proto.
pub mod node {
    tonic::include_proto!("quorate.node.v1");
}

/// Of enrol.proto.
pub mod enrol {
    tonic::include_proto!("quorate.enrol.v1");
}

/// Of trust.proto.
pub mod trust {
    tonic::include_proto!("quorate.trust.v1");
}

/// Of etcd.proto: the part of etcd's API that quorate reads.
pub mod etcd {
    tonic::include_proto!("etcdserverpb");
}

/// Of cri.proto: the part of containerd's API that quorate uses.
pub mod cri {
    tonic::include_proto!("runtime.v1");
}

/// Of containerd.proto: the list of containerd's images.
pub mod containerd {
    tonic::include_proto!("containerd.services.images.v1");
}
