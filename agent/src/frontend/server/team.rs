//! The service Team of node.proto at the front end.

use std::sync::Arc;

use quorate_proto::NodeName;
use quorate_proto::wire::MESSAGE_BYTES;
use quorate_proto::wire::node::team_server::{Team, TeamServer};
use quorate_proto::wire::node::{Document, SignedCommand};
use quorate_trust::Right;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Response, Status};

use super::{NodeService, invalid, survey, unexpected};
use crate::frontend::access::Access;
use crate::socket::caller::Caller;
use crate::socket::{Call, Execute, Reply};

/// Returns the service for what the operators of a cluster share.
pub fn team_service(
    executor: Arc<dyn Execute>,
    node: NodeName,
    access: Access,
) -> InterceptedService<TeamServer<NodeService>, Access> {
    let ports = survey::Ports::default();
    let service = TeamServer::new(NodeService { executor, node, access: access.clone(), ports })
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES);
    InterceptedService::new(service, access)
}

impl NodeService {
    async fn share(&self, caller: Caller, call: Call) -> Result<Response<Document>, Status> {
        match self.ask(caller, call).await? {
            (Reply::Team(json), _) => Ok(Response::new(Document { json })),
            (other, _) => Err(unexpected(&other)),
        }
    }
}

#[tonic::async_trait]
impl Team for NodeService {
    async fn read(&self, request: Request<Document>) -> Result<Response<Document>, Status> {
        let caller = self.authorise(&request, Right::TEAM_READ)?;
        let reading = request.get_ref().read().map_err(|error| invalid(&error))?;
        self.share(caller, Call::Team(reading)).await
    }

    async fn change(&self, request: Request<SignedCommand>) -> Result<Response<Document>, Status> {
        let caller = self.authorise(&request, Right::TEAM_CHANGE)?;
        self.share(caller, Call::Command(request.into_inner())).await
    }
}
