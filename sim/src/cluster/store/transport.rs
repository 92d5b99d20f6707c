//! Takes requests to the store and answers back. Either may be lost, repeated, held or delayed for any time. A script's hook decides
//! first, then the path of the node, and each copy that gets through becomes an event in the simulator's queue.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use haulout::StoreError;
use haulout::proto::store::{Answer, Loaded, Operation, PROGRESS_INTERVAL, StoreRequest};
use haulout::proto::{InstanceId, Time};

use super::messages::saves_of;
use super::saved_state::Savers;
use super::{StoreEvent, StoreInput, Stores};
use crate::base::event_queue::Queue;
use crate::base::random::Random;
use crate::checker::store_log::{Effect, NEVER, StoreFault};
use crate::cluster::{Cluster, Scheduled, Treatment};
use crate::{Link, NodeIdx};

/// The path between a node and its store.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct StorePath {
    /// Its delay, tail, loss, duplicates and replays apply to each request and answer. With the probability `reset`, the node gets an
    /// error instead of the answer, before or after the commit. The states that the node loads and saves share its bandwidth.
    pub link: Link,
    /// What happens to requests.
    pub requests: Passage,
    /// What happens to answers.
    pub answers: Passage,
    /// What happens to the requests for saved state, and to probes, unless `requests` is worse. They have connections of their own.
    pub states: Passage,
}

/// What happens to the messages in one direction of a [`StorePath`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Passage {
    /// They pass.
    #[default]
    Open,
    /// They wait until the passage changes.
    Held,
    /// The node gets an error instead.
    Refused,
    /// They are lost.
    Cut,
}

impl StorePath {
    /// Returns a healthy link with these passages for requests and answers.
    pub fn with(requests: Passage, answers: Passage) -> Self {
        StorePath { requests, answers, ..StorePath::default() }
    }

    /// Returns a healthy path with this passage for loads, saves and probes.
    pub fn for_states(states: Passage) -> Self {
        StorePath { states, ..StorePath::default() }
    }

    fn effect(&self) -> Effect {
        let Link { delay, bandwidth, .. } = self.link;
        let is_healthy = self.link == Link::default();
        match [self.requests, self.answers, self.states] {
            [Passage::Open, Passage::Open, Passage::Open]
                if self.link == (Link { delay, bandwidth, ..Link::default() }) =>
            {
                Effect::Slow(delay.max * 2)
            }
            [Passage::Open, Passage::Open, _] if is_healthy => Effect::NoStates,
            passages if is_healthy && !passages.contains(&Passage::Held) => Effect::Outage,
            _ => Effect::Other,
        }
    }
}

fn is_for_states(operation: &Operation) -> bool {
    use Operation::{Commit, Erase, Forget, Load, Move, Poll, Probe, ReadHolders, ReadRows, ReadSlots, Save, Sweep};
    matches!(operation, Load { .. } | Save(_) | Forget(_) | Probe | Erase { .. } | Commit(_) | Poll { .. })
        || matches!(
            operation,
            ReadRows(_) | ReadSlots(_) | ReadHolders(_) | Operation::ReadLocks(_) | Sweep { .. } | Move { .. }
        )
}

/// A request or an answer, as the hook of [`Cluster::on_store_message`] sees it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct StoreMessage<'a> {
    /// The node that has sent the request.
    pub node: NodeIdx,
    /// The request.
    pub operation: &'a Operation,
    /// The answer, if the message is one.
    pub answer: Option<&'a Answer>,
}

type Hook = Box<dyn FnMut(StoreMessage<'_>) -> Treatment>;

/// A request, or with a result its answer.
#[derive(Clone)]
pub(in crate::cluster) struct Message {
    node: NodeIdx,
    boot: u32,
    instance: InstanceId,
    /// When the request was sent.
    sent: Time,
    request: Rc<StoreRequest>,
    result: Option<Result<Answer, StoreError>>,
}

impl Message {
    /// Returns the size of the states in it.
    fn bytes(&self) -> usize {
        match (&self.request.operation, &self.result) {
            (operation, None) => {
                saves_of(operation).into_iter().flat_map(|save| &save.state).map(|state| state.len()).sum()
            }
            (_, Some(Ok(Answer::Loaded(loads)))) => {
                let bytes = |loaded: &Loaded| if let Loaded::State(_, Some(state)) = loaded { state.len() } else { 0 };
                loads.iter().map(bytes).sum()
            }
            _ => 0,
        }
    }
}

/// The paths between the nodes and their store, and the messages that wait on them.
pub(super) struct Transport {
    random: Random,
    /// The faulty paths, each with the index of its fault.
    paths: BTreeMap<NodeIdx, (StorePath, usize)>,
    hook: Option<Hook>,
    /// The messages that a path holds, and those that the hook holds.
    clogged: Vec<Message>,
    held: Vec<Message>,
    /// When the path of a node has transferred the states that are on their way.
    busy_until: BTreeMap<NodeIdx, Time>,
}

impl Transport {
    pub(super) fn new(seed: u64) -> Self {
        let random = Random::stream(seed, "store");
        Transport {
            random,
            paths: BTreeMap::new(),
            hook: None,
            clogged: Vec::new(),
            held: Vec::new(),
            busy_until: BTreeMap::new(),
        }
    }

    fn path(&self, node: NodeIdx) -> StorePath {
        self.paths.get(&node).map(|(path, _)| *path).unwrap_or_default()
    }
}

/// The transport at one moment, with the queue in which it schedules arrivals.
struct TransportView<'a> {
    now: Time,
    transport: &'a mut Transport,
    faults: &'a mut Vec<StoreFault>,
    /// Notes which saves are repeated on their way, because an error says nothing about those.
    savers: &'a mut Savers,
    queue: &'a mut Queue<Scheduled>,
}

impl TransportView<'_> {
    fn set_path(&mut self, node: NodeIdx, path: StorePath) {
        let transport = &mut *self.transport;
        let faults = &mut *self.faults;
        if transport.path(node) == path {
            return;
        }

        if let Some((old, fault)) = transport.paths.remove(&node) {
            // The fault lasts until its last copy has arrived.
            let Link { delay, tail, tail_delay, replay, replay_after, .. } = old.link;
            let late = [(tail, tail_delay), (replay, replay_after)].into_iter().filter(|(chance, _)| *chance > 0.0);
            let is_outage = faults[fault].effect == Effect::Outage;
            let transferred = transport.busy_until.remove(&node).unwrap_or_default().max(self.now);
            let round_trip = if is_outage { Duration::ZERO } else { delay.max * 2 };
            let lateness: Duration = late.map(|(_, by)| by.max * 2).sum();
            faults[fault].to = transferred + round_trip + lateness;
        }

        if path != StorePath::default() {
            transport.paths.insert(node, (path, faults.len()));
            faults.push(StoreFault { node: Some(node), effect: path.effect(), from: self.now, to: NEVER });
        }
        let waiting: Vec<_> = transport.clogged.extract_if(.., |message| message.node == node).collect();
        for message in waiting {
            self.travel(message, Duration::ZERO);
        }
    }

    fn release_held(&mut self) {
        for (place, message) in std::mem::take(&mut self.transport.held).into_iter().enumerate() {
            self.schedule(Duration::from_nanos(place as u64), StoreEvent::Arrival(message));
        }
    }

    fn dispatch(&mut self, message: Message) {
        let answer = message.result.as_ref().and_then(|result| result.as_ref().ok());
        let seen = StoreMessage { node: message.node, operation: &message.request.operation, answer };
        let treatment = match &mut self.transport.hook {
            Some(hook) => hook(seen),
            None => Treatment::Pass,
        };
        let delays = match treatment {
            Treatment::Pass => {
                self.travel(message, Duration::ZERO);
                return;
            }
            Treatment::Hold => {
                self.transport.held.push(message);
                return;
            }
            Treatment::Drop => Vec::new(),
            Treatment::Delay(delay) => vec![delay],
            Treatment::Duplicate(copies) => vec![Duration::ZERO; copies + 1],
            Treatment::Again(after) => vec![Duration::ZERO, after],
        };

        if delays.len() > 1 && message.result.is_none() {
            self.savers.note_repeated(&message.request.operation);
        }
        for delay in delays {
            self.travel(message.clone(), delay);
        }
    }

    fn travel(&mut self, mut message: Message, extra: Duration) {
        let transport = &mut *self.transport;
        let StorePath { link, requests, answers, states } = transport.path(message.node);
        let requests = if is_for_states(&message.request.operation) { requests.max(states) } else { requests };
        let passage = if message.result.is_some() { answers } else { requests };
        let random = &mut transport.random;
        if passage == Passage::Held {
            transport.clogged.push(message);
            return;
        }
        if passage == Passage::Cut || random.chance(link.loss) {
            return;
        }
        if passage == Passage::Refused || random.chance(link.reset) {
            message.result = Some(Err(StoreError::Unreachable("the connection was reset".into())));
        }

        let tail = if random.chance(link.tail) { random.duration(link.tail_delay) } else { Duration::ZERO };
        let mut delay = extra + random.duration(link.delay) + tail;
        let duplicate = random.chance(link.duplicate).then(|| random.duration(link.delay));
        let replay = random.chance(link.replay).then(|| random.duration(link.replay_after));
        if let Some(bandwidth) = link.bandwidth {
            delay += self.transfer(&message, bandwidth);
        }

        for after in [duplicate, replay].into_iter().flatten() {
            if message.result.is_none() {
                self.savers.note_repeated(&message.request.operation);
            }
            self.schedule(delay + after, StoreEvent::Arrival(message.clone()));
        }
        self.schedule(delay, StoreEvent::Arrival(message));
    }

    /// Returns how long the states in a message take, behind those that are on their way, and reports the progress to its node.
    fn transfer(&mut self, message: &Message, bandwidth: u64) -> Duration {
        if message.bytes() == 0 {
            return Duration::ZERO;
        }
        let busy_until = self.transport.busy_until.entry(message.node).or_default();
        *busy_until =
            self.now.max(*busy_until) + Duration::from_secs_f64(message.bytes() as f64 / bandwidth.max(1) as f64);
        let takes = busy_until.since(self.now);
        for after in (1..).map(|step| PROGRESS_INTERVAL * step).take_while(|after| *after < takes) {
            let progress = StoreInput::Progress(message.request.scope, message.request.ticket);
            self.schedule(after, StoreEvent::Input(message.node, message.boot, progress));
        }
        takes
    }

    fn schedule(&mut self, after: Duration, event: StoreEvent) {
        self.queue.push(self.now + after, Scheduled::Store(Box::new(event)));
    }
}

impl Cluster {
    /// Sets the path between a node and its store.
    pub fn set_store_path(&mut self, node: NodeIdx, path: StorePath) {
        self.store_transport().set_path(node, path);
    }

    /// Passes every request to a store and every answer from now on to `hook`, which decides its fate. This is not recorded as a fault, so
    /// it excuses nothing.
    pub fn on_store_message(&mut self, hook: impl FnMut(StoreMessage<'_>) -> Treatment + 'static) {
        self.stores.transport.hook = Some(Box::new(hook));
    }

    /// Releases the messages that the hook has held, in the order in which they were sent.
    pub fn release_store_messages(&mut self) {
        self.store_transport().release_held();
    }

    fn store_transport(&mut self) -> TransportView<'_> {
        let Stores { transport, savers, log, .. } = &mut self.stores;
        TransportView { now: self.now, transport, faults: &mut log.faults, savers, queue: &mut self.queue }
    }

    pub(super) fn send_to_store(&mut self, node: NodeIdx, boot: u32, request: StoreRequest) {
        let Some(instance) = self.instance(node) else { return };
        self.trace.numbered(self.now, node, "store request", request.ticket, &request.operation);
        if !matches!(
            request.operation,
            Operation::Load { .. }
                | Operation::Save(_)
                | Operation::Commit(_)
                | Operation::Forget(_)
                | Operation::ReadRows(_)
                | Operation::ReadSlots(_)
                | Operation::CheckOutside
        ) {
            self.stores.log.requests.entry((request.scope, instance)).or_default().push(self.now);
        }
        if matches!(request.operation, Operation::CheckOutside) {
            self.stores.log.outside_checks.push(self.now);
        }
        let message = Message { node, boot, instance, sent: self.now, request: Rc::new(request), result: None };
        self.store_transport().dispatch(message);
    }

    pub(super) fn store_message_arrives(&mut self, message: Message) {
        let Message { node, boot, instance, sent, request, result } = message;
        match result {
            Some(result) => {
                if let Ok(answer) = &result {
                    self.stores.confirmations.note_delivery(instance, sent, request.scope, &request.operation, answer);
                }
                let input = StoreInput::Result(request.scope, request.ticket, result);
                self.store_event(StoreEvent::Input(node, boot, input));
            }
            None => {
                let answer = self.stored_messages().execute(instance, sent, request.scope, &request.operation);
                let uses_main_store = self.lease_of(instance).is_some();
                if uses_main_store {
                    self.lead_recorder().note_served(instance, sent, request.scope, &request.operation);
                }
                self.trace.numbered(self.now, node, "store commit", request.ticket, &());
                let message = Message { node, boot, instance, sent, request, result: Some(Ok(answer)) };
                self.store_transport().dispatch(message);
            }
        }
    }
}
