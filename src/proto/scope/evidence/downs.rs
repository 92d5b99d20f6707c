//! The members that have gone down lately, and what each down is attributed to.

use std::time::Duration;

use twox_hash::XxHash3_64;

use super::RELATED_WITHIN;
use crate::base::time::Past;
use crate::proto::wire::evidence::{Down, DownCause, DownReport};
use crate::proto::{InstanceId, Time};

/// How many downs are remembered, the latest ones.
const DOWNS_MAX: usize = 256;
/// How long they are remembered. That covers enough downs of one name for the longest time as a reserve. It is also how long `api::rollout`
/// recognises a version that has returned, and so keeps an update halted.
const REMEMBERED_FOR: Duration = Duration::from_mins(20);
/// Downs that are this close may have one cause. The members on the other side of a partition are declared down one by one.
const TOGETHER_WITHIN: Duration = Duration::from_secs(10);
/// How long an orchestrator may take to replace a process that it has stopped.
#[cfg(feature = "runtime")]
const REPLACED_WITHIN: Duration = Duration::from_mins(5);
/// The most children of one crash that are reported. A new member that lacks the others gets their suspicions from the older members.
const CHILDREN_REPORTED_MAX: usize = 4_096;

/// Returns the hash under which a name or a service version is compared.
pub(super) fn hash(text: &str) -> u64 {
    XxHash3_64::oneshot(text.as_bytes())
}

#[derive(Debug)]
pub(super) struct NotedDown {
    pub(super) down: Down,
    pub(super) at: Past,
    /// Whether it was neither leaving nor a reserve, so that the others had to take its children over.
    pub(super) had_share: bool,
}

/// The last down of each process, in the order in which they became known.
#[derive(Debug, Default)]
pub(super) struct Downs(Vec<NotedDown>);

impl Downs {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &NotedDown> {
        self.0.iter()
    }

    pub(super) fn get(&self, instance: InstanceId) -> Option<&Down> {
        self.0.iter().map(|noted| &noted.down).find(|down| down.instance == instance)
    }

    pub(super) fn cause_of(&self, instance: InstanceId) -> Option<DownCause> {
        self.get(instance).map(|down| down.cause)
    }

    /// Returns the most recent of the downs that `is_selected` accepts. Reports do not arrive in the order of time.
    pub(super) fn latest(&self, now: Time, is_selected: impl Fn(&Down) -> bool) -> Option<&NotedDown> {
        self.0.iter().filter(|noted| is_selected(&noted.down)).min_by_key(|noted| noted.at.age(now))
    }

    /// Records a down, in place of an earlier one of the same process.
    pub(super) fn insert(&mut self, new: NotedDown) {
        self.0.retain(|noted| noted.down.instance != new.down.instance);
        if self.0.len() == DOWNS_MAX {
            self.0.remove(0);
        }
        self.0.push(new);
    }

    /// Attributes the down of a process to another cause, unless it has one that takes precedence.
    pub(super) fn attribute(&mut self, instance: InstanceId, cause: DownCause) {
        if let Some(noted) = self.0.iter_mut().find(|noted| noted.down.instance == instance) {
            noted.down.cause = noted.down.cause.max(cause);
        }
    }

    /// Attributes all downs of a service version to the deploy that has replaced it. They say nothing about that version if it returns.
    pub(super) fn attribute_to_deploy(&mut self, service: u64) {
        for noted in self.0.iter_mut().filter(|noted| noted.down.service == service) {
            noted.down.cause = DownCause::Leave;
        }
    }

    /// Notes that a process is back. It had not ended, so its children had done nothing.
    pub(super) fn note_return(&mut self, instance: InstanceId) {
        self.attribute(instance, DownCause::Returned);
        if let Some(noted) = self.0.iter_mut().find(|noted| noted.down.instance == instance) {
            noted.down.children = Vec::new();
        }
    }

    /// Attributes the latest downs to a shared cause if they have hit half of the members. `live` is the number of the others.
    pub(super) fn attribute_shared(&mut self, now: Time, live: usize) {
        let is_latest =
            |noted: &NotedDown| noted.at.age(now) <= TOGETHER_WITHIN && noted.down.cause != DownCause::Leave;
        let mut names = Vec::new();
        for noted in self.0.iter().filter(|noted| is_latest(noted)) {
            if !names.contains(&noted.down.name) {
                names.push(noted.down.name);
            }
        }
        if names.len() < live {
            return;
        }
        for noted in self.0.iter_mut().filter(|noted| is_latest(noted)) {
            noted.down.cause = DownCause::Shared;
        }
    }

    /// Whether a name has gone down so recently that it may share the cause of a down that happens now.
    pub(super) fn has_just_hit(&self, now: Time, name: u64) -> bool {
        self.0.iter().any(|noted| noted.down.name == name && noted.at.age(now) <= TOGETHER_WITHIN)
    }

    /// Returns the downs that are so recent that a deploy may not have replaced those processes yet.
    #[cfg(feature = "runtime")]
    pub(super) fn unreplaced(&self, now: Time) -> impl Iterator<Item = &Down> + Clone {
        self.0.iter().filter(move |noted| noted.at.age(now) <= REPLACED_WITHIN).map(|noted| &noted.down)
    }

    /// Forgets what is too old to matter.
    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|noted| noted.at.age(now) < REMEMBERED_FOR);
        for noted in &mut self.0 {
            if noted.at.age(now) > RELATED_WITHIN {
                noted.down.children = Vec::new();
            }
        }
    }

    /// Returns all downs as messages, none of which is large.
    pub(super) fn reports(&self, now: Time) -> Vec<Vec<DownReport>> {
        let mut without_children = Vec::new();
        let mut messages = Vec::new();
        for NotedDown { down, at, .. } in &self.0 {
            let children = down.children.iter().take(CHILDREN_REPORTED_MAX).copied().collect();
            let report = DownReport { down: Down { children, ..*down }, ago: at.age(now) };
            if down.children.is_empty() {
                without_children.push(report);
            } else {
                messages.push(vec![report]);
            }
        }
        if !without_children.is_empty() {
            messages.push(without_children);
        }
        messages
    }

    /// Merges what another member reports.
    pub(super) fn merge(&mut self, now: Time, report: DownReport) {
        let DownReport { mut down, ago } = report;
        if self.cause_of(down.instance).is_some() {
            self.attribute(down.instance, down.cause);
        } else if ago < REMEMBERED_FOR {
            down.children.truncate(CHILDREN_REPORTED_MAX);
            down.children.shrink_to_fit();
            // A report does not say whether the member was a reserve, but a reserve rarely has children.
            let had_share = !down.children.is_empty();
            self.insert(NotedDown { down, at: Past::ago(now, ago), had_share });
        }
    }
}
