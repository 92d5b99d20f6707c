//! One move in a deployment: a node of a new version takes the place of an older one, so that its children move there, and no others.
//!
//! A *place* is the name under which placement counts a member: its own, until it takes that of another one. A newcomer that finds members
//! of another version waits for a place, as a reserve that owns only what nobody else can run. A member that is to leave asks one of
//! another version, the one that has waited longest. That one says whose place it has, and from the moment at which the older one drains, it owns what that one owned.
//!
//! What a member says is in the reserved label `haulout:place` of its record. All of this is off while a node of the first release is in the
//! scope, which knows members by their names only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Scope, ScopeMember};
use crate::logging::line;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::MemberRecord;
use crate::proto::placement::Candidate;
use crate::proto::wire::ScopeMessage;
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};

/// How long a newcomer waits for a place: most orchestrators stop an old process within seconds after the new one is ready.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How often it looks whether it still has a reason to wait.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a member whose place somebody else holds leaves it at that. Whoever takes the place of a member that leaves has it as soon as
/// that one begins to.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long a member that is to leave looks for a successor: some round trips, as several may ask the same one at once.
const SEEK_MAX: Duration = Duration::from_millis(250);
/// How long one that was asked has to answer before it is asked again.
const ASKED_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Succession {
    /// Members by the places that they have taken. Those that wait for one are filed under an empty name.
    takers: BTreeMap<Arc<str>, BTreeSet<InstanceId>>,
    /// Places of which somebody else may be the holder than before.
    dirty: BTreeSet<Arc<str>>,
    /// Until when this node waits for a place.
    waits_until: Option<Time>,
    /// Whether it has begun that wait again, because a node of another version came after it.
    has_waited_again: bool,
    /// Another member has the place of this node: when it will look for a free one.
    outplaced_until: Option<Time>,
    /// When this node, which is to leave, began to look for a successor, and whom it has asked when.
    sought: Option<(Time, Option<(InstanceId, Time)>)>,
}

/// What a member says about its place: nothing, that it waits for one (an empty name), or which one it has taken.
fn place_in(record: &MemberRecord) -> Option<Arc<str>> {
    record.place().map(Arc::from)
}

impl ScopeMember {
    /// Whether it holds a place, and since when, to tell who came first.
    fn holds_since(&self) -> Option<u64> {
        let record = &self.record;
        (record.settled && !record.draining && !record.left).then_some(record.joined)
    }

    /// Whether it has no place to give.
    fn waits_for_place(&self, cx: &Context) -> bool {
        self.record.place() == Some("") && !cx.rules.lacks(Rule::SuccessorsAreOfAnotherVersion)
    }

    /// The place under which it is counted, if places can be taken.
    fn place(&self) -> Arc<str> {
        place_in(&self.record).filter(|place| !place.is_empty()).unwrap_or_else(|| self.record.name.clone())
    }
}

impl Scope {
    /// Whether every member counts the others by their places.
    fn are_places_taken(&self) -> bool {
        self.abilities.knows_options()
    }

    /// How placement counts a member at first sight; [`find_places`](Self::find_places) corrects it.
    pub(super) fn candidate_of(&self, record: &MemberRecord) -> Candidate {
        let taken = place_in(record).filter(|place| !place.is_empty() && self.are_places_taken());
        Candidate::new(taken.unwrap_or_else(|| record.name.clone()), record.weight)
    }

    /// What a member says has changed, or it came or went.
    pub(super) fn note_place(&mut self, instance: InstanceId, old: Option<&MemberRecord>, new: Option<&MemberRecord>) {
        let succession = &mut self.succession;
        let [before, now] = [old, new].map(|record| record.and_then(place_in));
        if let Some(place) = &before
            && let Some(takers) = succession.takers.get_mut(place)
        {
            takers.remove(&instance);
            if takers.is_empty() {
                succession.takers.remove(place);
            }
        }
        if let Some(place) = &now {
            succession.takers.entry(place.clone()).or_default().insert(instance);
        }
        let name = [old, new].into_iter().flatten().next().map(|record| record.name.clone());
        let is_concerned = before.is_some() || now.is_some();
        succession.dirty.extend([before, now].into_iter().flatten());
        succession.dirty.extend(name.filter(|name| is_concerned || succession.takers.contains_key(name)));
    }

    /// The members of the scope can take places since now, or can't any more.
    pub(super) fn count_anew(&mut self) {
        let taken = self.succession.takers.keys().cloned();
        self.succession.dirty.extend(taken);
    }

    /// Members have changed: counts them by their places.
    pub(super) fn follow_places(&mut self, cx: &mut Context) {
        self.find_places();
        let is_reserve = self.members.get(&self.me).is_some_and(|me| me.is_reserve);
        if !is_reserve {
            self.succession.outplaced_until = None;
        } else if self.succession.waits_until.is_none() && self.succession.outplaced_until.is_none() {
            self.succession.outplaced_until = Some(cx.now + PATIENCE);
            cx.set_timer(PATIENCE, Wakeup::Settle, Alarm::Place(self.id));
        }
    }

    /// Finds who holds each place that has changed. Of two that say so the first one does, and the other one waits.
    fn find_places(&mut self) {
        let is_on = self.are_places_taken();
        while let Some(place) = self.succession.dirty.pop_first() {
            let takers = self.succession.takers.get(&place).into_iter().flatten();
            let has_own = |instance: &&InstanceId| {
                self.members.get(instance).is_some_and(|member| member.record.place().is_none())
            };
            let named = self.names.get(&place).into_iter().flatten().filter(has_own);
            let contenders: Vec<InstanceId> = takers.chain(named).copied().collect();
            let holds = |instance: &InstanceId| Some((self.members.get(instance)?.holds_since()?, *instance));
            let first = contenders.iter().filter_map(holds).min().map(|(_, first)| first);
            let counted = contenders.into_iter().map(|instance| {
                let is_later = holds(&instance).is_some() && first != Some(instance);
                (instance, is_on && (is_later || place.is_empty()))
            });
            for (instance, is_reserve) in counted.collect::<Vec<_>>() {
                self.count(instance, is_reserve);
            }
        }
    }

    fn count(&mut self, instance: InstanceId, is_reserve: bool) {
        let Some(record) = self.members.get(&instance).map(|member| member.record.clone()) else { return };
        let candidate = self.candidate_of(&record);
        let Some(member) = self.members.get_mut(&instance) else { return };
        if (member.is_reserve, &member.candidate) != (is_reserve, &candidate) {
            (member.is_reserve, member.candidate) = (is_reserve, candidate);
            self.member_changed(instance, true);
        }
    }

    /// Members of another version that have a place to give.
    fn has_older(&self) -> bool {
        let Some(me) = self.members.get(&self.me) else { return false };
        self.members.values().any(|member| {
            member.record.version != me.record.version && member.holds_since().is_some() && !member.is_reserve
        })
    }

    /// The place that this node takes if nobody gives it another one. Somebody may hold its own name; then it takes that one's, which is
    /// free. The same again if it is not.
    fn free_place(&self) -> Option<Arc<str>> {
        let name = self.name_of(self.me)?;
        let mut place = name.clone();
        // Each step leads to the name of another member.
        for _ in 0..self.members.len() {
            let takers = self.succession.takers.get(&place).into_iter().flatten();
            let holder = takers
                .filter(|instance| **instance != self.me)
                .find_map(|instance| self.members.get(instance).filter(|member| member.holds_since().is_some()));
            let Some(holder) = holder else { break };
            place = holder.record.name.clone();
        }
        (place != name).then_some(place)
    }

    /// This node settles: what it says of its place.
    pub(super) fn first_place(&mut self, cx: &mut Context) -> Option<Arc<str>> {
        if !self.are_places_taken() {
            return None;
        }
        if self.has_older() && !cx.rules.lacks(Rule::PlacesAreTaken) {
            self.succession.waits_until = Some(cx.now + WAIT_MAX);
            cx.set_timer(LOOK_INTERVAL, Wakeup::Settle, Alarm::Place(self.id));
            line!(SCOPE, [scope = self.name.clone()], info!(scope = &*scope, "waiting for the place of an older node"));
            return Some("".into());
        }
        self.free_place()
    }

    /// Looks whether this node still has a reason to wait for a place.
    pub(crate) fn look_at_place(&mut self, cx: &mut Context) {
        // A timer from the time of waiting, while the predecessor is about to drain.
        if self.succession.outplaced_until.is_some_and(|until| cx.now < until) {
            return;
        }
        if self.succession.waits_until.is_some() && !self.succession.has_waited_again && self.is_superseded() {
            (self.succession.waits_until, self.succession.has_waited_again) = (Some(cx.now + WAIT_MAX), true);
        }
        let is_reserve = self.members.get(&self.me).is_some_and(|me| me.is_reserve);
        let waits = self.succession.waits_until.is_some_and(|until| {
            cx.now < until && self.are_places_taken() && self.has_older() && !self.could_run_more()
        });
        self.succession.outplaced_until = None;
        if waits {
            cx.set_timer(LOOK_INTERVAL, Wakeup::Settle, Alarm::Place(self.id));
        } else if is_reserve || self.succession.waits_until.is_some() {
            self.take_place(cx, self.free_place());
            self.reconcile_dirty(cx);
        }
    }

    /// Whether a member of another version has settled after this node, as when its deployment is rolled back.
    fn is_superseded(&self) -> bool {
        let Some(me) = self.members.get(&self.me).map(|me| &me.record) else { return false };
        let is_later = |other: &ScopeMember| other.holds_since().is_some_and(|since| since > me.joined);
        self.members.values().any(|other| other.record.version != me.version && is_later(other))
    }

    /// Whether a child has no owner, and would have one if this node did not wait. Only those of groups can.
    fn could_run_more(&self) -> bool {
        let is_mine = |key| self.may_own(key, self.me);
        self.children.unplaced() > 0
            && self.children.iter().any(|(key, entry)| {
                entry.child.as_ref().is_some_and(|child| child.owner().is_none())
                    && entry.record.is_some()
                    && is_mine(key)
            })
    }

    fn take_place(&mut self, cx: &mut Context, place: Option<Arc<str>>) {
        self.succession.waits_until = None;
        self.change_member(cx, |record| {
            record.set_place(place.as_deref());
        });
    }

    /// A member that is to leave asks this node to take its place.
    pub(super) fn succeed(&mut self, cx: &mut Context, from: Identity) {
        // Nodes of 0.1.1 ask even if they only wait for a place themselves.
        let has_place = |member: &&ScopeMember| member.holds_since().is_some() && !member.waits_for_place(cx);
        let place = self.members.get(&from.instance).filter(has_place);
        if let Some(place) = place.map(ScopeMember::place)
            && self.succession.waits_until.is_some()
            && !cx.draining
        {
            line!(SCOPE, [place], info!(%place, "taking the place of a node that leaves"));
            self.take_place(cx, Some(place));
        }
    }

    /// Whether a member of another version has joined and is about to wait for a place: an orchestrator may stop the older one that soon.
    fn expects_newcomer(&self) -> bool {
        let version = self.members.get(&self.me).map(|me| &me.record.version);
        self.members.values().map(|member| &member.record).any(|other| {
            !other.settled && !other.draining && !other.left && version.is_some_and(|version| *version != other.version)
        })
    }

    /// The waiting member that is to take the place of this node.
    ///
    /// Members of this node's version are probably removed next, so they come last. Of several other versions, the one that was
    /// deployed last is meant to stay.
    fn next_successor(&self, cx: &Context) -> Option<InstanceId> {
        let mine = &self.members.get(&self.me)?.record.version;
        let waiting = self.succession.takers.get("").into_iter().flatten().filter(|instance| **instance != self.me);
        let waiting = waiting.filter_map(|instance| {
            let member = self.members.get(instance)?;
            Some((member.holds_since()?, *instance, &member.record.version))
        });
        let newest = waiting.clone().filter(|(.., version)| *version != mine).max().map(|(.., version)| version);
        let is_suited = |version| match newest {
            _ if cx.rules.lacks(Rule::SuccessorsAreOfAnotherVersion) => true,
            Some(newest) => version == newest,
            None => !self.expects_newcomer(),
        };
        waiting.filter(|(.., version)| is_suited(*version)).min().map(|(_, instance, _)| instance)
    }

    /// Whether this node, which is to leave, has to wait for a successor that takes its place; asks those that wait for one.
    pub(crate) fn seeks_successor(&mut self, cx: &mut Context) -> bool {
        let me = self.members.get(&self.me).filter(|me| self.are_places_taken() && !me.waits_for_place(cx));
        let Some(mine) = me.map(ScopeMember::place) else { return false };
        // The predecessor of this node may name the same place, while it drains.
        let stays = |instance: &InstanceId| {
            *instance != self.me && self.members.get(instance).is_some_and(|member| member.holds_since().is_some())
        };
        let has_successor = self.succession.takers.get(&mine).into_iter().flatten().any(stays);
        let (began, asked) = *self.succession.sought.get_or_insert((cx.now, None));
        if has_successor || cx.now.since(began) >= SEEK_MAX {
            return false;
        }
        let Some(next) = self.next_successor(cx) else { return self.expects_newcomer() };
        let is_answer_due = asked.is_some_and(|(to, at)| to == next && cx.now.since(at) < ASKED_AGAIN_AFTER);
        if !is_answer_due && let Some(to) = cx.membership.identity_of(next) {
            cx.send_scoped(to, self.id, ScopeMessage::Succeed);
            self.succession.sought = Some((began, Some((next, cx.now))));
        }
        true
    }
}
