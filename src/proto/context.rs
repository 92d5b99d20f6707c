//! What the parts of a node share: time, membership, what is to be sent, done and woken for.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use smallvec::SmallVec;

use super::admission::Admission;
use super::base::fanout::Fanout;
use super::base::log_throttle::Throttle;
use super::base::round_trip::RoundTrip;
use super::base::start_budget::Budget;
use super::base::subcommands::Parts;
use super::base::timer::Timers;
use super::crdt::{Abilities, ChildKey};
use super::membership::Membership;
use super::simulation::Sites;
use super::transport::links::{Ended, IDLE_TIMEOUT, Links};
use super::transport::outbox::{Gossip, Outbox};
use super::transport::packet::{Codec, Sender};
use super::transport::request_pacing::{Questions, TURN};
use super::transport::transmits::Transmits;
use super::wire::{Exchange, Message, ScopeMessage, encode_sender};
use super::{
    ConnId, Dot, FaultSites, Identity, InstanceId, Output, Reply, RequestId, Rule, Rules, RunId, STATE_TIMEOUT,
    ScopeId, Site, Stats, Time, Wakeup,
};
use crate::config::{Config, ConfigError};
use crate::error::Unavailable;
use crate::status::{Blocked, Event, Standing};

/// How long calls wait for a cluster to let this node in: its predecessor under the same name has to be known to be gone, and
/// firewalls are opened late.
const SHUT_OUT_MAX: Duration = Duration::from_secs(30);

/// How often idle streams are looked for, while there are any.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// How often a [`Notice`] is repeated, for operators who missed it.
const NOTICE_INTERVAL: Duration = Duration::from_secs(3_600);
/// How many distinct causes a log throttle remembers.
pub(crate) const NOTICES_MAX: usize = 256;

/// What a node is, beside its [`Config`].
#[derive(Clone, Debug)]
pub struct Birth {
    /// The advertised address.
    pub addr: SocketAddr,
    /// This instance of the node: random, never used before.
    pub instance: InstanceId,
    /// The seed of every random choice.
    pub seed: [u8; 32],
    /// The wall clock at `Time::ZERO`, in milliseconds since the Unix epoch; only for showing "since when".
    pub wall_ms_at_zero: u64,
    /// Test switches, all off in production.
    pub rules: Rules,
    /// Fault sites, all off in production.
    pub fault_sites: FaultSites,
    /// From which size on a cluster is large; the same for every node.
    pub fanout: Fanout,
}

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
    CrashCheck(u64),
    /// Ask again whether this node was declared down during its pause.
    Hold(u64),
    /// Send a heartbeat.
    Heartbeat,
    /// Ask a member again that has not answered.
    Suspicion(InstanceId),
    /// Ask a member again that was said to be dead.
    DeathReport(InstanceId),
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
    PendingJoin(ConnId),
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
    RefusedBy(SocketAddr, u64),
    /// A node of this machine is refused.
    RefusedHost(IpAddr),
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
    wall_ms_at_zero: u64,
    pub(crate) rules: Rules,
    pub(crate) sites: Sites,
    pub(crate) fanout: Fanout,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) membership: Membership,
    pub(crate) entry: Admission,
    /// How this node stands to its cluster.
    pub(crate) standing: Standing,
    /// Since when the cluster does not let it in, if so.
    shut_out_since: Option<Time>,
    pub(crate) codec: Codec,
    pub(crate) links: Links,
    sweep_set: bool,
    pub(crate) transmits: Transmits,
    pub(crate) outbox: Outbox,
    pub(crate) questions: Questions,
    pub(crate) gossip: Gossip,
    gossip_set: bool,
    /// When something was not passed on last because too much else was.
    pub(crate) gossip_full: Option<Time>,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) timers: Timers<Alarm>,
    pub(crate) stats: Stats,
    /// What an operator was told lately.
    notices: Throttle<Notice>,
    pub(crate) peers: BTreeMap<InstanceId, Peer>,
    pub(crate) budget: Budget,
    pub(crate) round_trip: RoundTrip,
    runs: u64,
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
    /// See [`Node::serving_calls`](super::Node::serving_calls).
    pub(crate) serves_calls: bool,
    /// The scopes that get the events of the whole node.
    scopes: BTreeSet<ScopeId>,
}

impl Context {
    pub(crate) fn new(config: &Config, birth: &Birth, now: Time) -> Result<Context, ConfigError> {
        let me = Identity { addr: birth.addr, bump: 0, instance: birth.instance };
        let name: Arc<str> = config.name.clone().unwrap_or_else(|| birth.addr.to_string()).into();
        let mut rng = ChaCha8Rng::from_seed(birth.seed);
        let mut swim_seed = [0; 32];
        rng.fill_bytes(&mut swim_seed);
        let limits = &config.limits;
        let codec = match config.security.keys() {
            None => Codec::plaintext(&config.cluster),
            // Never in plaintext for want of a key.
            Some([]) => return Err(ConfigError { reasons: vec!["security is a keyring and has no keys".into()] }),
            Some(keys) => {
                let sender = Sender { instance: birth.instance, salt: rng.next_u64().to_be_bytes() };
                Codec::keyed(&config.cluster, keys, sender)
            }
        };
        Ok(Context {
            now,
            name,
            wall_ms_at_zero: birth.wall_ms_at_zero,
            rules: birth.rules,
            sites: Sites::new(birth.fault_sites, birth.instance),
            fanout: birth.fanout,
            rng,
            membership: Membership::new(me, config, birth.rules, swim_seed, now),
            entry: Admission::new(now, config).advertising(birth.addr, birth.rules),
            standing: Standing::Looking,
            shut_out_since: None,
            codec,
            links: Links::new(limits.streams_max, limits.stream_backlog_bytes_max),
            sweep_set: false,
            transmits: Transmits::default(),
            outbox: Outbox::default(),
            questions: Questions::new(birth.instance, birth.fanout),
            gossip: Gossip::default(),
            gossip_set: false,
            gossip_full: None,
            outputs: VecDeque::new(),
            timers: Timers::default(),
            stats: Stats::default(),
            notices: Throttle::new(NOTICE_INTERVAL, NOTICES_MAX),
            peers: BTreeMap::new(),
            budget: Budget::new(config.limits.starting_max),
            round_trip: RoundTrip::default(),
            runs: 0,
            parts: Default::default(),
            via: None,
            draining: false,
            leave_stage: i8::MAX,
            state_timeout: STATE_TIMEOUT,
            crashed: BTreeSet::new(),
            serves_calls: false,
            scopes: BTreeSet::new(),
            config: config.clone(),
        })
    }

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

    /// Sets the join status, and tracks since when the cluster has not admitted this node.
    pub(crate) fn set_standing(&mut self, standing: Standing) {
        self.shut_out_since = match standing {
            Standing::Refused { .. } | Standing::Unheard { .. } | Standing::OtherIpVersion { .. } => {
                self.shut_out_since.or(Some(self.now))
            }
            Standing::Looking => self.shut_out_since,
            Standing::Alone | Standing::Member => None,
        };
        self.standing = standing;
    }

    /// Whether the cluster did not admit this node, and it has neither joined nor started its own since.
    pub(crate) fn is_shut_out(&self) -> bool {
        self.shut_out_since.is_some()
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

    /// Subscribes a scope to [`notify_scopes`](Self::notify_scopes).
    pub(crate) fn add_scope(&mut self, scope: ScopeId) {
        self.scopes.insert(scope);
    }

    /// Emits an event in every scope.
    pub(crate) fn notify_scopes(&mut self, event: &Event) {
        self.outputs.extend(self.scopes.iter().map(|&scope| Output::Event { scope, event: event.clone() }));
    }

    /// Returns whether a notice is due, and counts it as reported if so.
    pub(crate) fn should_report(&mut self, notice: Notice) -> bool {
        self.notices.note(self.now, notice).is_some()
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
    pub(crate) fn schedule_questions(&mut self) {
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

    /// Sends a message at once in a datagram of its own, outside any batch.
    pub(crate) fn send_datagram(&mut self, to: SocketAddr, message: &Message) {
        self.transmits.push_message(&mut self.codec, self.membership.me(), to, message, &mut self.stats);
    }

    /// Encrypts a finished packet and queues it as a datagram.
    pub(crate) fn transmit(&mut self, to: SocketAddr, packet: &[u8]) {
        self.transmits.push(&mut self.codec, to, packet);
    }

    /// Starts a packet in `buffer`, with the header and the sender.
    pub(crate) fn begin_packet(&self, buffer: &mut Vec<u8>) {
        self.codec.begin(buffer, &[]);
        encode_sender(buffer, self.me());
    }

    /// Returns a new frame that has no messages yet.
    pub(crate) fn frame(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(256);
        self.begin_packet(&mut frame);
        frame
    }

    /// Sends a message in a frame of its own on this connection.
    pub(crate) fn send_on(&mut self, conn: ConnId, message: &Message) {
        let mut frame = self.frame();
        self.stats.encode(&mut frame, message);
        self.links.send_on(conn, frame, &mut self.codec, &mut self.outputs);
    }

    /// Sends a frame to a member.
    pub(crate) fn send_frame(&mut self, to: Identity, frame: Vec<u8>) {
        self.links.send(self.now, to, frame, &mut self.codec, &mut self.outputs, &mut self.stats);
        self.set_sweep_timer();
    }

    /// Schedules a [`sweep`](Self::sweep) if any connection may need one.
    pub(crate) fn schedule_sweep(&mut self) {
        if !self.sweep_set && !self.links.is_at_rest() {
            self.set_sweep_timer();
        }
    }

    fn set_sweep_timer(&mut self) {
        if !std::mem::replace(&mut self.sweep_set, true) {
            self.set_timer(SWEEP_INTERVAL, Wakeup::Stream, Alarm::Sweep);
        }
    }

    /// Closes and returns the connections that are idle or whose handshake is overdue.
    pub(crate) fn sweep(&mut self) -> Vec<Ended> {
        self.sweep_set = false;
        let idle_max = if self.sites.fires(Site::CloseStream) { Duration::from_secs(1) } else { IDLE_TIMEOUT };
        self.links.sweep(self.now, idle_max, &mut self.outputs)
    }

    /// Schedules the next round of gossip after one has ended, if rumours are left.
    pub(crate) fn schedule_gossip(&mut self) {
        self.gossip_set = !self.gossip.is_empty() && self.size() > 1;
        if self.gossip_set {
            self.set_timer(self.config.profile.gossip_interval(), Wakeup::Gossip, Alarm::Gossip);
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
