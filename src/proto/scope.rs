//! One scope on one node: its replicated state, its members, its children.
//!
//! The parts of what it does are in the files below it: [`calls`](self) of users, settling, exchanges, placement.
//! Which child runs here is decided in `supervision`, whether it may start in `handover`. Whatever changes state
//! only marks children as dirty; [`Scope::reconcile_dirty`] acts on them once, at the end of each input.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use super::base::hash::fmix64;
use super::context::Context;
use super::crdt::{Abilities, BucketMap, ChildKey, Claim, Desired, MemberRecord, Owned, OwnedKey, Record, Replica};
use super::placement::Candidate;
use super::transport::state_transfer::Receipt;
use super::wire::{ScopeMessage, Status};
use super::{Command, Dot, Epoch, Identity, InstanceId, Output, RequestId, Rule, Runs, ScopeId, ScopeSetup};
use crate::logging::line;
use crate::spec::{Kind, Spec};

mod absence;
mod calls;
mod children;
mod claims;
mod declines;
mod demand;
mod earlier;
mod early;
mod exchange;
mod figures;
mod gaps;
mod groups;
mod handover;
mod heard;
mod held;
mod listing;
mod lists;
mod members;
mod merging;
mod names;
mod outcomes;
mod parcels;
mod placing;
mod progress;
mod reading;
mod reasons;
mod removals;
mod rivals;
mod seeking;
mod sets;
mod settling;
mod stages;
mod state;
mod staying;
mod strain;
mod succession;
mod supervision;
mod telling;
mod unheard;
mod untold;
mod watching;

use absence::Absences;
use calls::Find;
use children::Children;
pub(crate) use children::{Child, Doing};
use declines::Declines;
use demand::Demand;
use earlier::Departures;
use early::EarlyRuns;
use exchange::Exchanges;
use gaps::Gaps;
use groups::Groups;
use handover::AskPace;
use held::Held;
use lists::Lists;
pub(crate) use members::member_info;
use names::Shortening;
use outcomes::Outcomes;
use parcels::Parcels;
use placing::Candidates;
use progress::Progress;
use reading::Readings;
use removals::Removals;
use rivals::Rivals;
use sets::Sets;
use settling::Settling;
use state::States;
use succession::Succession;
use telling::Direct;
use unheard::Unheard;
use untold::Untold;
use watching::Watches;

/// So many children that have changed at once are looked at in the order in which they came. They lie in memory in that order, and
/// what is said of them then extends one range of serial numbers.
const BULK_MIN: usize = 32;

/// What is known of an active member of the scope.
#[derive(Debug)]
pub(crate) struct ScopeMember {
    pub(crate) record: Arc<MemberRecord>,
    addr: SocketAddr,
    /// What it can do.
    abilities: Abilities,
    /// The hash of the start-up children that it lists, 0 if there are none.
    list: u64,
    /// The stage up to which it gives its children away, if it leaves and later ones have to wait.
    leave_stage: Option<i8>,
    /// The serial number of its record.
    version: u64,
    pub(crate) candidate: Candidate,
    /// The same for children that wait for their node.
    home: Candidate,
    /// The serial number of this node's record that it is known to have.
    echoed: u64,
    /// Another live member has its name and came first.
    is_shadowed: bool,
    /// It waits for a place, and owns only what nobody else can run.
    is_reserve: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Scope {
    pub(crate) id: ScopeId,
    name: Arc<str>,
    me: InstanceId,
    pub(crate) desired: Replica<ChildKey, Desired>,
    pub(crate) owned: Replica<OwnedKey, Owned>,
    pub(crate) members: BTreeMap<InstanceId, ScopeMember>,
    /// What all of them can do.
    pub(crate) abilities: Abilities,
    /// Whether any of them gives away only some of its children for now.
    is_left_in_stages: bool,
    shortening: Shortening,
    /// Those of them that may own children, in order.
    candidates: Candidates,
    /// Those that may only if no candidate can.
    reserve: Candidates,
    succession: Succession,
    /// The members by name: more than one only where a name is held twice.
    names: BTreeMap<Arc<str>, BTreeSet<InstanceId>>,
    /// Their records, and every child that is desired or runs here.
    pub(crate) children: Children,
    pub(crate) runs: Runs<ChildKey>,
    /// Since when children that this node owns do not run.
    gaps: Gaps,
    groups: Groups,
    rounds: u32,
    /// Rounds that have not asked yet, in the order in which they may.
    pub(crate) to_ask: VecDeque<ChildKey>,
    /// How many rounds ask at once.
    pub(crate) asking: usize,
    ask_pace: AskPace,
    /// Children that could start, or be asked for where they run, and wait for a slot in the budget of this node.
    pub(crate) held: Held,
    demand: Demand,
    progress: Progress,
    readings: Readings,
    early: EarlyRuns,
    states: States,
    untold: Untold,
    /// The claims that say that their member declined.
    declined: BTreeSet<OwnedKey>,
    declines: Declines,
    /// Children that belong here and stay where they run.
    left_alone: BTreeSet<ChildKey>,
    departures: Departures,
    absences: Absences,
    settling: Option<Settling>,
    lists: Lists,
    sets: Sets,
    /// Calls that wait for this node to settle, in the order in which they came.
    queued: BTreeMap<RequestId, Command>,
    directs: BucketMap<ChildKey, Direct>,
    direct_tokens: u32,
    parcels: Parcels,
    removals: Removals,
    rivals: Rivals,
    unheard: Unheard,
    finds: BTreeMap<u64, Find>,
    find_tokens: u64,
    waiters: BucketMap<ChildKey, Vec<RequestId>>,
    /// Those of them who want to know where requests go, and which run takes none.
    sought: BTreeMap<RequestId, Option<Epoch>>,
    watches: Watches,
    outcomes: Outcomes,
    /// Kinds of which somebody who started a child here was told that no member knows them.
    unknown_kinds: BTreeSet<Kind>,
    /// Calls that wait for acknowledgements or for a run, with their child.
    waits: BTreeMap<RequestId, ChildKey>,
    exchanges: Exchanges,
    dirty: Vec<ChildKey>,
    /// Whether any member changed in what users see of it.
    are_members_changed: bool,
    /// Members that may own other children than before.
    dirty_members: BTreeSet<InstanceId>,
    /// Names that others hold than before, or with other rights.
    dirty_names: BTreeSet<Arc<str>>,
    /// How many children the audit has passed, in the order in which they lie in memory.
    audited: usize,
    forged: u32,
}

impl Scope {
    pub(crate) fn new(cx: &mut Context, setup: ScopeSetup) -> Self {
        let me = cx.me().instance;
        let id = ScopeId::of(&setup.name);
        let mut kinds = setup.kinds;
        kinds.sort();
        let mut record = MemberRecord {
            name: cx.name.clone(),
            weight: setup.weight.max(1),
            kinds,
            labels: setup.labels,
            version: setup.version,
            settled: false,
            joined: u64::MAX,
            draining: cx.draining,
            left: false,
        };
        let lists = Lists::new(id, setup.children);
        if !record.add_abilities(cx.abilities(), lists.hash()) {
            line!(
                SCOPE,
                [scope = id],
                warn!(
                    ?scope,
                    "labels leave no room for those of haulout, so this node acts as an older version; use fewer labels"
                )
            );
        }
        let mut scope = Scope {
            id,
            name: setup.name.into(),
            me,
            desired: Replica::new(me, cx.rules),
            owned: Replica::new(me, cx.rules),
            members: BTreeMap::new(),
            abilities: Abilities::default(),
            is_left_in_stages: false,
            shortening: Shortening::default(),
            candidates: Candidates::default(),
            reserve: Candidates::default(),
            succession: Succession::default(),
            names: BTreeMap::new(),
            children: Children::default(),
            runs: Runs::default(),
            gaps: Gaps::default(),
            groups: Groups::new(cx.rules),
            rounds: 0,
            to_ask: VecDeque::new(),
            asking: 0,
            ask_pace: AskPace::default(),
            held: Held::default(),
            demand: Demand::default(),
            progress: Progress::default(),
            readings: Readings::default(),
            early: EarlyRuns::default(),
            states: States::default(),
            untold: Untold::default(),
            declined: BTreeSet::new(),
            declines: Declines::default(),
            left_alone: BTreeSet::new(),
            departures: Departures::default(),
            absences: Absences::new(cx.rules),
            settling: Some(Settling::new(cx.now, setup.members_min)),
            lists,
            sets: Sets::default(),
            queued: BTreeMap::new(),
            directs: BucketMap::default(),
            direct_tokens: 0,
            parcels: Parcels::default(),
            removals: Removals::default(),
            rivals: Rivals::default(),
            unheard: Unheard::default(),
            finds: BTreeMap::new(),
            find_tokens: 0,
            waiters: BucketMap::default(),
            sought: BTreeMap::new(),
            watches: Watches::default(),
            outcomes: Outcomes::default(),
            unknown_kinds: BTreeSet::new(),
            waits: BTreeMap::new(),
            exchanges: Exchanges::default(),
            dirty: Vec::new(),
            are_members_changed: false,
            dirty_members: BTreeSet::new(),
            dirty_names: BTreeSet::new(),
            audited: 0,
            forged: 0,
        };
        scope.write_member(cx, record);
        scope.begin_settling(cx);
        scope
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.settling.is_none()
    }

    /// How many calls wait for this node to settle.
    pub(crate) fn calls_queued(&self) -> usize {
        self.queued.len()
    }

    /// How many searches and direct messages are on their way.
    pub(crate) fn calls_pending(&self) -> usize {
        self.finds.len() + self.directs.len() + self.parcels.len() + self.removals.len()
    }

    pub(crate) fn status(&self) -> Status {
        if self.is_settled() { Status::Settled } else { Status::Unsettled }
    }

    /// A hash over everything that is replicated.
    pub(crate) fn root(&self) -> u64 {
        self.desired.root().wrapping_add(fmix64(self.owned.root()))
    }

    /// A hash over the records alone.
    pub(crate) fn records_root(&self) -> u64 {
        self.desired.records_root().wrapping_add(fmix64(self.owned.records_root()))
    }

    /// What this node says of itself.
    pub(crate) fn my_record(&self) -> Option<&Record<Owned>> {
        self.children.owned(&OwnedKey::member(self.me))
    }

    /// Changes what this node says of itself, and tells everybody.
    pub(crate) fn change_member(&mut self, cx: &mut Context, change: impl FnOnce(&mut MemberRecord)) {
        let Some(member) = self.members.get(&self.me) else { return };
        let mut record = MemberRecord::clone(&member.record);
        change(&mut record);
        self.write_member(cx, record);
    }

    fn write_member(&mut self, cx: &mut Context, record: MemberRecord) {
        let key = OwnedKey::member(self.me);
        let record = self.owned.write(&mut self.children, key.clone(), Owned::Member(Arc::new(record))).clone();
        self.note_member(cx, self.me, &record);
        self.publish_owned(cx, key, record);
    }

    /// Tells the others of a record of one's own.
    pub(crate) fn publish_owned(&self, cx: &mut Context, key: OwnedKey, record: Record<Owned>) {
        let message = ScopeMessage::PutOwned(key, record);
        cx.publish(self.id, message);
    }

    /// Tells a member what this node says of itself.
    pub(crate) fn tell_of_me(&self, cx: &mut Context, member: Identity) {
        if let Some(record) = self.my_record() {
            let put = ScopeMessage::PutOwned(OwnedKey::member(self.me), record.clone());
            cx.send_scoped(member, self.id, put);
        }
    }

    /// An instance became active: tell it who is here, and find out what it has.
    pub(crate) fn member_up(&mut self, cx: &mut Context, identity: Identity) {
        self.tell_of_me(cx, identity);
        self.exchange_status(cx, identity);
        for key in self.children.waiting() {
            self.ask_newcomer(cx, &key, identity);
        }
        if cx.is_small() {
            self.pull_soon(cx, identity.instance);
        }
    }

    /// Instances are not active any more: what they said of themselves is void.
    pub(crate) fn members_down(&mut self, cx: &mut Context, gone: &BTreeSet<InstanceId>) {
        self.note_departures(cx, gone);
        let is_void = |writer| gone.contains(&writer) && !cx.rules.lacks(Rule::DownVoidsClaims);
        let forgotten = self.owned.forget_writers(&mut self.children, is_void);
        for (key, record) in forgotten {
            self.note_owned_gone(cx, &key, &record);
        }
        self.departures.forget_old();
        if cx.rules.lacks(Rule::NeverPrune) {
            self.desired.prune(&gone.iter().copied().collect::<Vec<_>>());
        }
        self.forget_answers(gone);
        for &instance in gone {
            self.forget_member(cx, instance);
            self.peer_lost(cx, instance);
            self.end_transfers_with(cx, instance);
        }
        for key in self.children.waiting() {
            self.void_round_unless_free(cx, &key, gone);
        }
    }

    /// What is to be passed on of a message if it turns out to be new, with the state that it may change. In clusters in
    /// which not everybody is told directly, most would otherwise hear of a change only when they compare states.
    pub(crate) fn news(&self, cx: &Context, message: &ScopeMessage) -> Option<(u64, ScopeMessage)> {
        if cx.is_small() {
            return None;
        }
        let told = match message {
            ScopeMessage::Put(..) | ScopeMessage::PutOwned(..) | ScopeMessage::DelOwned(..) => message.clone(),
            ScopeMessage::PutDirect(key, record) => ScopeMessage::Put(key.clone(), record.clone()),
            ScopeMessage::Del { key, dot, birth, .. } => {
                ScopeMessage::Del { key: key.clone(), dot: *dot, birth: *birth, direct: false }
            }
            _ => return None,
        };
        Some((self.root(), told))
    }

    /// Whoever hears of something for the first time tells others.
    pub(crate) fn pass_on(&mut self, cx: &mut Context, news: Option<(u64, ScopeMessage)>) {
        if let Some((before, message)) = news
            && self.root() != before
        {
            cx.spread(self.id, message);
        }
    }

    /// A message about this scope from an active member.
    pub(crate) fn handle(&mut self, cx: &mut Context, from: Identity, message: ScopeMessage) {
        self.unheard.forget(from.instance);
        match message {
            ScopeMessage::Lead { echo, record, .. } => self.handle_lead(cx, from, echo, record),
            ScopeMessage::Put(key, record) => {
                self.take_desired(cx, key, record);
            }
            ScopeMessage::PutDirect(key, record) => {
                let dot = record.dot;
                if self.take_desired(cx, key.clone(), record) && !self.holds_back(&key) {
                    self.send_back(cx, from, cx.via, &[ScopeMessage::Ack(key, dot)]);
                }
            }
            ScopeMessage::Del { key, dot, birth, direct } => {
                self.take_delete(cx, &key, dot, birth);
                if direct {
                    self.send_back(cx, from, cx.via, &[ScopeMessage::Ack(key.clone(), dot)]);
                }
                self.note_met(cx, from.instance, key, dot);
            }
            ScopeMessage::Ack(key, dot) => {
                if self.parcels.acknowledge(from.instance, dot) {
                    self.apply_soon(cx);
                }
                self.handle_ack(cx, from.instance, &key, dot);
            }
            ScopeMessage::PutOwned(key, record) => self.take_owned(cx, key, record),
            ScopeMessage::DelOwned(key, dot) => self.take_owned_delete(cx, &key, dot),
            ScopeMessage::Ask(ask) => self.handle_ask(cx, from, ask),
            ScopeMessage::Answer(answer) => self.handle_answer(cx, from, answer),
            ScopeMessage::StatusRequest => self.handle_status_request(cx, from),
            ScopeMessage::Status(status) => self.handle_status(cx, from, status),
            ScopeMessage::Find(token, key) => self.answer_find(cx, from, token, key),
            ScopeMessage::Found(token, key, record) => self.handle_found(cx, from, token, key, record),
            ScopeMessage::Exchange(step) => self.handle_exchange(cx, from, step),
            ScopeMessage::State(key, epoch, state) => self.handle_whole_state(cx, from, (key, epoch), state),
            ScopeMessage::StateHeld(key, epoch) => {
                self.handle_receipt(cx, from.instance, (&key, epoch), Receipt::Complete)
            }
            ScopeMessage::StateChunk { key, life, epoch, chunk } => {
                self.handle_chunk(cx, from, (key, life, epoch), chunk)
            }
            ScopeMessage::StateReceipt(key, epoch, receipt) => {
                self.handle_receipt(cx, from.instance, (&key, epoch), receipt)
            }
            ScopeMessage::Succeed => self.succeed(cx, from),
            ScopeMessage::Absent { record, ago } => self.take_absence(cx, record, ago),
            ScopeMessage::Inquiry(token, key) => self.answer_inquiry(cx, from, token, key),
            ScopeMessage::Report(token, key, report) => self.take_report(cx, from.instance, token, &key, report),
            ScopeMessage::Wanted(key, level) => self.take_wanted(cx, &key, level),
        }
    }

    fn handle_lead(&mut self, cx: &mut Context, from: Identity, echo: u64, record: Option<Box<Record<Owned>>>) {
        if let Some(record) = record {
            self.take_owned(cx, OwnedKey::member(from.instance), *record);
        }
        if let Some(member) = self.members.get_mut(&from.instance) {
            member.echoed = member.echoed.max(echo);
        }
    }

    /// What leads asks and answers to a member: the versions of both records, and this node's until it was echoed.
    pub(crate) fn lead(&self, to: InstanceId) -> ScopeMessage {
        let mine = self.my_record();
        let version = mine.map_or(0, |record| record.dot.n);
        let (echo, echoed) = self.members.get(&to).map_or((0, 0), |member| (member.version, member.echoed));
        let record = mine.filter(|_| echoed < version).cloned().map(Box::new);
        ScopeMessage::Lead { version, echo, record }
    }

    /// Acts on everything that changed since the last input.
    pub(crate) fn reconcile_dirty(&mut self, cx: &mut Context) {
        if self.are_members_changed {
            self.find_shadowed(cx);
            self.follow_places(cx);
            self.are_members_changed = false;
            self.note_lists(cx);
            self.follow_abilities(cx);
            self.mark_kept();
            let changed = std::mem::take(&mut self.dirty_members);
            if !changed.is_empty() {
                self.place_all(&changed);
            }
            cx.outputs.push_back(Output::Members { scope: self.id });
            // A run may have been told of before its member was.
            self.dirty.extend(self.waiters.keys().chain(self.watches.keys()).cloned());
        }
        self.follow_others(cx);
        loop {
            self.place_groups();
            if self.dirty.len() >= BULK_MIN {
                self.dirty.reverse();
            }
            while let Some(key) = self.dirty.pop() {
                self.reconcile(cx, &key);
                self.tell_waiters(cx, &key);
                self.tell_watchers(cx, &key);
                self.follow_demand(cx, &key);
            }
            // Whoever has nobody to ask starts at once, or finds that there is nothing to start.
            self.ask_more(cx);
            if self.dirty.is_empty() && self.groups.are_placed() {
                break;
            }
        }
        self.follow_starts(cx);
    }

    /// This node has a new identity, since the others had declared it down: nothing that was permitted before counts, and what it
    /// says of itself has been forgotten there.
    pub(crate) fn renewed(&mut self, cx: &mut Context) {
        if !cx.rules.lacks(Rule::RejoinVoidsRounds) {
            self.void_all_rounds(cx);
        }
        for (key, record) in self.children.owned_by(self.me) {
            self.publish_owned(cx, key, record);
        }
        self.resync_with_all(cx);
    }

    /// The clock jumped, or this node is new to the others: every permission is void.
    pub(crate) fn void_all_rounds(&mut self, cx: &mut Context) {
        for key in self.children.waiting() {
            self.begin_round(cx, &key);
        }
    }

    /// The live claims of others on a child.
    pub(crate) fn foreign_claims(&self, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> {
        self.claims(key).filter(|(instance, claim)| *instance != self.me && claim.is_live())
    }

    /// Whether another node says that it runs a child.
    pub(crate) fn is_claimed_elsewhere(&self, key: &ChildKey) -> bool {
        self.foreign_claims(key).next().is_some()
    }

    /// Every claim on a child.
    pub(crate) fn claims(&self, key: &ChildKey) -> impl Iterator<Item = (InstanceId, &Claim)> {
        self.children.claims(key).filter_map(|(instance, record)| Some((instance, record.value.claim()?)))
    }

    /// What is replicated of a child.
    pub(crate) fn life(&self, key: &ChildKey) -> Option<(Dot, u64, Arc<Spec>, u32)> {
        let record = self.children.record(key)?;
        Some((record.dot, record.birth, record.value.spec.clone(), record.value.run))
    }

    /// Marks a child whose claim this node changed, if somebody waits for it.
    pub(crate) fn mark_awaited(&mut self, key: &ChildKey) {
        if self.waiters.contains_key(key) || self.watches.contains_key(key) || self.demand.follows(key) {
            self.mark(key);
        }
    }

    /// Marks a child to be looked at, at the end of this input.
    pub(crate) fn mark(&mut self, key: &ChildKey) {
        self.dirty.push(key.clone());
    }

    /// Whether a member is active; the node itself always is.
    pub(crate) fn is_active(&self, cx: &Context, instance: InstanceId) -> bool {
        instance == self.me || cx.membership.identity_of(instance).is_some()
    }

    /// R6: forgets what dead writers without a record have written, beyond the bound, those heard of first.
    pub(crate) fn prune(&mut self, cx: &mut Context) {
        const DEAD_WRITERS_MAX: usize = 65_536;
        if self.desired.seen().len() <= DEAD_WRITERS_MAX {
            return;
        }
        let live: BTreeSet<InstanceId> =
            self.children.iter().filter_map(|(_, entry)| Some(entry.record.as_ref()?.dot.writer)).collect();
        let startup: BTreeSet<InstanceId> = self.lists.writers().collect();
        let mut dead: Vec<_> = self
            .desired
            .seen()
            .writers()
            .into_iter()
            .filter(|writer| !live.contains(writer) && !startup.contains(writer) && !self.is_active(cx, *writer))
            .collect();
        dead.sort_unstable_by_key(|writer| self.desired.seen().arrival(*writer));
        let excess = dead.len().saturating_sub(DEAD_WRITERS_MAX);
        cx.stats.seen_pruned += excess as u64;
        self.desired.prune(&dead[..excess]);
    }
}

/// Whether a record is one that its key can hold, and that its writer's own node would have let through.
pub(crate) fn is_shaped(key: &OwnedKey, value: &Owned) -> bool {
    match value {
        Owned::Claim(_) => key.child().is_some(),
        Owned::Member(member) => key.child().is_none() && !member.is_too_large(),
    }
}

/// Whether what is said of a member counts: only as long as it is active, because nothing would take it back later.
pub(crate) fn counts(cx: &Context, member: InstanceId) -> bool {
    cx.membership.identity_of(member).is_some() || cx.rules.lacks(Rule::ClaimsOfActiveOnly)
}

#[cfg(test)]
mod tests;
