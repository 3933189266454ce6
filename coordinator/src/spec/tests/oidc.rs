//! `oidc`, alone and beside hardening.

use serde_json::json;

use super::*;

const ISSUER: &str = "https://id.example/realms/a/";

fn with_oidc(fields: &str) -> String {
    with(&format!("  oidc: {{issuer: '{ISSUER}', clientID: kube, {fields}}}\n"))
}

/// Returns the file that the API servers read.
fn configuration(text: &str) -> Value {
    let spec = parsed(text).unwrap().spec;
    let path = spec.kubeadm.extra_args.api_server.get("authentication-config").unwrap();
    document(&spec.files.files.iter().find(|file| path.ends_with(&file.name)).unwrap().content)
}

#[test]
fn claims_get_prefixes() {
    let text = with_oidc(
        "usernameClaim: email, groupsClaim: roles, requiredClaims: {hd: 'a: b'}, scopes: [openid roles]",
    );
    let expected = json!([{
        "issuer": {"url": ISSUER, "audiences": ["kube"], "certificateAuthority": ""},
        "claimMappings": {
            "username": {"claim": "email", "prefix": "oidc:"},
            "groups": {"claim": "roles", "prefix": "oidc:"},
        },
        "claimValidationRules": [{"claim": "hd", "requiredValue": "a: b"}],
    }]);
    assert_eq!(configuration(&text)["jwt"], expected);
    assert_eq!(parsed(&text).unwrap().spec.custom.upkeep.login.unwrap().scopes, ["email", "roles"]);
}

#[test]
fn hardening_still_limits_anonymous_requests() {
    let hardened = with_oidc("") + "  hardening: cis\n";
    assert_eq!(
        configuration(&hardened)["anonymous"],
        configuration(&with("  hardening: cis\n"))["anonymous"]
    );
    assert_eq!(parsed(&hardened).unwrap().warnings, []);
    let older = hardened.replace("v1.35.4", "v1.31.4");
    assert_eq!(only_problem(&older).path, "spec.hardening");
    assert!(!parsed(&older).unwrap().spec.custom.hardening.contains_key("1.2.1"));
    for text in [older, with_oidc("")] {
        assert_eq!(configuration(&text).get("anonymous"), None);
    }
}

#[test]
fn setting_that_stops_an_api_server_is_an_error() {
    let issuer = |url| (with_oidc("").replace(ISSUER, url), "spec.oidc.issuer");
    let flag = with_oidc("") + "  kubeadm: {extraArgs: {apiServer: {oidc-groups-claim: a}}}\n";
    let cases = [
        issuer("http://id.example"),
        issuer("https://id.example?p=a"),
        issuer("https://id.example/.well-known/openid-configuration"),
        (with_oidc("usernameClaim: ''"), "spec.oidc.usernameClaim"),
        (with_oidc("usernamePrefix: '-'"), "spec.oidc.usernamePrefix"),
        (with_oidc("caFile: key.asc"), "spec.oidc.caFile"),
        (flag, "spec.kubeadm.extraArgs.apiServer.oidc-groups-claim"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn claim_that_cannot_work_has_a_warning() {
    for fields in [
        "requiredClaims: {email_verified: true}",
        "requiredClaims: {groups: a}",
        "groupsClaim: realm_access.roles",
        "groupsClaim: groups, groupsPrefix: ''",
    ] {
        assert_eq!(only_problem(&with_oidc(fields)).severity, Severity::Warning, "{fields}");
    }
}
