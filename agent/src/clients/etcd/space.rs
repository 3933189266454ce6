//! The calls of etcd about the space of its database.

use std::time::Duration;

use quorate_proto::EtcdDatabase;
use quorate_proto::generated::etcd::alarm_request::AlarmAction;
use quorate_proto::generated::etcd::kv_client::KvClient;
use quorate_proto::generated::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::generated::etcd::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, StatusResponse,
};
use tonic::Status;
use tonic::transport::Channel;

use crate::host::{HostError, Result, Upkeep};

/// For 8 GiB, the largest database that etcd recommends, on a slow disk.
const DEADLINE: Duration = Duration::from_mins(20);

/// Reads the status of a member. It has the alarms among its errors, and unlike the list of alarms
/// needs no quorum.
pub(super) fn database(status: StatusResponse) -> EtcdDatabase {
    let header = status.header.unwrap_or_default();
    let alarms = [AlarmType::Nospace, AlarmType::Corrupt].map(|alarm| alarm.as_str_name());
    let is_raised = |alarm: &&str| status.errors.iter().any(|error| error.contains(alarm));
    let quota = status.db_size_quota;
    EtcdDatabase {
        member: header.member_id,
        revision: header.revision,
        has_leader: status.leader != 0,
        bytes: status.db_size.unsigned_abs(),
        used_bytes: status.db_size_in_use.unsigned_abs(),
        quota_bytes: (quota != 0).then(|| u64::try_from(quota).unwrap_or(u64::MAX)),
        alarms: alarms.into_iter().filter(is_raised).map(str::to_owned).collect(),
        version: status.version,
    }
}

pub(super) async fn maintain(member: Channel, name: &str, task: Upkeep) -> Result<()> {
    match tokio::time::timeout(DEADLINE, call(member, task)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(status)) if status.message().ends_with("has been compacted") => Ok(()),
        Ok(Err(status)) => {
            Err(HostError::NotYet(format!("{name} did not {task}: {}", status.message())))
        }
        Err(elapsed) => Err(HostError::unreachable(name, elapsed)),
    }
}

async fn call(member: Channel, task: Upkeep) -> Result<(), Status> {
    let mut client = MaintenanceClient::new(member.clone());
    match task {
        Upkeep::Compact { revision } => {
            let request = CompactionRequest { revision, physical: true };
            KvClient::new(member).compact(request).await.map(drop)
        }
        Upkeep::Defragment => client.defragment(DefragmentRequest {}).await.map(drop),
        Upkeep::Disarm => disarm(client, AlarmType::Nospace).await,
    }
}

pub(super) async fn end_corrupt_alarm(member: Channel, name: &str) -> Result<()> {
    let ended = disarm(MaintenanceClient::new(member), AlarmType::Corrupt);
    let ended = tokio::time::timeout(Duration::from_secs(20), ended).await;
    ended.map_err(|elapsed| HostError::unreachable(name, elapsed))?.map_err(|status| {
        HostError::NotYet(format!("{name} did not end its alarm: {}", status.message()))
    })
}

/// Each affected member has an alarm of its own.
async fn disarm(mut client: MaintenanceClient<Channel>, kind: AlarmType) -> Result<(), Status> {
    let mut alarms = client.alarm(AlarmRequest::default()).await?.into_inner().alarms;
    alarms.retain(|it| it.alarm() == kind);
    for AlarmMember { member_id, alarm } in alarms {
        let action = AlarmAction::Deactivate.into();
        client.alarm(AlarmRequest { action, member_id, alarm }).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_of_several_members_is_reported_once() {
        let errors = ["memberID:1 alarm:NOSPACE ", "memberID:2 alarm:NOSPACE ", "no leader"];
        let errors = errors.map(str::to_owned).to_vec();
        let found = database(StatusResponse { errors, ..StatusResponse::default() });
        assert_eq!((found.alarms, found.quota_bytes), (vec!["NOSPACE".to_owned()], None));
    }
}
