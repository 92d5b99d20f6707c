//! The protocol loop: feeds the state machine what happened, does what it says, waits for the next thing.
//!
//! It runs on a thread of its own, with a tokio runtime of its own, because it must never be held up: on a shared
//! runtime a child that blocks its thread may hold the loop's task or the I/O driver with it. A task that was just woken
//! waits in a slot of its worker from which no other worker can take it.
//!
//! Nor does it touch anything that a user can hold: couriers bring lists of members, lines of the log and figures to where users
//! have them. Events and answers it sends itself, since sending them waits for nobody.

pub(crate) mod launch;
pub(crate) mod loop_lag;
pub(crate) mod shared_state;
pub(crate) mod wake_batches;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot, watch};

use self::loop_lag::Pulse;
use self::shared_state::State;
use super::api::node::Call;
use super::api::scope_builder::ScopeParts;
use super::child::kinds::Runner;
use super::child::tasks::Tasks;
use super::clock::{Clock, DueTimer};
use super::net::connections::{Ending, Inbound, Streams};
use super::net::seeds::Seeds;
use super::observe::event_log::Log;
use super::observe::event_queue::{self, News};
use super::observe::log_writer::Writing;
use super::observe::workers::{Couriers, Route};
use super::rpc::{Exchange, Handover};
use crate::config::Config;
use crate::error::{LeaveError, Unavailable, WaitError};
use crate::logging::line;
use crate::proto::transport::packet::DATAGRAM_BYTES_MAX;
use crate::proto::{
    ChildEvent, Command, ConnId, Output, Reply, RequestId, RunId, ScopeId, ScopeSetup, StartChild, Stats, StreamEvent,
    Time,
};
use crate::spec::Spec;
use crate::status::{Event, Standing};

/// How much of each input is taken before the state machine's outputs are drained: enough that one datagram carries
/// many messages of a burst, little enough that answers are not held up for more than a few milliseconds.
const BATCH_MAX: usize = 1_024;

/// A wake-up this late means that the process was stopped or starved. What waits in the sockets is then read before
/// timers are fired that it may have answered.
const LATE: Duration = Duration::from_millis(50);

/// How long is read after a late wake-up before timers are fired all the same: enough for a full socket buffer, and far
/// less than a probe waits for its answer.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);

/// How long datagrams, calls and frames of streams are taken, each, before the state machine's outputs are drained.
const BATCH_TIME_MAX: Duration = Duration::from_millis(5);

/// How long streams may take to send what is queued when the node has left.
const FAREWELL: Duration = Duration::from_secs(1);

/// How soon a node that nobody holds any more tries again to leave.
const LEAVE_RETRY: Duration = Duration::from_secs(1);

/// What is read of a datagram: one byte more than any honest one has, so that a longer one is refused by its length and costs
/// no more than that.
const READ_BYTES: usize = DATAGRAM_BYTES_MAX + 1;

/// The request under which the loop itself makes the node leave; handles count up from 0.
const OWN_LEAVE: RequestId = RequestId(u64::MAX);

/// Why a child is declined that only other members can run.
const UNREGISTERED: &str = "its kind is not registered on this node";

/// What the loop owns.
pub(super) struct Driver {
    node: State,
    name: Arc<str>,
    clock: Clock,
    pulse: Pulse,
    config: Config,
    datagrams: UdpSocket,
    scratch: Vec<u8>,
    streams: Streams,
    exchange: Arc<Exchange>,
    /// Streams that are on their way there.
    handovers: BTreeMap<ConnId, Handover>,
    seeds: Seeds,
    tasks: Tasks,
    scopes: BTreeMap<ScopeId, ScopeParts>,
    pending: BTreeMap<RequestId, Pending>,
    /// When waits are given up.
    waits: BTreeSet<(Time, RequestId)>,
    /// What this side counts, beside the state machine's own figures.
    counted: Stats,
    log: Log,
    news: News,
    outlets: Outlets,
    inputs: Inputs,
    exit: Exit,
}

/// What goes to users of the whole node by way of couriers.
pub(super) struct Outlets {
    writing: Rc<Writing>,
    standing: Route<Standing>,
    #[cfg(feature = "metrics")]
    metrics: super::observe::metrics::Metrics,
}

impl Outlets {
    #[cfg_attr(not(feature = "metrics"), allow(unused_variables, reason = "only metrics are labelled with the name"))]
    pub(super) fn new(
        couriers: &Couriers,
        writing: Rc<Writing>,
        standing: watch::Sender<Standing>,
        name: &str,
    ) -> Self {
        Outlets {
            writing,
            standing: couriers.route(move |now| {
                // The first one may be known already.
                standing.send_if_modified(|known| std::mem::replace(known, now) != *known);
            }),
            #[cfg(feature = "metrics")]
            metrics: super::observe::metrics::Metrics::new(name.into(), couriers),
        }
    }
}

/// Everything that can wake the loop, apart from datagrams.
pub(super) struct Inputs {
    /// Rings when something is due.
    pub(super) timer: DueTimer,
    /// From handles; closed when all of them are dropped.
    pub(super) calls: mpsc::UnboundedReceiver<Call>,
    /// From runs of children.
    pub(super) reports: mpsc::UnboundedReceiver<(RunId, ChildEvent)>,
    /// From streams.
    pub(super) inbox: mpsc::Receiver<Inbound>,
    /// The other end of `inbox`.
    pub(super) inbox_sender: mpsc::Sender<Inbound>,
    /// Closed when the user's runtime is shut down.
    pub(super) user_runtime: oneshot::Receiver<()>,
}

struct Pending {
    reply: oneshot::Sender<Reply>,
    deadline: Option<Time>,
    /// The scope that was entered for a join, to be taken back if it is refused.
    joining: Option<ScopeId>,
}

/// How far the node is on its way out.
#[derive(Default)]
struct Exit {
    handles_gone: bool,
    runtime_gone: bool,
    leave_at: Option<Time>,
    /// Whether the state machine waits to hear that the calls are drained.
    drains_calls: bool,
    left: bool,
    farewells: Vec<(oneshot::Sender<Reply>, Reply)>,
}

/// Calls to `leave` that are answered when the sockets are closed.
pub(super) struct Farewells(Vec<(oneshot::Sender<Reply>, Reply)>);

impl Farewells {
    pub(super) fn send(self) {
        for (caller, reply) in self.0 {
            let _ = caller.send(reply);
        }
    }
}

/// What woke the loop.
enum Woken {
    Call(Option<Call>),
    Report(RunId, ChildEvent),
    Inbound(Inbound),
    RuntimeGone,
    /// A deadline that was waited for.
    Timer,
    /// Datagrams or what is due, which are looked at anyway.
    Other,
}

impl Driver {
    pub(super) fn new(
        node: State,
        (clock, pulse): (Clock, Pulse),
        config: Config,
        (datagrams, datagram_buffer_bytes): (UdpSocket, usize),
        (streams, exchange): (Streams, Arc<Exchange>),
        tasks: Tasks,
        (inputs, outlets): (Inputs, Outlets),
    ) -> Self {
        let name: Arc<str> = node.read().name().into();
        let seeds = Seeds::new(&config, node.read().identity().addr);
        Driver {
            node,
            name,
            clock,
            pulse,
            seeds,
            config,
            datagrams,
            scratch: vec![0; READ_BYTES],
            streams,
            exchange,
            handovers: BTreeMap::new(),
            tasks,
            scopes: BTreeMap::new(),
            pending: BTreeMap::new(),
            waits: BTreeSet::new(),
            counted: Stats { datagram_buffer_bytes: datagram_buffer_bytes as u64, ..Stats::default() },
            log: Log::default(),
            news: News::default(),
            outlets,
            inputs,
            exit: Exit::default(),
        }
    }

    /// Runs until the node has left.
    pub(super) async fn run(mut self) -> Farewells {
        self.flush();
        while !self.exit.left {
            let due = self.next_deadline();
            self.pulse.waits(due);
            let woken = self.wait(due).await;
            let is_timer = matches!(woken, Woken::Timer);
            self.take(woken);
            if !is_timer {
                // Lets the I/O driver and the streams bring what has come, so that one drain answers all of it. Most
                // timers find nothing, and in an idle node this turn would cost as much as everything else.
                tokio::task::yield_now().await;
            }
            self.take_waiting();
            let mut now = self.clock.now();
            let late = due.filter(|due| *due <= now).map(|due| now.since(due));
            if let Some(late) = late {
                self.counted.note_wakeup(late);
                if late >= LATE {
                    self.catch_up(now).await;
                    now = self.clock.now();
                }
            }
            self.name_blockers(now, late.unwrap_or_default());
            // By the time that was found not to be late: whoever is stopped right here finds it out in the next turn.
            self.fire_timers(now);
            self.flush();
            self.send_news(now);
            self.outlets.writing.tell_left_out(now);
            self.streams.reap();
            #[cfg(feature = "metrics")]
            self.publish(now);
        }
        self.tasks.bursts.finish();
        // Nothing more is answered. Clients have to hear that while their streams stand, so that they ask elsewhere.
        drop((self.inputs.calls, self.pending));
        let written = tokio::time::timeout(event_queue::PATIENCE, self.outlets.writing.done());
        // However far the log has come, no event is lost.
        let _ = tokio::join!(self.exchange.finish(), self.streams.finish(FAREWELL, self.inputs.inbox), written);
        while let Some((scope, event)) = self.news.pop() {
            send(&self.scopes, scope, event);
        }
        Farewells(self.exit.farewells)
    }

    fn next_deadline(&self) -> Option<Time> {
        let protocol = self.node.read().poll_timeout().map(|(deadline, _why)| deadline);
        let wait = self.waits.first().map(|(deadline, _)| *deadline);
        let (news, bursts) = (self.news.poll_timeout(), self.tasks.bursts.poll_timeout());
        [protocol, wait, news, bursts, self.tasks.poll_timeout(), self.exit.leave_at].into_iter().flatten().min()
    }

    async fn wait(&mut self, due: Option<Time>) -> Woken {
        if self.streams.has_broken() {
            return Woken::Other;
        }
        let inputs = &mut self.inputs;
        let is_due = due.is_some_and(|due| due <= self.clock.now());
        if !is_due {
            inputs.timer.set(&self.clock, due);
        }
        tokio::select! {
            call = inputs.calls.recv(), if !self.exit.handles_gone => Woken::Call(call),
            Some((run, event)) = inputs.reports.recv() => Woken::Report(run, event),
            Some(inbound) = inputs.inbox.recv() => Woken::Inbound(inbound),
            _ = &mut inputs.user_runtime, if !self.exit.runtime_gone => Woken::RuntimeGone,
            _ = self.datagrams.readable() => Woken::Other,
            () = self.outlets.writing.progress(), if !self.news.is_empty() => Woken::Other,
            () = inputs.timer.rung(), if !is_due => Woken::Timer,
            // Nobody has waited, so the I/O driver has not had its turn.
            () = std::future::ready(()), if is_due => Woken::Other,
        }
    }

    fn take(&mut self, woken: Woken) {
        let now = self.clock.now();
        self.pulse.works(now);
        match woken {
            Woken::Call(Some(call)) => self.on_call(now, call),
            Woken::Call(None) => {
                self.exit.handles_gone = true;
                self.leave(now, self.config.leave_timeout);
            }
            Woken::Report(run, event) => self.on_report(now, run, event),
            Woken::Inbound(inbound) => self.on_inbound(now, inbound),
            Woken::RuntimeGone => {
                self.exit.runtime_gone = true;
                line!(
                    NODE,
                    [node = self.name.clone()],
                    warn!(
                        node = &*node,
                        "the tokio runtime of the children was shut down, so this node leaves; call leave before that"
                    )
                );
                self.leave(now, Duration::ZERO);
            }
            Woken::Timer | Woken::Other => {}
        }
    }

    /// Takes what else is there, a batch of each kind; how much it was.
    fn take_waiting(&mut self) -> usize {
        let now = self.clock.now();
        let began = now;
        for conn in self.streams.take_broken() {
            self.counted.refused_limit += 1;
            self.node.write().handle_stream(now, conn, StreamEvent::Closed);
        }
        let mut taken = self.take_datagrams() + self.take_reports(now);
        // A call may list every child and a frame may hold a thousand messages, so these are bounded by time: probes
        // must not wait for them.
        for _ in 0..BATCH_MAX {
            let now = self.clock.now();
            if now.since(began) >= BATCH_TIME_MAX {
                break;
            }
            let Ok(call) = self.inputs.calls.try_recv() else { break };
            self.on_call(now, call);
            taken += 1;
        }
        let began = self.clock.now();
        loop {
            let now = self.clock.now();
            if now.since(began) >= BATCH_TIME_MAX {
                break;
            }
            let Ok(inbound) = self.inputs.inbox.try_recv() else { break };
            self.on_inbound(now, inbound);
            taken += 1;
        }
        // Children that have come up meanwhile need not be told as starting.
        taken + self.take_reports(self.clock.now())
    }

    fn take_reports(&mut self, now: Time) -> usize {
        for taken in 0..BATCH_MAX {
            let Ok((run, event)) = self.inputs.reports.try_recv() else { return taken };
            self.on_report(now, run, event);
        }
        BATCH_MAX
    }

    async fn catch_up(&mut self, now: Time) {
        line!(NODE, [now], debug!(?now, "woken late; reading what waits before any timer fires"));
        while self.clock.now().since(now) < CATCH_UP_MAX {
            // One turn for the I/O driver, and the next for the streams that it woke.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            if self.take_waiting() == 0 {
                break;
            }
        }
    }

    /// One system call for each: `recvmmsg` would read many, but needs unsafe code. What the kernel dropped for want of room is
    /// not counted: it is told in a control message that std does not read, and in a file that takes a millisecond.
    fn take_datagrams(&mut self) -> usize {
        let began = self.clock.now();
        for taken in 0..BATCH_MAX {
            let now = self.clock.now();
            if now.since(began) >= BATCH_TIME_MAX {
                return taken;
            }
            match self.datagrams.try_recv_from(&mut self.scratch) {
                Ok((length, from)) => {
                    line!(NODE, [from, length], trace!(%from, length, "datagram received"));
                    self.node.write().handle_datagram(now, from, &self.scratch[..length]);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return taken,
                // An earlier datagram of ours could not be delivered; the socket is as good as before.
                Err(error) => line!(NODE, [error = error.to_string()], trace!(%error, "receiving a datagram failed")),
            }
        }
        BATCH_MAX
    }

    fn fire_timers(&mut self, now: Time) {
        self.tasks.handle_timeout(now);
        while let Some((deadline, request)) = self.waits.first().copied()
            && deadline <= now
        {
            self.waits.remove(&(deadline, request));
            let awaited = self.node.read().awaited(request);
            if let Some((scope, id, reason)) = awaited
                && let Some(parts) = self.scopes.get(&scope)
            {
                self.log.late(now, &parts.name, &id, &reason);
            }
            self.node.write().cancel(request);
            if let Some(Pending { reply, .. }) = self.pending.remove(&request) {
                let _ = reply.send(Reply::Running(Err(WaitError::Timeout)));
            }
        }
        if self.exit.leave_at.is_some_and(|at| at <= now) {
            self.leave(now, self.config.leave_timeout);
        }
        if self.node.read().poll_timeout().is_some_and(|(deadline, _why)| deadline <= now) {
            self.node.write().handle_timeout(now);
        }
    }

    fn on_call(&mut self, now: Time, call: Call) {
        match call {
            Call::Command { request, command, timeout, reply } => {
                let deadline = timeout.map(|timeout| now + timeout);
                self.waits.extend(deadline.map(|deadline| (deadline, request)));
                self.pending.insert(request, Pending { reply, deadline, joining: None });
                self.node.write().command(now, request, command);
            }
            Call::Join { request, setup, parts, reply } => self.on_join(now, request, setup, parts, reply),
            Call::Cancel(request) => {
                self.forget(request);
                self.node.write().cancel(request);
            }
            Call::Read(read) => read(&self.node.read()),
            Call::Dial(host) => self.node.write().dial_for_calls(now, host),
            Call::StreamEnded(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Closed),
            Call::Outrun(to, epoch) => self.node.write().outrun(now, to.scope(), to.id(), epoch),
            Call::CheckCalls(host, conn) => self.node.write().check_calls(now, host, conn),
            Call::ConfirmCalls(caller, token) => self.node.write().confirm_calls(now, caller, token),
            Call::Dependency(run, to) => self.node.write().note_dependency(now, run, to.scope(), to.id()),
            Call::Stats(reply) => {
                let _ = reply.send(self.stats());
            }
        }
    }

    /// The scope is entered before the state machine knows of it, so that none of its outputs finds it missing.
    fn on_join(
        &mut self,
        now: Time,
        request: RequestId,
        setup: ScopeSetup,
        parts: ScopeParts,
        reply: oneshot::Sender<Reply>,
    ) {
        let scope = ScopeId::of(&setup.name);
        let new = !self.scopes.contains_key(&scope);
        if new {
            self.scopes.insert(scope, parts);
        }
        self.pending.insert(request, Pending { reply, deadline: None, joining: new.then_some(scope) });
        self.node.write().command(now, request, Command::JoinScope(setup));
    }

    fn forget(&mut self, request: RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&request)?;
        if let Some(deadline) = pending.deadline {
            self.waits.remove(&(deadline, request));
        }
        Some(pending)
    }

    fn on_report(&mut self, now: Time, run: RunId, event: ChildEvent) {
        self.tasks.observe(run, &event);
        self.node.write().handle_child(now, run, event);
    }

    fn on_inbound(&mut self, now: Time, inbound: Inbound) {
        match inbound {
            Inbound::Accepted { stream, from } => match self.streams.accept(stream) {
                Some(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Accepted { from }),
                None => {
                    line!(NODE, [from], debug!(%from, "a stream is refused: limits.streams_max are open"));
                    self.counted.streams_refused += 1;
                }
            },
            Inbound::Connected(conn) if self.streams.is_open(conn) => {
                self.node.write().handle_stream(now, conn, StreamEvent::Connected);
            }
            Inbound::Frame(conn, bytes) if self.handovers.contains_key(&conn) => {
                self.handovers.entry(conn).and_modify(|handover| handover.early.push(bytes));
            }
            Inbound::HandedOver(conn, stream, rest) => {
                self.streams.ended(conn);
                if let Some(handover) = self.handovers.remove(&conn) {
                    let is_closing = handover.is_closing;
                    handover.complete(conn, stream, rest, &self.exchange);
                    if is_closing {
                        self.exchange.drain(conn);
                    }
                }
            }
            Inbound::Frame(conn, bytes) if self.handovers.get(&conn).is_some_and(|handover| handover.is_closing) => {
                self.handovers.entry(conn).and_modify(|handover| handover.early.push(bytes));
            }
            Inbound::Frame(conn, bytes) if self.streams.is_open(conn) => {
                self.node.write().handle_stream(now, conn, StreamEvent::Frame(&bytes));
                if self.streams.is_stranger(conn) && self.node.read().has_shaken_hands(conn) {
                    self.streams.trust(conn);
                }
            }
            // Closed by this side meanwhile.
            Inbound::Connected(_) | Inbound::Frame(..) => {}
            Inbound::Closed(conn, ending) => {
                let mut event = StreamEvent::Closed;
                match ending {
                    Ending::Refused => event = StreamEvent::Refused,
                    Ending::Lost(error) => {
                        line!(NODE, [conn, error = error.to_string()], trace!(?conn, %error, "a stream ended"))
                    }
                    Ending::HandedOver(_) => {}
                    Ending::Oversized(announced) => {
                        line!(
                            NODE,
                            [conn, announced],
                            debug!(?conn, announced, "a stream is closed: it announced a frame that is too large")
                        );
                        self.counted.refused_limit += 1;
                    }
                }
                self.handover_failed(conn);
                if self.streams.ended(conn) {
                    self.node.write().handle_stream(now, conn, event);
                }
            }
            Inbound::Seed(resolved) => {
                let seed = resolved.seed;
                if let Some(lookup) = self.seeds.resolved(now, resolved) {
                    self.node.write().handle_seed(now, seed, lookup);
                }
            }
        }
    }

    /// Does everything that the state machine wants done.
    fn flush(&mut self) {
        loop {
            // Read anew: what was wanted may have taken long, and deadlines count from when something is sent.
            let now = self.clock.now();
            let mut idle = true;
            while let Some(transmit) = self.node.write().poll_transmit(now) {
                idle = false;
                let (to, length) = (transmit.to, transmit.bytes.len());
                line!(NODE, [to, length], trace!(%to, length, "datagram sent"));
                if let Err(error) = self.datagrams.try_send_to(transmit.bytes, to) {
                    line!(NODE, [to, error = error.to_string()], trace!(%to, %error, "a datagram could not be sent"));
                    self.counted.datagrams_unsent += 1;
                }
            }
            loop {
                // On a line of its own: the lock is free while the output is performed.
                let Some(output) = self.node.write().poll_output() else { break };
                idle = false;
                self.perform(now, output);
            }
            if self.exit.drains_calls && self.exchange.with(|calls, _| calls.is_drained()) {
                self.exit.drains_calls = false;
                self.node.write().calls_drained(now);
            } else if idle {
                let until = self.node.read().requests_allowed_until();
                self.exchange.allow_requests_until(until);
                return self.tasks.bursts.end_turn(now);
            }
        }
    }

    fn perform(&mut self, now: Time, output: Output) {
        match output {
            Output::Connect { conn, to } => self.streams.connect(conn, to),
            Output::Frame { conn, bytes } => self.streams.send(conn, bytes),
            // The caller may have sent requests already, so the connection is drained once it is served.
            Output::Close { conn } if conn.is_accepted() && self.handovers.contains_key(&conn) => {
                self.handovers.entry(conn).and_modify(|handover| handover.is_closing = true);
            }
            Output::Close { conn } => {
                self.handover_failed(conn);
                self.streams.close(conn);
                self.exchange.drain(conn);
            }
            Output::Calls { conn, peer, abilities, seals, client_of } => {
                self.handovers
                    .insert(conn, Handover { peer, abilities, seals, client_of, early: Vec::new(), is_closing: false });
                self.streams.hand_over(conn);
            }
            Output::CallFrame { conn, bytes } => {
                self.handovers.entry(conn).and_modify(|handover| handover.early.push(bytes.into()));
            }
            Output::NoCalls { host } => self.exchange.unreachable(host),
            Output::MemberDown { member, has_left } => self.exchange.member_down(member, has_left),
            Output::DrainCalls => {
                self.exit.drains_calls = true;
                self.exchange.drain_all();
            }
            Output::CheckCalls { caller, token } => self.exchange.check(caller, token),
            Output::CallsServed { conn } => self.exchange.with(|calls, _| calls.peer_is_running(conn)),
            Output::ResolveSeeds => self.seeds.resolve(&self.inputs.inbox_sender),
            Output::StartChild(start) => self.start_child(now, start),
            Output::PrepareChild(start) => self.prepare_child(now, start),
            Output::PermitChild(start) => self.tasks.permit(start),
            Output::ReadArguments { scope, run, spec } => self.read_arguments(scope, run, spec),
            Output::StopChild { run, shutdown, reason } => self.tasks.stop(now, run, shutdown, reason),
            Output::Reply { request: OWN_LEAVE, reply } => self.on_own_leave(now, reply),
            Output::Reply { request, reply } => self.on_reply(request, reply),
            Output::Event { scope, event } => self.tell(now, scope, event),
            Output::Members { scope } => {
                if let Some(parts) = self.scopes.get(&scope) {
                    let members = self.node.read().members(scope);
                    parts.members.replace(members);
                }
            }
            Output::Standing(standing) => self.outlets.standing.replace(standing),
            Output::Left => self.exit.left = true,
        }
    }

    /// A stream for calls has ended before it could be one.
    fn handover_failed(&mut self, conn: ConnId) {
        if let Some(Handover { peer, .. }) = self.handovers.remove(&conn)
            && !conn.is_accepted()
        {
            self.exchange.unreachable(peer);
        }
    }

    fn tell(&mut self, now: Time, scope: ScopeId, event: Event) {
        let Some(parts) = self.scopes.get(&scope) else { return };
        self.log.event(now, &parts.name, &event);
        if let Some(event) = self.news.add(now, &self.outlets.writing, scope, event) {
            send(&self.scopes, scope, event);
        }
    }

    /// Sends the events whose lines are written by now, or have waited for long enough.
    fn send_news(&mut self, now: Time) {
        while let Some((scope, event)) = self.news.next(now, &self.outlets.writing) {
            send(&self.scopes, scope, event);
        }
    }

    /// Names the children that block a thread of the user's runtime.
    fn name_blockers(&mut self, now: Time, late: Duration) {
        for (ctx, lasted) in self.tasks.blocking(now, late) {
            self.counted.blocks_noticed += 1;
            self.tell(now, ScopeId::of(ctx.scope()), Event::ChildBlocks { id: ctx.id().clone(), lasted });
        }
    }

    fn start_child(&mut self, now: Time, start: StartChild) {
        match runner_of(&self.scopes, start.scope, &start.spec) {
            Some((parts, runner)) => self.tasks.start(now, start, runner, &parts.name),
            None => self.tasks.decline(start.run, UNREGISTERED),
        }
    }

    fn prepare_child(&mut self, now: Time, start: StartChild) {
        match runner_of(&self.scopes, start.scope, &start.spec) {
            Some((parts, runner)) => self.tasks.prepare(now, start, runner, &parts.name),
            None => self.tasks.decline(start.run, UNREGISTERED),
        }
    }

    fn read_arguments(&mut self, scope: ScopeId, run: RunId, spec: Arc<Spec>) {
        match runner_of(&self.scopes, scope, &spec) {
            Some((_, runner)) => self.tasks.read(run, runner, spec),
            None => self.tasks.decline(run, UNREGISTERED),
        }
    }

    fn on_reply(&mut self, request: RequestId, reply: Reply) {
        let Some(pending) = self.forget(request) else { return };
        match (&reply, pending.joining) {
            (Reply::Left(Ok(()) | Err(LeaveError::StatesLost { .. })), _) => {
                self.exit.left = true;
                return self.exit.farewells.push((pending.reply, reply));
            }
            (Reply::Joined(Ok(_)), _) | (_, None) => {}
            (_, Some(scope)) => {
                self.scopes.remove(&scope);
            }
        }
        // Fails only if the caller has gone, whose cancellation is then on its way.
        self.tasks.bursts.add(|_| drop(pending.reply.send(reply)));
    }

    /// Leaves because nobody holds the node any more.
    fn leave(&mut self, now: Time, timeout: Duration) {
        self.exit.leave_at = None;
        let timeout = if self.exit.runtime_gone { Duration::ZERO } else { timeout };
        self.node.write().command(now, OWN_LEAVE, Command::Leave { timeout });
    }

    fn on_own_leave(&mut self, now: Time, reply: Reply) {
        match reply {
            Reply::Left(Ok(()) | Err(LeaveError::StatesLost { .. })) => return self.exit.left = true,
            Reply::Left(Err(LeaveError::StillRunning { children })) => {
                line!(
                    NODE,
                    [children],
                    warn!(
                        ?children,
                        "children have not ended although they were aborted, so this node can't leave yet; mend their code"
                    )
                );
            }
            // A user's own call to leave is under way.
            Reply::Left(Err(LeaveError::Unavailable(_))) | Reply::Unavailable(Unavailable::Leaving) => {}
            reply => {
                line!(NODE, [reply], warn!(?reply, "this node could not leave and tries again; see the reply"));
            }
        }
        self.exit.leave_at = Some(now + LEAVE_RETRY);
    }

    /// Publishes every figure, once a second at most. An idle node wakes often enough by itself.
    #[cfg(feature = "metrics")]
    fn publish(&mut self, now: Time) {
        if self.outlets.metrics.is_due(now) {
            let scopes = self
                .scopes
                .iter()
                .filter_map(|(id, parts)| Some((parts.name.clone(), self.node.read().measured_scope(*id)?)));
            let snapshot = super::observe::metrics::Snapshot { scopes: scopes.collect(), stats: self.stats() };
            self.outlets.metrics.publish(now, snapshot);
        }
    }

    fn stats(&self) -> Stats {
        let mut stats = self.node.read().measured();
        stats.add(&self.counted);
        self.exchange.measure(&mut stats);
        stats.log_lines_left_out += self.outlets.writing.left_out();
        stats.stream_backlog_bytes += self.streams.backlog_bytes() as u64;
        stats.inputs_waiting = (self.inputs.calls.len() + self.inputs.reports.len() + self.inputs.inbox.len()) as u64;
        stats
    }
}

/// Sends an event to the users of a scope, which waits for none of them.
fn send(scopes: &BTreeMap<ScopeId, ScopeParts>, scope: ScopeId, event: Event) {
    if let Some(parts) = scopes.get(&scope) {
        // Fails only if nobody listens.
        let _ = parts.events.send(event);
    }
}

/// How to run a child of a scope, if its kind is registered there.
fn runner_of<'a>(
    scopes: &'a BTreeMap<ScopeId, ScopeParts>,
    scope: ScopeId,
    spec: &Spec,
) -> Option<(&'a ScopeParts, &'a Runner)> {
    let parts = scopes.get(&scope)?;
    Some((parts, parts.runners.get(&spec.kind)?))
}
