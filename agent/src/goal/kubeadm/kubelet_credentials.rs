//! Replaces the certificate or the server of a kubelet that works. It keeps both until their
//! successors work too.

use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest as Request, CertificateSigningRequestSpec,
};
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, ResourceExt as _};
use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding, Secret, Sha256, in_one_line};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

use crate::goal::{Work, wait};
use crate::host::systemd::systemctl;
use crate::host::{ApiServer, Command, Host, HostError, Result};
use crate::kubeadm::{CA, KUBELET_CONF, KUBELET_PEM, config, pki};
use crate::kubernetes::nodes;
use crate::kubernetes::watch::Watched;

/// The former kubelet.conf, from the stop of the kubelet until it runs with tested credentials.
pub(super) const UNTESTED: &str = "/var/lib/kubelet/pki/quorate-former.conf";
/// A controller manager signs within a second, once it has the lease.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(120);
/// The kubelet is stopped meanwhile, and its node stays Ready for 40 s.
const TEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Requests the next certificate with the present one, as the kubelet does before that expires, and
/// returns it with its key. `None` if API servers do not accept the present one any more.
pub(super) async fn successor(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<Option<Secret>> {
    let name = &node.node;
    let kept = |why: String| {
        HostError::Refused(format!("the kubelet of {name} keeps its former certificate: {why}"))
    };
    let (key, request) = request(node).map_err(|error| kept(error.to_string()))?;
    let api = Api::<Request>::all(host.client(&ApiServer::OfKubelet).await?);
    let request = match api.create(&PostParams::default(), &request).await {
        Err(kube::Error::Api(status)) if status.code == 401 => return Ok(None),
        Err(error) => return Err(kept(in_one_line(&HostError::from(error)))),
        Ok(request) => request.name_any(),
    };
    let issued = async || {
        let status = api.get(&request).await?.status;
        Ok::<_, HostError>(status.and_then(|status| status.certificate))
    };
    let signed = async || {
        let drift = Drift::new(format!("request {request}"), "not signed", "signed");
        Ok(Finding::from_drifts(issued().await?.is_none().then_some(drift)))
    };
    let watched = vec![Watched::named::<Request>(&request).at(&ApiServer::OfKubelet)];
    let what = format!("the controller manager has signed the next certificate of {name}");
    wait::watching(watched, signed, host, work, &what, SIGNING_TIMEOUT).await?;
    let certificate = issued().await?.unwrap_or_default().0;
    if !pki::is_issued_by(&certificate, &host.read(CA).await?.unwrap_or_default()) {
        let why = "the controller manager still signs with the former authority";
        return Err(HostError::NotYet(why.to_owned()));
    }
    Ok(Some(Secret::new(format!("{}{}", String::from_utf8_lossy(&certificate), key.expose()))))
}

fn request(node: &KubeNode) -> Result<(Secret, Request), rcgen::Error> {
    let (key, mut subject) =
        (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, CertificateParams::default());
    subject.distinguished_name = DistinguishedName::new();
    subject.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    subject.distinguished_name.push(DnType::CommonName, format!("system:node:{}", node.node));
    let spec = CertificateSigningRequestSpec {
        request: ByteString(subject.serialize_request(&key)?.pem()?.into()),
        signer_name: "kubernetes.io/kube-apiserver-client-kubelet".to_owned(),
        usages: Some(["digital signature", "client auth"].map(str::to_owned).into()),
        ..CertificateSigningRequestSpec::default()
    };
    let metadata =
        ObjectMeta { generate_name: Some("quorate-".to_owned()), ..ObjectMeta::default() };
    Ok((Secret::new(key.serialize_pem()), Request { metadata, spec, status: None }))
}

/// Restarts the kubelet with the server and the authority of the specification, and with another
/// certificate if there is one. If these do not read its Node, it gets the former ones back.
pub(super) async fn switch(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    certificate: Option<&Secret>,
) -> Result<()> {
    let former_conf = match host.read(UNTESTED).await? {
        Some(former) => former,
        None => host.read(KUBELET_CONF).await?.unwrap_or_default(),
    };
    host.write(UNTESTED, &former_conf, 0o600).await?;
    let former_pem =
        host.text(KUBELET_PEM).await?.map(Secret::new).filter(|_| certificate.is_some());
    let ca = pki::first_certificate(&host.text(CA).await?.unwrap_or_default());
    work.progress.doing(ActivityKind::Own, "restarting the kubelet");
    // It does not run with other files than those that a check reads.
    systemctl(host, "stop", "kubelet").await?;
    let accepted = async || nodes::own(host, &node.node).await.map(|_| Finding::Satisfied);
    let switched = async {
        install(host, config::kubelet_kubeconfig(node, &ca).as_bytes(), certificate).await?;
        let what = "the API server accepts the new credentials of the kubelet";
        wait::until(accepted, host, work, what, TEST_TIMEOUT).await
    };
    let switched = switched.await;
    let restored = if switched.is_ok() {
        Ok(())
    } else {
        install(host, &former_conf, former_pem.as_ref()).await
    };
    systemctl(host, "start", "kubelet").await?;
    restored?;
    host.remove(UNTESTED).await?;
    switched
}

async fn install(host: &dyn Host, conf: &[u8], pem: Option<&Secret>) -> Result<()> {
    if let Some(pem) = pem.map(Secret::expose) {
        // The kubelet renews its certificate only if the current one is a link.
        let digest = Sha256::of(pki::first_certificate(pem).as_bytes());
        let file = KUBELET_PEM.replace("current", &format!("{:.12}", digest.as_str()));
        host.write(&file, pem.as_bytes(), 0o600).await?;
        host.output_of(&Command::new("ln", &["--symbolic", "--force", &file, KUBELET_PEM])).await?;
    }
    host.write(KUBELET_CONF, conf, 0o600).await
}
