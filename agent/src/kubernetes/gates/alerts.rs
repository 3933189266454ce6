//! Gates that wait until no alert is active. Silence counts only if rules are being evaluated.

use jiff::Timestamp;
use regex::Regex;
use serde::Deserialize;

use super::prometheus::{Prometheus, Series};
use super::{Reading, sample};
use crate::host::{HostError, Result};

/// Added to two intervals of a group, for a slow evaluation.
const LATE_S: f64 = 60.0;

/// The answer of /api/v1/rules.
#[derive(Deserialize)]
struct Rules {
    groups: Option<Vec<Group>>,
}

#[derive(Deserialize)]
struct Group {
    /// In seconds.
    #[serde(default)]
    interval: f64,
    rules: Option<Vec<Rule>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    name: String,
    r#type: String,
    state: String,
    health: String,
    last_error: String,
    last_evaluation: String,
}

impl Rule {
    fn objection(&self, interval_s: f64, now_s: f64) -> Option<String> {
        let Self { name, state, health, last_error, .. } = self;
        let evaluated = self.last_evaluation.parse::<Timestamp>().ok();
        let age_s = evaluated.map(|time| now_s - time.as_duration().as_secs_f64());
        if state != "inactive" && health == "ok" {
            Some(format!("the alert {name} is {state}"))
        } else if health == "err" {
            Some(format!("the rule {name} fails: {last_error:.120}"))
        } else if health != "ok" || age_s.is_none_or(|age_s| age_s > 2.0 * interval_s + LATE_S) {
            Some(format!("the rule {name} has not been evaluated recently"))
        } else {
            None
        }
    }
}

pub(super) async fn read(prometheus: &Prometheus<'_>, pattern: &str) -> Result<Reading> {
    // Behind a query layer, alerts may also come from rules that this server does not list.
    let active = prometheus.query(&format!("ALERTS{{alertname=~{pattern:?}}}")).await?;
    if !active.is_empty() {
        let why = |alert: &Series| {
            format!("the alert {} is {}", alert.label("alertname"), alert.label("alertstate"))
        };
        return Ok(Reading::of(&Vec::from_iter(active.iter().map(why)), String::new));
    }
    let reading = judge(&rules(prometheus).await?, pattern, prometheus.now_s().await?)?;
    if matches!(reading, Reading::Closed(_)) {
        return Ok(reading);
    }
    Ok(prometheus.history().await?.objection().map_or(reading, Reading::Closed))
}

async fn rules(prometheus: &Prometheus<'_>) -> Result<Rules> {
    let rules = Rules::deserialize(prometheus.get("rules?type=alert&exclude_alerts=true").await?);
    rules.map_err(|error| prometheus.refused(&format!("with no rules: {error}")))
}

/// Returns whether any alerting rule is evaluated, without which the series ALERTS is always absent.
pub(super) async fn are_possible(prometheus: &Prometheus<'_>) -> Result<bool> {
    let groups = rules(prometheus).await?.groups.into_iter().flatten();
    let mut rules = groups.flat_map(|group| group.rules.unwrap_or_default());
    Ok(rules.any(|rule| rule.r#type == "alerting" && rule.health == "ok"))
}

fn judge(rules: &Rules, pattern: &str, now_s: f64) -> Result<Reading> {
    let all = rules.groups.iter().flatten().flat_map(|group| {
        let alerting = group.rules.iter().flatten().filter(|rule| rule.r#type == "alerting");
        alerting.map(|rule| (group.interval, rule))
    });
    // Flags at the start apply to all alternatives.
    let (flags, rest) = pattern.strip_prefix("(?i)").map_or(("", pattern), |rest| ("(?i)", rest));
    let mut objections = Vec::new();
    for alternative in alternatives(rest) {
        let names = whole(&format!("{flags}{alternative}"))?;
        if !all.clone().any(|(_, rule)| names.is_match(&rule.name)) {
            objections.push(format!("Prometheus has no alerting rule that matches {alternative}"));
        }
    }
    let names = whole(pattern)?;
    let matching = all.filter(|(_, rule)| names.is_match(&rule.name));
    objections.extend(
        matching.clone().filter_map(|(interval_s, rule)| rule.objection(interval_s, now_s)),
    );
    let quiet = Vec::from_iter(matching.map(|(_, rule)| rule.name.clone()));
    Ok(Reading::of(&objections, || format!("evaluated and inactive: {}", sample(&quiet))))
}

fn whole(pattern: &str) -> Result<Regex> {
    let invalid = || HostError::Refused(format!("{pattern} is not a regular expression"));
    Regex::new(&format!("^(?:{pattern})$")).ok().ok_or_else(invalid)
}

/// Splits a pattern at each `|` outside brackets, so that the rules of etcd cannot stand in for
/// those of Ceph in `Ceph.*|etcd.*`. A group at its start counts too, as in `^(Ceph|etcd).*$`.
fn alternatives(pattern: &str) -> Vec<String> {
    let (mut depth, mut is_escaped, mut is_class) = (0_usize, false, false);
    let separates = |letter: char| {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' | ']' => is_class = letter == '[',
            _ if is_class => {}
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => return letter == '|' && depth == 0,
        }
        false
    };
    let parts = pattern.split(separates).filter(|part| !part.is_empty());
    let parts = Vec::from_iter(parts.flat_map(without_first_group));
    if parts.is_empty() { vec![pattern.to_owned()] } else { parts }
}

fn without_first_group(pattern: &str) -> Vec<String> {
    let group =
        pattern.trim_start_matches('^').strip_prefix('(').and_then(|rest| rest.split_once(')'));
    match group.map(|(inner, rest)| (inner.trim_start_matches("?:"), rest)) {
        Some((inner, rest))
            if !inner.contains(['(', '?', '[', '\\'])
                && !rest.starts_with(['?', '*', '+', '{']) =>
        {
            inner.split('|').map(|start| format!("{start}{rest}")).collect()
        }
        _ => vec![pattern.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn why_closed(pattern: &str, changes: &Value, now_s: f64) -> Option<String> {
        let mut rule = json!({"name": "etcdDown", "type": "alerting", "state": "inactive",
            "health": "ok", "lastEvaluation": "1970-01-01T00:01:40.5Z"});
        rule.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let rules = Rules::deserialize(json!({"groups": [{"interval": 30, "rules": [rule]}]}));
        judge(&rules.unwrap(), pattern, now_s).unwrap().why_closed()
    }

    #[test]
    fn each_alternative_needs_a_rule() {
        for pattern in ["etcd.*", "etcd(Up|Down)", "(?i)ETCD.*|.*DOWN", "etcd[|D]own|"] {
            assert_eq!(why_closed(pattern, &json!({}), 110.0), None, "{pattern}");
        }
        for pattern in ["Ceph.*", "Ceph.*|etcd.*", "^(?:Ceph.*|etcd.*)$", "(Ceph|etcd).*", "etcd"] {
            assert!(why_closed(pattern, &json!({}), 110.0).is_some(), "{pattern}");
        }
    }

    #[test]
    fn only_a_recently_evaluated_rule_counts() {
        assert!(why_closed("etcd.*", &json!({}), 230.0).is_some());
        for changes in [
            json!({"health": "unknown"}),
            json!({"health": "err"}),
            json!({"state": "pending"}),
            json!({"type": "recording"}),
        ] {
            assert!(why_closed("etcd.*", &changes, 110.0).is_some(), "{changes}");
        }
    }
}
