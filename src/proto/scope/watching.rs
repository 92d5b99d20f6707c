//! Users who watch a child: each says what it knows, and is answered when that is not so any more.
//!
//! What a live child does is read from its claims. Of any other the settled members are asked what has become of it: only its last runner knows
//! its outcome, and another member may hold a start that has not come here yet.
//!
//! May not: change anything about a child.

use std::collections::BTreeMap;

use super::Scope;
use super::telling::DIRECT_PACE;
use crate::proto::base::instance_set::Few;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::ChildKey;
use crate::proto::wire::{Report, ScopeMessage};
use crate::proto::{Epoch, Identity, InstanceId, Reply, RequestId, Rule, Time, Wakeup};
use crate::status::{ChildStatus, Outcome};

/// The children that somebody watches on this node.
pub(super) type Watches = BTreeMap<ChildKey, Watched>;

#[derive(Debug, Default)]
pub(super) struct Watched {
    /// With what each of them knows.
    watchers: BTreeMap<RequestId, Option<ChildStatus>>,
    inquiry: Option<Inquiry>,
}

/// The question what has become of a child.
#[derive(Debug)]
struct Inquiry {
    token: u64,
    pending: Few,
    tries: u32,
    began: Time,
    /// The latest run that somebody has told of.
    completed: Option<(Epoch, Outcome)>,
}

impl Scope {
    /// Answers when a child stands otherwise than the user knows.
    pub(super) fn watch(&mut self, cx: &mut Context, request: RequestId, key: ChildKey, known: Option<ChildStatus>) {
        if let Some(status) = self.live_status(cx, &key).filter(|status| status.is_news_after(known.as_ref())) {
            return cx.reply(request, Reply::Status(Box::new(status)));
        }
        self.waits.insert(request, key.clone());
        let watched = self.watches.entry(key.clone()).or_default();
        watched.watchers.insert(request, known);
        if watched.inquiry.is_none() && self.children.live(&key).is_none() {
            self.inquire(cx, &key);
        }
    }

    pub(super) fn forget_watcher(&mut self, key: &ChildKey, request: RequestId) {
        let Some(watched) = self.watches.get_mut(key) else { return };
        watched.watchers.remove(&request);
        if watched.watchers.is_empty() {
            self.watches.remove(key);
        }
    }

    /// A child may have changed. What members have said of it before counts no more.
    pub(super) fn tell_watchers(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(watched) = self.watches.get_mut(key) else { return };
        watched.inquiry = None;
        if self.children.live(key).is_none() {
            self.inquire(cx, key);
        } else if let Some(status) = self.live_status(cx, key) {
            self.tell_status(cx, key, &status);
        }
    }

    /// `None` if the child is not live, or runs on a member whose record is still to come.
    fn live_status(&self, cx: &Context, key: &ChildKey) -> Option<ChildStatus> {
        let running = self.locate_life(key, self.children.live(key)?.dot);
        let otherwise = || self.why_not_running(cx.now, &cx.standing, key).map(ChildStatus::NotRunning);
        running.map(ChildStatus::Running).or_else(otherwise)
    }

    fn tell_status(&mut self, cx: &mut Context, key: &ChildKey, status: &ChildStatus) {
        let watchers = self.watches.get(key).into_iter().flat_map(|watched| &watched.watchers);
        let told = watchers.filter(|(_, known)| status.is_news_after(known.as_ref())).map(|(request, _)| *request);
        for request in told.collect::<Vec<_>>() {
            self.forget_watcher(key, request);
            self.answer_wait(cx, request, Reply::Status(Box::new(status.clone())));
        }
    }

    fn inquire(&mut self, cx: &mut Context, key: &ChildKey) {
        let is_asked = |instance: &InstanceId| {
            self.members.get(instance).is_some_and(|member| member.abilities.takes_calls())
                && !cx.rules.lacks(Rule::EndsAreAsked)
        };
        let pending = self.settled_others().filter(is_asked).collect();
        self.find_tokens += 1;
        let (token, completed) = (self.find_tokens, self.outcomes.of(key));
        if let Some(watched) = self.watches.get_mut(key) {
            watched.inquiry = Some(Inquiry { token, pending, tries: 0, began: cx.now, completed });
        }
        self.repeat_inquiry(cx, key, token);
    }

    /// Asks those who have not answered.
    pub(crate) fn repeat_inquiry(&mut self, cx: &mut Context, key: &ChildKey, token: u64) {
        let others = u32::try_from(self.watches.len()).unwrap_or(u32::MAX);
        let Some(inquiry) = open_inquiry(&mut self.watches, key, token) else { return };
        inquiry.tries += 1;
        let (unheard, began) = (&self.unheard, inquiry.began);
        inquiry.pending.retain(|instance| !unheard.is_excused(cx, instance, began));
        let asked: Vec<Identity> =
            inquiry.pending.iter().filter_map(|instance| cx.membership.identity_of(instance)).collect();
        if asked.is_empty() {
            return self.end_inquiry(cx, key);
        }
        self.unheard.note_told(cx.now, &asked);
        cx.ask_all(asked.into_iter(), self.id, &[ScopeMessage::Inquiry(token, key.clone())]);
        let retry = cx.call_retry(inquiry.tries) + DIRECT_PACE.saturating_mul(others);
        cx.set_timer(retry, Wakeup::Call, Alarm::Inquiry(self.id, key.clone(), token));
    }

    pub(super) fn answer_inquiry(&self, cx: &mut Context, to: Identity, token: u64, key: ChildKey) {
        let report = match self.children.live(&key) {
            Some(record) => Report::Live(record.dot),
            None => {
                self.outcomes.of(&key).map_or(Report::Unknown, |(epoch, outcome)| Report::Completed(epoch, outcome))
            }
        };
        cx.send_scoped(to, self.id, ScopeMessage::Report(token, key, report));
    }

    pub(super) fn take_report(
        &mut self,
        cx: &mut Context,
        from: InstanceId,
        token: u64,
        key: &ChildKey,
        report: Report,
    ) {
        let Some(inquiry) = open_inquiry(&mut self.watches, key, token) else { return };
        match report {
            // That life is on its way here. The member is asked again until it has come.
            Report::Live(life) if !self.desired.seen().contains(life) => return,
            Report::Completed(epoch, outcome) if inquiry.completed.as_ref().is_none_or(|(other, _)| *other < epoch) => {
                inquiry.completed = Some((epoch, outcome));
            }
            Report::Live(_) | Report::Completed(..) | Report::Unknown => {}
        }
        inquiry.pending.remove(from);
        if inquiry.pending.is_empty() {
            self.end_inquiry(cx, key);
        }
    }

    fn end_inquiry(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(inquiry) = self.watches.get_mut(key).and_then(|watched| watched.inquiry.take()) else { return };
        // A start may have come in the same packet as the last answer.
        if self.children.live(key).is_none() {
            let completed = inquiry.completed.map(|(epoch, outcome)| ChildStatus::Completed { epoch, outcome });
            self.tell_status(cx, key, &completed.unwrap_or(ChildStatus::Gone));
        }
    }
}

fn open_inquiry<'a>(watches: &'a mut Watches, key: &ChildKey, token: u64) -> Option<&'a mut Inquiry> {
    watches.get_mut(key)?.inquiry.as_mut().filter(|inquiry| inquiry.token == token)
}
