//! Compares the clocks of the nodes with that of most control planes and etcd nodes.

use quorate_proto::NodeName;
use quorate_proto::wire::Statement;

use super::{Blocked, ClockOffset, Observed, Warning};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// etcd warns from 1 s on, and its certificates are valid from the second of their creation.
const SERVER_LIMIT_MS: u64 = 1_000;
/// Kubernetes backdates the certificates of kubelets by 5 min, and judges their leases by its own
/// clock. Tokens of pods are accepted up to 1 min early.
const OTHER_LIMIT_MS: u64 = 30_000;
/// Nodes reject commands that were signed by a clock further from theirs.
const SIGNATURE_LIMIT_S: u64 = Statement::LIFETIME.as_secs();

/// The nodes whose clocks differ.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Those beyond the limit of their role.
    pub(crate) wrong: Vec<(NodeName, Blocked)>,
    pub(crate) warnings: Vec<Warning>,
}

impl Clocks {
    /// # Errors
    /// If most nodes would reject the commands of this machine.
    pub(crate) fn of(spec: &ClusterSpec, observed: &Observed) -> Result<Self, Blocked> {
        let clock = |node: &NodeSpec| Some(observed.nodes.get(&node.name)?.as_ref().ok()?.clock);
        let all = Vec::from_iter(spec.nodes.iter().filter_map(|node| Some((node, clock(node)?))));
        let servers = Vec::from_iter(all.iter().copied().filter(|(node, _)| is_server(node)));
        let Some((usual, time)) = middle(servers).or_else(|| middle(all.clone())) else {
            return Ok(Self::default());
        };
        accepts_commands(&usual.name, time)?;
        let mut clocks = Self::default();
        for (node, clock) in all {
            // The smallest possible difference: a slow answer is not a wrong clock.
            let ahead_ms = clock.least_ms.saturating_sub(time.most_ms);
            let behind_ms = time.least_ms.saturating_sub(clock.most_ms);
            let apart_ms = u64::try_from(ahead_ms.max(behind_ms)).unwrap_or_default();
            let limit_ms = if is_server(node) { SERVER_LIMIT_MS } else { OTHER_LIMIT_MS };
            let node = node.name.clone();
            if let Err(rejects) = accepts_commands(&node, clock) {
                clocks.wrong.push((node, rejects));
            } else if apart_ms > limit_ms {
                let (own, other) = (node.clone(), usual.name.clone());
                let (behind, ahead) = if ahead_ms > 0 { (other, own) } else { (own, other) };
                let apart = Blocked::ClocksApart { behind, ahead, apart_ms, limit_ms };
                clocks.wrong.push((node, apart));
            } else if apart_ms > SERVER_LIMIT_MS {
                clocks.warnings.push(Warning::ClockDiffers { node, apart_ms });
            }
        }
        Ok(clocks)
    }
}

fn is_server(node: &NodeSpec) -> bool {
    matches!(node.main_role(), Role::ControlPlane | Role::Etcd)
}

/// Returns the median or, of two, the one that is nearer to the clock of this machine.
fn middle(mut clocks: Vec<(&NodeSpec, ClockOffset)>) -> Option<(&NodeSpec, ClockOffset)> {
    clocks.sort_by_key(|(_, clock)| clock.certain_ms());
    let middle = clocks.get(clocks.len().checked_sub(1)? / 2..=clocks.len() / 2)?;
    middle.iter().copied().min_by_key(|(_, clock)| clock.certain_ms().unsigned_abs())
}

fn accepts_commands(node: &NodeName, clock: ClockOffset) -> Result<(), Blocked> {
    let (apart_s, limit_s) = (clock.certain_ms().unsigned_abs() / 1_000, SIGNATURE_LIMIT_S);
    if apart_s < limit_s {
        return Ok(());
    }
    Err(Blocked::ClockOfNode { node: node.clone(), apart_s, limit_s })
}
