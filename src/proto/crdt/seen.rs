//! The dots that a node has ever seen, as ranges of serial numbers per writer.
//!
//! The writers are the leaves of a 16-ary trie, keyed by the hash of their id. Each trie node has the sum of everything below it, so two
//! sets can be compared like two sets of records (see [`trie`]). The trie is copy-on-write, so a snapshot takes constant time.

use std::sync::Arc;

use super::ranges::Ranges;
use super::trie::{self, ARITY, BITS};
use crate::base::hash::fmix64 as mix;
use crate::proto::{Dot, InstanceId};

/// The most writers in one leaf, except at the deepest level.
const LEAF_MAX: usize = 16;
/// A trie node with fewer writers becomes a leaf again. The margin keeps one writer that comes and goes from splitting and merging the node
/// every time.
const LEAF_AGAIN: usize = LEAF_MAX / 2;
/// The level at which all bits of a position are used up.
const LEVEL_MAX: usize = 64 / BITS as usize;

/// The dots that a node has ever held or knows to be removed.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    root: Arc<Node>,
    /// The number of changes so far.
    changes: u64,
}

#[derive(Clone, Debug, Default)]
struct Node {
    /// The sum of the hashes of all writers below.
    sum: u64,
    writers: usize,
    below: Below,
}

#[derive(Clone, Debug)]
enum Below {
    /// Sorted by writer.
    Leaf(Vec<Entry>),
    Inner(Box<[Arc<Node>; ARITY]>),
}

impl Default for Below {
    fn default() -> Self {
        Below::Leaf(Vec::new())
    }
}

#[derive(Clone, Debug)]
struct Entry {
    writer: InstanceId,
    ranges: Ranges,
}

/// Returns the position of a writer in the trie.
pub(super) fn position(writer: InstanceId) -> u64 {
    mix(writer.get())
}

/// Returns which child of a node at `level` leads to `position`.
fn branch(level: usize, position: u64) -> usize {
    trie::index_at(level + 1, position) % ARITY
}

impl Node {
    /// Returns the entry of a writer below this node, which is at `level`.
    fn find(&self, mut level: usize, writer: InstanceId) -> Option<&Entry> {
        let mut node = self;
        while let Below::Inner(nodes) = &node.below {
            node = &nodes[branch(level, position(writer))];
            level += 1;
        }
        let Below::Leaf(entries) = &node.below else { return None };
        entries.binary_search_by_key(&writer, |entry| entry.writer).ok().map(|at| &entries[at])
    }

    /// Changes the ranges of a writer. A writer without ranges is removed.
    fn change(&mut self, level: usize, writer: InstanceId, change: impl FnOnce(&mut Ranges)) {
        let sum = self.sum;
        let writers = self.writers;
        match &mut self.below {
            Below::Inner(nodes) => {
                let node = Arc::make_mut(&mut nodes[branch(level, position(writer))]);
                let below = node.sum;
                let count = node.writers;
                node.change(level + 1, writer, change);
                self.sum = sum.wrapping_sub(below).wrapping_add(node.sum);
                self.writers = writers - count + node.writers;
            }
            Below::Leaf(entries) => {
                let at = match entries.binary_search_by_key(&writer, |entry| entry.writer) {
                    Ok(at) => at,
                    Err(at) => {
                        // There are many leaves, and new writers are rare.
                        entries.reserve_exact(1);
                        entries.insert(at, Entry { writer, ranges: Ranges::default() });
                        at
                    }
                };

                let ranges = &mut entries[at].ranges;
                let before = ranges.hash(writer);
                change(ranges);
                self.sum = sum.wrapping_sub(before).wrapping_add(ranges.hash(writer));
                if ranges.is_empty() {
                    entries.remove(at);
                }
                self.writers = entries.len();
            }
        }
        if self.writers != writers {
            self.reshape(level);
        }
    }

    /// Splits a leaf that is too large, or merges a subtree that has become small.
    fn reshape(&mut self, level: usize) {
        match &self.below {
            Below::Leaf(entries) if entries.len() > LEAF_MAX && level < LEVEL_MAX => {
                let mut nodes: [Node; ARITY] = Default::default();
                let Below::Leaf(entries) = std::mem::take(&mut self.below) else { return };
                for entry in entries {
                    let node = &mut nodes[branch(level, position(entry.writer))];
                    node.sum = node.sum.wrapping_add(entry.ranges.hash(entry.writer));
                    node.writers += 1;
                    if let Below::Leaf(entries) = &mut node.below {
                        entries.reserve_exact(1);
                        entries.push(entry);
                    }
                }
                for node in &mut nodes {
                    node.reshape(level + 1);
                }
                self.below = Below::Inner(Box::new(nodes.map(Arc::new)));
            }
            Below::Inner(_) if self.writers < LEAF_AGAIN => {
                let mut entries: Vec<Entry> = Vec::with_capacity(self.writers);
                self.visit(&mut |entry| {
                    let at = entries.partition_point(|other| other.writer < entry.writer);
                    entries.insert(at, entry.clone());
                });
                self.below = Below::Leaf(entries);
            }
            _ => {}
        }
    }

    fn visit<'a>(&'a self, see: &mut impl FnMut(&'a Entry)) {
        match &self.below {
            Below::Leaf(entries) => {
                for entry in entries {
                    see(entry);
                }
            }
            Below::Inner(nodes) => {
                for node in nodes.iter() {
                    node.visit(see);
                }
            }
        }
    }

    /// Collects the entries of `other` that differ from this node's. Skips subtrees that are shared or have equal sums.
    fn differing<'a>(&self, level: usize, other: &'a Node, found: &mut Vec<&'a Entry>) {
        if std::ptr::eq(self, other) || self.sum == other.sum {
            return;
        }
        if let (Below::Inner(mine), Below::Inner(others)) = (&self.below, &other.below) {
            for (mine, other) in mine.iter().zip(others.iter()) {
                mine.differing(level + 1, other, found);
            }
            return;
        }
        other.visit(&mut |entry| {
            if self.find(level, entry.writer).is_none_or(|mine| mine.ranges != entry.ranges) {
                found.push(entry);
            }
        });
    }
}

impl Seen {
    /// Returns the seen ranges of a writer, if any.
    pub fn of(&self, writer: InstanceId) -> Option<&Ranges> {
        self.root.find(0, writer).map(|entry| &entry.ranges)
    }

    /// Whether the dot was ever seen.
    pub fn contains(&self, dot: Dot) -> bool {
        self.of(dot.writer).is_some_and(|ranges| ranges.contains(dot.n))
    }

    /// Adds a dot. Returns whether it was new.
    pub fn insert(&mut self, dot: Dot) -> bool {
        let is_new = !self.contains(dot);
        if is_new {
            self.change(dot.writer, |ranges| {
                ranges.insert(dot.n);
            });
        }
        is_new
    }

    /// Adds all dots of `other`.
    pub fn union(&mut self, other: &Seen) {
        let mut differing = Vec::new();
        self.root.differing(0, &other.root, &mut differing);
        for entry in differing {
            self.change(entry.writer, |mine| {
                mine.union(&entry.ranges);
            });
        }
    }

    /// Forgets a writer.
    pub fn forget(&mut self, writer: InstanceId) {
        self.set(writer, Ranges::default());
    }

    /// Replaces the ranges of a writer.
    pub fn set(&mut self, writer: InstanceId, ranges: Ranges) {
        if self.of(writer).unwrap_or(&Ranges::default()) != &ranges {
            self.change(writer, |mine| *mine = ranges);
        }
    }

    /// Returns the number of changes so far.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    fn change(&mut self, writer: InstanceId, change: impl FnOnce(&mut Ranges)) {
        self.changes += 1;
        Arc::make_mut(&mut self.root).change(0, writer, change);
    }

    /// Returns the highest seen serial number of a writer, or 0.
    pub fn last(&self, writer: InstanceId) -> u64 {
        self.of(writer).and_then(Ranges::last).unwrap_or(0)
    }

    /// Returns all writers, in an order that is the same on all nodes that know the same writers.
    pub fn writers(&self) -> Vec<InstanceId> {
        self.within(0, 0).into_iter().map(|(writer, _)| writer).collect()
    }

    /// Returns the number of writers.
    pub fn len(&self) -> usize {
        self.root.writers
    }

    /// Whether nothing was ever seen.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total number of ranges.
    pub fn ranges(&self) -> usize {
        self.within(0, 0).into_iter().map(|(_, ranges)| ranges.len()).sum()
    }

    /// Returns a hash of the whole set.
    pub fn root(&self) -> u64 {
        self.root.sum
    }

    /// Returns the deepest existing node that covers node `index` of `level`, and its level.
    fn above(&self, level: u8, index: u32) -> (usize, &Node) {
        let (first, _) = trie::span(level, index);
        let mut node: &Node = &self.root;
        let mut above: usize = 0;
        while above < usize::from(level)
            && let Below::Inner(nodes) = &node.below
        {
            node = &nodes[branch(above, first)];
            above += 1;
        }
        (above, node)
    }

    /// Returns the number of writers below a trie node.
    pub fn count(&self, level: u8, index: u32) -> usize {
        let (above, node) = self.above(level, index);
        if above == usize::from(level) { node.writers } else { self.within(level, index).len() }
    }

    /// Returns the sums of the 16 children of a trie node.
    pub fn sums_below(&self, level: u8, index: u32) -> trie::Sums {
        let (above, node) = self.above(level, index);
        if let Below::Inner(nodes) = &node.below
            && above == usize::from(level)
        {
            return trie::Sums(std::array::from_fn(|branch| nodes[branch].sum));
        }
        let mut sums = trie::Sums::default();
        for (writer, ranges) in self.within(level, index) {
            let sum = &mut sums.0[branch(level.into(), position(writer))];
            *sum = sum.wrapping_add(ranges.hash(writer));
        }
        sums
    }

    /// Returns the writers below a trie node, with their ranges.
    pub fn within(&self, level: u8, index: u32) -> Vec<(InstanceId, &Ranges)> {
        let (_, node) = self.above(level, index);
        let mut within = Vec::new();
        node.visit(&mut |entry| {
            if trie::index_at(level.into(), position(entry.writer)) == index as usize {
                within.push((entry.writer, &entry.ranges));
            }
        });
        within
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::proto::testing::dot;

    /// Goal: equal content gives equal roots and sums regardless of history, and snapshots don't change. Method: fill two sets in opposite
    /// orders, past the sizes at which nodes split and merge.
    #[test]
    fn roots_and_sums_follow_the_content() {
        let mut left = Seen::default();
        let mut right = Seen::default();
        for writer in 0..600 {
            for n in 1..4 {
                left.insert(dot(writer, n));
                right.insert(dot(599 - writer, 4 - n));
            }
        }
        assert_eq!(left.root(), right.root());
        let full = left.clone();
        let root = left.root();
        for writer in 5..600 {
            left.forget(InstanceId::new(writer));
        }
        assert_eq!((left.len(), full.len(), full.root()), (5, 600, root));
        assert_eq!(left.writers().len(), 5);
        for writer in 300..600 {
            right.forget(InstanceId::new(writer));
        }
        left.union(&right);
        assert_eq!((left.root(), left.sums_below(0, 0)), (right.root(), right.sums_below(0, 0)));
        assert_eq!(left.sums_below(2, 77), right.sums_below(2, 77));
        assert!(left.contains(dot(299, 3)) && !left.contains(dot(300, 1)) && full.contains(dot(300, 1)));
    }

    /// Goal: the sums on every level match the writers below, for inner nodes and leaves alike. Method: add up what `within` returns.
    #[test]
    fn sums_add_up_on_every_level() {
        let mut seen = Seen::default();
        for writer in 0..400 {
            assert!(seen.insert(dot(writer, writer)));
        }
        for level in 0..4u8 {
            let mut sums = BTreeMap::new();
            for (writer, ranges) in seen.within(0, 0) {
                let sum = sums.entry(trie::index_at(level as usize + 1, position(writer))).or_insert(0u64);
                *sum = sum.wrapping_add(ranges.hash(writer));
            }
            for index in 0..16u32.pow(level.into()) {
                for (branch, sum) in seen.sums_below(level, index).0.into_iter().enumerate() {
                    let below = index as usize * ARITY + branch;
                    assert_eq!(sum, sums.get(&below).copied().unwrap_or(0), "level {level}, {below}");
                }
            }
        }
    }
}
