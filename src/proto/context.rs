//! What the parts of a node share: time, membership, what is to be sent, done and woken for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand_core::Rng;
use smallvec::SmallVec;

use super::admission::Entry;
use super::base::fanout::Fanout;
use super::base::log_throttle::Throttle;
use super::base::round_trip::RoundTrip;
use super::base::start_budget::Budget;
use super::base::subcommands::Parts;
use super::base::timer::Timers;
use super::crdt::{Abilities, ChildKey};
use super::membership::Membership;
use super::simulation::Sites;
use super::transport::links::Links;
use super::transport::outbox::{Gossip, Outbox};
use super::transport::packet::Codec;
use super::transport::request_pacing::{Questions, TURN};
use super::wire::{Exchange, Message, ScopeMessage, encode_sender};
use super::{
    ConnId, Dot, Identity, InstanceId, Output, Reply, RequestId, Rule, Rules, RunId, ScopeId, Stats, Time, Wakeup,
};
use crate::config::Config;
use crate::error::Unavailable;
use crate::status::{Blocked, Event, Standing};

/// How long calls wait for a cluster to let this node in: its predecessor under the same name has to be known to be gone, and
/// firewalls are opened late.
const SHUT_OUT_MAX: Duration = Duration::from_secs(30);

/// How often idle streams are looked for, while there are any.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// What a timer is for. Whoever is woken looks whether there is still something to do.
#[derive(Clone, Debug)]
pub(crate) enum Alarm {
    /// Ask again in these rounds.
    Ask(ScopeId, SmallVec<[(ChildKey, u32); 1]>),
    /// Begin the rounds that have gathered.
    AskTick(ScopeId),
    /// Ask the next members.
    Questions,
    /// A start that takes long gives its slot in the budget up.
    Slots,
    /// The same for a slot of the reserve.
    Reserve(ScopeId, ChildKey),
    /// Tell the node of a child that a call still waits for it.
    Reminder(ScopeId, ChildKey),
    /// Tell of children that are still starting.
    Starts(ScopeId),
    /// The same for stops.
    Stops(ScopeId),
    /// A parcel of starts, by the last life in it.
    Parcel(ScopeId, Dot),
    /// Tell how far the starts are that are under way.
    Progress(ScopeId),
    /// Repeat a direct message.
    Direct(ScopeId, ChildKey, u32),
    /// A backoff ends.
    Backoff(ScopeId, ChildKey, RunId),
    /// The safety net.
    Sync,
    /// Pass rumours on.
    Gossip,
    /// Look whether a scope may settle.
    Settle(ScopeId),
    /// Bring start-up children in line with the lists of the members.
    Lists(ScopeId),
    /// A pull may be overdue or wanted.
    Exchange(ScopeId),
    /// Close idle streams.
    Sweep,
    /// Choose watchers, and dial those that are missing.
    Watch,
    /// Go on with the look of this number.
    Look(u64),
    /// Ask again whether this node was declared down during its pause.
    Hold(u64),
    /// Send a heartbeat.
    Heartbeat,
    /// Ask a member again that has not answered.
    Suspicion(InstanceId),
    /// Ask a member again that was said to be dead.
    Obituary(InstanceId),
    /// Search again for an unknown child.
    Find(ScopeId, u64),
    /// Ask again what has become of a child.
    Inquiry(ScopeId, ChildKey, u64),
    /// Tell again of removals.
    Removals(ScopeId, u64),
    /// Go on with the sets that are applied.
    Sets(ScopeId),
    /// Look whether this node still waits for a place.
    Place(ScopeId),
    /// Look whether children have waited long enough for nodes that are gone.
    Absence(ScopeId),
    /// Take the names of fields out of the next records.
    Names(ScopeId),
    /// Check the transfers of state.
    Transfers(ScopeId),
    /// Look whether this node may leave.
    Leave,
    /// Forget writers that are long dead.
    Prune,
    /// Go on with the visits to seeds.
    Visit,
    /// Ask again who wants to join over this stream.
    Dialler(ConnId),
}

impl Alarm {
    /// Whether it does no harm before its time: whoever is woken looks whether there is something to do. Not the end of a
    /// backoff or of a search, which is promised, nor a look that is remembered as set.
    fn may_be_early(&self) -> bool {
        matches!(
            self,
            Alarm::Ask(..) | Alarm::Direct(..) | Alarm::Sync | Alarm::Gossip | Alarm::Settle(_) | Alarm::Sweep
        )
    }
}

/// Something about other nodes that an operator is told.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Notice {
    /// The node at this address does not want this one, for the reason with this hash.
    Unwanted(SocketAddr, u64),
    /// A node of this machine is refused.
    Stranger(IpAddr),
    /// This member lives, and these packets do not pass.
    Unreached(InstanceId, Blocked),
}

/// What this node remembers of another instance, beside its membership.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// Since when it has been asked without answering anything.
    pub(crate) unanswered_since: Option<Time>,
    /// When it was last sent this node's table, unasked members excepted.
    pub(crate) table_sent: Option<Time>,
    /// When its table was last asked for.
    pub(crate) table_asked: Option<Time>,
    /// When it became active.
    pub(crate) up_since: Time,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) now: Time,
    pub(crate) config: Config,
    pub(crate) name: Arc<str>,
    pub(crate) wall_ms_at_zero: u64,
    pub(crate) rules: Rules,
    pub(crate) sites: Sites,
    pub(crate) fanout: Fanout,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) membership: Membership,
    pub(crate) entry: Entry,
    /// How this node stands to its cluster.
    pub(crate) standing: Standing,
    /// Since when the cluster does not let it in, if so.
    pub(crate) shut_out_since: Option<Time>,
    pub(crate) codec: Codec,
    pub(crate) links: Links,
    pub(crate) sweep_set: bool,
    pub(crate) outbox: Outbox,
    pub(crate) questions: Questions,
    pub(crate) gossip: Gossip,
    pub(crate) gossip_set: bool,
    /// When something was not passed on last because too much else was.
    pub(crate) gossip_full: Option<Time>,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) timers: Timers<Alarm>,
    pub(crate) stats: Stats,
    /// What an operator was told lately.
    pub(crate) notices: Throttle<Notice>,
    pub(crate) peers: BTreeMap<InstanceId, Peer>,
    pub(crate) budget: Budget,
    pub(crate) round_trip: RoundTrip,
    pub(crate) runs: u64,
    pub(crate) parts: Parts,
    /// While messages that came through another member are handled: that member.
    pub(crate) via: Option<Identity>,
    pub(crate) draining: bool,
    /// While this node leaves, it gives away children up to this stage.
    pub(crate) leave_stage: i8,
    /// For how long a transfer of state may make no progress.
    pub(crate) state_timeout: Duration,
    /// Members whose process has ended as far as this node can see, until scopes are told that they are gone.
    pub(crate) crashed: BTreeSet<InstanceId>,
}

impl Context {
    pub(crate) fn me(&self) -> Identity {
        self.membership.me()
    }

    /// Milliseconds since the Unix epoch, for showing only.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms_at_zero + self.now.as_nanos() / 1_000_000
    }

    pub(crate) fn next_run(&mut self) -> RunId {
        self.runs += 1;
        RunId(self.runs)
    }

    /// Why calls that wait for this node to settle fail, once the cluster has not let it in for long enough. Before that it
    /// mostly passes by itself.
    pub(crate) fn shut_out(&self) -> Option<Unavailable> {
        let is_long = self.shut_out_since.is_some_and(|since| self.now.since(since) >= SHUT_OUT_MAX);
        match self.standing {
            Standing::Refused { .. } if is_long => Some(Unavailable::Refused),
            Standing::Unheard { .. } if is_long => Some(Unavailable::Unheard),
            Standing::OtherIpVersion { .. } if is_long => Some(Unavailable::OtherIpVersion),
            _ => None,
        }
    }

    /// The number of members, this one included.
    pub(crate) fn size(&self) -> usize {
        self.membership.active().len() + 1
    }

    /// Whether members are so few that each may deal with every other at once. Where they are many that would be the
    /// square of their number, so what has to get around goes from one to the next.
    pub(crate) fn is_small(&self) -> bool {
        self.membership.active().len() <= self.fanout.max()
    }

    pub(crate) fn set_timer(&mut self, after: Duration, reason: Wakeup, alarm: Alarm) {
        /// Whatever an alarm sets rings in a later input: what goes on without a pause would otherwise let in nothing else.
        const LATER: Duration = Duration::from_nanos(1);
        let after = self.sites.ring_after(after, alarm.may_be_early());
        self.timers.set(self.now + after.max(LATER), reason, alarm);
    }

    /// Has a round ask again after a time. Those of a bulk share a timer.
    pub(crate) fn set_ask_timer(&mut self, after: Duration, scope: ScopeId, round: (ChildKey, u32)) {
        match self.timers.last_mut(self.now + after, Wakeup::Ask) {
            Some(Alarm::Ask(of, rounds)) if *of == scope => rounds.push(round),
            _ => self.set_timer(after, Wakeup::Ask, Alarm::Ask(scope, [round].into())),
        }
    }

    pub(crate) fn event(&mut self, scope: ScopeId, event: Event) {
        self.outputs.push_back(Output::Event { scope, event });
    }

    pub(crate) fn reply(&mut self, request: RequestId, reply: Reply) {
        if request.is_part() {
            return self.parts.answer(request, reply);
        }
        self.outputs.push_back(Output::Reply { request, reply });
    }

    pub(crate) fn peer(&mut self, instance: InstanceId) -> &mut Peer {
        self.peers.entry(instance).or_default()
    }

    pub(crate) fn send(&mut self, to: Identity, message: &Message) {
        self.outbox.push(to, message);
    }

    pub(crate) fn send_scoped(&mut self, to: Identity, scope: ScopeId, message: ScopeMessage) {
        self.outbox.push_scoped(to, scope, message);
    }

    /// Asks a member something that many are asked at once.
    pub(crate) fn ask(&mut self, to: Identity, scope: ScopeId, question: ScopeMessage) {
        if self.is_small() {
            self.send_scoped(to, scope, question);
        } else {
            self.questions.push(to, scope, question);
        }
    }

    /// Tells members something that all of them answer. Each gets it whole or not at all.
    pub(crate) fn ask_all(&mut self, to: impl Iterator<Item = Identity>, scope: ScopeId, messages: &[ScopeMessage]) {
        if self.is_small() {
            self.outbox.push_together(to, scope, messages.iter().cloned());
        } else {
            self.questions.push_together(to, scope, messages);
        }
    }

    /// Asks a member something through another one.
    pub(crate) fn ask_through(&mut self, relay: Identity, question: &Message) {
        if self.is_small() {
            self.send(relay, question);
        } else {
            self.questions.push_relayed(relay, question);
        }
    }

    /// Lets the next members be asked when their turn comes.
    pub(crate) fn follow_questions(&mut self) {
        if self.questions.needs_turn() {
            self.set_timer(TURN, Wakeup::Ask, Alarm::Questions);
        }
    }

    /// How long it takes to ask all members.
    pub(crate) fn asking_time(&self) -> Duration {
        TURN * self.questions.turns(self.membership.active().len())
    }

    /// Tells every member, where they are few.
    pub(crate) fn send_to_all(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.outbox.push_to_all(self.membership.active().values().copied(), scope, message);
        }
    }

    /// Tells everybody: directly in a small cluster, by gossip in a large one.
    pub(crate) fn publish(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.send_to_all(scope, message);
        } else {
            self.spread(scope, message);
        }
    }

    /// Sends a step of an exchange, which always takes a stream.
    pub(crate) fn send_exchange(&mut self, to: Identity, scope: ScopeId, step: Exchange) {
        self.send_on_stream(to, scope, ScopeMessage::Exchange(step));
    }

    /// Sends something that has to arrive before the next step of an exchange.
    pub(crate) fn send_on_stream(&mut self, to: Identity, scope: ScopeId, message: ScopeMessage) {
        let mut frame = self.frame();
        self.stats.encode(&mut frame, &Message::Scope(scope));
        self.stats.encode(&mut frame, &Message::Scoped(message));
        self.send_frame(to, frame);
    }

    /// A frame with nothing in it but who sends it.
    pub(crate) fn frame(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(256);
        self.codec.begin(&mut frame, &[]);
        encode_sender(&mut frame, self.me());
        frame
    }

    /// Sends a frame to a member.
    pub(crate) fn send_frame(&mut self, to: Identity, frame: Vec<u8>) {
        self.links.send(self.now, to, frame, &mut self.codec, &mut self.outputs, &mut self.stats);
        if !self.sweep_set {
            self.sweep_set = true;
            self.set_timer(SWEEP_INTERVAL, Wakeup::Stream, Alarm::Sweep);
        }
    }

    /// Lets a fresh record ride on what is sent anyway, and on packets of its own while there is any.
    pub(crate) fn spread(&mut self, scope: ScopeId, message: ScopeMessage) {
        let members = self.size();
        if members == 1 {
            return;
        }
        if !self.gossip.add(scope, message, members, self.me().instance) {
            self.stats.gossip_dropped += 1;
            if self.gossip.is_full() {
                self.gossip_full = Some(self.now);
            }
        } else if !self.gossip_set {
            self.gossip_set = true;
            self.set_timer(self.config.profile.gossip_interval(), Wakeup::Gossip, Alarm::Gossip);
        }
    }

    /// How long to wait for an answer before asking again for the `attempt`th time. Members that are busy with a bulk
    /// answer late; asking them twice would make it later.
    pub(crate) fn ask_retry(&self, attempt: u32) -> Duration {
        self.round_trip.retry(self.now, attempt, self.asking_time())
    }

    /// The same for what a user's call waits for. That is little beside Asks, and the overload may be over in the next moment.
    pub(crate) fn call_retry(&self, attempt: u32) -> Duration {
        const CALL_RETRY_MAX: Duration = Duration::from_secs(6);
        self.ask_retry(attempt).min(CALL_RETRY_MAX)
    }

    /// Whether this node writes and reads sequels. All do but those that stand for the first release in a simulation.
    pub(crate) fn knows_sequels(&self) -> bool {
        !self.rules.lacks(Rule::ListsAreFollowed)
    }

    /// What this node can do: everything, unless it stands for a released revision in a simulation.
    pub(crate) fn abilities(&self) -> Abilities {
        if self.rules.lacks(Rule::ListsAreFollowed) {
            Abilities::default()
        } else if self.rules.lacks(Rule::StateIsChunked) {
            Abilities::V0_1_1
        } else {
            Abilities::ALL
        }
    }

    /// A fraction in [0, 1) for jitter.
    pub(crate) fn fraction(&mut self) -> f64 {
        (self.rng.next_u64() >> 40) as f64 / (1u64 << 24) as f64
    }
}
