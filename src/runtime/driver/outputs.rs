//! Performs the outputs of the state machine: sends datagrams and frames, starts and stops children, and delivers replies and events.

use std::sync::Arc;
use std::time::Duration;

use super::leaving::OWN_LEAVE;
use super::pending::PendingNote;
use super::{Driver, ScopeParts, Scopes};
use crate::error::LeaveError;
use crate::logging::line;
use crate::proto::rpc::{Request, Target};
use crate::proto::store::messages::Fetched;
use crate::proto::{ConnId, Epoch, Output, Reply, RequestId, RunId, ScopeId, StartChild, Time};
use crate::runtime::child::kinds::Runner;
use crate::runtime::child::state::store_use::Completed;
use crate::runtime::observe::history::Note;
use crate::runtime::rpc::Upgrade;
use crate::spec::{ChildId, Kind, Shutdown, Spec};
use crate::status::reasons::StopReason;
use crate::status::{Event, StoreStatus};

/// The reason for declining a child that only other members can run.
const UNREGISTERED: &str = "its kind is not registered on this node";

impl Driver {
    /// Sends all datagrams and performs all outputs of the state machine.
    pub(super) fn flush(&mut self) {
        loop {
            // Read again in each pass: outputs may have taken long, and deadlines count from when a message is sent.
            let now = self.clock.now();
            // A datagram may acknowledge the command. If this thread were descheduled between that datagram and the stop, the command
            // would return, and the old run would still take the caller's next request.
            if self.node.read().has_commanded_stop() {
                self.perform_outputs(now);
            }

            let mut idle = true;
            while let Some(transmit) = self.node.write().poll_transmit(now) {
                idle = false;
                let to = transmit.to;
                let length = transmit.bytes.len();
                line!(NET, [to, length], trace!(%to, length, "datagram sent"));
                if let Err(error) = self.datagrams.send(transmit.bytes, to) {
                    line!(NET, [to, error = error.to_string()], trace!(%to, %error, "a datagram could not be sent"));
                    self.counted.datagrams_unsent += 1;
                }
            }
            if self.perform_outputs(now) {
                idle = false;
            }

            if self.exit.drains_calls && self.are_calls_drained() {
                self.exit.drains_calls = false;
                self.node.write().calls_drained(now);
            } else if idle {
                self.stores.submit_checks();
                let until = self.node.read().requests_allowed_until();
                self.dispatcher.allow_requests_until(until);
                self.runs.wake_batches.end_turn(now);
                return;
            }
        }
    }

    fn are_calls_drained(&self) -> bool {
        !self.upgrades.keys().any(|conn| conn.is_accepted()) && self.dispatcher.with(|calls, _| calls.is_drained())
    }

    /// Performs all pending outputs, and returns whether there were any.
    pub(super) fn perform_outputs(&mut self, now: Time) -> bool {
        let mut has_performed = false;
        loop {
            // A separate statement, so that the lock is released before the output is performed.
            let Some(output) = self.node.write().poll_output() else { break };
            has_performed = true;
            self.perform(now, output);
        }
        self.record_losses(now);
        self.histories.pass_losses_on();
        has_performed
    }

    fn record_losses(&mut self, now: Time) {
        let losses = self.node.write().take_losses();
        for (scope, id, loss) in losses {
            self.histories.record(now, now, scope, Note::of_loss(&id, loss));
        }
    }

    /// Sends the rest of the history, as the last call of a leaving node.
    fn pass_history_on(&mut self, now: Time) {
        self.record_losses(now);
        self.histories.pass_rest_on();
    }

    fn perform(&mut self, now: Time, output: Output) {
        match output {
            Output::Connect { conn, to } => self.connections.connect(conn, to),
            Output::Frame { conn, bytes } => self.connections.send(conn, bytes),
            // The caller may have sent requests already, so the connection is drained once it is served.
            Output::Close { conn } if conn.is_accepted() && self.upgrades.contains_key(&conn) => {
                if let Some(upgrade) = self.upgrades.get_mut(&conn) {
                    upgrade.is_closing = true;
                }
            }
            Output::Close { conn } => {
                self.upgrade_failed(conn);
                self.connections.close(conn);
                self.dispatcher.drain(conn);
            }
            Output::Calls { conn, peer, ciphers, client_of } => {
                self.upgrades.insert(conn, Upgrade::new(peer, ciphers, client_of));
                self.connections.upgrade(conn);
            }
            Output::CallFrame { conn, bytes } => {
                if let Some(upgrade) = self.upgrades.get_mut(&conn) {
                    upgrade.early.push(bytes.into());
                }
            }
            Output::NoCalls { host } => self.dispatcher.unreachable(host),
            Output::MemberDown { member, has_left } => self.dispatcher.member_down(member, has_left),
            Output::DrainCalls => {
                self.pass_history_on(now);
                self.exit.drains_calls = true;
                for (conn, upgrade) in self.upgrades.iter_mut() {
                    if *conn >= ConnId::accepted(0) {
                        upgrade.is_closing = true;
                    }
                }
                self.dispatcher.drain_all();
            }
            Output::CheckCalls { caller, token } => self.dispatcher.check(caller, token),
            Output::CallsServed { conn } => self.dispatcher.with(|calls, _| calls.peer_is_running(conn)),
            Output::ResolveSeeds => self.seeds.resolve(&self.inputs.inbox_sender),
            Output::StartChild(start) => self.begin_run(now, start, |driver, start| driver.start_child(now, start)),
            Output::PrepareChild(start) => self.prepare_child(now, start),
            Output::PermitChild(start) => self.begin_run(now, start, |driver, start| driver.runs.permit(start)),
            Output::CloseIfIdle { scope, id, epoch, timeout } => self.close_if_idle(now, scope, id, epoch, timeout),
            Output::CloseIfUnused { scope, id, epoch, timeout } => {
                self.close_if_unused(now, &Target::new(scope, id), epoch, timeout)
            }
            Output::WatchUse { scope, id, run, epoch, timeout } => {
                self.watch_use(now, &Target::new(scope, id), run, epoch, timeout)
            }
            Output::CloseWatched { scope } => self.close_watched(now, scope),
            Output::Evict { scope, kind } => self.evict(now, scope, &kind),
            Output::ReadArguments { scope, run, spec } => self.read_arguments(scope, run, spec),
            Output::StopChild { run, shutdown, reason } => self.stop_child(now, run, shutdown, reason),
            Output::SetShutdownTimeout { run, timeout } => {
                self.runs.set_stop_deadline(run, timeout.map(|timeout| now + timeout))
            }
            Output::HoldWork { run } => self.runs.hold_work(run),
            Output::BeginGrace { run } => self.runs.set_grace(run, true),
            Output::CancelGrace { run } => self.runs.set_grace(run, false),
            Output::RevokeChild { run } => self.runs.revoke(now, run),
            Output::Lease { scope, until } => {
                if let Some(store) = self.stores.shared(scope) {
                    store.set_lease(until);
                }
            }
            Output::StoreClock { scope, origin } => {
                if let Some(store) = self.stores.shared(scope) {
                    store.set_clock(origin);
                }
            }
            Output::Store(request) => self.stores.submit(*request),
            Output::Loaded { run, result } => self.runs.complete(run, Completed::Load(result)),
            Output::Saved { run, result } => {
                self.runs.complete(run, Completed::Save(result.map(|()| Fetched::default())))
            }
            Output::Committed { run, result } => self.runs.complete(run, Completed::Save(result)),
            Output::Found { run, number, result } => self.runs.complete_read(run, number, result),
            Output::TokenChecked { run, result } => self.runs.complete_token_check(run, result),
            Output::WakeCall { scope, id, start, body, timeout } => {
                let request = Request { body, ..Request::wake_call(start) };
                self.wake_call(Target::new(scope, id), request, timeout);
            }
            Output::Reply { request: OWN_LEAVE, reply } => self.on_own_leave(now, reply),
            Output::Reply { request, reply } => self.on_reply(request, reply),
            Output::Event { scope, event } => self.emit(now, scope, event),
            Output::Members { scope } => self.publish_members(scope),
            Output::Standing(standing) => self.observers.standing.replace(standing),
            Output::Left => self.exit.left = true,
        }
    }

    /// Cleans up after a connection for calls that ended before its upgrade was complete.
    pub(super) fn upgrade_failed(&mut self, conn: ConnId) {
        if let Some(upgrade) = self.upgrades.remove(&conn)
            && !conn.is_accepted()
        {
            self.dispatcher.unreachable(upgrade.peer);
        }
    }

    /// Records a command in the history, unless its reply says that it has changed nothing.
    pub(super) fn record_command(&mut self, PendingNote { at, scope, note }: PendingNote, reply: Option<&Reply>) {
        let note = match reply {
            Some(reply) => note.with_reply(reply),
            None => Some(note),
        };
        let Some(note) = note else { return };
        match scope {
            Some(scope) => self.histories.record(self.clock.now(), at, scope, note),
            None => self.histories.record_everywhere(self.clock.now(), at, &note),
        }
    }

    pub(super) fn emit(&mut self, now: Time, scope: ScopeId, event: Event) {
        // Rates need no store, so they must not wait for one that is down. A node without seeds has no other way to find the others.
        let relies_on_seeds = matches!(event, Event::Store(StoreStatus::Failing(_))) && !self.config.seeds.is_empty();
        if event == Event::Settled || relies_on_seeds {
            self.rates.start_keepers(scope);
        }
        if event == Event::Settled {
            // No event says that this node itself is up.
            let me = self.node.read().identity().instance;
            let me = self.node.read().members(scope).into_iter().find(|member| member.instance == me);
            if let Some(me) = me {
                self.histories.observe(now, scope, &Event::MemberUp(me));
            }
        }

        self.histories.observe(now, scope, &event);
        self.health.entry(scope).or_default().observe(now, &self.node.read(), scope, &event);
        self.note_suspect(now, scope, &event);
        self.observers.emit(now, &self.scopes, scope, event);
    }

    fn stop_child(&mut self, now: Time, run: RunId, shutdown: Shutdown, reason: StopReason) {
        if let Some((scope, id)) = self.runs.child_of(run)
            && let Some(note) = Note::of_stop(id, &reason)
        {
            self.histories.record(now, now, scope, note);
        }
        self.runs.stop(now, run, shutdown, reason);
    }

    /// Begins a run, records that, and opens its inbox if it is on demand.
    fn begin_run(&mut self, now: Time, start: StartChild, begin: impl FnOnce(&mut Self, StartChild)) {
        if let Some(note) = Note::of_start(&start) {
            self.histories.record(now, now, start.scope, note);
        }
        self.health.entry(start.scope).or_default().failures.note_start(self.node.read().wall_time(now), &start);

        let run = start.run;
        let mark = if start.spec.is_on_demand() { self.node.read().own_run(start.scope, &start.id) } else { None };
        let inbox = mark.map(|mark| (mark, start.spec.kind.clone()));
        begin(self, start);
        if let Some((mark, kind)) = inbox {
            self.runs.open_on_demand(run, mark, &kind);
        }
    }

    fn publish_members(&mut self, scope: ScopeId) {
        if let Some(parts) = self.scopes.get(&scope) {
            let members = self.node.read().members(scope);
            parts.members.replace(members);
            let kinds = self.node.read().other_kinds(scope);
            let has_shedding = self.node.read().has_shedding(scope);
            self.dispatcher.with(|calls, _| {
                calls.set_other_kinds(scope, kinds);
                calls.set_shedding(scope, has_shedding);
            });
        }
    }

    fn wake_call(&mut self, to: Target, request: Request, timeout: Duration) {
        let dispatcher = self.dispatcher.clone();
        self.runs.wake_batches.add(move |_| dispatcher.wake_call(to, request, timeout));
    }

    fn close_if_idle(&mut self, now: Time, scope: ScopeId, id: ChildId, epoch: Epoch, timeout: Duration) {
        let to = Target::new(scope, id);
        if self.dispatcher.with(|calls, now| calls.close_if_idle(now, &to, epoch, timeout)) {
            self.node.write().stop_idle(now, scope, to.id(), epoch);
        }
    }

    fn close_if_unused(&mut self, now: Time, to: &Target, epoch: Epoch, timeout: Duration) {
        if self.dispatcher.with(|calls, now| calls.close_if_idle(now, to, epoch, timeout)) {
            self.node.write().stop_idle(now, to.scope(), to.id(), epoch);
        } else {
            self.node.write().move_in_use(now, to.scope(), to.id(), epoch);
        }
    }

    fn watch_use(&mut self, now: Time, to: &Target, run: RunId, epoch: Epoch, timeout: Duration) {
        let is_watched = self.dispatcher.with(|calls, now| calls.watch_use(now, to, epoch, timeout));
        if is_watched {
            // This is read after the watch has begun. So if the actor ceases to be parked, the request that causes that is reported.
            let is_parked = self.runs.is_parked(run);
            self.node.write().note_unused(now, to.scope(), run, is_parked);
        } else {
            self.node.write().move_in_use(now, to.scope(), to.id(), epoch);
        }
    }

    fn close_watched(&mut self, now: Time, scope: ScopeId) {
        self.dispatcher.with(|calls, _| calls.close_watched(scope));
        self.report_used(now);
        self.node.write().watched_closed(now, scope);
    }

    pub(super) fn report_used(&mut self, now: Time) {
        for used in self.dispatcher.with(|calls, _| calls.take_used()) {
            self.node.write().note_used(now, &used);
        }
    }

    fn evict(&mut self, now: Time, scope: ScopeId, kind: &Kind) {
        let count = self.node.read().excess(scope, kind);
        for (to, epoch) in self.dispatcher.with(|calls, now| calls.evict(now, scope, kind, count)) {
            self.node.write().stop_idle(now, scope, to.id(), epoch);
        }
    }

    fn start_child(&mut self, now: Time, start: StartChild) {
        let store = self.stores.shared(start.scope);
        match runner_of(&self.scopes, start.scope, &start.spec) {
            Some((parts, runner)) => self.runs.start(now, start, runner, &parts.name, store),
            None => self.runs.decline(start.run, UNREGISTERED),
        }
    }

    fn prepare_child(&mut self, now: Time, start: StartChild) {
        let store = self.stores.shared(start.scope);
        match runner_of(&self.scopes, start.scope, &start.spec) {
            Some((parts, runner)) => self.runs.prepare(now, start, runner, &parts.name, store),
            None => self.runs.decline(start.run, UNREGISTERED),
        }
    }

    fn read_arguments(&mut self, scope: ScopeId, run: RunId, spec: Arc<Spec>) {
        match runner_of(&self.scopes, scope, &spec) {
            Some((_, runner)) => self.runs.read(run, runner, spec),
            None => self.runs.decline(run, UNREGISTERED),
        }
    }

    fn on_reply(&mut self, request: RequestId, reply: Reply) {
        let Some(pending) = self.pending.remove(request) else { return };
        if let Some(note) = pending.note {
            self.record_command(*note, Some(&reply));
        }

        match (&reply, pending.joining) {
            (Reply::Left(result), _) if result.as_ref().err().is_none_or(LeaveError::has_left) => {
                self.exit.left = true;
                self.exit.outcome = Some(result.clone());
                return;
            }
            (Reply::Joined(Ok(_)), _) | (_, None) => {}
            (_, Some(scope)) => {
                self.scopes.remove(&scope);
                self.stores.remove(scope);
                self.histories.remove_scope(scope);
            }
        }

        // Fails only if the caller is gone, in which case its cancellation is on the way.
        self.runs.wake_batches.add(|_| {
            let _ = pending.reply.send(reply);
        });
    }
}

/// Returns the runner for a child, if its kind is registered in the scope.
fn runner_of<'a>(scopes: &'a Scopes, scope: ScopeId, spec: &Spec) -> Option<(&'a ScopeParts, &'a Runner)> {
    let parts = scopes.get(&scope)?;
    Some((parts, parts.runners.get(&spec.kind)?))
}
