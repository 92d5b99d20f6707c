//! Children that this node can't start go to others, and it takes over few before it has shown that it can start their kind.
//!
//! A host may lack what a kind needs, such as a way to the database. All that the others learn of it are claims
//! [`Declined`](ClaimState::Declined), from which every node computes the same owner. That this node leaves a child where it
//! runs needs no word at all: a runner stops only when it is asked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::Scope;
use super::children::{Local, Phase};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Owned, OwnedKey};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Epoch, Rule, Time};
use crate::spec::{Kind, Restart, Spec};

/// So many starts in a row have to fail. One may have met a broken connection, two a database that failed over.
pub(super) const FAILURES_MAX: u32 = 3;

/// So many running children of a kind are taken over before one of them is up here. They are what a host interrupts that can
/// start none, so they are few; more than one, since one may be ill itself.
const TRIED_MAX: usize = 3;

/// While no other member runs any child of the kind, so many are given away to see whether others can start them. All of them
/// would only wander: most likely what they need is gone for everybody.
const SCOUTS_MAX: usize = 3;

/// A kind that has run here must fail for so long before this node doubts itself. What all nodes need may be gone, and within
/// this time the children of the others fail too.
const PROVEN_PATIENCE: Duration = Duration::from_secs(30);

/// How long a node that can start no child of a kind refuses all of them, at first and at most, before it tries one.
const TRIAL_PAUSE_MIN: Duration = Duration::from_secs(5);
const TRIAL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// How long it counts whether other members run children of a kind. To find out may take a walk over all children.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Children that are remembered to have failed elsewhere too. More than these look like healthy ones.
const AILING_MAX: usize = 1_024;

/// How this node gets on with the kinds that it has tried.
#[derive(Debug, Default)]
pub(super) struct Declines {
    kinds: BTreeMap<Kind, Experience>,
    /// Whether some child is left where it runs that would belong here.
    leaves_any: bool,
    /// Whether others run more of a kind that this node can't start: what backs off here may have somewhere to go.
    is_outdone: bool,
}

/// How it gets on with one kind.
#[derive(Debug, Default)]
struct Experience {
    /// Whether a child has been up here, and this node has not doubted itself since.
    is_proven: bool,
    /// Failed starts in a row, of whichever children.
    failures: u32,
    /// Since when they fail.
    failing_since: Option<Time>,
    /// Running children that were taken over first, to see whether they start here.
    tried: Vec<ChildKey>,
    /// Whether others were left where they run because those are enough.
    has_left: bool,
    /// Children that were taken from members on which they had failed: what they do here tells nothing of this node.
    ailing: BTreeSet<ChildKey>,
    /// Children that this node declined because of failed starts.
    declined: BTreeSet<ChildKey>,
    /// Whether other members run any, as found at that time.
    seen: Option<(Time, bool)>,
    doubt: Option<Doubt>,
}

/// This node can start no child of a kind that others run.
#[derive(Debug)]
struct Doubt {
    error: Arc<str>,
    /// When it may try one again.
    next_trial: Time,
    pause: Duration,
}

/// What to do with a child that belongs here and does not run here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// Start it, as soon as all permit it.
    Take,
    /// Leave it where it runs.
    Leave,
    /// Let the next member in order start it.
    Decline,
}

impl Declines {
    /// Whether the changes of children that run elsewhere have to be looked at.
    pub(super) fn leaves_any(&self) -> bool {
        self.leaves_any
    }

    /// How many kinds this node can't start although others can.
    pub(super) fn doubted(&self) -> usize {
        self.kinds.values().filter(|experience| experience.doubt.is_some()).count()
    }

    /// Whether it matters here what others run.
    pub(super) fn fails_any(&self) -> bool {
        self.kinds.values().any(|experience| experience.failures >= FAILURES_MAX)
    }

    /// Another member runs a child of this kind.
    pub(super) fn note_running(&mut self, now: Time, kind: &Kind) {
        let Some(experience) = self.kinds.get_mut(kind).filter(|experience| experience.failures >= FAILURES_MAX) else {
            return;
        };
        let before = experience.seen.replace((now, true));
        if experience.doubt.is_some() {
            self.is_outdone |= before.is_none_or(|(at, _)| now.since(at) >= LOOK_INTERVAL);
        } else if !matches!(before, Some((_, true))) {
            // Others could not either until now. What they lacked may have come back for all, so only later failures count.
            experience.failures = 0;
        }
    }

    /// A child is gone, or was taken back.
    pub(super) fn forget(&mut self, key: &ChildKey) {
        for experience in self.kinds.values_mut() {
            experience.declined.remove(key);
        }
    }

    fn has_declined(&self, key: &ChildKey) -> bool {
        self.kinds.values().any(|experience| experience.declined.contains(key))
    }
}

impl Scope {
    /// What to do with a child that belongs here and does not run here.
    pub(super) fn course(&mut self, cx: &Context, key: &ChildKey, spec: &Spec, life: Dot) -> Course {
        let known = self.declines.kinds.get(&spec.kind);
        if known.is_some_and(|experience| experience.is_proven) {
            return Course::Take;
        }
        let runner = self.runs_elsewhere(key);
        if runner != Some(ClaimState::Running) && self.foreign_claims(key).nth(1).is_some() {
            // Two members start it. Of two that run it one would yield; these go on until their owner asks them.
            return Course::Take;
        }
        let course = match known.and_then(|experience| experience.doubt.as_ref()) {
            Some(doubt) => {
                let is_trial = spec.restart != Restart::Temporary && cx.now >= doubt.next_trial;
                match runner {
                    None | Some(ClaimState::Backoff) if is_trial => Course::Take,
                    None if self.has_heir_of(key, spec, life) => Course::Decline,
                    None => Course::Take,
                    Some(_) => Course::Leave,
                }
            }
            None => match runner {
                None => Course::Take,
                Some(ClaimState::Backoff) => self.take_ailing(key, &spec.kind),
                Some(_) if cx.rules.lacks(Rule::FewAreTried) => Course::Take,
                Some(ClaimState::Running) => self.take_to_try(key, &spec.kind),
                Some(_) => Course::Leave,
            },
        };
        if course == Course::Leave {
            self.declines.leaves_any = true;
            self.declines.kinds.entry(spec.kind.clone()).or_default();
        }
        if course == Course::Take
            && let Some(doubt) =
                self.declines.kinds.get_mut(&spec.kind).and_then(|experience| experience.doubt.as_mut())
            && cx.now >= doubt.next_trial
        {
            doubt.next_trial = cx.now + doubt.pause;
            doubt.pause = (doubt.pause * 2).min(TRIAL_PAUSE_MAX);
        }
        course
    }

    /// A child that waits elsewhere for its next start loses nothing by a move.
    fn take_ailing(&mut self, key: &ChildKey, kind: &Kind) -> Course {
        let ailing = &mut self.declines.kinds.entry(kind.clone()).or_default().ailing;
        if ailing.len() < AILING_MAX {
            ailing.insert(key.clone());
        }
        Course::Take
    }

    /// A running child is taken over only if it is one of the first few.
    fn take_to_try(&mut self, key: &ChildKey, kind: &Kind) -> Course {
        let has_room = self.has_room_to_try(kind);
        let experience = self.declines.kinds.entry(kind.clone()).or_default();
        if !has_room {
            experience.has_left = true;
            return Course::Leave;
        }
        experience.tried.push(key.clone());
        Course::Take
    }

    /// What the member says that has a child now; `None` if it has to start anyway, because nobody has it or that member stops it.
    fn runs_elsewhere(&self, key: &ChildKey) -> Option<ClaimState> {
        let goes = |instance| self.members.get(&instance).is_some_and(|it| it.record.draining || it.record.left);
        let stays = self
            .foreign_claims(key)
            .filter(|(instance, claim)| claim.state != ClaimState::Stopping && !goes(*instance));
        let states = stays.map(|(_, claim)| claim.state);
        states.min_by_key(|state| *state != ClaimState::Running)
    }

    fn has_room_to_try(&mut self, kind: &Kind) -> bool {
        let Some(experience) = self.declines.kinds.get_mut(kind) else { return true };
        let (children, readings, early) = (&self.children, &self.readings, &self.early);
        let is_under_way = |key: &ChildKey| readings.contains(key) || early.contains(key);
        experience.tried.retain(|key| !matches!(children.local(key), Local::Idle(_)) || is_under_way(key));
        experience.tried.len() < TRIED_MAX
    }

    /// A child of this kind is up here: this node can start them, so it takes back what it declined, and what it has left to
    /// others.
    pub(super) fn note_up(&mut self, cx: &mut Context, kind: &Kind) {
        if let Some(experience) = self.declines.kinds.get_mut(kind)
            && experience.is_proven
        {
            (experience.failures, experience.failing_since) = (0, None);
            return;
        }
        let experience = Experience { is_proven: true, ..Experience::default() };
        let before = self.declines.kinds.insert(kind.clone(), experience).unwrap_or_default();
        if before.doubt.is_some() {
            line!(
                SCOPE,
                [kind = kind.clone()],
                info!(%kind, "children of this kind start here again, so this node takes its share")
            );
        }
        for key in before.declined {
            self.take_back(cx, &key);
        }
        if self.declines.leaves_any {
            self.declines.leaves_any = self.declines.kinds.values().any(|experience| !experience.is_proven);
            self.mark_left(kind);
        }
    }

    /// Looks again at the children of a kind that belong here and run elsewhere.
    fn mark_left(&mut self, kind: &Kind) {
        let me = self.me;
        let left = self.children.iter().filter(|(_, entry)| {
            let is_left = |child: &super::Child| child.owner() == Some(me) && matches!(child.local(), Local::Idle(_));
            entry.child.as_ref().is_some_and(is_left)
                && entry.record.as_ref().is_some_and(|record| record.value.spec.kind == *kind)
        });
        self.dirty.extend(left.map(|(key, _)| key.clone()));
    }

    /// Those that were tried may have been terminated before they could show anything: then others have their turn.
    pub(super) fn try_more(&mut self) {
        if !self.declines.leaves_any {
            return;
        }
        let is_open = |experience: &Experience| !experience.is_proven && experience.doubt.is_none();
        let open = self.declines.kinds.iter().filter(|(_, experience)| is_open(experience));
        for kind in open.map(|(kind, _)| kind.clone()).collect::<Vec<_>>() {
            if self.has_room_to_try(&kind)
                && let Some(experience) = self.declines.kinds.get_mut(&kind)
                && std::mem::take(&mut experience.has_left)
            {
                self.mark_left(&kind);
            }
        }
    }

    /// The start of a child failed here; whether it goes to another member.
    pub(super) fn declines_failed(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        let Some(run) = self.children.run_mut(key) else { return false };
        let (spec, life, restarts) = (run.spec.clone(), run.life, run.restarts);
        let troubles = run.troubles();
        troubles.failed_starts = troubles.failed_starts.saturating_add(1);
        // Each run here began with one start or restart: more failures than restarts, and it has never been up.
        let (failures, was_up) = (troubles.failed_starts, troubles.failed_starts <= restarts);
        let experience = self.declines.kinds.entry(spec.kind.clone()).or_default();
        if !experience.ailing.contains(key) {
            experience.failures = experience.failures.saturating_add(1);
            experience.failing_since.get_or_insert(cx.now);
        }
        if cx.rules.lacks(Rule::FailingIsDeclined) || spec.restart == Restart::Temporary {
            return false;
        }
        self.doubt_if_outdone(cx, &spec.kind, Some(key));
        if self.children.run(key).is_none() {
            return true;
        }
        let is_given_up = failures >= FAILURES_MAX && !was_up && !self.is_own_trouble(cx, key, life);
        let is_declined = is_given_up && self.may_scout(cx, &spec.kind) && self.has_heir_of(key, &spec, life);
        if is_declined {
            self.decline_run(cx, key);
        }
        is_declined
    }

    /// Whether a child has failed on another member too. What a node declines without having tried it three times says more
    /// about that node.
    fn is_own_trouble(&self, cx: &Context, key: &ChildKey, life: Dot) -> bool {
        let has_failed =
            |claim: &Claim| claim.state == ClaimState::Declined && claim.life == life && claim.restarts > 0;
        !cx.rules.lacks(Rule::TroubleStays)
            && self.claims(key).any(|(instance, claim)| instance != self.me && has_failed(claim))
    }

    fn may_scout(&mut self, cx: &Context, kind: &Kind) -> bool {
        let scouts = self.declines.kinds.get(kind).map_or(0, |experience| experience.declined.len());
        scouts < SCOUTS_MAX || self.others_run(cx.now, kind)
    }

    /// Whether another member runs a child of this kind.
    fn others_run(&mut self, now: Time, kind: &Kind) -> bool {
        let Some(experience) = self.declines.kinds.get_mut(kind) else { return false };
        if let Some((at, others_run)) = experience.seen
            && now.since(at) < LOOK_INTERVAL
        {
            return others_run;
        }
        let others_run = self.runs_any(kind, false);
        if let Some(experience) = self.declines.kinds.get_mut(kind) {
            experience.seen = Some((now, others_run));
        }
        others_run
    }

    /// Whether this node or another one says that it runs a child of this kind.
    fn runs_any(&self, kind: &Kind, here: bool) -> bool {
        self.children.iter().any(|(_, entry)| {
            entry.record.as_ref().is_some_and(|record| record.value.spec.kind == *kind)
                && entry.claims().any(|(instance, record)| {
                    let is_running = record.value.claim().is_some_and(|claim| claim.state == ClaimState::Running);
                    is_running && (instance == self.me) == here
                })
        })
    }

    /// Gives others what backs off here because nobody could take it before.
    pub(super) fn follow_others(&mut self, cx: &mut Context) {
        if !std::mem::take(&mut self.declines.is_outdone) || cx.rules.lacks(Rule::FailingIsDeclined) {
            return;
        }
        let failing = self.declines.kinds.iter().filter(|(_, experience)| experience.doubt.is_some());
        for kind in failing.map(|(kind, _)| kind.clone()).collect::<Vec<_>>() {
            self.doubt_if_outdone(cx, &kind, None);
        }
    }

    /// If starts of a kind fail here and others run some, the fault is with this node: it gives back what it can't start, which
    /// is what backs off and the child whose start has just failed.
    fn doubt_if_outdone(&mut self, cx: &mut Context, kind: &Kind, failed: Option<&ChildKey>) {
        let is_doubted = self.declines.kinds.get(kind).is_some_and(|experience| experience.doubt.is_some());
        if !is_doubted && !self.is_outdone(cx, kind) {
            return;
        }
        let mut failing: Vec<ChildKey> = failed.cloned().into_iter().collect();
        // What backs off although this node doubts itself had nowhere to go. That changes with the others, not with each failure.
        if !is_doubted || failed.is_none() {
            let unstable = self.children.unstable();
            failing.extend(
                unstable
                    .into_iter()
                    .filter(|key| self.children.run(key).is_some_and(|run| run.spec.kind == *kind && run.is_failing())),
            );
        }
        if !is_doubted {
            self.begin_doubt(cx, kind, &failing);
        }
        for key in failing {
            let Some((spec, life)) = self.children.run(&key).map(|run| (run.spec.clone(), run.life)) else { continue };
            if spec.restart != Restart::Temporary && self.has_heir_of(&key, &spec, life) {
                self.decline_run(cx, &key);
            }
        }
    }

    /// Whether starts of a kind fail here, none of it runs here, and another member runs some.
    fn is_outdone(&mut self, cx: &Context, kind: &Kind) -> bool {
        let Some(experience) = self.declines.kinds.get(kind) else { return false };
        let lasted = experience.failing_since.map_or(Duration::ZERO, |since| cx.now.since(since));
        let is_proven = experience.is_proven;
        if experience.failures < FAILURES_MAX || is_proven && lasted < PROVEN_PATIENCE || !self.others_run(cx.now, kind)
        {
            return false;
        }
        let runs_some = is_proven && self.runs_any(kind, true);
        if runs_some && let Some(experience) = self.declines.kinds.get_mut(kind) {
            // The next look takes a walk over all children again.
            experience.failing_since = Some(cx.now);
        }
        !runs_some
    }

    fn is_of_kind(&self, key: &ChildKey, kind: &Kind) -> bool {
        self.children.record(key).is_some_and(|record| record.value.spec.kind == *kind)
    }

    fn begin_doubt(&mut self, cx: &mut Context, kind: &Kind, failing: &[ChildKey]) {
        let errors = failing.iter().filter_map(|key| self.children.run(key)?.last_error().cloned());
        let error = errors.last().unwrap_or_else(|| Arc::from("its starts fail"));
        let Some(experience) = self.declines.kinds.get_mut(kind) else { return };
        line!(
            SCOPE,
            [scope = self.name.clone(), kind = kind.clone(), error = error.clone()],
            warn!(
                scope = &*scope, %kind, %error,
                "this node can start no child of a kind that others run, so they run them; give it what they need"
            )
        );
        (experience.is_proven, experience.tried) = (false, Vec::new());
        experience.ailing.clear();
        experience.doubt = Some(Doubt { error, next_trial: cx.now + TRIAL_PAUSE_MIN, pause: TRIAL_PAUSE_MIN * 2 });
        // What has not been asked for where it runs stays there.
        for key in self.children.waiting() {
            if self.is_of_kind(&key, kind) {
                self.stop_waiting(cx, &key);
                self.mark(&key);
            }
        }
    }

    /// Gives a child up whose starts fail here: the next member in order becomes its owner.
    fn decline_run(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(run) = self.children.run(key) else { return };
        let kind = run.spec.kind.clone();
        let error = run.last_error().cloned().unwrap_or_else(|| Arc::from("ended before it had started"));
        cx.stats.failing_declined += 1;
        self.declines.kinds.entry(kind).or_default().declined.insert(key.clone());
        self.give_up(cx, key, error);
    }

    /// Declines a child that this node would have to start, and most likely can't.
    pub(super) fn decline_untried(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.children.record(key).cloned() else { return };
        let Some(experience) = self.declines.kinds.get_mut(&record.value.spec.kind) else { return };
        let error = experience.doubt.as_ref().map(|doubt| Arc::new(doubt.error.to_string()));
        experience.declined.insert(key.clone());
        self.decline_unheld(cx, key, error);
        cx.stats.failing_declined += 1;
    }

    /// A child could not be prepared here. It is taken back as soon as one of its kind is up.
    pub(super) fn note_unprepared(&mut self, key: &ChildKey) {
        let Some(record) = self.children.record(key) else { return };
        let kind = record.value.spec.kind.clone();
        self.declines.kinds.entry(kind).or_default().declined.insert(key.clone());
    }

    /// Declines a child that this node has never had.
    pub(super) fn decline_unheld(&mut self, cx: &mut Context, key: &ChildKey, error: Option<Arc<String>>) {
        let Some(record) = self.children.record(key).cloned() else { return };
        let (life, epoch) = (record.dot, Epoch { birth: record.birth, run: record.value.run });
        if epoch.run == 0 {
            // Others learn of a new child when its owner asks them, and nobody has.
            let put = ScopeMessage::Put(key.clone(), record);
            cx.publish(self.id, put);
        }
        let state = ClaimState::Declined;
        let claim = Claim { state, life, epoch, since_ms: cx.wall_ms(), restarts: 0, last_error: error };
        let owned = OwnedKey::claim(key, self.me);
        let record = self.owned.write(&mut self.children, owned.clone(), Owned::Claim(claim)).clone();
        self.publish_owned(cx, owned, record);
        self.leave_to_next(cx, key);
    }

    /// This node has declined a child: the next member in order is its owner, and is told first where not everybody is.
    pub(super) fn leave_to_next(&mut self, cx: &mut Context, key: &ChildKey) {
        let owned = OwnedKey::claim(key, self.me);
        self.declined.insert(owned.clone());
        self.place(key);
        self.place_groups();
        self.mark(key);
        let heir = self.owner(key).and_then(|owner| cx.membership.identity_of(owner)).filter(|_| !cx.is_small());
        if let (Some(heir), Some(claim), Some(record)) = (heir, self.children.owned(&owned), self.children.record(key))
        {
            cx.send_scoped(heir, self.id, ScopeMessage::Put(key.clone(), record.clone()));
            cx.send_scoped(heir, self.id, ScopeMessage::PutOwned(owned, claim.clone()));
        }
    }

    /// Nobody is left who has not declined a child. If this node did because of failed starts, it takes that back: the child is to
    /// be tried for ever somewhere. Not while it runs: it could not be prepared here, and would fail again and again.
    pub(super) fn take_back_the_last(&mut self, cx: &mut Context, key: &ChildKey) {
        let has_declined = self.declines.has_declined(key) && self.up_elsewhere(key).is_none();
        if has_declined && !cx.rules.lacks(Rule::LastTakesBack) {
            self.declines.forget(key);
            self.take_back(cx, key);
        }
    }

    /// This node may own a child again that it declined.
    fn take_back(&mut self, cx: &mut Context, key: &ChildKey) {
        let owned = OwnedKey::claim(key, self.me);
        if self.declined.remove(&owned) {
            self.release_claim(cx, key);
            self.place(key);
        }
    }

    /// Whether a child that runs elsewhere may stay there, although it belongs here.
    pub(super) fn may_leave(&self, spec: &Spec) -> bool {
        let is_proven = self.declines.kinds.get(&spec.kind).is_some_and(|experience| experience.is_proven);
        spec.restart == Restart::Temporary || !is_proven
    }

    /// Whether this node waits to start a child that another one runs, and would most likely fail again.
    pub(super) fn yields_to_runner(&self, key: &ChildKey) -> bool {
        let Some(run) = self.children.run(key) else { return false };
        let is_proven = self.declines.kinds.get(&run.spec.kind).is_some_and(|experience| experience.is_proven);
        run.phase() == Phase::Backoff && !is_proven
    }
}

#[cfg(test)]
mod tests;
