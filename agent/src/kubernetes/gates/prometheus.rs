//! Asks Prometheus, at a URL or through the API server's proxy for a Service.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::{Reading, alerts, sample};
use crate::host::{ApiServer, Command, Host, HostError, Result};

/// Two scrapes at the default interval, which a rate needs.
const HISTORY: &str = "2m";
/// With these, a query returns a series because others are missing.
const OF_ABSENCE: [&str; 5] = ["absent", "absent_over_time", "scalar", "unless", "vector"];

pub(super) struct Prometheus<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) server: &'a str,
}

/// A series of an instant query.
#[derive(Debug, Deserialize)]
pub(super) struct Series {
    #[serde(default)]
    metric: BTreeMap<String, String>,
    /// The time, and the value.
    value: (f64, String),
}

impl Series {
    pub(super) fn label(&self, name: &str) -> &str {
        self.metric.get(name).map_or("", String::as_str)
    }

    fn shown(&self) -> String {
        let labels = self.metric.iter().map(|(name, value)| format!("{name}={value}"));
        format!("{{{:.120}}} is {}", Vec::from_iter(labels).join(","), self.value.1)
    }
}

/// How long a server has been collecting samples.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    /// It has no target, or has not scraped one yet.
    None,
    Short,
    Sufficient,
}

impl History {
    pub(super) fn objection(self) -> Option<String> {
        match self {
            Self::None => Some("Prometheus has scraped no target: it has no metric up".to_owned()),
            Self::Short => {
                Some(format!("Prometheus has less than {HISTORY} of data, as after a restart"))
            }
            Self::Sufficient => None,
        }
    }
}

impl Prometheus<'_> {
    /// Reads a gate with a query.
    pub(super) async fn read(&self, query: &str, values: &[String]) -> Result<Reading> {
        let reading = judge(&self.query(query).await?, values);
        if matches!(reading, Reading::Closed(_)) {
            return Ok(reading);
        }
        let mut words = query.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        if words.clone().any(|word| word == "ALERTS") && !alerts::are_possible(self).await? {
            return Ok(Reading::Closed("Prometheus evaluates no alerting rule".to_owned()));
        }
        let history = self.history().await?;
        // The series of a server that only receives samples are evidence by themselves.
        if history == History::None && !words.any(|word| OF_ABSENCE.contains(&word)) {
            return Ok(reading);
        }
        Ok(history.objection().map_or(reading, Reading::Closed))
    }

    pub(super) async fn history(&self) -> Result<History> {
        if self.query("count(up)").await?.is_empty() {
            return Ok(History::None);
        }
        let earlier = self.query(&format!("count(up offset {HISTORY})")).await?;
        Ok(if earlier.is_empty() { History::Short } else { History::Sufficient })
    }

    /// Returns the server's own time, in seconds since 1970.
    pub(super) async fn now_s(&self) -> Result<f64> {
        let found = self.query("vector(1)").await?;
        found.first().map(|series| series.value.0).ok_or_else(|| self.refused("without a time"))
    }

    pub(super) async fn query(&self, query: &str) -> Result<Vec<Series>> {
        let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
        let data = self.get(&format!("query?query={encoded}")).await?;
        series(&data).ok_or_else(|| self.refused("with no instant vector"))
    }

    /// Returns the data of an answer of the HTTP API.
    pub(super) async fn get(&self, path: &str) -> Result<Value> {
        let Self { host, server } = *self;
        let answer = match server.split_once('/').filter(|_| !server.contains("://")) {
            Some((namespace, service)) => {
                let proxy = format!("/api/v1/namespaces/{namespace}/services/{service}/proxy");
                let request = http::Request::get(format!("{proxy}/api/v1/{path}")).body(Vec::new());
                let client = host.client(&ApiServer::Own).await?;
                client.request_text(request.map_err(kube::Error::HttpError)?).await?
            }
            None => {
                let url = format!("{}/api/v1/{path}", server.trim_end_matches('/'));
                let options = ["--silent", "--show-error", "--globoff", "--max-time", "20"];
                let args = [&options[..], &["--noproxy", "*", "--url", &url]].concat();
                let output = host.run(&Command::new("curl", &args)).await?;
                if output.status != 0 {
                    return Err(HostError::unreachable(server, output.stderr.trim()));
                }
                output.stdout
            }
        };
        data(&answer).map_err(|why| self.refused(&why))
    }

    pub(super) fn refused(&self, answer: &str) -> HostError {
        HostError::Refused(format!("{} answers {answer}", self.server))
    }
}

fn data(answer: &str) -> Result<Value, String> {
    let mut answer: Value = serde_json::from_str(answer).unwrap_or_default();
    let error = answer.get("error").and_then(Value::as_str);
    // Thanos and remote reads warn of a partial result. The other warnings are about the query.
    let warnings = answer.get("warnings").and_then(Value::as_array).into_iter().flatten();
    let partial = warnings.filter_map(Value::as_str).find(|text| !text.starts_with("PromQL"));
    // VictoriaMetrics has a field for that.
    let is_partial = answer.get("isPartial") == Some(&Value::Bool(true));
    if let Some(problem) =
        error.or(partial).or_else(|| is_partial.then_some("with a partial result"))
    {
        return Err(format!("{problem:.200}"));
    }
    answer.get_mut("data").map(Value::take).ok_or_else(|| "unlike Prometheus".to_owned())
}

fn series(data: &Value) -> Option<Vec<Series>> {
    let result = data.get("result")?;
    let scalar = Deserialize::deserialize(result);
    let scalar = scalar.map(|value| vec![Series { metric: BTreeMap::new(), value }]);
    scalar.or_else(|_vector: serde_json::Error| Vec::deserialize(result)).ok()
}

fn judge(found: &[Series], values: &[String]) -> Reading {
    if found.is_empty() {
        return Reading::Closed("the query returns no series".to_owned());
    }
    let objection = |series: &Series| {
        let number = series.value.1.parse::<f64>().ok().filter(|number| !number.is_nan());
        let Some(number) = number else { return Some(series.shown()) };
        let is_expected =
            values.is_empty() || values.iter().any(|value| value.parse() == Ok(number));
        (!is_expected).then(|| format!("{}, not {}", series.shown(), values.join(" or ")))
    };
    let objections = Vec::from_iter(found.iter().filter_map(objection));
    Reading::of(&objections, || sample(&Vec::from_iter(found.iter().map(Series::shown))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(json: &str) -> Vec<Series> {
        let answer = format!(r#"{{"status":"success","data":{{"result":{json}}}}}"#);
        series(&data(&answer).unwrap()).unwrap()
    }

    #[test]
    fn only_expected_series_open_a_gate() {
        let zero = ["0".to_owned()];
        let two =
            result(r#"[{"metric":{"a":"b"},"value":[1.5,"2"]},{"metric":{},"value":[1,"0"]}]"#);
        assert_eq!(judge(&two, &[]), Reading::Open("{a=b} is 2, {} is 0".to_owned()));
        assert_eq!(judge(&two, &zero).why_closed().unwrap(), "{a=b} is 2, not 0");
        assert_eq!(judge(&result(r#"[1.5,"0.0"]"#), &zero).why_closed(), None);
        assert!(judge(&result("[]"), &zero).why_closed().is_some());
        assert!(judge(&result(r#"[1.5,"NaN"]"#), &[]).why_closed().is_some());
    }

    #[test]
    fn an_answer_of_another_server_is_no_empty_result() {
        assert!(data("<html>Sign in</html>").is_err());
        assert_eq!(data(r#"{"status":"error","error":"parse error"}"#).unwrap_err(), "parse error");
    }

    #[test]
    fn partial_result_is_unknown() {
        let with = |warning| data(&format!(r#"{{"data":{{}},"warnings":["{warning}"]}}"#));
        assert!(with("No StoreAPIs matched for this query").is_err());
        assert!(data(r#"{"data":{},"isPartial":true}"#).is_err());
        assert!(with("PromQL info: metric might not be a counter").is_ok());
    }
}
