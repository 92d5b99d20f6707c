//! Which members own the children of a group: as many on each as its weight says, to within one.
//!
//! Pure, like [`placement`](super), and with its scores. All pairs of a child and a member are taken in the order of their
//! scores, each where the member has room and the child no place yet. A member has room for its share of the children, rounded down.
//! So some children are left over, and as many members take one more, whichever come first in that order.
//!
//! A member that joins has room and high scores with some children, which are mostly those that it takes. No rule without a memory moves
//! only those that must move and keeps the numbers even.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Candidate, KeyHash, hash_key};
use crate::proto::base::hash::fmix64;

/// How far down a pair stands in the order: by weighted score, then by score, so that equal weights mean none.
type Rank = (u64, Reverse<u64>);

/// A member and what it has of the group.
struct Place {
    name_hash: u64,
    weight: u64,
    /// Its share of the children, rounded down.
    share: u64,
    /// Whether something was rounded off.
    has_rest: bool,
    taken: u64,
}

impl Place {
    fn rank(&self, child: KeyHash) -> Rank {
        // The score of placement. The hash of a name is mixed as there, so that a child called like a member is not drawn to it.
        let score = fmix64(child ^ self.name_hash);
        (cost(score) / self.weight, Reverse(score))
    }

    fn has_room(&self, left_over: u64) -> bool {
        self.taken < self.share || self.taken == self.share && self.has_rest && left_over > 0
    }
}

/// About `-log2(score / 2^64)` in units of 2^-57, as placement has it more exactly. A straight line between powers of two is enough: it
/// only decides who takes one more.
fn cost(score: u64) -> u64 {
    let zeros = score.max(1).leading_zeros();
    let mantissa = score.max(1) << zeros << 1;
    (u64::from(zeros) << 57) + ((1 << 57) - (mantissa >> 7))
}

/// The member that owns each child, as a place in `members`, or `None` where all are barred.
///
/// Both lists must have the same order on every node, which decides where scores are equal. A member that is barred from a child does not
/// own it. Whoever finds no room for that reason goes where the fewest are for the weight.
///
/// Costs a mixing per child and member, a few of them twice.
pub fn spread(
    children: &[KeyHash],
    members: &[&Candidate],
    is_barred: impl Fn(usize, usize) -> bool,
) -> Vec<Option<usize>> {
    let count = children.len() as u64;
    let weights: u64 = members.iter().map(|member| u64::from(member.weight.max(1))).sum();
    let place = |member: &&Candidate| {
        let weight = u64::from(member.weight.max(1));
        let name_hash = fmix64(!hash_key(member.name.as_bytes()));
        let (share, has_rest) = (count * weight / weights, !(count * weight).is_multiple_of(weights));
        Place { name_hash, weight, share, has_rest, taken: 0 }
    };
    let mut places: Vec<Place> = members.iter().map(place).collect();
    let mut left_over = count - places.iter().map(|place| place.share).sum::<u64>();
    let mut owners = vec![None; children.len()];

    // The first pair of all is the first of some child. Whose first choice has no room left by then has a next one.
    let first = |places: &[Place], left_over, child: usize| {
        let open = places.iter().enumerate().filter(|(at, place)| place.has_room(left_over) && !is_barred(child, *at));
        open.map(|(at, place)| Reverse((place.rank(children[child]), child, at))).max()
    };
    let mut next: BinaryHeap<_> = (0..children.len()).filter_map(|child| first(&places, left_over, child)).collect();
    while let Some(Reverse((_, child, at))) = next.pop() {
        let place = &mut places[at];
        if place.has_room(left_over) {
            left_over -= u64::from(place.taken == place.share);
            place.taken += 1;
            owners[child] = Some(at);
        } else {
            next.extend(first(&places, left_over, child));
        }
    }
    for child in 0..children.len() {
        if owners[child].is_none() {
            let open = places.iter().enumerate().filter(|(at, _)| !is_barred(child, *at));
            let load = |place: &Place| ((place.taken + 1) << 32) / place.weight;
            owners[child] = open.min_by_key(|(_, place)| (load(place), place.rank(children[child]))).map(|(at, _)| at);
            owners[child].into_iter().for_each(|at| places[at].taken += 1);
        }
    }
    owners
}

#[cfg(test)]
mod tests;
