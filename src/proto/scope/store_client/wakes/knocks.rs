//! The open knocks of a node. Each group of receivers has a limit of its own, so one that does not answer holds up no other (A11, A14).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::error::CallError;
use crate::logging::{Escaped, line};
use crate::proto::base::log_throttle::LogThrottle;
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::WakeGroup;
use crate::proto::{Output, Rule, Time};
use crate::spec::Spec;

/// The most open knocks of a group. Repeats get fewer, because their receivers have failed before and cost a start each time.
const KNOCKS_MAX: usize = 512;
const REPEATS_MAX: usize = 64;
/// The most claimed children of a group that wait for their knock. One claim brings fewer, and the next ones pass over the group.
const WAITING_MAX: usize = 1_024;
/// The most groups. Further kinds share one.
const GROUPS_MAX: usize = 256;
/// Enough for a start or a move. A child that can't start takes one of the open knocks for this long.
const KNOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// A knock that fails at once keeps its place for this long, or a backlog for a missing kind would keep the node busy.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// A failed knock is logged from this claim on, 15 s after the first. A failover takes less.
const CLAIMS_REPORTED: u32 = 5;

/// A reason to knock.
#[derive(Debug)]
pub(super) struct Knock {
    pub(super) start: Option<Arc<Spec>>,
    /// How often the child was claimed since it last handled its messages.
    pub(super) claims: u32,
}

#[derive(Debug)]
struct Open {
    knock: Knock,
    group: WakeGroup,
    sent: Time,
    /// Whether another message has become due, which the fetch for this knock may miss.
    is_repeated: bool,
}

#[derive(Debug, Default)]
struct Group {
    /// Its open knocks, and the failed ones that keep their place.
    taken: usize,
    waiting: VecDeque<(ChildKey, Knock)>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Knocks {
    open: OrdMap<ChildKey, Open>,
    groups: OrdMap<WakeGroup, Group>,
    /// Until when each failed knock keeps its place.
    failed: VecDeque<(Time, WakeGroup)>,
    /// Whether claims can pass over a group. If not, all knocks are in one.
    pub(super) has_groups: bool,
    warnings: LogThrottle<ChildKey>,
}

fn limit(group: &WakeGroup) -> usize {
    if group.is_repeat { REPEATS_MAX } else { KNOCKS_MAX }
}

impl Knocks {
    pub(super) fn new(warnings: LogThrottle<ChildKey>) -> Self {
        Knocks { open: OrdMap::new(), groups: OrdMap::new(), failed: VecDeque::new(), has_groups: true, warnings }
    }

    /// Returns the group that counts a knock for this one.
    pub(super) fn counted_in(&self, group: WakeGroup) -> WakeGroup {
        let fits = self.groups.len() < GROUPS_MAX || self.groups.contains_key(&group);
        if self.has_groups && fits { group } else { WakeGroup::default() }
    }

    /// Returns how many more knocks a group may open.
    pub(super) fn room(&self, cx: &Context, group: &WakeGroup) -> usize {
        let taken = self.groups.get(group).filter(|_| !cx.lacks(Rule::KnocksAreBounded)).map_or(0, |it| it.taken);
        limit(group).saturating_sub(taken)
    }

    /// Whether a group has enough room to be worth a claim.
    pub(super) fn wants_more(&self, cx: &Context, group: &WakeGroup) -> bool {
        self.room(cx, group) >= limit(group) / 8
    }

    /// Knocks, or notes that an open knock has to be repeated. Returns the knock if its group has no room.
    pub(super) fn try_knock(
        &mut self,
        cx: &mut Context,
        table: &Table,
        (key, group): (&ChildKey, &WakeGroup),
        knock: Knock,
    ) -> Result<(), Knock> {
        if let Some(Open { knock: open, is_repeated, .. }) = self.open.get_mut(key) {
            *open = Knock { start: knock.start.or(open.start.take()), claims: knock.claims.max(open.claims) };
            *is_repeated = true;
        } else if self.room(cx, group) == 0 {
            return Err(knock);
        } else {
            let (id, start) = (key.id().clone(), knock.start.clone());
            cx.output(Output::Knock { scope: table.scope(), id, start, timeout: KNOCK_TIMEOUT });
            self.groups.entry(group.clone()).or_default().taken += 1;
            self.open.insert(key.clone(), Open { knock, group: group.clone(), sent: cx.now(), is_repeated: false });
        }
        Ok(())
    }

    /// Keeps a knock until its group has room. If too many wait, a later claim brings it again.
    pub(super) fn queue(&mut self, key: ChildKey, group: &WakeGroup, knock: Knock) {
        if let Some(group) = self.groups.get_mut(group).filter(|group| group.waiting.len() < WAITING_MAX) {
            group.waiting.push_back((key, knock));
        }
    }

    /// Handles the result of a knock. A later claim repeats one that has failed.
    pub(super) fn end(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, result: Result<(), CallError>) {
        let Some(Open { knock, group, sent, is_repeated }) = self.open.remove(key) else { return };
        let Err(error) = result else {
            let again = is_repeated.then(|| (key.clone(), knock));
            self.groups.get_mut(&group).into_iter().zip(again).for_each(|(it, again)| it.waiting.push_front(again));
            return self.release(cx, table, &group);
        };
        cx.count().knocks_failed += 1;
        if knock.claims >= CLAIMS_REPORTED && self.warnings.note(cx.now(), key.clone()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), child = key.id().clone(), error],
                warn!(scope = &*scope, child = %Escaped(&child), error = %Escaped(&error), "durable messages wait for a child that can't be reached; see the error")
            );
        }
        match self.has_groups && cx.now().since(sent) < FAILURE_PAUSE {
            true => self.failed.push_back((cx.now() + FAILURE_PAUSE, group)),
            false => self.release(cx, table, &group),
        }
    }

    /// Returns when [`expire`](Self::expire) is due.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.failed.front().map(|(until, _)| *until)
    }

    /// Frees the places of failed knocks.
    pub(super) fn expire(&mut self, cx: &mut Context, table: &Table) {
        while self.deadline().is_some_and(|until| until <= cx.now())
            && let Some((_, group)) = self.failed.pop_front()
        {
            self.release(cx, table, &group);
        }
    }

    /// Frees a place in a group, for the knock that has waited longest.
    fn release(&mut self, cx: &mut Context, table: &Table, group: &WakeGroup) {
        self.groups.get_mut(group).into_iter().for_each(|it| it.taken -= 1);
        while self.room(cx, group) > 0
            && let Some((key, knock)) = self.groups.get_mut(group).and_then(|it| it.waiting.pop_front())
        {
            _ = self.try_knock(cx, table, (&key, group), knock);
        }
        if self.groups.get(group).is_some_and(|it| it.taken == 0) {
            self.groups.remove(group);
        }
    }
}
