//! Kubeconfigs for people: merged into kubectl's file, with a certificate of their own, or for a login.

mod api;
mod expiry;
mod login;
mod merge;
mod user;

use std::io;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
pub(crate) use expiry::expiring;
pub(crate) use login::{for_kubelogin, is_unedited_login};
pub(crate) use merge::{Merged, default_file, listed_files, merge};
use quorate_proto::{Diagnose, Diagnostic, Secret};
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

/// A server with its authority, and a `user` of a kubeconfig, which may have a key.
pub(crate) struct Entries {
    server: String,
    authority: String,
    user: Value,
}

/// Why a kubeconfig cannot be created or stored.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub(crate) enum KubeconfigError {
    NotEmbedded,
    NoFile,
    Io {
        attempt: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    Locked(PathBuf),
    Invalid {
        path: PathBuf,
        why: String,
    },
    Key(#[source] rcgen::Error),
    Unreachable {
        server: String,
        why: String,
    },
    Rejected(String),
    NotSigned(u64),
}

impl Diagnose for KubeconfigError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::NotEmbedded => Diagnostic::new(
                "kubeconfig-not-embedded",
                "the admin kubeconfig has no embedded certificates",
            )
            .hint("run `quorate apply`, which writes it again"),
            Self::NoFile => Diagnostic::new("kubeconfig-no-file", "kubectl's file is unknown")
                .hint("set HOME or KUBECONFIG, or name a file with --out"),
            Self::Io { attempt, path, .. } => {
                let path = path.display();
                Diagnostic::new("kubeconfig-io", format!("cannot {attempt} {path}"))
                    .hint("check its owner, its mode and the free disk space")
            }
            Self::Locked(path) => {
                let path = path.display();
                Diagnostic::new(
                    "kubeconfig-locked",
                    format!("{path} exists, so another program is changing the kubeconfig"),
                )
                .hint("if none is running, remove this file")
            }
            Self::Invalid { path, why } => {
                let path = path.display();
                Diagnostic::new(
                    "kubeconfig-invalid",
                    format!("{path} is not a kubeconfig, and was not changed: {why}"),
                )
                .hint("correct it, or name another file with --out")
            }
            Self::Key(_) => Diagnostic::new("kubeconfig-key", "cannot create the key of the user"),
            Self::Unreachable { server, why } => Diagnostic::new(
                "kubeconfig-unreachable",
                format!("cannot reach the API server at {server}: {why}"),
            )
            .hint(
                "this machine has to reach the endpoint of the cluster; `quorate status` shows \
                 the control planes",
            ),
            Self::Rejected(why) => Diagnostic::new(
                "kubeconfig-rejected",
                format!("the API server rejected the request for a certificate: {why}"),
            ),
            Self::NotSigned(seconds) => Diagnostic::new(
                "kubeconfig-not-signed",
                format!(
                    "the request for a certificate was approved, but not signed within {seconds} \
                     s"
                ),
            )
            .hint(
                "kube-controller-manager signs it, with /etc/kubernetes/pki/ca.key; run `quorate \
                 doctor`",
            ),
        }
    }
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

    pub(crate) fn entries(self) -> Entries {
        let Self { server, authority, certificate, key } = self;
        let user =
            json!({ "client-certificate-data": certificate, "client-key-data": key.expose() });
        Entries { server, authority, user }
    }
}

impl Entries {
    /// Returns a kubeconfig with nothing else.
    pub(crate) fn document(&self, cluster: &str, user: &str) -> Secret {
        let name = format!("{user}@{cluster}");
        let file = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": cluster, "cluster": self.cluster() }],
            "users": [{ "name": name, "user": self.user }],
            "contexts": [{ "name": name, "context": { "cluster": cluster, "user": name } }],
            "current-context": name,
        });
        Secret::new(yaml(&file))
    }

    fn cluster(&self) -> Value {
        json!({ "server": self.server, "certificate-authority-data": self.authority })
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
