//! What the console asks about one scope, and how long it reuses each answer.
//!
//! A paused member delays every question to all members by a second, so such questions are asked concurrently.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use haulout::admin::{ChildFilter, ChildSummary, History, HistoryEntry};
use haulout::{AdminError, ChildId};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::json;
use crate::shared::Shared;
use crate::source::{Source, with_handle};
use crate::stored::Database;

/// How long an answer is reused: this long, and this much more for each child if a node passes over all of them.
const FRESH_MIN: Duration = Duration::from_millis(500);
const FRESH_PER_CHILD: Duration = Duration::from_micros(10);
/// The same for rates, which change slowly, and for what the database is asked.
const FRESH_SLOW: Duration = Duration::from_secs(3);
/// Up to this many children, the overview can list each.
const MAPPED_MAX: u32 = 1_500;
const TIMELINE_MAX: usize = 1_000;
const BUSIEST_MAX: usize = 5;

type Answer = Result<Value, AdminError>;

#[derive(PartialEq)]
enum Question {
    Overview,
    Map,
    Activity,
    Children(ChildFilter),
    Child(ChildId),
    Stored(ChildId),
}

pub(crate) struct Scope {
    pub(crate) name: String,
    pub(crate) source: Source,
    timeline: Mutex<(History, VecDeque<HistoryEntry>)>,
    /// The number of children in the last overview.
    size: AtomicU32,
    shared: Shared<Question, Answer>,
}

impl Scope {
    pub(crate) fn new(source: Source) -> Self {
        let name = with_handle!(source, |handle| handle.scope().to_owned());
        let history = with_handle!(source, |handle| handle.history());
        let timeline = Mutex::new((history, VecDeque::new()));
        Scope { name, source, timeline, size: AtomicU32::new(0), shared: Shared::default() }
    }

    fn fresh_for(&self) -> Duration {
        FRESH_MIN + FRESH_PER_CHILD * self.size.load(Ordering::Relaxed)
    }

    /// Forgets all answers, so that the next ones show a change.
    pub(crate) async fn invalidate(&self) {
        self.shared.clear().await;
    }

    pub(crate) async fn overview(&self, with_map: bool) -> Answer {
        let mut overview = self.shared.answer(Question::Overview, self.fresh_for(), self.ask_overview()).await?;
        if with_map && self.size.load(Ordering::Relaxed) <= MAPPED_MAX {
            overview["map"] = self.shared.answer(Question::Map, self.fresh_for(), self.ask_map()).await?;
        }
        Ok(overview)
    }

    async fn ask_overview(&self) -> Answer {
        let (history, timeline) = &mut *self.timeline.lock().await;
        let status = async { with_handle!(self.source, |handle| handle.status().await) };
        // Entries are kept as soon as they are read, because a browser that leaves cancels this future.
        let read = async {
            timeline.extend(history.read().await?);
            timeline.make_contiguous().sort_by_key(|entry| entry.at);
            timeline.drain(..timeline.len().saturating_sub(TIMELINE_MAX));
            Ok::<_, AdminError>(())
        };
        let (status, ()) = tokio::try_join!(status, read)?;
        let size: usize = status.children.values().sum();
        self.size.store(size.try_into().unwrap_or(u32::MAX), Ordering::Relaxed);

        let mut overview = json::status(&status);
        overview["timeline"] = timeline.iter().map(json::entry).collect();
        overview["missing"] = json!(history.missing());
        overview["at"] = json::time(json::now());
        Ok(overview)
    }

    async fn ask_map(&self) -> Answer {
        let mut filter = ChildFilter::default();
        filter.limit = Some(2 * MAPPED_MAX as usize);
        let found = with_handle!(self.source, |handle| handle.find_children(filter).await)?;
        let cell = |child: &ChildSummary| {
            json!([json::id_json(&child.info.id), child.condition, child.info.node, child.other_node])
        };
        Ok(found.children.iter().map(cell).collect())
    }

    pub(crate) async fn activity(&self) -> Answer {
        let ask = async {
            let (activity, busiest, handlers) = with_handle!(self.source, |handle| {
                tokio::try_join!(handle.activity(), handle.busiest_children(BUSIEST_MAX), handle.handlers())
            })?;
            let activity = json::activity(&activity);
            let busiest = json::busiest(&busiest);
            Ok(json!({"activity": activity, "busiest": busiest, "handlers": json::handlers(&handlers)}))
        };
        self.shared.answer(Question::Activity, self.fresh_for().max(FRESH_SLOW), ask).await
    }

    pub(crate) async fn children(&self, filter: ChildFilter) -> Answer {
        let question = Question::Children(filter.clone());
        let ask = async {
            let found = with_handle!(self.source, |handle| handle.find_children(filter).await)?;
            Ok(json::found(&found))
        };
        self.shared.answer(question, self.fresh_for(), ask).await
    }

    pub(crate) async fn child(&self, id: &ChildId) -> Answer {
        let ask = async {
            let mut child = json::description(id, &with_handle!(self.source, |handle| handle.describe(id).await)?);
            // JavaScript would round integers beyond 2^53.
            child["arguments_text"] = format!("{:#}", child["arguments"]).into();
            Ok(child)
        };
        self.shared.answer(Question::Child(id.clone()), FRESH_MIN, ask).await
    }

    pub(crate) async fn stored(&self, database: &Database, id: &ChildId) -> Answer {
        let ask = async { Ok(database.read(&self.name, id).await) };
        self.shared.answer(Question::Stored(id.clone()), FRESH_SLOW, ask).await
    }
}
