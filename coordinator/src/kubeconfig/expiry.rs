//! Finds the copy of the admin kubeconfig in the user's files, which no renewal on the nodes reaches.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Diagnostic;
use serde_json::Value;
use x509_parser::pem::parse_x509_pem;

use super::{default_file, listed_files};
use crate::spec::{ClusterSpec, Role};

/// Long enough for a person who looks at the cluster once a month.
const WARNING_S: i64 = 45 * 86_400;

/// Returns a warning for each file of kubectl whose admin certificate for a cluster expires soon.
pub(crate) fn expiring(spec: &ClusterSpec, now_s: i64) -> Vec<Diagnostic> {
    let planes = spec.with_role(Role::ControlPlane);
    let own = planes.map(|it| std::net::SocketAddr::new(it.address, spec.api_port).to_string());
    let servers =
        Vec::from_iter(own.chain([spec.endpoint.to_string()]).map(|it| format!("https://{it}")));
    let mut files = listed_files();
    files.extend(default_file().ok().filter(|it| !files.contains(it)));
    let warning = |file: PathBuf| {
        let text = std::fs::read_to_string(Some(&file).filter(|it| it.is_file())?).ok()?;
        let left_s = admin_expires_s(&serde_saphyr::from_str(&text).ok()?, &servers)? - now_s;
        (left_s < WARNING_S).then(|| warning(&file, left_s))
    };
    files.into_iter().filter_map(warning).collect()
}

fn warning(file: &Path, left_s: i64) -> Diagnostic {
    let when = if left_s < 0 {
        "has expired".to_owned()
    } else {
        format!("expires in {}", crate::elapsed::duration(left_s.unsigned_abs() * 1_000))
    };
    let message = format!("the certificate in your kubeconfig {} {when}", file.display());
    Diagnostic::new("kubeconfig-expires", message)
        .hint("run `quorate kubeconfig --merge`, after `quorate certs renew --expiring`")
}

/// Returns the end of the admin's certificate for one of these servers. Those of `--user` are meant
/// to be short.
fn admin_expires_s(file: &Value, servers: &[String]) -> Option<i64> {
    let list = |name: &str| file.get(name).and_then(Value::as_array).into_iter().flatten();
    let named = |kind, name: &Value| list(kind).find(|it| it.get("name") == Some(name));
    let of_context = |context: &Value| {
        let server =
            named("clusters", context.pointer("/context/cluster")?)?.pointer("/cluster/server")?;
        servers.iter().find(|it| server == it.as_str())?;
        let user = named("users", context.pointer("/context/user")?)?;
        let pem = STANDARD.decode(user.pointer("/user/client-certificate-data")?.as_str()?).ok()?;
        let (_, pem) = parse_x509_pem(&pem).ok()?;
        let certificate = pem.parse_x509().ok()?;
        let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
        (name == "kubernetes-admin").then(|| certificate.validity().not_after.timestamp())
    };
    list("contexts").filter_map(of_context).max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_admin_of_this_cluster_counts() {
        let expires = |user: &str, server: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, user);
            params.not_after = rcgen::date_time_ymd(2027, 1, 1);
            let pem = params
                .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap()
                .pem();
            let file = json!({
                "contexts": [{"context": {"cluster": "c", "user": "u"}}],
                "clusters": [{"name": "c", "cluster": {"server": server}}],
                "users": [{"name": "u", "user": {"client-certificate-data": STANDARD.encode(pem)}}],
            });
            admin_expires_s(&file, &["https://lb:6443".to_owned()])
        };
        assert_eq!(expires("kubernetes-admin", "https://lb:6443"), Some(1_798_761_600));
        assert_eq!(expires("kubernetes-admin", "https://other:6443"), None);
        assert_eq!(expires("ci", "https://lb:6443"), None);
    }
}
