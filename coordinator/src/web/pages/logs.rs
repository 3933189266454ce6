//! The end of a log of a node: that of a component, or its audit log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::Extension;
use axum::extract::{Path, State};
use jiff::Timestamp;
use quorate_proto::audit::Entry;
use quorate_proto::redact::Lines;
use quorate_proto::{Component, LogLine, LogRequest, NodeName, Right};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::node::{components, no_such_node};
use super::{Frame, Page, render};
use crate::fleet::FleetError;
use crate::ui::audit_text;
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::parts::Text;
use crate::web::refusal::Refusal;

/// The number of lines.
const TAIL: u16 = 300;
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Template)]
#[template(path = "log.html")]
struct Log<'a> {
    frame: Frame,
    node: &'a str,
    /// Each component, and whether it is shown.
    components: Vec<(&'static str, bool)>,
    /// The time and the text of each.
    lines: Vec<(String, String)>,
    more: Text,
}

pub(in crate::web) async fn logs(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path((node, component)): Path<(String, String)>,
) -> Page {
    let line = |LogLine { at_us, text }| {
        let at = Timestamp::from_microsecond(at_us).unwrap_or_default();
        (at.strftime("%m-%d %H:%M:%S").to_string(), text)
    };
    let lines = read_log(&app, &visitor, &node, &component).await?.into_iter().map(line).collect();
    let (name, session) = (known(&app, &node)?, app.live.session.load_full());
    let spec = &session.loaded.spec;
    let all = spec.node(&name).map(|it| components(spec, it)).unwrap_or_default();
    let frame = Frame::of(&app, &visitor, "Nodes", &format!("Log of {component} on {node}"));
    render(
        &app,
        &Log {
            frame: Frame { is_live: false, ..frame },
            node: &node,
            components: all.into_iter().map(|it| (it, it == component)).collect(),
            lines,
            more: Text::of(&format!("`quorate logs {node} {component} --follow` follows it.")),
        },
    )
}

pub(in crate::web) async fn audit(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path(node): Path<String>,
) -> Page {
    Refusal::unless_role(&visitor, Right::Audit.least(), "Reading an audit log")?;
    let (name, session) = (known(&app, &node)?, app.live.session.load_full());
    let (sender, receiver) = mpsc::channel(64);
    let lines = read(&app, session.fleet.audit(&name, sender), receiver, |line| [line]).await?;
    let line = |line: String| {
        (String::new(), audit_text::line(Entry::parse(&line).as_ref(), &line).trim_end().to_owned())
    };
    let frame = Frame::of(&app, &visitor, "Nodes", &format!("Audit log of {node}"));
    render(
        &app,
        &Log {
            frame: Frame { is_live: false, ..frame },
            node: &node,
            components: Vec::new(),
            lines: lines.into_iter().map(line).collect(),
            more: Text::of(&format!(
                "They are not verified here: run `quorate audit verify {node}`."
            )),
        },
    )
}

/// Returns the last lines of the log of a component, without secrets.
pub(in crate::web) async fn read_log(
    app: &App,
    visitor: &Visitor,
    node: &str,
    component: &str,
) -> Result<Vec<LogLine>, Refusal> {
    Refusal::unless_role(visitor, Right::Logs.least(), "Reading logs")?;
    let (name, session) = (known(app, node)?, app.live.session.load_full());
    let component = component.parse::<Component>().ok();
    let component =
        component.ok_or_else(|| Refusal::not_found("quorate reads no log of this name."))?;
    let request = LogRequest { component, since_s: None, tail: Some(TAIL.into()), follow: false };
    let (sender, receiver) = mpsc::channel(1);
    let lines = read(app, session.fleet.logs(&name, request, sender), receiver, |all| all).await?;
    // The agent has done the same, unless its node is compromised.
    let mut filter = Lines::default();
    Ok(lines.into_iter().map(|it| LogLine { text: filter.line(&it.text), ..it }).collect())
}

fn known(app: &App, node: &str) -> Result<NodeName, Refusal> {
    let is_specified = |name: &NodeName| app.live.session.load().loaded.spec.node(name).is_some();
    node.parse().ok().filter(is_specified).ok_or_else(no_such_node)
}

/// Makes a call, and keeps the last lines of the portions that it sends.
async fn read<P, L: IntoIterator>(
    app: &App,
    call: impl Future<Output = Result<(), FleetError>>,
    mut portions: mpsc::Receiver<P>,
    lines_of: fn(P) -> L,
) -> Result<VecDeque<L::Item>, Refusal> {
    let busy = |_limit| Refusal::busy("Too many logs are being read.");
    let _permit = app.live.readers.try_acquire().map_err(busy)?;
    let keep = async {
        let mut kept = VecDeque::new();
        while let Some(portion) = portions.recv().await {
            kept.extend(lines_of(portion));
            kept.drain(..kept.len().saturating_sub(TAIL.into()));
        }
        kept
    };
    match timeout(PATIENCE, async { tokio::join!(call, keep) }).await {
        Ok((Ok(()), kept)) => Ok(kept),
        Ok((Err(error), _)) => Err(Refusal::node_failed(&format!("{error}: {}", error.why()))),
        Err(_elapsed) => Err(Refusal::node_failed("It has not answered within 20 seconds.")),
    }
}
