//! Compares `oidc` with what the common providers document: see docs/tasks/logins.md.
//!
//! All results are warnings, because a provider is only recognised by its URL.

use uuid::Uuid;

use super::{DISCOVERY, Oidc};
use crate::spec::parser::report::Report;

const OKTA: [&str; 3] = [".okta.com", ".okta-emea.com", ".oktapreview.com"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Provider {
    Authentik,
    Entra,
    /// The tokens of version 1.0.
    EntraV1,
    GitLab,
    Google,
    Keycloak,
    Okta,
}

impl Provider {
    fn of(host: &str, path: &str) -> Option<Self> {
        Some(match host {
            "accounts.google.com" => Self::Google,
            "gitlab.com" => Self::GitLab,
            "login.microsoftonline.com" | "login.windows.net" => Self::Entra,
            "sts.windows.net" => Self::EntraV1,
            _ if OKTA.iter().any(|domain| host.ends_with(domain)) => Self::Okta,
            _ if path.contains("/application/o/") => Self::Authentik,
            _ if path.contains("/realms/") => Self::Keycloak,
            _ if host.starts_with("gitlab.") && path.len() <= 1 => Self::GitLab,
            _ => return None,
        })
    }

    /// Returns its name, and the form of its issuer.
    fn described(self) -> (&'static str, &'static str) {
        match self {
            Self::Authentik => ("Authentik", "https://HOST/application/o/SLUG/"),
            Self::Entra => ("Entra ID", "https://login.microsoftonline.com/TENANT-ID/v2.0"),
            Self::EntraV1 => ("Entra ID", "https://sts.windows.net/TENANT-ID/"),
            Self::GitLab => ("GitLab", "https://HOST"),
            Self::Google => ("Google", "https://accounts.google.com"),
            Self::Keycloak => ("Keycloak", "https://HOST/realms/REALM"),
            Self::Okta => ("Okta", "https://ORG.okta.com or https://ORG.okta.com/oauth2/SERVER"),
        }
    }

    fn issues_as(self, host: &str, path: &str) -> bool {
        let is_tenant = |id: &str| Uuid::try_parse(id).is_ok_and(|uuid| uuid.to_string() == id);
        let parts = Vec::from_iter(path.split('/').skip(1));
        match self {
            Self::Authentik => {
                matches!(parts[..], [.., "o", slug, ""] if !["authorize", "token"].contains(&slug))
            }
            Self::Entra => {
                host != "login.windows.net" && matches!(parts[..], [id, "v2.0"] if is_tenant(id))
            }
            Self::EntraV1 => matches!(parts[..], [id, ""] if is_tenant(id)),
            Self::GitLab | Self::Google => parts.is_empty(),
            Self::Keycloak => {
                matches!(parts[..], [.., "realms", realm] if !realm.is_empty())
                    && !path.contains("/admin/realms/")
            }
            Self::Okta => {
                !host.contains("-admin.")
                    && (parts.is_empty()
                        || matches!(parts[..], ["oauth2", server] if !["", "v1"].contains(&server)))
            }
        }
    }

    /// Returns the scopes of other providers for which this one refuses a login.
    fn refused_scopes(self) -> &'static [&'static str] {
        match self {
            Self::Entra => &["groups", "roles"],
            Self::GitLab | Self::Google => &["groups", "offline_access", "roles"],
            Self::Authentik | Self::EntraV1 | Self::Keycloak | Self::Okta => &[],
        }
    }
}

pub(super) fn check(oidc: &Oidc, report: &mut Report) {
    const ISSUER: &str = "spec.oidc.issuer";
    let Some(url) = oidc.issuer.as_deref().and_then(|url| url.strip_prefix("https://")) else {
        return;
    };
    let (server, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    let host = server.split(':').next().unwrap_or(server).to_lowercase();
    let provider = Provider::of(&host, path);
    let copy = format!("copy the field issuer from the provider's {DISCOVERY}");
    let is_endpoint = path.contains("/.well-known/")
        || ["/authorize", "/dex/auth"].iter().any(|end| path.trim_end_matches('/').ends_with(end));
    if host.ends_with(".svc") || host.contains(".svc.cluster.") {
        let message = "API servers and users do not resolve the names of Services";
        report.warn(ISSUER, message, "publish the provider under a name in your DNS");
    } else if let Some(provider) = provider.filter(|provider| !provider.issues_as(&host, path)) {
        let (name, form) = provider.described();
        report.warn(ISSUER, format!("no token of {name} matches: its issuer is {form}"), copy);
    } else if is_endpoint {
        report.warn(ISSUER, "no token matches: this is an endpoint, not the issuer", copy);
    }
    if let Some(provider) = provider {
        check_groups(oidc, provider, report);
    }
}

fn check_groups(oidc: &Oidc, provider: Provider, report: &mut Report) {
    let (name, _) = provider.described();
    for scope in oidc.scopes().filter(|scope| provider.refused_scopes().contains(scope)) {
        let message = format!("{name} refuses a login with the scope {scope}");
        let hint = "remove it; docs/tasks/logins.md has the scopes of each provider";
        report.warn("spec.oidc.scopes", message, hint);
    }
    let hint = match provider {
        Provider::GitLab => "write groups_direct",
        Provider::Google => "remove it, and bind roles to users",
        Provider::Authentik
        | Provider::Entra
        | Provider::EntraV1
        | Provider::Keycloak
        | Provider::Okta => return,
    };
    if oidc.groups_claim.as_deref() == Some("groups") {
        let message = format!("the ID tokens of {name} have no claim groups");
        report.warn("spec.oidc.groupsClaim", message, hint);
    }
}
