use super::*;
use crate::proto::placement::hash_key;

fn members(cluster: usize, weights: &[u16]) -> Vec<Candidate> {
    let name = |i| format!("10.0.{cluster}.{i}:7946");
    weights.iter().enumerate().map(|(i, &weight)| Candidate::new(name(i), weight)).collect()
}

fn children(group: usize, count: usize) -> Vec<KeyHash> {
    (0..count).map(|i| hash_key(format!("consumer-{group}-{i}").as_bytes())).collect()
}

fn owners(children: &[KeyHash], members: &[Candidate]) -> Vec<usize> {
    let owners = spread(children, &members.iter().collect::<Vec<_>>(), |_, _| false);
    owners.into_iter().map(|owner| owner.expect("there are members")).collect()
}

fn shares(owners: &[usize], members: usize) -> Vec<usize> {
    (0..members).map(|member| owners.iter().filter(|owner| **owner == member).count()).collect()
}

fn moves(before: &[usize], after: &[usize]) -> usize {
    before.iter().zip(after).filter(|(before, after)| before != after).count()
}

/// Goal: no change to placement goes unnoticed. If this test fails, old and new builds disagree about owners, so undo the change or give it
/// a capability.
#[test]
fn the_rule_is_pinned_by_golden_vectors() {
    let answers = |weights: &[u16], count| owners(&children(0, count), &members(0, weights));
    assert_eq!([answers(&[1; 3], 6), answers(&[1; 5], 7), answers(&[1, 2, 5], 10)], GOLDEN);
}

const GOLDEN: [&[usize]; 3] = [&[1, 2, 1, 0, 2, 0], &[1, 2, 4, 3, 2, 0, 4], &[1, 2, 2, 2, 2, 2, 2, 1, 0, 1]];

/// Goal: any number of children is spread evenly. Method: many group sizes on clusters of 1 to 12 members.
#[test]
fn the_numbers_of_two_members_differ_by_at_most_one() {
    for count in (0..40).chain([100, 255, 256]) {
        for size in 1..=12 {
            let shares = shares(&owners(&children(size, count), &members(size, &vec![100; size])), size);
            let least = shares.iter().min().unwrap();
            let most = shares.iter().max().unwrap();
            assert!(most - least <= 1 && shares.iter().sum::<usize>() == count, "{count} on {size}: {shares:?}");
        }
    }
}

/// Goal: each member gets its weighted share to within one. The shares also hold across many groups of one child, for which that bound says
/// nothing.
#[test]
fn numbers_follow_weights() {
    let weights = [1, 2, 3, 10];
    for count in 0..100 {
        let shares = shares(&owners(&children(count, count), &members(1, &weights)), 4);
        for (share, weight) in shares.iter().zip(weights) {
            let has = share * 16;
            let expected = count * usize::from(weight);
            assert!(has.abs_diff(expected) < 16, "{count} by {weights:?}: {shares:?}");
        }
    }
    let alone: Vec<usize> = (0..4_000).map(|group| owners(&children(group, 1), &members(1, &weights))[0]).collect();
    for (share, expected) in shares(&alone, 4).into_iter().zip([250, 500, 750, 2_500]) {
        assert!(share.abs_diff(expected) < expected / 4, "{share} groups of one child, {expected} expected");
    }
}

/// Goal: with three or more children per member, a join moves at most twice the new member's share on average. Method: clusters of up to
/// ten members, with groups of 3 to 6 children per member.
#[test]
fn few_children_move_when_a_member_joins() {
    for size in 2..=10 {
        let mut moved = 0;
        let mut share = 0;
        for count in 3 * size..=6 * size {
            for group in 0..20 {
                let children = children(group, count);
                let members = members(group, &vec![1; size]);
                moved += moves(
                    &owners(&children, &members[1..]),
                    &owners(&children, &members).iter().map(|owner| owner.wrapping_sub(1)).collect::<Vec<_>>(),
                );
                share += count;
            }
        }
        assert!(moved * size < 2 * share, "{moved} moved to get {size} members, {} had to", share / size);
    }
}

/// Goal: a barred member owns nothing, and the others share its children. Method: bar one member from all children, then all members from
/// one child.
#[test]
fn a_barred_member_owns_nothing() {
    let children = children(0, 12);
    let members = members(0, &[1; 4]);
    let members: Vec<&Candidate> = members.iter().collect();
    let owners = spread(&children, &members, |_, member| member == 1);
    let owners: Vec<usize> = owners.into_iter().flatten().collect();
    assert_eq!(shares(&owners, 4), [4, 0, 4, 4]);
    let owners = spread(&children, &members, |child, _| child == 5);
    assert!(owners.iter().enumerate().all(|(child, owner)| owner.is_none() == (child == 5)));
    assert_eq!(spread(&children, &[], |_, _| false), [None; 12]);
}

/// Goal: the cost is monotonic in the score, in every octave.
#[test]
fn the_cost_never_rises_with_the_score() {
    for score in (0..64).flat_map(|bits| (0..200u64).map(move |i| (1u64 << bits) | (fmix64(i) >> (64 - bits).min(63))))
    {
        assert!(cost(score) >= cost(score.saturating_add(1)), "{score}");
    }
    assert_eq!([cost(0), cost(1), cost(1 << 63)], [64 << 57, 64 << 57, 1 << 57]);
}
