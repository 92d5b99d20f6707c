//! Children that a call is waiting for start from the reserve of the budget, ahead of the queue.
//!
//! Without that, children whose `init` calls a sibling can hold every start slot while the sibling waits for one. The caller's node
//! reminds the child's node for as long as the call waits. A child has a *level*: 1 if any call waits for it, and one more than the
//! caller's if the call comes from an `init`. Higher levels may use more of the reserve, so a chain of calls always makes progress.
//!
//! May not: permit a start, or shorten a backoff. The child is asked for like any other.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Scope;
use super::children::{Phase, Slot};
use crate::proto::base::instance_set::Few;
use crate::proto::base::start_budget::{LEVELS, SLOW_START};
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{Ability, ChildKey};
use crate::proto::wire::ScopeMessage;
use crate::proto::{InstanceId, Rule, RunId, Time, Wakeup};

/// The delay before the first reminder: most children that are called while they start are up by then.
const REMINDER_PAUSE_MIN: Duration = Duration::from_millis(5);
/// Each pause is four times the one before, up to this.
const REMINDER_PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a reminder counts: the next two may be lost.
const WANTED_FOR: Duration = Duration::from_millis(3_500);
/// How many children that an `init` has called are remembered. Further ones are at level 1.
const DEPENDENCIES_MAX: usize = 65_536;

/// A level, and until when it applies.
#[derive(Clone, Copy, Debug)]
struct Level {
    level: u8,
    until: Time,
}

/// The next reminder about a child that callers on this node wait for.
#[derive(Clone, Copy, Debug)]
struct Reminder {
    due: Time,
    pause: Duration,
    /// The owner of the child when the reminders began.
    owner: Option<InstanceId>,
}

/// See the module. Empty unless calls wait.
#[derive(Debug, Default)]
pub(super) struct Demand {
    /// Children that an `init` on this node has called.
    dependencies: BTreeMap<ChildKey, Level>,
    reminders: BTreeMap<ChildKey, Reminder>,
    /// Children that callers on any node wait for, and since when.
    wanted: BTreeMap<ChildKey, (Level, Time)>,
    /// Those of them that need a slot, and some that no longer do: the highest level first, then the oldest.
    blocked: BTreeSet<(Reverse<u8>, Time, ChildKey)>,
    /// Children that hold a slot of the reserve.
    admitted: BTreeMap<ChildKey, Level>,
}

impl Demand {
    /// Whether a child holds a slot of the reserve.
    pub(super) fn is_admitted(&self, key: &ChildKey) -> bool {
        self.admitted.contains_key(key)
    }

    /// Whether a change in the state of a child on this node matters here.
    pub(super) fn follows(&self, key: &ChildKey) -> bool {
        self.wanted.contains_key(key) || self.is_admitted(key)
    }

    /// Drops what has expired.
    pub(super) fn forget_old(&mut self, now: Time) {
        self.dependencies.retain(|_, dependency| dependency.until > now);
        self.wanted.retain(|_, (wanted, _)| wanted.until > now);
        self.blocked.retain(|(_, _, key)| self.wanted.contains_key(key));
    }
}

impl Scope {
    /// The level of the children that the `init` of a run calls; `None` if the run is not of this scope.
    pub(crate) fn level_below(&self, run: RunId) -> Option<u8> {
        let admitted = self.demand.admitted.get(self.runs.get(run)?);
        Some((admitted.map_or(1, |admitted| admitted.level) + 1).min(LEVELS))
    }

    /// An `init` on this node calls a child. The child may run now, and be lost before it replies.
    pub(crate) fn note_dependency(&mut self, cx: &mut Context, key: &ChildKey, level: u8) {
        let known = self.demand.dependencies.get(key).filter(|known| known.until > cx.now).map(|known| known.level);
        if known.is_none() && self.demand.dependencies.len() >= DEPENDENCIES_MAX {
            cx.stats.refused_limit += 1;
            return;
        }
        let dependency = Level { level: level.max(known.unwrap_or(0)), until: cx.now + cx.config.start_timeout };
        self.demand.dependencies.insert(key.clone(), dependency);
        if known.is_none_or(|known| known < level) {
            self.begin_reminders(cx, key);
        }
    }

    /// The level at which this node wants a child; `None` if nobody waits for it. `wait_until_running` counts only in an `init`:
    /// elsewhere it is the usual end of a bulk start.
    fn level_of(&self, cx: &Context, key: &ChildKey) -> Option<u8> {
        let waiters = self.waiters.get(key)?;
        let is_called = || waiters.iter().any(|request| self.sought.contains_key(request));
        let dependency = self.demand.dependencies.get(key).filter(|dependency| dependency.until > cx.now);
        match dependency {
            Some(dependency) if !cx.rules.lacks(Rule::DependenciesGoFirst) => Some(dependency.level),
            _ => is_called().then_some(1),
        }
    }

    /// Somebody on this node may have begun to wait for a child.
    pub(super) fn begin_reminders(&mut self, cx: &mut Context, key: &ChildKey) {
        let is_soon = self.demand.reminders.get(key).is_some_and(|next| next.due <= cx.now + REMINDER_PAUSE_MIN);
        if !is_soon && self.level_of(cx, key).is_some() && !cx.rules.lacks(Rule::CalledChildrenStart) {
            self.remind_after(cx, key, REMINDER_PAUSE_MIN);
        }
    }

    fn remind_after(&mut self, cx: &mut Context, key: &ChildKey, pause: Duration) {
        self.demand.reminders.insert(key.clone(), Reminder { due: cx.now + pause, pause, owner: self.owner(key) });
        cx.set_timer(pause, Wakeup::Call, Alarm::Reminder(self.id, key.clone()));
    }

    /// Tells the owner of a child, and any node that holds it between two runs, that a call still waits.
    pub(crate) fn remind(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(reminder) = self.demand.reminders.get(key).copied().filter(|it| it.due <= cx.now) else { return };
        self.demand.reminders.remove(key);
        let Some(level) = self.level_of(cx, key) else { return };
        let holders = self.claims(key).filter(|(_, claim)| claim.is_live()).map(|(instance, _)| instance);
        let hosts: Few = holders.chain(self.owner(key)).collect();
        for host in hosts.iter() {
            let has_reserve = self.members.get(&host).is_some_and(|it| it.abilities.has(Ability::StartReserve));
            if host == self.me {
                self.take_wanted(cx, key, level);
            } else if let Some(to) = cx.membership.identity_of(host).filter(|_| has_reserve) {
                cx.send_scoped(to, self.id, ScopeMessage::Wanted(key.clone(), level));
            }
        }
        self.remind_after(cx, key, (reminder.pause * 4).min(REMINDER_PAUSE_MAX));
    }

    /// A call waits for a child. This node may not know yet that it is the owner.
    pub(super) fn take_wanted(&mut self, cx: &Context, key: &ChildKey, level: u8) {
        if self.children.live(key).is_none() {
            return;
        }
        let known = self.demand.wanted.get(key).filter(|(known, _)| known.until > cx.now);
        let (before, since) = known.map_or((1, cx.now), |(known, since)| (known.level, *since));
        let wanted = Level { level: level.clamp(before, LEVELS), until: cx.now + WANTED_FOR };
        self.demand.wanted.insert(key.clone(), (wanted, since));
        self.mark(key);
    }

    /// A child has changed: it may have another owner, need a slot, or be done with its slot.
    pub(super) fn follow_demand(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.demand.reminders.get(key).is_some_and(|reminder| reminder.owner != self.owner(key)) {
            self.begin_reminders(cx, key);
        }
        if !self.demand.follows(key) {
            return;
        }
        let is_asking = self.children.round(key).is_some_and(|round| round.slot == Slot::Reserved);
        let is_starting = self.children.run(key).is_some_and(|run| run.phase() == Phase::Starting);
        if !is_asking && !is_starting && self.demand.admitted.remove(key).is_some() {
            cx.budget.give_reserve_back();
        }
        if let Some((level, since)) = self.needs_reserve(cx.now, key) {
            self.demand.blocked.insert((Reverse(level), since, key.clone()));
        }
    }

    /// At which level and since when a child is wanted, if only the budget holds it up.
    fn needs_reserve(&self, now: Time, key: &ChildKey) -> Option<(u8, Time)> {
        let (wanted, since) = self.demand.wanted.get(key).filter(|(wanted, _)| wanted.until > now)?;
        let is_queued = self.children.round(key).is_some_and(|round| round.is_queued() || round.slot == Slot::Awaited);
        let is_held = self.children.run(key).is_some_and(|run| run.is_held && run.phase() == Phase::Backoff);
        ((is_queued || is_held) && !self.demand.is_admitted(key)).then_some((wanted.level, *since))
    }

    /// The level of the child that is next in line for the reserve, and since when it is wanted.
    pub(crate) fn next_for_reserve(&self) -> Option<(Reverse<u8>, Time)> {
        self.demand.blocked.first().map(|(level, since, _)| (*level, *since))
    }

    /// Gives that child a slot of the reserve, if it still needs one.
    pub(crate) fn admit_next(&mut self, cx: &mut Context) {
        let Some((_, _, key)) = self.demand.blocked.pop_first() else { return };
        let Some((level, _)) = self.needs_reserve(cx.now, &key) else { return };
        cx.budget.take_reserve();
        cx.stats.starts_from_reserve += 1;
        cx.set_timer(SLOW_START, Wakeup::Ask, Alarm::Reserve(self.id, key.clone()));
        self.demand.admitted.insert(key.clone(), Level { level, until: cx.now + SLOW_START });
        self.end_round(cx, &key);
        if let Some(round) = self.children.round_mut(&key) {
            (round.slot, round.is_set_back) = (Slot::Reserved, false);
            let number = round.number;
            self.ask_again(cx, &key, number);
        } else if let Some(run) = self.children.run_mut(&key) {
            run.is_held = false;
            self.launch_held(cx, &key);
        }
    }

    /// A start that takes long gives its slot of the reserve up, as it would any other.
    pub(crate) fn expire_reserve(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.demand.admitted.get(key).is_some_and(|admitted| admitted.until <= cx.now) {
            self.demand.admitted.remove(key);
            cx.budget.give_reserve_back();
        }
    }
}
