//! Membership: SWIM by foca, with corrections that keep healthy nodes from changing identity and keep clusters alive under packet loss.
//! Only this module uses foca. It knows nothing of scopes or children.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use foca::{Foca, Member, State, Timer};
use rand_core::{Rng, SeedableRng};

use super::wire::{Members, TableEntry};
use super::{Identity, InstanceId, Rule, Rules, Stats, Time, Wakeup};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::timer::Timers;
use crate::config::{Config, Profile};
use crate::status::Blocked;

mod address_takeover;
mod capacity;
mod discovery;
mod foca_codec;
mod foca_config;
mod foca_runtime;
mod health;
mod isolation;
mod probes;
mod reachability;
mod renewals;
mod set_hashes;
mod tables;
mod timeouts;

use capacity::Capacity;
pub use foca_codec::{FocaCodec, FocaCodecError};
use foca_config::{Conditions, REMOVE_DOWN_AFTER, foca_config};
use foca_runtime::Collected;
use health::Health;
use isolation::Isolation;
use probes::Probes;
use reachability::Reachability;
use renewals::Renewals;
pub(crate) use set_hashes::SetHash;
use set_hashes::SetHashes;

/// How many of the newest members are listed with every answer. With fewer newcomers at once, no table has to be exchanged before a start.
pub(crate) const RECENT_MAX: usize = 40;
/// How long a member counts as new. All members know of it within seconds.
const RECENT_FOR: Duration = Duration::from_mins(1);

/// How often members that are not its jurors notify a suspect. Well below every profile's time to refute.
const BUDDY_INTERVAL: Duration = Duration::from_millis(200);
/// How often a node looks for members while it has none, or for seeds while none is a member: a node that starts then knows only the seeds,
/// and would settle separately. A third of `settle_timeout` if that is shorter.
const ALONE_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval between unsolicited announces.
const NUDGE_INTERVAL: Duration = Duration::from_millis(50);

impl foca::Identity for Identity {
    type Addr = SocketAddr;

    /// Doubling makes a restarted process overtake the bump of its predecessor within a few rounds. From 2^30 the bump increases by one,
    /// so that a forged value leaves room above it.
    fn renew(&self) -> Option<Self> {
        let bump = if self.bump < 1 << 30 { self.bump * 2 + 1 } else { self.bump.checked_add(1)? };
        Some(Identity { bump, ..*self })
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Never decided by a clock: a node whose clock stepped back would lose forever.
    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.bump, self.instance) > (adversary.bump, adversary.instance)
    }
}

/// A change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// An instance is active.
    Up(Identity),
    /// An active instance has a new identity; nothing else changed.
    Renamed(Identity),
    /// An instance is down, has left, or was superseded by another one at its address.
    Down(Identity),
    /// The others had declared this node down; it has a new identity.
    Rejoined,
    /// This node has a new identity, because the others still knew an earlier process at its address.
    Succeeded,
    /// Another process uses this node's address.
    AddressConflict,
}

/// The status of an identity in this node's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// It is active.
    Active,
    /// It is down, or another identity holds its address or instance.
    Gone,
    /// Nothing is known of it.
    Unknown,
}

/// A member that is suspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SuspectedMember {
    pub(crate) member: Identity,
    pub(crate) incarnation: u16,
    /// Whether it has just failed a probe of this node.
    pub(crate) is_mine: bool,
    /// Whether this node is among those that notify the suspect.
    pub(crate) should_notify: bool,
}

/// A timer of this module.
#[derive(Debug)]
enum Tick {
    Swim(Timer<Identity>),
    Buddy,
    Seek,
}

/// The members as this node sees them.
pub(crate) struct Membership {
    foca: Foca<Identity, FocaCodec, ChaCha8Rng, foca::NoCustomBroadcast>,
    rng: ChaCha8Rng,
    profile: Profile,
    capacity: Capacity,
    rules: Rules,
    collected: Collected,
    timers: Timers<Tick>,
    /// foca's gossip timer, parked while there is nothing to gossip so that an idle node does not wake for it.
    idle_gossip: Option<Timer<Identity>>,
    /// Every active instance.
    active: OrdMap<InstanceId, Identity>,
    sets: SetHashes,
    recent: VecDeque<(Time, Identity)>,
    changes: VecDeque<Change>,
    suspects: VecDeque<SuspectedMember>,
    /// Active members that others have reported as down.
    death_reports: OrdSet<Identity>,
    /// A buffer for a SWIM packet without those reports.
    filtered: Vec<u8>,
    buddy_tick_set: bool,
    health: Health,
    isolation: Isolation,
    probes: Probes,
    reachability: Reachability,
    /// Members that answer others but not this node, and what is blocked.
    unreached: VecDeque<(Identity, Blocked)>,
    seeds: Vec<SocketAddr>,
    /// The instances that answered at the address of a seed.
    found_at_seeds: OrdSet<InstanceId>,
    wants_seeds: bool,
    alone_interval: Duration,
    /// Rounds of discovery since the start or the last reset. The first ones follow each other quickly.
    seeks: u32,
    next_seek: Option<Time>,
    renewals: Renewals,
    nudged: Option<Time>,
    /// What foca is configured for.
    adjusted_to: Conditions,
    has_left: bool,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Membership").field("me", &self.me()).field("active", &self.active).finish_non_exhaustive()
    }
}

impl Membership {
    pub(crate) fn new(me: Identity, config: &Config, rules: Rules, seed: [u8; 32], now: Time) -> Self {
        let profile = config.profile;
        let settle_timeout = config.settle_timeout;
        let capacity = Capacity::new(config.limits.members_max, now);
        let mut rng = ChaCha8Rng::from_seed(seed);
        let mut foca_seed = [0; 32];
        rng.fill_bytes(&mut foca_seed);
        let config = foca_config(profile, Conditions::default());
        let mut membership = Membership {
            foca: Foca::new(me, config, ChaCha8Rng::from_seed(foca_seed), FocaCodec),
            rng,
            profile,
            capacity,
            rules,
            collected: Collected::default(),
            timers: Timers::default(),
            idle_gossip: None,
            active: OrdMap::new(),
            sets: SetHashes::default(),
            recent: VecDeque::new(),
            changes: VecDeque::new(),
            suspects: VecDeque::new(),
            death_reports: OrdSet::new(),
            filtered: Vec::new(),
            buddy_tick_set: false,
            health: Health::default(),
            isolation: Isolation::new(now, profile),
            probes: Probes::default(),
            reachability: Reachability::default(),
            unreached: VecDeque::new(),
            seeds: Vec::new(),
            found_at_seeds: OrdSet::new(),
            wants_seeds: false,
            alone_interval: settle_timeout.map_or(ALONE_INTERVAL, |timeout| ALONE_INTERVAL.min(timeout / 3)),
            seeks: 0,
            next_seek: None,
            renewals: Renewals::new(profile, rules),
            nudged: None,
            adjusted_to: Conditions::default(),
            has_left: false,
        };
        membership.seek_at(now);
        membership
    }

    pub(crate) fn me(&self) -> Identity {
        *self.foca.identity()
    }

    /// Returns every other active instance.
    pub(crate) fn active(&self) -> &OrdMap<InstanceId, Identity> {
        &self.active
    }

    /// Returns the identity under which an instance is active.
    pub(crate) fn identity_of(&self, instance: InstanceId) -> Option<Identity> {
        self.active.get(&instance).copied()
    }

    /// Returns the current identity of the sender of a frame, which may have been queued before its sender took a new one. Frames come in
    /// order from one process, so it is still that instance. For datagrams that can't be known.
    pub(crate) fn newest_identity(&self, sender: Identity) -> Identity {
        match self.identity_of(sender.instance) {
            Some(current) if current.bump > sender.bump => current,
            _ => sender,
        }
    }

    /// Whether an instance is active under this identity.
    pub(crate) fn is_active(&self, identity: Identity) -> bool {
        self.active.get(&identity.instance) == Some(&identity)
    }

    /// Returns how many identities died, left or were replaced within the last minute.
    pub(crate) fn recently_gone(&self) -> usize {
        self.sets.gone_len()
    }

    /// Returns a hash of the active members, including this one.
    pub(crate) fn hash(&self) -> u64 {
        self.sets.active(self.me())
    }

    /// Returns a summary of the members that this node knows, with up to `recent_max` of the newest, the latest first.
    pub(crate) fn summary(&self, recent_max: usize) -> Members {
        let recent = self.recent.iter().rev().take(recent_max).map(|(_, who)| *who).collect();
        Members { active: self.hash(), gone: self.sets.gone(), recent }
    }

    /// Whether this node knows every member of a set, as active or as gone.
    pub(crate) fn knows_all(&self, set: SetHash) -> bool {
        let SetHash { active, gone } = set;
        active == self.hash() || self.sets.covers(active) || self.sets.covers(active.wrapping_add(gone))
    }

    /// Drops the arrivals and departures that are no longer recent.
    pub(crate) fn forget_old(&mut self, now: Time) {
        self.sets.forget_gone(now);
        while self.recent.pop_front_if(|(since, _)| now.since(*since) >= RECENT_FOR).is_some() {}
    }

    pub(crate) fn presence(&self, identity: Identity) -> Presence {
        if self.is_active(identity) {
            return Presence::Active;
        }
        let held = self.foca.iter_membership_state().find(|member| member.id().addr == identity.addr);
        if tables::is_unknown_beside(&identity, held) { Presence::Unknown } else { Presence::Gone }
    }

    pub(crate) fn poll_timeout(&self) -> Option<(Time, Wakeup)> {
        self.timers.next()
    }

    pub(crate) fn poll_change(&mut self) -> Option<Change> {
        self.changes.pop_front()
    }

    /// Returns the next suspect. Each is repeated periodically.
    pub(crate) fn poll_suspect(&mut self) -> Option<SuspectedMember> {
        self.suspects.pop_front()
    }

    /// Returns an active member that others have reported as down. It stays active until [`confirm_down`](Self::confirm_down).
    pub(crate) fn poll_death_report(&mut self) -> Option<Identity> {
        self.death_reports.pop_first()
    }

    /// Notes that an authentic datagram has arrived.
    pub(crate) fn note_datagram(&mut self, now: Time) {
        self.isolation.note_datagram(now);
    }

    /// Whether this node accuses no member, because it receives nothing although it should hear from several. With only one other member,
    /// its silence is all the evidence there can be.
    pub(crate) fn withholds_judgement(&self, now: Time) -> bool {
        self.active.len() > 1
            && self.isolation.withholds_judgement(now, self.suspicion_max())
            && self.rules.obeys(Rule::DeafAccusesNobody)
    }

    /// Whether a member is suspected, or this node receives nothing although it has members. It passes over all members.
    pub(crate) fn has_silent_member(&self, now: Time) -> bool {
        let are_all_silent = !self.active.is_empty() && self.isolation.is_isolated(now);
        are_all_silent || self.foca.iter_members().any(|member| member.state() == State::Suspect)
    }

    /// Returns the incarnation of this node.
    pub(crate) fn incarnation(&self) -> u16 {
        self.collected.incarnation
    }

    /// Returns the incarnation of an active member, and whether it is suspected at that incarnation.
    pub(crate) fn incarnation_of(&self, who: Identity) -> Option<(u16, bool)> {
        let member = self.foca.iter_members().find(|member| *member.id() == who)?;
        Some((member.incarnation(), member.state() == State::Suspect))
    }

    /// Suspects a member at this incarnation. Returns whether it is now suspected, which it is not if it has already refuted that.
    pub(crate) fn suspect(&mut self, now: Time, who: Identity, incarnation: u16, stats: &mut Stats) -> bool {
        if self.is_active(who) {
            self.apply(now, &[Member::new(who, incarnation, State::Suspect)], stats);
        }
        self.incarnation_of(who) == Some((incarnation, true))
    }

    /// Records that a member is alive at this incarnation.
    pub(crate) fn refute(&mut self, now: Time, who: Identity, incarnation: u16, stats: &mut Stats) {
        if self.is_active(who) {
            self.apply(now, &[Member::new(who, incarnation, State::Alive)], stats);
        }
    }

    /// Whether the seeds should be resolved now.
    pub(crate) fn poll_wants_seeds(&mut self) -> bool {
        std::mem::take(&mut self.wants_seeds)
    }

    /// Copies the next SWIM packet into `packet`, and returns its destination.
    pub(crate) fn poll_packet(&mut self, packet: &mut Vec<u8>) -> Option<Identity> {
        let Some((to, range)) = self.collected.packets.pop_front() else {
            self.collected.bytes.clear();
            return None;
        };
        packet.clear();
        packet.extend_from_slice(&self.collected.bytes[range]);
        Some(to)
    }

    /// Returns a random active member.
    pub(crate) fn pick(&mut self) -> Option<Identity> {
        if self.active.is_empty() {
            return None;
        }
        let chosen = self.rng.next_u64() % self.active.len() as u64;
        self.active.values().nth(chosen as usize).copied()
    }

    /// Returns up to `count` random active members.
    pub(crate) fn sample(&mut self, count: usize) -> Vec<Identity> {
        let mut all: Vec<_> = self.active.values().copied().collect();
        let count = count.min(all.len());
        for chosen in 0..count {
            let other = chosen + (self.rng.next_u64() % (all.len() - chosen) as u64) as usize;
            all.swap(chosen, other);
        }
        all.truncate(count);
        all
    }

    /// Handles a SWIM packet. `encrypted_by` is its authenticated sender, if known.
    pub(crate) fn handle_packet(
        &mut self,
        now: Time,
        packet: &[u8],
        encrypted_by: Option<InstanceId>,
        stats: &mut Stats,
    ) {
        if self.is_muted(now) {
            return;
        }
        let Ok((header, updates)) = postcard::take_from_bytes::<foca::Header<Identity>>(packet) else {
            stats.swim_errors += 1;
            return;
        };
        if encrypted_by.is_some_and(|sender| sender != header.src.instance) {
            stats.swim_errors += 1;
            return;
        }
        if header.dst == self.me() && header.message != foca::Message::TurnUndead {
            self.renewals.note_accepted(now);
        }

        let head_len = packet.len() - updates.len();
        let room = self.room(now);
        if room == 0 && self.presence(header.src) == Presence::Unknown {
            stats.refused_newcomers += 1;
            return;
        }

        let (newcomers, death_reports) = self.read_updates(header.src.instance, updates);
        let mut filtered = std::mem::take(&mut self.filtered);
        let mut packet = packet;
        if death_reports > 0 {
            self.strip_death_reports(header.src.instance, packet, updates, &mut filtered);
            packet = &filtered;
        }
        if newcomers > room {
            // The header still counts: missing an answer would make its sender a suspect.
            stats.refused_newcomers += 1;
            packet = &packet[..head_len];
        }

        let known = self.known();
        self.announce_if_misaddressed(now, header.src, header.dst, stats);
        let is_answer = self.note_probe_answers(now, &header, stats);
        if self.foca.handle_data(packet, &mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
        if is_answer {
            self.end_probe(stats);
        }
        self.filtered = filtered;
        self.capacity.newcomers.take(self.known().saturating_sub(known));
        self.after_call(now, stats);
    }

    /// Fills in the gauges of membership.
    pub(crate) fn measure(&self, stats: &mut Stats) {
        for member in self.foca.iter_membership_state().filter(|member| member.id().instance != self.me().instance) {
            match member.state() {
                State::Alive => stats.members_alive += 1,
                State::Suspect => stats.members_suspected += 1,
                State::Down => stats.members_remembered_down += 1,
            }
        }
        self.probes.measure(stats);
        stats.unwell = u64::from(self.health.factor() - 1);
        stats.patience = self.stretch().into();
    }

    /// Announces this node to the sender of a packet that is addressed to another instance or bump at this address.
    fn announce_if_misaddressed(&mut self, now: Time, src: Identity, dst: Identity, stats: &mut Stats) {
        let me = self.me();
        if dst.addr == me.addr && dst.instance != me.instance {
            self.renewals.note_rival(now, dst);
        }

        let is_due = self.nudged.is_none_or(|last| now.since(last) >= NUDGE_INTERVAL);
        if dst.addr == me.addr && dst != me && src.addr != me.addr && is_due {
            self.nudged = Some(now);
            self.overtake(dst, stats);
            self.announce(src, stats);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Time, stats: &mut Stats) {
        self.adjust();
        while let Some(tick) = self.timers.pop(now) {
            match tick {
                Tick::Swim(timer) => self.handle_swim_timer(now, timer, stats),
                Tick::Buddy => self.find_suspects(now),
                Tick::Seek if self.next_seek.is_some_and(|next| now >= next) => self.seek(now, stats),
                // This timer is outdated: its round of discovery was moved to an earlier time.
                Tick::Seek => {}
            }
        }
    }

    fn handle_swim_timer(&mut self, now: Time, timer: Timer<Identity>, stats: &mut Stats) {
        if self.is_muted(now) {
            self.timers.set(now + ALONE_INTERVAL, Wakeup::Swim, Tick::Swim(timer));
            return;
        }

        if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = &timer
            && self.incarnation_of(*member_id) != Some((*incarnation, true))
            && self.rules.obeys(Rule::SuspectTimerFilter)
        {
            // foca would tell a member that refuted in time that it is down, and so make it change its identity.
            stats.suspect_timers_dropped += 1;
            // If the member has a new identity, the accusation was correct.
            if self.is_active(*member_id) {
                self.health.note_wrong_accusation(member_id.instance);
            }
            return;
        }

        if self.withholds_judgement(now) {
            let later = match &timer {
                Timer::ProbeRandomMember(_) => Some(self.profile.probe_period()),
                Timer::ChangeSuspectToDown { .. } => Some(self.stretched(self.suspicion_max())),
                _ => None,
            };
            if let Some(later) = later {
                self.timers.set(now + later, Wakeup::Swim, Tick::Swim(timer));
                return;
            }
        }

        let is_probe = matches!(timer, Timer::ProbeRandomMember(_));
        if matches!(timer, Timer::RemoveDown(_)) {
            self.sets.forget_sets();
        }
        if self.foca.handle_timer(timer, &mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
        let is_suspicion = |timer: &Timer<Identity>| matches!(timer, Timer::ChangeSuspectToDown { .. });
        if is_probe && !self.collected.timers.iter().any(|(_, timer)| is_suspicion(timer)) {
            self.health.improve();
        }
        self.after_call(now, stats);
    }

    /// Ends a probe that was answered directly, so that the node does not wake for the timer of the indirect probe.
    fn end_probe(&mut self, stats: &mut Stats) {
        let waits = |tick: &Tick| matches!(tick, Tick::Swim(Timer::SendIndirectProbe { .. }));
        let Some(Tick::Swim(timer)) = self.timers.take_first(waits) else { return };
        if self.foca.handle_timer(timer, &mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
    }

    /// Handles a pause of this process. Earlier suspicions restart, because the suspects had no chance to be heard. Under overload they
    /// stay stretched, or each pause would shorten them.
    pub(crate) fn handle_pause(&mut self, now: Time) {
        self.health.note_pause(now);
        self.isolation.restart(now);

        let mut kept = Timers::default();
        while let Some(tick) = self.timers.pop(Time::from_nanos(u64::MAX)) {
            match tick {
                Tick::Swim(timer @ Timer::ChangeSuspectToDown { .. })
                    if self.rules.obeys(Rule::PauseRenewsSuspicions) =>
                {
                    kept.set(now + self.stretched(self.suspicion_max()), Wakeup::Swim, Tick::Swim(timer));
                }
                Tick::Swim(timer @ Timer::RemoveDown(_)) => {
                    kept.set(now + REMOVE_DOWN_AFTER, Wakeup::Swim, Tick::Swim(timer));
                }
                Tick::Swim(timer) => kept.set(now, Wakeup::Swim, Tick::Swim(timer)),
                Tick::Seek => {}
                Tick::Buddy => kept.set(now, Wakeup::Membership, Tick::Buddy),
            }
        }

        self.timers = kept;
        self.next_seek = None;
        self.seek_at(now);
    }

    /// Announces this node to a member.
    pub(crate) fn announce(&mut self, to: Identity, stats: &mut Stats) {
        stats.announces_retried += 1;
        if self.foca.announce(to, &mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
    }

    /// Handles the Welcome of a seed: merges its table, supersedes an earlier instance at this address, and announces this node.
    pub(crate) fn handle_welcome(&mut self, now: Time, from: Identity, table: &[TableEntry], stats: &mut Stats) {
        let me = self.me();
        let predecessors =
            table.iter().map(|entry| entry.identity).filter(|other| other.addr == me.addr && *other != me);
        if let Some(last) = predecessors.max_by_key(|other| (other.bump, other.instance)) {
            self.overtake(last, stats);
        }
        // A joining node must learn of all members, even if they exceed the limit on newcomers per second.
        let room = self.free_capacity(now);
        self.merge_table_of(now, from.instance, table, room, stats);
        self.ensure_active(now, from, stats);
        self.announce(from, stats);
        self.after_call(now, stats);
    }

    /// Refutes a suspicion of this node.
    pub(crate) fn handle_suspected(&mut self, now: Time, who: Identity, incarnation: u16, stats: &mut Stats) {
        // An older incarnation has been refuted already.
        if who == self.me() && incarnation >= self.incarnation() {
            stats.refutations += 1;
            self.apply(now, &[Member::new(who, incarnation, State::Suspect)], stats);
        }
    }

    /// Declares a member down, and gossips that at once. Returns whether it was active.
    pub(crate) fn declare_down(&mut self, now: Time, who: Identity, stats: &mut Stats) -> bool {
        if !self.is_active(who) || self.is_muted(now) {
            return false;
        }
        self.apply(now, &[Member::down(who)], stats);
        if self.foca.gossip(&mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
        self.after_call(now, stats);
        true
    }

    /// Accepts a verified death report. Returns whether the member was active.
    pub(crate) fn confirm_down(&mut self, now: Time, who: Identity, stats: &mut Stats) -> bool {
        let is_active = self.is_active(who);
        if is_active {
            self.apply(now, &[Member::down(who)], stats);
        }
        is_active
    }

    fn apply(&mut self, now: Time, updates: &[Member<Identity>], stats: &mut Stats) {
        if self.is_muted(now) {
            return;
        }
        if self.foca.apply_many(updates.iter().cloned(), true, &mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
        self.after_call(now, stats);
    }

    /// Declares this node gone. From now on it sends nothing but that.
    pub(crate) fn leave(&mut self, now: Time, stats: &mut Stats) {
        self.has_left = true;
        if self.foca.leave_cluster(&mut self.collected).is_err() {
            stats.swim_errors += 1;
        }
        self.after_call(now, stats);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left
    }

    /// Whether this node is silent about itself: it has left, or another process uses its address.
    pub(crate) fn is_muted(&self, now: Time) -> bool {
        self.has_left || self.renewals.is_muted(now)
    }

    /// Takes the timers and notifications that foca has produced.
    fn after_call(&mut self, now: Time, stats: &mut Stats) {
        let has_updates = self.foca.updates_backlog() > 0;
        let mut timers = std::mem::take(&mut self.collected.timers);
        for (after, timer) in timers.drain(..) {
            let after = match &timer {
                Timer::PeriodicGossip(_) if !has_updates => {
                    self.idle_gossip = Some(timer);
                    continue;
                }
                // An unhealthy node probes less often, and allows more time for the answer.
                Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. } => {
                    self.stretched(after).max(after * self.health.factor())
                }
                &Timer::ChangeSuspectToDown { member_id: member, incarnation, .. } => {
                    self.suspects.push_back(SuspectedMember {
                        member,
                        incarnation,
                        is_mine: true,
                        should_notify: true,
                    });
                    self.stretched(after)
                }
                Timer::PeriodicGossip(_) => self.stretched(after),
                _ => after,
            };
            self.timers.set(now + after, Wakeup::Swim, Tick::Swim(timer));
        }
        self.collected.timers = timers;

        self.evict_down(now, stats);
        if let Some((member, number)) = self.collected.probed.take() {
            self.probes.sent(now, member, number, stats);
        }
        if !self.collected.touched.is_empty() {
            let touched = std::mem::take(&mut self.collected.touched);
            self.notice_changes(now, &touched, stats);
        }
        if std::mem::take(&mut self.collected.rejoined) {
            self.notice_renewal(now, stats);
        }

        if has_updates && let Some(timer) = self.idle_gossip.take() {
            self.timers.set(now + self.stretched(self.profile.gossip_interval()), Wakeup::Swim, Tick::Swim(timer));
        }
        if has_updates && !self.buddy_tick_set {
            self.buddy_tick_set = true;
            self.timers.set(now + self.stretched(BUDDY_INTERVAL), Wakeup::Membership, Tick::Buddy);
        }
    }

    /// Updates the active members from foca. Only the touched instances are compared: when a large cluster forms or heals, members arrive
    /// one by one.
    fn notice_changes(&mut self, now: Time, touched: &OrdSet<InstanceId>, stats: &mut Stats) {
        let me = self.me();
        let members = self.foca.iter_members().map(|member| *member.id());
        let present = tables::newest(members.filter(|id| id.instance != me.instance && touched.contains(&id.instance)));

        let mut has_lost_seed = false;
        for instance in touched {
            if let Some(&old) = self.active.get(instance)
                && present.get(instance) != Some(&old)
            {
                has_lost_seed |= self.is_seed(&old);
                self.sets.went(now, &old);
                self.recent.retain(|(_, recent)| recent.instance != *instance);
                if !present.contains_key(instance) {
                    self.reachability.forget(*instance);
                    stats.members_down += 1;
                    self.active.remove(instance);
                    self.changes.push_back(Change::Down(old));
                }
            }
        }

        for (instance, new) in present {
            let change = match self.active.insert(instance, new) {
                Some(old) if old == new => continue,
                Some(_) => Change::Renamed(new),
                None => {
                    stats.members_up += 1;
                    Change::Up(new)
                }
            };
            self.sets.came(&new);
            self.recent.push_back((now, new));
            self.changes.push_back(change);
        }

        while self.recent.len() > RECENT_MAX {
            self.recent.pop_front();
        }
        self.sets.note(me);
        if has_lost_seed && !self.active.values().any(|member| self.is_seed(member)) {
            self.seeks = 0;
            self.seek_at(now);
        }
        self.adjust();
    }

    /// Whether a member is a seed. Without seeds, every member counts as one.
    fn is_seed(&self, member: &Identity) -> bool {
        self.seeds.is_empty() || self.is_at_seed(member)
    }

    fn is_at_seed(&self, member: &Identity) -> bool {
        self.seeds.contains(&member.addr) || self.found_at_seeds.contains(&member.instance)
    }

    fn notice_renewal(&mut self, now: Time, stats: &mut Stats) {
        self.sets.note(self.me());
        self.seeks = 0;
        self.seek_at(now);
        let change = self.renewals.note(now);
        match change {
            Change::Rejoined => stats.rejoins += 1,
            Change::AddressConflict => stats.address_conflicts += 1,
            _ => {}
        }
        self.changes.push_back(change);
    }

    fn find_suspects(&mut self, now: Time) {
        self.buddy_tick_set = false;
        let suspects = self.foca.iter_members().filter(|member| member.state() == State::Suspect);
        // In a large cluster, about sixteen random members notify each suspect.
        let members = self.active.len().max(1) as u64;
        let mut any = false;
        for suspect in suspects {
            any = true;
            let member = *suspect.id();
            let incarnation = suspect.incarnation();
            let should_notify = self.rng.next_u64() % members < 16;
            self.suspects.push_back(SuspectedMember { member, incarnation, is_mine: false, should_notify });
        }
        if any || self.foca.updates_backlog() > 0 {
            self.buddy_tick_set = true;
            self.timers.set(now + self.stretched(BUDDY_INTERVAL), Wakeup::Membership, Tick::Buddy);
        }
    }
}

#[cfg(test)]
mod tests;
