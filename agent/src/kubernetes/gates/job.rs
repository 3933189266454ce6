//! Gates that run a copy of a Job until one succeeds.

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, DynamicObject, PostParams};
use quorate_proto::goal::Gate;
use serde_json::Value;

use crate::host::{Host, HostError, Result, redacted};
use crate::kubernetes::{full_name, like, namespaced};

/// After a failure, so that a Job which fails immediately does not flood the cluster.
const PAUSE_MS: u64 = 15_000;
/// Kubernetes removes the Job of an interrupted agent.
const KEPT_S: u64 = 600;

/// The copies of one Job, of which one exists at a time.
#[derive(Default)]
pub(crate) struct Run {
    current: Option<DynamicObject>,
    /// The uptime at the last failure, and its reason.
    failure: Option<(u64, String)>,
    has_succeeded: bool,
}

impl Run {
    pub(crate) async fn why_closed(
        &mut self,
        host: &dyn Host,
        gate: &Gate,
        content: &str,
    ) -> Option<String> {
        let advanced = Box::pin(self.advance(host, gate, content)).await;
        advanced.unwrap_or_else(|error| Some(format!("unknown, as {}", redacted(&error))))
    }

    async fn advance(
        &mut self,
        host: &dyn Host,
        gate: &Gate,
        json: &str,
    ) -> Result<Option<String>> {
        if self.has_succeeded {
            return Ok(None);
        }
        let now_ms = host.uptime_ms();
        if self.failure.as_ref().is_none_or(|(at_ms, _)| now_ms >= at_ms + PAUSE_MS) {
            if self.current.is_none() {
                let job = copy(gate, json)?;
                let api = like(host, &job).await?;
                self.current = Some(api.create(&PostParams::default(), &job).await?);
            }
            self.look(host).await?;
        }
        let running = self.current.as_ref().map(|it| format!("Job {} is running", full_name(it)));
        let failed = self.failure.as_ref().map(|(_, why)| why.clone());
        Ok(failed.or(running).filter(|_| !self.has_succeeded))
    }

    async fn look(&mut self, host: &dyn Host) -> Result<()> {
        let Some(current) = &self.current else { return Ok(()) };
        let jobs = namespaced::<Job>(host, &current.namespace().unwrap_or_default()).await?;
        let why = match jobs.get_opt(&current.name_any()).await? {
            Some(job) => {
                let mut all = job.status.and_then(|it| it.conditions).into_iter().flatten();
                let ends = ["Complete", "Failed"];
                let end = all.find(|it| it.status == "True" && ends.contains(&it.type_.as_str()));
                let Some(end) = end else { return Ok(()) };
                self.has_succeeded = end.type_ == "Complete";
                end.message.unwrap_or_default()
            }
            None => "it was deleted".to_owned(),
        };
        self.failure =
            Some((host.uptime_ms(), format!("Job {} failed: {why}", full_name(current))));
        self.end(host).await;
        self.current = None;
        Ok(())
    }

    /// Deletes the current copy. Otherwise its own time limits do.
    pub(crate) async fn end(&self, host: &dyn Host) {
        if let Some(job) = &self.current
            && let Ok(api) = like(host, job).await
        {
            api.delete(&job.name_any(), &DeleteParams::background()).await.ok();
        }
    }
}

fn copy(gate: &Gate, json: &str) -> Result<DynamicObject> {
    let job = serde_json::from_str::<DynamicObject>(json).ok();
    let job = job.filter(|it| it.types.as_ref().is_some_and(|it| it.kind == "Job"));
    let mut job = job.ok_or_else(|| HostError::Refused("its file has no Job".to_owned()))?;
    job.metadata.name = None;
    job.metadata.generate_name = Some(format!("quorate-gate-{:.40}-", gate.name));
    job.metadata.namespace.get_or_insert_with(|| "default".to_owned());
    if let Some(Value::Object(spec)) = job.data.get_mut("spec") {
        spec.entry("activeDeadlineSeconds").or_insert_with(|| gate.timeout_s.into());
        // With a shorter time it could be gone before its result is read.
        spec.insert("ttlSecondsAfterFinished".to_owned(), KEPT_S.into());
    }
    Ok(job)
}
