//! Kubeconfigs for people: merged into kubectl's file, or with a certificate of their own.

mod api;
mod merge;
mod user;

use std::io;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
pub(crate) use merge::{Merged, default_file, merge};
use quorate_proto::Secret;
use serde_json::{Value, json};
pub(crate) use user::{User, issue};

/// A server, and a client certificate for it. Certificates and the key are PEM in Base64.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    server: String,
    authority: String,
    certificate: String,
    key: Secret,
}

/// Why a kubeconfig cannot be created or stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KubeconfigError {
    #[error(
        "the admin kubeconfig has no embedded certificates\nhint: run `quorate apply`, which writes it again"
    )]
    NotEmbedded,
    #[error("kubectl's file is unknown\nhint: set HOME or KUBECONFIG, or name a file with --out")]
    NoFile,
    #[error("cannot {attempt} {path}\nhint: check its owner, its mode and the free disk space")]
    Io {
        attempt: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(
        "{0} exists, so another program is changing the kubeconfig\nhint: if none is running, remove this file"
    )]
    Locked(PathBuf),
    #[error(
        "{path} is not a kubeconfig, and was not changed: {why}\nhint: correct it, or name another file with --out"
    )]
    Invalid { path: PathBuf, why: String },
    #[error("cannot create the key of the user")]
    Key(#[source] rcgen::Error),
    #[error(
        "cannot reach the API server at {server}: {why}\nhint: this machine has to reach the endpoint of the cluster; `quorate status` shows the control planes"
    )]
    Unreachable { server: String, why: String },
    #[error("the API server rejected the request for a certificate: {0}")]
    Rejected(String),
    #[error(
        "the request for a certificate was approved, but not signed within {0} s\nhint: kube-controller-manager signs it, with /etc/kubernetes/pki/ca.key; run `quorate doctor`"
    )]
    NotSigned(u64),
}

impl Access {
    /// Reads the admin kubeconfig of kubeadm.
    pub(crate) fn of(kubeconfig: &Secret) -> Result<Self, KubeconfigError> {
        // A parser's error would quote the key.
        let file: Value = serde_saphyr::from_str(kubeconfig.expose()).unwrap_or_default();
        let field = |pointer| {
            let text = file.pointer(pointer).and_then(Value::as_str);
            text.map(str::to_owned).ok_or(KubeconfigError::NotEmbedded)
        };
        Ok(Self {
            server: field("/clusters/0/cluster/server")?,
            authority: field("/clusters/0/cluster/certificate-authority-data")?,
            certificate: field("/users/0/user/client-certificate-data")?,
            key: Secret::new(field("/users/0/user/client-key-data")?),
        })
    }

    /// Returns a kubeconfig with nothing else.
    pub(crate) fn document(&self, cluster: &str, user: &str) -> Secret {
        let name = format!("{user}@{cluster}");
        let file = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": cluster, "cluster": self.cluster() }],
            "users": [{ "name": name, "user": self.user() }],
            "contexts": [{ "name": name, "context": { "cluster": cluster, "user": name } }],
            "current-context": name,
        });
        Secret::new(yaml(&file))
    }

    fn cluster(&self) -> Value {
        json!({ "server": self.server, "certificate-authority-data": self.authority })
    }

    fn user(&self) -> Value {
        json!({ "client-certificate-data": self.certificate, "client-key-data": self.key.expose() })
    }
}

fn yaml(file: &Value) -> String {
    // Scripts expect a certificate on the line of its key, where kubectl writes it.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    // JSON is valid YAML.
    serde_saphyr::to_string_with_options(file, options).unwrap_or_else(|_| format!("{file:#}\n"))
}

fn encoded(data: impl AsRef<[u8]>) -> String {
    STANDARD.encode(data)
}

fn decoded(text: &str) -> Result<Vec<u8>, KubeconfigError> {
    STANDARD.decode(text).or(Err(KubeconfigError::NotEmbedded))
}
