//! Overloaded processes, whose inputs all arrive late.

use std::time::Duration;

use crate::NodeIdx;
use crate::base::random::Range;
use crate::checker::history::FaultKind;
use crate::cluster::{Cluster, Input, NodeState, Scheduled};

impl Cluster {
    /// Makes a node slow, or fast again with `None`. All its inputs, from the network, users, timers and children, are delayed by
    /// `range` and keep their order. The setting persists across restarts.
    pub fn slow(&mut self, node: NodeIdx, range: Option<Range>) {
        self.slots[node.0].slow = range;
        self.trace.show(self.now, node, "slow", &range);
        // The fault lasts until the last input that it has delayed.
        let caught_up =
            self.slots[node.0].process.as_ref().map_or(self.now, |process| process.late_until.max(self.now));
        self.history.end_faults(caught_up, |kind| kind == FaultKind::Slow(node));
        if range.is_some() || self.processor.slows(node) {
            self.history.begin_fault(FaultKind::Slow(node), self.now);
        }
    }

    /// Whether a new input must wait, because the node is slow or earlier inputs still wait.
    pub(in crate::cluster) fn is_behind(&self, node: NodeIdx) -> bool {
        let slot = &self.slots[node.0];
        slot.slow.is_some() || slot.process.as_ref().is_some_and(|process| process.late > 0)
    }

    /// Delays an input of a live process.
    pub(in crate::cluster) fn feed_late(&mut self, at: NodeIdx, boot: u32, input: Input) {
        let Some(input) = self.as_heard(at, boot, input) else { return };
        let now = self.now;
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut() else { return };
        let delay = slot.slow.map_or(Duration::ZERO, |range| slot.slowness.duration(range));
        let due = process.late_until.max(now + delay);
        process.late_until = due;
        process.late += 1;
        process.timer_is_late |= matches!(input, Input::Timer);
        self.queue.push(due, Scheduled::Late(at, boot, Box::new(input)));
    }

    /// Advances a child at once, and returns the report for its node. Only that report is delayed.
    pub(in crate::cluster) fn as_heard(&mut self, at: NodeIdx, boot: u32, input: Input) -> Option<Input> {
        match input {
            Input::Child(run) => self.child_steps(at, boot, run).map(|event| Input::Report(run, event)),
            other => Some(other),
        }
    }

    /// Delivers a delayed input.
    pub(in crate::cluster) fn late_input(&mut self, at: NodeIdx, boot: u32, input: Input) {
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut().filter(|process| process.boot == boot) else { return };
        process.late -= 1;
        if matches!(input, Input::Timer) {
            process.timer_is_late = false;
        }
        if slot.state == NodeState::Paused {
            process.keep(input, self.options.socket_buffer_bytes);
        } else {
            self.take(at, boot, input);
        }
    }
}
