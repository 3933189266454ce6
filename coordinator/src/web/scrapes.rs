//! Serves the metrics of the coordinator at `/metrics`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::routing::get;
use http::StatusCode;
use http::header::{CONNECTION, CONTENT_TYPE};
use quorate_trust::Collect;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::listener::{self, Limits};

/// Scrapes within this time get the same response, so that a flood causes little work.
const REUSE: Duration = Duration::from_millis(200);
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

struct Scrapes {
    collect: Collect,
    /// The last response, and when it was complete. Locked while the next one is collected.
    last: Mutex<Option<(Instant, String)>>,
}

/// Answers scrapes without TLS, and never returns.
pub async fn serve_scrapes(listener: TcpListener, collect: Collect) {
    let router = Router::new()
        .route("/metrics", get(scrape))
        .fallback(async || (StatusCode::NOT_FOUND, "only GET /metrics is served here\n"))
        .with_state(Arc::new(Scrapes { collect, last: Mutex::default() }));
    listener::serve(listener, None, Limits { total: 32, per_address: 8 }, router).await;
}

async fn scrape(State(scrapes): State<Arc<Scrapes>>) -> impl IntoResponse {
    let mut last = scrapes.last.lock().await;
    let (at, text) = match last.take().filter(|(at, _)| at.elapsed() < REUSE) {
        Some(recent) => recent,
        None => {
            let text = (scrapes.collect)().await + "# EOF\n";
            (Instant::now(), text)
        }
    };
    *last = Some((at, text.clone()));
    // An idle connection would keep one of the few permits.
    ([(CONTENT_TYPE, OPEN_METRICS), (CONNECTION, "close")], text)
}
