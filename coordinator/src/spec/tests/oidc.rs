//! `oidc`, alone and beside hardening.

use serde_json::json;

use super::*;

const ISSUER: &str = "https://id.example/application/o/a/";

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

const TENANT: &str = "0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0";

fn of_issuer(issuer: &str, fields: &str) -> String {
    let issuer = issuer.replace("TENANT", TENANT);
    current(&format!("  oidc: {{issuer: 'https://{issuer}', clientID: kube, {fields}}}\n"))
}

fn authority(last_year: i32) -> String {
    let mut parameters = rcgen::CertificateParams::default();
    parameters.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    parameters
        .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
        .unwrap()
        .pem()
}

#[test]
fn documented_settings_have_no_warning() {
    let groups = "groupsClaim: groups, scopes: [groups, offline_access]";
    for (issuer, fields) in [
        ("login.microsoftonline.com/TENANT/v2.0", "groupsClaim: groups, scopes: [offline_access]"),
        ("sts.windows.net/TENANT/", "usernameClaim: upn"),
        ("id.example/realms/a", groups),
        ("id.example:8443/auth/realms/admin", ""),
        ("accounts.google.com", "usernameClaim: email, requiredClaims: {hd: example.org}"),
        ("a.okta.com", groups),
        ("a.okta.com/oauth2/default", ""),
        ("id.example/dex", groups),
        ("id.example/", "usernameClaim: preferred_username"),
        ("id.example/application/o/a/", "groupsClaim: groups, scopes: [profile, offline_access]"),
        ("gitlab.com", "groupsClaim: groups_direct"),
    ] {
        assert_eq!(checked(&of_issuer(issuer, fields), &[]), [], "{issuer}");
    }
}

#[test]
fn issuer_that_matches_no_token_has_a_warning() {
    for issuer in [
        "login.microsoftonline.com/common/v2.0",
        "login.microsoftonline.com/example.onmicrosoft.com/v2.0",
        "login.microsoftonline.com/TENANT",
        "login.microsoftonline.com/TENANT/v2.0/",
        "sts.windows.net/TENANT",
        "id.example/application/o/a",
        "id.example/application/o/authorize/",
        "id.example/realms/a/",
        "id.example/realms/a/protocol/openid-connect/auth",
        "accounts.google.com/",
        "gitlab.com/",
        "gitlab.example.org/",
        "a-admin.okta.com",
        "a.okta.com/oauth2/v1/authorize",
        "id.example/.well-known/oauth-authorization-server",
        "id.example/oauth/authorize",
        "dex.dex.svc:5556",
    ] {
        let Problem { path, severity, .. } = only_problem(&of_issuer(issuer, ""));
        assert_eq!((&*path, severity), ("spec.oidc.issuer", Severity::Warning), "{issuer}");
    }
}

#[test]
fn setting_of_another_provider_has_a_warning() {
    let cases = [
        of_issuer("login.microsoftonline.com/common/v2.0", ""),
        of_issuer("login.microsoftonline.com/TENANT/v2.0", "scopes: [groups]"),
        of_issuer("accounts.google.com", "scopes: [email offline_access]"),
        of_issuer("accounts.google.com", "groupsClaim: groups"),
        of_issuer("gitlab.com", "groupsClaim: groups"),
        of_issuer("id.example", "usernameClaim: preferred-username"),
        of_issuer("id.example", "usernameClaim: Email"),
        of_issuer("id.example", "scopes: [offline-access]"),
        of_issuer("id.example", "usernamePrefix: '{{ a }}'"),
        of_issuer("id.example", "").replace("kube,", "'a,b',"),
    ];
    assert_snapshot!(cases.map(|text| reported(&text, &[])).concat());
}

#[test]
fn ca_that_cannot_work_is_reported() {
    let (text, valid) = (of_issuer("id.example", "caFile: ca.crt"), authority(2100));
    let cut = valid.replace("END CERTIFICATE-----", "END CERTIFICATE----");
    let registry = current("  registries: {quay.io: {caFile: ca.crt}}\n");
    let cases = [
        (&text, cut.clone()),
        (&text, format!("{valid}{cut}")),
        (&text, authority(2020)),
        (&text, valid.repeat(300)),
        (&registry, cut),
        (&registry, authority(2020)),
    ];
    assert_snapshot!(cases.map(|(text, pem)| reported(text, &[("ca.crt", &pem)])).concat());
    let inline = only_problem(&of_issuer("id.example", &format!("caFile: {valid:?}")));
    assert!(inline.path == "spec.oidc.caFile" && !inline.message.contains("BEGIN"), "{inline:?}");
}

#[test]
fn byte_order_marks_of_a_ca_are_removed() {
    let (folder, old, new) = (folder(), authority(2020), authority(2100).replace('\n', "\r\n"));
    fs::write(folder.path().join("ca.crt"), format!("\u{feff}{old}\u{feff}{new}")).unwrap();
    let text = of_issuer("id.example", "caFile: ca.crt");
    let variant = Variant::AsOf(samples::release_s());
    let loaded = parse_as(&text, "cluster.yaml", folder.path(), variant).unwrap();
    assert_eq!(loaded.warnings, []);
    assert_eq!(loaded.spec.custom.upkeep.login.unwrap().authority_pem, Some(old + &new));
}
