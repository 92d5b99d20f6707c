//! The surface of the state machine, and the only place where its parts meet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::admission::Entry;
use super::base::log_throttle::Throttle;
use super::base::rate_limit::Allowance;
use super::base::round_trip::RoundTrip;
use super::base::start_budget::Budget;
use super::base::timer::Timers;
use super::context::{Alarm, Context};
use super::crdt::ChildKey;
use super::crdt::records::{LABELS_MAX, RECORD_BYTES_MAX, record_bytes};
use super::membership::{Change, Membership, Presence};
use super::scope::Scope;
use super::simulation::Sites;
use super::transport::links::{Ended, IDLE_TIMEOUT, Links};
use super::transport::outbox::{Gossip, Outbox};
use super::transport::packet::{Codec, Sender};
use super::transport::request_pacing::Questions;
use super::transport::source_limits::Sources;
use super::wire::{Message, Roots};
use super::{
    ChildEvent, Command, ConnId, Fanout, FaultSites, Identity, InstanceId, Output, Page, Reply, RequestId, Rule, Rules,
    RunId, STATE_TIMEOUT, ScopeId, ScopeSetup, Site, Stats, StreamEvent, Time, Transmit, Wakeup,
};
use crate::config::{Config, ConfigError};
use crate::error::{JoinScopeError, Unavailable};
use crate::logging::line;
use crate::spec::{ChildId, NAME_BYTES_MAX, misfit};
use crate::status::{Event, Location, MemberInfo, RefusalReason, Standing, Which};

mod alarms;
mod believing;
mod calling;
mod deaths;
mod diallers;
mod entering;
mod examining;
mod figures;
mod greetings;
mod handshakes;
mod holding;
mod leaving;
mod packets;
mod pauses;
mod reaching;
mod reasons;
mod sequels;
mod sizes;
mod slots;
mod tables;

use super::transport::auth::senders::Senders;
use super::transport::transmits::Transmits;
use deaths::Choice;
use deaths::Looks;
use deaths::Obituaries;
use deaths::Suspicions;
use diallers::Dialler;
use leaving::Leaving;
use pauses::Pause;
pub use reasons::Unknown;
pub use sizes::Size;
use tables::Deferred;

/// Those that are told within a second that they are down: enough to wake whoever slept, too few to be an amplifier.
const YOU_ARE_DOWN_PER_SECOND_MAX: usize = 20;
/// How often an operator is told that a node or a neighbour on its host is not wanted, for those who did not look before.
const NOTICE_INTERVAL: Duration = Duration::from_secs(3_600);
/// Of how many things it is remembered when they were told.
const NOTICES_MAX: usize = 256;
/// How often it is told that input is refused for one reason.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);
/// How often writers that are long dead are looked for.
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);

/// One node as a deterministic state machine.
///
/// Inputs are the `handle_*` methods and [`command`](Self::command). After an input (or a batch of them: what is
/// handled together is sent together) the caller drains [`poll_transmit`](Self::poll_transmit) until it is empty,
/// then [`poll_output`](Self::poll_output), and asks [`poll_timeout`](Self::poll_timeout) when to call
/// [`handle_timeout`](Self::handle_timeout).
#[derive(Debug)]
pub struct Node {
    cx: Context,
    scopes: BTreeMap<ScopeId, Scope>,
    transmits: Transmits,
    /// The scope whose turn it was last to go on with a child that was held: a first attempt, and a retry.
    released: [ScopeId; 2],
    /// When the longest start is looked at.
    slots_due: Option<Time>,
    /// A SWIM packet and a datagram while they are put together.
    scratch: (Vec<u8>, Vec<u8>),
    /// What was sealed, while it is read.
    opened: Vec<u8>,
    leaving: Option<Leaving>,
    has_left: bool,
    you_are_down: Allowance,
    examinations: Allowance,
    /// Those who want to join and have not been heard.
    diallers: BTreeMap<ConnId, Dialler>,
    /// Whether a timer is set to go on with the visits to seeds.
    is_visit_set: bool,
    /// Whether the name service has said nothing since it was asked last.
    awaits_names: bool,
    /// When the log said last how this node stands to its cluster.
    standing_told: Time,
    /// Whether others were ever there.
    has_had_members: bool,
    /// Refused input that was told of lately.
    refusals: Throttle<RefusalReason>,
    senders: Senders,
    sources: Sources,
    looks: Looks,
    choice: Choice,
    suspicions: Suspicions,
    obituaries: Obituaries,
    deferred: Deferred,
    /// The last time that this process stood still, until somebody has said that it was given up meanwhile.
    pause: Option<Pause>,
    /// The identity under which everything so far was sent.
    known_as: Identity,
    calls: calling::Calling,
}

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

/// What the parts of a new node share.
fn context(config: &Config, birth: &Birth, me: Identity, now: Time) -> Result<Context, ConfigError> {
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
        entry: Entry::new(now, config).advertising(birth.addr, birth.rules),
        standing: Standing::Looking,
        shut_out_since: None,
        codec,
        links: Links::new(limits.streams_max, limits.stream_backlog_bytes_max),
        sweep_set: false,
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
        config: config.clone(),
    })
}

impl Node {
    /// A node that has not spoken to anybody yet.
    ///
    /// # Errors
    /// Everything that is wrong with `config`.
    pub fn new(config: &Config, birth: Birth, now: Time) -> Result<Node, ConfigError> {
        config.check()?;
        let (me, limits) = (Identity { addr: birth.addr, bump: 0, instance: birth.instance }, &config.limits);
        let mut cx = context(config, &birth, me, now)?;
        // Nodes that start together must not compare states together for ever.
        let jitter = cx.config.sync_interval.mul_f64(0.5 + cx.fraction() / 2.0);
        cx.set_timer(jitter, Wakeup::Sync, Alarm::Sync);
        cx.set_timer(PRUNE_INTERVAL, Wakeup::Sync, Alarm::Prune);
        let jitter = cx.config.profile.pulse_period().mul_f64(cx.fraction());
        cx.set_timer(jitter, Wakeup::Membership, Alarm::Heartbeat);
        Ok(Node {
            cx,
            scopes: BTreeMap::new(),
            transmits: Transmits::default(),
            released: [ScopeId::of(""); 2],
            slots_due: None,
            scratch: Default::default(),
            opened: Vec::new(),
            leaving: None,
            has_left: false,
            you_are_down: Allowance::per_second(YOU_ARE_DOWN_PER_SECOND_MAX, now),
            examinations: Allowance::per_second(examining::PER_SECOND_MAX, now),
            diallers: BTreeMap::new(),
            is_visit_set: false,
            awaits_names: false,
            standing_told: now,
            has_had_members: false,
            refusals: Throttle::new(REFUSAL_INTERVAL, NOTICES_MAX),
            senders: Senders::new(limits.members_max),
            sources: Sources::new(birth.instance, now),
            looks: Looks::default(),
            choice: Choice::default(),
            suspicions: Suspicions::default(),
            obituaries: Obituaries::default(),
            deferred: Deferred::new(now),
            pause: None,
            known_as: me,
            calls: Default::default(),
        })
    }

    /// The same with another time than [`STATE_TIMEOUT`].
    #[must_use]
    pub fn with_state_timeout(mut self, timeout: Duration) -> Self {
        self.cx.state_timeout = timeout;
        self
    }

    /// A datagram arrived.
    pub fn handle_datagram(&mut self, now: Time, from: SocketAddr, bytes: &[u8]) {
        let has_paused = self.advance(now);
        self.cx.stats.datagrams_received += 1;
        self.cx.stats.datagram_bytes_received += bytes.len() as u64;
        if self.take_datagram(from, bytes) || has_paused {
            self.after_input();
        }
    }

    /// Something happened to a stream.
    pub fn handle_stream(&mut self, now: Time, conn: ConnId, event: StreamEvent<'_>) {
        self.advance(now);
        if self.obituary_heard(conn, &event) || self.look_heard(conn, event) {
            return self.after_input();
        }
        match event {
            StreamEvent::Connected => self.stream_connected(conn),
            StreamEvent::Accepted { from } => {
                if let Some(reason) = self.cx.links.accepted(now, conn, from, &mut self.cx.outputs, &mut self.cx.stats)
                {
                    self.tell_refusal(from, reason);
                }
                self.set_sweep();
            }
            StreamEvent::Frame(bytes) => self.take_frame(conn, bytes),
            StreamEvent::Refused | StreamEvent::Closed => {
                self.visit_ended(conn);
                let ended = self.cx.links.closed(conn);
                self.cx.outputs.extend(ended.and_then(Ended::uncalled));
                self.stream_ended(ended);
            }
        }
        self.after_input();
    }

    /// Something happened to a run of a child.
    pub fn handle_child(&mut self, now: Time, run: RunId, event: ChildEvent) {
        self.advance(now);
        if let Some(scope) = self.scopes.values_mut().find(|scope| scope.runs.get(run).is_some()) {
            scope.handle_child(&mut self.cx, run, event);
        }
        self.look_whether_last();
        self.after_input();
    }

    /// The deadline of [`poll_timeout`](Self::poll_timeout) has come. Early or late calls do no harm.
    pub fn handle_timeout(&mut self, now: Time) {
        let due = self.poll_timeout().map_or(now, |(due, _)| due);
        self.advance(now);
        self.cx.membership.health().note_lateness(now, due);
        self.cx.membership.handle_timeout(now, &mut self.cx.stats);
        self.follow_membership();
        while let Some(alarm) = self.cx.timers.pop(now) {
            self.ring(alarm);
        }
        self.look_who_is_overdue();
        self.after_input();
    }

    /// A user calls.
    pub fn command(&mut self, now: Time, request: RequestId, command: Command) {
        self.advance(now);
        if self.has_left {
            self.cx.reply(request, Reply::Unavailable(Unavailable::NodeGone));
            return;
        }
        match command {
            Command::JoinScope(setup) => {
                let joined = self.join_scope(setup);
                self.cx.reply(request, Reply::Joined(joined));
            }
            Command::SetKeyring { keys } => {
                let set = self.set_keyring(&keys);
                self.cx.reply(request, Reply::KeyringSet(set));
            }
            Command::Leave { timeout } => self.leave(request, timeout),
            Command::Start { scope, .. }
            | Command::Update { scope, .. }
            | Command::Terminate { scope, .. }
            | Command::Apply { scope, .. }
            | Command::WhichChildren { scope, .. }
            | Command::Whereis { scope, .. }
            | Command::AwaitReady { scope }
            | Command::Seek { scope, .. }
            | Command::Watch { scope, .. }
            | Command::WaitUntilRunning { scope, .. } => match self.scopes.get_mut(&scope) {
                Some(scope) => scope.call(&mut self.cx, request, command),
                None => self.cx.reply(request, Reply::Unavailable(Unavailable::NodeGone)),
            },
        }
        self.after_input();
    }

    /// The user does not wait for the answer any more.
    pub fn cancel(&mut self, request: RequestId) {
        self.cancel_leave(request);
        for scope in self.scopes.values_mut() {
            scope.cancel(request);
        }
    }

    /// The next datagram to send.
    pub fn poll_transmit(&mut self, now: Time) -> Option<Transmit<'_>> {
        if self.transmits.is_empty() {
            self.transmits.clear();
            // A process is stopped anywhere, and a busy one mostly between an input and its outputs.
            if self.cx.rules.lacks(Rule::PauseInTurnCounts) {
                self.cx.now = self.cx.now.max(now);
            } else if self.pass_time(now) {
                self.after_input();
            }
            self.flush();
        }
        self.transmits.pop(&mut self.cx.stats)
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        // The answer to a listing and the farewell end the input that they belong to: callers may rely on that.
        match self.cx.outputs.front() {
            None => self.cx.sites.outputs_taken(),
            Some(Output::Reply { .. }) => {}
            Some(_) if self.has_left => {}
            Some(_) => {
                let outputs = &self.cx.outputs;
                let holds_news = || outputs.iter().any(|output| matches!(output, Output::Event { .. }));
                if self.cx.sites.withholds_output(holds_news) {
                    return None;
                }
            }
        }
        let output = self.cx.outputs.pop_front();
        if let Some(Output::Frame { bytes, .. }) = &output {
            self.cx.stats.frames_sent += 1;
            self.cx.stats.frame_bytes_sent += bytes.len() as u64;
        }
        output
    }

    /// When to call `handle_timeout`, and why.
    pub fn poll_timeout(&self) -> Option<(Time, Wakeup)> {
        let withheld = self.cx.sites.is_withholding().then_some((self.cx.now, Wakeup::Call));
        let overdue = self.suspicions.next_look().map(|at| (at, Wakeup::Membership));
        let earliest = [withheld, self.cx.timers.next(), self.cx.membership.poll_timeout(), overdue];
        if self.has_left { None } else { earliest.into_iter().flatten().min() }
    }

    /// Whether both ends of a stream know each other. Until then its other end has no reason to send a frame above
    /// [`HELLO_BYTES_MAX`](super::HELLO_BYTES_MAX).
    pub fn has_shaken_hands(&self, conn: ConnId) -> bool {
        self.cx.links.is_open(conn)
    }

    /// Counters since the start; the gauges are zero, [`measured`](Self::measured) has them.
    pub fn stats(&self) -> &Stats {
        &self.cx.stats
    }

    /// How often each fault site fired.
    pub fn sites_fired(&self) -> impl Iterator<Item = (Site, u64)> + use<> {
        self.cx.sites.fired()
    }

    /// The identity under which the others know this node.
    pub fn identity(&self) -> Identity {
        self.cx.me()
    }

    /// This node's stable name.
    pub fn name(&self) -> &str {
        &self.cx.name
    }

    /// Every other instance that this node regards as active, for tests and the simulator.
    pub fn active(&self) -> Vec<Identity> {
        self.cx.membership.active().values().copied().collect()
    }

    /// Where a child runs, as far as this node knows; `None` if a command has to be given instead, which waits until the
    /// scope has settled, or is refused.
    pub fn whereis(&self, scope: ScopeId, id: &ChildId) -> Option<Option<Location>> {
        Some(self.open_scope(scope)?.locate(&ChildKey::new(id.clone())))
    }

    /// A part of a listing, for which `max` children are looked at: the first one if `end` is `None`, or the one that
    /// [`Page::next`] of the one before led to; `None` as for [`whereis`](Self::whereis). All parts together are no
    /// snapshot: a child that comes or goes meanwhile is in them or not, every other one is. Where children go meanwhile,
    /// others may be in two parts; what the later one says is younger.
    pub fn page(&self, scope: ScopeId, which: Which, end: Option<usize>, max: usize) -> Option<Page> {
        Some(self.open_scope(scope)?.page(self.cx.now, which, end, max))
    }

    /// As [`page`](Self::page), with the specs of the children that are wanted.
    pub fn specs(
        &self,
        scope: ScopeId,
        which: Which,
        end: Option<usize>,
        max: usize,
    ) -> Option<Page<crate::spec::ChildSpec>> {
        Some(self.open_scope(scope)?.specs(which, end, max))
    }

    /// A scope that answers at once.
    fn open_scope(&self, scope: ScopeId) -> Option<&Scope> {
        self.scopes.get(&scope).filter(|scope| scope.is_settled() && !self.has_left)
    }

    /// The live members of a scope, ordered by name. Copied when asked for and not with every change: in a large
    /// cluster that forms, they change far more often than anybody looks.
    pub fn members(&self, scope: ScopeId) -> Vec<MemberInfo> {
        self.scopes.get(&scope).map(Scope::member_infos).unwrap_or_default()
    }

    /// The root of a scope's replicated state, for tests and the simulator.
    pub fn root(&self, scope: ScopeId) -> Option<u64> {
        self.scopes.get(&scope).map(Scope::root)
    }

    /// A sum over the records that a scope holds, without what was only seen, for tests and the simulator.
    pub fn records_root(&self, scope: ScopeId) -> Option<u64> {
        self.scopes.get(&scope).map(Scope::records_root)
    }

    /// How many writers this node remembers in a scope and how many ranges of their serial numbers, for tests and
    /// the simulator.
    pub fn seen_size(&self, scope: ScopeId) -> Option<(usize, usize)> {
        let seen = self.scopes.get(&scope)?.desired.seen();
        Some((seen.len(), seen.ranges()))
    }

    /// Whether this node waits for nothing in any scope: no round, no stop, no backoff is pending, and no other process keeps it from
    /// taking part.
    pub fn is_quiet(&self) -> bool {
        !self.cx.membership.is_muted(self.cx.now)
            && self.scopes.values().all(|scope| scope.is_settled() && scope.children.unstable_len() == 0)
    }

    /// Time passes before an input. Says whether this process stood still.
    fn advance(&mut self, now: Time) -> bool {
        let has_paused = self.pass_time(now);
        self.cx.sites.release_outputs();
        has_paused
    }

    fn join_scope(&mut self, setup: ScopeSetup) -> Result<ScopeId, JoinScopeError> {
        if self.cx.draining {
            return Err(Unavailable::Leaving.into());
        }
        let len = setup.name.len();
        if len == 0 || len > NAME_BYTES_MAX {
            return Err(JoinScopeError::NameLength { len });
        }
        let id = ScopeId::of(&setup.name);
        let name: Arc<str> = setup.name.as_str().into();
        if self.scopes.contains_key(&id) {
            return Err(JoinScopeError::AlreadyJoined(name));
        }
        let max = self.cx.config.limits.scopes_max;
        if self.scopes.len() >= max {
            return Err(JoinScopeError::TooManyScopes(max));
        }
        let mut kinds = BTreeSet::new();
        if let Some(twice) = setup.kinds.iter().find(|kind| !kinds.insert(*kind)) {
            return Err(JoinScopeError::DuplicateKind(twice.as_str().into()));
        }
        let record_bytes = record_bytes(&setup.version, &setup.kinds, &setup.labels);
        if record_bytes > RECORD_BYTES_MAX || setup.labels.len() > LABELS_MAX {
            return Err(JoinScopeError::RecordTooLarge { bytes: record_bytes, labels: setup.labels.len() });
        }
        let mut ids = BTreeSet::new();
        if let Some(twice) = setup.children.iter().find(|child| !ids.insert(child.id())) {
            return Err(JoinScopeError::DuplicateChild(twice.id().to_string().into()));
        }
        if let Some((_, reason)) = misfit(&setup.children) {
            return Err(reason.into());
        }
        let scope = Scope::new(&mut self.cx, setup);
        self.scopes.insert(id, scope);
        if self.cx.standing != Standing::Looking {
            let event = Event::Standing(self.cx.standing.clone());
            self.cx.outputs.push_back(Output::Event { scope: id, event });
        }
        Ok(id)
    }

    /// The safety net.
    fn sync(&mut self) {
        let interval = self.cx.config.sync_interval;
        self.cx.set_timer(interval, Wakeup::Sync, Alarm::Sync);
        for scope in self.scopes.values_mut() {
            scope.sync(&mut self.cx);
            scope.look_after_exchanges(&mut self.cx);
        }
        if let Some(member) = self.cx.membership.pick()
            && !self.scopes.is_empty()
        {
            self.send_roots(member);
        }
    }

    fn sweep(&mut self) {
        self.cx.sweep_set = false;
        let idle_max = if self.cx.sites.fires(Site::CloseStream) { Duration::from_secs(1) } else { IDLE_TIMEOUT };
        for ended in self.cx.links.sweep(self.cx.now, idle_max, &mut self.cx.outputs) {
            self.stream_ended(Some(ended));
        }
        self.set_sweep();
    }

    fn set_sweep(&mut self) {
        if !self.cx.sweep_set && !self.cx.links.is_at_rest() {
            self.cx.sweep_set = true;
            self.cx.set_timer(super::context::SWEEP_INTERVAL, Wakeup::Stream, Alarm::Sweep);
        }
    }

    fn stream_lost(&mut self, peer: InstanceId) {
        for scope in self.scopes.values_mut() {
            scope.stream_lost(&mut self.cx, peer);
        }
    }

    /// Whatever an input changed is acted on once, here.
    fn after_input(&mut self) {
        self.follow_membership();
        self.take_obituaries();
        for scope in self.scopes.values_mut() {
            scope.reconcile_dirty(&mut self.cx);
        }
        self.release_held();
        if self.cx.parts.is_any_answered() {
            self.scopes.values_mut().for_each(|scope| scope.take_answers(&mut self.cx));
        }
        self.follow_standing();
    }

    /// Takes over what membership noticed.
    fn follow_membership(&mut self) {
        let mut gone = BTreeSet::new();
        let mut has_changed = false;
        while let Some(change) = self.cx.membership.poll_change() {
            has_changed = true;
            match change {
                Change::Up(identity) => {
                    line!(NODE, [identity], info!(member = ?identity, "member up"));
                    let now = self.cx.now;
                    self.cx.peers.insert(
                        identity.instance,
                        super::context::Peer { up_since: now, ..super::context::Peer::default() },
                    );
                    self.members_gone(&mut gone);
                    for scope in self.scopes.values_mut() {
                        scope.member_up(&mut self.cx, identity);
                    }
                    self.send_roots(identity);
                }
                Change::Renamed(identity) => {
                    line!(NODE, [identity], debug!(member = ?identity, "member has a new identity"));
                    self.send_roots(identity);
                }
                Change::Down(identity) => {
                    line!(NODE, [identity], info!(member = ?identity, "member down"));
                    gone.insert(identity.instance);
                }
                Change::Rejoined => self.rejoined(),
                Change::Succeeded => {
                    self.renewed();
                    // After a pause, the earlier identity may have been declared down as well.
                    self.stop_what_was_taken_over();
                }
                Change::AddressConflict => {
                    line!(
                        NODE,
                        [],
                        error!("another process speaks from this node's address; stop it, or give each its own")
                    );
                    for scope in self.scopes.keys() {
                        self.cx.outputs.push_back(Output::Event { scope: *scope, event: Event::AddressConflict });
                    }
                }
            }
        }
        self.members_gone(&mut gone);
        if has_changed {
            self.count_deferred();
            self.end_looks_at_the_gone();
            self.replace_witnesses();
            self.end_suspicions_of_the_gone();
            self.end_obituaries_of_the_gone();
            self.choose_watchers_anew();
        }
        if self.known_as != self.cx.me() {
            self.known_as = self.cx.me();
            for scope in self.scopes.values_mut() {
                scope.restart_pull(&mut self.cx);
            }
        }
        while let Some(suspect) = self.cx.membership.poll_suspect() {
            self.take_suspect(suspect);
        }
        while let Some((member, blocked)) = self.cx.membership.poll_unreached() {
            self.tell_unreached(member, blocked);
        }
        if self.cx.membership.poll_wants_seeds() && !self.cx.config.seeds.is_empty() {
            self.seek_seeds();
        }
    }

    fn members_gone(&mut self, gone: &mut BTreeSet<InstanceId>) {
        if gone.is_empty() {
            return;
        }
        self.cx.gossip.forget_heard();
        for instance in gone.iter() {
            self.cx.peers.remove(instance);
            self.cx.outbox.readers.remove(instance);
            self.senders.forget(*instance);
            self.end_calls_with(*instance);
            self.cx.links.close_gone(*instance, &mut self.cx.outputs);
        }
        for scope in self.scopes.values_mut() {
            scope.members_down(&mut self.cx, gone);
        }
        self.cx.crashed.clear();
        gone.clear();
    }

    /// The others had declared this node down.
    fn rejoined(&mut self) {
        line!(
            NODE,
            [identity = self.cx.me()],
            warn!(
                ?identity,
                "other members had declared this node down, and it has joined again; check the network and the load"
            )
        );
        self.renewed();
        self.stop_what_was_taken_over();
        for scope in self.scopes.keys() {
            self.cx.event(*scope, Event::Rejoined);
        }
    }

    /// This node has a new identity.
    fn renewed(&mut self) {
        self.end_looks();
        self.unwatch_dialled();
        self.renew_heartbeats();
        for scope in self.scopes.values_mut() {
            scope.renewed(&mut self.cx);
        }
    }

    /// Tells a member the roots of all scopes; nobody who has none is left waiting for them.
    fn send_roots(&mut self, to: Identity) {
        let roots = self.roots();
        self.cx.send(to, &Message::Roots(roots));
    }

    fn roots(&self) -> Roots {
        self.scopes.values().map(|scope| (scope.id, scope.root())).collect()
    }

    /// Whether somebody may speak here, and whether it has to be told that it is down.
    fn admit(&mut self, identity: Identity) -> bool {
        if self.keeps_apart() {
            return false;
        }
        let now = self.cx.now;
        match self.cx.membership.ensure_active(now, identity, &mut self.cx.stats) {
            Presence::Active => true,
            Presence::Unknown => {
                self.cx.stats.refused_limit += 1;
                false
            }
            Presence::Gone => {
                self.cx.stats.refused_not_member += 1;
                self.tell_down(identity);
                false
            }
        }
    }

    /// Tells somebody that it is down here.
    fn tell_down(&mut self, identity: Identity) {
        if identity.addr != self.cx.me().addr && self.you_are_down.allows(self.cx.now) {
            self.cx.stats.you_are_down_sent += 1;
            let bump = self.cx.membership.bump_at(identity.addr);
            self.send_alone(identity.addr, &Message::YouAreDown(identity, bump));
        }
    }

    /// Sends a message at once in a datagram of its own, whatever else there is to say.
    fn send_alone(&mut self, to: SocketAddr, message: &Message) {
        let cx = &mut self.cx;
        self.transmits.push_message(&mut cx.codec, cx.membership.me(), to, message, &mut cx.stats);
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
