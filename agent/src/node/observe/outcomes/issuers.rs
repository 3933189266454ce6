//! Whether the API server can verify tokens of its OIDC issuers.
//!
//! It reviews a token with an unknown key, for which it asks the issuer with its own CA, proxy and
//! name servers. The reason of the rejection shows whether that has worked.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use k8s_openapi::api::authentication::v1::TokenReview;
use kube::api::PostParams;
use quorate_proto::diagnosis::{Cause, Malfunction};
use serde_json::{Value, json};

use crate::host::{Host, HostError, Result, within};
use crate::kubeadm::manifest;
use crate::kubernetes::all;
use crate::kubernetes::events::quoted;
use crate::node::observe::logs::log_of;

const API_SERVER: &str = "kube-apiserver";
/// A resolver asks its second name server after 5 s.
const PATIENCE: Duration = Duration::from_secs(6);
/// These three are from plugin/pkg/authenticator/token/oidc of k8s.io/apiserver, and from go-oidc.
const UNDISCOVERED: &str = "authenticator not initialized";
const IN_LOG: &str = "oidc authenticator: initializing plugin: ";
const NO_KEYS: &str = "fetching keys";

struct Issuer {
    url: String,
    audience: String,
}

/// `is_busy` says that a late answer may be the API server's own fault.
pub(super) async fn unusable(host: &dyn Host, is_busy: bool) -> Result<Vec<Malfunction>> {
    let issuers = issuers(host).await?;
    let mut reviews = Vec::new();
    for issuer in &issuers {
        reviews.push(within(host, PATIENCE, failure(host, issuer)));
    }
    let mut found = Vec::new();
    for (Issuer { url, .. }, answer) in issuers.iter().zip(join_all(reviews).await) {
        let why = match answer {
            Some(failure) => failure?,
            None if is_busy => {
                return Err(HostError::WaitTimeout(format!(
                    "whether the OIDC issuer {url} works: no answer in time"
                )));
            }
            None => Some(format!("its keys have not arrived within {} s", PATIENCE.as_secs())),
        };
        found.extend(why.map(|why| Malfunction::new(Cause::IssuerUnusable, url, quoted(&why))));
    }
    Ok(found)
}

/// Returns those of flags or of a file, whether or not cluster.yaml has them.
async fn issuers(host: &dyn Host) -> Result<Vec<Issuer>> {
    let pod = manifest::read(host, API_SERVER).await?.unwrap_or_default();
    let issuer = |url: Option<&str>, audience: Option<&str>| {
        Some(Issuer { url: url?.to_owned(), audience: audience?.to_owned() })
    };
    let Some(path) = pod.arg("authentication-config") else {
        return Ok(Vec::from_iter(issuer(pod.arg("oidc-issuer-url"), pod.arg("oidc-client-id"))));
    };
    let whole = manifest::yaml(&host.read(&manifest::path(API_SERVER)).await?.unwrap_or_default());
    let file = host.read(&manifest::on_host(&whole, path)).await?.unwrap_or_default();
    let configuration = manifest::yaml(&file);
    let entries = configuration.get("jwt").and_then(Value::as_array).into_iter().flatten();
    let of_entry = |entry: &Value| {
        issuer(
            entry.pointer("/issuer/url")?.as_str(),
            entry.pointer("/issuer/audiences/0")?.as_str(),
        )
    };
    Ok(entries.filter_map(of_entry).collect())
}

async fn failure(host: &dyn Host, Issuer { url, audience }: &Issuer) -> Result<Option<String>> {
    // The signature is verified last, so all else has to be valid.
    let expires_s = host.clock_s().await + 60;
    let header = json!({"alg": "RS256", "kid": "quorate-doctor"});
    let claims = json!({"iss": url, "aud": audience, "sub": "quorate-doctor", "exp": expires_s});
    let token = [header, claims, json!("unsigned")]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let review: TokenReview =
        serde_json::from_value(json!({"spec": {"token": token}})).unwrap_or_default();
    let review = all::<TokenReview>(host).await?.create(&PostParams::default(), &review).await?;
    let error = review.status.and_then(|status| status.error).unwrap_or_default();
    if !error.contains(UNDISCOVERED) {
        return Ok(error
            .split_once(NO_KEYS)
            .map(|(_, why)| why.trim_matches([' ', ']']).to_owned()));
    }
    // The API server repeats the discovery every 10 s, and only logs why it fails.
    let log = log_of(host, API_SERVER, true).await.unwrap_or_default();
    let reasons =
        Vec::from_iter(log.iter().rev().filter_map(|line| Some(line.split_once(IN_LOG)?.1)));
    let own = reasons.iter().find(|why| why.contains(url.as_str())).or_else(|| reasons.first());
    Ok(Some(own.copied().unwrap_or("its discovery document has not been read").to_owned()))
}
