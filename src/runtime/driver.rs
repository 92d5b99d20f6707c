//! The protocol loop: feeds inputs to the state machine, performs its outputs, and waits for the next input or deadline.
//!
//! It has its own thread and tokio runtime, because it must never be delayed. On a shared runtime, a child that blocks its thread could
//! also hold up the loop's task or the I/O driver: a task that was just woken waits in a slot of its worker, from which no other worker can
//! steal it.
//!
//! The loop also touches nothing that user code can block. Worker threads deliver member lists, log lines and metrics. The loop sends
//! events and replies itself, because those channels never block.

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

use self::loop_lag::LoopLag;
use self::shared_state::SharedState;
use super::api::node::LoopRequest;
use super::api::scope_builder::ScopeParts;
use super::child::kinds::Runner;
use super::child::tasks::Tasks;
use super::clock::{Clock, DueTimer};
use super::net::connections::{Connections, Ending, Inbound};
use super::net::seeds::Seeds;
use super::observe::event_log::EventLog;
use super::observe::event_queue::{self, EventQueue};
use super::observe::log_writer::LogWriter;
use super::observe::workers::{DeliveryQueue, Workers};
use super::rpc::{Dispatcher, Upgrade};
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

/// How many inputs of each kind are handled before the outputs are drained: enough that one datagram carries many messages of a burst, and
/// few enough that replies wait only a few milliseconds.
const BATCH_MAX: usize = 1_024;

/// A wake-up this late means that the process was paused or starved. The sockets are then read before timers fire, because they may hold
/// the answers that the timers wait for.
const LATE: Duration = Duration::from_millis(50);

/// How long the sockets are read after a late wake-up before timers fire anyway: enough for a full socket buffer, and far less than a
/// probe's timeout.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);

/// How long datagrams, requests and frames are handled, each, before the outputs are drained.
const BATCH_TIME_MAX: Duration = Duration::from_millis(5);

/// How long connections may take to send their queues after the node has left.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How soon a node without handles tries again to leave.
const LEAVE_RETRY: Duration = Duration::from_secs(1);

/// The read buffer for datagrams: one byte more than the largest valid one, so that a longer one is cheaply refused by its length.
const READ_BYTES: usize = DATAGRAM_BYTES_MAX + 1;

/// The request id with which the loop itself makes the node leave. Handles count up from 0.
const OWN_LEAVE: RequestId = RequestId(u64::MAX);

/// The reason for declining a child that only other members can run.
const UNREGISTERED: &str = "its kind is not registered on this node";

/// The state of the protocol loop.
pub(super) struct Driver {
    node: SharedState,
    name: Arc<str>,
    clock: Clock,
    lag: LoopLag,
    config: Config,
    datagrams: UdpSocket,
    scratch: Vec<u8>,
    connections: Connections,
    dispatcher: Arc<Dispatcher>,
    /// Connections that are being passed to the dispatcher.
    upgrades: BTreeMap<ConnId, Upgrade>,
    seeds: Seeds,
    tasks: Tasks,
    scopes: BTreeMap<ScopeId, ScopeParts>,
    pending: BTreeMap<RequestId, Pending>,
    /// The deadlines of pending requests.
    waits: BTreeSet<(Time, RequestId)>,
    /// The metrics that the runtime counts, in addition to those of the state machine.
    counted: Stats,
    log: EventLog,
    event_queue: EventQueue,
    observers: Observers,
    inputs: Inputs,
    exit: Exit,
}

/// The node-wide outputs that worker threads deliver to users.
pub(super) struct Observers {
    log_writer: Rc<LogWriter>,
    standing: DeliveryQueue<Standing>,
    #[cfg(feature = "metrics")]
    metrics: super::observe::metrics::Metrics,
}

impl Observers {
    #[cfg_attr(not(feature = "metrics"), allow(unused_variables, reason = "only metrics are labelled with the name"))]
    pub(super) fn new(
        workers: &Workers,
        log_writer: Rc<LogWriter>,
        standing: watch::Sender<Standing>,
        name: &str,
    ) -> Self {
        Observers {
            log_writer,
            standing: workers.queue(move |now| {
                // Receivers may have the first value already.
                standing.send_if_modified(|known| std::mem::replace(known, now) != *known);
            }),
            #[cfg(feature = "metrics")]
            metrics: super::observe::metrics::Metrics::new(name.into(), workers),
        }
    }
}

/// Everything that can wake the loop, apart from datagrams.
pub(super) struct Inputs {
    /// Fires at the next deadline.
    pub(super) timer: DueTimer,
    /// From handles; closed when all of them are dropped.
    pub(super) requests: mpsc::UnboundedReceiver<LoopRequest>,
    /// From runs of children.
    pub(super) reports: mpsc::UnboundedReceiver<(RunId, ChildEvent)>,
    /// From connections.
    pub(super) inbox: mpsc::Receiver<Inbound>,
    /// The other end of `inbox`.
    pub(super) inbox_sender: mpsc::Sender<Inbound>,
    /// Closed when the user's runtime is shut down.
    pub(super) user_runtime: oneshot::Receiver<()>,
}

struct Pending {
    reply: oneshot::Sender<Reply>,
    deadline: Option<Time>,
    /// The scope that was registered for a join, and is removed if the join fails.
    joining: Option<ScopeId>,
}

/// The progress of leaving.
#[derive(Default)]
struct Exit {
    handles_gone: bool,
    runtime_gone: bool,
    leave_at: Option<Time>,
    /// Whether the state machine is waiting for the calls to drain.
    drains_calls: bool,
    left: bool,
    leave_replies: Vec<(oneshot::Sender<Reply>, Reply)>,
}

/// The replies to `leave`, which are sent after the sockets are closed.
pub(super) struct LeaveReplies(Vec<(oneshot::Sender<Reply>, Reply)>);

impl LeaveReplies {
    pub(super) fn send(self) {
        for (caller, reply) in self.0 {
            let _ = caller.send(reply);
        }
    }
}

/// What woke the loop.
enum Wakeup {
    Request(Option<LoopRequest>),
    Report(RunId, ChildEvent),
    Inbound(Inbound),
    RuntimeGone,
    /// The timer has fired.
    Timer,
    /// Datagrams or a deadline that has already passed. Every turn checks both.
    Other,
}

impl Driver {
    pub(super) fn new(
        node: SharedState,
        (clock, lag): (Clock, LoopLag),
        config: Config,
        (datagrams, datagram_buffer_bytes): (UdpSocket, usize),
        (connections, dispatcher): (Connections, Arc<Dispatcher>),
        tasks: Tasks,
        (inputs, observers): (Inputs, Observers),
    ) -> Self {
        let name: Arc<str> = node.read().name().into();
        let seeds = Seeds::new(&config, node.read().identity().addr);
        Driver {
            node,
            name,
            clock,
            lag,
            seeds,
            config,
            datagrams,
            scratch: vec![0; READ_BYTES],
            connections,
            dispatcher,
            upgrades: BTreeMap::new(),
            tasks,
            scopes: BTreeMap::new(),
            pending: BTreeMap::new(),
            waits: BTreeSet::new(),
            counted: Stats { datagram_buffer_bytes: datagram_buffer_bytes as u64, ..Stats::default() },
            log: EventLog::default(),
            event_queue: EventQueue::default(),
            observers,
            inputs,
            exit: Exit::default(),
        }
    }

    /// Runs until the node has left.
    pub(super) async fn run(mut self) -> LeaveReplies {
        self.flush();
        while !self.exit.left {
            let due = self.next_deadline();
            self.lag.note_waiting(due);
            let wakeup = self.wait(due).await;
            let is_timer = matches!(wakeup, Wakeup::Timer);
            self.take(wakeup);
            if !is_timer {
                // Lets the I/O driver and the connections deliver their input, so that one flush answers all of it. After a timer there is
                // usually none, and in an idle node the yield would double the cost.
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
            self.report_blocking_children(now, late.unwrap_or_default());
            // Uses the time that was checked for lateness. A pause right here is noticed in the next turn.
            self.fire_timers(now);
            self.flush();
            self.send_queued_events(now);
            self.observers.log_writer.report_dropped(now);
            self.connections.reap();
            #[cfg(feature = "metrics")]
            self.publish(now);
        }
        self.tasks.wake_batches.finish();
        // Fails all pending requests. Clients must learn that while still connected, so that they try another node.
        drop((self.inputs.requests, self.pending));
        let written = tokio::time::timeout(event_queue::LOG_WAIT_MAX, self.observers.log_writer.done());
        // Events are delivered even if the log has not caught up.
        let _ =
            tokio::join!(self.dispatcher.finish(), self.connections.finish(FLUSH_TIMEOUT, self.inputs.inbox), written);
        while let Some((scope, event)) = self.event_queue.pop() {
            send(&self.scopes, scope, event);
        }
        LeaveReplies(self.exit.leave_replies)
    }

    fn next_deadline(&self) -> Option<Time> {
        let protocol = self.node.read().poll_timeout().map(|(deadline, _why)| deadline);
        let wait = self.waits.first().map(|(deadline, _)| *deadline);
        let (event_queue, wake_batches) = (self.event_queue.poll_timeout(), self.tasks.wake_batches.poll_timeout());
        [protocol, wait, event_queue, wake_batches, self.tasks.poll_timeout(), self.exit.leave_at]
            .into_iter()
            .flatten()
            .min()
    }

    async fn wait(&mut self, due: Option<Time>) -> Wakeup {
        if self.connections.has_broken() {
            return Wakeup::Other;
        }
        let inputs = &mut self.inputs;
        let is_due = due.is_some_and(|due| due <= self.clock.now());
        if !is_due {
            inputs.timer.set(&self.clock, due);
        }
        tokio::select! {
            request = inputs.requests.recv(), if !self.exit.handles_gone => Wakeup::Request(request),
            Some((run, event)) = inputs.reports.recv() => Wakeup::Report(run, event),
            Some(inbound) = inputs.inbox.recv() => Wakeup::Inbound(inbound),
            _ = &mut inputs.user_runtime, if !self.exit.runtime_gone => Wakeup::RuntimeGone,
            _ = self.datagrams.readable() => Wakeup::Other,
            () = self.observers.log_writer.progress(), if !self.event_queue.is_empty() => Wakeup::Other,
            () = inputs.timer.rung(), if !is_due => Wakeup::Timer,
            // Not `Timer`: the loop has not waited, so the I/O driver has not run.
            () = std::future::ready(()), if is_due => Wakeup::Other,
        }
    }

    fn take(&mut self, wakeup: Wakeup) {
        let now = self.clock.now();
        self.lag.note_working(now);
        match wakeup {
            Wakeup::Request(Some(request)) => self.on_request(now, request),
            Wakeup::Request(None) => {
                self.exit.handles_gone = true;
                self.leave(now, self.config.leave_timeout);
            }
            Wakeup::Report(run, event) => self.on_report(now, run, event),
            Wakeup::Inbound(inbound) => self.on_inbound(now, inbound),
            Wakeup::RuntimeGone => {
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
            Wakeup::Timer | Wakeup::Other => {}
        }
    }

    /// Handles a batch of each kind of waiting input, and returns the total number.
    fn take_waiting(&mut self) -> usize {
        let now = self.clock.now();
        let began = now;
        for conn in self.connections.take_broken() {
            self.counted.refused_limit += 1;
            self.node.write().handle_stream(now, conn, StreamEvent::Closed);
        }
        let mut taken = self.take_datagrams() + self.take_reports(now);
        // A request may list every child and a frame may hold a thousand messages. Both are bounded by time, so that probes do not wait for
        // them.
        for _ in 0..BATCH_MAX {
            let now = self.clock.now();
            if now.since(began) >= BATCH_TIME_MAX {
                break;
            }
            let Ok(request) = self.inputs.requests.try_recv() else { break };
            self.on_request(now, request);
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
        // Children that have started meanwhile need not be announced as starting.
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
            // One turn for the I/O driver, and one for the connections that it has woken.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            if self.take_waiting() == 0 {
                break;
            }
        }
    }

    /// Reads waiting datagrams, with one system call each: `recvmmsg` would need unsafe code. Kernel drops are not counted, because they
    /// are reported only in a control message that std does not read, and in a file that takes a millisecond to read.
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
                // An earlier datagram could not be delivered. The socket is still usable.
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
                self.log.wait_timed_out(now, &parts.name, &id, &reason);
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

    fn on_request(&mut self, now: Time, request: LoopRequest) {
        match request {
            LoopRequest::Command { request, command, timeout, reply } => {
                let deadline = timeout.map(|timeout| now + timeout);
                self.waits.extend(deadline.map(|deadline| (deadline, request)));
                self.pending.insert(request, Pending { reply, deadline, joining: None });
                self.node.write().command(now, request, command);
            }
            LoopRequest::Join { request, setup, parts, reply } => self.on_join(now, request, setup, parts, reply),
            LoopRequest::Cancel(request) => {
                self.forget(request);
                self.node.write().cancel(request);
            }
            LoopRequest::Read(read) => read(&self.node.read()),
            LoopRequest::Dial(host) => self.node.write().dial_for_calls(now, host),
            LoopRequest::ConnectionEnded(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Closed),
            LoopRequest::Outrun(to, epoch) => self.node.write().outrun(now, to.scope(), to.id(), epoch),
            LoopRequest::CheckCalls(host, conn) => self.node.write().check_calls(now, host, conn),
            LoopRequest::ConfirmCalls(caller, token) => self.node.write().confirm_calls(now, caller, token),
            LoopRequest::Dependency(run, to) => self.node.write().note_dependency(now, run, to.scope(), to.id()),
            LoopRequest::Stats(reply) => {
                let _ = reply.send(self.stats());
            }
        }
    }

    /// Registers the scope before the state machine learns of it, so that all its outputs find it.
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
            Inbound::Accepted { stream, from } => match self.connections.accept(stream) {
                Some(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Accepted { from }),
                None => {
                    line!(NODE, [from], debug!(%from, "a stream is refused: limits.streams_max are open"));
                    self.counted.streams_refused += 1;
                }
            },
            Inbound::Connected(conn) if self.connections.is_open(conn) => {
                self.node.write().handle_stream(now, conn, StreamEvent::Connected);
            }
            Inbound::Frame(conn, bytes) if self.upgrades.contains_key(&conn) => {
                self.upgrades.entry(conn).and_modify(|upgrade| upgrade.early.push(bytes));
            }
            Inbound::Upgraded(conn, stream, rest) => {
                self.connections.ended(conn);
                if let Some(upgrade) = self.upgrades.remove(&conn) {
                    let is_closing = upgrade.is_closing;
                    upgrade.complete(conn, stream, rest, &self.dispatcher);
                    if is_closing {
                        self.dispatcher.drain(conn);
                    }
                }
            }
            Inbound::Frame(conn, bytes) if self.connections.is_open(conn) => self.on_frame(now, conn, &bytes),
            // This node has closed the connection meanwhile.
            Inbound::Connected(_) | Inbound::Frame(..) => {}
            Inbound::Closed(conn, ending) => {
                let mut event = StreamEvent::Closed;
                match ending {
                    Ending::Refused => event = StreamEvent::Refused,
                    Ending::Lost(error) => {
                        line!(NODE, [conn, error = error.to_string()], trace!(?conn, %error, "a stream ended"))
                    }
                    Ending::Upgraded(_) => {}
                    Ending::Oversized(announced) => {
                        line!(
                            NODE,
                            [conn, announced],
                            debug!(?conn, announced, "a stream is closed: it announced a frame that is too large")
                        );
                        self.counted.refused_limit += 1;
                    }
                }
                self.upgrade_failed(conn);
                if self.connections.ended(conn) {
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

    fn on_frame(&mut self, now: Time, conn: ConnId, frame: &[u8]) {
        let mut node = self.node.write();
        let was_open = node.has_shaken_hands(conn);
        node.handle_stream(now, conn, StreamEvent::Frame(frame));
        let has_opened = !was_open && node.has_shaken_hands(conn);
        drop(node);
        if has_opened {
            self.connections.trust(conn);
            // An upgrade must be registered before the next input, which may be the next frame, a new keyring or the connection's end.
            self.perform_outputs(now);
        }
    }

    /// Sends all datagrams and performs all outputs of the state machine.
    fn flush(&mut self) {
        loop {
            // Read again in each pass: outputs may have taken long, and deadlines count from when a message is sent.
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
            idle &= !self.perform_outputs(now);
            if self.exit.drains_calls && self.dispatcher.with(|calls, _| calls.is_drained()) {
                self.exit.drains_calls = false;
                self.node.write().calls_drained(now);
            } else if idle {
                let until = self.node.read().requests_allowed_until();
                self.dispatcher.allow_requests_until(until);
                return self.tasks.wake_batches.end_turn(now);
            }
        }
    }

    /// Performs all pending outputs, and returns whether there were any.
    fn perform_outputs(&mut self, now: Time) -> bool {
        let mut has_performed = false;
        loop {
            // A separate statement, so that the lock is released before the output is performed.
            let Some(output) = self.node.write().poll_output() else { return has_performed };
            has_performed = true;
            self.perform(now, output);
        }
    }

    fn perform(&mut self, now: Time, output: Output) {
        match output {
            Output::Connect { conn, to } => self.connections.connect(conn, to),
            Output::Frame { conn, bytes } => self.connections.send(conn, bytes),
            // The caller may have sent requests already, so the connection is drained once it is served.
            Output::Close { conn } if conn.is_accepted() && self.upgrades.contains_key(&conn) => {
                self.upgrades.entry(conn).and_modify(|upgrade| upgrade.is_closing = true);
            }
            Output::Close { conn } => {
                self.upgrade_failed(conn);
                self.connections.close(conn);
                self.dispatcher.drain(conn);
            }
            Output::Calls { conn, peer, abilities, seals, client_of } => {
                self.upgrades
                    .insert(conn, Upgrade { peer, abilities, seals, client_of, early: Vec::new(), is_closing: false });
                self.connections.upgrade(conn);
            }
            Output::CallFrame { conn, bytes } => {
                self.upgrades.entry(conn).and_modify(|upgrade| upgrade.early.push(bytes.into()));
            }
            Output::NoCalls { host } => self.dispatcher.unreachable(host),
            Output::MemberDown { member, has_left } => self.dispatcher.member_down(member, has_left),
            Output::DrainCalls => {
                self.exit.drains_calls = true;
                self.dispatcher.drain_all();
            }
            Output::CheckCalls { caller, token } => self.dispatcher.check(caller, token),
            Output::CallsServed { conn } => self.dispatcher.with(|calls, _| calls.peer_is_running(conn)),
            Output::ResolveSeeds => self.seeds.resolve(&self.inputs.inbox_sender),
            Output::StartChild(start) => self.start_child(now, start),
            Output::PrepareChild(start) => self.prepare_child(now, start),
            Output::PermitChild(start) => self.tasks.permit(start),
            Output::ReadArguments { scope, run, spec } => self.read_arguments(scope, run, spec),
            Output::StopChild { run, shutdown, reason } => self.tasks.stop(now, run, shutdown, reason),
            Output::Reply { request: OWN_LEAVE, reply } => self.on_own_leave(now, reply),
            Output::Reply { request, reply } => self.on_reply(request, reply),
            Output::Event { scope, event } => self.emit_event(now, scope, event),
            Output::Members { scope } => {
                if let Some(parts) = self.scopes.get(&scope) {
                    let members = self.node.read().members(scope);
                    parts.members.replace(members);
                }
            }
            Output::Standing(standing) => self.observers.standing.replace(standing),
            Output::Left => self.exit.left = true,
        }
    }

    /// Cleans up after a connection for calls that ended before its upgrade was complete.
    fn upgrade_failed(&mut self, conn: ConnId) {
        if let Some(Upgrade { peer, .. }) = self.upgrades.remove(&conn)
            && !conn.is_accepted()
        {
            self.dispatcher.unreachable(peer);
        }
    }

    fn emit_event(&mut self, now: Time, scope: ScopeId, event: Event) {
        let Some(parts) = self.scopes.get(&scope) else { return };
        self.log.event(now, &parts.name, &event);
        if let Some(event) = self.event_queue.add(now, &self.observers.log_writer, scope, event) {
            send(&self.scopes, scope, event);
        }
    }

    /// Sends the events whose log lines are written, or that have waited long enough.
    fn send_queued_events(&mut self, now: Time) {
        while let Some((scope, event)) = self.event_queue.next(now, &self.observers.log_writer) {
            send(&self.scopes, scope, event);
        }
    }

    /// Reports the children that block a thread of the user's runtime.
    fn report_blocking_children(&mut self, now: Time, late: Duration) {
        for (ctx, lasted) in self.tasks.blocking(now, late) {
            self.counted.blocks_noticed += 1;
            self.emit_event(now, ScopeId::of(ctx.scope()), Event::ChildBlocks { id: ctx.id().clone(), lasted });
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
                return self.exit.leave_replies.push((pending.reply, reply));
            }
            (Reply::Joined(Ok(_)), _) | (_, None) => {}
            (_, Some(scope)) => {
                self.scopes.remove(&scope);
            }
        }
        // Fails only if the caller is gone, in which case its cancellation is on the way.
        self.tasks.wake_batches.add(|_| drop(pending.reply.send(reply)));
    }

    /// Makes the node leave because its handles or the user's runtime are gone.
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
            // The user's own call to `leave` is in progress.
            Reply::Left(Err(LeaveError::Unavailable(_))) | Reply::Unavailable(Unavailable::Leaving) => {}
            reply => {
                line!(NODE, [reply], warn!(?reply, "this node could not leave and tries again; see the reply"));
            }
        }
        self.exit.leave_at = Some(now + LEAVE_RETRY);
    }

    /// Publishes all metrics, at most once a second. It needs no timer, because even an idle node wakes often enough.
    #[cfg(feature = "metrics")]
    fn publish(&mut self, now: Time) {
        if self.observers.metrics.is_due(now) {
            let scopes = self
                .scopes
                .iter()
                .filter_map(|(id, parts)| Some((parts.name.clone(), self.node.read().measured_scope(*id)?)));
            let snapshot = super::observe::metrics::Snapshot { scopes: scopes.collect(), stats: self.stats() };
            self.observers.metrics.publish(now, snapshot);
        }
    }

    fn stats(&self) -> Stats {
        let mut stats = self.node.read().measured();
        stats.add(&self.counted);
        self.dispatcher.measure(&mut stats);
        stats.log_lines_left_out += self.observers.log_writer.left_out();
        stats.stream_backlog_bytes += self.connections.backlog_bytes() as u64;
        stats.inputs_waiting =
            (self.inputs.requests.len() + self.inputs.reports.len() + self.inputs.inbox.len()) as u64;
        stats
    }
}

/// Sends an event to the subscribers of a scope, without waiting.
fn send(scopes: &BTreeMap<ScopeId, ScopeParts>, scope: ScopeId, event: Event) {
    if let Some(parts) = scopes.get(&scope) {
        // Fails only if there are none.
        let _ = parts.events.send(event);
    }
}

/// Returns the runner for a child, if its kind is registered in the scope.
fn runner_of<'a>(
    scopes: &'a BTreeMap<ScopeId, ScopeParts>,
    scope: ScopeId,
    spec: &Spec,
) -> Option<(&'a ScopeParts, &'a Runner)> {
    let parts = scopes.get(&scope)?;
    Some((parts, parts.runners.get(&spec.kind)?))
}
