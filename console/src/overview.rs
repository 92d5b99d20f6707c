//! The overview of one scope. All browsers share it, so the cluster is asked as often for a hundred as for one.

use std::collections::VecDeque;
use std::time::Duration;

use haulout::AdminError;
use haulout::admin::{ChildFilter, History, HistoryEntry};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::json;
use crate::source::{Source, with_handle};

/// How long an overview is reused: this long, and this much more for each child, because a node passes over all of them.
const FRESH_MIN: Duration = Duration::from_millis(500);
const FRESH_PER_CHILD: Duration = Duration::from_micros(10);
/// Up to this many children, the map shows each.
const MAPPED_MAX: usize = 1_500;
const TIMELINE_MAX: usize = 1_000;

pub(crate) struct Scope {
    pub(crate) name: String,
    pub(crate) source: Source,
    state: Mutex<State>,
}

struct State {
    history: History,
    timeline: VecDeque<HistoryEntry>,
    /// The last result, and until when it is reused.
    last: Option<(Instant, Result<Value, AdminError>)>,
}

impl Scope {
    pub(crate) fn new(source: Source) -> Self {
        let (name, history) = with_handle!(source, |it| (it.scope().to_owned(), it.history()));
        Scope { name, source, state: Mutex::new(State { history, timeline: VecDeque::new(), last: None }) }
    }

    pub(crate) async fn overview(&self) -> Result<Value, AdminError> {
        let mut state = self.state.lock().await;
        if let Some((_, last)) = state.last.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return last.clone();
        }
        let result = self.ask(&mut state).await;
        let children = result.as_ref().map_or(0, |(_, children)| u32::try_from(*children).unwrap_or(u32::MAX));
        let result = result.map(|(overview, _)| overview);
        state.last = Some((Instant::now() + FRESH_MIN + FRESH_PER_CHILD * children, result.clone()));
        result
    }

    async fn ask(&self, state: &mut State) -> Result<(Value, usize), AdminError> {
        let status = with_handle!(self.source, |it| it.status().await)?;
        state.timeline.extend(state.history.read().await?);
        state.timeline.make_contiguous().sort_by_key(|entry| entry.at);
        state.timeline.drain(..state.timeline.len().saturating_sub(TIMELINE_MAX));
        let (total, mut overview) = (status.children.values().sum::<usize>(), json::status(&status));
        if total <= MAPPED_MAX {
            let mut filter = ChildFilter::default();
            filter.limit = Some(2 * MAPPED_MAX);
            let found = with_handle!(self.source, |it| it.find_children(filter).await)?;
            let cell = |it: &haulout::admin::ChildSummary| {
                json!([it.info.id.to_string(), it.condition, it.info.node, it.other_node])
            };
            overview["map"] = found.children.iter().map(cell).collect();
        }
        overview["timeline"] = state.timeline.iter().map(json::entry).collect();
        overview["missing"] = json!(state.history.missing());
        overview["at"] = json::time(json::now());
        Ok((overview, total))
    }
}
