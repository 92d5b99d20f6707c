//! Children whose `init` calls another child.
//!
//! A child with the word `needs:ID` in its arguments asks its node where `ID` runs, as a call does. Its `init` continues once that
//! child is running or is known not to run, and fails if the call times out.

use std::time::Duration;

use haulout::proto::{ChildEvent, Command, InstanceId, Reply, RequestId, RunId, ScopeId, StartChild, Time};
use haulout::{ChildId, Spec};

use crate::NodeIdx;
use crate::children::{SimulatedRun, permit_wait, word};
use crate::cluster::{Cluster, Scheduled};

/// The first request id of these calls.
const INIT_CALLS: u64 = 1 << 59;
/// The default timeout of a call.
const WITHIN: Duration = Duration::from_secs(5);

/// A call that an `init` has made.
#[derive(Clone, Debug)]
pub(crate) struct InitCall {
    pub(crate) node: NodeIdx,
    pub(crate) instance: InstanceId,
    pub(crate) scope: ScopeId,
    pub(crate) to: ChildId,
    pub(crate) from: Time,
    pub(crate) ended: Option<Time>,
    boot: u32,
    run: RunId,
}

/// Returns the child that the `init` of a child calls.
fn needed_by(spec: &Spec) -> Option<ChildId> {
    ChildId::new(word(spec, "needs:")?).ok()
}

impl Cluster {
    /// Returns every call that an `init` has made.
    pub(crate) fn init_calls(&self) -> &[InitCall] {
        &self.init_calls
    }

    /// Plans and schedules a run that begins now.
    pub(in crate::cluster) fn begin_run(&mut self, node: NodeIdx, boot: u32, start: &StartChild) -> SimulatedRun {
        let mut simulated = self.children.begin(node, start, self.now, self.slots[node.0].options.config.start_timeout);
        if permit_wait(start).is_some() {
            self.queue.push(self.now, Scheduled::Report(node, boot, start.run, ChildEvent::AwaitsPermit(true)));
        }
        if self.children.stalls(node, &start.spec) {
            self.schedule_failing_attempts(node, boot, start);
        }
        self.call_in_init(node, boot, start, &mut simulated);
        self.queue.push(simulated.due().unwrap_or(self.now), Scheduled::Child(node, boot, start.run));
        simulated
    }

    /// Blocks a run if its `init` calls a child.
    fn call_in_init(&mut self, node: NodeIdx, boot: u32, start: &StartChild, simulated: &mut SimulatedRun) {
        let (Some(to), Some(instance)) = (needed_by(&start.spec), self.instance(node)) else { return };
        if !simulated.block(self.now, WITHIN) {
            return;
        }
        let scope = start.scope;
        let run = start.run;
        let number = self.init_calls.len();
        self.init_calls.push(InitCall { node, instance, scope, to, from: self.now, ended: None, boot, run });
        self.queue.push(self.now, Scheduled::InitCall(node, boot, number, false));
        self.queue.push(self.now + WITHIN, Scheduled::InitCall(node, boot, number, true));
    }

    /// Begins a call, or times it out.
    pub(in crate::cluster) fn init_call_step(&mut self, number: usize, is_late: bool) {
        let call = self.init_calls[number].clone();
        let request = RequestId(INIT_CALLS + number as u64);
        if is_late {
            self.init_calls[number].ended.get_or_insert(self.now);
        }
        self.with_node(call.node, |node, local| match is_late {
            true => node.cancel(request),
            false => {
                node.note_dependency(local, call.run, call.scope, &call.to);
                node.command(local, request, Command::Seek { scope: call.scope, id: call.to, not: None });
            }
        });
    }

    /// Handles the reply to a call from an `init`. Returns `false` if the request is not such a call.
    pub(in crate::cluster) fn answered_init(&mut self, request: RequestId, reply: &Reply) -> bool {
        let number = request.0.checked_sub(INIT_CALLS).and_then(|number| usize::try_from(number).ok());
        let Some(call) = number.and_then(|number| self.init_calls.get_mut(number)) else { return false };
        self.trace.show(self.now, call.node, "init called", &(&call.to, reply));
        call.ended.get_or_insert(self.now);
        let simulated = self.slots[call.node.0].process.as_mut().and_then(|process| process.run_mut(call.run));
        if let Some(simulated) = simulated
            && let Some(due) = simulated.unblock(self.now)
        {
            self.queue.push(due, Scheduled::Child(call.node, call.boot, call.run));
        }
        true
    }
}
