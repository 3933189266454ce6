//! Whether the API server can list all Secrets. One that it cannot decrypt fails each list.

use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{ApiAnswer, ApiMethod, ApiRequest, ApiServer, Host, HostError, Result};
use crate::kubernetes::events::quoted;
use crate::kubernetes::text;

/// The rows of this table have neither data nor annotations, which can repeat the data.
const PAGE: &str = "/api/v1/secrets?includeObject=None&limit=250";
/// Selects no Secret from the watch cache, which is ready only after it has decrypted all.
const CACHE: &str = "/api/v1/secrets?includeObject=None&resourceVersion=0&fieldSelector=metadata.name%3Dquorate-none";
const OTHER_KIND: &str = "/api/v1/namespaces?includeObject=None&limit=1";

pub(super) async fn unreadable(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let mut path = PAGE.to_owned();
    loop {
        let mut page = table(host, &path).await?;
        // A failure of etcd has the same status, but passes, or affects other kinds too.
        if page.status == 500 && table(host, OTHER_KIND).await?.status == 200 {
            page = table(host, &path).await?;
            if page.status == 500 {
                return Ok(vec![malfunction(text(&page.body, "/message"))]);
            }
        }
        if page.status != 200 {
            let status = page.status;
            return Err(HostError::Refused(format!("the list of Secrets has the status {status}")));
        }
        let token = text(&page.body, "/metadata/continue");
        if token.is_empty() || (path == PAGE && table(host, CACHE).await?.status == 200) {
            return Ok(Vec::new());
        }
        path = format!("{PAGE}&continue={token}");
    }
}

async fn table(host: &dyn Host, path: &str) -> Result<ApiAnswer> {
    let path = path.to_owned();
    host.api(&ApiRequest { method: ApiMethod::Table, path, at: ApiServer::Own }).await
}

fn malfunction(message: &str) -> Malfunction {
    // The error of a decryption names only the key in etcd. That of a decoder can quote the value.
    let why = if message.contains("transform") {
        quoted(message)
    } else {
        "status 500; the API server's log has the reason".to_owned()
    };
    Malfunction::new(Cause::SecretsUnreadable, "", why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_of_decryption_is_quoted() {
        let lost = r#"unable to transform key "/registry/secrets/shop/db": no matching prefix"#;
        assert!(malfunction(lost).message.contains("shop/db"));
        assert!(!malfunction("cannot decode CANARY").message.contains("CANARY"));
    }
}
