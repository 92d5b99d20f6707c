//! The history that a node keeps of each scope, and the log lines about the same events.
//!
//! There are two views. The *timeline* is what the log shows: a few entries of each burst, and a summary of the rest. The *stories* have
//! every entry about a child, for `describe`. Both are bounded, and keep routine entries apart so that those can't displace the others.
//!
//! *Routine* entries are first starts, completions and idle stops. A node that leaves passes only its other entries on to a member. If the
//! leave times out, the entries of its last second may be lost. A crash loses all entries of its node, so the counts in folded lines about
//! earlier moves can shrink.

mod bursts;
mod notes;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

use self::bursts::Bursts;
pub(crate) use self::notes::Note;
use crate::admin::{HistoryEntry, HistoryEvent};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::sort::sort_by;
use crate::logging::line;
use crate::proto::{InstanceId, ScopeId, Time};
use crate::runtime::system::simulation::{Trace, trace};
use crate::spec::ChildId;
use crate::status::{Event, StoreStatus};

/// How many entries are kept: notable and routine ones. An entry takes about 150 bytes and its text.
const TIMELINE_MAX: [usize; 2] = [1_024, 256];
const STORIES_MAX: [usize; 2] = [4_096, 1_024];
/// How many entries of each view a leaving node passes on.
const PASSED_ON_MAX: usize = 1_024;
/// The longest text that is accepted in an entry from another node.
const TEXT_BYTES_MAX: usize = 1_024;

/// The notable entries of the timeline and of the stories.
pub(crate) type Legacy = [Vec<HistoryEntry>; 2];
/// Sends entries to the member that keeps the history of a leaving node.
pub(crate) type SendLegacy = Box<dyn Fn(Legacy) + Send + Sync>;

/// The notable and the routine entries of one view, each with its position in this node's history.
struct View {
    entries: [VecDeque<(u64, HistoryEntry)>; 2],
    max: [usize; 2],
}

impl View {
    fn new(max: [usize; 2]) -> Self {
        View { entries: Default::default(), max }
    }

    fn push(&mut self, entry: HistoryEntry, is_routine: bool) {
        let entries = &mut self.entries[usize::from(is_routine)];
        let max = self.max[usize::from(is_routine)];
        if entries.len() == max {
            entries.pop_front();
        }
        let (_, position) = entry.origin;
        entries.push_back((position, entry));
    }

    fn select(&self, is_wanted: impl Fn(u64, &HistoryEntry) -> bool) -> Vec<HistoryEntry> {
        let wanted = self.entries.iter().flatten().filter(|(at, entry)| is_wanted(*at, entry));
        wanted.map(|(_, entry)| entry.clone()).collect()
    }

    /// Adds the entries of another node, and keeps the latest.
    fn merge(&mut self, position: u64, others: Vec<HistoryEntry>) {
        let is_short = |entry: &HistoryEntry| {
            let mut texts = [&entry.node].into_iter().chain(&entry.member).chain(&entry.detail);
            texts.all(|text| text.len() <= TEXT_BYTES_MAX)
        };
        let entries = &mut self.entries[0];
        entries.extend(others.into_iter().take(PASSED_ON_MAX).filter(is_short).map(|entry| (position, entry)));
        sort_by(entries.make_contiguous(), |(_, a), (_, b)| a.at.cmp(&b.at));
        entries.drain(..entries.len().saturating_sub(self.max[0]));
    }
}

struct ScopeHistory {
    name: Arc<str>,
    timeline: View,
    stories: View,
    bursts: Bursts,
    is_settled: bool,
    is_store_failing: bool,
    /// During a leave, the position up to which the history has been passed on, and where the rest goes.
    heir: Option<(u64, SendLegacy)>,
    has_new_loss: bool,
}

impl ScopeHistory {
    /// Returns the latest notable entries after a position.
    fn legacy(&self, after: u64) -> Legacy {
        [&self.timeline, &self.stories].map(|view| {
            let latest = view.entries[0].iter().rev().filter(|(position, _)| *position > after);
            latest.take(PASSED_ON_MAX).map(|(_, entry)| entry.clone()).collect()
        })
    }

    /// Sends the heir what it lacks up to the current `position`.
    fn send_rest(&mut self, position: u64) {
        self.has_new_loss = false;
        let Some((after, send)) = self.heir.take() else { return };
        let rest = self.legacy(after);
        if rest.iter().any(|entries| !entries.is_empty()) {
            send(rest);
        }
        self.heir = Some((position, send));
    }

    fn publish(&mut self, entry: HistoryEntry, is_routine: bool) {
        use HistoryEvent::*;
        // The other events have lines of their own, with other levels.
        let is_logged = match entry.event {
            Moved | TakenOver | Restarted | Completed | Removed => true,
            StartRequested | Terminated | Updated | RestartRequested | Applied | Drained | Undrained => true,
            Suspended | Resumed | MoveRequested => true,
            Started | Stopped => !is_routine,
            _ => false,
        };
        match &entry.child {
            _ if !is_logged => {}
            Some(id) => line!(
                SCOPE,
                [
                    scope = self.name.clone(),
                    id,
                    times = (entry.count > 1).then_some(entry.count),
                    text = entry.predicate()
                ],
                info!(scope = &*scope, child = %id, times, "child {}", text)
            ),
            None => line!(SCOPE, [scope = self.name.clone(), entry], info!(scope = &*scope, "{}", entry)),
        }

        if entry.event == StateLost {
            self.has_new_loss = true;
        }
        self.timeline.push(entry, is_routine);
    }
}

/// The histories of a node's scopes.
pub(crate) struct Histories {
    node: Arc<str>,
    instance: InstanceId,
    wall_at_zero: SystemTime,
    /// The position of the last entry.
    position: u64,
    scopes: OrdMap<ScopeId, ScopeHistory>,
    /// The scopes that have bursts. Each turn of the protocol loop looks at these, and must not pay for the idle ones.
    with_bursts: OrdSet<ScopeId>,
    /// Whether this node has begun to pass a history on.
    has_heirs: bool,
}

impl Histories {
    pub(crate) fn new(node: Arc<str>, instance: InstanceId, wall_at_zero: SystemTime) -> Self {
        Histories {
            node,
            instance,
            wall_at_zero,
            position: 0,
            scopes: OrdMap::new(),
            with_bursts: OrdSet::new(),
            has_heirs: false,
        }
    }

    pub(crate) fn add_scope(&mut self, name: Arc<str>) {
        let history = ScopeHistory {
            name,
            timeline: View::new(TIMELINE_MAX),
            stories: View::new(STORIES_MAX),
            bursts: Bursts::default(),
            is_settled: false,
            is_store_failing: false,
            heir: None,
            has_new_loss: false,
        };
        self.scopes.insert(ScopeId::of(&history.name), history);
    }

    pub(crate) fn remove_scope(&mut self, scope: ScopeId) {
        self.scopes.remove(&scope);
    }

    /// Records what has happened at `at`, which may be a little before `now`.
    pub(crate) fn record(&mut self, now: Time, at: Time, scope: ScopeId, note: Note) {
        let Some(history) = self.scopes.get_mut(&scope) else { return };
        self.position += 1;
        let Note { event, child, kind, member, detail, subject, is_routine } = note;
        let at = self.wall_at_zero + at.since(Time::ZERO);
        let node = self.node.clone();
        let origin = (self.instance, self.position);
        let entry =
            HistoryEntry { at, last_at: None, node, event, child, kind, count: 1, member, detail, origin, subject };
        trace(Trace::History(&entry));

        if entry.child.is_none() {
            history.publish(entry, is_routine);
            return;
        }
        if history.bursts.is_empty() {
            self.with_bursts.insert(scope);
        }
        if history.bursts.admit(now, &entry, is_routine) {
            history.publish(entry.clone(), is_routine);
        }
        history.stories.push(entry, is_routine);
    }

    /// Records the same in every scope.
    pub(crate) fn record_everywhere(&mut self, now: Time, at: Time, note: &Note) {
        for scope in Vec::from_iter(self.scopes.keys().copied()) {
            self.record(now, at, scope, note.clone());
        }
    }

    /// Records an event, if it is news.
    pub(crate) fn observe(&mut self, now: Time, scope: ScopeId, event: &Event) {
        let Some(history) = self.scopes.get_mut(&scope) else { return };
        if *event == Event::Settled {
            history.is_settled = true;
        }
        let is_news = match event {
            // These members were there before this node.
            Event::MemberUp(member) => history.is_settled || member.instance == self.instance,
            Event::Store(status) => {
                let is_failing = matches!(status, StoreStatus::Failing(_));
                let was_failing = std::mem::replace(&mut history.is_store_failing, is_failing);
                was_failing != is_failing
            }
            _ => true,
        };
        if is_news && let Some(note) = Note::of_event(event) {
            self.record(now, now, scope, note);
        }
    }

    /// Returns when [`end_bursts`](Self::end_bursts) is due.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.with_bursts.iter().filter_map(|scope| self.scopes.get(scope)?.bursts.poll_timeout()).min()
    }

    /// Adds the summaries of the bursts that have ended by this time, or of all.
    pub(crate) fn end_bursts(&mut self, by: Option<Time>) {
        for scope in &self.with_bursts {
            let Some(history) = self.scopes.get_mut(scope) else { continue };
            for (mut summary, is_routine) in history.bursts.take_ended(by) {
                self.position += 1;
                summary.origin = (self.instance, self.position);
                history.publish(summary, is_routine);
            }
        }
        self.with_bursts.retain(|scope| self.scopes.get(scope).is_some_and(|history| !history.bursts.is_empty()));
    }

    /// Returns the timeline after a position, and the current position.
    pub(crate) fn timeline(&self, scope: ScopeId, after: u64) -> (Vec<HistoryEntry>, u64) {
        let entries = self.scopes.get(&scope).map(|history| history.timeline.select(|position, _| position > after));
        (entries.unwrap_or_default(), self.position)
    }

    /// Returns all entries about one child. The timeline remembers a command after many moves have displaced its story.
    pub(crate) fn story(&self, scope: ScopeId, id: &ChildId) -> Vec<HistoryEntry> {
        let Some(history) = self.scopes.get(&scope) else { return Vec::new() };
        let is_about = |entry: &HistoryEntry| entry.child.as_ref() == Some(id);
        let story = history.stories.select(|_, entry| is_about(entry));
        // A summary is numbered after the entries that it stands for, and would count them again.
        let is_in_story = |entry: &HistoryEntry| {
            let (instance, position) = entry.origin;
            story.iter().any(|known| {
                let (known_instance, known_position) = known.origin;
                known.event == entry.event && known_instance == instance && known_position <= position
            })
        };
        let mut entries = history.timeline.select(|_, entry| is_about(entry) && !is_in_story(entry));
        entries.extend(story);
        entries
    }

    /// Returns what this node passes on when it begins to leave. [`pass_rest_on`](Self::pass_rest_on) gives later entries to `send_rest`.
    pub(crate) fn pass_on(&mut self, scope: ScopeId, send_rest: SendLegacy) -> Legacy {
        self.end_bursts(None);
        let Some(history) = self.scopes.get_mut(&scope) else { return Legacy::default() };
        history.heir = Some((self.position, send_rest));
        self.has_heirs = true;
        history.legacy(0)
    }

    /// Sends what was recorded or inherited during the leave, if anything.
    pub(crate) fn pass_rest_on(&mut self) {
        self.end_bursts(None);
        for history in self.scopes.values_mut() {
            history.send_rest(self.position);
        }
    }

    /// Does so at once where the timeline has a new lost state, because a leave that has timed out waits for no call at its end.
    pub(crate) fn pass_losses_on(&mut self) {
        if !self.has_heirs {
            return;
        }
        for history in self.scopes.values_mut().filter(|history| history.has_new_loss) {
            history.send_rest(self.position);
        }
    }

    /// Keeps what a leaving node has passed on.
    pub(crate) fn inherit(&mut self, scope: ScopeId, [timeline, stories]: Legacy) {
        let Some(history) = self.scopes.get_mut(&scope) else { return };
        self.position += 1;
        history.timeline.merge(self.position, timeline);
        history.stories.merge(self.position, stories);
    }
}

#[cfg(test)]
mod tests;
