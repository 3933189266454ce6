//! Sends requests through the endpoint and through a Service, while a drill disturbs another node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use quorate_proto::drill::{Measurement, Sample};

use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result, within};
use crate::node::facts;

/// A request that takes longer counts as failed.
const DEADLINE: Duration = Duration::from_secs(2);
/// Longer, because it waits that long for a member that is down.
const LEADER_DEADLINE: Duration = Duration::from_secs(3);
/// More samples than can be waiting, so that none delays the next.
const PARALLEL: usize = 64;
/// Without a resource version, the API server reads it from the quorum of etcd.
const OBJECT: &str = "/api/v1/namespaces/kube-system";

/// Returns the samples in the order of their start. The requests end when it is dropped.
///
/// # Errors
/// If the node is not part of a cluster.
pub(crate) async fn measure(
    host: Arc<dyn Host>,
    measurement: Measurement,
) -> Result<BoxStream<'static, Sample>> {
    let endpoint = facts::endpoint(&*host).await?;
    let endpoint =
        endpoint.ok_or_else(|| HostError::Refused("the node has no kubeconfig".into()))?;
    let at = ApiServer::At(endpoint);
    let request = ApiRequest { method: ApiMethod::Get, path: OBJECT.to_owned(), at };
    let count = u64::from(measurement.seconds) * 1_000 / Measurement::INTERVAL_MS;
    let sampler = Arc::new(Sampler { started_ms: host.uptime_ms(), host, request, measurement });
    let due = stream::iter(0..count).then(move |number| Arc::clone(&sampler).due(number));
    Ok(due.map(|(sampler, number)| sampler.sample(number).boxed()).buffered(PARALLEL).boxed())
}

struct Sampler {
    host: Arc<dyn Host>,
    started_ms: u64,
    request: ApiRequest,
    measurement: Measurement,
}

impl Sampler {
    fn elapsed_ms(&self) -> u64 {
        self.host.uptime_ms().saturating_sub(self.started_ms)
    }

    /// Returns when the sample with this number is due.
    async fn due(self: Arc<Self>, number: u64) -> (Arc<Self>, u64) {
        let left_ms = (number * Measurement::INTERVAL_MS).saturating_sub(self.elapsed_ms());
        self.host.pause(Duration::from_millis(left_ms)).await;
        (self, number)
    }

    async fn sample(self: Arc<Self>, number: u64) -> Sample {
        let (host, at_ms) = (&*self.host, self.elapsed_ms());
        let Measurement { service, name, etcd, .. } = &self.measurement;
        let took_ms = |succeeded: bool| succeeded.then(|| self.elapsed_ms().saturating_sub(at_ms));
        let endpoint = async {
            let answer = within(host, DEADLINE, host.api(&self.request)).await?;
            took_ms(answer.ok()?.status == 200)
        };
        let service =
            async { took_ms(host.resolve(name, SocketAddr::new(*service, 53)).await.ok()? > 0) };
        let leader = async {
            number.is_multiple_of(10).then_some(())?;
            within(host, LEADER_DEADLINE, host.etcd(etcd)).await?.ok()?.leader
        };
        let (endpoint_ms, service_ms, leader) = tokio::join!(endpoint, service, leader);
        Sample { at_ms, endpoint_ms, service_ms, leader }
    }
}
