//! Calls to children and their replies. Each node runs the real [`rpc`](haulout::proto::rpc) state machine over simulated connections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::rpc::{
    Answer, Back, CallNo, CallOutput, Calls, CheckMark, Ended, Incoming, LINGER, MarkState, Question, Request,
    RequestName, RunMark, Seals, Taken, Target,
};
use haulout::proto::{
    ChildEvent, Command, ConnId, Epoch, InstanceId, Node, Output, Reply, RequestId, RunId, ScopeId, StreamEvent, Time,
};
use haulout::{CallError, ChildId, Unavailable, Undelivered};

use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::cluster::{Cluster, Happening, Input};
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
}

/// A scheduled step in the calls of a process.
#[derive(Clone, Debug)]
pub(in crate::cluster) enum Due {
    Ask(usize),
    Withdraw(usize),
    GiveUp(usize),
    Seek(Target, Option<Epoch>),
    SeekAgain(RequestId),
    Work(Target),
    Reply(Target, usize),
    Send(ConnId),
    /// Closes a draining connection if it was idle at the last check and still is.
    Linger(ConnId, bool),
    Abort(ConnId),
    Watch(usize),
}

/// The state of one process for all calls.
pub(in crate::cluster) struct Desk {
    calls: Calls<usize, Waits>,
    lines: BTreeMap<ConnId, (Seals, Incoming)>,
    numbers: BTreeMap<usize, CallNo>,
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
    busy: Option<(Back, usize)>,
    /// Whether it was signalled to stop and takes no more requests.
    stops: bool,
}

impl Desk {
    fn new(node: &Node, instance: InstanceId, rules: haulout::proto::Rules) -> Self {
        Desk {
            calls: Calls::new(instance, rules).choking_at(CHOKED_BYTES),
            lines: BTreeMap::new(),
            numbers: BTreeMap::new(),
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

fn request(number: usize) -> Request {
    let body = body(number, if number.is_multiple_of(7) { LARGE_BYTES } else { 0 });
    Request { name: RequestName::new("ask").expect("a name"), body: body.into(), wants_reply: true }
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

    /// Calls a child through a node, with timeout `within`. The first call from an instance also starts a watch on the child.
    pub fn ask(&mut self, node: NodeIdx, scope: ScopeId, id: &ChildId, within: Duration) {
        let Some(process) = &self.slots[node.0].process else { return };
        let (instance, boot, number) = (process.instance, process.boot, self.asks.len());
        let (to, until) = ((scope, id.clone()), self.now + within);
        if !self.watches.iter().any(|watch| watch.instance == instance && watch.of == to) {
            self.watch_child(node, scope, id);
        }
        self.asks.push(Ask { node, instance, to, asked: self.now, until, heard: 0, taken: Vec::new(), ended: None });
        self.queue.push(until - within / 10, Happening::Call(node, boot, Due::Withdraw(number)));
        self.queue.push(until, Happening::Call(node, boot, Due::GiveUp(number)));
        self.feed(node, boot, Input::Call(Due::Ask(number)));
    }

    /// Returns all calls to children.
    pub fn asks(&self) -> &[Ask] {
        &self.asks
    }

    /// Creates the call state of a new process, if children reply.
    pub(in crate::cluster) fn new_desk(&self, node: &Node, instance: InstanceId) -> Option<Box<Desk>> {
        self.children_reply.then(|| Box::new(Desk::new(node, instance, self.options.sabotage)))
    }

    /// Applies `act` to the call state of a process, and carries out its outputs.
    fn with_calls(&mut self, at: NodeIdx, act: impl FnOnce(&mut Desk, Time, CheckMark<'_>)) {
        let Some(process) = self.slots[at.0].process.as_mut() else { return };
        let local = process.local(self.now);
        let Some(desk) = &mut process.desk else { return };
        act(desk, local, &knows(&process.node));
        while let Some(process) = self.slots[at.0].process.as_mut()
            && let Some(output) = process.desk.as_mut().and_then(|desk| desk.calls.poll_output())
        {
            let boot = process.boot;
            self.do_for_calls(at, boot, output);
        }
    }

    fn do_for_calls(&mut self, at: NodeIdx, boot: u32, output: CallOutput<usize, Waits>) {
        let now = self.now;
        let due = |due| Happening::Call(at, boot, due);
        match output {
            CallOutput::Seek { to, not, pause } => self.queue.push(now + pause, due(Due::Seek(to, not))),
            CallOutput::Wake(Waits::Run(to)) => self.queue.push(now, due(Due::Work(to))),
            CallOutput::Wake(Waits::Sender(conn)) => self.send_calls(at, conn),
            CallOutput::Ended { caller, result } => {
                let result = result.map(|body| number_in(&body));
                self.trace.show(now, at, "asked", &(caller, &result));
                if result.as_ref().is_ok_and(|entry| self.has_declared_down(at, self.journal.runs()[*entry].instance)) {
                    self.replies_of_the_down.push(caller);
                }
                let ask = &mut self.asks[caller];
                assert!(ask.ended.is_none(), "{ask:?} ends twice");
                ask.ended = Some((now, result));
            }
            CallOutput::Dial(host) => self.tell_node(at, |node, local| node.dial_for_calls(local, host)),
            CallOutput::Outrun { to, epoch } => {
                self.tell_node(at, |node, local| node.outrun(local, to.scope(), to.id(), epoch));
            }
            CallOutput::Failed { .. } => unreachable!("no client dials a simulated node"),
            CallOutput::Check { .. } => unreachable!("simulated streams send no keepalives"),
            CallOutput::Close(conn) => self.end_calls_on(at, boot, conn),
        }
    }

    /// Whether a node has declared a member down and the member has not rejoined.
    fn has_declared_down(&self, at: NodeIdx, member: InstanceId) -> bool {
        self.slots[at.0].process.as_ref().is_some_and(|process| {
            process.desk.as_ref().is_some_and(|desk| desk.declared_down.contains(&member))
                && process.node.active().iter().all(|active| active.instance != member)
        })
    }

    /// Does what the runtime does when a node has no more outputs. Returns whether that may have produced new ones.
    pub(in crate::cluster) fn follow_node_in_calls(&mut self, at: NodeIdx) -> bool {
        let Some(process) = self.slots[at.0].process.as_mut() else { return false };
        let local = process.local(self.now);
        let Some(desk) = &mut process.desk else { return false };
        if desk.drains && desk.calls.is_drained() {
            desk.drains = false;
            process.node.calls_drained(local);
            return true;
        }
        if desk.is_held && local < process.node.requests_allowed_until() {
            desk.is_held = false;
            self.with_calls(at, |desk, local, _| desk.calls.release_requests(local));
        }
        false
    }

    pub(in crate::cluster) fn tell_node(&mut self, at: NodeIdx, tell: impl FnOnce(&mut Node, Time)) {
        if let Some(process) = self.slots[at.0].process.as_mut() {
            let local = process.local(self.now);
            tell(&mut process.node, local);
        }
    }

    /// Closes a connection from this side.
    fn end_calls_on(&mut self, at: NodeIdx, boot: u32, conn: ConnId) {
        self.close_stream(End { node: at, boot, conn });
        self.calls_closed(at, conn);
        self.tell_node(at, |node, local| node.handle_stream(local, conn, StreamEvent::Closed));
    }

    fn send_calls(&mut self, at: NodeIdx, conn: ConnId) {
        while let Some(process) = self.slots[at.0].process.as_mut()
            && let (local, boot) = (process.local(self.now), process.boot)
            && let Some(desk) = &mut process.desk
            && let Some(mut frame) = desk.calls.next_frame(local, conn, || Waits::Sender(conn))
            && let Some((seals, _)) = desk.lines.get_mut(&conn)
        {
            seals.sending.seal(&mut frame);
            let is_full = frame.len() >= FULL_FRAME_BYTES;
            self.send_frame(End { node: at, boot, conn }, frame);
            if is_full {
                return self.queue.push(self.now + FRAME_TIME, Happening::Call(at, boot, Due::Send(conn)));
            }
        }
    }

    /// Handles the outputs of a node that concern connections for calls.
    pub(in crate::cluster) fn follow_calls(&mut self, at: NodeIdx, boot: u32, output: Output) {
        match output {
            Output::Calls { conn, peer, abilities, seals, .. } => {
                self.with_calls(at, |desk, local, _| {
                    desk.lines.insert(conn, (seals, Incoming::default()));
                    match conn.is_accepted() {
                        true => desk.calls.accepted(conn, peer, abilities),
                        false => desk.calls.opened(local, peer, conn, abilities),
                    }
                });
                self.send_calls(at, conn);
            }
            Output::CallFrame { conn, bytes } => self.hear_calls(at, boot, conn, &bytes),
            Output::NoCalls { host } => self.with_calls(at, |desk, local, _| desk.calls.unreachable(local, host)),
            Output::MemberDown { member, has_left } => {
                let mut lingering = Vec::new();
                self.with_calls(at, |desk, local, _| {
                    match has_left {
                        true => desk.declared_down.remove(&member),
                        false => desk.declared_down.insert(member),
                    };
                    lingering = desk.calls.member_down(local, member, has_left);
                });
                for conn in lingering {
                    self.queue.push(self.now + LINGER, Happening::Call(at, boot, Due::Abort(conn)));
                }
            }
            Output::DrainCalls => {
                let mut accepted = Vec::new();
                self.with_calls(at, |desk, _, _| (desk.drains, accepted) = (true, desk.calls.drain()));
                for conn in accepted {
                    self.parts_with(End { node: at, boot, conn });
                }
            }
            _ => {}
        }
    }

    fn hear_calls(&mut self, at: NodeIdx, boot: u32, conn: ConnId, frame: &[u8]) {
        let mut is_broken = false;
        self.with_calls(at, |desk, local, check_mark| {
            let Some((seals, incoming)) = desk.lines.get_mut(&conn) else { return };
            let (mut opened, mut questions, mut answers) = (Vec::new(), Vec::new(), Vec::new());
            let read = seals.hearing.open(frame, &mut opened).and_then(|()| match conn.is_accepted() {
                true => incoming.read(&opened, |question: Question| questions.push(question)),
                false => incoming.read(&opened, |answer: Answer| answers.push(answer)),
            });
            is_broken = read.is_err();
            questions.into_iter().for_each(|question| desk.calls.handle_question(local, conn, question, check_mark));
            answers.into_iter().for_each(|answer| desk.calls.handle_answer(local, conn, answer));
        });
        if is_broken {
            self.end_calls_on(at, boot, conn);
        }
    }

    /// Handles the end of a connection, which may have been one for calls.
    pub(in crate::cluster) fn calls_closed(&mut self, at: NodeIdx, conn: ConnId) {
        self.with_calls(at, |desk, local, _| {
            if desk.lines.remove(&conn).is_some() {
                desk.calls.closed(local, conn);
            }
        });
    }

    /// Starts to drain a connection that a node closes, if it is one for calls. Returns whether it is.
    pub(in crate::cluster) fn parts_with(&mut self, end: End) -> bool {
        let process = self.slots[end.node.0].process.as_ref();
        let desk = process.and_then(|process| process.desk.as_ref());
        let is_for_calls = desk.is_some_and(|desk| desk.lines.contains_key(&end.conn));
        if is_for_calls {
            self.with_calls(end.node, |desk, local, _| desk.calls.part(local, end.conn));
            if end.conn.is_accepted() {
                self.linger(end, false);
            }
        }
        is_for_calls
    }

    /// Closes a draining inbound connection once it has been idle for a while.
    fn linger(&mut self, End { node, boot, conn }: End, was_idle: bool) {
        let desk = self.slots[node.0].process.as_ref().and_then(|process| process.desk.as_ref());
        let Some(desk) = desk.filter(|desk| desk.lines.contains_key(&conn)) else { return };
        let is_idle = desk.calls.is_idle(conn);
        if is_idle && was_idle {
            return self.end_calls_on(node, boot, conn);
        }
        let pause = if is_idle { LINGER } else { LINGER / 10 };
        self.queue.push(self.now + pause, Happening::Call(node, boot, Due::Linger(conn, is_idle)));
    }

    /// Takes a scheduled step in the calls of a process.
    pub(in crate::cluster) fn call_step(&mut self, at: NodeIdx, boot: u32, due: Due) {
        match due {
            Due::Ask(number) => {
                let (to, until) = (self.asks[number].to.clone(), self.asks[number].until);
                let left = until.since(self.now);
                self.asks_heard += 1;
                self.asks[number].heard = self.asks_heard;
                self.trace.show(self.now, at, "ask", &(number, &to));
                self.with_calls(at, |desk, local, check_mark| {
                    let to = Target::new(to.0, to.1);
                    if desk.held.insert(to.clone()) {
                        desk.calls.hold(&to);
                    }
                    let call = desk.calls.call((local, local + left), &to, request(number), number, check_mark);
                    desk.numbers.insert(number, call);
                });
            }
            Due::Withdraw(number) => self.with_calls(at, |desk, local, _| {
                if let Some(&call) = desk.numbers.get(&number) {
                    desk.calls.withdraw(local, call);
                }
            }),
            Due::GiveUp(number) => self.with_calls(at, |desk, local, _| {
                if let Some(call) = desk.numbers.remove(&number) {
                    desk.calls.give_up(local, call);
                }
            }),
            Due::Seek(to, not) => self.seek_child(at, boot, to, not),
            Due::SeekAgain(request) => {
                let process = self.slots[at.0].process.as_mut();
                let sought =
                    process.and_then(|process| Some((process.desk.as_mut()?.seeks.remove(&request)?, process)));
                if let Some((to, process)) = sought {
                    process.node.cancel(request);
                    self.with_calls(at, |desk, local, _| desk.calls.sought_in_vain(local, &to));
                }
            }
            Due::Watch(number) => self.watch_on(number),
            Due::Work(to) => self.work(at, boot, to),
            Due::Reply(to, entry) => {
                self.with_calls(at, |desk, local, _| {
                    let Some(reader) = desk.runs.get_mut(&to).filter(|reader| reader.entry == entry) else { return };
                    if let Some((back, bytes)) = reader.busy.take() {
                        desk.calls.reply(local, back, Ok(body(entry, bytes).into()));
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
                let desk = process.and_then(|process| process.desk.as_ref());
                if desk.is_some_and(|desk| desk.lines.contains_key(&conn)) {
                    self.end_calls_on(at, boot, conn);
                }
            }
        }
    }

    fn seek_child(&mut self, at: NodeIdx, boot: u32, to: Target, not: Option<Epoch>) {
        let Some(process) = self.slots[at.0].process.as_mut() else { return };
        if let Some(found) = process.node.host_of(to.scope(), to.id(), not) {
            return self.with_calls(at, |desk, local, check_mark| desk.calls.found(local, &to, found, check_mark));
        }
        let local = process.local(self.now);
        let Some(desk) = &mut process.desk else { return };
        let request = RequestId(SEEKS + desk.sought);
        desk.sought += 1;
        let command = Command::Seek { scope: to.scope(), id: to.id().clone(), not };
        desk.seeks.insert(request, to);
        process.node.command(local, request, command);
        self.queue.push(self.now + SEEK_MAX, Happening::Call(at, boot, Due::SeekAgain(request)));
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
        self.with_calls(at, |desk, local, check_mark| {
            if let Some(to) = desk.seeks.remove(&request) {
                desk.calls.found(local, &to, found, check_mark);
            }
        });
        true
    }

    /// Lets a run take its next request, unless it is busy.
    fn work(&mut self, at: NodeIdx, boot: u32, to: Target) {
        let Some(process) = &self.slots[at.0].process else { return };
        let (mut taken, allowed_until, reply_bytes) = (None, process.node.requests_allowed_until(), self.reply_bytes);
        self.with_calls(at, |desk, local, _| {
            let Some(reader) = desk.runs.get_mut(&to).filter(|reader| reader.busy.is_none() && !reader.stops) else {
                return;
            };
            if local >= allowed_until {
                desk.is_held = true;
                return desk.calls.hold_requests(&to, reader.mark, Waits::Run(to.clone()));
            }
            if let Some(Taken { back, request }) = desk.calls.take(local, &to, reader.mark, || Waits::Run(to.clone())) {
                let usual = if number_in(&request.body) % 5 == 4 { LARGE_BYTES } else { 0 };
                reader.busy = Some((back, reply_bytes.unwrap_or(usual)));
                let range = if desk.random.chance(0.03) { LONG_WORK } else { WORK };
                taken = Some((number_in(&request.body), reader.entry, desk.random.duration(range)));
            }
        });
        if let Some((number, entry, lasting)) = taken {
            self.trace.show(self.now, at, "took", &(number, entry));
            self.asks[number].taken.push((self.now, entry));
            self.queue.push(self.now + lasting, Happening::Call(at, boot, Due::Reply(to, entry)));
        }
    }

    /// Opens the inbox of a run that has started.
    pub(in crate::cluster) fn opens_inbox(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let Some(process) = self.slots[at.0].process.as_mut().filter(|process| process.desk.is_some()) else { return };
        let Some(entry) = process.entry_of(run) else { return };
        let run = &self.journal.runs()[entry];
        let Some(mark) = process.node.own_run(run.scope, &run.id) else { return };
        let to = Target::new(run.scope, run.id.clone());
        self.with_calls(at, |desk, local, _| {
            desk.runs.insert(to.clone(), Reader { entry, mark, busy: None, stops: false });
            desk.calls.open_inbox(local, to.clone(), mark);
        });
        self.work(at, boot, to);
    }

    /// Closes the inbox of a run that was signalled to stop.
    pub(in crate::cluster) fn stops_replies(&mut self, at: NodeIdx, run: RunId) {
        let entry = self.slots[at.0].process.as_ref().and_then(|process| process.entry_of(run));
        entry.into_iter().for_each(|entry| self.close_inbox(at, entry, false));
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
        let run = &self.journal.runs()[entry];
        let to = Target::new(run.scope, run.id.clone());
        self.with_calls(at, |desk, local, _| {
            let Some(reader) = desk.runs.get_mut(&to).filter(|reader| reader.entry == entry) else { return };
            reader.stops = true;
            desk.calls.close_inbox(local, &to, reader.mark, false);
            if has_ended {
                let busy = reader.busy.take();
                desk.runs.remove(&to);
                busy.into_iter().for_each(|(back, _)| desk.calls.reply(local, back, Err(Ended::Dropped)));
            }
        });
    }

    /// Notifies the callers of a node's children that the node is leaving.
    pub(in crate::cluster) fn ends_calls(&mut self, at: NodeIdx) {
        self.with_calls(at, |desk, local, _| desk.calls.leave(local));
    }
}
