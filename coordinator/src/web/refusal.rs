//! The answers to requests that are not served: a page for people, or JSON for programs.

use askama::Template;
use axum::Json;
use axum::response::{Html, IntoResponse, Response};
use http::header::{CONNECTION, RETRY_AFTER};
use http::{HeaderValue, StatusCode};
use quorate_proto::in_one_line;
use quorate_trust::Role;
use serde_json::json;

use super::links::{Rejected, Visitor};
use super::parts::{Text, clean};

/// Why a request is not served, and what to do next.
#[derive(Debug, Clone)]
pub(super) struct Refusal {
    status: StatusCode,
    /// For programs.
    kind: &'static str,
    title: &'static str,
    hint: String,
}

#[derive(Template)]
#[template(path = "refusal.html")]
struct RefusalPage {
    title: &'static str,
    hint: Text,
    leads_back: bool,
}

impl Refusal {
    fn new(status: StatusCode, kind: &'static str, title: &'static str, hint: &str) -> Self {
        Self { status, kind, title, hint: hint.to_owned() }
    }

    pub(super) fn not_found(hint: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", "Not found", hint)
    }

    pub(super) fn read_only() -> Self {
        let hint = "It shows the command for each change, and makes none itself.";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "read-only", "The dashboard is read-only", hint)
    }

    pub(super) fn foreign_host() -> Self {
        let hint = "Use the address that quorate has printed. For a team, add this name to quorate \
                    serve with --web-name.";
        let title = "The dashboard is not served under this name";
        Self::new(StatusCode::MISDIRECTED_REQUEST, "foreign-host", title, hint)
    }

    pub(super) fn foreign_origin() -> Self {
        let hint = "Open the dashboard in a tab of its own.";
        let title = "Requests of other sites are not accepted";
        Self::new(StatusCode::FORBIDDEN, "foreign-origin", title, hint)
    }

    /// Returns the answer to a link or, unless `is_link`, to a cookie.
    pub(super) fn rejected(why: &Rejected, is_link: bool, is_team: bool) -> Self {
        let (kind, title) = match (why, is_link) {
            (Rejected::Failed(error), _) => {
                // The error names files, and the client is unknown.
                tracing::warn!("cannot check a link: {}", in_one_line(error));
                return Self::failed("quorate cannot check links. Its log has the reason.");
            }
            (Rejected::Unknown, true) => ("used-link", "This link has been used, or is not valid"),
            (Rejected::Unknown, false) => ("no-link", "You need a link to see this dashboard"),
            (Rejected::Expired, true) => ("expired", "This link has expired"),
            (Rejected::Expired, false) => ("expired", "Your access has expired"),
            (Rejected::Revoked, _) => ("revoked", "Your access was revoked"),
        };
        let hint = if is_team {
            "A link is valid once. Ask an administrator for a new one, from quorate operator link."
        } else {
            "A link is valid once. For a new one press Enter where quorate dashboard is running, or \
             start it again."
        };
        Self::new(StatusCode::UNAUTHORIZED, kind, title, hint)
    }

    /// Requires a role for something, such as "Reading logs".
    pub(super) fn unless_role(visitor: &Visitor, least: Role, what: &str) -> Result<(), Self> {
        if visitor.role >= least {
            return Ok(());
        }
        let hint = format!(
            "{what} needs the role {least}, and you are {}. An administrator can grant it.",
            visitor.role.with_article()
        );
        Err(Self::new(StatusCode::FORBIDDEN, "role", "Your role does not allow this", &hint))
    }

    pub(super) fn busy(hint: &str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "busy", "Try again later", hint)
    }

    pub(super) fn blocked(reasons: &[String]) -> Self {
        Self::new(StatusCode::CONFLICT, "blocked", "The plan is blocked", &reasons.join("\n"))
    }

    pub(super) fn node_failed(why: &str) -> Self {
        Self::new(StatusCode::BAD_GATEWAY, "node", "The node has not sent its log", why)
    }

    pub(super) fn failed(why: &str) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", "quorate cannot show this", why)
    }

    pub(super) fn title(&self) -> &'static str {
        self.title
    }

    /// Returns the whole response.
    pub(super) fn response(&self, as_json: bool) -> Response {
        let Self { status, kind, title, hint } = self;
        let mut response = if as_json {
            let error = json!({ "kind": kind, "message": title, "hints": [clean(hint)] });
            (*status, Json(json!({ "error": error }))).into_response()
        } else {
            let leads_back = !matches!(status.as_u16(), 401 | 421);
            let page = RefusalPage { title, hint: Text::of(hint), leads_back };
            (*status, Html(page.to_string())).into_response()
        };
        if *status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// The guard knows which form the client needs, and replaces this response by [`Refusal::response`].
impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}
