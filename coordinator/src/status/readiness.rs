//! The result of `quorate upgrade --check`.

use quorate_proto::Version;
use serde::Serialize;

/// How a finding affects the upgrade, from the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Grade {
    Ok,
    Warning,
    Unknown,
    Blocks,
}

#[derive(Debug, Serialize)]
pub(crate) struct Remark {
    pub check: &'static str,
    pub result: Grade,
    pub message: String,
}

#[derive(Debug, Serialize)]
pub(crate) struct Readiness {
    /// The running version, then each one to upgrade to.
    pub path: Vec<Version>,
    pub findings: Vec<Remark>,
}

impl Readiness {
    pub(crate) fn grade(&self) -> Grade {
        self.findings.iter().map(|it| it.result).max().unwrap_or(Grade::Ok)
    }
}
