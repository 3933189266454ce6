//! The page: a read-only view of a cluster for browsers.
//!
//! `live` surveys the nodes and follows the store while the page has a visitor; all visitors share
//! its results. `pages` and `api` show them. `events` reports each change to the browser, which
//! then requests its page again. `guard` admits requests, by the `links` of an [`Access`].

mod access;
mod api;
mod certificate;
mod error;
mod events;
mod examination;
mod guard;
mod history;
mod links;
mod live;
mod look;
mod pages;
mod parts;
mod refusal;
mod scrapes;
mod timeline;

use std::sync::Arc;

pub use access::{Access, Announcement, TeamSettings};
use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
pub use error::WebError;
use http::header::CONTENT_TYPE;
pub use links::{TeamLink, issue_team_link};
use quorate_proto::Sha256;
use quorate_trust::Limiter;
pub use scrapes::serve_scrapes;
use tokio::net::TcpListener;

use self::live::{Live, Task};
use self::refusal::Refusal;
use crate::listener;
use crate::spec::Loaded;
use crate::ui::hints::Hints;
use crate::workflow::{Paths, Session};

/// The path, the type and the content of each embedded file.
const ASSETS: [(&str, &str, &str); 3] = [
    ("/assets/page.css", "text/css; charset=utf-8", include_str!("assets/page.css")),
    ("/assets/page.js", "text/javascript; charset=utf-8", include_str!("assets/page.js")),
    ("/assets/icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

/// Returns the present specification; `None` if it is missing or invalid.
pub type ReadSpec = Box<dyn Fn() -> Option<Loaded> + Send + Sync>;

/// The page of one cluster. Its surveys end when it is dropped.
pub struct Dashboard {
    live: Arc<Live>,
    hints: Hints,
    _tasks: [Task; 3],
}

/// The state of the handlers of one listener.
struct App {
    live: Arc<Live>,
    access: Arc<Access>,
    hints: Hints,
    /// The open streams of events, by their visitor.
    streams: Arc<Limiter<Sha256>>,
}

impl Dashboard {
    /// Prepares the page. It calls no node before its first visitor. `read` is called before each
    /// survey.
    pub fn start(session: Session, read: ReadSpec, paths: Paths) -> Result<Self, WebError> {
        Self::with_hints(session, read, paths, Hints::default())
    }

    /// Does the same for pages whose commands select the cluster.
    pub(crate) fn with_hints(
        session: Session,
        read: ReadSpec,
        paths: Paths,
        hints: Hints,
    ) -> Result<Self, WebError> {
        let live = Arc::new(Live::new(session, read, paths));
        let tasks = live.start().map_err(WebError::Thread)?;
        Ok(Self { live, hints, _tasks: tasks })
    }

    /// Answers requests, and never returns.
    pub async fn serve(&self, listener: TcpListener, access: Arc<Access>) {
        let streams = Limiter::new(events::STREAMS, events::STREAMS_PER_VISITOR);
        let app = App {
            live: Arc::clone(&self.live),
            access: Arc::clone(&access),
            hints: self.hints.clone(),
            streams,
        };
        let served = listener::serve(listener, access.tls(), access.limits(), router(app));
        tokio::join!(served, access.keep_certificate());
    }
}

fn router(app: App) -> Router {
    let app = Arc::new(app);
    let mut router = Router::new()
        .route("/", get(pages::overview))
        .route("/nodes", get(pages::nodes))
        .route("/nodes/{node}", get(pages::node))
        .route("/nodes/{node}/logs/{component}", get(pages::logs))
        .route("/nodes/{node}/audit", get(pages::audit))
        .route("/runs", get(pages::runs))
        .route("/runs/{run}", get(pages::run))
        .route("/plan", get(pages::plan))
        .route("/events", get(events::stream))
        .route("/api/status", get(api::status))
        .route("/api/doctor", get(api::doctor))
        .route("/api/plan", get(api::plan))
        .route("/api/backups", get(api::backups))
        .route("/api/drills", get(api::drills))
        .route("/api/runs", get(api::runs))
        .route("/api/runs/{run}", get(api::run))
        .route("/api/nodes/{node}/logs/{component}", get(api::logs))
        .route(guard::LOGIN, get(guard::login_page).post(guard::login))
        .route("/logout", post(guard::logout));
    for (path, kind, content) in ASSETS {
        router = router.route(path, get(async move || ([(CONTENT_TYPE, kind)], content)));
    }
    router
        .fallback(async || Refusal::not_found("There is no page at this address."))
        .method_not_allowed_fallback(async || Refusal::read_only())
        .layer(from_fn_with_state(Arc::clone(&app), guard::guard))
        .with_state(app)
}
