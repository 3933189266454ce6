//! Parses the query of a gate, and finds those whose result cannot open or cannot close it.

use promql_parser::parser::token::{T_COUNT, T_EQLC, T_GTE, T_GTR, T_LOR, T_LSS, T_LTE, T_NEQ};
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

/// Returns whether Prometheus accepts a pattern in a matcher.
pub(super) fn is_regex(pattern: &str) -> bool {
    parse(&format!("ALERTS{{alertname=~{pattern:?}}}")).is_ok()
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
            let may_work = why.contains("unknown function")
                || OF_METRICSQL.iter().any(|part| server.contains(part));
            let add = if may_work { Report::warn } else { Report::correct };
            return add(report, path, message, hint);
        }
    };
    if let Some((message, hint)) = fault(&expr, values) {
        report.correct(path, message, hint);
    } else if values.is_empty() && !has(&expr, is_test) {
        let message = "the gate is open whatever value the series have";
        report.warn(path, message, "add `is`, or a comparison such as == 0");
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
            "add `is` with the good value",
        ))
    } else if never_returns(expr) {
        Some((
            "the gate never opens: a count of nothing is empty, not 0",
            "write absent(...) instead",
        ))
    } else if !values.is_empty() && !values.iter().any(|value| may_return(expr, *value)) {
        let hint =
            "a comparison keeps the value on its left, `bool` and absent give 1, and no count is 0";
        Some(("the gate never opens: the query cannot return a value of `is`", hint))
    } else {
        None
    }
}

/// Returns whether a part of a query drops series by their values, or asks for alerts or absence.
fn is_test(expr: &Expr) -> bool {
    matches!(expr, Expr::Binary(binary) if binary.op.is_comparison_operator() || binary.op.is_set_operator())
        || matches!(expr, Expr::Call(call) if call.func.name.starts_with("absent"))
        || matches!(expr, Expr::VectorSelector(series) if series.name.as_deref() == Some("ALERTS"))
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

fn always_returns(expr: &Expr) -> bool {
    let expr = bare(expr);
    if let Expr::Binary(binary) = expr {
        let has_default = binary.op.id() == T_LOR
            && [&binary.lhs, &binary.rhs].into_iter().any(|side| always_returns(side));
        if has_default || binary.return_bool() {
            return true;
        }
    }
    expr.value_type() == ValueType::Scalar
        || matches!(expr, Expr::Call(call) if call.func.name == "vector")
}

fn never_returns(expr: &Expr) -> bool {
    let Expr::Binary(binary) = bare(expr) else { return false };
    let Some(limit) = filter_limit(binary) else { return false };
    let is_count = matches!(bare(&binary.lhs), Expr::Aggregate(total) if total.op.id() == T_COUNT);
    is_count
        && [T_EQLC, T_LSS, T_LTE].contains(&binary.op.id())
        && limit <= 1.0
        && !passes(binary, 1.0, limit)
}

/// Returns `false` only if no series of the result can have a value.
fn may_return(expr: &Expr, value: f64) -> bool {
    let expr = bare(expr);
    if let Expr::Binary(binary) = expr {
        if binary.return_bool() {
            return value == 0.0 || value == 1.0;
        }
        return filter_limit(binary)
            .is_none_or(|limit| passes(binary, value, limit) && may_return(&binary.lhs, value));
    }
    if matches!(expr, Expr::Call(call) if call.func.name.starts_with("absent")) {
        return value == 1.0;
    }
    value >= 1.0 || !matches!(expr, Expr::Aggregate(total) if total.op.id() == T_COUNT)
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
