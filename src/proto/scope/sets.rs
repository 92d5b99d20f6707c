//! Sets of children that users apply as a whole: what a set lists is started or updated, and what else runs under its name ends.
//!
//! Each child is changed as by a call of its own. What belongs to the whole is the revision of the set, in a record under its name.
//! Before anything changes, every settled member has to have it. A member that is still applying a lower one says that it has it only
//! when all that it wrote itself is known everywhere. So nothing of a lower revision arrives behind the higher one.
//!
//! While a node of the first release is in the scope, no revision is kept, because it would list the record as a child.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Scope;
use crate::error::{ApplyError, StartError, Unavailable};
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::{Reply, RequestId, Rule, Time, Wakeup};
use crate::spec::{Applied, ChildSet, ChildSpec, Revision};

/// So many children are looked at in one turn, which takes a few milliseconds at most. Other work comes in between.
const LOOKED_AT_MAX: usize = 4_096;
/// So many of them are changed in one turn.
const CHANGED_MAX: usize = 256;
/// While so many changes are not answered, no more are made.
const UNANSWERED_MAX: usize = 4_096;
/// While so many starts are on their way to their owners, the next turn waits: what only queues up there leaves the caches.
const UNDELIVERED_MAX: usize = 512;
/// It waits no longer, so that owners that are far away or silent hold up little.
const DELIVERY_WAIT: Duration = Duration::from_millis(10);
/// How long a start may take to get around, which nobody has waited for.
const TELLING: Duration = Duration::from_secs(5);

/// How far a set is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Its revision is on its way to every settled member.
    Claim,
    /// Children that are not listed end. Those before this place in memory are to be looked at.
    End(Option<usize>),
    /// The listed ones from this on are started or updated.
    Start(usize),
    /// Nothing is left to do but to wait for answers.
    Wait,
    /// It is answered. Until then others may not have heard of all that was started.
    Over(Time),
}

/// A set that a user applies here.
#[derive(Debug)]
struct Applying {
    /// `None` if nobody waits for the answer any more.
    request: Option<RequestId>,
    set: ChildSet,
    /// Under which its revision is kept.
    mark: ChildKey,
    step: Step,
    unanswered: usize,
    applied: Applied,
    refusal: Option<ApplyError>,
    /// Whether another revision has taken the place of this one, and what was written has to get around.
    is_overtaken: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Sets {
    applying: BTreeMap<u32, Applying>,
    /// Revisions that have lost against lower ones, which were applied beyond a split.
    beaten: Vec<(ChildKey, Revision)>,
    /// When the next turn is due, or the last one was.
    next_turn: Time,
    /// Until when starts wait for those before them to arrive.
    paused_until: Time,
}

impl Applying {
    /// Why this revision can't be applied beside the one that is kept.
    fn refusal_beside(&self, kept: Revision) -> Option<ApplyError> {
        let mine = self.set.revision();
        match kept.number {
            higher if higher > mine.number => Some(ApplyError::Outdated { revision: higher }),
            same if same == mine.number && kept.digest != mine.digest => {
                Some(ApplyError::SameRevision { revision: same })
            }
            _ => None,
        }
    }

    /// Changes nothing more.
    fn stop(&mut self, refusal: ApplyError) {
        self.refusal.get_or_insert(refusal);
        self.step = Step::Wait;
    }

    fn note(&mut self, reply: Reply) {
        match reply {
            Reply::Updated(Ok(false)) => self.applied.unchanged += 1,
            // A user has terminated it at this moment.
            Reply::Updated(_) => self.applied.updated += 1,
            Reply::Terminated(_) => self.applied.terminated += 1,
            Reply::Started(Err(StartError::TooManyChildren { max })) => {
                self.stop(ApplyError::TooManyChildren { max });
            }
            Reply::Started(Err(StartError::Unavailable(why))) | Reply::Unavailable(why) => self.stop(why.into()),
            // A revision is known, or what was written is.
            _ => {}
        }
    }
}

impl Sets {
    /// The user does not wait any more. What was asked for is done all the same.
    pub(super) fn cancel(&mut self, request: RequestId) {
        let called = self.applying.values_mut().filter(|applying| applying.request == Some(request));
        called.for_each(|applying| applying.request = None);
    }

    /// The calls that wait for an answer.
    pub(super) fn into_requests(self) -> impl Iterator<Item = RequestId> {
        self.applying.into_values().filter_map(|applying| applying.request)
    }
}

impl Scope {
    /// A user wants these children to run, and no others under the name of their set.
    pub(super) fn apply(&mut self, cx: &mut Context, request: RequestId, set: ChildSet) {
        let mark = ChildKey::new(set.mark().clone());
        let mut applying = Applying {
            request: Some(request),
            set,
            mark,
            step: Step::Claim,
            unanswered: 0,
            applied: Applied::default(),
            refusal: None,
            is_overtaken: false,
        };
        let kept = self.children.record(&applying.mark).and_then(Record::revision);
        let refusal = kept.and_then(|kept| applying.refusal_beside(kept));
        let refusal = refusal.or(cx.draining.then_some(Unavailable::Leaving.into()));
        if let Some(refusal) = refusal {
            return cx.reply(request, Reply::Applied(Err(refusal)));
        }
        if !self.follows_lists(cx) || cx.rules.lacks(Rule::AppliedInTurn) {
            applying.step = Step::End(None);
        }
        let call = cx.parts.begin();
        self.sets.applying.insert(call, applying);
        self.apply_soon(cx);
    }

    /// Turns are taken one after the other, with whatever else there is to do in between.
    pub(super) fn apply_soon(&mut self, cx: &mut Context) {
        // A timer for this very moment would fire before any other input is taken.
        const SOON: Duration = Duration::from_nanos(1);
        if std::mem::replace(&mut self.sets.next_turn, cx.now + SOON) <= cx.now {
            cx.set_timer(SOON, Wakeup::Call, Alarm::Sets(self.id));
        }
    }

    /// The next turn of each set that is applied.
    pub(crate) fn go_on_applying(&mut self, cx: &mut Context) {
        for (mark, revision) in std::mem::take(&mut self.sets.beaten) {
            self.keep_revision(cx, &mark, revision);
        }
        for call in self.sets.applying.keys().copied().collect::<Vec<_>>() {
            // The others do not see what is taken out meanwhile: no call on a child looks at sets.
            let Some(mut applying) = self.sets.applying.remove(&call) else { continue };
            self.take_turn(cx, call, &mut applying);
            if applying.step == Step::Wait && applying.unanswered == 0 {
                self.end_applying(cx, &mut applying);
            }
            match applying.step {
                Step::Over(until) if until <= cx.now => continue,
                Step::Start(_) if self.is_paused(cx) => {}
                Step::End(_) | Step::Start(_) if applying.unanswered < UNANSWERED_MAX => self.apply_soon(cx),
                _ => {}
            }
            self.sets.applying.insert(call, applying);
        }
    }

    fn end_applying(&mut self, cx: &mut Context, applying: &mut Applying) {
        let is_told = applying.refusal.is_some() || applying.applied.started == 0 || self.needs_nobody(cx);
        applying.step = Step::Over(if is_told { cx.now } else { cx.now + TELLING });
        if !is_told {
            cx.set_timer(TELLING, Wakeup::Call, Alarm::Sets(self.id));
        }
        if let Some(request) = applying.request.take() {
            let result = applying.refusal.take().map_or(Ok(applying.applied), Err);
            cx.reply(request, Reply::Applied(result));
        }
    }

    fn take_turn(&mut self, cx: &mut Context, call: u32, applying: &mut Applying) {
        match applying.step {
            _ if applying.unanswered >= UNANSWERED_MAX => {}
            Step::Claim if applying.unanswered == 0 => self.claim(cx, call, applying),
            Step::Claim => {}
            Step::End(end) => self.end_unlisted(cx, call, applying, end),
            Step::Start(_) if self.is_paused(cx) => {}
            Step::Start(next) => self.start_set(cx, call, applying, next),
            Step::Wait if std::mem::take(&mut applying.is_overtaken) => self.make_written_known(cx, call, applying),
            Step::Wait | Step::Over(_) => {}
        }
    }

    /// Makes sure that every settled member has the revision, and that it is still the one to apply.
    fn claim(&mut self, cx: &mut Context, call: u32, applying: &mut Applying) {
        if !self.follows_lists(cx) {
            // A node of the first release has joined since the call, and no revision is kept beside it.
            applying.step = Step::End(None);
            return;
        }
        let kept = self.children.record(&applying.mark).and_then(Record::revision);
        if let Some(refusal) = kept.and_then(|kept| applying.refusal_beside(kept)) {
            return applying.stop(refusal);
        }
        let is_kept = kept == Some(applying.set.revision());
        if is_kept && self.is_known(cx, &applying.mark) {
            applying.step = Step::End(None);
            return self.end_unlisted(cx, call, applying, None);
        }
        if !is_kept {
            self.keep_revision(cx, &applying.mark, applying.set.revision());
        }
        applying.unanswered += 1;
        let part = cx.parts.next(call);
        self.answer_when_known(cx, &applying.mark, (part, 0, Reply::Ready));
    }

    fn keep_revision(&mut self, cx: &mut Context, mark: &ChildKey, revision: Revision) {
        let displaced = self.children.record(mark).cloned();
        let kept = displaced.as_ref().and_then(Record::revision);
        if self.follows_lists(cx) && kept.is_none_or(|kept| kept.number < revision.number) {
            self.desired.write_lowest(&mut self.children, mark.clone(), Desired::revision(revision));
            self.desired_changed(cx, mark.clone(), displaced);
            self.publish_desired(cx, mark);
        }
    }

    fn end_unlisted(&mut self, cx: &mut Context, call: u32, applying: &mut Applying, end: Option<usize>) {
        let (row, next) = self.row(end, LOOKED_AT_MAX);
        let live = row.into_iter().filter(|(key, entry)| entry.live().is_some() && applying.set.lacks(key.id()));
        let unlisted: Vec<_> = live.map(|(key, _)| key.id().clone()).collect();
        applying.unanswered += unlisted.len();
        for id in unlisted {
            let part = cx.parts.next(call);
            self.terminate_child(cx, part, id, 0);
        }
        applying.step = next.map_or(Step::Start(0), |end| Step::End(Some(end)));
    }

    fn is_paused(&self, cx: &Context) -> bool {
        self.parcels.len() >= UNDELIVERED_MAX && cx.now < self.sets.paused_until
    }

    fn start_set(&mut self, cx: &mut Context, call: u32, applying: &mut Applying, mut next: usize) {
        let (mut new, mut updated) = (Vec::new(), 0);
        let mut keyed = applying.set.children().iter().skip(next).map(|spec| (ChildKey::new(spec.id().clone()), spec));
        let first: Vec<_> = keyed.by_ref().take(CHANGED_MAX).collect();
        self.expect_desired(first.iter().map(|(key, _)| key));
        for (key, spec) in first.into_iter().chain(keyed).take(LOOKED_AT_MAX) {
            if new.len() + updated == CHANGED_MAX {
                break;
            }
            next += 1;
            match self.children.live(&key).map(|held| spec.asks_for(&held.value.spec)) {
                None => new.push((key, spec)),
                Some(true) => {
                    self.add_names(cx, &key, spec);
                    applying.applied.unchanged += 1;
                }
                Some(false) => {
                    updated += 1;
                    let part = cx.parts.next(call);
                    self.update_child(cx, part, spec.clone(), 0);
                }
            }
        }
        applying.unanswered += updated;
        applying.step = if next < applying.set.children().len() { Step::Start(next) } else { Step::Wait };
        let (started, refusal) = self.start_together(cx, new);
        applying.applied.started += started;
        refusal.into_iter().for_each(|refusal| applying.note(Reply::Started(Err(refusal))));
        if self.parcels.len() >= UNDELIVERED_MAX {
            self.sets.paused_until = cx.now + DELIVERY_WAIT;
            cx.set_timer(DELIVERY_WAIT, Wakeup::Call, Alarm::Sets(self.id));
        }
    }

    /// Starts children that are not live; how many, and why no more. Those of one owner are written in a row: they then share a
    /// parcel, and one range of what others have seen.
    fn start_together(
        &mut self,
        cx: &mut Context,
        mut new: Vec<(ChildKey, &ChildSpec)>,
    ) -> (usize, Option<StartError>) {
        new.sort_by_cached_key(|(key, spec)| self.find_owner(key, spec.spec(), self.desired.next_dot()));
        let (mut written, mut refusal) = (Vec::with_capacity(new.len()), None);
        'all: for alike in new.chunk_by(|(_, one), (_, other)| one.is_like(other)) {
            let mut spec = Arc::new(alike[0].1.to_desired(self.encoding()));
            self.children.share(&mut spec);
            for (key, _) in alike {
                refusal = self.refusal_of_new(cx);
                if refusal.is_some() {
                    break 'all;
                }
                self.write_desired(cx, key, spec.clone());
                written.push(key.clone());
            }
        }
        let started = written.len();
        self.send_parcels(cx, written);
        (started, refusal)
    }

    /// Another revision waits until all members know what this one has written.
    fn make_written_known(&mut self, cx: &mut Context, call: u32, applying: &mut Applying) {
        let is_mine = |record: &Record<Desired>| record.dot.writer == self.me;
        let keys = applying.set.children().iter().map(|child| ChildKey::new(child.id().clone()));
        let written: Vec<_> = keys.filter(|key| self.children.live(key).is_some_and(is_mine)).collect();
        applying.unanswered += written.len();
        for key in written {
            let part = cx.parts.next(call);
            self.answer_when_known(cx, &key, (part, 0, Reply::Ready));
        }
    }

    /// Takes the answers to the calls on single children.
    pub(crate) fn take_answers(&mut self, cx: &mut Context) {
        let answers = cx.parts.take(|call| self.sets.applying.contains_key(&call));
        if answers.is_empty() {
            return;
        }
        for (call, reply) in answers {
            if let Some(applying) = self.sets.applying.get_mut(&call) {
                applying.unanswered -= 1;
                applying.note(reply);
            }
        }
        self.apply_soon(cx);
    }

    /// A record has lost to the one that is held now. If it kept a higher revision of a set, that one is written again.
    pub(super) fn note_beaten(&mut self, cx: &mut Context, key: &ChildKey, beaten: &Record<Desired>) {
        if let Some(kept) = self.children.record(key).and_then(Record::revision)
            && let Some(beaten) = beaten.revision().filter(|beaten| beaten.number > kept.number)
        {
            self.sets.beaten.push((key.clone(), beaten));
            self.apply_soon(cx);
        }
    }

    /// The record under this key has changed, and may keep the revision of a set that is applied here.
    pub(super) fn note_revision(&mut self, cx: &mut Context, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        let Some(kept) = self.children.record(key).and_then(Record::revision) else { return };
        displaced.into_iter().for_each(|beaten| self.note_beaten(cx, key, beaten));
        let mut is_any = false;
        for applying in self.sets.applying.values_mut().filter(|applying| applying.mark == *key) {
            if applying.step != Step::Claim
                && let Some(refusal) = applying.refusal_beside(kept)
            {
                applying.stop(refusal);
                applying.is_overtaken = true;
                is_any = true;
            }
        }
        if is_any {
            self.apply_soon(cx);
        }
    }

    /// Whether this node does not say yet that it has the revision of a set, since it is still applying another one, or has to write
    /// it again.
    pub(super) fn holds_back(&self, key: &ChildKey) -> bool {
        let is_ending = |applying: &Applying| applying.mark == *key && applying.step == Step::Wait;
        self.sets.beaten.iter().any(|(mark, _)| mark == key)
            || self.sets.applying.values().any(|applying| is_ending(applying) && applying.refusal.is_some())
    }
}

#[cfg(test)]
mod tests;
