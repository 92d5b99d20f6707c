//! Knocks: the calls with which a node wakes a child for its durable messages.

use std::sync::Arc;
use std::time::Duration;

use haulout::proto::InstanceId;
use haulout::proto::crdt::{Capabilities, Capability};
use haulout::proto::rpc::{Request, Target};
use haulout::{CallError, Spec};

use super::Due;
use crate::NodeIdx;
use crate::checker::message_log::Knock;
use crate::cluster::{Cluster, Scheduled};

/// The number of the first knock. The calls of users count from 0.
pub(super) const FIRST_KNOCK: usize = usize::MAX / 2;

impl Cluster {
    /// Records a knock and schedules its call, for which the runtime spawns a task.
    pub(super) fn knock(&mut self, at: NodeIdx, to: Target, start: Option<Arc<Spec>>, within: Duration) {
        let Some(process) = &mut self.slots[at.0].process else { return };
        let Some(state) = &mut process.rpc_state else { return };
        let number = FIRST_KNOCK + self.messages.knocks.len();
        self.trace.show(self.now, at, "knock", to.id());
        let (kind, id) = (start.as_ref().map(|spec| spec.kind.clone()), to.id().clone());
        let others = state.knocks.keys().filter(|other| self.messages.knocks[**other - FIRST_KNOCK].kind == kind);
        let open = others.count() + 1;
        state.knocks.insert(number, to);
        self.messages.knocks.push(Knock { at: self.now, node: at, to: id, kind, open, has_failed: false });
        self.queue.push(self.now, Scheduled::Call(at, process.boot, Due::Knock(number, start, within)));
    }

    pub(super) fn send_knock(&mut self, (at, boot): (NodeIdx, u32), number: usize, request: Request, within: Duration) {
        self.queue.push(self.now + (within - within / 10), Scheduled::Call(at, boot, Due::Withdraw(number)));
        self.queue.push(self.now + within, Scheduled::Call(at, boot, Due::GiveUp(number)));
        self.with_calls(at, |state, local, check_mark| {
            let to = &state.knocks[&number];
            state.calls.hold(to);
            state.numbers.insert(number, state.calls.call((local, local + within), to, request, number, check_mark));
        });
    }

    pub(super) fn end_knock(&mut self, at: NodeIdx, number: usize, result: Result<(), CallError>) {
        let mut to = None;
        self.with_calls(at, |state, _, _| {
            state.numbers.remove(&number);
            to = state.knocks.remove(&number).inspect(|to| state.calls.release(to));
        });
        let to = to.expect("a knock ends once");
        self.messages.knocks[number - FIRST_KNOCK].has_failed = result.is_err();
        self.trace.show(self.now, at, "knocked", &(to.id(), &result));
        self.with_node(at, |node, local| node.handle_knocked(local, to.scope(), to.id().clone(), result));
    }

    /// Returns what a peer would have announced in its handshake, given its release.
    pub(super) fn capabilities_of(&self, peer: InstanceId, announced: Capabilities) -> Capabilities {
        if self.accounts.older.contains(&peer) { announced.without(Capability::Knocks) } else { announced }
    }

    pub(super) fn note_knock_received(&mut self, at: NodeIdx) {
        let is_known = self.instance(at).is_some_and(|instance| !self.accounts.older.contains(&instance));
        self.messages.knocks_received.push((self.now, at, is_known));
    }
}
