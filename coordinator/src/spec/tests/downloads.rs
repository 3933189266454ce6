//! Proxies, registries and bundles.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::spec::model::bundle_index::{INDEX, Index, needs};

#[test]
#[rustfmt::skip]
fn invalid_source_of_downloads_is_an_error() {
    let proxy = |fields: &str| with(&format!("  proxy: {{{fields}}}\n"));
    let registry = |fields: &str| with(&format!("  registries: {{quay.io: {{{fields}}}}}\n"));
    assert_snapshot!(messages(Severity::Error, &[
        (proxy("no: [a]"), "spec.proxy"),
        (proxy("http: 'proxy:3128'"), "spec.proxy.http"),
        (proxy("https: 'http://user:word@proxy:3128'"), "spec.proxy.https"),
        (proxy("http: 'http://proxy', no: ['a,b']"), "spec.proxy.no[0]"),
        (with("  registries: {'https://quay': {}}\n"), "spec.registries.https://quay"),
        (registry("mirror: 'https://harbor:99999'"), "spec.registries.quay.io.mirror"),
        (registry("password: word"), "spec.registries.quay.io.password"),
        (registry("caFile: key.asc"), "spec.registries.quay.io.caFile"),
        (registry("credentialsFile: key.asc"), "spec.registries.quay.io.credentialsFile"),
        (with("  bundle: {url: 'http://host'}\n"), "spec.bundle"),
    ]));
}

#[test]
fn proxy_is_not_used_within_the_cluster() {
    let spec = parsed(&with("  proxy: {https: 'http://proxy', no: ['*.corp']}\n")).unwrap().spec;
    let direct = spec.proxy_of(&spec.nodes[1]).no;
    for host in
        [".corp", ".cluster.local", "10.0.0.10", "10.0.0.11", "10.244.0.0/16", "10.96.0.0/12"]
    {
        assert!(direct.contains(&host.to_owned()), "{host} in {direct:?}");
    }
}

#[test]
fn password_of_a_registry_is_not_printed() {
    let folder = folder();
    let file = folder.path().join("quay.txt");
    fs::write(&file, "puller:canary\n").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    let text = with("  registries: {quay.io: {credentialsFile: quay.txt}}\n");
    let loaded = parse(&text, "cluster.yaml", folder.path()).unwrap();
    assert_eq!(loaded.spec.registries.credentials["quay.io"].expose(), "puller:canary");
    assert!(!format!("{loaded:?}").contains("canary"));
}

#[test]
fn bundle_replaces_sources_of_its_specification() {
    let folder = folder();
    let index = Index {
        addon_images: [].into(),
        needs: needs(&parsed(GOOD).unwrap().spec),
        key: KEY.to_owned(),
        images: BTreeMap::from([("images/a.tar".to_owned(), ["pause:3".to_owned()].into())]),
        files: ["deb/InRelease", "images/a.tar"]
            .map(|it| (it.into(), DIGEST.to_owned().try_into().unwrap()))
            .into(),
    };
    fs::write(folder.path().join(INDEX), index.text()).unwrap();
    let text = with("  bundle: {url: 'http://host/'}\n");
    let spec = parse(&text, "cluster.yaml", folder.path()).unwrap().spec;
    assert_eq!(spec.images[0].url, "http://host/images/a.tar");
    let source = spec.packages.repository.unwrap();
    assert_eq!((source.deb.unwrap().url.as_str(), source.rpm), ("http://host/deb/", None));

    let newer = parse(&text.replace("v1.35.4", "v1.35.5"), "cluster.yaml", folder.path());
    assert_snapshot!(newer.unwrap_err().0[0].message);
}

#[test]
fn bundle_replaces_sources_of_addons() {
    let folder = folder();
    let chart = "  addons: [{name: web, chart: 'oci://example.org/web', version: 1.0.0}]\n";
    let index = Index {
        addon_images: ["example.org/web:1".to_owned()].into(),
        needs: needs(&parsed(&with(chart)).unwrap().spec),
        key: KEY.to_owned(),
        images: BTreeMap::new(),
        files: ["deb/kubeadm_1_amd64.deb", "helm.tar.gz", "charts/web.tgz"]
            .map(|it| (it.into(), DIGEST.to_owned().try_into().unwrap()))
            .into(),
    };
    fs::write(folder.path().join(INDEX), index.text()).unwrap();
    let text = with(&format!("{chart}  bundle: {{url: 'http://host/'}}\n"));
    let addons = parse(&text, "cluster.yaml", folder.path()).unwrap().spec.addons;
    let chart = serde_json::json!(addons.charts().next().unwrap().1);
    assert_eq!(chart["origin"]["archive"]["url"], "http://host/charts/web.tgz");
    assert_eq!(chart["helm"]["archives"]["amd64"]["url"], "http://host/helm.tar.gz");
    assert_eq!(addons.images, index.addon_images);
    assert!(parse(&text.replace("1.0.0", "1.0.1"), "cluster.yaml", folder.path()).is_err());
}
