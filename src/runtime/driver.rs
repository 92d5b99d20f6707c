//! The protocol loop: feeds inputs to the state machine, performs its outputs, and waits for the next input or deadline.
//!
//! It has its own thread and tokio runtime, because it must never be delayed. On a shared runtime, a child that blocks its thread could
//! also hold up the loop's task or the I/O driver: a task that was just woken waits in a slot of its worker, from which no other worker can
//! steal it.
//!
//! The loop also touches nothing that user code can block. Worker threads deliver member lists, log lines and metrics. The loop sends
//! events and replies itself, because those channels never block.

mod access;
mod census;
mod inputs;
mod keepers;
pub(crate) mod launch;
pub(crate) mod leave_timeout;
mod leaving;
pub(crate) mod loop_lag;
mod measuring;
pub(crate) mod node_options;
mod observers;
mod outputs;
mod pending;
mod stores;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::access::{LoopAccess, ScopeParts};
use self::census::Census;
use self::inputs::Inputs;
use self::leave_timeout::LeaveTimeout;
use self::leaving::LeaveOutcome;
use self::loop_lag::LoopLag;
use self::observers::Observers;
use self::pending::PendingRequests;
use self::stores::{StoreResult, Stores};
use super::child::runs::Runs;
use super::net::connections::{Connections, Inbound};
use super::net::seeds::Seeds;
use super::net::shortage::Shortage;
use super::observe::activity::ActivityLog;
use super::observe::health::Health;
use super::observe::history::Histories;
use super::observe::load_names::LoadNames;
use super::observe::runtime_stall::StallDetector;
use super::rates::Rates;
use super::rpc::{Dispatcher, LoopRequest, SharedState, Upgrade};
use super::system::clock::Clock;
use crate::base::ordered::OrdMap;
use crate::config::Config;
use crate::error::WaitError;
use crate::logging::line;
use crate::proto::{ChildEvent, ConnId, Reply, RunId, ScopeId, Stats, Time, nanos};
use crate::runtime::net::datagrams::Datagrams;
use crate::status::Event;

/// A wake-up this late means that the process was paused or starved. The sockets are then read before timers fire, because they may hold
/// the answers that the timers wait for.
const LATE: Duration = Duration::from_millis(50);

/// How long connections may take to send their queues after the node has left.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The scopes that the node has joined.
type Scopes = OrdMap<ScopeId, ScopeParts>;

/// The state of the protocol loop.
struct Driver {
    node: SharedState,
    name: Arc<str>,
    clock: Clock,
    lag: LoopLag,
    stall_detector: StallDetector,
    config: Config,
    leave_timeout: LeaveTimeout,
    datagrams: Datagrams,
    connections: Connections,
    shortage: Shortage,
    dispatcher: Arc<Dispatcher>,
    /// Connections that are being passed to the dispatcher.
    upgrades: OrdMap<ConnId, Upgrade>,
    seeds: Seeds,
    runs: Runs,
    scopes: Scopes,
    stores: Stores,
    pending: PendingRequests,
    /// The metrics that the runtime counts, in addition to those of the state machine.
    counted: Stats,
    observers: Observers,
    histories: Histories,
    health: OrdMap<ScopeId, Health>,
    load_names: OrdMap<ScopeId, LoadNames>,
    activity: ActivityLog,
    inputs: Inputs,
    exit: Exit,
    rates: Arc<Rates>,
    block: Option<keepers::Block>,
    census: Arc<Census>,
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
    outcome: LeaveOutcome,
}

/// What woke the loop.
enum Wakeup {
    Request(Option<LoopRequest>),
    Report(RunId, ChildEvent),
    Inbound(Inbound),
    Store(StoreResult),
    RuntimeGone,
    /// The timer has fired.
    Timer,
    /// Datagrams or a deadline that has already passed. Every turn checks both.
    Other,
}

impl Driver {
    /// Runs until the node has left.
    async fn run(mut self) -> LeaveOutcome {
        self.flush();
        while !self.exit.left {
            let due = self.next_deadline();
            self.lag.note_waiting(due);
            let wakeup = self.wait(due).await;
            let is_timer = matches!(wakeup, Wakeup::Timer);
            self.histories.end_bursts(Some(self.clock.now()));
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
            self.stall_detector.check(now, self.runs.threads().turns());
            self.review_keepers(now);
            self.dispatcher.handlers.running.check(&self.name, now);

            // Uses the time that was checked for lateness. A pause right here is noticed in the next turn.
            self.fire_timers(now);
            self.flush();
            self.observers.end_turn(now, &self.scopes);
            self.connections.reap();
            if self.activity.is_due(now) {
                self.record_activity();
            }
            #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
            self.publish(now);
            self.counted.step_nanos_max = self.counted.step_nanos_max.max(nanos(self.lag.lateness()));
        }

        self.histories.end_bursts(None);
        self.runs.wake_batches.finish();
        // Fails all pending requests. Clients must learn that while still connected, so that they try another node.
        drop(self.inputs.requests);
        drop(self.pending);
        let closed = self.connections.finish(FLUSH_TIMEOUT, self.inputs.inbox);
        tokio::join!(self.dispatcher.finish(), closed, self.observers.flush_log());
        self.observers.finish(&self.scopes);
        self.exit.outcome
    }

    fn next_deadline(&self) -> Option<Time> {
        let deadlines = [
            self.node.read().poll_timeout().map(|(deadline, _why)| deadline),
            self.pending.poll_timeout(),
            self.observers.poll_timeout(),
            self.histories.poll_timeout(),
            self.runs.wake_batches.poll_timeout(),
            self.runs.poll_timeout(),
            self.exit.leave_at,
        ];
        deadlines.into_iter().flatten().min()
    }

    async fn wait(&mut self, due: Option<Time>) -> Wakeup {
        if self.connections.has_broken() {
            return Wakeup::Other;
        }
        let inputs = &mut self.inputs;
        let is_due = due.is_some_and(|due| due <= self.clock.now());
        if !is_due {
            inputs.timer.set(due);
        }

        // No input starves, because every turn takes a batch of each kind.
        tokio::select! {
            biased;
            _ = &mut inputs.user_runtime, if !self.exit.runtime_gone => Wakeup::RuntimeGone,
            request = inputs.requests.recv(), if !self.exit.handles_gone => Wakeup::Request(request),
            Some((run, event)) = inputs.reports.recv() => Wakeup::Report(run, event),
            Some(inbound) = inputs.inbox.recv() => Wakeup::Inbound(inbound),
            Some(result) = self.stores.results.recv() => Wakeup::Store(result),
            () = self.datagrams.ready() => Wakeup::Other,
            () = self.observers.log_progress() => Wakeup::Other,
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
                self.leave(now, self.leave_timeout.total(self.dispatcher.tasks.grace_max()));
            }
            Wakeup::Report(run, event) => self.on_report(now, run, event),
            Wakeup::Inbound(inbound) => self.on_inbound(now, inbound),
            Wakeup::Store(result) => result.pass_to(&mut self.node.write(), now),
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

    fn fire_timers(&mut self, now: Time) {
        self.runs.handle_timeout(now);
        while let Some((request, pending)) = self.pending.pop_expired(now) {
            let awaited = self.node.read().awaited(request);
            if let Some((scope, id, reason)) = awaited
                && let Some(parts) = self.scopes.get(&scope)
            {
                self.observers.log.wait_timed_out(now, &parts.name, &id, &reason);
            }
            let reply = self.node.write().time_out(request);
            let _ = pending.reply.send(reply.unwrap_or(Reply::Running(Err(WaitError::Timeout))));
        }

        if self.exit.leave_at.is_some_and(|at| at <= now) {
            self.leave(now, self.leave_timeout.total(self.dispatcher.tasks.grace_max()));
        }
        if self.node.read().poll_timeout().is_some_and(|(deadline, _why)| deadline <= now) {
            self.node.write().handle_timeout(now);
        }
    }

    /// Reports the children that block a thread of the user's runtime.
    fn report_blocking_children(&mut self, now: Time, late: Duration) {
        for (ctx, lasted) in self.runs.blocking(now, late) {
            self.counted.blocks_noticed += 1;
            let event = Event::ChildBlocks { id: ctx.id().clone(), lasted };
            self.observers.emit(now, &self.scopes, ctx.scope_id(), event);
        }
    }
}
