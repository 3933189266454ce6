//! Reads the gates of cluster.yaml.

pub(crate) mod job;
mod objects;
mod prometheus;

use std::time::Duration;

use quorate_proto::goal::{Gate, GateTest};

use crate::host::{Host, redacted, within};

const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether a gate asks a server outside the API of Kubernetes.
pub(crate) fn is_url(gate: &Gate) -> bool {
    let (GateTest::Query { prometheus, .. } | GateTest::Alert { prometheus, .. }) = &gate.test
    else {
        return false;
    };
    prometheus.contains("://")
}

/// Returns why a gate is closed now. That of a Job is read by [`job::Run`].
pub(crate) async fn why_closed(host: &dyn Host, gate: &Gate) -> Option<String> {
    let read = async {
        match &gate.test {
            GateTest::Objects(test) => Box::pin(objects::why_closed(host, test)).await,
            GateTest::Query { prometheus, query, values } => {
                let found = Box::pin(prometheus::query(host, prometheus, query)).await?;
                Ok(prometheus::unexpected(&found, values))
            }
            GateTest::Alert { prometheus, query } => {
                let alerts = format!("ALERTS{{alertname=~{query:?}}}");
                let found = Box::pin(prometheus::query(host, prometheus, &alerts)).await?;
                Ok(prometheus::active(&found))
            }
            GateTest::Job { .. } => Ok(None),
            _ => Ok(Some("this agent does not know its kind".to_owned())),
        }
    };
    match within(host, READ_TIMEOUT, read).await {
        Some(Ok(why)) => why,
        Some(Err(error)) => Some(format!("unknown, as {}", redacted(&error))),
        None => Some(format!("unknown, as nothing answered within {} s", READ_TIMEOUT.as_secs())),
    }
}

/// Returns the first reason, and the number of further ones.
fn first_of(reasons: &[String]) -> Option<String> {
    let (first, others) = reasons.split_first()?;
    Some(if others.is_empty() {
        first.clone()
    } else {
        format!("{first}, and {} more", others.len())
    })
}
