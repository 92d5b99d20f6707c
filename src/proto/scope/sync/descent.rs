//! The descent of two hash tries, which both sides of a pull take turns at.

use crate::proto::Site;
use crate::proto::context::Context;
use crate::proto::crdt::replica::Value;
use crate::proto::crdt::trie::{self, DEPTH_MAX, Sums};
use crate::proto::crdt::{Key, RecordStore, Replica};
use crate::proto::wire::{FRAME_BYTES_TARGET, Step};

/// How many trie nodes one step descends into, so that it fits into a frame. Further differences are listed whole.
const STEP_NODES_MAX: usize = 2_000;
/// The deepest level of a descent.
pub(super) const LEVEL_MAX: u8 = DEPTH_MAX as u8;

/// Compares the peer's sums with this replica's, one level down. A child node that differs is listed if it is at `depth` or empty on
/// one side, and is otherwise descended into. Returns `None` if the peer named an invalid node.
pub(super) fn descend<K: Key, V: Value>(
    replica: &Replica<K, V>,
    store: &impl RecordStore<K, V>,
    depth: u8,
    theirs: &[(u8, u32, Sums)],
) -> Option<Step> {
    let mut step = Step::default();
    for (level, index, sums) in theirs {
        if *level >= LEVEL_MAX || !trie::is_node(*level, *index) {
            return None;
        }
        let below = level + 1;
        let mine = replica.sums_below(store, *level, *index);
        for (offset, (mine, theirs)) in mine.0.into_iter().zip(&sums.0).enumerate() {
            let child = index * trie::ARITY as u32 + offset as u32;
            if mine == *theirs {
                continue;
            }
            if below >= depth || mine == 0 || *theirs == 0 || step.nodes.len() >= STEP_NODES_MAX {
                step.list.push((below, child));
            } else {
                step.nodes.push((below, child, replica.sums_below(store, below, child)));
            }
        }
    }
    Some(step)
}

/// Returns how many bytes one step may spend on seen dots.
pub(super) fn seen_bytes_max(cx: &mut Context) -> usize {
    if cx.fires(Site::SmallChunk) { 1 } else { FRAME_BYTES_TARGET }
}
