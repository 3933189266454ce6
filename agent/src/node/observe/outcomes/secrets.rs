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
        if token.is_empty() {
            return Ok(Vec::new());
        }
        if path == PAGE
            && let Some(found) = shown_by_cache(&table(host, CACHE).await?)
        {
            return Ok(found);
        }
        path = format!("{PAGE}&continue={token}");
    }
}

/// Returns the malfunctions that the watch cache shows; `None` if only the whole list can show them.
///
/// Since v1.33, a cache that is not ready answers `storage is (re)initializing: ERROR`
/// (`cacher/ready.go`).
fn shown_by_cache(answer: &ApiAnswer) -> Option<Vec<Malfunction>> {
    if answer.status == 200 {
        return Some(Vec::new());
    }
    let message = text(&answer.body, "/message");
    message.contains("transform").then(|| vec![malfunction(message)])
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
    use serde_json::json;

    use super::*;

    #[test]
    fn cache_decides_if_ready_or_undecryptable() {
        let count = |status, message: &str| {
            let answer = ApiAnswer { status, body: json!({"message": message}) };
            shown_by_cache(&answer).as_ref().map(Vec::len)
        };
        assert_eq!(count(200, ""), Some(0));
        assert_eq!(count(429, "storage is (re)initializing: unable to transform key"), Some(1));
        assert_eq!(count(429, "storage is (re)initializing"), None);
    }

    #[test]
    fn only_an_error_of_decryption_is_quoted() {
        let lost = r#"unable to transform key "/registry/secrets/shop/db": no matching prefix"#;
        assert!(malfunction(lost).message.contains("shop/db"));
        assert!(!malfunction("cannot decode CANARY").message.contains("CANARY"));
    }
}
