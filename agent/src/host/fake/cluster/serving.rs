//! Serving certificates of kubelets, which request them from the API.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};

use super::certificates::{self, Pair};
use crate::host::fake::State;
use crate::kubeadm::paths::PKI;
use crate::kubeadm::pki;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const PORT: u16 = 10250;

/// Returns the path of a request.
pub fn path(request: &str) -> String {
    format!("{REQUESTS}/{request}")
}

/// Returns the request that the kubelet of a node sends, created at a time of RFC 3339.
pub fn request(name: &str, node: &str, sans: &[&str], created: &str) -> Value {
    let user = format!("system:node:{node}");
    let sans: Vec<String> = sans.iter().map(|&san| san.to_owned()).collect();
    let mut params = CertificateParams::new(sans).unwrap_or_default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    params.distinguished_name.push(DnType::CommonName, user.as_str());
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok();
    let pem = key.and_then(|key| params.serialize_request(&key).ok()?.pem().ok());
    json!({
        "metadata": {"name": name, "creationTimestamp": created},
        "spec": {
            "signerName": "kubernetes.io/kubelet-serving",
            "username": user,
            "groups": ["system:nodes", "system:authenticated"],
            "usages": ["digital signature", "server auth"],
            "request": STANDARD.encode(pem.unwrap_or_default()),
        },
    })
}

/// Signs an approved request as the controller manager does. The kubelet serves with it.
pub(super) fn sign(state: &mut State, request: &Value) {
    let pem = request.pointer("/spec/request").and_then(Value::as_str).unwrap_or_default();
    let pem = STANDARD.decode(pem).ok().and_then(|pem| String::from_utf8(pem).ok());
    if let Some(request) = pki::request(&pem.unwrap_or_default()) {
        serve(state, &request.common_names.concat(), request.sans);
    }
}

fn serve(state: &mut State, user: &str, sans: BTreeSet<String>) {
    let addresses: Vec<IpAddr> = sans.iter().filter_map(|san| san.parse().ok()).collect();
    let [certificate, key] = ["crt", "key"].map(|file| state.text(&format!("{PKI}/ca.{file}")));
    let sans = sans.into_iter().collect();
    let authority = Pair { certificate, key };
    let signed = certificates::leaf(&authority, user, sans, state.machine.clock_ms);
    for (address, pair) in addresses.into_iter().zip(signed) {
        state.served_certificates.insert(SocketAddr::new(address, PORT), pair.certificate);
    }
}
