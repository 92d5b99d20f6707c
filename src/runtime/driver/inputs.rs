//! The inputs of the protocol loop: datagrams, frames, requests from handles and reports from children.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::pending::{Pending, PendingNote};
use super::{Driver, ScopeParts};
use crate::logging::line;
use crate::proto::{ChildEvent, Command, ConnId, Reply, RequestId, RunId, ScopeId, ScopeSetup, StreamEvent, Time};
use crate::runtime::net::connections::{Ending, Inbound};
use crate::runtime::net::shortage::is_shortage;
use crate::runtime::observe::history::Note;
use crate::runtime::rpc::LoopRequest;
use crate::runtime::store::Store;
use crate::runtime::system::clock::DueTimer;

/// How many inputs of each kind are handled before the outputs are drained: enough that one datagram carries many messages of a burst, and
/// few enough that replies wait only a few milliseconds.
const BATCH_MAX: usize = 1_024;

/// How long the sockets are read after a late wake-up before timers fire anyway: enough for a full socket buffer, and far less than a
/// probe's timeout.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);

/// How long datagrams, requests and frames are handled, each, before the outputs are drained.
const BATCH_TIME_MAX: Duration = Duration::from_millis(5);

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

type Next<T> = fn(&mut Inputs) -> Option<T>;

impl Driver {
    /// Handles a batch of each kind of waiting input, and returns the total number.
    pub(super) fn take_waiting(&mut self) -> usize {
        let now = self.clock.now();
        for conn in self.connections.take_broken() {
            self.counted.refused_limit += 1;
            self.node.write().handle_stream(now, conn, StreamEvent::Closed);
        }

        let mut taken = self.take_datagrams();
        taken += self.take_reports(now);
        while let Ok(result) = self.stores.results.try_recv() {
            result.pass_to(&mut self.node.write(), self.clock.now());
            taken += 1;
        }

        // A request may list every child and a frame may hold a thousand messages. Both are bounded by time, so that probes do not wait for
        // them.
        taken += self.take_batch(now, BATCH_MAX, |inputs| inputs.requests.try_recv().ok(), Driver::on_request);
        taken +=
            self.take_batch(self.clock.now(), usize::MAX, |inputs| inputs.inbox.try_recv().ok(), Driver::on_inbound);
        // Children that have started meanwhile need not be announced as starting.
        taken += self.take_reports(self.clock.now());
        taken
    }

    fn take_batch<T>(&mut self, began: Time, max: usize, next: Next<T>, handle: fn(&mut Self, Time, T)) -> usize {
        for taken in 0..max {
            let now = self.clock.now();
            if now.since(began) >= BATCH_TIME_MAX {
                return taken;
            }
            let Some(input) = next(&mut self.inputs) else { return taken };
            handle(self, now, input);
        }
        max
    }

    fn take_reports(&mut self, now: Time) -> usize {
        for taken in 0..BATCH_MAX {
            let Ok((run, event)) = self.inputs.reports.try_recv() else { return taken };
            self.on_report(now, run, event);
        }
        BATCH_MAX
    }

    pub(super) async fn catch_up(&mut self, now: Time) {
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

    fn take_datagrams(&mut self) -> usize {
        let handle = |now, from, bytes: &[u8]| self.node.write().handle_datagram(now, from, bytes);
        let taken = self.datagrams.take(BATCH_MAX, BATCH_TIME_MAX, || self.clock.now(), handle);
        self.counted.refused_limit += self.datagrams.take_dropped();
        taken
    }

    pub(super) fn on_request(&mut self, now: Time, request: LoopRequest) {
        match request {
            LoopRequest::Command { request, mut command, timeout, by, reply } => {
                if let Command::SeekOrStart { scope, spec, .. } = &mut *command
                    && let Some(parts) = self.scopes.get(scope)
                {
                    parts.add_actor_options(spec);
                }
                let note = Note::of_command(&command, by, &self.name);
                let note = note.map(|(scope, note)| Box::new(PendingNote { at: now, scope, note }));
                let deadline = timeout.map(|timeout| now + timeout);
                self.pending.insert(request, Pending { reply, deadline, joining: None, note });
                self.node.write().command(now, request, *command);
            }
            LoopRequest::Cancel(request) => {
                // A change is still carried out.
                if let Some(note) = self.pending.remove(request).and_then(|pending| pending.note) {
                    self.record_command(*note, None);
                }
                self.node.write().cancel(request);
            }
            LoopRequest::Read(read) => read(&self.node.read()),
            LoopRequest::Access(act) => act(self),
            LoopRequest::Dial(host) => self.node.write().dial_for_calls(now, host),
            LoopRequest::ConnectionEnded(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Closed),
            LoopRequest::Outrun(to, epoch) => self.node.write().outrun(now, to.scope(), to.id(), epoch),
            LoopRequest::Used => self.report_used(now),
            LoopRequest::CheckCalls(host, conn) => self.node.write().check_calls(now, host, conn),
            LoopRequest::ConfirmCalls(caller, token) => self.node.write().confirm_calls(now, caller, token),
            LoopRequest::Woken(to, result) => {
                self.node.write().handle_wake_call_result(now, to.scope(), to.id().clone(), result)
            }
            LoopRequest::InitWait(run, rate) => {
                match rate {
                    Some(rate) => self.runs.begin_init_wait(now, run, rate),
                    None => self.runs.end_init_wait(now, run),
                }
                let event = ChildEvent::AwaitsPermit(self.runs.awaits_permit(run));
                self.node.write().handle_child(now, run, event);
            }
            LoopRequest::Dependency(run, to) => self.node.write().note_dependency(now, run, to.scope(), to.id()),
        }
    }

    /// Registers the scope before the state machine learns of it, so that all its outputs find it.
    pub(super) fn on_join(
        &mut self,
        request: RequestId,
        setup: ScopeSetup,
        mut parts: ScopeParts,
        reply: oneshot::Sender<Reply>,
    ) {
        let scope = ScopeId::of(&setup.name);
        let new = !self.scopes.contains_key(&scope);
        let store = parts.store.take();
        let has_messages = new && parts.has_messages;
        let message_starts = std::mem::take(&mut parts.message_starts);
        let outside = parts.outside.take();
        let sweeps = parts.sweeps;
        let retention = parts.key_retention;
        let store_setup = store.as_ref().map(Store::setup);

        if new {
            if let Some(store) = store {
                let name = store.scope_of_node(&self.config.cluster, &setup.name);
                self.stores.add(name, store, has_messages, outside.is_some(), retention);
            }
            self.histories.add_scope(parts.name.clone());
            self.node.write().keep_losses();
            self.runs.set_supervisor(scope, parts.supervisor.clone());
            self.scopes.insert(scope, parts);
        }

        self.pending.insert(request, Pending { reply, deadline: None, joining: new.then_some(scope), note: None });
        let command = match store_setup {
            Some(store) => Command::JoinScopeWithStore(setup, store),
            None => Command::JoinScope(setup),
        };
        self.node.write().command(self.clock.now(), request, command);

        if has_messages {
            self.node.write().use_messages(scope, message_starts);
            if sweeps {
                self.node.write().use_sweeps(scope);
            }
            if let Some(outside) = outside {
                self.node.write().accept_outside(scope, outside);
            }
        }
    }

    pub(super) fn on_report(&mut self, now: Time, run: RunId, event: ChildEvent) {
        if self.runs.is_current(run, &event) {
            if matches!(&event, ChildEvent::Exited(outcome) if outcome.error().is_some()) {
                self.count_failure(run);
            }
            self.runs.observe(run, &event);
            self.node.write().handle_child(now, run, event);
        }
    }

    fn note_shortage(&mut self, now: Time, error: &std::io::Error) {
        self.shortage.note(now, error);
        self.node.write().note_shortage(now);
    }

    pub(super) fn on_inbound(&mut self, now: Time, inbound: Inbound) {
        match inbound {
            Inbound::Accepted { stream, from } => match self.connections.accept(stream) {
                Some(conn) => self.node.write().handle_stream(now, conn, StreamEvent::Accepted { from }),
                None => {
                    line!(NET, [from], debug!(%from, "connection refused: limits.streams_max is reached"));
                    self.counted.streams_refused += 1;
                }
            },
            Inbound::Connected(conn) if self.connections.is_open(conn) => {
                self.node.write().handle_stream(now, conn, StreamEvent::Connected);
            }
            // This node has closed the connection meanwhile.
            Inbound::Connected(_) => {}
            Inbound::Frame(conn, bytes) => {
                if let Some(upgrade) = self.upgrades.get_mut(&conn) {
                    upgrade.early.push(bytes);
                } else if self.connections.is_open(conn) {
                    self.on_frame(now, conn, &bytes);
                }
            }
            Inbound::Upgraded(conn, stream, rest) => {
                self.connections.ended(conn);
                if let Some(upgrade) = self.upgrades.remove(&conn) {
                    upgrade.complete(conn, stream, rest, &self.dispatcher);
                }
            }
            Inbound::Closed(conn, ending) => {
                let mut event = StreamEvent::Closed;
                match ending {
                    Ending::Refused => event = StreamEvent::Refused,
                    Ending::Lost(error) if is_shortage(&error) => self.note_shortage(now, &error),
                    Ending::Lost(error) => {
                        line!(NET, [conn, error = error.to_string()], trace!(?conn, %error, "connection ended"))
                    }
                    Ending::Upgraded(_) => {}
                    Ending::Oversized(announced) => {
                        line!(
                            NET,
                            [conn, announced],
                            debug!(?conn, announced, "connection closed: the peer announced an oversized frame")
                        );
                        self.counted.refused_limit += 1;
                    }
                }
                self.upgrade_failed(conn);
                if self.connections.ended(conn) {
                    self.node.write().handle_stream(now, conn, event);
                }
            }
            Inbound::Shortage(error) => self.note_shortage(now, &error),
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
}
