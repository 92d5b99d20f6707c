//! Calls to children and their replies. Each node runs the real [`rpc`](haulout::proto::rpc) state machine over simulated connections.

mod accounts;
mod jobs;
mod on_demand;
mod subscriptions;
mod wake_calls;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::rpc::{
    Answer, CallNo, CallOutput, Calls, CheckMark, Ciphers, Ended, Incoming, LINGER, MarkState, Question, ReplyAddress,
    Request, RequestName, RequestOptions, RunMark, Taken, Target,
};
use haulout::proto::{
    ChildEvent, Command, ConnId, Epoch, InstanceId, Node, Output, Reply, RequestId, RunId, ScopeId, Start, StreamEvent,
    Time,
};
use haulout::{CallError, ChildId, Outcome, StopReason, StreamError, Unavailable, Undelivered};

pub(in crate::cluster) use accounts::Accounts;
pub(crate) use accounts::{ACCOUNT, OutsideSend};
pub(crate) use jobs::JobLog;
pub(crate) use on_demand::{ACTORS_LABEL, Demand, ON_DEMAND_MAX_LABEL, OnDemand, SKIPS_LABEL};
pub use subscriptions::{StreamPlan, Subscription};

use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::checker::journal::{Ending, Run};
use crate::cluster::{Cluster, Input, Scheduled};
use crate::streams::End;

/// The first request id for locating children. The ids of users' commands count from 0.
const SEEKS: u64 = 1 << 61;
/// The search for a child is retried after this long.
const SEEK_MAX: Duration = Duration::from_secs(10);
/// The backlog at which a connection applies backpressure. It is small, so that a few large requests or replies reach it.
const CHOKED_BYTES: usize = 256 << 10;
/// The size of large requests and replies: several frames.
const LARGE_BYTES: usize = 100_000;
/// After a full frame a sender waits this long, as for a socket buffer to drain.
const FRAME_TIME: Duration = Duration::from_millis(1);
const FULL_FRAME_BYTES: usize = 32 << 10;
/// How long the calls take to tell the protocol loop that a watched run is used.
const REPORT_DELAY: Duration = Duration::from_micros(500);
/// How long children work on a request.
const WORK: Range = Range::millis(0, 3);
/// How long children occasionally work on a request.
const LONG_WORK: Range = Range::millis(20, 400);

/// A call from a user to a child.
#[derive(Clone, Debug)]
#[doc(alias = "call")]
pub struct Ask {
    /// The caller's node.
    pub node: NodeIdx,
    /// The instance of that node.
    pub instance: InstanceId,
    /// The scope and id of the child.
    pub to: (ScopeId, ChildId),
    /// When the call was made.
    pub asked: Time,
    /// The deadline of the call.
    pub until: Time,
    /// Its position in the order in which nodes received calls. An overloaded node receives them out of order.
    pub heard: usize,
    /// When a run took the request, and the index of that run in the journal.
    pub taken: Vec<(Time, usize)>,
    /// When the call ended, with the run that replied or the error.
    pub ended: Option<(Time, Result<usize, CallError>)>,
}

/// What waits to be woken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Waits {
    /// The sender on this connection.
    Sender(ConnId),
    /// The run of this child.
    Run(Target),
    /// The sender of the stream of this call.
    Stream(usize),
    /// Its subscriber.
    Subscriber(usize),
}

/// A scheduled step in the calls of a process.
#[derive(Clone, Debug)]
pub(in crate::cluster) enum Due {
    Ask(usize),
    Withdraw(usize),
    GiveUp(usize),
    Seek(Target, Option<Epoch>, Option<Start>),
    SeekAgain(RequestId),
    /// A run waits for the child.
    Await(Target, RunId),
    Work(Target),
    Reply(Target, usize),
    Send(ConnId),
    /// Closes a draining connection if it was idle at the last check and still is.
    Linger(ConnId, bool),
    Abort(ConnId),
    Watch(usize),
    Idle(RunId, Target, Duration),
    /// The node learns that watched runs have come into use.
    Used,
    SendItems(usize),
    TakeItem(usize),
    Unsubscribe(usize),
    WakeCall(usize, Box<Request>, Duration),
    Woken(usize, Box<Result<(), CallError>>),
    /// The node has answered the announcement of a grace period, by the run with this index in the journal.
    GraceAnnounced(usize),
    /// The job of the run with this index in the journal is done.
    JobEnds(usize),
}

/// The state of one process for all calls.
pub(in crate::cluster) struct RpcState {
    calls: Calls<usize, Waits>,
    lines: BTreeMap<ConnId, (Ciphers, Incoming)>,
    numbers: BTreeMap<usize, CallNo>,
    /// The open wake calls, by their number.
    wake_calls: BTreeMap<usize, Target>,
    /// The children for which users of this process hold a handle.
    held: BTreeSet<Target>,
    seeks: BTreeMap<RequestId, Target>,
    sought: u64,
    runs: BTreeMap<Target, Reader>,
    random: Random,
    /// Members that this node has declared down at some time, except those that left.
    declared_down: BTreeSet<InstanceId>,
    /// Whether a run has found that requests are not allowed.
    is_held: bool,
    /// Whether the node waits to hear that its calls are drained.
    drains: bool,
}

/// A run that reads its inbox.
struct Reader {
    entry: usize,
    mark: RunMark,
    /// The request in progress, and the size of its reply.
    busy: Option<(ReplyAddress, usize)>,
    /// Whether it was signalled to stop and takes no more requests.
    stops: bool,
}

/// A request that a run has just taken.
struct TakenRequest {
    /// The index of the call.
    number: usize,
    /// The index of the run in the journal.
    entry: usize,
    /// How long the run works on it.
    lasting: Duration,
    /// Where the items go, if it is a subscription.
    stream: Option<ReplyAddress>,
}

impl RpcState {
    fn new(node: &Node, instance: InstanceId, rules: haulout::proto::Rules) -> Self {
        RpcState {
            calls: Calls::new(instance, rules).choking_at(CHOKED_BYTES),
            lines: BTreeMap::new(),
            numbers: BTreeMap::new(),
            wake_calls: BTreeMap::new(),
            held: BTreeSet::new(),
            seeks: BTreeMap::new(),
            sought: 0,
            runs: BTreeMap::new(),
            random: Random::stream(instance.get(), node.name()),
            declared_down: BTreeSet::new(),
            is_held: false,
            drains: false,
        }
    }
}

/// Returns a function that checks a run mark against the state of a node.
fn knows(node: &Node) -> impl Fn(&Target, &RunMark) -> MarkState + '_ {
    |to, run| node.check_mark(to.scope(), to.id(), run)
}

fn request(number: usize, options: RequestOptions) -> Request {
    let body = body(number, if number.is_multiple_of(7) && options.start.is_none() { LARGE_BYTES } else { 0 });
    Request { name: RequestName::new("ask").expect("a name"), body: body.into(), wants_reply: true, options }
}

fn body(number: usize, filling: usize) -> Vec<u8> {
    [&number.to_le_bytes()[..], &vec![0; filling]].concat()
}

fn number_in(body: &[u8]) -> usize {
    usize::from_le_bytes(*body.first_chunk().expect("a number"))
}

impl Cluster {
    /// Makes children reply to [calls](Self::ask), on nodes that start from now on.
    pub fn let_children_reply(&mut self) {
        self.children_reply = true;
    }

    /// Sets the approximate size of every reply from now on. By default one in five has 100 kB, and the others a few bytes.
    pub fn set_reply_bytes(&mut self, bytes: usize) {
        self.reply_bytes = Some(bytes);
    }

    /// Sets how long children work on each request that they take from now on. By default that is up to 3 ms, and now and then 400 ms.
    pub fn set_work_time(&mut self, time: Option<Duration>) {
        self.work_time = time;
    }

    /// Calls a child through a node, with timeout `within`. The first call from an instance also starts a watch on the child.
    pub fn ask(&mut self, node: NodeIdx, scope: ScopeId, id: &ChildId, within: Duration) {
        let Some(instance) = self.instance(node) else { return };
        let to = (scope, id.clone());
        if !self.watches.iter().any(|watch| watch.instance == instance && watch.of == to) {
            self.watch_child(node, scope, id);
        }
        if let Some((boot, number)) = self.record_ask(node, to, within) {
            self.feed(node, boot, Input::Call(Due::Ask(number)));
        }
    }

    /// Records a call and schedules its timeouts. Returns the boot of the node and the index of the call.
    fn record_ask(&mut self, node: NodeIdx, to: (ScopeId, ChildId), within: Duration) -> Option<(u32, usize)> {
        let process = self.slots[node.0].process.as_ref()?;
        let instance = process.instance;
        let boot = process.boot;
        let number = self.asks.len();
        let until = self.now + within;
        self.asks.push(Ask { node, instance, to, asked: self.now, until, heard: 0, taken: Vec::new(), ended: None });
        self.queue.push(until - within / 10, Scheduled::Call(node, boot, Due::Withdraw(number)));
        self.queue.push(until, Scheduled::Call(node, boot, Due::GiveUp(number)));
        Some((boot, number))
    }

    /// Returns all calls to children.
    pub fn asks(&self) -> &[Ask] {
        &self.asks
    }

    #[cfg(test)]
    pub(crate) fn asks_mut(&mut self) -> &mut [Ask] {
        &mut self.asks
    }

    /// Creates the call state of a new process, if children reply.
    pub(in crate::cluster) fn new_rpc_state(&self, node: &Node, instance: InstanceId) -> Option<Box<RpcState>> {
        self.children_reply.then(|| Box::new(RpcState::new(node, instance, self.options.sabotage)))
    }

    /// Applies `act` to the call state of a process, and carries out its outputs.
    fn with_calls(&mut self, at: NodeIdx, act: impl FnOnce(&mut RpcState, Time, CheckMark<'_>)) {
        let Some(process) = self.slots[at.0].process.as_mut() else { return };
        let local = process.local(self.now);
        let Some(rpc_state) = &mut process.rpc_state else { return };
        act(rpc_state, local, &knows(&process.node));

        while let Some(process) = self.slots[at.0].process.as_mut()
            && let Some(output) = process.rpc_state.as_mut().and_then(|rpc_state| rpc_state.calls.poll_output())
        {
            let boot = process.boot;
            self.do_for_calls(at, boot, output);
        }
    }

    fn do_for_calls(&mut self, at: NodeIdx, boot: u32, output: CallOutput<usize, Waits>) {
        let now = self.now;
        let due = |due| Scheduled::Call(at, boot, due);
        match output {
            CallOutput::Seek { to, not, pause, start, by } => {
                if let Some(by) = by {
                    self.queue.push(now + pause, due(Due::Await(to.clone(), by)));
                }
                self.queue.push(now + pause, due(Due::Seek(to, not, start)));
            }
            CallOutput::Awaited { to, by } => self.queue.push(now, due(Due::Await(to, by))),
            CallOutput::Wake(Waits::Stream(number)) => self.queue.push(now, due(Due::SendItems(number))),
            CallOutput::Wake(Waits::Subscriber(number)) => self.queue.push(now, due(Due::TakeItem(number))),
            CallOutput::Wake(Waits::Run(to)) => self.queue.push(now, due(Due::Work(to))),
            CallOutput::Wake(Waits::Sender(conn)) => self.send_calls(at, conn),
            CallOutput::Ended { caller: caller @ wake_calls::FIRST_WAKE_CALL.., result } => {
                self.queue.push(now, due(Due::Woken(caller, Box::new(result.map(drop)))));
            }
            CallOutput::Ended { caller, result } => {
                let result = result.map(|body| match self.asks[caller].taken.first() {
                    // A stream opens without a body.
                    Some(&(_, entry)) if self.subscriptions.contains_key(&caller) => entry,
                    _ => number_in(&body),
                });
                if result.is_ok() {
                    self.begin_reading(at, boot, caller);
                }

                self.trace.show(now, at, "asked", &(caller, &result));
                if result.as_ref().is_ok_and(|entry| self.has_declared_down(at, self.journal.runs()[*entry].instance)) {
                    self.replies_of_the_down.push(caller);
                }
                let ask = &mut self.asks[caller];
                assert!(ask.ended.is_none(), "{ask:?} ends twice");
                ask.ended = Some((now, result));
                self.continue_caller(at, boot, caller);
            }
            CallOutput::Dial(host) => self.with_node(at, |node, local| node.dial_for_calls(local, host)),
            CallOutput::Outrun { to, epoch } => {
                self.with_node(at, |node, local| node.outrun(local, to.scope(), to.id(), epoch));
            }
            // As in the runtime, the report takes a moment to reach the protocol loop.
            CallOutput::Used => self.queue.push(now + REPORT_DELAY, due(Due::Used)),
            CallOutput::Failed { .. } => unreachable!("no client dials a simulated node"),
            CallOutput::Check { .. } => unreachable!("simulated streams send no keepalives"),
            CallOutput::Close(conn) => self.end_calls_on(at, boot, conn),
        }
    }

    /// Whether a node has declared a member down and the member has not rejoined.
    fn has_declared_down(&self, at: NodeIdx, member: InstanceId) -> bool {
        self.slots[at.0].process.as_ref().is_some_and(|process| {
            process.rpc_state.as_ref().is_some_and(|rpc_state| rpc_state.declared_down.contains(&member))
                && process.node.active().iter().all(|active| active.instance != member)
        })
    }

    /// Does what the runtime does when a node has no more outputs. Returns whether that may have produced new ones.
    pub(in crate::cluster) fn follow_node_in_calls(&mut self, at: NodeIdx) -> bool {
        let Some(process) = self.slots[at.0].process.as_mut() else { return false };
        let local = process.local(self.now);
        let Some(rpc_state) = &mut process.rpc_state else { return false };
        if rpc_state.drains && rpc_state.calls.is_drained() {
            rpc_state.drains = false;
            process.node.calls_drained(local);
            return true;
        }
        if rpc_state.is_held && local < process.node.requests_allowed_until() {
            rpc_state.is_held = false;
            self.with_calls(at, |rpc_state, local, _| rpc_state.calls.release_requests(local));
        }
        false
    }

    pub(in crate::cluster) fn with_node(&mut self, at: NodeIdx, action: impl FnOnce(&mut Node, Time)) {
        if let Some(process) = self.slots[at.0].process.as_mut() {
            let local = process.local(self.now);
            action(&mut process.node, local);
        }
    }

    /// Closes a connection from this side.
    fn end_calls_on(&mut self, at: NodeIdx, boot: u32, conn: ConnId) {
        self.close_stream(End { node: at, boot, conn });
        self.calls_closed(at, conn);
        self.with_node(at, |node, local| node.handle_stream(local, conn, StreamEvent::Closed));
    }

    fn send_calls(&mut self, at: NodeIdx, conn: ConnId) {
        while let Some(process) = self.slots[at.0].process.as_mut() {
            let local = process.local(self.now);
            let boot = process.boot;
            let Some(rpc_state) = &mut process.rpc_state else { return };
            let Some(mut frame) = rpc_state.calls.next_frame(local, conn, || Waits::Sender(conn)) else { return };
            let Some((ciphers, _)) = rpc_state.lines.get_mut(&conn) else { return };

            ciphers.sending.seal(&mut frame);
            let is_full = frame.len() >= FULL_FRAME_BYTES;
            self.send_frame(End { node: at, boot, conn }, frame);
            if is_full {
                self.queue.push(self.now + FRAME_TIME, Scheduled::Call(at, boot, Due::Send(conn)));
                return;
            }
        }
    }

    /// Handles the outputs of a node that concern connections for calls.
    pub(in crate::cluster) fn follow_calls(&mut self, at: NodeIdx, boot: u32, output: Output) {
        match output {
            Output::Calls { conn, peer, ciphers, .. } => {
                self.with_calls(at, |rpc_state, local, _| {
                    rpc_state.lines.insert(conn, (ciphers, Incoming::default()));
                    match conn.is_accepted() {
                        true => rpc_state.calls.accepted(conn, peer),
                        false => rpc_state.calls.opened(local, peer, conn),
                    }
                });
                self.send_calls(at, conn);
            }
            Output::CallFrame { conn, bytes } => self.receive_call_frame(at, boot, conn, &bytes),
            Output::NoCalls { host } => {
                self.with_calls(at, |rpc_state, local, _| rpc_state.calls.unreachable(local, host))
            }
            Output::MemberDown { member, has_left } => {
                let mut lingering = Vec::new();
                self.with_calls(at, |rpc_state, local, _| {
                    if has_left {
                        rpc_state.declared_down.remove(&member);
                    } else {
                        rpc_state.declared_down.insert(member);
                    }
                    lingering = rpc_state.calls.member_down(local, member, has_left);
                });
                for conn in lingering {
                    self.queue.push(self.now + LINGER, Scheduled::Call(at, boot, Due::Abort(conn)));
                }
            }
            Output::DrainCalls => {
                let mut accepted = Vec::new();
                self.with_calls(at, |rpc_state, _, _| {
                    accepted = rpc_state.calls.drain();
                    rpc_state.drains = true;
                });
                for conn in accepted {
                    self.drain_if_for_calls(End { node: at, boot, conn });
                }
            }
            other => self.close_idle(at, other),
        }
    }

    fn receive_call_frame(&mut self, at: NodeIdx, boot: u32, conn: ConnId, frame: &[u8]) {
        let mut is_broken = false;
        self.with_calls(at, |rpc_state, local, check_mark| {
            let Some((ciphers, incoming)) = rpc_state.lines.get_mut(&conn) else { return };
            let mut opened = Vec::new();
            let mut questions = Vec::new();
            let mut answers = Vec::new();
            let read = ciphers.hearing.open(frame, &mut opened).and_then(|()| match conn.is_accepted() {
                true => incoming.read(&opened, |question: Question| questions.push(question)),
                false => incoming.read(&opened, |answer: Answer| answers.push(answer)),
            });
            is_broken = read.is_err();

            for question in questions {
                rpc_state.calls.handle_question(local, conn, question, check_mark);
            }
            for answer in answers {
                rpc_state.calls.handle_answer(local, conn, answer);
            }
        });

        if is_broken {
            self.end_calls_on(at, boot, conn);
        }
    }

    /// Handles the end of a connection, which may have been one for calls.
    pub(in crate::cluster) fn calls_closed(&mut self, at: NodeIdx, conn: ConnId) {
        self.with_calls(at, |rpc_state, local, _| {
            if rpc_state.lines.remove(&conn).is_some() {
                rpc_state.calls.closed(local, conn);
            }
        });
    }

    /// Starts to drain a connection that a node closes, if it is one for calls. Returns whether it is.
    pub(in crate::cluster) fn drain_if_for_calls(&mut self, end: End) -> bool {
        let process = self.slots[end.node.0].process.as_ref();
        let rpc_state = process.and_then(|process| process.rpc_state.as_ref());
        let is_for_calls = rpc_state.is_some_and(|rpc_state| rpc_state.lines.contains_key(&end.conn));
        if is_for_calls {
            self.with_calls(end.node, |rpc_state, local, _| rpc_state.calls.part(local, end.conn));
            if end.conn.is_accepted() {
                self.linger(end, false);
            }
        }
        is_for_calls
    }

    /// Closes a draining inbound connection once it has been idle for a while.
    fn linger(&mut self, End { node, boot, conn }: End, was_idle: bool) {
        let rpc_state = self.slots[node.0].process.as_ref().and_then(|process| process.rpc_state.as_ref());
        let Some(rpc_state) = rpc_state.filter(|rpc_state| rpc_state.lines.contains_key(&conn)) else { return };
        let is_idle = rpc_state.calls.is_idle(conn);
        if is_idle && was_idle {
            self.end_calls_on(node, boot, conn);
            return;
        }
        let pause = if is_idle { LINGER } else { LINGER / 10 };
        self.queue.push(self.now + pause, Scheduled::Call(node, boot, Due::Linger(conn, is_idle)));
    }

    /// Takes a scheduled step in the calls of a process.
    pub(in crate::cluster) fn call_step(&mut self, at: NodeIdx, boot: u32, due: Due) {
        match due {
            Due::Ask(number) => self.make_call(at, number),
            Due::Withdraw(number) => self.with_calls(at, |rpc_state, local, _| {
                if let Some(&call) = rpc_state.numbers.get(&number) {
                    rpc_state.calls.withdraw(local, call);
                }
            }),
            Due::GiveUp(number) => self.with_calls(at, |rpc_state, local, _| {
                if let Some(call) = rpc_state.numbers.remove(&number) {
                    rpc_state.calls.give_up(local, call);
                }
            }),
            Due::Seek(to, not, start) => self.seek_child(at, boot, to, not, start),
            Due::Await(to, by) => {
                self.with_node(at, |node, local| node.note_dependency(local, by, to.scope(), to.id()))
            }
            Due::Idle(run, to, timeout) => self.check_idle(at, boot, run, to, timeout),
            Due::Used => self.report_used(at),
            Due::SendItems(number) => self.send_items(at, number),
            Due::TakeItem(number) => self.take_item(at, boot, number),
            Due::Unsubscribe(number) => self.unsubscribe(at, number),
            Due::WakeCall(number, request, within) => self.send_wake_call(at, boot, number, *request, within),
            Due::Woken(number, result) => self.end_wake_call(at, number, *result),
            Due::SeekAgain(request) => {
                let Some(process) = &mut self.slots[at.0].process else { return };
                let Some(rpc_state) = &mut process.rpc_state else { return };
                if let Some(to) = rpc_state.seeks.remove(&request) {
                    process.node.cancel(request);
                    self.with_calls(at, |rpc_state, local, _| rpc_state.calls.lookup_timed_out(local, &to));
                }
            }
            Due::GraceAnnounced(entry) => self.allow_jobs(at, boot, entry),
            Due::JobEnds(entry) => self.end_job(at, boot, entry),
            Due::Watch(number) => self.watch_on(number),
            Due::Work(to) => self.work(at, boot, to),
            Due::Reply(to, entry) => {
                self.with_calls(at, |rpc_state, local, _| {
                    let Some(reader) = rpc_state.runs.get_mut(&to).filter(|reader| reader.entry == entry) else {
                        return;
                    };
                    if let Some((back, bytes)) = reader.busy.take() {
                        rpc_state.calls.reply(local, back, Ok(body(entry, bytes).into()));
                    }
                });
                self.work(at, boot, to);
            }
            Due::Send(conn) => {
                self.send_calls(at, conn);
                self.with_calls(at, |_, _, _| {});
            }
            Due::Linger(conn, was_idle) => self.linger(End { node: at, boot, conn }, was_idle),
            Due::Abort(conn) => {
                let process = self.slots[at.0].process.as_ref();
                let rpc_state = process.and_then(|process| process.rpc_state.as_ref());
                if rpc_state.is_some_and(|rpc_state| rpc_state.lines.contains_key(&conn)) {
                    self.end_calls_on(at, boot, conn);
                }
            }
        }
    }

    fn make_call(&mut self, at: NodeIdx, number: usize) {
        let to = self.asks[number].to.clone();
        let until = self.asks[number].until;
        let left = until.since(self.now);
        let options = self.on_demand.options.remove(&number).unwrap_or_default();
        self.asks_heard += 1;
        self.asks[number].heard = self.asks_heard;
        self.trace.show(self.now, at, "ask", &(number, &to));

        self.with_calls(at, |rpc_state, local, check_mark| {
            let (scope, id) = to;
            let to = Target::new(scope, id);
            if rpc_state.held.insert(to.clone()) {
                rpc_state.calls.hold(&to);
            }
            let call = rpc_state.calls.call(local, local + left, &to, request(number, options), number, check_mark);
            rpc_state.numbers.insert(number, call);
        });
    }

    fn seek_child(&mut self, at: NodeIdx, boot: u32, to: Target, not: Option<Epoch>, start: Option<Start>) {
        let Some(process) = self.slots[at.0].process.as_mut() else { return };
        if let Some(found) = process.node.host_of(to.scope(), to.id(), not)
            && (found.is_ok() || start.is_none())
        {
            self.with_calls(at, |rpc_state, local, check_mark| rpc_state.calls.found(local, &to, found, check_mark));
            return;
        }

        let local = process.local(self.now);
        let Some(rpc_state) = &mut process.rpc_state else { return };
        let request = RequestId(SEEKS + rpc_state.sought);
        rpc_state.sought += 1;
        let command = Command::seek(to.scope(), to.id().clone(), not, start);
        rpc_state.seeks.insert(request, to);
        process.node.command(local, request, command);
        self.queue.push(self.now + SEEK_MAX, Scheduled::Call(at, boot, Due::SeekAgain(request)));
    }

    /// Handles the reply to a search for a child. Returns `false` if the request is not such a search.
    pub(in crate::cluster) fn found_child(&mut self, at: NodeIdx, request: RequestId, reply: &Reply) -> bool {
        if request.0 < SEEKS {
            return false;
        }
        let found = match reply {
            Reply::Found(found) => found.clone(),
            Reply::Unavailable(why) => Err((*why).into()),
            _ => Err(Undelivered::from(Unavailable::NodeGone)),
        };
        self.with_calls(at, |rpc_state, local, check_mark| {
            if let Some(to) = rpc_state.seeks.remove(&request) {
                rpc_state.calls.found(local, &to, found, check_mark);
            }
        });
        true
    }

    /// Lets a run take its next request, unless it is busy.
    fn work(&mut self, at: NodeIdx, boot: u32, to: Target) {
        if !self.serve_account(at, &to) {
            return;
        }

        let Some(process) = &self.slots[at.0].process else { return };
        let mut taken = None;
        let allowed_until = process.node.requests_allowed_until();
        let reply_bytes = self.reply_bytes;
        let work_time = self.work_time;
        self.with_calls(at, |rpc_state, local, _| {
            let Some(reader) = rpc_state.runs.get_mut(&to).filter(|reader| reader.busy.is_none() && !reader.stops)
            else {
                return;
            };
            if local >= allowed_until {
                rpc_state.is_held = true;
                rpc_state.calls.hold_requests(&to, reader.mark, Waits::Run(to.clone()));
                return;
            }

            let next = rpc_state.calls.take(local, &to, reader.mark, || Waits::Run(to.clone()));
            let Some(Taken { back, request, .. }) = next else { return };
            let number = number_in(&request.body);
            let stream = request.options.is_subscription.then_some(back);
            if stream.is_none() {
                let usual = if number % 5 == 4 { LARGE_BYTES } else { 0 };
                reader.busy = Some((back, reply_bytes.unwrap_or(usual)));
            }
            let range = if rpc_state.random.chance(0.03) { LONG_WORK } else { WORK };
            let lasting = work_time.unwrap_or_else(|| rpc_state.random.duration(range));
            taken = Some(TakenRequest { number, entry: reader.entry, lasting, stream });
        });
        let Some(TakenRequest { number, entry, lasting, stream }) = taken else { return };

        self.trace.show(self.now, at, "took", &(number, entry));
        self.asks[number].taken.push((self.now, entry));
        self.note_use(entry);
        self.follow_steps(entry, number);
        self.ask_for_job(at, boot, entry);
        if let Some(back) = stream {
            self.open_stream(at, number, back);
        } else if self.call_from_run(entry) {
            // The run replies when its own call has ended.
            return;
        }
        self.queue.push(self.now + lasting, Scheduled::Call(at, boot, Due::Reply(to, entry)));
    }

    /// Opens the inbox of a run that has started.
    pub(in crate::cluster) fn opens_inbox(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let Some(process) = self.slots[at.0].process.as_mut().filter(|process| process.rpc_state.is_some()) else {
            return;
        };
        let Some(entry) = process.entry_of(run) else { return };
        let Run { scope, id, spec, .. } = &self.journal.runs()[entry];
        let Some(mark) = process.node.own_run(*scope, id) else { return };
        let to = Target::new(*scope, id.clone());
        let spec = spec.clone();

        self.with_calls(at, |rpc_state, local, _| {
            rpc_state.runs.insert(to.clone(), Reader { entry, mark, busy: None, stops: false });
            match spec.is_on_demand() {
                true => rpc_state.calls.open_on_demand(local, &to, mark, &spec.kind),
                false => rpc_state.calls.open_inbox(local, to.clone(), mark),
            }
            rpc_state.calls.set_kind(&to, &spec.kind);
        });

        self.open_account(entry, run);
        self.open_jobs(at, boot, run, entry, &spec);
        self.begin_idle_timer(at, boot, run, &to, &spec);
        self.work(at, boot, to);
    }

    /// Closes the inbox of a run that was signalled to stop.
    pub(in crate::cluster) fn stops_replies(&mut self, at: NodeIdx, run: RunId, reason: &StopReason) {
        let entry = self.slots[at.0].process.as_ref().and_then(|process| process.entry_of(run));
        if let Some(entry) = entry {
            self.on_demand.stops.entry(entry).or_insert_with(|| reason.clone());
            self.close_inbox(at, entry, false);
        }
    }

    /// Drops the request in progress when its run ends.
    pub(in crate::cluster) fn ends_replies(&mut self, at: NodeIdx, entry: Option<usize>, event: &ChildEvent) {
        if let Some(entry) = entry
            && matches!(event, ChildEvent::Exited(_) | ChildEvent::Declined(_))
        {
            self.close_inbox(at, entry, true);
        }
    }

    fn close_inbox(&mut self, at: NodeIdx, entry: usize, has_ended: bool) {
        self.close_account(entry, has_ended);
        let run = &self.journal.runs()[entry];
        let to = Target::new(run.scope, run.id.clone());
        // An on-demand run finishes its request before it stops, so that any failed call is the fault of the library.
        let finishes = run.spec.is_on_demand() && run.ending == Some(Ending::Exited(Outcome::Stopped));
        let error = self.stop_reason(entry).cloned().map_or(StreamError::Crashed, StreamError::from);

        self.with_calls(at, |rpc_state, local, _| {
            let Some(reader) = rpc_state.runs.get_mut(&to).filter(|reader| reader.entry == entry) else { return };
            reader.stops = true;
            rpc_state.calls.close_inbox(local, &to, reader.mark, false);
            if has_ended {
                let busy = reader.busy.take();
                rpc_state.calls.end_streams(local, &to, reader.mark.epoch, &error);
                rpc_state.runs.remove(&to);
                if let Some((back, bytes)) = busy {
                    let reply = if finishes { Ok(body(entry, bytes).into()) } else { Err(Ended::Dropped) };
                    rpc_state.calls.reply(local, back, reply);
                }
            }
        });
    }

    /// Notifies the callers of a node's children that the node is leaving.
    pub(in crate::cluster) fn ends_calls(&mut self, at: NodeIdx) {
        self.with_calls(at, |rpc_state, local, _| rpc_state.calls.leave(local));
    }
}
