//! Saves snapshots of etcd in the format of `etcdctl snapshot save`: the database and its SHA-256.

use std::fs::{self, File, OpenOptions};
use std::io::{Error, ErrorKind, Result as IoResult, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use quorate_proto::generated::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::generated::etcd::{SnapshotRequest, SnapshotResponse};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use crate::host::{HostError, Result};

/// A member that sends nothing for so long hangs. The size of the database has no limit.
const SILENCE: Duration = Duration::from_secs(120);
/// Length of the digest in bytes.
const DIGEST: usize = 32;

/// Number of messages that wait for the disk. Each has 32 KiB.
const BUFFERED: usize = 16;

/// Replaces a file by a snapshot of a member. After an error the former file is still there.
pub(super) async fn save(member: Channel, path: &Path) -> Result<()> {
    let saved = receive(member, path.to_owned()).await;
    let attempt = format!("saving a snapshot of etcd in {}", path.display());
    saved.map_err(|source| HostError::Io { attempt, source })
}

async fn receive(member: Channel, path: PathBuf) -> IoResult<()> {
    let mut client = MaintenanceClient::new(member);
    let answer = timeout(SILENCE, client.snapshot(SnapshotRequest {})).await?;
    let mut messages = answer.map_err(Error::other)?.into_inner();
    let (sender, receiver) = mpsc::channel(BUFFERED);
    let written = tokio::task::spawn_blocking(move || replace(&path, receiver));
    let mut received = Ok(());
    loop {
        let silent = |_| Err(Status::deadline_exceeded("etcd has stopped sending"));
        match timeout(SILENCE, messages.message()).await.unwrap_or_else(silent) {
            Ok(Some(message)) => {
                // The disk is full, for example.
                if sender.send(message).await.is_err() {
                    break;
                }
            }
            Ok(None) => break,
            Err(status) => {
                received = Err(Error::other(status));
                break;
            }
        }
    }
    drop(sender);
    let written = written.await.map_err(Error::other)?;
    received.and(written)
}

/// Replaces the file once all messages are written and their digest is right.
fn replace(path: &Path, messages: mpsc::Receiver<SnapshotResponse>) -> IoResult<()> {
    let partial = path.with_extension("part");
    let replaced = write(&partial, messages).and_then(|()| {
        fs::rename(&partial, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    });
    if replaced.is_err() {
        fs::remove_file(&partial).ok();
    }
    replaced
}

fn write(path: &Path, mut messages: mpsc::Receiver<SnapshotResponse>) -> IoResult<()> {
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let mut digest = Sha256::new();
    // The last bytes so far, which may be the digest.
    let mut last: Vec<u8> = Vec::new();
    while let Some(SnapshotResponse { remaining_bytes, blob, .. }) = messages.blocking_recv() {
        if last.is_empty() {
            check_space(path, remaining_bytes)?;
        }
        file.write_all(&blob)?;
        last.extend(blob);
        let database = last.drain(..last.len().saturating_sub(DIGEST));
        digest.update(database.as_slice());
    }
    if digest.finalize().as_slice() != last {
        let why = "the snapshot is damaged: its digest differs from that of etcd";
        return Err(Error::new(ErrorKind::InvalidData, why));
    }
    file.sync_all()
}

/// Leaves as much space free as the snapshot needs, because etcd may use the same disk.
fn check_space(path: &Path, bytes: u64) -> IoResult<()> {
    let disk = statvfs(path)?;
    let free = disk.blocks_available().saturating_mul(disk.fragment_size());
    if free / 2 >= bytes {
        return Ok(());
    }
    let [needed, free] = [bytes.saturating_mul(2), free].map(|bytes| bytes >> 20);
    let why = format!("{needed} MiB of free space are needed, and there are {free} MiB");
    Err(Error::new(ErrorKind::StorageFull, why))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use quorate_proto::generated::etcd::maintenance_server::{Maintenance, MaintenanceServer};
    use quorate_proto::generated::etcd::{
        AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, MoveLeaderRequest,
        MoveLeaderResponse, StatusRequest, StatusResponse,
    };
    use tokio::net::TcpListener;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;
    use tonic::{Request, Response};

    use super::*;

    /// A member that sends these bytes.
    struct Member(Vec<u8>);

    #[tonic::async_trait]
    impl Maintenance for Member {
        type SnapshotStream = futures_util::stream::Iter<
            std::vec::IntoIter<std::result::Result<SnapshotResponse, Status>>,
        >;

        async fn status(
            &self,
            _: Request<StatusRequest>,
        ) -> std::result::Result<Response<StatusResponse>, Status> {
            Ok(Response::new(StatusResponse::default()))
        }

        async fn snapshot(
            &self,
            _: Request<SnapshotRequest>,
        ) -> std::result::Result<Response<Self::SnapshotStream>, Status> {
            let message = |blob: &[u8]| {
                Ok(SnapshotResponse { blob: blob.to_vec(), ..SnapshotResponse::default() })
            };
            let messages: Vec<_> = self.0.chunks(20).map(message).collect();
            Ok(Response::new(futures_util::stream::iter(messages)))
        }

        async fn alarm(
            &self,
            _: Request<AlarmRequest>,
        ) -> std::result::Result<Response<AlarmResponse>, Status> {
            Ok(Response::new(AlarmResponse::default()))
        }

        async fn defragment(
            &self,
            _: Request<DefragmentRequest>,
        ) -> std::result::Result<Response<DefragmentResponse>, Status> {
            Ok(Response::new(DefragmentResponse::default()))
        }

        async fn move_leader(
            &self,
            _: Request<MoveLeaderRequest>,
        ) -> std::result::Result<Response<MoveLeaderResponse>, Status> {
            Ok(Response::new(MoveLeaderResponse::default()))
        }
    }

    async fn save_from(sent: Vec<u8>, path: &Path) -> Result<()> {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = Server::builder().add_service(MaintenanceServer::new(Member(sent)));
        let server = tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let member = Channel::from_shared(url).unwrap().connect().await.unwrap();
        let saved = save(member, path).await;
        server.abort();
        saved
    }

    #[tokio::test]
    async fn damaged_snapshot_keeps_the_former_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd.db");
        let database = vec![7; 100];
        let whole = [&database[..], &Sha256::digest(&database)[..]].concat();
        save_from(whole.clone(), &path).await.unwrap();
        assert_eq!(fs::read(&path).unwrap(), whole);

        let mut damaged = whole.clone();
        damaged[3] = 8;
        for sent in [damaged, whole[..90].to_vec(), Vec::new()] {
            assert!(save_from(sent, &path).await.is_err());
        }
        assert_eq!(fs::read(&path).unwrap(), whole);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
