//! Gates that ask Prometheus, at a URL or through the API server's proxy for a Service.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::host::{ApiServer, Command, Host, HostError, Result};

/// A series of an instant query.
#[derive(Debug, Deserialize)]
pub(super) struct Series {
    #[serde(default)]
    metric: BTreeMap<String, String>,
    /// The time, and the value.
    value: (f64, String),
}

pub(super) async fn query(host: &dyn Host, server: &str, query: &str) -> Result<Vec<Series>> {
    let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
    let path = format!("api/v1/query?query={encoded}");
    let answer = match server.split_once('/').filter(|_| !server.contains("://")) {
        Some((namespace, service)) => {
            let url = format!("/api/v1/namespaces/{namespace}/services/{service}/proxy/{path}");
            let request = http::Request::get(url).body(Vec::new());
            let client = host.client(&ApiServer::Own).await?;
            client.request_text(request.map_err(kube::Error::HttpError)?).await?
        }
        None => {
            let url = format!("{}/{path}", server.trim_end_matches('/'));
            let options = ["--silent", "--show-error", "--globoff", "--max-time", "20"];
            let args = [&options[..], &["--noproxy", "*", "--url", &url]].concat();
            let output = host.run(&Command::new("curl", &args)).await?;
            if output.status != 0 {
                return Err(HostError::unreachable(server, output.stderr.trim()));
            }
            output.stdout
        }
    };
    parse(&answer).map_err(|why| HostError::Refused(format!("{server} answers {why}")))
}

fn parse(answer: &str) -> Result<Vec<Series>, String> {
    let answer: Value = serde_json::from_str(answer).unwrap_or_default();
    if let Some(error) = answer.get("error").and_then(Value::as_str) {
        return Err(format!("{error:.200}"));
    }
    let result = answer.pointer("/data/result").unwrap_or(&Value::Null);
    let scalar = Deserialize::deserialize(result);
    let scalar = scalar.map(|value| vec![Series { metric: BTreeMap::new(), value }]);
    let series = scalar.or_else(|_vector: serde_json::Error| Vec::deserialize(result));
    series.ok().ok_or_else(|| "with no instant vector".to_owned())
}

/// Returns why the result of a query closes its gate.
pub(super) fn unexpected(found: &[Series], values: &[String]) -> Option<String> {
    if found.is_empty() {
        return Some("the query returns no series".to_owned());
    }
    let number = |text: &String| text.parse::<f64>().ok();
    let is_expected = |it: &Series| {
        values.is_empty() || values.iter().any(|value| number(value) == number(&it.value.1))
    };
    let why = |it: &Series| {
        let labels = Vec::from_iter(it.metric.iter().map(|(name, it)| format!("{name}={it}")));
        format!("{{{:.120}}} is {}, not {}", labels.join(","), it.value.1, values.join(" or "))
    };
    super::first_of(&Vec::from_iter(found.iter().filter(|it| !is_expected(it)).map(why)))
}

/// Returns the alerts among series of `ALERTS`.
pub(super) fn active(found: &[Series]) -> Option<String> {
    let why = |it: &Series| {
        let label = |name: &str| it.metric.get(name).map_or("", String::as_str);
        format!("the alert {} is {}", label("alertname"), label("alertstate"))
    };
    super::first_of(&Vec::from_iter(found.iter().map(why)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(json: &str) -> Vec<Series> {
        parse(&format!(r#"{{"status":"success","data":{{"result":{json}}}}}"#)).unwrap()
    }

    #[test]
    fn only_expected_series_open_a_gate() {
        let zero = ["0".to_owned()];
        let two =
            result(r#"[{"metric":{"a":"b"},"value":[1.5,"2"]},{"metric":{},"value":[1,"0"]}]"#);
        assert_eq!(unexpected(&two, &[]), None);
        assert_eq!(unexpected(&two, &zero).unwrap(), "{a=b} is 2, not 0");
        assert_eq!(unexpected(&result(r#"[1.5,"0.0"]"#), &zero), None);
        assert!(unexpected(&result("[]"), &zero).is_some());
    }

    #[test]
    fn an_answer_of_another_server_is_no_empty_result() {
        assert!(parse("<html>Sign in</html>").is_err());
        assert_eq!(
            parse(r#"{"status":"error","error":"parse error"}"#).unwrap_err(),
            "parse error"
        );
    }
}
