//! One process of a node: its state machine, clock and children, and the inputs that queue up while it is paused.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use haulout::proto::{
    ChildEvent, Command, ConnId, Identity, InstanceId, Node, RequestId, RunId, StartChild, Time, Wakeup,
};
use haulout::{Kind, Outcome, Shutdown, StopReason};

use super::Clock;
use super::store::StoreInput;
use super::workload::rpc::{Due, RpcState};
use crate::NodeIdx;
use crate::base::trace::At;
use crate::checker::journal::{Ending, Journal, Run};
use crate::children::{self, Children, SimulatedRun};
use crate::streams::Heard;

/// An input of a node.
pub(super) enum Input {
    Timer,
    Datagram {
        from: SocketAddr,
        bytes: Vec<u8>,
    },
    Stream(ConnId, Heard),
    /// The next step of a run may be due.
    Child(RunId),
    /// The delayed report of a step that a run has already taken.
    Report(RunId, ChildEvent),
    Seeds,
    /// A step in calls to children.
    Call(Due),
    /// A call from an `init` begins or, if `true`, times out.
    InitCall(usize, bool),
    Store(Box<StoreInput>),
    Command(RequestId, Box<Command>),
    Cancel(RequestId),
}

/// The overhead that Linux charges for a small datagram in a socket buffer.
const DATAGRAM_OVERHEAD: usize = 768;

pub(super) struct Process {
    pub(super) node: Node,
    pub(super) instance: InstanceId,
    /// Its identity when last checked.
    identity: Identity,
    pub(super) boot: u32,
    pub(super) clock: Clock,
    runs: BTreeMap<RunId, (usize, SimulatedRun)>,
    /// Prepared runs that wait for their start permission.
    early: BTreeMap<RunId, (Kind, SimulatedRun)>,
    /// The state that ended runs have handed over, until the node learns of their end.
    left: BTreeMap<RunId, Vec<u8>>,
    inbox: VecDeque<Input>,
    inbox_bytes: usize,
    /// The number of queued connections that the kernel has accepted for it.
    inbox_streams: usize,
    /// Whether the name service has given it all seeds in one list.
    pub(super) knows_seeds: bool,
    /// The earliest scheduled timer.
    pub(super) timer: Option<Time>,
    /// The number of inputs that are delayed because it is or was slow.
    pub(super) late: u32,
    /// When the last of them is due.
    pub(super) late_until: Time,
    /// Whether a timer is among them.
    pub(super) timer_is_late: bool,
    millisecond: u64,
    inputs: u32,
    /// Its state for calls to children, if children reply.
    pub(super) rpc_state: Option<Box<RpcState>>,
}

impl Process {
    pub(super) fn new(
        node: Node,
        instance: InstanceId,
        boot: u32,
        clock: Clock,
        rpc_state: Option<Box<RpcState>>,
    ) -> Self {
        Process {
            identity: node.identity(),
            node,
            instance,
            boot,
            clock,
            runs: BTreeMap::new(),
            early: BTreeMap::new(),
            left: BTreeMap::new(),
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            inbox_streams: 0,
            knows_seeds: false,
            timer: None,
            late: 0,
            late_until: Time::ZERO,
            timer_is_late: false,
            millisecond: 0,
            inputs: 0,
            rpc_state,
        }
    }

    /// Returns its instance if it has renewed its identity since the last call.
    pub(super) fn take_renewal(&mut self) -> Option<InstanceId> {
        let identity = self.node.identity();
        let previous = std::mem::replace(&mut self.identity, identity);
        (previous != identity).then_some(self.instance)
    }

    /// Returns its local time.
    pub(super) fn local(&self, now: Time) -> Time {
        self.clock.local(now)
    }

    /// Returns its next deadline, in simulation time.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.node.poll_timeout().map(|(deadline, _)| self.clock.when(deadline))
    }

    /// Queues an input until the process is resumed. Datagrams that do not fit into the socket buffer are lost.
    pub(super) fn keep(&mut self, input: Input, buffer_bytes: usize) {
        if let Input::Datagram { bytes, .. } = &input {
            let cost = bytes.len() + DATAGRAM_OVERHEAD;
            if self.inbox_bytes + cost > buffer_bytes {
                return;
            }
            self.inbox_bytes += cost;
        }
        if matches!(input, Input::Stream(_, Heard::Accepted(_))) {
            self.inbox_streams += 1;
        }
        self.inbox.push_back(input);
    }

    /// Returns the number of connections that wait to be accepted.
    pub(super) fn unaccepted(&self) -> usize {
        self.inbox_streams
    }

    pub(super) fn take_inbox(&mut self) -> VecDeque<Input> {
        self.inbox_bytes = 0;
        self.inbox_streams = 0;
        std::mem::take(&mut self.inbox)
    }

    /// Panics if the node is in a livelock.
    pub(super) fn guard(&mut self, now: Time, at: NodeIdx, name: &str, inputs_max: u32) {
        let millisecond = now.as_nanos() / 1_000_000;
        if self.millisecond != millisecond {
            self.millisecond = millisecond;
            self.inputs = 0;
        }
        self.inputs += 1;
        let wakeup: Option<Wakeup> = self.node.poll_timeout().map(|(_, wakeup)| wakeup);
        assert!(
            self.inputs <= inputs_max,
            "livelock: {at} ({name}) took more than {inputs_max} inputs in the millisecond at {}; its next wakeup is \
             {wakeup:?}",
            At(now)
        );
    }

    pub(super) fn begin_child(
        &mut self,
        now: Time,
        at: NodeIdx,
        start: StartChild,
        simulated: SimulatedRun,
        journal: &mut Journal,
    ) {
        let version = self.node.own_run(start.scope, &start.id).map(|own| own.version);
        let entry = journal.begin(Run {
            node: at,
            instance: self.instance,
            scope: start.scope,
            id: start.id,
            epoch: start.epoch,
            spec: start.spec,
            reason: start.reason,
            began: now,
            started: None,
            signalled: None,
            shutdown: None,
            ended: None,
            ending: None,
        });
        journal.note_state_status(entry, start.state_status);
        journal.note_version(entry, version);

        if let Some(inherited) = &start.inherited {
            let from = inherited.first_chunk().map_or(usize::MAX, |from| u64::from_le_bytes(*from) as usize);
            assert!(*inherited == children::state(from, inherited.len()), "{at} gave a run a damaged state");
            journal.inherit(entry, from);
        }

        let earlier = self.runs.insert(start.run, (entry, simulated));
        assert!(earlier.is_none(), "{at} used {:?} twice", start.run);
    }

    pub(super) fn prepare_child(&mut self, run: RunId, kind: Kind, simulated: SimulatedRun) {
        self.early.insert(run, (kind, simulated));
    }

    /// Resumes a prepared run.
    pub(super) fn permit_child(&mut self, now: Time, at: NodeIdx, start: StartChild, journal: &mut Journal) {
        if let Some((_, mut simulated)) = self.early.remove(&start.run) {
            simulated.permit(now);
            self.begin_child(now, at, start, simulated, journal);
        }
    }

    /// Stops a run and returns when it will end.
    pub(super) fn stop_child(
        &mut self,
        now: Time,
        run: RunId,
        shutdown: Shutdown,
        reason: &StopReason,
        journal: &mut Journal,
    ) -> Option<Time> {
        self.early.remove(&run);
        let (entry, simulated) = self.runs.get_mut(&run)?;
        journal.signalled(*entry, now, shutdown);
        if matches!(reason, StopReason::Leaving { .. }) {
            journal.give_away(*entry, now);
        }
        simulated.stop(now, shutdown);
        simulated.due()
    }

    /// Changes how a run stops, and returns when its next step is due.
    pub(super) fn change_stop(
        &mut self,
        now: Time,
        run: RunId,
        change: impl FnOnce(&mut SimulatedRun, Time),
    ) -> Option<Time> {
        let simulated = self.run_mut(run)?;
        change(simulated, now);
        simulated.due()
    }

    /// Takes the next step of a run if it is due. A stop may have rescheduled it.
    pub(super) fn child_step(
        &mut self,
        now: Time,
        run: RunId,
        journal: &mut Journal,
        children: &Children,
    ) -> Option<ChildEvent> {
        if let Some((kind, early)) = self.early.get_mut(&run) {
            let event = early.prepare(now);
            if event.as_ref().is_some_and(|event| !matches!(event, ChildEvent::Prepared)) {
                journal.note_unprepared(self.instance, kind.clone());
            }
            return event;
        }

        let (entry, simulated) = self.runs.get_mut(&run)?;
        let entry = *entry;
        let event = simulated.step(now)?;
        let Run { scope, id, .. } = &journal.runs()[entry];
        journal.note_version(entry, self.node.own_run(*scope, id).map(|own| own.version));
        let ending = match &event {
            ChildEvent::Started => {
                journal.started(entry, now);
                return Some(event);
            }
            ChildEvent::Exited(outcome) => {
                let was_up = journal.runs()[entry].started.is_some() && *outcome != Outcome::Aborted;
                if was_up && let Some(state) = children.state_of(entry, &journal.runs()[entry].spec) {
                    journal.leave(entry);
                    self.left.insert(run, state);
                }
                Ending::Exited(outcome.clone())
            }
            _ => Ending::Declined,
        };

        journal.end(entry, now, ending);
        self.runs.remove(&run);
        Some(event)
    }

    /// Takes the state that a run handed over, when the node learns of its end.
    pub(super) fn take_left(&mut self, run: RunId) -> Option<Vec<u8>> {
        self.left.remove(&run)
    }

    /// Returns a run, including one that is only prepared.
    pub(super) fn run_mut(&mut self, run: RunId) -> Option<&mut SimulatedRun> {
        if let Some((_, simulated)) = self.runs.get_mut(&run) {
            return Some(simulated);
        }
        self.early.get_mut(&run).map(|(_, simulated)| simulated)
    }

    /// Returns the first run that has not ended, and whose index in the journal passes the test.
    pub(super) fn find_run(&self, is_wanted: impl Fn(usize) -> bool) -> Option<RunId> {
        self.runs.iter().find(|(_, (entry, _))| is_wanted(*entry)).map(|(run, _)| *run)
    }

    /// Returns the index of a run in the journal.
    pub(super) fn entry_of(&self, run: RunId) -> Option<usize> {
        self.runs.get(&run).map(|(entry, _)| *entry)
    }

    /// Returns the run with this index in the journal.
    pub(super) fn run_of(&self, entry: usize) -> Option<RunId> {
        self.runs.iter().find(|(_, (other, _))| *other == entry).map(|(run, _)| *run)
    }

    /// Returns when the next step of a run is due.
    pub(super) fn child_due(&self, run: RunId) -> Option<Time> {
        self.runs.get(&run).and_then(|(_, simulated)| simulated.due())
    }

    /// Returns the runs, each with its index in the journal.
    pub(super) fn entries(&self) -> impl Iterator<Item = (RunId, usize)> {
        self.runs.iter().map(|(run, (entry, _))| (*run, *entry))
    }

    /// Ends a run that has nothing to finish, without telling the node.
    pub(super) fn release_child(&mut self, now: Time, run: RunId, journal: &mut Journal) {
        let Some((entry, _)) = self.runs.remove(&run) else { return };
        let shutdown = journal.runs()[entry].spec.shutdown;
        journal.signalled(entry, now, shutdown);
        journal.end(entry, now, Ending::Exited(Outcome::Stopped));
    }

    /// Ends the process and all its runs.
    pub(super) fn end(self, now: Time, journal: &mut Journal) {
        for (entry, _) in self.runs.into_values() {
            journal.end(entry, now, Ending::Killed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::{Cluster, Options};

    /// Goal: a process that is paused for long queues no more connections than its listen backlog allows. Method: a seed is paused
    /// while the other node dials it for ten minutes. Then it resumes, and both are members again.
    #[test]
    fn a_paused_process_queues_no_more_connections_than_its_backlog() {
        let mut cluster = Cluster::new(Options { listen_backlog: 3, ..Options::seeded(1) });
        let [a, _] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.converge(Duration::from_secs(30));
        cluster.pause(a);
        cluster.run_for(Duration::from_mins(10));
        let unaccepted = cluster.slots[a.0].process.as_ref().map(super::Process::unaccepted);
        assert_eq!(unaccepted, Some(3));
        cluster.resume(a);
        cluster.converge(Duration::from_mins(1));
    }
}
