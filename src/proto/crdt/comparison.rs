//! How two nodes learn which dots the other has seen, at a cost proportional to the difference.
//!
//! Each takes a snapshot, and they descend their tries of writers in alternating steps. Where the sums of a trie node differ, the next step
//! sends the sums below it. If the node has only a few writers, the step lists their ranges instead, and the peer replies with corrections.
//! Equal parts are never sent.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::ranges::Ranges;
use super::seen::{Seen, position};
use super::trie::{self, ARITY, DEPTH_MAX, Sums};
use crate::base::ordered::OrdSet;
use crate::proto::InstanceId;

/// A trie node with at most this many writers is listed, because its sums would take as many bytes.
const LISTED_MAX: usize = 8;
/// The most writers in a trie node for which corrections are computed at once, so that a step fits into a frame.
const CORRECTED_MAX: usize = 64;
/// The most pending trie nodes. A comparison with a correct peer never has more.
const PENDING_MAX: usize = 1 << 20;
/// The most writers that a peer may have seen: one per start-up child at the limit of children, and as many dead instances.
const WRITERS_MAX: usize = 1 << 21;

/// A node of the trie of writers: its level and its index there.
type TrieNode = (u8, u32);

/// A list of writers, each with its seen ranges.
pub type Listing = Vec<(InstanceId, Ranges)>;

/// One side's step in the comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenStep {
    /// Nodes that differ, with the sender's sums below each.
    pub nodes: Vec<(u8, u32, Sums)>,
    /// Nodes that differ, with everything that the sender has seen there.
    pub told: Vec<(u8, u32, Listing)>,
    /// Writers for which the sender's ranges differ from what the receiver listed or assumed. Empty ranges mean that it has seen nothing.
    pub corrected: Listing,
    /// Whether the sender has more that did not fit into this step.
    pub more: bool,
}

/// A trie node that still needs a response.
#[derive(Clone, Copy, Debug)]
enum Pending {
    /// The node differs: send the sums below it, or list it.
    Differs(TrieNode),
    /// The peer has listed the node: send corrections.
    Corrected(TrieNode),
}

/// One side of a comparison.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// What this node had seen at the beginning.
    mine: Seen,
    /// What the peer had seen, as far as it has reported. Anything that it has not mentioned is equal to `mine`.
    theirs: Seen,
    pending: VecDeque<Pending>,
    /// The differing trie nodes for which this side awaits a response.
    asked: OrdSet<TrieNode>,
    /// Whether the peer has more to send.
    peer_has_more: bool,
    /// Writers that count as unknown to the peer, whatever it reports.
    forgotten: OrdSet<InstanceId>,
}

impl Comparison {
    /// Begins a comparison. Returns the initiating side and its first sums.
    pub fn begin(mine: Seen) -> (Self, Sums) {
        let sums = mine.sums_below(0, 0);
        let mut begun = Comparison::of(mine);
        begun.asked.insert((0, 0));
        (begun, sums)
    }

    /// Answers the first sums. Returns the responding side and its first step.
    pub fn answer(mine: Seen, theirs: Sums, room: usize) -> (Self, SeenStep) {
        let mut answering = Comparison::of(mine);
        answering.compare((0, 0), &theirs);
        let step = answering.next_step(room);
        (answering, step)
    }

    fn of(mine: Seen) -> Self {
        Comparison { theirs: mine.clone(), mine, ..Comparison::default() }
    }

    /// Applies the peer's step and returns the next one, of about `room` bytes, or more if a single item is larger. Returns `None` if the
    /// peer's step is invalid.
    pub fn take(&mut self, step: SeenStep, room: usize) -> Option<SeenStep> {
        self.asked.clear();
        self.peer_has_more = step.more;

        for (level, index, sums) in &step.nodes {
            if usize::from(*level) >= DEPTH_MAX || !trie::is_node(*level, *index) {
                return None;
            }
            self.compare((*level, *index), sums);
        }

        for (level, index, listed) in step.told {
            let is_below = |writer| trie::index_at(level.into(), position(writer)) == index as usize;
            if !trie::is_node(level, index) || !listed.iter().all(|(writer, _)| is_below(*writer)) {
                return None;
            }
            self.clear((level, index));
            for (writer, ranges) in listed {
                self.theirs.set(writer, ranges);
            }
            self.pending.push_back(Pending::Corrected((level, index)));
        }

        for (writer, ranges) in step.corrected {
            self.theirs.set(writer, ranges);
        }
        if self.pending.len() > PENDING_MAX || self.theirs.len() > WRITERS_MAX {
            return None;
        }

        let answer = self.next_step(room);
        if self.is_complete() {
            for writer in &self.forgotten {
                self.theirs.forget(*writer);
            }
        }
        Some(answer)
    }

    /// Whether the peer's seen dots are fully known.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.asked.is_empty() && !self.peer_has_more
    }

    /// Returns what the peer had seen. It is exact once the comparison is complete.
    pub fn theirs(&self) -> &Seen {
        &self.theirs
    }

    /// Whether it is still unknown what the peer had seen of a writer.
    pub fn is_unclear(&self, writer: InstanceId) -> bool {
        let index = |level: u8| trie::index_at(level.into(), position(writer)) as u32;
        self.peer_has_more
            || !self.pending.is_empty()
            || (0..=DEPTH_MAX as u8).any(|level| self.asked.contains(&(level, index(level))))
    }

    /// Treats a writer as unknown to the peer.
    pub fn forget(&mut self, writer: InstanceId) {
        self.theirs.forget(writer);
        self.forgotten.insert(writer);
    }

    /// Whether a writer has been forgotten since the beginning.
    pub fn has_forgotten(&self, writer: InstanceId) -> bool {
        self.forgotten.contains(&writer)
    }

    /// Queues the children of a trie node whose sums differ.
    fn compare(&mut self, (level, index): TrieNode, theirs: &Sums) {
        let mine = self.mine.sums_below(level, index);
        for (branch, (mine, theirs)) in mine.0.iter().zip(&theirs.0).enumerate() {
            let below = (level + 1, index * ARITY as u32 + branch as u32);
            if mine == theirs {
                continue;
            }
            if *theirs == 0 {
                self.clear(below);
                self.pending.push_back(Pending::Corrected(below));
            } else {
                self.pending.push_back(Pending::Differs(below));
            }
        }
    }

    /// Assumes that the peer has seen nothing below a trie node, except what it lists next.
    fn clear(&mut self, (level, index): TrieNode) {
        let writers: Vec<_> = self.theirs.within(level, index).into_iter().map(|(writer, _)| writer).collect();
        for writer in writers {
            self.theirs.forget(writer);
        }
    }

    fn next_step(&mut self, mut room: usize) -> SeenStep {
        let mut step = SeenStep::default();
        while room > 0
            && let Some(pending) = self.pending.pop_front()
        {
            let bytes = match pending {
                Pending::Differs(place) => self.push_differing(place, &mut step),
                Pending::Corrected(place) => self.push_corrections(place, &mut step),
            };
            room = room.saturating_sub(bytes);
        }
        step.more = !self.pending.is_empty();
        step
    }

    /// Adds a differing trie node to `step`. Returns the approximate number of bytes added.
    fn push_differing(&mut self, (level, index): TrieNode, step: &mut SeenStep) -> usize {
        self.asked.insert((level, index));
        if usize::from(level) < DEPTH_MAX && self.mine.count(level, index) > LISTED_MAX {
            let sums = self.mine.sums_below(level, index);
            step.nodes.push((level, index, sums));
            return 8 + 8 * sums.present();
        }

        let mine = self.mine.within(level, index);
        let listed: Listing = mine.into_iter().map(|(writer, ranges)| (writer, ranges.truncated())).collect();
        let bytes = 8 + listed.iter().map(weight).sum::<usize>();
        step.told.push((level, index, listed));
        bytes
    }

    fn push_corrections(&mut self, (level, index): TrieNode, step: &mut SeenStep) -> usize {
        let writers = self.mine.count(level, index) + self.theirs.count(level, index);
        if writers > CORRECTED_MAX && usize::from(level) < DEPTH_MAX {
            for branch in (0..ARITY as u32).rev() {
                let below = (level + 1, index * ARITY as u32 + branch);
                self.pending.push_front(Pending::Corrected(below));
            }
            return 0;
        }

        let first = step.corrected.len();
        for (writer, ranges) in self.mine.within(level, index) {
            if self.theirs.of(writer) != Some(ranges) {
                step.corrected.push((writer, ranges.truncated()));
            }
        }
        for (writer, _) in self.theirs.within(level, index) {
            if self.mine.of(writer).is_none() {
                step.corrected.push((writer, Ranges::default()));
            }
        }
        step.corrected[first..].iter().map(weight).sum()
    }
}

/// Returns the approximate encoded size of one writer.
fn weight((_, ranges): &(InstanceId, Ranges)) -> usize {
    10 + 5 * ranges.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::hash::fmix64 as mix;
    use crate::proto::testing::dot;

    /// Plenty for any step of these tests.
    const ROOM: usize = 1 << 16;

    fn seen(writers: u64, upto: u64) -> Seen {
        let mut seen = Seen::default();
        for writer in 0..writers {
            for n in 1..=upto {
                assert!(seen.insert(dot(writer, n)));
            }
        }
        seen
    }

    fn bytes(step: &SeenStep) -> usize {
        postcard::to_vec(step).unwrap().len()
    }

    /// Runs a comparison to the end. Returns both sides, the number of steps after the first sums, and the total bytes.
    fn compared(asking: &Seen, asked: &Seen, room: usize) -> (Comparison, Comparison, usize, usize) {
        let (mut asks, sums) = Comparison::begin(asking.clone());
        let (mut answers, mut step) = Comparison::answer(asked.clone(), sums, room);
        let mut steps = vec![step.clone()];
        let mut total = 3 + 8 * sums.present() + bytes(&step);
        while !(asks.is_complete() && answers.is_complete() && step == SeenStep::default()) {
            let side = if steps.len() % 2 == 1 { &mut asks } else { &mut answers };
            step = side.take(step, room).expect("honest");
            total += bytes(&step);
            steps.push(step.clone());
            assert!(steps.len() < 5_000, "no end");
        }
        let steps = steps.iter().filter(|step| **step != SeenStep::default()).count();
        (asks, answers, steps, total)
    }

    /// Goal: each side learns exactly what the other has seen, however small the steps are. Method: random sets of up to a few thousand
    /// shared and separate writers, with unlimited steps and with one item per step.
    #[test]
    fn each_side_learns_exactly_what_the_other_has_seen() {
        for round in 0..60u64 {
            let random = |salt: u64, below: u64| mix(round * 1_000_003 + salt) % below;
            let common = [0, 3, 40, 700, 3_000][random(1, 5) as usize];
            let mut sides = [seen(common, 2), seen(common, 2)];
            for (side, salt) in sides.iter_mut().zip([100, 200]) {
                for change in 0..random(salt, 60) {
                    let writer = random(salt * 1_000 + change, common + 20);
                    match random(salt * 7_000 + change, 4) {
                        0 => side.forget(InstanceId::new(writer)),
                        _ => {
                            side.insert(dot(writer, random(salt * 9_000 + change, 9) + 1));
                        }
                    }
                }
            }
            for room in [ROOM, 1] {
                let (asks, answers, ..) = compared(&sides[0], &sides[1], room);
                assert_eq!(asks.theirs().root(), sides[1].root(), "round {round}, room {room}");
                assert_eq!(answers.theirs().root(), sides[0].root(), "round {round}, room {room}");
            }
        }
    }

    /// Goal: the cost depends on the difference and not on the size of the sets. Method: count steps and bytes for sets of 65,536 writers
    /// that differ in none, one and a hundred.
    #[test]
    fn the_cost_depends_on_the_difference() {
        let many = seen(65_536, 1);
        assert!(compared(&many, &many, ROOM).3 < 140);
        let mut other = many.clone();
        other.insert(dot(17, 2));
        let (.., steps, total) = compared(&many, &other, ROOM);
        assert!(steps <= 5 && total < 700, "{steps} steps, {total} bytes");
        for writer in 0..99 {
            assert!(other.insert(dot(600 * writer, 3)));
        }
        let (.., steps, total) = compared(&many, &other, ROOM);
        assert!(steps <= 5 && total < 36_000, "{steps} steps, {total} bytes");
    }

    /// Goal: a writer is unclear only until the peer has listed it, and is clear at once where the sums are equal. Method: one writer of
    /// many differs, and the steps are applied one by one.
    #[test]
    fn only_differing_writers_are_unclear_and_only_until_they_are_listed() {
        let mine = seen(3_000, 1);
        let mut theirs = mine.clone();
        theirs.insert(dot(5, 2));
        let far = (6..).find(|&writer| branch_of(writer) != branch_of(5)).expect("another branch");
        let [five, far] = [5, far].map(InstanceId::new);
        let (mut asks, sums) = Comparison::begin(mine);
        assert!(asks.is_unclear(far));
        let (mut answers, mut step) = Comparison::answer(theirs, sums, ROOM);
        while !asks.is_complete() {
            let back = asks.take(step, ROOM).expect("honest");
            assert!(!asks.is_unclear(far));
            assert_eq!(asks.is_unclear(five), !asks.theirs().contains(dot(5, 2)));
            step = answers.take(back, ROOM).expect("honest");
        }
        assert!(!asks.is_unclear(five));
    }

    fn branch_of(writer: u64) -> usize {
        trie::index_at(1, position(InstanceId::new(writer)))
    }

    /// Goal: a writer that is forgotten during a comparison stays forgotten. Method: forget it before the step that lists it.
    #[test]
    fn a_writer_that_is_forgotten_in_the_middle_stays_forgotten() {
        let mine = seen(400, 1);
        let mut theirs = seen(400, 1);
        theirs.insert(dot(5, 2));
        let (mut asks, sums) = Comparison::begin(mine);
        let (mut answers, mut step) = Comparison::answer(theirs, sums, ROOM);
        asks.forget(InstanceId::new(5));
        while !asks.is_complete() {
            let back = asks.take(step, ROOM).expect("honest");
            step = answers.take(back, ROOM).expect("honest");
        }
        assert_eq!(asks.theirs().of(InstanceId::new(5)), None);
        assert!(asks.theirs().contains(dot(6, 1)));
    }

    /// Goal: invalid steps are refused. Method: trie nodes that do not exist, and a writer listed under the wrong node.
    #[test]
    fn invalid_steps_are_refused() {
        let elsewhere = (0..).find(|&writer| branch_of(writer) != 3).expect("another branch");
        let listed =
            |level, index, writers: Listing| SeenStep { told: vec![(level, index, writers)], ..SeenStep::default() };
        let sums = |level, index| SeenStep { nodes: vec![(level, index, Sums::default())], ..SeenStep::default() };
        let stranger = (InstanceId::new(elsewhere), Ranges::default());
        for bad in [listed(1, 16, vec![]), listed(9, 0, vec![]), listed(1, 3, vec![stranger]), sums(1, 16), sums(5, 0)]
        {
            let (mut asks, _) = Comparison::begin(seen(3, 1));
            assert_eq!(asks.take(bad.clone(), ROOM), None, "{bad:?}");
        }
    }
}
