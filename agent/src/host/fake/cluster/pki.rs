//! The certificates of kubeadm.

use serde_json::Value;

use super::certificates::{self, Pair};
use super::kubeadm::Settings;
use super::write;
use crate::host::HostError;
use crate::host::fake::State;
use crate::kubeadm::paths::PKI;

/// Runs `kubeadm init phase certs`, for all certificates or a single one.
pub(super) fn create(state: &mut State, settings: &Settings, which: &str) -> Result<(), HostError> {
    let folder = settings.cluster.get("certificatesDir").and_then(Value::as_str).unwrap_or(PKI);
    match which {
        "all" => authorities(state)?,
        "ca" => {
            let ca = certificates::authority("kubernetes");
            return write_pair(state, &format!("{folder}/ca"), ca);
        }
        "front-proxy-ca" | "etcd-ca" => {
            let path = format!("{folder}/{}", which.replace("etcd-", "etcd/"));
            return write_pair(state, &path, certificates::authority(which));
        }
        _ => {}
    }
    leaves(state, settings, folder, which)
}

fn authorities(state: &mut State) -> Result<(), HostError> {
    for (file, name) in
        [("ca", "kubernetes"), ("front-proxy-ca", "front-proxy-ca"), ("etcd/ca", "etcd-ca")]
    {
        if !state.files.contains_key(&format!("{PKI}/{file}.key")) {
            write_pair(state, &format!("{PKI}/{file}"), certificates::authority(name))?;
        }
    }
    for file in ["sa.key", "sa.pub"] {
        if state.text(&format!("{PKI}/{file}")).is_empty() {
            write(state, &format!("{PKI}/{file}"), "-----BEGIN KEY-----\n")?;
        }
    }
    Ok(())
}

/// Creates the missing certificates that an authority of the folder signs.
fn leaves(
    state: &mut State,
    settings: &Settings,
    folder: &str,
    which: &str,
) -> Result<(), HostError> {
    let own = vec![
        settings.node.clone(),
        settings.address.clone(),
        "127.0.0.1".into(),
        "localhost".into(),
    ];
    let mut api = own.clone();
    api.extend(["kubernetes.default.svc.cluster.local", "10.96.0.1"].map(str::to_owned));
    let sans = settings.cluster.pointer("/apiServer/certSANs").and_then(Value::as_array);
    let sans = sans.map(Vec::as_slice).unwrap_or_default().iter();
    api.extend(sans.filter_map(Value::as_str).map(str::to_owned));
    for (file, authority, sans) in [
        ("apiserver", "ca", api),
        ("apiserver-kubelet-client", "ca", Vec::new()),
        ("front-proxy-client", "front-proxy-ca", Vec::new()),
        ("etcd/server", "etcd/ca", own.clone()),
        ("etcd/peer", "etcd/ca", own),
        ("etcd/healthcheck-client", "etcd/ca", Vec::new()),
        ("apiserver-etcd-client", "etcd/ca", Vec::new()),
    ] {
        let is_wanted = which == "all" || which == file;
        if is_wanted && !state.files.contains_key(&format!("{folder}/{file}.key")) {
            let authority = pair(state, &format!("{folder}/{authority}"));
            let leaf = certificates::leaf(&authority, file, sans, state.machine.clock_ms);
            write_pair(state, &format!("{folder}/{file}"), leaf)?;
        }
    }
    Ok(())
}

/// Renews a certificate in its file.
pub(super) fn renew(
    state: &mut State,
    settings: &Settings,
    certificate: &str,
) -> Result<(), HostError> {
    let member = certificate.strip_prefix("etcd-").map(|name| format!("etcd/{name}"));
    let file = member.unwrap_or_else(|| certificate.to_owned());
    state.files.remove(&format!("{PKI}/{file}.key"));
    leaves(state, settings, PKI, &file)
}

/// Returns the certificate and the key of a path.
pub(super) fn pair(state: &State, path: &str) -> Pair {
    Pair {
        certificate: state.text(&format!("{path}.crt")),
        key: state.text(&format!("{path}.key")),
    }
}

fn write_pair(state: &mut State, path: &str, pair: Option<Pair>) -> Result<(), HostError> {
    let pair = pair.unwrap_or(Pair { certificate: String::new(), key: String::new() });
    write(state, &format!("{path}.crt"), pair.certificate)?;
    write(state, &format!("{path}.key"), pair.key)
}
