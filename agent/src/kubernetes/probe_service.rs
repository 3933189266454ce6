//! The Service of a probe, which shows whether the nodes still follow the changes of Services.
//!
//! It has the endpoints of the Service `kubernetes`, so the two differ only in their age. The Jobs
//! of the probe own it, so Kubernetes deletes it with them.

use std::net::IpAddr;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::Resource as _;
use kube::api::PostParams;
use quorate_proto::diagnosis::ProbeResult;
use serde_json::json;

use super::{SYSTEM, list, namespaced, probe};
use crate::host::{Host, HostError, Result};

/// Creates the Service of the probe with this ID, and returns its address.
pub(crate) async fn create(host: &dyn Host, id: &str) -> Result<IpAddr> {
    let jobs = namespaced::<Job>(host, SYSTEM).await?;
    let owners = list(jobs, probe::own(id), |job: Job| job.owner_ref(&())).await?;
    if owners.is_empty() {
        return Err(HostError::Refused("the probe has no Job".to_owned()));
    }
    let of_api = namespaced::<EndpointSlice>(host, "default").await?.get("kubernetes").await?;
    let services = namespaced::<Service>(host, SYSTEM).await?;
    let service = services.create(&PostParams::default(), &service(id, owners)).await?;
    let slices = namespaced::<EndpointSlice>(host, SYSTEM).await?;
    slices.create(&PostParams::default(), &slice(id, &service, of_api)).await?;
    let address = service.spec.and_then(|spec| spec.cluster_ip?.parse().ok());
    address.ok_or_else(|| HostError::Refused("the probe's Service has no address".to_owned()))
}

fn metadata(id: &str, owners: Vec<OwnerReference>) -> ObjectMeta {
    ObjectMeta {
        name: Some(format!("{}{id}", ProbeResult::PREFIX)),
        labels: Some(probe::labels(id)),
        owner_references: Some(owners),
        ..ObjectMeta::default()
    }
}

fn service(id: &str, owners: Vec<OwnerReference>) -> Service {
    // The name of the port connects it with the port of the endpoints.
    let spec = json!({"ports": [{"name": "https", "port": 443}]});
    Service {
        metadata: metadata(id, owners),
        spec: serde_json::from_value(spec).ok(),
        status: None,
    }
}

fn slice(id: &str, service: &Service, of_api: EndpointSlice) -> EndpointSlice {
    let mut metadata = metadata(id, Vec::from_iter(service.owner_ref(&())));
    let name = service.metadata.name.clone().unwrap_or_default();
    metadata.labels.get_or_insert_default().extend([
        ("kubernetes.io/service-name".to_owned(), name),
        ("endpointslice.kubernetes.io/managed-by".to_owned(), "quorate.dev".to_owned()),
    ]);
    EndpointSlice { metadata, ..of_api }
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt as _;

    use super::*;

    #[test]
    fn slice_belongs_to_the_service_of_the_probe() {
        let mut service = service("1", Vec::new());
        assert!(service.spec.as_ref().is_some_and(|spec| spec.selector.is_none()));
        service.metadata.uid = Some("of-service".to_owned());
        let of_api = json!({
            "metadata": {"name": "kubernetes", "namespace": "default", "resourceVersion": "7"},
            "addressType": "IPv6",
            "endpoints": [{"addresses": ["fd00::11"]}],
        });
        let of_api: EndpointSlice = serde_json::from_value(of_api).unwrap();
        let slice = slice("1", &service, of_api.clone());
        assert_eq!(slice.labels()["kubernetes.io/service-name"], service.name_any());
        assert_eq!(slice.owner_references()[0].uid, "of-service");
        assert_eq!((slice.namespace(), slice.resource_version()), (None, None));
        assert_eq!(slice.endpoints, of_api.endpoints);
    }
}
