//! Goal: the node keeps its new agent.
//!
//! That this operation arrives shows that the coordinator reaches the new front end, and that the
//! new executor accepts signed commands.

use quorate_proto::Finding;
use quorate_proto::goal::AgentRelease;

use super::{Stage, reverted, settled};
use crate::goal::Work;
use crate::host::{Command, Host, HostError, Result};

pub(in crate::goal::host) async fn check(
    host: &dyn Host,
    release: &AgentRelease,
) -> Result<Finding> {
    super::check(host, release, &[Stage::Confirmed]).await
}

pub(in crate::goal::host) async fn apply(
    host: &dyn Host,
    _: &Work<'_>,
    release: &AgentRelease,
) -> Result<()> {
    match Stage::of(host, release).await? {
        None | Some(Stage::Requested | Stage::Installing) => {
            let version = &release.version;
            return Err(HostError::Refused(format!("quorate-agent {version} is not installed")));
        }
        Some(Stage::Trial) => {
            let rename =
                Command::new("mv", &["--", &Stage::Trial.path(), &Stage::Confirmed.path()]);
            let renamed = host.output_of(&rename).await;
            // It also fails if the time has just run out.
            if Stage::read(host).await? == Some(Stage::Trial) {
                renamed?;
            }
        }
        Some(Stage::Confirmed | Stage::Returning | Stage::Returned) => {}
    }
    if settled(host, false).await? == Some(Stage::Confirmed) {
        Ok(())
    } else {
        Err(reverted(host).await)
    }
}
