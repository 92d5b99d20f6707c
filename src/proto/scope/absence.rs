//! Nodes that are gone and may come back under their names, and the children that wait for them.
//!
//! The next owner of such a child asks for it as for any other, and is given what its last run has left. Only when all have permitted the
//! start it keeps the child back, and permits the start to whoever owns the child then: mostly the node that came back. So nothing that is
//! started depends on what is remembered here.
//!
//! Every member remembers by itself who is gone, and a newcomer is told by the one from which it has the state of the scope. Such a child
//! belongs to nodes by their names, whichever places they have taken: a name comes back, and a place may have gone to another node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::children::Local;
use super::lists::has_run;
use super::{Scope, ScopeMember};
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Desired, MemberRecord, Record};
use crate::proto::placement::{self, Candidate};
use crate::proto::wire::ScopeMessage;
use crate::proto::{Dot, Identity, InstanceId, Rule, Rules, Time, Wakeup};
use crate::spec::{NODE_WAIT_MAX, Spec};

/// So many nodes are remembered, those that went last. Whoever waits for another one starts at once.
const ABSENT_MAX: usize = 256;

/// A member that had settled, and is gone.
#[derive(Debug)]
struct Absent {
    record: Arc<MemberRecord>,
    home: Candidate,
    /// When this was noted here, and how long it had been gone then: other clocks may have begun earlier.
    noted: Time,
    before: Duration,
}

impl Absent {
    fn new(record: Arc<MemberRecord>, noted: Time, before: Duration) -> Self {
        Absent { home: home(&record), record, noted, before }
    }

    /// For how long it has been gone.
    fn lasts(&self, now: Time) -> Duration {
        now.since(self.noted) + self.before
    }
}

/// How placement counts a member for children that wait for their node: by its name.
pub(super) fn home(record: &MemberRecord) -> Candidate {
    Candidate::new(record.name.clone(), record.weight)
}

/// A child that this node keeps back.
#[derive(Clone, Copy, Debug)]
struct Kept {
    since: Time,
    until: Time,
}

/// See the module. Empty unless a child has the option.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// Every child that would wait.
    children: BTreeSet<ChildKey>,
    /// Who is gone, by name.
    nodes: BTreeMap<Arc<str>, Absent>,
    /// Children that belong here and wait.
    kept: BTreeMap<ChildKey, Kept>,
    /// Children that belong here, have waited long enough, and do not run yet.
    due: BTreeSet<ChildKey>,
    /// When this node looks at them next.
    next_look: Option<Time>,
    rules: Rules,
}

impl Absences {
    pub(super) fn new(rules: Rules) -> Self {
        Absences { rules, ..Absences::default() }
    }

    /// How many children this node keeps back.
    pub(super) fn kept_len(&self) -> usize {
        self.kept.len()
    }

    /// Whether this node keeps a child back.
    pub(super) fn keeps(&self, key: &ChildKey) -> bool {
        !self.kept.is_empty() && self.kept.contains_key(key)
    }

    fn note(&mut self, now: Time, absent: Absent) {
        self.nodes.retain(|_, other| other.lasts(now) < NODE_WAIT_MAX);
        self.nodes.insert(absent.record.name.clone(), absent);
        if self.nodes.len() > ABSENT_MAX {
            let first = self.nodes.iter().max_by_key(|(_, absent)| absent.lasts(now)).map(|(name, _)| name.clone());
            first.into_iter().for_each(|name| drop(self.nodes.remove(&name)));
        }
    }
}

impl Scope {
    /// The record of a child has changed.
    pub(super) fn follow_node_wait(&mut self, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        let waits = |record: &Record<Desired>| record.value.spec.node_wait().is_some();
        if self.children.record(key).is_some_and(waits) {
            self.absences.children.insert(key.clone());
        } else if displaced.is_some_and(waits) {
            self.absences.children.remove(key);
        }
    }

    /// The owner of a child that waits for its node: by the names of all members that may own anything.
    pub(super) fn find_home(&self, key: &ChildKey, spec: &Spec, life: Dot) -> Option<InstanceId> {
        let decliners = self.decliners(key, life);
        let all = self.members.iter().filter(|(_, member)| member.is_candidate());
        placement::owner_among(key.hash(), all.map(|(instance, member)| (&member.home, *instance)), |instance| {
            let is_eligible = self.members.get(&instance).is_some_and(|member| member.is_eligible(spec));
            is_eligible && !decliners.contains(instance)
        })
    }

    /// Members have changed: which of these children may have another owner.
    pub(super) fn unsure_homes(&self, changed: &BTreeSet<InstanceId>) -> Vec<ChildKey> {
        let present = changed.iter().filter_map(|instance| self.members.get(instance));
        let challengers: Vec<&Candidate> = present.filter(|it| it.is_candidate()).map(|it| &it.home).collect();
        let is_unsure = |key: &&ChildKey| {
            let owner = self.owner(key).filter(|owner| !changed.contains(owner));
            let owner = owner.and_then(|owner| self.members.get(&owner));
            let beats =
                |owner: &ScopeMember| challengers.iter().any(|it| placement::beats(key.hash(), it, &owner.home));
            owner.is_none_or(beats)
        };
        self.absences.children.iter().filter(is_unsure).cloned().collect()
    }

    /// A member is gone.
    pub(super) fn note_absence(&mut self, cx: &Context, member: ScopeMember) {
        if member.record.settled && !member.is_shadowed && !self.absences.children.is_empty() {
            self.absences.note(cx.now, Absent::new(member.record, cx.now, Duration::ZERO));
        }
    }

    /// Members have changed: children may have to wait no longer, or longer.
    pub(super) fn mark_kept(&mut self) {
        self.dirty.extend(self.absences.kept.keys().cloned());
    }

    /// For which node a child waits, and until when, if its last run was on this one.
    pub(super) fn awaited<'a>(
        &'a self,
        now: Time,
        key: &ChildKey,
        last: Option<InstanceId>,
    ) -> Option<(Arc<str>, Time)> {
        if self.absences.children.is_empty() || self.absences.rules.lacks(Rule::NodesAreAwaited) {
            return None;
        }
        let record = self.children.live(key).filter(|record| has_run(record) && !self.absences.due.contains(key))?;
        let spec = &record.value.spec;
        let wait = spec.node_wait()?;
        let owner = self.members.get(&self.owner(key)?)?;
        let is_first = |record: &MemberRecord, home: &Candidate| {
            record.abilities().knows_options_of(spec)
                && record.kinds.binary_search(&spec.kind).is_ok()
                && spec.selects(&record.labels)
                && placement::beats(key.hash(), home, &owner.home)
        };
        let gone = |absent: &'a Absent| {
            let until = Some(absent.noted + wait.saturating_sub(absent.before)).filter(|until| *until > now)?;
            let is_awaited = !self.is_back(&absent.record.name) && is_first(&absent.record, &absent.home);
            is_awaited.then_some((&absent.home, until))
        };
        // Whoever takes longer to leave than the child waits is not waited for.
        let since = self.absences.kept.get(key).map_or(now, |kept| kept.since);
        let leaving = |member: &'a ScopeMember| {
            let leaves = member.record.settled && (member.record.draining || member.record.left);
            let until = Some(since + wait).filter(|until| leaves && *until > now)?;
            is_first(&member.record, &member.home).then_some((&member.home, until))
        };
        let (home, until) = match last {
            Some(last) => match self.members.get(&last) {
                Some(member) => leaving(member),
                None => self.absences.nodes.get(&self.shown_name(last)).and_then(gone),
            },
            // This node came later. Where the child ran is where it belonged, as far as can be told.
            None => {
                let all =
                    self.absences.nodes.values().filter_map(gone).chain(self.members.values().filter_map(leaving));
                placement::owner(key.hash(), all.map(|awaited| (awaited.0, awaited)))
            }
        }?;
        Some((home.name.clone(), until))
    }

    /// Whether a member of this name may own children.
    fn is_back(&self, name: &str) -> bool {
        let holders = self.names.get(name).into_iter().flatten();
        holders.filter_map(|instance| self.members.get(instance)).any(ScopeMember::is_candidate)
    }

    /// The same for a child that runs nowhere, by what this node knows of its last run.
    pub(super) fn awaited_by(&self, now: Time, key: &ChildKey) -> Option<(Arc<str>, Time)> {
        self.awaited(now, key, self.children.earlier(key).map(|earlier| earlier.node))
    }

    /// Whether a child that this node could start, or ask for, is kept back for its node. If so it is looked at again in time.
    pub(super) fn keeps_back(&mut self, cx: &mut Context, key: &ChildKey) -> bool {
        if self.absences.children.is_empty() && self.absences.kept.is_empty() && self.absences.due.is_empty() {
            return false;
        }
        let is_free = self.owner(key) == Some(self.me)
            && !matches!(self.children.local(key), Local::Active(_))
            // Whoever has it is asked to stop all the same, and gives what the run has left.
            && !self.is_claimed_elsewhere(key);
        let Some((_, until)) = self.awaited_by(cx.now, key).filter(|_| is_free) else {
            let kept = self.absences.kept.remove(key);
            if !is_free {
                self.absences.due.remove(key);
            } else if kept.is_some_and(|kept| kept.until <= cx.now) {
                self.absences.due.insert(key.clone());
            }
            return false;
        };
        let since = self.absences.kept.get(key).map_or(cx.now, |kept| kept.since);
        self.absences.kept.insert(key.clone(), Kept { since, until });
        self.look_at_kept_by(cx, until);
        true
    }

    fn look_at_kept_by(&mut self, cx: &mut Context, until: Time) {
        if self.absences.next_look.is_none_or(|next| until < next) {
            self.absences.next_look = Some(until);
            cx.set_timer(until.since(cx.now), Wakeup::Settle, Alarm::Absence(self.id));
        }
    }

    /// Starts what has waited long enough.
    pub(crate) fn look_at_kept(&mut self, cx: &mut Context) {
        if self.absences.next_look.is_some_and(|next| next > cx.now) {
            return;
        }
        self.absences.next_look = None;
        let due = self.absences.kept.iter().filter(|(_, kept)| kept.until <= cx.now);
        self.dirty.extend(due.map(|(key, _)| key.clone()));
        self.reconcile_dirty(cx);
        if let Some(next) = self.absences.kept.values().map(|kept| kept.until).min() {
            self.look_at_kept_by(cx, next);
        }
    }

    /// Whether a child that ran here, on a node that leaves, will wait for this node, and has ended.
    pub(crate) fn is_left_waiting(&self, now: Time, key: &ChildKey) -> bool {
        matches!(self.children.local(key), Local::Idle(_)) && self.awaited_by(now, key).is_some()
    }

    /// Tells a newcomer, which gets the state of the scope from this node, who is gone: it may own children that wait for them.
    pub(super) fn tell_absences(&self, cx: &mut Context, to: Identity) {
        let is_new = |member: &ScopeMember| !member.record.settled && member.abilities.knows_options();
        let is_told = !self.absences.nodes.is_empty() && self.members.get(&to.instance).is_some_and(is_new);
        if !is_told || cx.rules.lacks(Rule::AbsencesAreTold) {
            return;
        }
        for absent in self.absences.nodes.values() {
            let ago = absent.lasts(cx.now);
            if ago < NODE_WAIT_MAX && !self.is_back(&absent.record.name) {
                cx.send_on_stream(to, self.id, ScopeMessage::Absent { record: absent.record.clone(), ago });
            }
        }
    }

    /// A settled member says that another one is gone. What this node has seen itself it knows better.
    pub(super) fn take_absence(&mut self, cx: &Context, record: Arc<MemberRecord>, ago: Duration) {
        let is_known = self.is_settled() || self.absences.nodes.contains_key(&record.name);
        if !is_known && ago < NODE_WAIT_MAX && !record.is_too_large() {
            self.absences.note(cx.now, Absent::new(record, cx.now, ago));
        }
    }
}
