//! Reports changes to a browser, as server-sent events. They have no data of the cluster.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Extension;
use axum::extract::State;
use axum::response::sse::{Event, Sse};
use futures_util::stream::{self, Stream, StreamExt as _};
use quorate_proto::Sha256;
use quorate_trust::Permit;
use tokio::sync::watch;
use tokio::time::timeout;

use super::App;
use super::links::Visitor;
use super::refusal::Refusal;

/// The most open streams. Each visible tab has one.
pub(super) const STREAMS: usize = 128;
pub(super) const STREAMS_PER_VISITOR: usize = 16;
/// The longest time between two events, before each of which the visit is checked again.
const BEAT: Duration = Duration::from_secs(1);

struct Listening {
    app: Arc<App>,
    visitor: Sha256,
    changes: watch::Receiver<()>,
    _permit: Permit<Sha256>,
}

/// Sends `changed` first and after each change, `beat` in between, and `ended` with the visit.
pub(super) async fn stream(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Refusal> {
    let permit = app.streams.acquire(visitor.id.clone()).map_err(|_limit| {
        Refusal::busy(&format!(
            "At most {STREAMS} pages are updated live, and {STREAMS_PER_VISITOR} for one link. \
             Close some of them."
        ))
    })?;
    let mut changes = app.live.subscribe();
    // Data may have changed between the page and this request.
    changes.mark_changed();
    let listening = Listening { app, visitor: visitor.id, changes, _permit: permit };
    Ok(Sse::new(stream::unfold(Some(listening), next).map(Ok)))
}

async fn next(listening: Option<Listening>) -> Option<(Event, Option<Listening>)> {
    let mut listening = listening?;
    let has_changed = timeout(BEAT, listening.changes.changed()).await.is_ok();
    let App { live, access, .. } = &*listening.app;
    if let Err(why) = access.links.visitor(&listening.visitor, SystemTime::now(), BEAT / 2) {
        let refusal = Refusal::rejected(&why, false, access.tls().is_some());
        return Some((Event::default().event("ended").data(refusal.title()), None));
    }
    live.want();
    // Browsers ignore an event without data.
    let event = Event::default().event(if has_changed { "changed" } else { "beat" }).data("-");
    Some((event, Some(listening)))
}
