//! Whether the API admits pods, and the deletion of namespaces.

use std::time::Duration;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, RuleWithOperations, ValidatingWebhookConfiguration,
    WebhookClientConfig,
};
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{ApiServer, Host, HostError, Result, within};
use crate::kubernetes::events::quoted;
use crate::kubernetes::workloads::Kind;
use crate::kubernetes::{SYSTEM, all, list, probe, trial};

const READING: Duration = Duration::from_secs(5);

/// Finds a webhook that keeps pods out because it cannot be called. One that rejects a pod works.
pub(super) async fn dead_webhooks(host: &dyn Host, is_api_slow: bool) -> Result<Vec<Malfunction>> {
    let webhooks = webhooks(host).await?;
    let client = host.client(&ApiServer::Own).await?;
    let pod = probe::pod("probe");
    // Many webhooks leave kube-system out.
    for namespace in [SYSTEM, "default"].into_iter().filter(|_| !webhooks.is_empty()) {
        let created = trial::create(&client, Kind::Deployment, namespace, &pod);
        let (why, failed): (String, Vec<&Webhook>) = match within(host, READING, created).await {
            Some(Err(kube::Error::Api(status))) => {
                let failed = webhooks.iter().filter(|webhook| webhook.has_failed(&status.message));
                (quoted(&status.message), failed.collect())
            }
            Some(_) => continue,
            None if is_api_slow => {
                let why = "whether pods are admitted, as the API server is slow";
                return Err(HostError::WaitTimeout(why.to_owned()));
            }
            // Its timeout would have let the pod pass, so the others may be healthy.
            None if webhooks.iter().any(|webhook| webhook.checks_pods && webhook.is_optional) => {
                return Err(undecided(&webhooks));
            }
            None => {
                let why = format!(
                    "no answer within {} s; this or another webhook for pods hangs",
                    READING.as_secs()
                );
                (why, webhooks.iter().filter(|webhook| webhook.checks_pods).collect())
            }
        };
        let message = format!("a new pod in {namespace} gets: {why}");
        let down = |webhook: &Webhook| {
            Malfunction::new(Cause::WebhookDown, &webhook.configuration, message.clone())
        };
        let found = Vec::from_iter(failed.into_iter().map(down));
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// Finds the namespaces whose deletion waits for a webhook. Finalizers are their tenants' matter.
pub(super) async fn stuck_namespaces(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let stuck = |namespace: Namespace| {
        let conditions = namespace.status.as_ref()?.conditions.iter().flatten();
        let message =
            conditions.filter_map(|condition| condition.message.as_deref()).find(|message| {
                message.contains("conversion webhook") || message.contains("failed calling webhook")
            })?;
        Some(Malfunction::new(Cause::NamespaceStuck, &namespace.name_any(), quoted(message)))
    };
    list(all(host).await?, ListParams::default().fields("status.phase=Terminating"), stuck).await
}

fn undecided(webhooks: &[Webhook]) -> HostError {
    let suspects = webhooks.iter().filter(|webhook| webhook.checks_pods);
    let names = Vec::from_iter(suspects.map(|webhook| webhook.name.as_str())).join(", ");
    HostError::WaitTimeout(format!(
        "whether pods are admitted, as one of these webhooks hangs: {names}"
    ))
}

struct Webhook {
    name: String,
    /// As kubectl names it.
    configuration: String,
    /// The name of its Service in the API server's URL. Several configurations may have one name.
    host: Option<String>,
    checks_pods: bool,
    /// Whether a request passes after its failure.
    is_optional: bool,
}

impl Webhook {
    fn of(
        name: &str,
        configuration: String,
        client: &WebhookClientConfig,
        rules: Option<&[RuleWithOperations]>,
        failure_policy: Option<&str>,
    ) -> Self {
        let host = client
            .service
            .as_ref()
            .map(|service| format!("//{}.{}.svc", service.name, service.namespace));
        let mut resources =
            rules.into_iter().flatten().flat_map(|rule| rule.resources.iter().flatten());
        let checks_pods =
            resources.any(|resource| ["pods", "*", "*/*"].contains(&resource.as_str()));
        Self {
            name: name.to_owned(),
            configuration,
            host,
            checks_pods,
            is_optional: failure_policy == Some("Ignore"),
        }
    }

    fn has_failed(&self, message: &str) -> bool {
        message.contains(&format!("failed calling webhook {:?}", self.name))
            && self
                .host
                .as_ref()
                .is_none_or(|host| message.contains(host) || !message.contains("://"))
    }
}

async fn webhooks(host: &dyn Host) -> Result<Vec<Webhook>> {
    let mut found = Vec::new();
    for one in
        list::<ValidatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        found.extend(one.webhooks.iter().flatten().map(|hook| {
            let configuration = format!("validatingwebhookconfiguration {}", one.name_any());
            let policy = hook.failure_policy.as_deref();
            Webhook::of(
                &hook.name,
                configuration,
                &hook.client_config,
                hook.rules.as_deref(),
                policy,
            )
        }));
    }
    for one in
        list::<MutatingWebhookConfiguration, _>(all(host).await?, ListParams::default(), Some)
            .await?
    {
        found.extend(one.webhooks.iter().flatten().map(|hook| {
            let configuration = format!("mutatingwebhookconfiguration {}", one.name_any());
            let policy = hook.failure_policy.as_deref();
            Webhook::of(
                &hook.name,
                configuration,
                &hook.client_config,
                hook.rules.as_deref(),
                policy,
            )
        }));
    }
    Ok(found)
}
