//! The service BackupObjects of node.proto at the front end.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use quorate_proto::NodeName;
use quorate_proto::wire::MESSAGE_BYTES;
use quorate_proto::wire::node::backup_objects_server::{BackupObjects, BackupObjectsServer};
use quorate_proto::wire::node::{Document, SignedCommand};
use quorate_trust::{Peer, Right};
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Response, Status};

use super::{NodeService, survey, unavailable, unexpected};
use crate::frontend::access::Access;
use crate::socket::{Call, Execute, Reply};

/// Returns the service that reads the objects in backups.
pub(crate) fn backup_objects_service(
    executor: Arc<dyn Execute>,
    node: NodeName,
    access: Access,
) -> InterceptedService<BackupObjectsServer<NodeService>, Access> {
    let ports = survey::Ports::default();
    let service = NodeService { executor, node, access: access.clone(), ports };
    let service = BackupObjectsServer::new(service).max_encoding_message_size(MESSAGE_BYTES);
    InterceptedService::new(service, access)
}

#[tonic::async_trait]
impl BackupObjects for NodeService {
    type ReadStream = BoxStream<'static, Result<Document, Status>>;

    async fn read(
        &self,
        request: Request<SignedCommand>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let caller = self.authorise(&request, Right::BACKUP_OBJECTS)?;
        let peer = request.extensions().get::<Peer>().cloned();
        let (first, others) = self.ask(caller, Call::Command(request.into_inner())).await?;
        let documents = stream::iter([Ok(first)]).chain(others).map(|reply| match reply {
            Ok(Reply::BackupParts(parts)) => Ok(Document::of(&parts)),
            Ok(Reply::Failed { why }) => Err(Status::internal(why)),
            Ok(other) => Err(unexpected(&other)),
            Err(failed) => Err(unavailable(&failed)),
        });
        Ok(Response::new(self.while_permitted(peer, documents.boxed())))
    }
}
