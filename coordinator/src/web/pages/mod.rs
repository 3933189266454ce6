//! The pages for people. Each module has the data of a template in `coordinator/templates`.

mod cards;
mod drawing;
mod drills;
mod logs;
mod node;
mod nodes;
mod overview;
mod plan;
mod run;
mod runs;
mod verdict;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::response::Html;
pub(super) use logs::{audit, logs, read_log};
pub(super) use node::node;
pub(super) use nodes::nodes;
pub(super) use overview::overview;
pub(super) use plan::{Changes, plan};
pub(super) use run::run;
pub(super) use runs::runs;
use serde::Deserialize;

use super::App;
use super::links::Visitor;
use super::live::Live;
use super::look::Look;
use super::parts::{Age, Text};
use super::refusal::Refusal;
use crate::run::driver::now_ms;

/// How long a page waits for a survey. Then it is sent without one, and updated later.
const PATIENCE: Duration = Duration::from_millis(300);
/// The name and the path of each view.
const TABS: [(&str, &str); 4] =
    [("Overview", "/"), ("Nodes", "/nodes"), ("Runs", "/runs"), ("Plan", "/plan")];

type Page = Result<Html<String>, Refusal>;

/// The query of a long list.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Paged {
    page: String,
}

/// What all pages have around their content.
struct Frame {
    title: String,
    cluster: String,
    tabs: [Tab; 4],
    /// Such as "alice, viewer"; `None` on loopback.
    visitor: Option<String>,
    surveyed: Option<Age>,
    /// Whether its states must not look current.
    is_stale: bool,
    /// Whether the browser requests it again after each change.
    is_live: bool,
    trouble: Option<Text>,
}

struct Tab {
    name: &'static str,
    path: &'static str,
    is_current: bool,
}

impl Frame {
    fn of(app: &App, visitor: &Visitor, tab: &str, title: &str) -> Self {
        let (look, now_ms) = (app.live.look.load_full(), now_ms());
        Self {
            title: title.to_owned(),
            cluster: app.live.session.load().loaded.spec.name.clone(),
            tabs: TABS.map(|(name, path)| Tab { name, path, is_current: name == tab }),
            visitor: visitor.name.as_ref().map(|it| format!("{}, {}", it.as_str(), visitor.role)),
            surveyed: look.as_ref().map(|look| Age::of(look.at_ms, now_ms)),
            is_stale: look.is_some_and(|look| look.is_stale(now_ms)),
            is_live: true,
            trouble: app.live.trouble.load().as_deref().map(|text| Text::of(text)),
        }
    }
}

#[derive(Template)]
#[template(path = "waiting.html")]
struct Waiting {
    frame: Frame,
    why: &'static str,
}

/// Returns the last survey, after a short wait for a current one.
async fn last_look(app: &App) -> Option<Arc<Look>> {
    app.live.wait_for(PATIENCE, Live::current_look).await.or_else(|| app.live.look.load_full())
}

fn before_first_look(app: &App, frame: Frame) -> Page {
    render(app, &Waiting { frame, why: "Calling the nodes. Unreachable ones take five seconds." })
}

fn render(app: &App, page: &impl Template) -> Page {
    let hints: &dyn Any = &app.hints;
    page.render_with_values(&("hints", hints))
        .map(Html)
        .map_err(|error| Refusal::failed(&error.to_string()))
}

/// Runs work that reads the store or takes long, without delaying other requests.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Refusal::failed(&error.to_string()))?
}
