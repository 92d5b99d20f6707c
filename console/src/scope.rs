//! What the console asks about one scope, and how long it reuses each answer.
//!
//! A paused member delays every question to all members by a second, so such questions are asked concurrently.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use haulout::admin::{ChildFilter, ChildSummary, History, HistoryEntry, HistoryEvent, ScopeStatus};
use haulout::{AdminError, ChildId};
use serde_json::{Value, json};
use tokio::sync::{Mutex, watch};

use crate::json;
use crate::shared::Shared;
use crate::source::{Source, with_handle};
use crate::stored::Database;
use crate::timeline::Timeline;

/// How long an answer is reused: this long, and this much more for each child if a node passes over all of them.
const FRESH_MIN: Duration = Duration::from_millis(500);
const FRESH_PER_CHILD: Duration = Duration::from_micros(10);
/// The same for rates, which change slowly, for the jobs, of which every member sends a list, and for what the database is asked.
const FRESH_SLOW: Duration = Duration::from_secs(3);
/// Up to this many children, the overview can list each.
const MAPPED_MAX: u32 = 1_500;
const LATEST_EVENTS_MAX: usize = 200;
const BUSIEST_MAX: usize = 5;

type Answer = Result<Value, AdminError>;
pub(crate) type Surveyed = Result<Arc<Survey>, AdminError>;

#[derive(PartialEq)]
enum Question {
    Map,
    Jobs,
    Activity,
    Children(ChildFilter),
    Child(ChildId),
    Stored(ChildId),
}

/// The status of a scope at one moment.
pub(crate) struct Survey {
    pub(crate) status: ScopeStatus,
    /// The members whose events are missing.
    missing: Vec<Arc<str>>,
    pub(crate) at: SystemTime,
}

pub(crate) struct Scope {
    pub(crate) name: String,
    pub(crate) source: Source,
    pub(crate) timeline: Arc<Timeline>,
    history: Mutex<History>,
    /// The number of children in the last survey.
    size: AtomicU32,
    surveys: Shared<(), Surveyed>,
    last_survey: watch::Sender<Option<Surveyed>>,
    shared: Shared<Question, Answer>,
}

impl Scope {
    pub(crate) fn new(name: String, source: Source, timeline: Arc<Timeline>) -> Self {
        let history = Mutex::new(with_handle!(source, |handle| handle.history()));
        Scope {
            name,
            source,
            timeline,
            history,
            size: AtomicU32::new(0),
            surveys: Shared::default(),
            last_survey: watch::Sender::new(None),
            shared: Shared::default(),
        }
    }

    fn fresh_for(&self) -> Duration {
        FRESH_MIN + FRESH_PER_CHILD * self.size.load(Ordering::Relaxed)
    }

    /// Forgets all answers, so that the next ones show a change.
    pub(crate) async fn invalidate(&self) {
        self.surveys.clear().await;
        self.shared.clear().await;
    }

    /// `is_brief` leaves out all events but the latest that are not routine.
    pub(crate) async fn overview(&self, with_map: bool, is_brief: bool) -> Answer {
        let survey = self.survey().await?;
        let mut overview = json::status(&survey.status);
        overview["timeline"] = if is_brief { self.latest_events() } else { self.events() };
        overview["missing"] = json!(survey.missing);
        overview["at"] = json::time(survey.at);
        if with_map && self.size.load(Ordering::Relaxed) <= MAPPED_MAX {
            overview["map"] = self.shared.answer(Question::Map, self.fresh_for(), self.ask_map()).await?;
        }
        Ok(overview)
    }

    pub(crate) fn events(&self) -> Value {
        self.timeline.entries().iter().map(json::entry).collect()
    }

    fn latest_events(&self) -> Value {
        let is_notable =
            |entry: &&HistoryEntry| !matches!(entry.event, HistoryEvent::Started | HistoryEvent::Completed);
        let entries = self.timeline.entries();
        let latest = Vec::from_iter(entries.iter().rev().filter(is_notable).take(LATEST_EVENTS_MAX));
        latest.into_iter().rev().map(json::entry).collect()
    }

    pub(crate) async fn survey(&self) -> Surveyed {
        let ask = async {
            let surveyed = self.ask_survey().await;
            self.last_survey.send_replace(Some(surveyed.clone()));
            surveyed
        };
        self.surveys.answer((), self.fresh_for(), ask).await
    }

    /// Returns the result of the last survey that has ended, without waiting for one that is under way.
    pub(crate) fn last_survey(&self) -> Option<Surveyed> {
        self.last_survey.borrow().clone()
    }

    async fn ask_survey(&self) -> Surveyed {
        let mut history = self.history.lock().await;
        let status = async { with_handle!(self.source, |handle| handle.status().await) };
        // Entries are kept as soon as they are read, because a browser that leaves cancels this future.
        let read = async { history.read().await.map(|entries| self.timeline.add(entries)) };
        let (status, ()) = tokio::try_join!(status, read)?;
        let size: usize = status.children.values().sum();
        self.size.store(size.try_into().unwrap_or(u32::MAX), Ordering::Relaxed);

        let missing = history.missing().to_vec();
        Ok(Arc::new(Survey { status, missing, at: json::now() }))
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

    pub(crate) async fn jobs(&self) -> Answer {
        let ask = async {
            let found = with_handle!(self.source, |handle| handle.jobs().await)?;
            Ok(json!({"jobs": Vec::from_iter(found.jobs.iter().map(json::job)), "missing": found.missing}))
        };
        self.shared.answer(Question::Jobs, FRESH_SLOW, ask).await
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
