//! The front end's work without a coordinator: it serves metrics, and starts checks for drift.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use quorate_proto::goal::NodeFile;
use quorate_proto::metrics::{Metric, Readings};
use quorate_proto::{NodeName, in_one_line};
use quorate_trust::{ScrapeTlsError, listen, scrape_config, serve_scrapes};
use rustls::ServerConfig;

use crate::frontend::trust::Trust;
use crate::host::{Host, HostError, within};
use crate::settings::{MetricsSettings, MetricsTls};
use crate::socket::caller::Caller;
use crate::socket::{Call, Execute, Reply, Request};

/// The executor waits up to five seconds for other servers, and Prometheus ten for a scrape.
const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(8);
const ADDRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Why metrics cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    #[error(
        "cannot listen at {0}: if another program uses the port, change `metrics` in cluster.yaml or agent.yaml"
    )]
    Listen(SocketAddr, #[source] io::Error),
    #[error("{0} of `metrics.tls` does not exist")]
    Missing(String),
    #[error("the user quorate-agent has to be able to read the files of `metrics.tls`")]
    Read(#[from] HostError),
    #[error("the files of `metrics.tls` are invalid")]
    Tls(#[from] ScrapeTlsError),
}

/// Reads the files of the settings for TLS, if there are any.
pub async fn tls(
    host: &dyn Host,
    settings: &MetricsSettings,
) -> Result<Option<ServerConfig>, MetricsError> {
    let Some(MetricsTls { cert_file, key_file, client_ca_file }) = &settings.tls else {
        return Ok(None);
    };
    let mut files = Vec::new();
    for path in [cert_file, key_file].into_iter().chain(client_ca_file) {
        files.push(host.read(path).await?.ok_or_else(|| MetricsError::Missing(path.clone()))?);
    }
    let file = |at: usize| files.get(at).map(Vec::as_slice);
    Ok(Some(scrape_config(file(0).unwrap_or_default(), file(1).unwrap_or_default(), file(2))?))
}

async fn metrics_address(host: &dyn Host, default: SocketAddr) -> SocketAddr {
    let specified = host.text(NodeFile::METRICS_ADDRESS).await.ok().flatten();
    specified.and_then(|line| line.trim().parse().ok()).unwrap_or(default)
}

/// What the front end needs to observe its node.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) executor: Arc<dyn Execute>,
    pub(crate) trust: Arc<Trust>,
    /// The front end itself.
    pub(crate) caller: Caller,
    pub(crate) node: NodeName,
}

impl Monitor {
    /// Serves metrics at the address of cluster.yaml or else of the settings, unless these turn them
    /// off. It follows a change, because a restart would disconnect the run that makes it.
    pub(crate) async fn serve_metrics(self, settings: MetricsSettings) {
        let Some(default) = settings.listen else { return };
        loop {
            let address = metrics_address(&*self.host, default).await;
            let changed = async {
                while metrics_address(&*self.host, default).await == address {
                    self.host.pause(ADDRESS_INTERVAL).await;
                }
            };
            let serving = async {
                // The node has to stay manageable, and Prometheus notices the missing metrics.
                if let Err(error) = self.serve_at(address, &settings).await {
                    tracing::error!("serves no metrics: {}", in_one_line(&error));
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = serving => {}
                () = changed => {}
            }
        }
    }

    async fn serve_at(
        &self,
        address: SocketAddr,
        settings: &MetricsSettings,
    ) -> Result<(), MetricsError> {
        let tls = tls(&*self.host, settings).await?;
        let listener = loop {
            match listen(address) {
                // After a boot, the node may not have its address yet. A taken port is not retried,
                // because its owner would lose it at its next restart.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                    self.host.pause(ADDRESS_INTERVAL).await;
                }
                bound => break bound.map_err(|error| MetricsError::Listen(address, error))?,
            }
        };
        let monitor = self.clone();
        serve_scrapes(listener, tls, Box::new(move || monitor.clone().scrape().boxed())).await;
        Ok(())
    }

    /// Starts a check after each interval, and never returns.
    pub(crate) async fn check_drift(self, every: Duration) {
        loop {
            self.host.pause(every).await;
            if let Err(why) = self.ask(Call::CheckDrift).await {
                tracing::warn!("cannot start the check for drift: {why}");
            }
        }
    }

    async fn scrape(self) -> String {
        let mut own = Readings::default();
        own.set(Metric::AgentInfo, &[env!("CARGO_PKG_VERSION")], true);
        own.set(Metric::Clock, &[], Duration::from_millis(self.host.clock_ms().await));
        if let Ok(expires_s) = self.trust.expires_s() {
            own.set(Metric::IdentityExpiry, &[], expires_s);
        }
        let reply = self.ask(Call::Metrics { node: self.node.clone() }).await;
        let others = if let Ok(Reply::Metrics(text)) = reply { Some(text) } else { None };
        own.set(Metric::ExecutorUp, &[], others.is_some());
        own.text() + &others.unwrap_or_default()
    }

    async fn ask(&self, call: Call) -> Result<Reply, String> {
        let mut replies = self.executor.call(Request { caller: self.caller.clone(), call });
        match within(&*self.host, EXECUTOR_TIMEOUT, replies.next()).await.flatten() {
            Some(Ok(Reply::Failed { why })) => Err(why),
            Some(reply) => reply.map_err(|failed| in_one_line(&failed)),
            None => Err("the executor does not answer".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn missing_certificate_is_named() {
        let (cert_file, key_file) = ("/etc/tls.crt".to_owned(), "/etc/tls.key".to_owned());
        let files = MetricsTls { cert_file, key_file, client_ca_file: None };
        let settings = MetricsSettings { tls: Some(files), ..MetricsSettings::default() };
        let error = tls(&FakeHost::bare(), &settings).await.unwrap_err();
        assert!(matches!(&error, MetricsError::Missing(path) if path == "/etc/tls.crt"), "{error}");
    }
}
