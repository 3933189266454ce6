//! Pulls images through the Container Runtime Interface of containerd.

use std::time::Duration;

use async_trait::async_trait;
use hyper_util::rt::TokioIo;
use quorate_proto::Secret;
use quorate_proto::generated::cri::image_service_client::ImageServiceClient;
use quorate_proto::generated::cri::{AuthConfig, ImageSpec, PullImageRequest};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::transport::{Endpoint, Uri};

use crate::host::linux::LinuxHost;
use crate::host::{Cri, HostError, Result};

const SOCKET: &str = "/run/containerd/containerd.sock";
/// Half an hour: an image has some hundred megabytes, and the registry may be slow.
const DEADLINE: Duration = Duration::from_secs(1800);

#[async_trait]
impl Cri for LinuxHost {
    async fn pull_image(&self, name: &str, credentials: Option<&Secret>) -> Result<()> {
        let connector = tower::service_fn(|_: Uri| async {
            UnixStream::connect(SOCKET).await.map(TokioIo::new)
        });
        let endpoint = Endpoint::from_static("http://containerd");
        let channel = endpoint.connect_with_connector(connector).await;
        let channel = channel.map_err(|error| HostError::unreachable("containerd", error))?;
        let auth = credentials.map(|secret| AuthConfig { auth: secret.expose().to_owned() });
        let request = PullImageRequest { image: Some(ImageSpec { image: name.to_owned() }), auth };
        let mut client = ImageServiceClient::new(channel);
        let pulled = timeout(DEADLINE, client.pull_image(request)).await;
        let pulled = pulled.map_err(|late| HostError::unreachable("containerd", late))?;
        pulled.map(drop).map_err(|status| {
            HostError::NotYet(format!(
                "containerd cannot pull {name} ({}): check spec.proxy and spec.registries",
                status.message()
            ))
        })
    }
}
