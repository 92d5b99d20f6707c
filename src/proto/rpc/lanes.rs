//! The node that calls: what it asks of each child, in order.
//!
//! A request leaves when it is known where its child runs, and is kept until it is answered. Nobody sends a request again that may
//! have reached a run: only one that came back is known not to have.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use smallvec::SmallVec;

use super::messages::{Answer, CallNo, MarkState, Question, Request, Returned, RunMark, Target};
use super::{CallOutput, CheckMark, Lines, Outputs};
use crate::error::{CallError, InDoubt, Unavailable, Undelivered};
use crate::proto::crdt::BucketMap;
use crate::proto::{ConnId, Dot, Epoch, InstanceId, Rule, Rules, Time};

/// The first pause before a child is sought again that was not where it should be. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest.
const PAUSE_MAX: Duration = Duration::from_millis(64);
/// Lives of one child that are remembered to be over.
const LIVES_MAX: usize = 4;
/// After so many tries in a row, about 2 s, a run that this node has never heard of otherwise is forgotten.
const UNKNOWN_MARK_TRIES: u32 = 32;

/// Where requests for a child go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    /// Nobody has asked.
    Unknown,
    /// It was asked where the child runs.
    Sought,
    /// To this node.
    To(InstanceId),
    /// Some came back from this stream of a node. None leaves until that one says that it has seen all that were on their way.
    Halted(ConnId, Next),
}

/// What follows when it has said so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// They go to the same run.
    Same(InstanceId),
    /// The child runs elsewhere, or will run anew: in another run than this one, if it is known.
    Seek(Option<Epoch>),
}

/// Everything that this node asks of one child.
#[derive(Debug)]
struct Lane {
    route: Route,
    /// Calls that have not left, or came back.
    waiting: BTreeSet<CallNo>,
    calls: usize,
    handles: usize,
    /// The latest run that has replied.
    seen: Option<RunMark>,
    /// The last call that was made before that run first replied. Later ones carry its mark.
    seen_after: CallNo,
    /// Lives that ended before that one began.
    over: SmallVec<[Dot; 1]>,
    /// How often in a row it was sought in vain.
    tries: u32,
    /// Why requests wait.
    why: Undelivered,
    /// A stream that is about to be closed, and how many requests there may not be taken yet. Those that follow must not overtake them on another.
    behind: Option<(ConnId, u32)>,
}

impl Default for Lane {
    fn default() -> Self {
        let (waiting, over) = (BTreeSet::new(), SmallVec::new());
        Lane {
            route: Route::Unknown,
            waiting,
            calls: 0,
            handles: 0,
            seen: None,
            seen_after: 0,
            over,
            tries: 0,
            why: Undelivered::NotReached,
            behind: None,
        }
    }
}

impl Lane {
    fn is_unused(&self) -> bool {
        self.handles == 0 && self.calls == 0
    }

    /// Takes note of a run that replies to a call, when `made` calls were made. Says whether it may: none that is older than one before
    /// it does.
    fn hears(&mut self, run: &RunMark, call: CallNo, made: CallNo) -> bool {
        let Some(seen) = self.seen.replace(*run).filter(|seen| seen != run) else { return true };
        if seen.is_of_life_of(run) {
            if seen.epoch.run > run.epoch.run {
                self.seen = Some(seen);
                return false;
            }
        } else if self.over.contains(&run.life) && call <= self.seen_after {
            self.seen = Some(seen);
            return false;
        } else {
            // The life of a start-up child can come back. The node that has compared it with the mark of this call knows better.
            self.over.retain(|life| *life != run.life);
            if self.over.len() == LIVES_MAX {
                self.over.remove(0);
            }
            self.over.push(seen.life);
        }
        self.seen_after = made;
        true
    }

    /// Has somebody find out where the child runs, in another run than this one.
    fn seek<C, W>(&mut self, to: &Target, not: Option<Epoch>, out: &mut Outputs<C, W>) {
        self.route = Route::Sought;
        let pause = match self.tries.checked_sub(1) {
            Some(doubled) => (PAUSE_MIN * (1 << doubled.min(16))).min(PAUSE_MAX),
            None => Duration::ZERO,
        };
        out.push_back(CallOutput::Seek { to: to.clone(), not, pause });
    }
}

#[derive(Debug)]
struct Call<C> {
    /// `None` if it is made for a client.
    caller: Option<C>,
    to: Target,
    request: Request,
    until: Time,
    /// On which stream it left.
    sent: Option<ConnId>,
    is_withdrawn: bool,
    /// Its client wants to know when it is taken.
    is_tracked: bool,
}

impl<C> Call<C> {
    fn ask(&self, call: CallNo, seen: Option<RunMark>, now: Time) -> Question {
        let left_ms = u32::try_from(self.until.since(now).as_millis()).unwrap_or(u32::MAX);
        Question::Ask { call, to: self.to.clone(), left_ms, seen, request: self.request.clone() }
    }
}

/// A node to which calls go.
#[derive(Debug, Default)]
struct Host {
    conn: Option<ConnId>,
    /// Children that have something for it: until the stream is open, or takes more.
    lanes: BTreeSet<Target>,
    /// Whose turn was last.
    last: Option<Target>,
}

impl Host {
    /// Takes the next child in turn: none is passed over for good while the stream is busy.
    fn next_lane(&mut self) -> Option<Target> {
        let following = self.last.as_ref().and_then(|last| self.lanes.range((Excluded(last), Unbounded)).next());
        let next = following.or_else(|| self.lanes.first())?.clone();
        self.lanes.remove(&next);
        self.last = Some(next.clone());
        Some(next)
    }
}

/// A stream on which nothing more leaves.
#[derive(Debug)]
struct Parting {
    host: InstanceId,
    /// How many calls are not answered there.
    open: usize,
    /// Requests there that may still wait in an inbox, including those whose callers have given up since.
    untaken: BTreeMap<CallNo, Target>,
}

/// How a call has ended that was made for a client.
pub(super) type Relayed = Result<(RunMark, Bytes), CallError>;

/// Every call of this node.
#[derive(Debug)]
pub(super) struct Lanes<C> {
    me: InstanceId,
    lanes: BucketMap<Target, Lane>,
    calls: BTreeMap<CallNo, Call<C>>,
    hosts: BTreeMap<InstanceId, Host>,
    parting: BTreeMap<ConnId, Parting>,
    pub(super) made: CallNo,
    /// Calls for clients that have ended.
    pub(super) relayed: VecDeque<(CallNo, Relayed)>,
    /// Tracked calls for clients that were taken.
    pub(super) taken: VecDeque<CallNo>,
    rules: Rules,
}

impl<C> Lanes<C> {
    pub(super) fn new(me: InstanceId, rules: Rules) -> Self {
        let (lanes, calls) = (BucketMap::default(), BTreeMap::new());
        Lanes {
            me,
            lanes,
            calls,
            hosts: BTreeMap::new(),
            parting: BTreeMap::new(),
            made: 0,
            relayed: VecDeque::new(),
            taken: VecDeque::new(),
            rules,
        }
    }

    /// How many calls wait for an answer.
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    /// Somebody may call this child, now or later.
    pub(super) fn hold(&mut self, to: &Target) {
        self.lanes.get_or_insert_with(to, Lane::default).handles += 1;
    }

    pub(super) fn release(&mut self, to: &Target) {
        if let Some(lane) = self.lanes.get_mut(to) {
            lane.handles -= 1;
        }
        if self.lanes.get(to).is_some_and(Lane::is_unused) {
            self.lanes.remove(to);
        }
    }

    pub(super) fn call<W>(
        &mut self,
        now: Time,
        (to, request, until): (&Target, Request, Time),
        caller: Option<C>,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) -> CallNo {
        self.made += 1;
        let no = self.made;
        let lane = self.lanes.get_or_insert_with(to, Lane::default);
        lane.calls += 1;
        let (seen, route) = (lane.seen, lane.route);
        let is_first = lane.waiting.is_empty() && lane.behind.is_none();
        let mut call =
            Call { caller, to: to.clone(), request, until, sent: None, is_withdrawn: false, is_tracked: false };
        // Most calls leave at once, and need not be put in line and taken out again.
        if is_first
            && let Route::To(host) = route
            && let Some(conn) = self.open_conn_to(host, lines)
        {
            call.sent = Some(conn);
            lines.ask(conn, call.ask(no, seen, now));
            self.calls.insert(no, call);
            return no;
        }
        self.calls.insert(no, call);
        if let Some(lane) = self.lanes.get_mut(to) {
            lane.waiting.insert(no);
        }
        self.advance(now, to, lines, out);
        no
    }

    /// A client that is about to call a child has had a reply from this run, maybe through another node.
    pub(super) fn note_seen(&mut self, to: &Target, run: RunMark) {
        let lane = self.lanes.get_or_insert_with(to, Lane::default);
        if lane.seen.is_none_or(|seen| seen.is_of_life_of(&run)) {
            lane.hears(&run, self.made, self.made);
        }
    }

    /// Whether this is the latest run of a child that has replied to this node.
    pub(super) fn has_seen(&self, to: &Target, run: &RunMark) -> bool {
        self.lanes.get(to).is_some_and(|lane| lane.seen.as_ref() == Some(run))
    }

    /// Forgets a run whose life has died with all nodes that knew of it. No node will ever say that it is over.
    pub(super) fn drop_unknown_mark(&mut self, to: &Target, check_mark: CheckMark<'_>) {
        if let Some(lane) = self.lanes.get_mut(to).filter(|lane| lane.tries >= UNKNOWN_MARK_TRIES) {
            lane.seen.take_if(|seen| seen.epoch.birth != 0 && check_mark(to, seen) == MarkState::Unknown);
        }
    }

    /// Finds out when the request of a client is taken, wherever it is sent.
    pub(super) fn track<W>(&mut self, no: CallNo, lines: &mut Lines<W>) {
        let Some(call) = self.calls.get_mut(&no) else { return };
        call.is_tracked = true;
        if let Some(conn) = call.sent {
            lines.ask(conn, Question::Track { call: no, to: call.to.clone() });
        }
    }

    /// Where requests to a node can leave now, if they can.
    fn open_conn_to<W>(&self, host: InstanceId, lines: &Lines<W>) -> Option<ConnId> {
        if host == self.me {
            return Some(ConnId::LOCAL);
        }
        self.hosts.get(&host)?.conn.filter(|conn| !lines.is_choked(*conn))
    }

    /// Sends what waits for a child if it can leave, or sees to it that it can.
    fn advance<W>(&mut self, now: Time, to: &Target, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        let can_go = |lane: &&mut Lane| !lane.waiting.is_empty() && lane.behind.is_none();
        let Some(lane) = self.lanes.get_mut(to).filter(can_go) else { return };
        match lane.route {
            Route::Sought | Route::Halted(..) => {}
            Route::Unknown => lane.seek(to, None, out),
            Route::To(host) => self.send_waiting(now, to, host, lines, out),
        }
    }

    fn send_waiting<W>(
        &mut self,
        now: Time,
        to: &Target,
        host: InstanceId,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        let conn = if host == self.me { Some(ConnId::LOCAL) } else { self.conn_to(host, out) };
        let conn = conn.filter(|conn| !lines.is_choked(*conn));
        let Some(lane) = self.lanes.get_mut(to) else { return };
        while let Some(conn) = conn
            && let Some(no) = lane.waiting.pop_first()
        {
            let Some(call) = self.calls.get_mut(&no) else { continue };
            call.sent = Some(conn);
            lines.ask(conn, call.ask(no, lane.seen, now));
            if call.is_tracked {
                lines.ask(conn, Question::Track { call: no, to: to.clone() });
            }
            if lines.is_choked(conn) {
                break;
            }
        }
        if !lane.waiting.is_empty() {
            self.hosts.entry(host).or_default().lanes.insert(to.clone());
        }
    }

    /// The stream to a node, which is dialled if there is none.
    pub(super) fn conn_to<W>(&mut self, host: InstanceId, out: &mut Outputs<C, W>) -> Option<ConnId> {
        if let Some(known) = self.hosts.get(&host) {
            return known.conn;
        }
        self.dialling(host);
        out.push_back(CallOutput::Dial(host));
        None
    }

    pub(super) fn dialling(&mut self, host: InstanceId) {
        self.hosts.entry(host).or_default();
    }

    /// It was found out where a child runs, or that it does not.
    pub(super) fn found<W>(
        &mut self,
        now: Time,
        to: &Target,
        found: Result<InstanceId, Undelivered>,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        let Some(lane) = self.lanes.get_mut(to).filter(|lane| lane.route == Route::Sought) else { return };
        match found {
            Ok(host) => {
                lane.route = Route::To(host);
                self.advance(now, to, lines, out);
            }
            Err(why) => {
                lane.route = Route::Unknown;
                lane.tries = 0;
                for no in std::mem::take(&mut lane.waiting) {
                    self.end(no, Err(why.clone().into()), out);
                }
            }
        }
    }

    pub(super) fn sought_in_vain<W>(&mut self, now: Time, to: &Target, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        if let Some(lane) = self.lanes.get_mut(to).filter(|lane| lane.route == Route::Sought) {
            lane.route = Route::Unknown;
            self.advance(now, to, lines, out);
        }
    }

    /// A stream to a node is open.
    pub(super) fn opened<W>(
        &mut self,
        now: Time,
        host: InstanceId,
        conn: ConnId,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        self.hosts.entry(host).or_default().conn = Some(conn);
        self.begin_anew(host, lines);
        self.go_on(now, host, lines, out);
    }

    /// Tells a node that this one has no other stream to it, if that is so. What was lost with one may still be on its way there, and would
    /// come behind what is sent now.
    fn begin_anew<W>(&self, host: InstanceId, lines: &mut Lines<W>) {
        let parts = self.parting.values().any(|parting| parting.host == host);
        if let Some(conn) = self.hosts.get(&host).and_then(|host| host.conn).filter(|_| !parts) {
            lines.ask(conn, Question::Anew);
        }
    }

    /// A stream takes more again.
    pub(super) fn drained<W>(&mut self, now: Time, conn: ConnId, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        if let Some(host) = self.host_on(conn) {
            self.go_on(now, host, lines, out);
        }
    }

    /// The node to which requests go on this stream.
    fn host_on(&self, conn: ConnId) -> Option<InstanceId> {
        self.hosts.iter().find(|(_, host)| host.conn == Some(conn)).map(|(&host, _)| host)
    }

    fn forget_host_on(&mut self, conn: ConnId) -> Option<InstanceId> {
        let host = self.host_on(conn)?;
        self.hosts.remove(&host);
        Some(host)
    }

    /// Sends what waits for the stream to a node, until it takes no more.
    fn go_on<W>(&mut self, now: Time, host: InstanceId, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        while let Some(known) = self.hosts.get_mut(&host)
            && known.conn.is_some_and(|conn| !lines.is_choked(conn))
            && let Some(to) = known.next_lane()
        {
            self.advance(now, &to, lines, out);
        }
    }

    /// A node can't be reached: its children are sought again.
    pub(super) fn unreachable<W>(
        &mut self,
        now: Time,
        host: InstanceId,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        if self.hosts.contains_key(&host) {
            self.forget_host(now, host, lines, out);
        }
    }

    /// No request goes to a node any more until a child is found there again.
    pub(super) fn forget_host<W>(
        &mut self,
        now: Time,
        host: InstanceId,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        self.hosts.remove(&host);
        self.reroute(now, |route| route == Route::To(host), lines, out);
    }

    /// Nothing more is asked on this stream. It is closed when all is answered that was.
    pub(super) fn part<W>(&mut self, now: Time, conn: ConnId, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        let Some(host) = self.forget_host_on(conn) else { return };
        let mut untaken = BTreeMap::new();
        for (&no, call) in self.calls.iter().filter(|(_, call)| call.sent == Some(conn)) {
            untaken.insert(no, call.to.clone());
            lines.ask(conn, Question::Track { call: no, to: call.to.clone() });
            if let Some(lane) = self.lanes.get_mut(&call.to) {
                lane.behind.get_or_insert((conn, 0)).1 += 1;
            }
        }
        match untaken.len() {
            0 => out.push_back(CallOutput::Close(conn)),
            open => drop(self.parting.insert(conn, Parting { host, open, untaken })),
        }
        self.reroute(now, |route| route == Route::To(host), lines, out);
    }

    /// A call is answered that had left on this stream.
    fn note_answered<W>(&mut self, conn: Option<ConnId>, out: &mut Outputs<C, W>) {
        let Some(conn) = conn else { return };
        let Some(Parting { open, .. }) = self.parting.get_mut(&conn) else { return };
        *open -= 1;
        if *open == 0 {
            self.parting.remove(&conn);
            out.push_back(CallOutput::Close(conn));
        }
    }

    /// This node leaves: calls that wait end.
    pub(super) fn leave<W>(&mut self, out: &mut Outputs<C, W>) {
        let waiting: Vec<_> = self.calls.iter().filter(|(_, call)| call.sent.is_none()).map(|(&no, _)| no).collect();
        for no in waiting {
            self.end(no, Err(Unavailable::NodeGone.into()), out);
        }
    }

    /// A stream has ended. What a run may have got is in doubt.
    pub(super) fn closed<W>(&mut self, now: Time, conn: ConnId, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        let parted = self.parting.remove(&conn);
        let host = self.forget_host_on(conn);
        if let Some(parted) = parted {
            self.begin_anew(parted.host, lines);
        }
        let sent = self.calls.iter().filter(|(_, call)| call.sent == Some(conn)).map(|(&no, _)| no);
        for no in sent.collect::<Vec<_>>() {
            if self.rules.lacks(Rule::SentIsNotRepeated) {
                self.wait_again(no, out);
            } else {
                self.end(no, Err(InDoubt::Lost.into()), out);
            }
        }
        let mut behind = Vec::new();
        for (to, lane) in self.lanes.iter_mut() {
            if lane.behind.take_if(|(behind, _)| *behind == conn).is_some() {
                behind.push(to.clone());
            }
        }
        let leads_there = |route| match route {
            Route::To(to) => Some(to) == host,
            Route::Halted(halted, _) => halted == conn,
            Route::Unknown | Route::Sought => false,
        };
        self.reroute(now, leads_there, lines, out);
        for to in behind {
            self.advance(now, &to, lines, out);
        }
    }

    fn reroute<W>(
        &mut self,
        now: Time,
        is_over: impl Fn(Route) -> bool,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        let mut waiting = Vec::new();
        for (to, lane) in self.lanes.iter_mut().filter(|(_, lane)| is_over(lane.route)) {
            lane.route = Route::Unknown;
            lane.why = Undelivered::NotReached;
            lane.tries += 1;
            if !lane.waiting.is_empty() {
                waiting.push(to.clone());
            }
        }
        for to in waiting {
            self.advance(now, &to, lines, out);
        }
    }

    /// The node of a child has answered.
    pub(super) fn handle<W>(
        &mut self,
        now: Time,
        conn: ConnId,
        answer: Answer,
        lines: &mut Lines<W>,
        out: &mut Outputs<C, W>,
    ) {
        let left_inbox = if let Answer::Taken { call } = answer { Some(call) } else { answer.call() };
        let caught_up = left_inbox.and_then(|call| self.catch_up(conn, call));
        match answer {
            Answer::Replied { call, run, body } => self.replied(conn, call, &run, body, out),
            Answer::Taken { call } => {
                let is_tracked = self.calls.get(&call).is_some_and(|call| call.is_tracked && call.sent == Some(conn));
                self.taken.extend(is_tracked.then_some(call));
            }
            Answer::Returned { call, why } => self.came_back(conn, call, why, lines, out),
            Answer::Ended { call, how } => self.failed(conn, call, how.into(), out),
            Answer::Failed { call, error } => self.failed(conn, call, error, out),
            Answer::Pong => {}
            Answer::Bye => self.part(now, conn, lines, out),
            Answer::Go { to } => {
                let Some(lane) = self.lanes.get_mut(&to) else { return };
                let Route::Halted(halted, next) = lane.route else { return };
                if halted == conn {
                    match next {
                        Next::Same(host) => lane.route = Route::To(host),
                        Next::Seek(not) => lane.seek(&to, not, out),
                    }
                    self.advance(now, &to, lines, out);
                }
            }
        }
        if let Some(to) = caught_up {
            self.advance(now, &to, lines, out);
        }
    }

    fn replied<W>(&mut self, conn: ConnId, call: CallNo, run: &RunMark, body: Bytes, out: &mut Outputs<C, W>) {
        let made = self.made;
        let Some(lane) = self.lane_of(conn, call) else { return };
        lane.tries = 0;
        let is_in_order = lane.hears(run, call, made) || self.rules.lacks(Rule::OlderRunsAreSilent);
        self.end(call, if is_in_order { Ok(body) } else { Err(InDoubt::Superseded.into()) }, out);
    }

    fn failed<W>(&mut self, conn: ConnId, call: CallNo, error: CallError, out: &mut Outputs<C, W>) {
        if self.lane_of(conn, call).is_some() {
            self.end(call, Err(error), out);
        }
    }

    /// A request is taken or answered. If it was the last one to its child on a stream that is about to be closed, that child is named:
    /// what waits for it can't overtake anything any more.
    fn catch_up(&mut self, conn: ConnId, call: CallNo) -> Option<Target> {
        let to = self.parting.get_mut(&conn)?.untaken.remove(&call)?;
        let behind = &mut self.lanes.get_mut(&to)?.behind;
        behind.as_mut().filter(|(parting, _)| *parting == conn)?.1 -= 1;
        behind.take_if(|(_, untaken)| *untaken == 0).map(|_| to)
    }

    /// The lane of a call that has left on this stream and is not answered.
    fn lane_of(&mut self, conn: ConnId, call: CallNo) -> Option<&mut Lane> {
        let call = self.calls.get(&call).filter(|call| call.sent == Some(conn))?;
        self.lanes.get_mut(&call.to)
    }

    fn came_back<W>(&mut self, conn: ConnId, no: CallNo, why: Returned, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        let Some(lane) = self.lane_of(conn, no) else { return };
        let (next, reason) = match (why, lane.route) {
            (Returned::Full, Route::To(host)) => (Next::Same(host), Undelivered::InboxFull),
            (Returned::Closed(epoch), _) => (Next::Seek(Some(epoch)), Undelivered::NotReached),
            (Returned::NoInbox, _) => (Next::Seek(None), Undelivered::NoInbox),
            (Returned::Full | Returned::Behind | Returned::Behindhand, _) => {
                (Next::Seek(None), Undelivered::NotReached)
            }
        };
        if matches!(lane.route, Route::To(_)) {
            lane.route = Route::Halted(conn, next);
            lane.tries += u32::from(matches!(why, Returned::NoInbox | Returned::Behind));
            lane.why = reason;
            let to = self.calls.get(&no).map(|call| call.to.clone());
            to.into_iter().for_each(|to| lines.ask(conn, Question::Again { to }));
        }
        if self.calls.get(&no).is_some_and(|call| call.is_withdrawn) {
            self.end(no, Err(Undelivered::NotTaken.into()), out);
        } else {
            self.wait_again(no, out);
        }
    }

    fn wait_again<W>(&mut self, no: CallNo, out: &mut Outputs<C, W>) {
        let Some(call) = self.calls.get_mut(&no) else { return };
        let conn = call.sent.take();
        if let Some(lane) = self.lanes.get_mut(&call.to) {
            lane.waiting.insert(no);
        }
        self.note_answered(conn, out);
    }

    /// The time of a call is nearly up: it ends, or its node is asked to say whether a run has it.
    pub(super) fn withdraw<W>(&mut self, no: CallNo, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        let Some(call) = self.calls.get_mut(&no) else { return };
        match call.sent {
            Some(conn) if !call.is_withdrawn => {
                call.is_withdrawn = true;
                lines.ask(conn, Question::Withdraw { call: no, to: call.to.clone() });
            }
            Some(_) => {}
            None => {
                let why = self.lanes.get(&call.to).map_or(Undelivered::NotReached, |lane| lane.why.clone());
                self.end(no, Err(why.into()), out);
            }
        }
    }

    /// Nobody waits for a call any more.
    pub(super) fn give_up<W>(&mut self, no: CallNo, lines: &mut Lines<W>, out: &mut Outputs<C, W>) {
        self.withdraw(no, lines, out);
        if let Some(Call { to, sent: Some(conn), .. }) = self.calls.get(&no) {
            lines.ask(*conn, Question::GiveUp { call: no, to: to.clone() });
        }
        self.end(no, Err(InDoubt::TimeUp.into()), out);
    }

    fn end<W>(&mut self, no: CallNo, result: Result<Bytes, CallError>, out: &mut Outputs<C, W>) {
        let Some(Call { caller, to, sent, .. }) = self.calls.remove(&no) else { return };
        let Some(lane) = self.lanes.get_mut(&to) else { return };
        lane.waiting.remove(&no);
        lane.calls -= 1;
        match caller {
            Some(caller) => out.push_back(CallOutput::Ended { caller, result }),
            // A reply that counts is always that of the latest run.
            None => self.relayed.push_back((no, result.map(|body| (lane.seen.unwrap_or(RunMark::NONE), body)))),
        }
        if lane.is_unused() {
            self.lanes.remove(&to);
        }
        self.note_answered(sent, out);
    }
}
