//! A client certificate for one person, from a CertificateSigningRequest of Kubernetes.
//!
//! The key is created here and sent nowhere, and the key of the authority stays on the nodes.

#[cfg(test)]
mod tests;

use std::time::Duration;

use http::Method;
use quorate_proto::Secret;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _, SigningKey as _};
use serde_json::{Value, json};
use yasna::Tag;
use yasna::models::ObjectIdentifier;

use super::api::call;
use super::{Access, KubeconfigError, encoded};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// How long to wait for kube-controller-manager, which may be electing its leader.
const SIGNING: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

const COMMON_NAME: &[u64] = &[2, 5, 4, 3];
const ORGANISATION: &[u64] = &[2, 5, 4, 10];
const ECDSA_WITH_SHA256: &[u64] = &[1, 2, 840, 10_045, 4, 3, 2];

/// A user of Kubernetes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct User<'a> {
    pub(crate) name: &'a str,
    pub(crate) groups: &'a [String],
    pub(crate) lifetime: Duration,
}

/// Requests and approves a certificate as the administrator, and returns the access of the user.
///
/// The request stays in the cluster as a record, until Kubernetes removes it after an hour.
pub(crate) async fn issue(admin: &Access, user: User<'_>) -> Result<Access, KubeconfigError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(KubeconfigError::Key)?;
    let name = format!("quorate-user-{}", uuid::Uuid::now_v7());
    let request = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": { "name": name },
        "spec": {
            "request": encoded(request_pem(&key, user).map_err(KubeconfigError::Key)?),
            "signerName": "kubernetes.io/kube-apiserver-client",
            "expirationSeconds": user.lifetime.as_secs(),
            "usages": ["digital signature", "client auth"],
        },
    });
    let mut created = call(admin, Method::POST, REQUESTS, Some(&request)).await?;
    if let Some(fields) = created.as_object_mut() {
        let approved =
            json!({ "type": "Approved", "status": "True", "reason": "QuorateKubeconfig" });
        fields.insert("status".to_owned(), json!({ "conditions": [approved] }));
    }
    let path = format!("{REQUESTS}/{name}");
    call(admin, Method::PUT, &format!("{path}/approval"), Some(&created)).await?;
    let signed = tokio::time::timeout(SIGNING, certificate(admin, &path)).await;
    let certificate = signed.or(Err(KubeconfigError::NotSigned(SIGNING.as_secs())))??;
    Ok(Access { certificate, key: Secret::new(encoded(key.serialize_pem())), ..admin.clone() })
}

/// Waits until a request is signed or has failed.
async fn certificate(admin: &Access, path: &str) -> Result<String, KubeconfigError> {
    loop {
        let request = call(admin, Method::GET, path, None).await?;
        if let Some(certificate) = request.pointer("/status/certificate").and_then(Value::as_str) {
            return Ok(certificate.to_owned());
        }
        let conditions = request.pointer("/status/conditions").and_then(Value::as_array);
        let has_ended =
            |it: &&Value| it.get("type").is_some_and(|it| it == "Failed" || it == "Denied");
        if let Some(end) = conditions.into_iter().flatten().find(has_ended) {
            let message = end.get("message").and_then(Value::as_str).unwrap_or("it was denied");
            return Err(KubeconfigError::Rejected(message.to_owned()));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns a request of RFC 2986. rcgen's own has one organisation at most, and each group is one.
fn request_pem(key: &KeyPair, user: User<'_>) -> Result<String, rcgen::Error> {
    let groups = user.groups.iter().map(|group| (ORGANISATION, group.as_str()));
    let info = yasna::construct_der(|der| {
        der.write_sequence(|info| {
            info.next().write_u8(0);
            info.next().write_sequence(|subject| {
                for (kind, value) in groups.chain([(COMMON_NAME, user.name)]) {
                    subject.next().write_set(|set| {
                        set.next().write_sequence(|attribute| {
                            attribute.next().write_oid(&ObjectIdentifier::from_slice(kind));
                            attribute.next().write_utf8_string(value);
                        });
                    });
                }
            });
            info.next().write_der(&key.subject_public_key_info());
            info.next().write_tagged_implicit(Tag::context(0), |none| none.write_set_of(|_| {}));
        });
    });
    let signature = key.sign(&info)?;
    let request = yasna::construct_der(|der| {
        der.write_sequence(|request| {
            request.next().write_der(&info);
            request.next().write_sequence(|algorithm| {
                algorithm.next().write_oid(&ObjectIdentifier::from_slice(ECDSA_WITH_SHA256));
            });
            request.next().write_bitvec_bytes(&signature, signature.len() * 8);
        });
    });
    Ok(pem::encode(&pem::Pem::new("CERTIFICATE REQUEST", request)))
}
