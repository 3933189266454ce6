//! The list of nodes, with search and filters.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::{Query, State};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::{Frame, Page, before_first_look, last_look, render};
use crate::spec::{first_few, plural};
use crate::status::NodeStatus;
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::look::NodeRow;
use crate::web::parts::{Pager, Tone, clean};

/// The nodes on one page.
const SIZE: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::web) struct Filter {
    /// Words, all of which a node has to contain.
    q: String,
    role: String,
    state: String,
    zone: String,
    page: String,
}

#[derive(Template)]
#[template(path = "nodes.html")]
struct Nodes<'a> {
    frame: Frame,
    search: &'a str,
    menus: [Menu<'a>; 3],
    count: String,
    rows: Vec<&'a NodeRow>,
    pager: Pager,
    unspecified: String,
}

struct Menu<'a> {
    name: &'static str,
    label: &'static str,
    /// Each value, and whether it is selected.
    options: Vec<(&'a str, bool)>,
}

impl<'a> Menu<'a> {
    fn of(
        name: &'static str,
        label: &'static str,
        selected: &'a str,
        values: Vec<&'a str>,
    ) -> Self {
        // A selected value stays when its last node changes.
        let values =
            BTreeSet::from_iter(values.into_iter().chain([selected]).filter(|it| !it.is_empty()));
        Self { name, label, options: values.into_iter().map(|it| (it, it == selected)).collect() }
    }
}

/// The value of the filter `state` for all nodes that are not in order.
const ATTENTION: &str = "Any problem";

impl Filter {
    fn accepts(&self, words: &str, node: &NodeStatus, row: &NodeRow) -> bool {
        let has_problem = row.state.tone > Tone::Busy || !row.conditions.is_empty();
        let has_state = self.state == row.state.word || (self.state == ATTENTION && has_problem);
        (self.role.is_empty() || node.roles.iter().any(|role| role.as_str() == self.role))
            && (self.state.is_empty() || has_state)
            && (self.zone.is_empty() || self.zone == row.zone)
            && words.split_whitespace().all(|word| row.words.contains(word))
    }

    fn query(&self) -> String {
        let all =
            [("q", &self.q), ("role", &self.role), ("state", &self.state), ("zone", &self.zone)];
        let set = all.into_iter().filter(|(_, value)| !value.is_empty());
        set.map(|(name, value)| format!("{name}={}&", utf8_percent_encode(value, NON_ALPHANUMERIC)))
            .collect()
    }
}

pub(in crate::web) async fn nodes(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Query(filter): Query<Filter>,
) -> Page {
    let look = last_look(&app).await;
    let frame = Frame::of(&app, &visitor, "Nodes", "Nodes");
    let Some(look) = look else { return before_first_look(&app, frame) };
    let words = filter.q.to_lowercase();
    let found = look.nodes().filter(|(_, node, row)| filter.accepts(&words, node, row));
    let mut found = Vec::from_iter(found.map(|(_, _, row)| row));
    if found.len() > SIZE {
        // Otherwise a problem could be on any page.
        found.sort_by_key(|row| Reverse(row.state.tone));
    }
    let (pager, all) = (
        Pager::of(&filter.page, SIZE, found.len(), &filter.query()),
        plural(look.rows.len(), "node"),
    );
    let roles =
        look.judgement.status.nodes.iter().flat_map(|node| &node.roles).map(|role| role.as_str());
    let states = look.rows.iter().map(|row| row.state.word).chain([ATTENTION]);
    let zones = look.rows.iter().map(|row| row.zone.as_str());
    render(
        &app,
        &Nodes {
            frame,
            search: &filter.q,
            menus: [
                Menu::of("state", "State", &filter.state, states.collect()),
                Menu::of("role", "Role", &filter.role, roles.collect()),
                Menu::of("zone", "Zone", &filter.zone, zones.collect()),
            ],
            count: if found.len() == look.rows.len() {
                all
            } else {
                format!("{} of {all}", found.len())
            },
            rows: found.into_iter().skip(pager.skip).take(SIZE).collect(),
            pager,
            unspecified: clean(&first_few(&look.judgement.status.unspecified, 10)),
        },
    )
}
