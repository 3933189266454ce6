//! Changes of the front end that the executor records in the audit log before they are used.

use futures_util::StreamExt as _;

use crate::socket::caller::Caller;
use crate::socket::{Call, CallFailed, Execute, Reply, Request};

/// Why a change is not recorded. It must not be used then.
#[derive(Debug, thiserror::Error)]
pub enum NotRecorded {
    #[error("the agent's executor did not record it: {0}")]
    Failed(String),
    #[error(transparent)]
    Call(#[from] CallFailed),
}

/// Makes a call of the executor, and returns when the change is on disk.
pub(super) async fn recorded(
    executor: &dyn Execute,
    caller: &Caller,
    call: Call,
) -> Result<(), NotRecorded> {
    match executor.call(Request { caller: caller.clone(), call }).next().await {
        Some(Ok(Reply::Recorded)) => Ok(()),
        Some(Ok(Reply::Failed { why })) => Err(NotRecorded::Failed(why)),
        Some(Ok(Reply::Refused(refusal))) => Err(NotRecorded::Failed(refusal.to_string())),
        Some(Ok(_)) => Err(NotRecorded::Failed(UNEXPECTED.to_owned())),
        Some(Err(failed)) => Err(failed.into()),
        None => Err(CallFailed::Closed.into()),
    }
}

const UNEXPECTED: &str = "it returned a reply of another kind; both must have the same version: \
                          systemctl restart quorate-executor quorate-agent";
