//! Lists the images of containerd, and pulls them through its Container Runtime Interface.

use std::time::Duration;

use async_trait::async_trait;
use hyper_util::rt::TokioIo;
use quorate_proto::Secret;
use quorate_proto::generated::containerd::ListImagesRequest;
use quorate_proto::generated::containerd::images_client::ImagesClient;
use quorate_proto::generated::cri::image_service_client::ImageServiceClient;
use quorate_proto::generated::cri::runtime_service_client::RuntimeServiceClient;
use quorate_proto::generated::cri::{
    AuthConfig, ImageSpec, ListPodSandboxRequest, PullImageRequest,
};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::host::linux::LinuxHost;
use crate::host::{Cri, HostError, Result};

const SOCKET: &str = "/run/containerd/containerd.sock";
/// Half an hour: an image has some hundred megabytes, and the registry may be slow.
const DEADLINE: Duration = Duration::from_secs(1800);
const LIST_DEADLINE: Duration = Duration::from_secs(30);
/// containerd sends no larger message.
const LARGEST: usize = 16 << 20;

#[async_trait]
impl Cri for LinuxHost {
    async fn pull_image(&self, name: &str, credentials: Option<&Secret>) -> Result<()> {
        let auth = credentials.map(|secret| AuthConfig { auth: secret.expose().to_owned() });
        let request = PullImageRequest { image: Some(ImageSpec { image: name.to_owned() }), auth };
        let mut client = ImageServiceClient::new(connect().await?);
        let pulled = timeout(DEADLINE, client.pull_image(request)).await;
        let pulled = pulled.map_err(|late| HostError::unreachable("containerd", late))?;
        pulled.map(drop).map_err(|status| {
            HostError::NotYet(format!(
                "containerd cannot pull {name} ({}): check spec.proxy and spec.registries",
                status.message()
            ))
        })
    }

    async fn image_names(&self) -> Result<Vec<String>> {
        images(Vec::new()).await
    }

    async fn list_sandboxes(&self) -> Result<()> {
        let mut client =
            RuntimeServiceClient::new(connect().await?).max_decoding_message_size(LARGEST);
        let listed =
            timeout(LIST_DEADLINE, client.list_pod_sandbox(ListPodSandboxRequest {})).await;
        let listed = listed.map_err(|late| HostError::unreachable("containerd", late))?;
        listed.map(drop).map_err(|status| HostError::unreachable("containerd", status))
    }

    async fn labelled_images(&self, label: &str) -> Result<Vec<String>> {
        images(vec![format!("labels.\"{label}\"==true")]).await
    }
}

/// The list of the CRI is a cache, which has an imported image only some time later.
async fn images(filters: Vec<String>) -> Result<Vec<String>> {
    let mut request = Request::new(ListImagesRequest { filters });
    request.metadata_mut().insert("containerd-namespace", MetadataValue::from_static("k8s.io"));
    let list = async {
        let mut client = ImagesClient::new(connect().await?).max_decoding_message_size(LARGEST);
        client.list(request).await.map_err(|it| HostError::unreachable("containerd", it))
    };
    let listed = timeout(LIST_DEADLINE, list).await;
    let listed = listed.map_err(|late| HostError::unreachable("containerd", late))??;
    Ok(listed.into_inner().images.into_iter().map(|image| image.name).collect())
}

async fn connect() -> Result<Channel> {
    let connector =
        tower::service_fn(|_: Uri| async { UnixStream::connect(SOCKET).await.map(TokioIo::new) });
    let channel =
        Endpoint::from_static("http://containerd").connect_with_connector(connector).await;
    channel.map_err(|error| HostError::unreachable("containerd", error))
}
