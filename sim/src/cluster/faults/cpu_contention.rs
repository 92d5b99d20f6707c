//! CPU contention: some nodes share one processor. Each input costs processor time, and the other inputs wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use haulout::proto::Time;
use haulout::proto::packet::Codec;
use haulout::proto::wire::Message;

use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::cluster::{Cluster, Input, NodeState, Scheduled};
use crate::streams::Heard;

/// The demand of nodes is measured over this many seconds.
const MEASURED: u64 = 10;
/// The cost of an input after contention has ended, while the backlog is worked off.
const ENOUGH: Duration = Duration::from_micros(20);
/// Every this many bytes add the cost of one more small input.
const BYTES_PER_COST: usize = 400;

/// An input that waits for the processor.
struct Waiting {
    node: NodeIdx,
    boot: u32,
    input: Input,
}

/// The processor that some nodes share.
#[derive(Default)]
pub(in crate::cluster) struct Processor {
    sharers: BTreeSet<NodeIdx>,
    /// The cost of an input. `None` while there is no contention and no backlog.
    cost: Option<Duration>,
    /// When the input that has the processor is done.
    next_turn: Time,
    waiting: VecDeque<Waiting>,
    /// The number of waiting inputs of each node.
    owed: BTreeMap<NodeIdx, usize>,
    /// The second and node of each recent input.
    taken: VecDeque<(u64, NodeIdx)>,
}

impl Processor {
    /// Counts an input of a node.
    pub(in crate::cluster) fn count(&mut self, now: Time, node: NodeIdx) {
        let second = second(now);
        self.taken.push_back((second, node));
        while self.taken.pop_front_if(|(taken, _)| *taken + MEASURED < second).is_some() {}
    }

    /// Whether a node gets less processor time than it needs.
    pub(in crate::cluster) fn slows(&self, node: NodeIdx) -> bool {
        self.is_shared_by(node) && self.cost != Some(ENOUGH)
    }

    /// Whether inputs of a node wait for the processor.
    pub(in crate::cluster) fn owes(&self, node: NodeIdx) -> bool {
        self.owed.contains_key(&node)
    }

    fn push(&mut self, node: NodeIdx, boot: u32, input: Input) {
        *self.owed.entry(node).or_default() += 1;
        self.waiting.push_back(Waiting { node, boot, input });
    }

    fn pop(&mut self) -> Option<Waiting> {
        let next = self.waiting.pop_front()?;
        if let Some(owed) = self.owed.get_mut(&next.node) {
            *owed -= 1;
            if *owed == 0 {
                self.owed.remove(&next.node);
            }
        }
        Some(next)
    }

    pub(in crate::cluster) fn is_shared_by(&self, node: NodeIdx) -> bool {
        self.cost.is_some() && self.sharers.contains(&node)
    }
}

/// Returns the cost of an input, as a multiple of that of a small one.
fn weight(codec: &Codec, input: &Input) -> u32 {
    let bytes = match input {
        Input::Datagram { bytes, .. } | Input::Stream(_, Heard::Frame(bytes)) => bytes.len() + saved(codec, bytes),
        _ => 0,
    };
    1 + u32::try_from(bytes / BYTES_PER_COST).unwrap_or(u32::MAX)
}

/// Returns how many bytes the deltas in a packet saved. Deltas save bytes, but little processing.
fn saved(codec: &Codec, packet: &[u8]) -> usize {
    let mut opened = Vec::new();
    let mut whole = 0usize;
    let mut saved = 0;
    let mut rest = codec.peek(packet, &mut opened).map_or(&[][..], |packet| packet.messages);
    while let Ok((message, after)) = postcard::take_from_bytes(rest) {
        let bytes = rest.len() - after.len();
        rest = after;
        match message {
            Message::Delta(_) => saved += whole.saturating_sub(bytes),
            _ => whole = bytes,
        }
    }
    saved
}

fn second(at: Time) -> u64 {
    at.since(Time::ZERO).as_secs()
}

impl Cluster {
    /// Makes these nodes share a processor that gives them `part` of what they needed in the last ten seconds. A second call replaces
    /// the first. A `part` of zero, or no nodes, ends the contention.
    pub fn share_processor(&mut self, sharers: &[NodeIdx], part: f64) {
        let shared = std::mem::take(&mut self.processor.sharers);
        let is_over = |node: NodeIdx| shared.contains(&node) && self.slots[node.0].slow.is_none();
        self.history.end_faults(self.now, |kind| matches!(kind, FaultKind::Slow(node) if is_over(node)));

        let this = second(self.now);
        let taken = &self.processor.taken;
        let needed = taken.iter().filter(|(second, node)| *second < this && sharers.contains(node)).count();
        let is_idle = self.processor.cost.is_none();
        self.trace.show(self.now, NodeIdx(0), "processor", &(sharers, part, needed));
        if needed == 0 || part <= 0.0 {
            if !is_idle {
                self.processor.cost = Some(ENOUGH);
            }
            self.processor.sharers = shared;
            // An input that began under contention may have cost minutes, and now finishes at full speed.
            if !is_idle && self.processor.next_turn > self.now + ENOUGH {
                self.schedule_turn(ENOUGH);
            }
            return;
        }

        for &node in sharers {
            self.history.begin_fault(FaultKind::Slow(node), self.now);
        }
        self.processor.sharers = sharers.iter().copied().collect();
        let cost = Duration::from_secs(MEASURED).div_f64(needed as f64 * part);
        self.processor.cost = Some(cost);
        if is_idle {
            self.schedule_turn(cost);
        }
    }

    fn schedule_turn(&mut self, after: Duration) {
        self.processor.next_turn = self.now + after;
        self.queue.push(self.now + after, Scheduled::Turn);
    }

    /// Queues an input for the processor.
    pub(in crate::cluster) fn feed_in_turn(&mut self, at: NodeIdx, boot: u32, input: Input) {
        let Some(input) = self.as_heard(at, boot, input) else { return };
        if let Some(process) = self.slots[at.0].process.as_mut() {
            process.timer_is_late |= matches!(input, Input::Timer);
        }
        self.processor.push(at, boot, input);
    }

    /// Processes the next waiting input.
    pub(in crate::cluster) fn processor_turns(&mut self) {
        if self.now != self.processor.next_turn {
            return;
        }
        let next = self.processor.pop();
        if next.is_none() && self.processor.cost == Some(ENOUGH) {
            self.processor.cost = None;
        }
        if let Some(cost) = self.processor.cost {
            let weight = next.as_ref().map_or(1, |next| weight(&self.observer, &next.input));
            self.schedule_turn(cost * weight);
        }

        let Some(Waiting { node: at, boot, input }) = next else { return };
        let slot = &mut self.slots[at.0];
        let Some(process) = slot.process.as_mut().filter(|process| process.boot == boot) else { return };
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

#[cfg(test)]
mod tests {
    use haulout::ChildSpec;

    use super::*;
    use crate::Options;
    use crate::base::random::Range;

    /// Goal: nothing overtakes inputs that wait for the processor. Method: while commands wait, their node becomes slow in another way,
    /// and the processor goes to other nodes.
    #[test]
    fn inputs_keep_their_order() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let node = cluster.add_node("a");
        let other = cluster.add_node("b");
        cluster.run_for(Duration::from_secs(5));
        cluster.share_processor(&[node], 0.01);
        let spec = ChildSpec::raw("x", "kind", "").expect("a spec");
        let started = cluster.start(node, spec.clone());
        cluster.share_processor(&[other], 0.01);
        cluster.slow(node, Some(Range::millis(0, 0)));
        let again = cluster.start(node, spec);
        cluster.run_for(Duration::from_mins(1));
        let answers = [started, again].map(|call| format!("{:?}", cluster.wait(call)));
        assert_eq!(answers, ["Started(Ok(true))", "Started(Ok(false))"]);
    }

    /// Goal: contention has no effect after its end. Method: it ends during an input that costs many minutes.
    #[test]
    fn a_node_is_fast_again_when_contention_ends() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let node = cluster.add_node("a");
        cluster.run_for(Duration::from_secs(5));
        cluster.share_processor(&[node], 0.000_01);
        let _ = cluster.start(node, ChildSpec::raw("x", "kind", "").expect("a spec"));
        assert!(cluster.processor.owes(node));
        cluster.share_processor(&[node], 0.0);
        cluster.run_for(Duration::from_millis(10));
        assert!(!cluster.processor.owes(node));
    }

    /// Goal: a node counts as slow as long as anything slows it. Method: it is slow for two reasons at once.
    #[test]
    fn a_node_is_slow_until_the_last_reason_is_gone() {
        let mut cluster = Cluster::new(Options::seeded(1));
        let node = cluster.add_node("a");
        cluster.run_for(Duration::from_secs(5));
        let is_slow = |cluster: &Cluster| {
            let mut faults = cluster.history().faults.iter();
            faults.any(|fault| fault.kind == FaultKind::Slow(node) && fault.to.is_none())
        };
        let late = Some(Range::millis(1, 2));
        cluster.share_processor(&[node], 0.5);
        cluster.slow(node, late);
        cluster.slow(node, None);
        assert!(is_slow(&cluster));
        cluster.slow(node, late);
        cluster.share_processor(&[node], 0.0);
        assert!(is_slow(&cluster));
        cluster.slow(node, None);
        assert!(!is_slow(&cluster));
    }
}
