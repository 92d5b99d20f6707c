//! Decides which member owns a child, by weighted rendezvous hashing (highest random weight).
//!
//! This module is pure: it has no state, clock or randomness, and does not know why a member is a candidate. Every node computes the same
//! owner from the same candidates, in any order and on any platform, because no floating point is used.
//!
//! Each pair of a child and a member has a score, `fmix64(XXH3(child id) ^ XXH3(member name))`, and the member with the greatest score owns
//! the child. So a joining member takes children from all others and none move between those, and when a member leaves only its children
//! move. Weights use the logarithmic method: with `u` the score as a fraction of 2^64, the smallest `-log2(u) / weight` wins. This gives
//! each member a share proportional to its weight, and keeps movement minimal when a weight changes.
//!
//! Changing any result changes the protocol, because nodes that disagree about owners move children back and forth. Such nodes detect each
//! other by their [`fingerprint`] and refuse to connect.
//!
//! Sources: Thaler and Ravishankar, "Using name-based mappings to increase hit rates" (1998), for the method; Schindelhauer and Schomaker,
//! "Weighted distributed hash tables" (2005), for the weights.

pub(crate) mod balancing;
pub mod spreading;

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use twox_hash::XxHash3_64;

use crate::base::hash::fmix64;

/// The XXH3-64 of a child id, kept with the child so that it is computed once.
pub type KeyHash = u64;

/// Hashes a child id, or the name of a member.
pub fn hash_key(id: &[u8]) -> KeyHash {
    XxHash3_64::oneshot(id)
}

/// A member as placement sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The stable name of the member. The instance is not used, because a restart must not reshuffle children.
    pub name: Arc<str>,
    /// The hash of the name, mixed so that it is unrelated to the hash of a child with the same name.
    name_hash: u64,
    /// Its share relative to the others. 0 counts as 1.
    pub weight: u16,
}

impl Candidate {
    /// Creates a candidate with this name and weight.
    pub fn new(name: impl Into<Arc<str>>, weight: u16) -> Self {
        let name = name.into();
        Candidate { name_hash: fmix64(!hash_key(name.as_bytes())), name, weight: weight.max(1) }
    }

    fn rank(&self, key: KeyHash) -> Rank<'_> {
        Rank { score: fmix64(key ^ self.name_hash), weight: self.weight.max(1), name: &self.name }
    }
}

/// Whether `a` ranks before `b` for this child.
///
/// This is a strict total order over members with different names. Two candidates with the same name and weight rank equally.
pub fn beats(key: KeyHash, a: &Candidate, b: &Candidate) -> bool {
    a.rank(key).order(&b.rank(key)).is_lt()
}

/// Returns the first candidate in rendezvous order, or `None` if there is none.
///
/// Costs one `fmix64` per candidate and allocates nothing.
pub fn owner<'a, T>(key: KeyHash, mut candidates: impl Iterator<Item = (&'a Candidate, T)>) -> Option<T> {
    let (first, mut best) = candidates.next()?;
    let mut best_rank = first.rank(key);
    for (candidate, value) in candidates {
        let rank = candidate.rank(key);
        if rank.order(&best_rank).is_lt() {
            best_rank = rank;
            best = value;
        }
    }
    Some(best)
}

/// Returns the first eligible candidate in rendezvous order.
///
/// Tests the overall winner first, which is nearly always eligible. Otherwise it tests only candidates that beat the best so far, about `ln
/// n` of `n`.
pub fn owner_among<'a, T: Copy>(
    key: KeyHash,
    candidates: impl Iterator<Item = (&'a Candidate, T)> + Clone,
    mut is_eligible: impl FnMut(T) -> bool,
) -> Option<T> {
    let first = owner(key, candidates.clone())?;
    if is_eligible(first) {
        return Some(first);
    }
    let mut best: Option<(Rank<'_>, T)> = None;
    for (candidate, value) in candidates {
        let rank = candidate.rank(key);
        if best.is_none_or(|(best, _)| rank.order(&best).is_lt()) && is_eligible(value) {
            best = Some((rank, value));
        }
    }
    best.map(|(_, value)| value)
}

/// Returns all candidates in rendezvous order, the owner first.
pub fn order<'a, T>(key: KeyHash, candidates: impl Iterator<Item = (&'a Candidate, T)>) -> Vec<T> {
    let mut ranked: Vec<(Rank<'_>, T)> = Vec::new();
    for (candidate, value) in candidates {
        let rank = candidate.rank(key);
        let at = ranked.partition_point(|(other, _)| other.order(&rank).is_le());
        ranked.insert(at, (rank, value));
    }
    ranked.into_iter().map(|(_, value)| value).collect()
}

/// Returns a hash of the placement results for a fixed set of inputs.
///
/// Every handshake compares it, because builds with different results must not share a cluster. It is computed once per process.
pub fn fingerprint() -> u64 {
    static FINGERPRINT: LazyLock<u64> = LazyLock::new(compute_fingerprint);
    *FINGERPRINT
}

fn compute_fingerprint() -> u64 {
    let mut members: Vec<Candidate> = (0..16u16)
        .map(|i| Candidate::new(format!("node-{i}:7946"), [1, 1, 2, 7, 100, u16::MAX][i as usize % 6]))
        .collect();
    // Equal scores, which real names won't produce, so that tie-breaking is covered too.
    let twin = |name: &str, weight| Candidate { name: name.into(), name_hash: 7, weight };
    members.extend([twin("twin-b", 3), twin("twin-a", 3), twin("twin-c", 0), twin("twin-c", 4)]);

    let mut answers = Vec::new();
    for i in 0..64 {
        let key = hash_key(format!("child-{i}").as_bytes());
        answers.extend(order(key, members.iter().zip(0u8..)));
        for score in members.iter().map(|member| member.rank(key).score) {
            answers.extend(score.to_le_bytes());
            answers.extend(cost(score).to_le_bytes());
        }
    }
    XxHash3_64::oneshot(&answers)
}

/// The rank of one candidate for one child.
#[derive(Clone, Copy)]
struct Rank<'a> {
    score: u64,
    weight: u16,
    name: &'a str,
}

impl Rank<'_> {
    /// Returns `Less` if `self` ranks first.
    ///
    /// The order is lexicographic over (cost / weight, score, name). The cost never rises with the score. So if the weights are equal, or
    /// the greater score also has the greater weight, the score alone decides and no logarithm is needed.
    #[inline]
    fn order(&self, other: &Self) -> Ordering {
        if self.weight == other.weight && self.score != other.score {
            return other.score.cmp(&self.score);
        }
        self.order_weighted(other)
    }

    // Out of line, so that the common case is small enough to be inlined: it halves the cost of an unweighted scope.
    #[inline(never)]
    fn order_weighted(&self, other: &Self) -> Ordering {
        let by_score = other.score.cmp(&self.score);
        let by_weight = other.weight.cmp(&self.weight);
        if by_weight.is_eq() || by_weight == by_score {
            return by_score.then_with(|| self.name.cmp(other.name));
        }
        let own = u128::from(cost(self.score)) * u128::from(other.weight);
        let theirs = u128::from(cost(other.score)) * u128::from(self.weight);
        own.cmp(&theirs).then(by_score).then_with(|| self.name.cmp(other.name))
    }
}

/// Fraction bits of a cost: the largest cost, 64, just fits 64 bits, and the product with a weight fits 80.
const FRACTION_BITS: u32 = 57;
const ONE: u64 = 1 << FRACTION_BITS;

/// The logarithm is interpolated linearly between 2^`STEP_BITS` points per octave.
///
/// Its absolute error is below 3e-6. Its relative error is greatest as the cost goes to 0, at half a step or 0.2 %. That bounds how far a
/// share can deviate from its weight, and is far below the noise of hashing (3 % for a member with 1,000 children). The 256 points take 2
/// kB.
const STEP_BITS: u32 = 8;
const STEPS: usize = 1 << STEP_BITS;

/// `log2(1 + i / STEPS)`, computed at compile time.
static LOG2: [u64; STEPS + 1] = log2_table();

/// Returns `-log2(score / 2^64)` in units of 2^-57. A score of 0 counts as 1.
///
/// The result never rises with the score, because both interpolation and rounding down are monotonic.
fn cost(score: u64) -> u64 {
    let score = score.max(1);
    let zeros = score.leading_zeros();
    // Drop the leading one. The next bits select the step, and the rest the offset within it.
    let mantissa = u128::from(score) << (zeros + 1) & u128::from(u64::MAX);
    let step = (mantissa >> (64 - STEP_BITS)) as usize;
    let rest = mantissa & ((1 << (64 - STEP_BITS)) - 1);
    let rise = u128::from(LOG2[step + 1] - LOG2[step]);
    let log2 = LOG2[step] + ((rise * rest) >> (64 - STEP_BITS)) as u64;
    u64::from(zeros) * ONE + (ONE - log2)
}

const fn log2_table() -> [u64; STEPS + 1] {
    let mut table = [ONE; STEPS + 1];
    let mut i = 0;
    while i < STEPS {
        table[i] = log2_by_squaring((1 << 63) + ((i as u64) << (63 - STEP_BITS)));
        i += 1;
    }
    table
}

/// Returns the base-2 logarithm of `x / 2^63`, for `x` in 2^63..2^64. Squaring doubles the logarithm, so the next bit is whether the square
/// has reached 2.
const fn log2_by_squaring(mut x: u64) -> u64 {
    let mut log2 = 0;
    let mut bit = 0;
    while bit < FRACTION_BITS {
        let square = (x as u128 * x as u128) >> 63;
        let carry = (square >> 64) as u32;
        x = (square >> carry) as u64;
        log2 = (log2 << 1) | carry as u64;
        bit += 1;
    }
    log2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(names: &[&str]) -> Vec<Candidate> {
        names.iter().map(|name| Candidate::new(*name, 1)).collect()
    }

    /// A cluster named as in a default configuration: sequential addresses.
    fn hosts(cluster: usize, weights: &[u16]) -> Vec<Candidate> {
        let name = |i| format!("10.0.{cluster}.{i}:7946");
        weights.iter().enumerate().map(|(i, &weight)| Candidate::new(name(i), weight)).collect()
    }

    fn keys(count: usize) -> impl Iterator<Item = KeyHash> {
        (0..count).map(|i| hash_key(format!("monitor-{i}").as_bytes()))
    }

    fn owner_of(key: KeyHash, members: &[Candidate]) -> usize {
        owner(key, members.iter().zip(0..)).expect("there are members")
    }

    fn shares(members: &[Candidate], children: usize) -> Vec<usize> {
        let mut shares = vec![0; members.len()];
        for key in keys(children) {
            shares[owner_of(key, members)] += 1;
        }
        shares
    }

    /// Returns the chi-square statistic of the shares. Its expected value is the number of members minus one.
    fn chi_square(shares: &[usize], weights: &[u16]) -> f64 {
        let children: usize = shares.iter().sum();
        let weight: u64 = weights.iter().map(|&w| u64::from(w)).sum();
        let deviation = |(&share, &w): (&usize, &u16)| {
            let expected = children as f64 * f64::from(w) / weight as f64;
            (share as f64 - expected).powi(2) / expected
        };
        shares.iter().zip(weights).map(deviation).sum()
    }

    /// Goal: no change to placement goes unnoticed. If this test fails, old and new builds can't share a cluster, so undo the change unless
    /// that is intended.
    #[test]
    fn the_function_is_pinned_by_golden_vectors() {
        let names = ["a", "b", "10.0.0.1:7946"];
        for (id, scores, unweighted, weighted) in GOLDEN {
            let key = hash_key(id.as_bytes());
            let check = |weights: [u16; 3], expected: &str| {
                let members: Vec<_> = names.iter().zip(weights).map(|(name, w)| Candidate::new(*name, w)).collect();
                assert_eq!(members.iter().map(|m| m.rank(key).score).collect::<Vec<_>>(), scores, "{id:?}");
                let order = order(key, members.iter().zip(names));
                assert_eq!(order.join(" "), expected, "{id:?} with weights {weights:?}");
            };
            check([1, 1, 1], unweighted);
            check([1, 2, 5], weighted);
        }
        assert_eq!(
            [3, 1 << 40 | 12_345_678_901, u64::MAX / 3].map(cost),
            [8_994_954_867_970_167_537, 3_456_443_163_687_891_130, 228_417_367_038_297_981]
        );
        assert_eq!(fingerprint(), 0xc9fd_6487_705c_c9e8);
    }

    /// Id; scores for "a", "b", "10.0.0.1:7946"; their order; their order with weights 1, 2, 5.
    const GOLDEN: [(&str, [u64; 3], &str, &str); 6] = [
        (
            "",
            [0xa74b_e199_33db_cfd1, 0xec77_38b5_f99a_4894, 0x3883_c529_df9a_cfb0],
            "b a 10.0.0.1:7946",
            "b 10.0.0.1:7946 a",
        ),
        (
            "a",
            [0x7b84_adde_5564_afa2, 0x5e99_7022_d43a_1a71, 0xce4b_6181_5f88_8a54],
            "10.0.0.1:7946 a b",
            "10.0.0.1:7946 b a",
        ),
        (
            "child-1",
            [0xbf20_cd2b_aa67_4140, 0xf1eb_3394_5001_c10b, 0xb9cb_9901_c483_e970],
            "b a 10.0.0.1:7946",
            "b 10.0.0.1:7946 a",
        ),
        (
            "child-2",
            [0x4ba2_78b2_fb5a_233a, 0x70bf_2441_1212_717d, 0x90d0_b80b_623d_3639],
            "10.0.0.1:7946 b a",
            "10.0.0.1:7946 b a",
        ),
        (
            "db.example.net:5432",
            [0xe178_6829_4f41_abd4, 0x7a0a_afc2_4ba7_ef06, 0x52d9_6d58_34e0_35a4],
            "a b 10.0.0.1:7946",
            "a 10.0.0.1:7946 b",
        ),
        (
            "🦭",
            [0x4f4e_b538_d72a_cbd2, 0x34d0_92aa_2256_c78b, 0xfe06_7e02_b0ac_2ffa],
            "10.0.0.1:7946 a b",
            "10.0.0.1:7946 b a",
        ),
    ];

    #[test]
    fn an_empty_scope_has_no_owner() {
        assert_eq!(owner(1, std::iter::empty::<(&Candidate, ())>()), None);
        assert!(order(1, std::iter::empty::<(&Candidate, ())>()).is_empty());
    }

    /// Goal: placement does not depend on the order of the members. Method: many shuffles of a cluster with mixed weights.
    #[test]
    fn the_order_of_the_members_does_not_matter() {
        let mut members = hosts(1, &[1, 1, 5, 9, 300, 300, 2, 65_535, 1, 40]);
        let by_name = |key, members: &[Candidate]| order(key, members.iter().map(|m| (m, m.name.clone())));
        let expected: Vec<_> = keys(200).map(|key| by_name(key, &members)).collect();
        for round in 0..20 {
            members.sort_by_key(|member| fmix64(member.name_hash ^ round));
            for (key, expected) in keys(200).zip(&expected) {
                assert_eq!(&by_name(key, &members), expected);
                assert_eq!(members[owner_of(key, &members)].name, expected[0]);
            }
        }
    }

    /// Goal: `beats`, `owner` and `order` agree on one strict total order, including ties. Method: every pair, with equal or adjacent
    /// scores and with zero, equal and mixed weights.
    #[test]
    fn the_order_is_total_and_agrees_with_itself() {
        let mut members = hosts(2, &[0, 1, 3, 3, 65_535]);
        for (i, name_hash) in [0, 0, 1, 2, u64::MAX, u64::MAX].into_iter().enumerate() {
            for weight in [0, 1, 2, 65_535] {
                members.push(Candidate { name: format!("forged-{i}-{weight}").into(), name_hash, weight });
            }
        }
        for key in keys(200).chain([0, 1, u64::MAX]) {
            let places = order(key, members.iter().zip(0usize..));
            assert_eq!(places[0], owner_of(key, &members));
            for (place, &a) in places.iter().enumerate() {
                for (other_place, &b) in places.iter().enumerate() {
                    assert_eq!(beats(key, &members[a], &members[b]), place < other_place);
                }
            }
        }
    }

    #[test]
    fn equal_names_are_equal_and_the_first_one_given_wins() {
        let twins = members(&["a", "a"]);
        assert!(!beats(1, &twins[0], &twins[1]) && !beats(1, &twins[1], &twins[0]));
        assert_eq!(owner_of(1, &twins), 0);
        assert_eq!(order(1, twins.iter().zip(0..)), [0, 1]);
    }

    #[test]
    fn equal_scores_go_to_the_smaller_name() {
        let twin = |name: &str| Candidate { name: name.into(), name_hash: 7, weight: 1 };
        assert_eq!(owner_of(1, &[twin("b"), twin("a"), twin("c")]), 1);
    }

    #[test]
    fn a_weight_of_zero_counts_as_one() {
        let forged = |weight| Candidate { weight, ..Candidate::new("b", 1) };
        let other = Candidate::new("a", 5);
        for key in keys(1_000) {
            assert_eq!(beats(key, &forged(0), &other), beats(key, &forged(1), &other));
        }
        assert_eq!(Candidate::new("b", 0), Candidate::new("b", 1));
    }

    /// Goal: equal weights of any value give the same result as no weights.
    #[test]
    fn equal_weights_change_nothing() {
        let unweighted = hosts(3, &[1; 12]);
        for weight in [0, 2, 7, u16::MAX] {
            let weighted = hosts(3, &[weight; 12]);
            for key in keys(500) {
                let names = |members: &[Candidate]| order(key, members.iter().zip(0..));
                assert_eq!(names(&weighted), names(&unweighted));
            }
        }
    }

    /// Goal: children move only to a joining member or from a leaving one, and comparing with the cached winner gives the same result.
    /// Method: mixed weights, with each member in turn as the new one.
    #[test]
    fn only_the_minimum_moves() {
        let members = hosts(4, &[1, 1, 1, 4, 9, 2, 1, 100]);
        for absent in 0..members.len() {
            let others = || members.iter().zip(0..).filter(|&(_, i)| i != absent);
            for key in keys(1_000) {
                let without = owner(key, others()).expect("there are members");
                let with = owner_of(key, &members);
                assert!(with == without || with == absent);
                assert_eq!(beats(key, &members[absent], &members[without]), with == absent);
            }
        }
    }

    /// Goal: raising a member's weight only moves children to that member.
    #[test]
    fn a_change_of_weight_moves_children_only_to_or_from_that_member() {
        let before = hosts(5, &[3, 3, 3, 3, 3]);
        let after = hosts(5, &[3, 3, 4, 3, 3]);
        let moved: Vec<_> = keys(5_000)
            .map(|key| (owner_of(key, &before), owner_of(key, &after)))
            .filter(|(from, to)| from != to)
            .collect();
        assert!(moved.iter().all(|&(_, to)| to == 2));
        assert!((150..450).contains(&moved.len()), "{} of 5,000 moved, 250 expected", moved.len());
    }

    /// Goal: the spread is no worse than that of comparable libraries (max/mean of 1.09 and 1.11 on 3 nodes, 1.19 and 1.20 on 10). Method:
    /// 1,000 children with sequential ids, averaged over 200 clusters with sequential names.
    #[test]
    fn a_thousand_children_spread_as_evenly_as_with_the_peers() {
        for (nodes, bound) in [(3, 1.09), (10, 1.19)] {
            let imbalance = |cluster| {
                let shares = shares(&hosts(cluster, &vec![1; nodes]), 1_000);
                *shares.iter().max().expect("there are members") as f64 * nodes as f64 / 1_000.0
            };
            let mean = (0..200).map(imbalance).sum::<f64>() / 200.0;
            assert!(mean < bound, "max/mean on {nodes} nodes is {mean:.3} on average");
        }
    }

    /// Goal: sequential ids on sequential names look random, neither uneven nor suspiciously even. Method: the mean chi-square statistic
    /// over 200 clusters. For a random function it is the number of members minus one, here with a deviation of 2 % to 5 %.
    #[test]
    fn sequential_ids_and_names_spread_like_random_ones() {
        for nodes in [2, 3, 10, 50] {
            let weights = vec![1; nodes];
            let statistic = |cluster| chi_square(&shares(&hosts(cluster, &weights), 1_000), &weights);
            let mean = (0..200).map(statistic).sum::<f64>() / 200.0 / (nodes - 1) as f64;
            assert!((0.75..1.25).contains(&mean), "chi-square over its expectation is {mean:.3} on {nodes} nodes");
        }
    }

    /// Goal: raw sequential hashes, which only `fmix64` spreads, give even shares.
    #[test]
    fn the_mixing_alone_spreads_sequential_hashes() {
        let members: Vec<_> = (0..10).map(|name_hash| Candidate { name_hash, ..Candidate::new("", 1) }).collect();
        let mut shares = [0; 10];
        for key in 0..100_000 {
            shares[owner_of(key << 8, &members)] += 1;
        }
        assert!(chi_square(&shares, &[1; 10]) < 40.0, "{shares:?}");
    }

    /// Goal: shares follow weights. Method: chi-square over fixed inputs, with a bound above chance (9 on average, below 34 in 99.99 % of
    /// cases) and far below what an error in the logarithm would cause.
    #[test]
    fn shares_follow_weights() {
        for weights in
            [[1, 1, 1, 1, 1, 1, 1, 1, 1, 2], [1, 2, 3, 4, 5, 6, 7, 8, 9, 10], [100, 100, 100, 1, 5, 7, 9, 300, 50, 2]]
        {
            let shares = shares(&hosts(6, &weights), 50_000);
            assert!(chi_square(&shares, &weights) < 40.0, "{shares:?} for {weights:?}");
        }
    }

    /// Goal: the integer logarithm is accurate. Method: compare with `f64` in every octave, and near the top, where the winning scores of
    /// large clusters are.
    #[allow(clippy::disallowed_methods, reason = "the reference that the integer logarithm is compared with")]
    #[test]
    fn the_cost_is_the_logarithm_within_the_promised_precision() {
        assert_eq!(cost(u64::MAX) >> 1, 0);
        assert_eq!([0, 1, 1 << 32, 1 << 63].map(cost), [64 * ONE, 64 * ONE, 32 * ONE, ONE]);
        for i in 0..200_000u64 {
            let score = fmix64(i) >> (i % 64);
            let exact = 64.0 - (score.max(1) as f64).log2();
            let error = (cost(score) as f64 / ONE as f64 - exact).abs();
            assert!(error < 3e-6, "{score}: off by {error}");
        }
        for below in (20..60).map(|bits| 1u64 << bits) {
            let exact = -(-(below as f64) / 2f64.powi(64)).ln_1p() / std::f64::consts::LN_2;
            let relative = cost(below.wrapping_neg()) as f64 / ONE as f64 / exact - 1.0;
            assert!(relative.abs() < 0.002, "2^64 - {below}: off by {relative}");
        }
    }

    /// Goal: a greater score never costs more, which the shortcut in `Rank::order` relies on. Method: adjacent scores at every table step
    /// of every octave, and at random points.
    #[test]
    fn the_cost_never_rises_with_the_score() {
        let edges = (0..64)
            .flat_map(|octave| (0..STEPS as u64).map(move |i| (1u64 << octave) | ((i << 56) >> (64 - octave).min(63))));
        for score in edges.chain((0..100_000).map(|i| fmix64(i) >> (i % 64))) {
            for (lower, higher) in [(score.saturating_sub(1), score), (score, score.saturating_add(1))] {
                assert!(cost(lower) >= cost(higher), "{lower} costs less than {higher}");
            }
        }
    }
}
