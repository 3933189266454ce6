//! Admits requests by their host, their origin and their cookie, and starts and ends visits.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use askama::Template;
use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use http::header::{COOKIE, HOST, ORIGIN, SET_COOKIE};
use http::uri::Authority;
use http::{HeaderValue, Method, StatusCode};
use quorate_proto::in_one_line;
use tokio::time::timeout;

use super::links::{Rejected, Visitor, digest};
use super::refusal::Refusal;
use super::{Access, App};
use crate::listener::LocalAddress;
use crate::store::seconds;

pub(super) const LOGIN: &str = "/login";

/// The headers of every response.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

#[derive(Template)]
#[template(path = "login.html")]
struct LoginPage;

/// Passes on an admitted request with its [`Visitor`], and completes each response.
pub(super) async fn guard(
    State(app): State<Arc<App>>,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let is_login = path == LOGIN && request.method() == Method::POST;
    let as_json = path.starts_with("/api/") || path == "/events" || is_login;
    let mut response = match admit(&app, &mut request) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    };
    if let Some(refusal) = response.extensions_mut().remove::<Refusal>() {
        response = refusal.response(as_json);
    }
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn admit(app: &App, request: &mut Request) -> Result<(), Refusal> {
    let (access, path) = (&app.access, request.uri().path());
    // They are the same everywhere, and the page of a refusal needs them.
    if path.starts_with("/assets/") {
        return Ok(());
    }
    check_source(access, request)?;
    if path == LOGIN {
        return Ok(());
    }
    let name = access.cookie_name() + "=";
    let cookies = request.headers().get_all(COOKIE).iter().filter_map(|it| it.to_str().ok());
    let cookie = cookies.flat_map(|it| it.split(';')).find_map(|it| it.trim().strip_prefix(&name));
    let id = digest(cookie.unwrap_or_default());
    let visitor = access.links.visitor(&id, SystemTime::now(), Duration::ZERO);
    let visitor = visitor.map_err(|why| Refusal::rejected(&why, false, access.tls().is_some()))?;
    request.extensions_mut().insert(visitor);
    app.live.want();
    Ok(())
}

/// Requires that a request is for this page, and was not made by the page of another site.
fn check_source(access: &Access, request: &Request) -> Result<(), Refusal> {
    let header = |name: &str| request.headers().get(name).map(|it| it.to_str().unwrap_or_default());
    let host = header(HOST.as_str()).unwrap_or_default();
    let target = host.parse::<Authority>().ok().zip(request.extensions().get::<LocalAddress>());
    if !target.is_some_and(|(host, local)| access.is_own_host(host.host(), local.0)) {
        return Err(Refusal::foreign_host());
    }
    let own = format!("{}://{host}", access.scheme());
    let has_other_origin = header(ORIGIN.as_str()).is_some_and(|it| !it.eq_ignore_ascii_case(&own));
    // Browsers send no origin for images and scripts. A link on another site may lead here.
    let is_of_other_site = matches!(header("sec-fetch-site"), Some("cross-site" | "same-site"));
    let is_link = request.method() == Method::GET && header("sec-fetch-dest") == Some("document");
    if has_other_origin || (is_of_other_site && !is_link) {
        return Err(Refusal::foreign_origin());
    }
    Ok(())
}

/// Returns the page whose script sends the token of a link.
pub(super) async fn login_page() -> Html<String> {
    Html(LoginPage.to_string())
}

/// Exchanges the token of a link, which is the body, for a cookie.
pub(super) async fn login(State(app): State<Arc<App>>, body: Body) -> Result<Response, Refusal> {
    let (access, body) = (&app.access, timeout(Duration::from_secs(10), to_bytes(body, 256)).await);
    let now = SystemTime::now();
    let redeemed = match body {
        Ok(Ok(body)) => access.links.redeem(String::from_utf8_lossy(&body).trim(), now),
        Ok(Err(_)) | Err(_) => Err(Rejected::Unknown),
    };
    let (value, visitor) =
        redeemed.map_err(|why| Refusal::rejected(&why, true, access.tls().is_some()))?;
    if let Some(name) = &visitor.name {
        tracing::info!(operator = name.as_str(), role = %visitor.role, "link used");
    }
    app.live.want();
    let lasts_s = visitor.ends_s.map(|ends_s| ends_s - seconds(now));
    let cookie = cookie(access, value.expose(), lasts_s);
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, cookie)]).into_response())
}

/// Ends the visit, also for copies of its cookie.
pub(super) async fn logout(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Result<Response, Refusal> {
    app.access.links.end(&visitor.id).map_err(|error| Refusal::failed(&in_one_line(&error)))?;
    Ok(([(SET_COOKIE, cookie(&app.access, "", Some(0)))], Redirect::to(LOGIN)).into_response())
}

fn cookie(access: &Access, value: &str, lasts_s: Option<i64>) -> String {
    let secure = if access.tls().is_some() { "; Secure" } else { "" };
    let age = lasts_s.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    format!("{}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}", access.cookie_name())
}
