//! Everything that a node knows of the children of one scope: of each in one place, as whoever needs one part of it
//! mostly needs the others next.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use super::claims::Claims;
use super::gaps::Gap;
use crate::proto::base::start_budget::Budget;
use crate::proto::crdt::{BucketMap, ChildKey, Desired, Key, Owned, OwnedKey, Record, Shelf};
use crate::proto::{Dot, InstanceId, RunId, Time};
use crate::spec::Spec;

mod local;
mod round;
mod specs;

pub(crate) use local::{Asker, EarlierRun, Local, Phase, Run, RunEnd};
pub(crate) use round::{Round, Slot};
use specs::Specs;

/// So many children that are stable again may stay on the list of the unstable, beside a multiple of those.
const STABLE_LISTED_MAX: usize = 1_024;

/// One child as this node sees it.
#[derive(Debug)]
pub(crate) struct Child {
    owner: Option<InstanceId>,
    local: Local,
    /// What this node was doing with it when that was counted.
    counted: Doing,
    /// Whether it is on the list of those that are or were in no stable state.
    is_listed: bool,
    /// Whether every settled member is known to have its present record.
    is_known: bool,
}

impl Child {
    fn idle() -> Self {
        Child { owner: None, local: Local::Idle(None), counted: Doing::Nothing, is_listed: false, is_known: false }
    }

    /// The member to which placement assigns it; `None` if nobody can run it, or it is not desired any more.
    pub(crate) fn owner(&self) -> Option<InstanceId> {
        self.owner
    }

    /// What this node does with it.
    pub(crate) fn local(&self) -> &Local {
        &self.local
    }

    /// Whether every settled member is known to have its present record.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    /// The time for which this node, which owns it, knows of no run of it.
    fn gap(&self) -> Option<&Gap> {
        match &self.local {
            Local::Idle(_) => None,
            Local::Waiting(round) => Some(&round.gap),
            Local::Active(run) => Some(&run.gap),
        }
    }

    fn doing(&self) -> Doing {
        match &self.local {
            Local::Idle(_) => Doing::Nothing,
            Local::Waiting(_) => Doing::Waiting,
            Local::Active(run) => match run.phase() {
                Phase::Starting => Doing::Starting,
                Phase::Running if run.is_challenging() => Doing::Challenging,
                Phase::Running => Doing::Running,
                Phase::Stopping => Doing::Stopping,
                Phase::Backoff => Doing::BackingOff,
            },
        }
    }
}

/// What a node does with a child, as far as children are counted by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doing {
    Nothing,
    Waiting,
    Starting,
    Running,
    /// It runs here, and others that claim it are asked to stop.
    Challenging,
    Stopping,
    BackingOff,
}

impl Doing {
    const COUNT: usize = 7;

    /// Whether a child is to stay so.
    fn is_stable(self) -> bool {
        matches!(self, Doing::Nothing | Doing::Running)
    }
}

/// One child. Something is known of it, or it has no entry.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    /// What users asked for, if it is desired.
    pub(crate) record: Option<Record<Desired>>,
    /// Who should run it and what this node does with it, if it is desired or runs here.
    pub(crate) child: Option<Child>,
    claims: Claims,
}

impl Entry {
    /// What members say that they do with it, ordered by member.
    pub(crate) fn claims(&self) -> impl Iterator<Item = (InstanceId, &Record<Owned>)> {
        self.claims.as_slice().iter().map(|record| (record.dot.writer, record))
    }

    /// What is desired of it, unless its record only holds the place of a child that was ended.
    pub(crate) fn live(&self) -> Option<&Record<Desired>> {
        self.record.as_ref().filter(|record| !record.is_ended())
    }

    fn is_empty(&self) -> bool {
        self.record.is_none() && self.child.is_none() && self.claims.is_empty()
    }
}

/// See the module. Beside the children, what members say of themselves: it is replicated together with their claims.
#[derive(Debug, Default)]
pub(crate) struct Children {
    entries: BucketMap<ChildKey, Entry>,
    members: BTreeMap<OwnedKey, Record<Owned>>,
    /// How many children are desired.
    desired: usize,
    /// How many of these records only hold the place of a child that was ended.
    ended: usize,
    /// How many claims there are.
    claims: usize,
    /// Those that are neither idle nor simply running here, which the safety net looks at, and some that were: they are
    /// dropped when somebody looks.
    listed: Vec<ChildKey>,
    /// How many there are of each [`Doing`].
    counts: [usize; Doing::COUNT],
    /// How many have an owner. All of them are desired.
    placed: usize,
    specs: Specs,
}

impl Children {
    /// A child that is desired or runs here.
    pub(crate) fn get(&self, key: &ChildKey) -> Option<&Child> {
        self.entries.get(key)?.child.as_ref()
    }

    fn get_mut(&mut self, key: &ChildKey) -> Option<&mut Child> {
        self.entries.get_mut(key)?.child.as_mut()
    }

    /// Makes a spec the copy that equal children share, which saves looking for that for each of many.
    pub(crate) fn share(&mut self, spec: &mut Arc<Spec>) {
        self.specs.share(spec);
    }

    /// See [`BucketMap::warm`].
    pub(crate) fn warm(&self, key: &ChildKey) {
        self.entries.warm(key);
    }

    /// What this node does with a child.
    pub(crate) fn local(&self, key: &ChildKey) -> &Local {
        self.get(key).map_or(&Local::Idle(None), |child| &child.local)
    }

    /// The permissions that are collected to start a child here.
    pub(crate) fn round(&self, key: &ChildKey) -> Option<&Round> {
        match self.local(key) {
            Local::Waiting(round) => Some(round),
            Local::Idle(_) | Local::Active(_) => None,
        }
    }

    /// The same, to be changed.
    pub(crate) fn round_mut(&mut self, key: &ChildKey) -> Option<&mut Round> {
        match &mut self.get_mut(key)?.local {
            Local::Waiting(round) => Some(round),
            Local::Idle(_) | Local::Active(_) => None,
        }
    }

    /// The same, or those with which others that claim a child that runs here are asked to stop it.
    pub(crate) fn any_round_mut(&mut self, key: &ChildKey) -> Option<&mut Round> {
        match &mut self.get_mut(key)?.local {
            Local::Idle(_) => None,
            Local::Waiting(round) => Some(round),
            Local::Active(run) => run.challenge_mut(),
        }
    }

    /// What runs of a child here, or will.
    pub(crate) fn run(&self, key: &ChildKey) -> Option<&Run> {
        match self.local(key) {
            Local::Active(run) => Some(run),
            Local::Idle(_) | Local::Waiting(_) => None,
        }
    }

    /// The same, to be changed.
    pub(crate) fn run_mut(&mut self, key: &ChildKey) -> Option<&mut Run> {
        match &mut self.get_mut(key)?.local {
            Local::Active(run) => Some(run),
            Local::Idle(_) | Local::Waiting(_) => None,
        }
    }

    /// This node collects permissions to start a child, in this round from now on.
    pub(crate) fn wait(&mut self, key: &ChildKey, mut round: Round) {
        round.earlier = self.earlier(key);
        self.change(key, |local| *local = Local::Waiting(Box::new(round)));
    }

    /// It collects them no more; what there were.
    pub(crate) fn stop_waiting(&mut self, key: &ChildKey) -> Option<Box<Round>> {
        self.round(key)?;
        let earlier = self.earlier(key);
        match self.change(key, |local| std::mem::replace(local, Local::Idle(earlier))) {
            Some(Local::Waiting(round)) => Some(round),
            _ => None,
        }
    }

    /// This node has every permission: what runs of the child is this.
    pub(crate) fn hold_run(&mut self, key: &ChildKey, run: Run) {
        self.change(key, |local| *local = Local::Active(Box::new(run)));
    }

    /// A run passes to another phase. One that starts has a slot in the budget.
    pub(crate) fn enter(&mut self, key: &ChildKey, phase: Phase, budget: &mut Budget) {
        self.change(key, |local| {
            if let Local::Active(run) = local {
                run.enter(budget, phase);
            }
        });
    }

    /// Others that claim a child that runs here are asked to stop it in this round, or no more.
    pub(crate) fn set_challenge(&mut self, key: &ChildKey, challenge: Option<Round>) {
        self.change(key, |local| {
            if let Local::Active(run) = local {
                run.set_challenge(challenge.map(Box::new));
            }
        });
    }

    /// Nothing of a child runs here any more; what did.
    pub(crate) fn end_run(&mut self, key: &ChildKey, budget: &mut Budget) -> Option<Box<Run>> {
        self.run(key)?;
        let ended = self.change(key, |local| std::mem::replace(local, Local::Idle(None)));
        let Some(Local::Active(mut run)) = ended else { return None };
        run.enter(budget, Phase::Stopping);
        Some(run)
    }

    /// The last run of a child that is known to have ended, while none is here.
    pub(crate) fn earlier(&self, key: &ChildKey) -> Option<EarlierRun> {
        match self.local(key) {
            Local::Idle(earlier) => *earlier,
            Local::Waiting(round) => round.earlier,
            Local::Active(_) => None,
        }
    }

    /// A run of a life of a child has ended. That is remembered until the child runs here or is not desired any more.
    pub(crate) fn note_ended(&mut self, key: &ChildKey, life: Dot, mut ended: EarlierRun) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        let (Some(record), Some(child)) = (&entry.record, &mut entry.child) else { return };
        if ended.end == RunEnd::Stopped && record.dot != life {
            ended.end = RunEnd::Updated;
        }
        match &mut child.local {
            Local::Idle(earlier) => *earlier = Some(ended),
            Local::Waiting(round) => round.earlier = Some(ended),
            Local::Active(_) => {}
        }
    }

    /// The same; made if there is none.
    pub(crate) fn get_or_make(&mut self, key: &ChildKey) -> &mut Child {
        let child = &mut self.entries.get_or_insert_with(key, Entry::default).child;
        self.counts[Doing::Nothing as usize] += usize::from(child.is_none());
        child.get_or_insert_with(Child::idle)
    }

    /// Forgets what this node does with a child.
    pub(crate) fn remove(&mut self, key: &ChildKey) {
        self.set_owner(key, None);
        if let Some(entry) = self.entries.get_mut(key)
            && let Some(child) = entry.child.take()
        {
            self.counts[child.counted as usize] -= 1;
            self.drop_if_empty(key);
        }
    }

    /// Placement assigns a child to this member, or to nobody.
    pub(crate) fn set_owner(&mut self, key: &ChildKey, owner: Option<InstanceId>) {
        let Some(child) = self.entries.get_mut(key).and_then(|entry| entry.child.as_mut()) else { return };
        self.placed += usize::from(owner.is_some());
        self.placed -= usize::from(std::mem::replace(&mut child.owner, owner).is_some());
    }

    /// Whether every settled member has the present record of a child.
    pub(crate) fn set_known(&mut self, key: &ChildKey, is_known: bool) {
        if let Some(child) = self.get_mut(key) {
            child.is_known = is_known;
        }
    }

    /// Changes what this node does with a child. All that does goes through here, which keeps what is counted and listed in
    /// step.
    fn change<T>(&mut self, key: &ChildKey, change: impl FnOnce(&mut Local) -> T) -> Option<T> {
        let child = self.entries.get_mut(key).and_then(|entry| entry.child.as_mut())?;
        let changed = change(&mut child.local);
        let doing = child.doing();
        self.counts[std::mem::replace(&mut child.counted, doing) as usize] -= 1;
        self.counts[doing as usize] += 1;
        if !doing.is_stable() && !std::mem::replace(&mut child.is_listed, true) {
            self.listed.push(key.clone());
            // A bulk would leave all its children there.
            if self.listed.len() > STABLE_LISTED_MAX + 4 * self.unstable_len() {
                self.unstable();
            }
        }
        Some(changed)
    }

    /// With how many children this node does this.
    pub(crate) fn count(&self, doing: Doing) -> usize {
        self.counts[doing as usize]
    }

    /// Of how many children something runs here, or will.
    pub(crate) fn active(&self) -> usize {
        let inactive = self.count(Doing::Nothing) + self.count(Doing::Waiting);
        self.counts.iter().sum::<usize>() - inactive
    }

    /// Whether this run of a child was told to stop and has not ended.
    pub(crate) fn is_stopping(&self, key: &ChildKey, run: RunId) -> bool {
        self.run(key).is_some_and(|it| it.run == run && it.phase() == Phase::Stopping)
    }

    /// The child among these that has been in no stable state for longest.
    pub(crate) fn first_stopping(&self) -> Option<(ChildKey, RunId)> {
        let mut runs = self.listed.iter().filter_map(|key| Some((key, self.run(key)?.run)));
        runs.find(|(key, run)| self.is_stopping(key, *run)).map(|(key, run)| (key.clone(), run))
    }

    /// How many children are in no stable state.
    pub(crate) fn unstable_len(&self) -> usize {
        let stable = self.count(Doing::Nothing) + self.count(Doing::Running);
        self.counts.iter().sum::<usize>() - stable
    }

    /// How many children are desired and have no owner.
    pub(crate) fn unplaced(&self) -> usize {
        self.desired - self.ended - self.placed
    }

    /// Whether what is counted is what is found by looking at every child; `longest` is since when the longest gap goes on.
    pub(crate) fn is_counted_right(&self, longest: Option<Time>) -> bool {
        let children = || self.entries.iter().filter_map(|(_, entry)| entry.child.as_ref().map(|child| (entry, child)));
        let mut counts = [0; Doing::COUNT];
        children().for_each(|(_, child)| counts[child.doing() as usize] += 1);
        let unplaced = children().filter(|(entry, child)| entry.live().is_some() && child.owner.is_none()).count();
        let gaps = children().filter_map(|(_, child)| child.gap()?.since());
        (counts, unplaced, gaps.min()) == (self.counts, self.unplaced(), longest)
    }

    /// The children that are in no stable state, in the order in which they got there.
    pub(crate) fn unstable(&mut self) -> Vec<ChildKey> {
        let mut listed = std::mem::take(&mut self.listed);
        // A child that went and came back may be on the list twice.
        listed.retain(|key| {
            self.get_mut(key).is_some_and(|child| {
                child.is_listed = false;
                !child.counted.is_stable()
            })
        });
        listed.retain(|key| self.get_mut(key).is_some_and(|child| !std::mem::replace(&mut child.is_listed, true)));
        self.listed = listed.clone();
        listed
    }

    /// Those for which this node collects permissions.
    pub(crate) fn waiting(&mut self) -> Vec<ChildKey> {
        let mut keys = self.unstable();
        keys.retain(|key| self.round(key).is_some());
        keys
    }

    /// What users asked for.
    pub(crate) fn record(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.entries.get(key)?.record.as_ref()
    }

    /// The same, unless it only holds the place of a child that was ended.
    pub(crate) fn live(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.entries.get(key)?.live()
    }

    /// Keeps count of the records that only hold a place, when one has taken the place of another.
    pub(crate) fn count_ended(&mut self, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        self.ended += usize::from(self.record(key).is_some_and(Record::is_ended));
        self.ended -= usize::from(displaced.is_some_and(Record::is_ended));
    }

    /// How many records hold the place of a child that was ended.
    pub(crate) fn ended(&self) -> usize {
        self.ended
    }

    /// The content of it, for changes that are not replicated.
    pub(crate) fn value_mut(&mut self, key: &ChildKey) -> Option<&mut Desired> {
        Some(&mut self.entries.get_mut(key)?.record.as_mut()?.value)
    }

    /// How many records of children there are, with those that only hold a place.
    pub(crate) fn desired(&self) -> usize {
        self.desired
    }

    /// How much members say of themselves and of children.
    pub(crate) fn owned_len(&self) -> usize {
        self.members.len() + self.claims
    }

    /// What a member says of itself, or of a child.
    pub(crate) fn owned(&self, key: &OwnedKey) -> Option<&Record<Owned>> {
        let Some(child) = key.child() else { return self.members.get(key) };
        self.claim(child, key.instance())
    }

    /// What a member says that it does with a child.
    pub(crate) fn claim(&self, key: &ChildKey, instance: InstanceId) -> Option<&Record<Owned>> {
        self.entries.get(key)?.claims.of(instance)
    }

    /// What members say that they do with a child.
    pub(crate) fn claims(&self, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Record<Owned>)> {
        self.entries.get(key).into_iter().flat_map(Entry::claims)
    }

    /// Everything that an instance says.
    pub(crate) fn owned_by(&self, instance: InstanceId) -> Vec<(OwnedKey, Record<Owned>)> {
        let keys = Shelf::<OwnedKey, Owned>::written_by(self, |writer| writer == instance);
        keys.into_iter().filter_map(|key| self.owned(&key).cloned().map(|record| (key, record))).collect()
    }

    /// Of how many children something is known.
    pub(crate) fn known(&self) -> usize {
        self.entries.len()
    }

    /// Every child of which something is known, in an order that depends on what was known before, and on nothing else.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ChildKey, &Entry)> {
        self.entries.entries()
    }

    /// The same without the first ones.
    pub(crate) fn iter_from(&self, first: usize) -> impl Iterator<Item = (&ChildKey, &Entry)> {
        self.entries.entries_from(first)
    }

    fn drop_if_empty(&mut self, key: &ChildKey) {
        if self.entries.get(key).is_some_and(Entry::is_empty) {
            self.entries.remove(key);
        }
    }
}

impl Shelf<ChildKey, Desired> for Children {
    fn len(&self) -> usize {
        self.desired
    }

    fn get(&self, key: &ChildKey) -> Option<&Record<Desired>> {
        self.record(key)
    }

    fn get_mut(&mut self, key: &ChildKey) -> Option<&mut Record<Desired>> {
        self.entries.get_mut(key)?.record.as_mut()
    }

    fn put(&mut self, key: ChildKey, mut record: Record<Desired>) -> &Record<Desired> {
        self.specs.share(&mut record.value.spec);
        let entry = self.entries.get_or_insert_with(&key, Entry::default);
        self.desired += usize::from(entry.record.is_none());
        entry.record.insert(record)
    }

    fn remove(&mut self, key: &ChildKey) -> Option<Record<Desired>> {
        let removed = self.entries.get_mut(key)?.record.take()?;
        self.desired -= 1;
        self.drop_if_empty(key);
        Some(removed)
    }

    fn from<'a>(&'a self, key: ChildKey) -> impl Iterator<Item = (ChildKey, &'a Record<Desired>)>
    where
        ChildKey: 'a,
        Desired: 'a,
    {
        self.entries.from(&key).filter_map(|(key, entry)| Some((key.clone(), entry.record.as_ref()?)))
    }

    fn dots_within(&self, span: (u64, u64)) -> impl Iterator<Item = (u64, Dot)> {
        self.entries.within(span).filter_map(|(key, entry)| Some((key.position(), entry.record.as_ref()?.dot)))
    }

    fn dots(&self) -> impl Iterator<Item = (u64, Dot)> {
        self.entries.entries().filter_map(|(key, entry)| Some((key.position(), entry.record.as_ref()?.dot)))
    }
}

impl Shelf<OwnedKey, Owned> for Children {
    fn len(&self) -> usize {
        self.owned_len()
    }

    fn get(&self, key: &OwnedKey) -> Option<&Record<Owned>> {
        self.owned(key)
    }

    fn get_mut(&mut self, key: &OwnedKey) -> Option<&mut Record<Owned>> {
        let Some(child) = key.child() else { return self.members.get_mut(key) };
        self.entries.get_mut(child)?.claims.of_mut(key.instance())
    }

    fn put(&mut self, key: OwnedKey, record: Record<Owned>) -> &Record<Owned> {
        let Some(child) = key.child() else {
            return match self.members.entry(key) {
                btree_map::Entry::Occupied(mut held) => {
                    held.insert(record);
                    held.into_mut()
                }
                btree_map::Entry::Vacant(place) => place.insert(record),
            };
        };
        debug_assert_eq!(record.dot.writer, key.instance(), "nobody else writes it");
        let entry = self.entries.get_or_insert_with(child, Entry::default);
        let (filed, is_new) = entry.claims.put(record);
        self.claims += usize::from(is_new);
        filed
    }

    fn remove(&mut self, key: &OwnedKey) -> Option<Record<Owned>> {
        let Some(child) = key.child() else { return self.members.remove(key) };
        let removed = self.entries.get_mut(child)?.claims.remove(key.instance())?;
        self.claims -= 1;
        self.drop_if_empty(child);
        Some(removed)
    }

    /// Members stand among the claims, wherever the hash of each puts it: two walks in one order.
    fn from<'a>(&'a self, key: OwnedKey) -> impl Iterator<Item = (OwnedKey, &'a Record<Owned>)>
    where
        OwnedKey: 'a,
        Owned: 'a,
    {
        let first = key.child().cloned().unwrap_or_else(|| ChildKey::first_at(key.position()));
        let claims = self.entries.from(&first).flat_map(|(child, entry)| {
            entry.claims().map(move |(instance, record)| (OwnedKey::claim(child, instance), record))
        });
        let mut members = self.members.range(key.clone()..).map(|(key, record)| (key.clone(), record)).peekable();
        let mut claims = claims.skip_while(move |(claim, _)| *claim < key).peekable();
        std::iter::from_fn(move || match (claims.peek(), members.peek()) {
            (Some((claim, _)), Some((member, _))) if claim < member => claims.next(),
            (_, Some(_)) => members.next(),
            (_, None) => claims.next(),
        })
    }

    fn dots_within(&self, (first, last): (u64, u64)) -> impl Iterator<Item = (u64, Dot)> {
        let members =
            self.members.range(OwnedKey::first_at(first)..).take_while(move |(key, _)| key.position() <= last);
        let members = members.map(|(key, record)| (key.position(), record.dot));
        members.chain(self.entries.within((first, last)).flat_map(claimed))
    }

    fn dots(&self) -> impl Iterator<Item = (u64, Dot)> {
        let members = self.members.iter().map(|(key, record)| (key.position(), record.dot));
        members.chain(self.entries.entries().flat_map(claimed))
    }

    fn written_by(&self, is_one: impl Fn(InstanceId) -> bool) -> Vec<OwnedKey> {
        let members = self.members.iter().filter(|(_, record)| is_one(record.dot.writer)).map(|(key, _)| key.clone());
        let claims = self.entries.entries().flat_map(|(child, entry)| entry.claims().map(move |claim| (child, claim)));
        let claims = claims.filter(|(_, (writer, _))| is_one(*writer));
        let mut keys: Vec<OwnedKey> =
            claims.map(|(child, (writer, _))| OwnedKey::claim(child, writer)).chain(members).collect();
        keys.sort_unstable();
        keys
    }
}

/// The position and the dot of each claim on a child.
fn claimed<'a>((key, entry): (&'a ChildKey, &'a Entry)) -> impl Iterator<Item = (u64, Dot)> + use<'a> {
    entry.claims().map(|(_, record)| (key.position(), record.dot))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::crdt::{Claim, ClaimState, Replica};
    use crate::proto::{Epoch, Rules};
    use crate::spec::{ChildId, ChildSpec};

    fn key(n: usize) -> ChildKey {
        ChildKey::new(ChildId::new(format!("child-{n}")).unwrap())
    }

    fn claim() -> Owned {
        let (life, epoch) = (Dot { writer: InstanceId::new(1), n: 1 }, Epoch::default());
        Owned::Claim(Claim { state: ClaimState::Running, life, epoch, since_ms: 0, restarts: 0, last_error: None })
    }

    /// Goal: a million children of which this node runs none cost what is promised, 250 bytes each. Method: what lies in
    /// the map; beside it a child has 14 bytes in the buckets and a few in the tries.
    #[test]
    fn an_entry_is_small() {
        let bytes = size_of::<(ChildKey, Entry)>();
        assert!(bytes <= 216, "{bytes} bytes");
    }

    /// Goal: children that are in no stable state are listed once each and forgotten when they are stable or gone, however
    /// they came and went in between; what is counted is what a walk finds. Method: one stays, one is stable again, one goes
    /// and comes back, one goes.
    #[test]
    fn the_unstable_are_listed_once() {
        let mut children = Children::default();
        let wait = |children: &mut Children, n| {
            let round = Round::new(1, Dot { writer: InstanceId::new(1), n: 1 });
            children.get_or_make(&key(n));
            children.wait(&key(n), round);
        };
        let rest = |children: &mut Children, n| {
            assert!(children.stop_waiting(&key(n)).is_some());
        };
        for n in [0, 0, 1, 2, 3] {
            wait(&mut children, n);
        }
        rest(&mut children, 1);
        children.remove(&key(2));
        wait(&mut children, 2);
        children.remove(&key(3));
        assert_eq!((children.unstable_len(), children.count(Doing::Waiting)), (2, 2));
        assert_eq!(children.unstable(), [key(0), key(2)]);
        assert!(children.is_counted_right(None));
        rest(&mut children, 0);
        rest(&mut children, 2);
        assert_eq!(children.unstable(), []);
        assert_eq!((children.unstable_len(), children.listed.len()), (0, 0));
        assert!(children.is_counted_right(None));
    }

    /// Goal: a bulk leaves no list of all its children behind, and takes none off it that still waits.
    #[test]
    fn the_stable_do_not_pile_up() {
        let mut children = Children::default();
        for n in 0..3 * STABLE_LISTED_MAX {
            children.get_or_make(&key(n));
            children.wait(&key(n), Round::new(1, Dot { writer: InstanceId::new(1), n: 1 }));
            assert!(n == 0 || children.stop_waiting(&key(n)).is_some());
        }
        assert!(children.listed.len() < 2 * STABLE_LISTED_MAX);
        assert_eq!(children.unstable(), [key(0)]);
    }

    /// Goal: children without an owner are counted while they are desired. Method: an owner comes, changes and goes, and the
    /// child after it.
    #[test]
    fn children_without_an_owner_are_counted() {
        let mut children = Children::default();
        let value = Desired { spec: Arc::new(ChildSpec::raw("id", "kind", "").unwrap().spec().clone()), run: 0 };
        let mut desired = Replica::new(InstanceId::new(1), Rules::default());
        desired.write(&mut children, key(1), value);
        children.get_or_make(&key(1));
        for (owner, unplaced) in [(None, 1), (Some(1), 0), (Some(2), 0), (None, 1), (Some(1), 0)] {
            children.set_owner(&key(1), owner.map(InstanceId::new));
            assert_eq!(children.unplaced(), unplaced, "{owner:?}");
            assert!(children.is_counted_right(None));
        }
        children.set_owner(&key(1), None);
        assert!(desired.remove(&mut children, &key(1)).is_some());
        children.remove(&key(1));
        assert_eq!(children.unplaced(), 0);
        assert!(children.is_counted_right(None));
    }

    /// Goal: what members own is in the order of its keys, as the exchange needs it, although it is kept in two places.
    /// Method: 300 claims and 40 member records; every walk from every key is the sorted rest, and what is summed up of a
    /// span, or of all, is what a walk finds there.
    #[test]
    fn claims_and_members_are_walked_in_one_order() {
        let mut children = Children::default();
        let claims = (0..300).map(|n| OwnedKey::claim(&key(n % 200), InstanceId::new(n as u64 / 200 + 1)));
        let mut keys: Vec<OwnedKey> = claims.chain((1..41).map(|n| OwnedKey::member(InstanceId::new(n)))).collect();
        for key in &keys {
            Replica::new(key.instance(), Rules::default()).write(&mut children, key.clone(), claim());
        }
        keys.sort();
        for from in 0..keys.len() {
            let walked = Shelf::<OwnedKey, Owned>::from(&children, keys[from].clone());
            assert!(walked.map(|(key, _)| key).eq(keys[from..].iter().cloned()), "from {from}");
        }
        let sorted = |mut dots: Vec<(u64, Dot)>| {
            dots.sort_unstable();
            dots
        };
        let walked = Shelf::<OwnedKey, Owned>::iter(&children);
        let all = sorted(walked.map(|(key, record)| (key.position(), record.dot)).collect());
        assert_eq!(sorted(Shelf::<OwnedKey, Owned>::dots(&children).collect()), all);
        for (first, last) in (0..all.len()).map(|first| (first, (first + 25).min(all.len() - 1))) {
            let span = (all[first].0, all[last].0);
            let inside = all.iter().filter(|(position, _)| (span.0..=span.1).contains(position));
            let found = Shelf::<OwnedKey, Owned>::dots_within(&children, span).collect();
            assert_eq!(sorted(found), inside.copied().collect::<Vec<_>>());
        }
        assert_eq!(children.owned_len(), keys.len());
        keys.iter().for_each(|key| assert!(Shelf::<OwnedKey, Owned>::remove(&mut children, key).is_some()));
        assert_eq!((children.owned_len(), children.iter().count()), (0, 0));
    }
}
