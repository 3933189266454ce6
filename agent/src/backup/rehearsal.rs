//! Starts the API server of the next version with the newest backup, on the loopback interface, and
//! lets it read every object.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::goal::BackupPlan;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::drill::{self, Server, UNIT};
use super::temporary_etcd::{self, Programs, SOCKET};
use super::{FOLDER, RESTORED, image, in_work_folder, parse, service};
use crate::host::{Command, Host, HostError, Output, Result, stored};
use crate::kubeadm::{manifest, variables};

const RECORD: &str = "/var/lib/quorate-executor/rehearsal.json";
const READY_WITHIN: Duration = Duration::from_mins(2);
const LIST_DEADLINE: Duration = Duration::from_mins(10);
/// The starts of arguments that would reach the running cluster, or its logs.
const DROPPED: [&str; 11] = [
    "audit-log-",
    "audit-webhook-",
    "authorization-",
    "bind-address",
    "egress-selector-",
    "endpoint-reconciler-",
    "etcd-",
    "peer-",
    "secure-port",
    "tracing-",
    "watch-cache",
];
const WEBHOOKS: [&str; 2] = ["MutatingAdmissionWebhook", "ValidatingAdmissionWebhook"];
/// Most objects of a resource that are read one by one, to name the unreadable ones.
const SEARCHED: usize = 1_000;

/// The standard input of `quorate-agent rehearse`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub id: String,
    pub plan: BackupPlan,
    pub image: String,
    /// The static pod with the new arguments.
    pub manifest: String,
}

#[derive(Serialize, Deserialize)]
struct Record {
    id: String,
    problems: Vec<String>,
}

/// Returns what a rehearsal has found; `None` if it was not completed.
pub(crate) async fn problems(host: &dyn Host, id: &str) -> Result<Option<Vec<String>>> {
    let record: Option<Record> = stored::read(host, RECORD).await?;
    Ok(record.filter(|record| record.id == id).map(|record| record.problems))
}

/// Rehearses an upgrade, and records what it finds.
///
/// # Errors
/// If the backup cannot be served, or the API server ends.
pub async fn run(host: &dyn Host, order: &str) -> Result<()> {
    let order: Order = parse(order)?;
    let problems = in_work_folder(host, Box::pin(rehearse(host, &order))).await?;
    stored::write(host, RECORD, &Record { id: order.id, problems }).await
}

async fn rehearse(host: &dyn Host, order: &Order) -> Result<Vec<String>> {
    let (_, programs) = drill::serve_newest(host, &order.plan).await?;
    let since_s = host.clock_s().await;
    let [program] = image::programs(host, &order.image, |_| ["kube-apiserver".to_owned()]).await?;
    let args = arguments(host, &manifest::yaml(order.manifest.as_bytes())).await?;
    let line = Vec::from_iter([&program].into_iter().chain(&args).map(String::as_str));
    service::start_confined(host, UNIT, &[], &line).await?;
    let next = Client { host, server: Server::Temporary };
    let live = Client { host, server: Server::Live };

    let (started_ms, mut problems) = (host.uptime_ms(), Vec::new());
    loop {
        let ready = next.run(&["get", "--raw=/readyz", "--request-timeout=20s"]).await?;
        if ready.status == 0 {
            break;
        }
        if !service::is_active(host, UNIT).await? {
            let symptom = HostError::Refused(complaint(&ready));
            let failure = service::failure(host, UNIT, since_s, &symptom).await;
            return Ok(vec![failure.to_string()]);
        }
        if Duration::from_millis(host.uptime_ms().saturating_sub(started_ms)) > READY_WITHIN {
            let failing = ready.stderr.split("\\n").filter_map(|it| it.split_once("[-]"));
            let failing = Vec::from_iter(failing.map(|(_, check)| check)).join(", ");
            problems.push(format!("the API server does not become ready ({failing})"));
            break;
        }
        host.pause(Duration::from_millis(500)).await;
    }

    let served = next.resources().await?;
    let elsewhere = next.served_elsewhere().await?;
    let is_own = |name: &&String| {
        !elsewhere.iter().any(|it| name.ends_with(&format!(".{it}")) || *name == it)
    };
    for name in served.iter().filter(is_own).filter(|it| *it != "componentstatuses") {
        let listed =
            next.run(&["get", name, "--all-namespaces", "--output=go-template={{\"\"}}"]).await?;
        if listed.status != 0 {
            let objects = next.unreadable(&programs, name).await?.join(", ");
            let objects = if objects.is_empty() { "an object" } else { &objects };
            problems.push(format!("cannot read {objects} of {name} ({})", complaint(&listed)));
        }
    }
    // The backup lacks the definitions and aggregated APIs that were added since.
    let added = live.lines(&["get", "customresourcedefinitions", "--output=name"]).await?;
    let elsewhere = live.served_elsewhere().await?;
    for name in live.resources().await?.difference(&served) {
        let is_built_in = !added.iter().any(|it| it.ends_with(&format!("/{name}")))
            && !elsewhere.iter().any(|it| name.ends_with(&format!(".{it}")));
        if is_built_in
            && !live.lines(&["get", name, "--all-namespaces", "--output=name"]).await?.is_empty()
        {
            problems.push(format!("the cluster has objects of {name}, an API that is removed"));
        }
    }
    tracing::info!("listed {} resources", served.len());
    Ok(problems)
}

/// Returns the arguments of a static pod for a server that touches nothing of the cluster.
async fn arguments(host: &dyn Host, pod: &Value) -> Result<Vec<String>> {
    let words = manifest::container(pod).map(variables::command_line).unwrap_or_default();
    let flags = words.iter().filter_map(|word| word.strip_prefix("--"));
    let mut args = Vec::new();
    for (name, value) in flags.map(|flag| flag.split_once('=').unwrap_or((flag, "true"))) {
        let mut value = manifest::on_host(pod, value);
        if name == "audit-policy-file" {
            // With a log, the server also tries the policy. It renames that file when it is full.
            args.push(format!("--audit-log-path={FOLDER}/audit.log"));
            args.extend(["--audit-log-maxsize=10", "--audit-log-maxbackup=1"].map(str::to_owned));
        }
        if name == "enable-admission-plugins" {
            value = Vec::from_iter(value.split(',').filter(|it| !WEBHOOKS.contains(it))).join(",");
        } else if value.starts_with("/etc/kubernetes/") {
            // The keys of the backup fit its data.
            let restored = format!("{RESTORED}{value}");
            value = host.read(&restored).await.ok().flatten().map_or(value, |_| restored);
        }
        if name == "etcd-prefix" || !DROPPED.iter().any(|it| name.starts_with(it)) {
            args.push(format!("--{name}={value}"));
        }
    }
    args.extend([format!("--etcd-servers={SOCKET}"), format!("--secure-port={}", drill::PORT)]);
    args.push(format!("--disable-admission-plugins={}", WEBHOOKS.join(",")));
    // With the cache, an unreadable object would only be a line in the log.
    let own = ["--watch-cache=false", "--bind-address=127.0.0.1", "--authorization-mode=Node,RBAC"];
    args.extend(own.into_iter().chain(["--endpoint-reconciler-type=none"]).map(str::to_owned));
    Ok(args)
}

fn complaint(output: &Output) -> String {
    let line = output.stderr.lines().last().unwrap_or_default();
    format!("{:.240}", line.trim_start_matches("Error from server: "))
}

/// kubectl for one API server.
struct Client<'a> {
    host: &'a dyn Host,
    server: Server,
}

impl Client<'_> {
    async fn command(&self, args: &[&str]) -> Result<Command> {
        let mut command = drill::kubectl(self.host, self.server, args).await?;
        command.args.push(format!("--cache-dir={FOLDER}/kubectl"));
        Ok(command.within(LIST_DEADLINE))
    }

    async fn run(&self, args: &[&str]) -> Result<Output> {
        self.host.run(&self.command(args).await?).await
    }

    async fn lines(&self, args: &[&str]) -> Result<BTreeSet<String>> {
        let printed = self.host.output_of(&self.command(args).await?).await?;
        Ok(printed.lines().map(str::to_owned).collect())
    }

    /// Its status is not 0 if an aggregated API is unavailable.
    async fn resources(&self) -> Result<BTreeSet<String>> {
        let args = ["api-resources", "--verbs=list", "--output=name"];
        let listed = self.run(&args).await?;
        let listed = if listed.stdout.is_empty() {
            listed.success(&self.command(&args).await?)?
        } else {
            listed.stdout
        };
        Ok(listed.lines().map(str::to_owned).collect())
    }

    /// Returns the groups and resources that need a Service of the running cluster.
    async fn served_elsewhere(&self) -> Result<BTreeSet<String>> {
        let each = |condition: &str, field: &str| {
            format!(
                "--output=jsonpath={{range .items[?(@.spec.{condition})]}}{{.{field}}}{{\"\\n\"}}{{end}}"
            )
        };
        let converted = each("conversion.webhook", "metadata.name");
        let mut names = self.lines(&["get", "customresourcedefinitions", &converted]).await?;
        names.extend(
            self.lines(&["get", "apiservices", &each("service.name", "spec.group")]).await?,
        );
        Ok(names)
    }

    /// Returns the objects of a resource that etcd has, and that the server cannot read.
    async fn unreadable(&self, programs: &Programs, resource: &str) -> Result<Vec<String>> {
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        let mut of_namespaces: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for prefix in [format!("/registry/{plural}/"), format!("/registry/{group}/{plural}/")] {
            for key in temporary_etcd::keys(self.host, programs, &prefix, SEARCHED).await? {
                let (namespace, name) = key.split_once('/').unwrap_or(("", &key));
                of_namespaces.entry(namespace.to_owned()).or_default().push(name.to_owned());
            }
        }
        let mut unreadable = Vec::new();
        for (namespace, names) in of_namespaces {
            let within = format!("--namespace={namespace}");
            let mut args = vec!["get", resource, &within, "--output=name"];
            args.extend(names.iter().map(String::as_str).filter(|it| !it.starts_with('-')));
            let read = self.run(&args).await?.stdout;
            let read = BTreeSet::from_iter(read.lines().filter_map(|it| it.rsplit('/').next()));
            let failed = names.iter().filter(|name| !read.contains(name.as_str()));
            unreadable.extend(
                failed.map(|it| format!("{namespace}/{it}").trim_start_matches('/').to_owned()),
            );
        }
        unreadable.truncate(10);
        Ok(unreadable)
    }
}
