//! Wake calls: the calls with which a node wakes a child for its durable messages.

use std::time::Duration;

use haulout::CallError;
use haulout::proto::rpc::{Request, Target};

use super::Due;
use crate::NodeIdx;
use crate::checker::message_log::WakeCall;
use crate::cluster::{Cluster, Scheduled};

/// The number of the first wake call. The calls of users count from 0.
pub(super) const FIRST_WAKE_CALL: usize = usize::MAX / 2;

impl Cluster {
    /// Records a wake call and schedules its call, for which the runtime spawns a task.
    pub(super) fn wake_call(&mut self, at: NodeIdx, to: Target, request: Request, within: Duration) {
        let Some(process) = &mut self.slots[at.0].process else { return };
        let Some(state) = &mut process.rpc_state else { return };
        let number = FIRST_WAKE_CALL + self.messages.wake_calls.len();
        self.trace.show(self.now, at, "knock", to.id());
        let kind = request.options.start.as_ref().map(|spec| spec.kind.clone());
        let id = to.id().clone();
        let others =
            state.wake_calls.keys().filter(|other| self.messages.wake_calls[**other - FIRST_WAKE_CALL].kind == kind);
        let open = others.count() + 1;

        state.wake_calls.insert(number, to);
        self.messages.wake_calls.push(WakeCall { at: self.now, node: at, to: id, kind, open, has_failed: false });
        self.queue.push(self.now, Scheduled::Call(at, process.boot, Due::WakeCall(number, Box::new(request), within)));
    }

    pub(super) fn send_wake_call(&mut self, at: NodeIdx, boot: u32, number: usize, request: Request, within: Duration) {
        self.queue.push(self.now + (within - within / 10), Scheduled::Call(at, boot, Due::Withdraw(number)));
        self.queue.push(self.now + within, Scheduled::Call(at, boot, Due::GiveUp(number)));
        self.with_calls(at, |state, local, check_mark| {
            let to = &state.wake_calls[&number];
            state.calls.hold(to);
            let call = state.calls.call(local, local + within, to, request, number, check_mark);
            state.numbers.insert(number, call);
        });
    }

    pub(super) fn end_wake_call(&mut self, at: NodeIdx, number: usize, result: Result<(), CallError>) {
        let mut to = None;
        self.with_calls(at, |state, _, _| {
            state.numbers.remove(&number);
            to = state.wake_calls.remove(&number);
            if let Some(to) = &to {
                state.calls.release(to);
            }
        });
        let to = to.expect("a wake call ends once");
        self.messages.wake_calls[number - FIRST_WAKE_CALL].has_failed = result.is_err();
        self.trace.show(self.now, at, "knocked", &(to.id(), &result));
        self.with_node(at, |node, local| node.handle_wake_call_result(local, to.scope(), to.id().clone(), result));
    }
}
