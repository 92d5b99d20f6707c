//! The state that all parts of a node share: time, membership, outgoing messages, outputs and timers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use smallvec::SmallVec;

use super::admission::Admission;
use super::base::fanout::Fanout;
use super::base::log_throttle::LogThrottle;
use super::base::round_trip::RoundTrip;
use super::base::silence::Silence;
use super::base::start_budget::StartBudget;
use super::base::subcommands::Subcommands;
use super::base::timer::Timers;
use super::crdt::{Capabilities, ChildKey};
use super::membership::Membership;
use super::simulation::Sites;
use super::transport::links::{Ended, IDLE_TIMEOUT, Links};
use super::transport::outbox::{Gossip, Outbox};
use super::transport::packet::{Codec, Sender};
use super::transport::request_pacing::{RequestPacer, TURN};
use super::transport::transmits::Transmits;
use super::wire::{Exchange, Message, ScopeMessage, encode_sender};
use super::{
    ConnId, Dot, FaultSites, Identity, InstanceId, Output, Reply, RequestId, Rule, Rules, RunId, STATE_TIMEOUT,
    ScopeId, Site, Stats, Time, Wakeup,
};
use crate::config::{Config, ConfigError};
use crate::error::Unavailable;
use crate::status::{Blocked, Event, Standing};

/// How long commands wait for the cluster to admit this node. A predecessor with the same name must be declared down first, and firewalls
/// are sometimes opened late.
const SHUT_OUT_MAX: Duration = Duration::from_secs(30);

/// How often idle connections are closed, while there are connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// How often a [`Notice`] is repeated, for operators who missed it.
const NOTICE_INTERVAL: Duration = Duration::from_secs(3_600);
/// How many distinct causes a log throttle remembers.
pub(crate) const NOTICES_MAX: usize = 256;

/// The parameters of a node that are not in its [`Config`].
#[derive(Clone, Debug)]
pub struct NodeParams {
    /// The advertised address.
    pub addr: SocketAddr,
    /// This instance of the node: random, never used before.
    pub instance: InstanceId,
    /// The seed of every random choice.
    pub seed: [u8; 32],
    /// The wall clock at `Time::ZERO`, in milliseconds since the Unix epoch. Used only for display.
    pub wall_ms_at_zero: u64,
    /// Test switches, all off in production.
    pub rules: Rules,
    /// Fault sites, all off in production.
    pub fault_sites: FaultSites,
    /// The size from which a cluster counts as large. Must be the same on every node.
    pub fanout: Fanout,
}

/// The purpose of a timer. Timers are never cancelled: each handler checks whether there is still something to do.
#[derive(Clone, Debug)]
pub(crate) enum Timer {
    /// A timer of a scope.
    Scope(ScopeId, ScopeTimer),
    /// Ask the next members.
    Questions,
    /// A slow start gives up its slot in the budget.
    Slots,
    /// Run reconciliation and anti-entropy.
    Sync,
    /// Send a round of gossip.
    Gossip,
    /// Close idle connections.
    Sweep,
    /// Choose watchers, and dial those that are missing.
    Watch,
    /// Continue the crash check with this number.
    CrashCheck(u64),
    /// Ask again whether this node was declared down during its pause.
    Hold(u64),
    /// Send a heartbeat.
    Heartbeat,
    /// Ask a silent member again.
    Suspicion(InstanceId),
    /// Probe a member again that was reported down.
    DeathReport(InstanceId),
    /// Check the progress of the leave.
    Leave,
    /// Prune the writers that have long been down.
    Prune,
    /// Continue the visits to seeds.
    Visit,
    /// Repeat the UDP check of the node that wants to join over this connection.
    PendingJoin(ConnId),
}

/// What a timer of a scope is for.
#[derive(Clone, Debug)]
pub(crate) enum ScopeTimer {
    /// Check whether this node still waits for a place.
    Place,
    /// A child may have waited long enough for its node.
    NodeWait,
    /// A pull may have stalled, or be due.
    Sync,
    /// Check whether this node may settle.
    Settle,
    /// Remind the node of a child that a call still waits for it.
    Reminder(ChildKey),
    /// A slow start gives up its slot of the reserve.
    Reserve(ChildKey),
    /// Send the record of a child again.
    Put(ChildKey, u32),
    /// Send a batch of starts again. It is named by its last version.
    Batch(Dot),
    /// Send a group of removals again.
    Removals(u64),
    /// Bring the start-up children in line with the lists of the members.
    StartupList,
    /// Rewrite the next records for a 0.1.0 or 0.1.1 node.
    Downgrade,
    /// Ask again in these rounds.
    Ask(SmallVec<[(ChildKey, u32); 1]>),
    /// Let the queued rounds ask.
    AskTick,
    /// A backoff ends.
    Backoff(ChildKey, RunId),
    /// Publish the claims of children that are still starting.
    StartClaims,
    /// Publish the claims of children that are still stopping.
    StopClaims,
    /// Report the progress of many starts.
    Progress,
    /// Check the state transfers.
    Transfers,
    /// Search for an unknown child again.
    Search(u64),
    /// Ask again what has become of a watched child.
    Inquiry(ChildKey, u64),
    /// Take the next turn of each apply.
    Apply,
    /// A kind was at its limit of on-demand children.
    Limit(crate::spec::Kind),
    /// Check the stops of runs that may save.
    Stops,
    /// Something is due in the store.
    Store,
}

impl Timer {
    /// Whether firing early is harmless. It is not for the end of a backoff or a search, whose duration is promised, or for a timer whose
    /// owner remembers that it is set.
    fn may_be_early(&self) -> bool {
        matches!(
            self,
            Timer::Scope(_, ScopeTimer::Ask(_) | ScopeTimer::Put(..) | ScopeTimer::Settle)
                | Timer::Sync
                | Timer::Gossip
                | Timer::Sweep
        )
    }
}

/// A problem with another node that is reported to the operator at a limited rate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Notice {
    /// The node at this address refuses this one, for the reason with this hash.
    RefusedBy(SocketAddr, u64),
    /// This node refuses a node on this host.
    RefusedHost(IpAddr),
    /// This member is alive, but these packets are blocked.
    Unreached(InstanceId, Blocked),
}

/// What this node tracks about a member, apart from its membership.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// When this node last answered its request for the member table.
    pub(crate) table_sent: Option<Time>,
    /// When this node last requested its table.
    pub(crate) table_asked: Option<Time>,
    /// When it became active.
    pub(crate) up_since: Time,
}

/// The shared state of a node, which is passed to every part.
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
    pub(crate) admission: Admission,
    /// The join status that was last reported.
    pub(crate) standing: Standing,
    /// The last [`Event::JoinRefused`], for scopes that are joined before it is repeated.
    pub(crate) last_refusal: Option<Event>,
    /// Since when the cluster has not admitted this node.
    shut_out_since: Option<Time>,
    pub(crate) codec: Codec,
    pub(crate) links: Links,
    sweep_set: bool,
    pub(crate) transmits: Transmits,
    pub(crate) outbox: Outbox,
    pub(crate) questions: RequestPacer,
    pub(crate) gossip: Gossip,
    gossip_set: bool,
    /// When a rumour was last dropped because the gossip queue was full.
    pub(crate) gossip_full: Option<Time>,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) timers: Timers<Timer>,
    pub(crate) stats: Stats,
    notices: LogThrottle<Notice>,
    pub(crate) peers: BTreeMap<InstanceId, Peer>,
    /// The members that have left all asks unanswered.
    pub(crate) unanswered: Silence,
    pub(crate) budget: StartBudget,
    pub(crate) round_trip: RoundTrip,
    runs: u64,
    pub(crate) subcommands: Subcommands,
    /// The relaying member, while relayed messages are handled.
    pub(crate) via: Option<Identity>,
    /// When the last pause ended in which this node may have been declared down, until it has stopped the runs from before that.
    pub(crate) resumed: Option<Time>,
    pub(crate) draining: bool,
    /// Whether an operator has drained this node.
    pub(crate) is_drained: bool,
    /// A leaving node drains the children up to this stage.
    pub(crate) leave_stage: i8,
    /// How long a state transfer may make no progress.
    pub(crate) state_timeout: Duration,
    /// The members that were found to have crashed, until the scopes are notified that they are down.
    pub(crate) crashed: BTreeSet<InstanceId>,
    /// See [`Node::serving_calls`](super::Node::serving_calls).
    pub(crate) serves_calls: bool,
    /// The scopes that get the events of the whole node.
    scopes: BTreeSet<ScopeId>,
}

impl Context {
    pub(crate) fn new(config: &Config, birth: &NodeParams, now: Time) -> Result<Context, ConfigError> {
        let me = Identity { addr: birth.addr, bump: 0, instance: birth.instance };
        let name: Arc<str> = config.name.clone().unwrap_or_else(|| birth.addr.to_string()).into();
        let mut rng = ChaCha8Rng::from_seed(birth.seed);
        let mut swim_seed = [0; 32];
        rng.fill_bytes(&mut swim_seed);
        let limits = &config.limits;
        let codec = match config.security.keys() {
            None => Codec::plaintext(&config.cluster),
            // Never fall back to plaintext because keys are missing.
            Some([]) => return Err(ConfigError { reasons: vec!["security is a keyring without keys".into()] }),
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
            admission: Admission::new(now, config).advertising(birth.addr, birth.rules),
            standing: Standing::Looking,
            last_refusal: None,
            shut_out_since: None,
            codec,
            links: Links::new(limits.streams_max, limits.stream_backlog_bytes_max),
            sweep_set: false,
            transmits: Transmits::default(),
            outbox: Outbox::default(),
            questions: RequestPacer::new(birth.instance, birth.fanout),
            gossip: Gossip::default(),
            gossip_set: false,
            gossip_full: None,
            outputs: VecDeque::new(),
            timers: Timers::default(),
            stats: Stats::default(),
            notices: LogThrottle::new(NOTICE_INTERVAL, NOTICES_MAX),
            peers: BTreeMap::new(),
            unanswered: Silence::default(),
            budget: StartBudget::new(config.limits.starting_max),
            round_trip: RoundTrip::default(),
            runs: 0,
            subcommands: Default::default(),
            via: None,
            resumed: None,
            draining: false,
            is_drained: false,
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

    /// Returns the milliseconds since the Unix epoch. Used only for display.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms_at_zero + self.now.as_nanos() / 1_000_000
    }

    pub(crate) fn next_run(&mut self) -> RunId {
        self.runs += 1;
        RunId(self.runs)
    }

    /// Counts a request to a store, and returns a number for it that this node has never used.
    pub(crate) fn next_store_ticket(&mut self) -> u64 {
        self.stats.store_requests += 1;
        self.stats.store_requests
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

    /// Returns the error for commands that wait for this node to settle, once the cluster has not admitted it for [`SHUT_OUT_MAX`]. Shorter
    /// refusals usually resolve themselves.
    pub(crate) fn shut_out(&self) -> Option<Unavailable> {
        let is_long = self.shut_out_since.is_some_and(|since| self.now.since(since) >= SHUT_OUT_MAX);
        match self.standing {
            Standing::Refused { .. } if is_long => Some(Unavailable::Refused),
            Standing::Unheard { .. } if is_long => Some(Unavailable::Unheard),
            Standing::OtherIpVersion { .. } if is_long => Some(Unavailable::OtherIpVersion),
            _ => None,
        }
    }

    /// Returns the number of members, including this one.
    pub(crate) fn size(&self) -> usize {
        self.membership.active().len() + 1
    }

    /// Whether the cluster is small enough for every member to contact all others at once. In a large cluster that would cost the square of
    /// its size, so updates spread by gossip.
    pub(crate) fn is_small(&self) -> bool {
        self.membership.active().len() <= self.fanout.max()
    }

    pub(crate) fn set_timer(&mut self, after: Duration, reason: Wakeup, timer: Timer) {
        /// A timer that another timer sets fires in a later input. Otherwise a chain of timers could starve all other inputs.
        const LATER: Duration = Duration::from_nanos(1);
        let after = self.sites.timer_delay(after, timer.may_be_early());
        self.timers.set(self.now + after.max(LATER), reason, timer);
    }

    /// Schedules the retry of a start round. The rounds of a batch share one timer.
    pub(crate) fn set_ask_timer(&mut self, after: Duration, scope: ScopeId, round: (ChildKey, u32)) {
        match self.timers.last_mut(self.now + after, Wakeup::Ask) {
            Some(Timer::Scope(of, ScopeTimer::Ask(rounds))) if *of == scope => rounds.push(round),
            _ => self.set_scope_timer(scope, after, Wakeup::Ask, ScopeTimer::Ask([round].into())),
        }
    }

    pub(crate) fn set_scope_timer(&mut self, scope: ScopeId, after: Duration, reason: Wakeup, timer: ScopeTimer) {
        self.set_timer(after, reason, Timer::Scope(scope, timer));
    }

    /// Returns how long to wait for a member. Under overload that is longer than usual, because its answer may wait unread on either node.
    pub(crate) fn patience(&self, usual: Duration) -> Duration {
        if self.rules.lacks(Rule::LatenessDelaysExcuses) { usual } else { self.membership.stretched(usual) }
    }

    /// Whether a member has been silent for `confirm_timeout`, so that starts and commands go ahead without it.
    pub(crate) fn is_silent(&self, silence: &Silence, member: InstanceId) -> bool {
        let lasted = silence.of(self.now, member).zip(self.config.confirm_timeout);
        lasted.is_some_and(|(lasted, timeout)| lasted >= self.patience(timeout))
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
        if request.is_subcommand() {
            return self.subcommands.answer(request, reply);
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

    /// Sends a member a question that many members get at once. In a large cluster, such questions are paced.
    pub(crate) fn ask(&mut self, to: Identity, scope: ScopeId, question: ScopeMessage) {
        if self.is_small() {
            self.send_scoped(to, scope, question);
        } else {
            self.questions.push(to, scope, question);
        }
    }

    /// Sends messages that all of these members answer. Each gets all of them or none.
    pub(crate) fn ask_all(&mut self, to: impl Iterator<Item = Identity>, scope: ScopeId, messages: &[ScopeMessage]) {
        if self.is_small() {
            self.outbox.push_together(to, scope, messages.iter().cloned());
        } else {
            self.questions.push_together(to, scope, messages);
        }
    }

    /// Sends a question through a relay.
    pub(crate) fn ask_through(&mut self, relay: Identity, question: &Message) {
        if self.is_small() {
            self.send(relay, question);
        } else {
            self.questions.push_relayed(relay, question);
        }
    }

    /// Schedules the next turn of paced questions, if any are waiting.
    pub(crate) fn schedule_questions(&mut self) {
        if self.questions.needs_turn() {
            self.set_timer(TURN, Wakeup::Ask, Timer::Questions);
        }
    }

    /// Returns how long it takes to ask all members.
    pub(crate) fn asking_time(&self) -> Duration {
        TURN * self.questions.turns(self.membership.active().len())
    }

    /// Sends a message to every member of a small cluster. Does nothing in a large one.
    pub(crate) fn send_to_all(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.outbox.push_to_all(self.membership.active().values().copied(), scope, message);
        }
    }

    /// Sends a message to every member: directly in a small cluster, by gossip in a large one.
    pub(crate) fn publish(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.send_to_all(scope, message);
        } else {
            self.spread(scope, message);
        }
    }

    /// Sends a step of an exchange, always over TCP.
    pub(crate) fn send_exchange(&mut self, to: Identity, scope: ScopeId, step: Exchange) {
        self.send_on_stream(to, scope, ScopeMessage::Exchange(step));
    }

    /// Sends a message over TCP, so that it arrives before the next step of an exchange.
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
        if !self.sweep_set && !self.links.is_quiescent() {
            self.set_sweep_timer();
        }
    }

    fn set_sweep_timer(&mut self) {
        if !std::mem::replace(&mut self.sweep_set, true) {
            self.set_timer(SWEEP_INTERVAL, Wakeup::Stream, Timer::Sweep);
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
            self.set_timer(self.config.profile.gossip_interval(), Wakeup::Gossip, Timer::Gossip);
        }
    }

    /// Spreads a new record by gossip: piggybacked on other packets, and in packets of its own while rumours are queued.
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
            self.set_timer(self.config.profile.gossip_interval(), Wakeup::Gossip, Timer::Gossip);
        }
    }

    /// Returns how long to wait for an answer before retry number `attempt`. Members that are busy with a batch answer late, and asking
    /// again would delay them further.
    pub(crate) fn ask_retry(&self, attempt: u32) -> Duration {
        self.round_trip.retry(self.now, attempt, self.asking_time())
    }

    /// Returns the retry delay for a command of the user. It is capped, because commands add little load compared with Asks, and the
    /// overload may end at any moment.
    pub(crate) fn command_retry(&self, attempt: u32) -> Duration {
        const CALL_RETRY_MAX: Duration = Duration::from_secs(6);
        self.ask_retry(attempt).min(CALL_RETRY_MAX)
    }

    /// Whether this node writes and reads deltas. Only a node that simulates 0.1.0 does not.
    pub(crate) fn supports_deltas(&self) -> bool {
        !self.rules.lacks(Rule::ListsAreFollowed)
    }

    /// Returns the capabilities of this node: all of them, unless it simulates 0.1.0 or 0.1.1.
    pub(crate) fn capabilities(&self) -> Capabilities {
        if self.rules.lacks(Rule::ListsAreFollowed) {
            Capabilities::default()
        } else if self.rules.lacks(Rule::StateIsChunked) {
            Capabilities::V0_1_1
        } else {
            Capabilities::ALL
        }
    }

    /// Returns a random fraction in [0, 1), for jitter.
    pub(crate) fn fraction(&mut self) -> f64 {
        (self.rng.next_u64() >> 40) as f64 / (1u64 << 24) as f64
    }
}
