//! The cost of placement per child: computed from scratch, and in the two incremental forms that a running node uses.
//!
//! README.md in this directory explains the results.

mod timing;

use std::hint::black_box;

use haulout::proto::placement::{Candidate, KeyHash, beats, hash_key, owner};

const MEMBERS: [usize; 3] = [10, 100, 1_000];
const CHILDREN: usize = 1_000;
/// Unequal weights make placement compute a logarithm.
const WEIGHTS: [u16; 4] = [1, 2, 5, 100];

fn main() {
    timing::print_header();
    copy_keys();
    hash_ids();
    for count in MEMBERS {
        owner_of_each(&format!("owner_of_each {count}"), &members(count, &[1]));
    }
    for count in MEMBERS {
        owner_of_each(&format!("owner_of_each_weighted {count}"), &members(count, &WEIGHTS));
    }
    for count in MEMBERS {
        join(&format!("join {count}"), &members(count, &[1]), 1);
    }
    for count in MEMBERS {
        join(&format!("join_weighted {count}"), &members(count, &WEIGHTS), 2);
    }
    for count in MEMBERS {
        leave(&format!("leave {count}"), &members(count, &[1]));
    }
}

/// Times a pass over all children, with 100 samples.
fn time<O>(name: &str, mut pass: impl FnMut() -> O) {
    timing::time(name, 100, || (), |()| pass());
}

fn keys() -> Vec<KeyHash> {
    (0..CHILDREN).map(|i| hash_key(format!("monitor-{i}").as_bytes())).collect()
}

fn members(count: usize, weights: &[u16]) -> Vec<Candidate> {
    let name = |i| format!("10.0.{}.{}:7946", i / 250, i % 250);
    (0..count).map(|i| Candidate::new(name(i), weights[i % weights.len()])).collect()
}

fn winner(key: KeyHash, members: &[Candidate]) -> usize {
    owner(key, members.iter().zip(0..)).expect("there are members")
}

/// The floor: touching each key once.
fn copy_keys() {
    let keys = keys();
    time("copy_keys", || black_box(&keys).clone());
}

/// Hashes the ids, which a node does once per child.
fn hash_ids() {
    let ids: Vec<_> = (0..CHILDREN).map(|i| format!("monitor-{i}")).collect();
    time("hash_ids", || black_box(&ids).iter().map(|id| hash_key(id.as_bytes())).fold(0, |sum, key| sum ^ key));
}

/// Places from scratch: every member is scored for every child.
fn owner_of_each(name: &str, members: &[Candidate]) {
    let keys = keys();
    time(name, || black_box(&keys).iter().map(|&key| winner(key, members)).sum::<usize>());
}

/// A member joins: one comparison per child with its cached winner.
fn join(name: &str, members: &[Candidate], weight: u16) {
    let joiner = Candidate::new("10.1.0.1:7946", weight);
    let cached: Vec<_> = keys().into_iter().map(|key| (key, winner(key, members))).collect();
    time(name, || {
        let takes = |&&(key, winner): &&(KeyHash, usize)| beats(key, &joiner, &members[winner]);
        black_box(&cached).iter().filter(takes).count()
    });
}

/// A member leaves: only its children are placed again. The result is per child of the scope, not of the leaving member.
fn leave(name: &str, members: &[Candidate]) {
    let cached: Vec<_> = keys().into_iter().map(|key| (key, winner(key, members))).collect();
    // A member with at least one child: with 1,000 members many have none.
    let leaver = cached[0].1;
    let others = || members.iter().zip(0..).filter(|&(_, i)| i != leaver);
    time(name, || {
        let moved = black_box(&cached).iter().filter(|&&(_, winner)| winner == leaver);
        moved.filter_map(|&(key, _)| owner(key, others())).sum::<usize>()
    });
}
