//! Decides which members own the children of a group, so that each member gets its weighted share to within one child.
//!
//! This module is pure, like [`placement`](super), and uses the same scores. It goes through all pairs of a child and a member in score
//! order, and assigns the child if it has no owner yet and the member has room. A member has room for its share of the children, rounded
//! down. The children left over by rounding go to the members that come first in that order, one each.
//!
//! A joining member mostly takes the children for which it has high scores, but some others move too. No stateless rule can both keep the
//! counts even and move only the minimum.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Candidate, KeyHash};
use crate::base::hash::fmix64;

/// The sort key of a pair: the weighted cost, then the score, so that equal weights have no effect.
type Rank = (u64, Reverse<u64>);

/// A member and its part of the group.
struct Place {
    name_hash: u64,
    weight: u64,
    /// Its share of the children, rounded down.
    share: u64,
    /// Whether the share had a fractional part.
    has_rest: bool,
    taken: u64,
}

impl Place {
    fn rank(&self, child: KeyHash) -> Rank {
        // The same score as in `placement`, including the mixing of the name's hash.
        let score = fmix64(child ^ self.name_hash);
        (cost(score) / self.weight, Reverse(score))
    }

    fn has_room(&self, left_over: u64) -> bool {
        self.taken < self.share || self.taken == self.share && self.has_rest && left_over > 0
    }
}

/// Approximates `-log2(score / 2^64)` in units of 2^-57. Linear interpolation between powers of two is enough, because the cost only
/// decides which members get one more child.
fn cost(score: u64) -> u64 {
    let zeros = score.max(1).leading_zeros();
    let mantissa = score.max(1) << zeros << 1;
    (u64::from(zeros) << 57) + ((1 << 57) - (mantissa >> 7))
}

/// Returns the owner of each child as an index into `members`, or `None` if all members are barred from it.
///
/// Both lists must have the same order on every node, because it breaks ties. A member never owns a child that it is barred from. A child
/// that finds no room for that reason goes to the member with the lowest load for its weight.
///
/// Costs one `fmix64` per child and member, and two for a few of them.
pub fn spread(
    children: &[KeyHash],
    members: &[&Candidate],
    is_barred: impl Fn(usize, usize) -> bool,
) -> Vec<Option<usize>> {
    let count = children.len() as u64;
    let mut places = places(count, members);
    let mut left_over = count - places.iter().map(|place| place.share).sum::<u64>();
    let mut owners = vec![None; children.len()];

    // The heap holds the best pair of each child. If that member is full by then, the child's next choice is pushed.
    let first = |places: &[Place], left_over, child: usize| {
        let open = places.iter().enumerate().filter(|(at, place)| place.has_room(left_over) && !is_barred(child, *at));
        open.map(|(at, place)| Reverse((place.rank(children[child]), child, at))).max()
    };
    let mut next: BinaryHeap<_> = (0..children.len()).filter_map(|child| first(&places, left_over, child)).collect();
    while let Some(Reverse((_, child, at))) = next.pop() {
        let place = &mut places[at];
        if place.has_room(left_over) {
            if place.taken == place.share {
                left_over -= 1;
            }
            place.taken += 1;
            owners[child] = Some(at);
        } else if let Some(choice) = first(&places, left_over, child) {
            next.push(choice);
        }
    }

    place_rest(children, &mut places, &mut owners, is_barred);
    owners
}

/// Like [`spread`], but a bar moves only its own child. The children are spread as if there were none, and then each that is barred
/// from its member goes to the one with the lowest load.
///
/// A member that is barred from half of its children or more gets none from others. Room is set aside for all of its own, so that no
/// other child moves when it takes one back as a test.
pub fn spread_and_pass_on(
    children: &[KeyHash],
    members: &[&Candidate],
    is_barred: impl Fn(usize, usize) -> bool,
) -> Vec<Option<usize>> {
    let homes = spread(children, members, |_, _| false);
    let mut places = places(children.len() as u64, members);
    let mut barred = vec![0; members.len()];
    for (child, home) in homes.iter().enumerate() {
        let Some(at) = *home else { continue };
        places[at].taken += 1;
        barred[at] += u64::from(is_barred(child, at));
    }
    let is_unfit: Vec<bool> =
        places.iter().zip(barred).map(|(place, barred)| barred > 0 && 2 * barred >= place.taken).collect();

    let kept = |child: usize| homes[child].filter(|at| !is_barred(child, *at));
    let mut others: Vec<_> = (0..children.len()).map(|child| kept(child).filter(|at| !is_unfit[*at])).collect();
    place_rest(children, &mut places, &mut others, |child, at| is_unfit[at] || is_barred(child, at));
    let mut owners: Vec<_> = others.into_iter().enumerate().map(|(child, other)| kept(child).or(other)).collect();
    place_rest(children, &mut places, &mut owners, is_barred);
    owners
}

/// Returns the places of the members in a group of `count` children, all empty.
fn places(count: u64, members: &[&Candidate]) -> Vec<Place> {
    let weights: u64 = members.iter().map(|member| u64::from(member.weight.max(1))).sum();
    let place = |member: &&Candidate| {
        let weight = u64::from(member.weight.max(1));
        let share = count * weight / weights;
        let has_rest = !(count * weight).is_multiple_of(weights);
        Place { name_hash: member.name_hash, weight, share, has_rest, taken: 0 }
    };
    members.iter().map(place).collect()
}

/// Gives each child without an owner to the member with the lowest load for its weight, among those that it is not barred from.
fn place_rest(
    children: &[KeyHash],
    places: &mut [Place],
    owners: &mut [Option<usize>],
    is_barred: impl Fn(usize, usize) -> bool,
) {
    for child in 0..children.len() {
        if owners[child].is_none() {
            let open = places.iter().enumerate().filter(|(at, _)| !is_barred(child, *at));
            let load = |place: &Place| ((place.taken + 1) << 32) / place.weight;
            owners[child] = open.min_by_key(|(_, place)| (load(place), place.rank(children[child]))).map(|(at, _)| at);
            if let Some(at) = owners[child] {
                places[at].taken += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests;
