//! `--pod-selector` and `--grace-period`, for any procedure that drains nodes.

use quorate_proto::goal::{ClusterGoal, DrainedPods};
use quorate_proto::{Goal, Role};

use super::{Procedure, Steps, Title};
use crate::plan::{Blocked, DesiredSteps, Observed};
use crate::spec::ClusterSpec;

/// A procedure whose drains have options for pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithDrainedPods {
    procedure: Box<Procedure>,
    pods: DrainedPods,
}

impl Procedure {
    /// Returns the procedure with these options in each drain, and in the command that continues it.
    #[must_use]
    pub fn with_drained_pods(self, pods: DrainedPods) -> Self {
        if pods.is_default() {
            return self;
        }
        Self::WithDrainedPods(WithDrainedPods { procedure: Box::new(self.plain().clone()), pods })
    }

    /// Returns the procedure without these options.
    pub fn plain(&self) -> &Self {
        if let Self::WithDrainedPods(it) = self { &it.procedure } else { self }
    }
}

impl Steps for WithDrainedPods {
    fn title(&self, cluster: &str) -> Title {
        let DrainedPods { selector, grace_period_s } = &self.pods;
        let mut title = self.procedure.title(cluster);
        let quoted = selector.as_ref().map(|it| it.replace('\'', r"'\''"));
        title.command.extend(quoted.map(|it| format!(" --pod-selector '{it}'")));
        title.command.extend(grace_period_s.map(|it| format!(" --grace-period {it}")));
        title
    }

    fn least_role(&self) -> Role {
        self.procedure.least_role()
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let mut desired = self.procedure.of().steps(spec, observed)?;
        for step in &mut desired.steps {
            if let Goal::Cluster(ClusterGoal::NodeDrained(drain)) = &mut step.goal {
                drain.pods.clone_from(&self.pods);
                // Pods that are deleted after the timeout have this period once more.
                let grace_s = self.pods.grace_period_s.map_or(0, u64::from);
                step.deadline_s = step.deadline_s.saturating_add(grace_s);
            }
        }
        Ok(desired)
    }
}
