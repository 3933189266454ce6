//! Parses the query of a gate, and finds those whose result cannot open or cannot close it.

use promql_parser::label::{MatchOp, Matcher};
use promql_parser::parser::token::{
    T_COUNT, T_EQLC, T_GTE, T_GTR, T_LOR, T_LSS, T_LTE, T_MAX, T_MIN, T_NEQ, T_SUM,
};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{BinaryExpr, Expr, parse};
use promql_parser::util::{ExprVisitor, walk_expr};

use crate::spec::parser::report::Report;

/// The analysis recurses once for each operator.
const LONGEST: usize = 4 << 10;
/// Parts of the addresses of VictoriaMetrics, whose language has more than PromQL.
const OF_METRICSQL: [&str; 5] = ["victoria", "vmselect", "vmsingle", ":8428", ":8481"];
/// Without an argument, these read the clock.
const OF_CLOCK: [&str; 9] = [
    "day_of_month",
    "day_of_week",
    "day_of_year",
    "days_in_month",
    "hour",
    "minute",
    "month",
    "time",
    "year",
];

/// Errors of the parser for what Prometheus may accept: it has other regular expressions and raw strings, and its
/// later versions have more functions and literals.
const UNCERTAIN: [&str; 5] =
    ["illegal regex", "escape sequence", "unknown function", "bad number", "inside brackets"];

/// Returns whether a pattern matches the whole name of an alert; `None` if it is invalid.
pub(super) fn matches(pattern: &str, name: &str) -> Option<bool> {
    let Expr::VectorSelector(series) = parse(&format!("ALERTS{{alertname=~{pattern:?}}}")).ok()?
    else {
        return None;
    };
    Some(series.matchers.matchers.first()?.is_match(name))
}

/// Returns whether a `*` follows a letter, as in the patterns of a shell.
pub(super) fn is_glob(pattern: &str) -> bool {
    let mut starts = pattern.match_indices('*').filter_map(|(at, _)| pattern.get(..at));
    starts.any(|start| !start.ends_with(['.', ']', ')']) && start.chars().nth_back(1) != Some('\\'))
}

/// `values` are those of `is`.
pub(super) fn check(query: &str, values: &[f64], server: &str, path: &str, report: &mut Report) {
    if query.len() > LONGEST {
        return report.warn(path, "the query is too long to be checked", "use a recording rule");
    }
    let expr = match parse(query) {
        Ok(expr) => expr,
        Err(why) => {
            let (message, hint) = (format!("this is not PromQL: {why}"), "try it in Prometheus");
            let may_work = UNCERTAIN.iter().any(|part| why.contains(part))
                || query.contains('`')
                || OF_METRICSQL.iter().any(|part| server.contains(part));
            let add = if may_work { Report::warn } else { Report::correct };
            return add(report, path, message, hint);
        }
    };
    if let Some((message, hint)) = fault(&expr, values) {
        report.correct(path, message, hint);
    } else if values.is_empty() && !has(&expr, is_test) {
        let message = "the gate is open whatever value the series have";
        report.warn(path, message, "add `is`, or write one such as max(errors) == 0");
    } else if drops_bad_series(&expr) {
        let message = "one good series opens the gate, since the comparison drops the others";
        report.warn(path, message, "write one such as min(up) == 1, or `is` without a comparison");
    }
}

fn fault(expr: &Expr, values: &[f64]) -> Option<(&'static str, &'static str)> {
    let reads_input = |expr: &Expr| {
        matches!(expr, Expr::VectorSelector(_) | Expr::MatrixSelector(_))
            || matches!(expr, Expr::Call(call) if OF_CLOCK.contains(&call.func.name))
    };
    if matches!(expr.value_type(), ValueType::Matrix | ValueType::String) {
        let hint =
            "wrap a range in a function such as max_over_time, and omit quotes around the query";
        Some(("the gate never opens: the query returns no instant vector", hint))
    } else if !has(expr, reads_input) {
        Some((
            "the query reads no metric, so the gate never changes",
            "write one such as min(up) == 1",
        ))
    } else if values.is_empty() && always_returns(expr) {
        Some((
            "the gate never closes: the query has a result in either case",
            "add `is` with the good value, or compare the whole query in parentheses",
        ))
    } else if has(expr, selects_no_alert) {
        let hint =
            "write ALERTS{alertname=~\"Ceph.*\", alertstate=\"firing\"}, or use the field alert";
        Some(("a selector of the query matches no alert", hint))
    } else if never_returns(expr) {
        Some((
            "the gate never opens: without series there is no result, not 0",
            "write absent(...) without a comparison",
        ))
    } else if !values.is_empty() && !values.iter().any(|value| may_return(expr, *value)) {
        let hint = "a comparison keeps the value on its left, `bool` gives 0 or 1, and no count or alert is 0";
        Some(("the gate never opens: the query cannot return a value of `is`", hint))
    } else {
        None
    }
}

/// Returns whether a part of a query drops series by their values, or asks for absence.
fn is_test(expr: &Expr) -> bool {
    let Expr::Binary(binary) = expr else { return is_call(expr, "absent") };
    (binary.op.is_comparison_operator() && !binary.return_bool()) || binary.op.is_set_operator()
}

fn is_call(expr: &Expr, start: &str) -> bool {
    matches!(expr, Expr::Call(call) if call.func.name.starts_with(start))
}

/// Returns whether the query is a filter of many series, such as `up == 1` or `min(up == 1)`.
fn drops_bad_series(expr: &Expr) -> bool {
    if let Expr::Aggregate(total) = bare(expr) {
        return [T_MIN, T_MAX].contains(&total.op.id()) && drops_bad_series(&total.expr);
    }
    let Expr::Binary(binary) = bare(expr) else { return false };
    filter_limit(binary).is_some()
        && has(&binary.lhs, |part| {
            matches!(part, Expr::VectorSelector(_) | Expr::MatrixSelector(_))
        })
        && !has(&binary.lhs, |part| matches!(part, Expr::Aggregate(_)))
}

fn selects_no_alert(expr: &Expr) -> bool {
    let Expr::VectorSelector(series) = expr else { return false };
    let is_futile = |matcher: &Matcher| match (matcher.name.as_str(), &matcher.op) {
        ("alertname", MatchOp::Equal) => matcher.value.contains(['*', '|']),
        ("alertname", MatchOp::Re(_)) => is_glob(&matcher.value),
        ("alertstate", _) => !matcher.is_match("firing") && !matcher.is_match("pending"),
        _ => false,
    };
    match series.name.as_deref() {
        Some("ALERTS") => series.matchers.matchers.iter().any(is_futile),
        name => matches!(name, Some("alerts" | "Alerts" | "ALERT")),
    }
}

fn has(expr: &Expr, is_wanted: fn(&Expr) -> bool) -> bool {
    struct Search(fn(&Expr) -> bool);
    impl ExprVisitor for Search {
        type Error = ();
        fn pre_visit(&mut self, expr: &Expr) -> Result<bool, ()> {
            Ok(!self.0(expr))
        }
    }
    walk_expr(&mut Search(is_wanted), expr) == Ok(false)
}

fn bare(mut expr: &Expr) -> &Expr {
    while let Expr::Paren(inner) = expr {
        expr = &inner.expr;
    }
    expr
}

/// Returns whether a query has a result whatever its series' values are.
fn always_returns(expr: &Expr) -> bool {
    let expr = bare(expr);
    if let Expr::Aggregate(total) = expr {
        return always_returns(&total.expr);
    }
    if let Expr::Binary(binary) = expr {
        let has_default =
            binary.op.id() == T_LOR && (always_returns(&binary.lhs) || always_returns(&binary.rhs));
        // `x or vector(0) == 0` compares only the default.
        let passes_constant = constant(&binary.lhs)
            .zip(filter_limit(binary))
            .is_some_and(|(value, limit)| passes(binary, value, limit));
        if has_default || passes_constant || binary.return_bool() {
            return true;
        }
    }
    expr.value_type() == ValueType::Scalar || is_call(expr, "vector")
}

/// Returns the number in `vector(0)`.
fn constant(expr: &Expr) -> Option<f64> {
    let Expr::Call(call) = bare(expr) else { return None };
    let Expr::NumberLiteral(number) = bare(call.args.args.first()?) else { return None };
    (call.func.name == "vector").then_some(number.val)
}

/// Returns whether the query waits for a 0 that only appears as an empty result.
fn never_returns(expr: &Expr) -> bool {
    let Expr::Binary(binary) = bare(expr) else { return false };
    let Some(limit) = filter_limit(binary) else { return false };
    is_at_least_one(&binary.lhs)
        && [T_EQLC, T_LSS, T_LTE].contains(&binary.op.id())
        && limit <= 1.0
        && !passes(binary, 1.0, limit)
}

fn is_at_least_one(expr: &Expr) -> bool {
    let expr = bare(expr);
    if let Expr::Aggregate(total) = expr {
        let keeps = [T_SUM, T_MIN, T_MAX].contains(&total.op.id());
        return total.op.id() == T_COUNT || (keeps && is_at_least_one(&total.expr));
    }
    is_call(expr, "absent")
        || matches!(expr, Expr::VectorSelector(series) if series.name.as_deref() == Some("ALERTS"))
}

/// Returns `false` only if no series of the result can have a value.
fn may_return(expr: &Expr, value: f64) -> bool {
    let Expr::Binary(binary) = bare(expr) else { return value >= 1.0 || !is_at_least_one(expr) };
    if binary.return_bool() {
        return value == 0.0 || value == 1.0;
    }
    filter_limit(binary)
        .is_none_or(|limit| passes(binary, value, limit) && may_return(&binary.lhs, value))
}

/// Returns the number in a filter such as `up == 1`.
fn filter_limit(binary: &BinaryExpr) -> Option<f64> {
    let Expr::NumberLiteral(limit) = bare(&binary.rhs) else { return None };
    (binary.op.is_comparison_operator() && !binary.return_bool()).then_some(limit.val)
}

fn passes(binary: &BinaryExpr, value: f64, limit: f64) -> bool {
    match binary.op.id() {
        T_EQLC => value == limit,
        T_NEQ => value != limit,
        T_GTR => value > limit,
        T_GTE => value >= limit,
        T_LSS => value < limit,
        T_LTE => value <= limit,
        _ => true,
    }
}
