use super::*;
use crate::proto::testing::{at, member};

fn addr(number: u8) -> SocketAddr {
    member(number.into()).addr
}

fn accepts(number: u8, is_settled: bool) -> SeedReply {
    SeedReply::Accepts { who: member(number.into()), is_settled }
}

fn refuses(is_settled: bool) -> SeedReply {
    SeedReply::Refuses { is_settled, cause: RefusalCause::Other, reason: "it has another key".into() }
}

/// Returns the admission of a node whose seeds have given these replies.
fn visited(reply: &[SeedReply]) -> Admission {
    let addrs: Vec<SocketAddr> = (0..reply.len() as u8).map(addr).collect();
    let seeds = addrs.iter().map(ToString::to_string).collect();
    let mut admission = Admission::new(at(0), &Config { seeds, ..Config::default() });
    admission.note_all_lookups(&addrs);
    for (number, (addr, reply)) in (0..).zip(addrs.into_iter().zip(reply)) {
        admission.begin(at(0), addr, ConnId(number), number);
        assert!(admission.note_reply(at(1), ConnId(number), reply.clone()));
    }
    admission
}

fn is_refused(admission: &Admission) -> bool {
    matches!(admission.standing(at(1), false), Standing::Refused { .. })
}

/// Goal: neither one misconfigured node nor a shared wrong key decides for all. Method: a table of replies, and whether this node is
/// refused.
#[test]
fn a_cluster_can_refuse_a_node_but_one_misconfigured_node_cannot() {
    let table: [(&[SeedReply], bool); 9] = [
        (&[refuses(true)], true),
        (&[refuses(false)], true),
        (&[SeedReply::Nothing], false),
        (&[refuses(true), accepts(1, true)], false),
        (&[refuses(true), accepts(1, false)], true),
        (&[refuses(false), accepts(1, false)], false),
        (&[refuses(true), accepts(1, false), accepts(2, false)], false),
        (&[refuses(true), refuses(true), accepts(2, false)], true),
        (&[refuses(true), SeedReply::Myself], true),
    ];
    for (reply, expected) in table {
        let mut admission = visited(reply);
        assert_eq!(is_refused(&admission), expected, "{reply:?}");
        admission.note_settled();
        assert!(!is_refused(&admission), "a settled node belongs to a cluster");
    }
}

/// Goal: a refusal ends with the session of its address, unless a seed has had that address too.
#[test]
fn only_a_refusal_that_the_store_has_led_to_ends_with_its_session() {
    let scope = ScopeId::of("s");
    for is_seed in [false, true] {
        let mut admission = Admission::new(at(0), &Config::default());
        if is_seed {
            admission.note_all_lookups(&[addr(0)]);
        }
        admission.note_store_seeds(scope, vec![addr(0)], Rules::default());
        admission.begin(at(0), addr(0), ConnId(0), 0);
        admission.note_reply(at(1), ConnId(0), refuses(true));
        admission.note_all_lookups(&[]);
        admission.note_store_seeds(scope, vec![addr(0)], Rules::default());
        assert!(is_refused(&admission));
        admission.note_store_seeds(scope, Vec::new(), Rules::default());
        assert_eq!(is_refused(&admission), is_seed);
    }
}

/// Goal: no seed is joined before datagrams have passed both ways. Method: a seed that calls back and answers, step by step.
#[test]
fn a_seed_is_joined_when_datagrams_pass_both_ways() {
    let mut admission = visited(&[accepts(0, true)]);
    assert_eq!(admission.steps(at(1), false, Rules::default()), Steps::default(), "it has not called");
    admission.take_number(at(2), 0);
    let ask = vec![(addr(0), question(0))];
    assert_eq!(admission.steps(at(2), false, Rules::default()), Steps { ask: ask.clone(), ..Steps::default() });
    assert_eq!(admission.steps(at(3), false, Rules::default()), Steps::default(), "it was asked just now");
    assert_eq!(admission.steps(at(200), false, Rules::default()), Steps { ask, ..Steps::default() });
    admission.take_number(at(201), question(0));
    assert_eq!(admission.steps(at(201), false, Rules::default()), Steps { join: vec![addr(0)], ..Steps::default() });
    assert_eq!(admission.steps(at(202), false, Rules::default()), Steps::default(), "once");
}

/// Goal: if TCP passes and UDP does not, the node reports that and runs nothing. A pause of the process does not count.
#[test]
fn a_node_without_udp_reports_that() {
    let mut admission = visited(&[accepts(0, true)]);
    assert_eq!(admission.standing(at(3_000), false), Standing::Looking);
    assert_eq!(admission.standing(at(3_001), false), Standing::Unheard { seed: addr(0) });
    assert_eq!(admission.steps(at(3_001), false, Rules::default()).visit, [addr(0)]);
    admission.restart(at(9_000));
    assert_eq!(admission.standing(at(9_001), false), Standing::Looking);
    admission.take_number(at(9_002), question(0));
    assert_eq!(admission.standing(at(10_000), false), Standing::Looking);
}

/// Goal: a node starts alone only when all seeds were tried and were silent for `settle_timeout`, or after half a minute. Method: one name
/// that resolves late and one that does not exist, on a network and on loopback.
#[test]
fn a_node_is_alone_when_all_seeds_were_tried_in_vain() {
    let config = |bind: &str| Config {
        seeds: vec!["a:1".into(), "b:1".into()],
        bind: bind.parse().expect("an address"),
        ..Config::default()
    };
    let mut admission = Admission::new(at(0), &config("10.0.0.9:7946"));
    admission.note_lookup(0, Lookup::Found(vec![addr(1)]));
    admission.begin(at(0), addr(1), ConnId(1), 1);
    admission.note_reply(at(1), ConnId(1), SeedReply::Nothing);
    assert_eq!(admission.standing(at(29_999), false), Standing::Looking, "the other name is unresolved");
    assert_eq!(admission.standing(at(30_000), false), Standing::Alone);
    admission.note_lookup(1, Lookup::Missing);
    assert_eq!(admission.standing(at(2_000), false), Standing::Looking, "the name may still appear");
    let mut local = Admission::new(at(0), &config("127.0.0.1:7946"));
    for seed in [0, 1] {
        local.note_lookup(seed, Lookup::Missing);
    }
    assert_eq!(local.standing(at(1_999), false), Standing::Looking);
    assert_eq!(local.standing(at(2_000), false), Standing::Unresolved { seed: "a:1".into() });
    local.do_without_seeds();
    assert_eq!(local.standing(at(2_000), false), Standing::Alone);
    assert_eq!(local.standing(at(1), true), Standing::Member);
    assert_eq!(
        Admission::new(at(0), &Config::default()).standing(at(0), false),
        Standing::Alone,
        "no other node can know of it"
    );
}

/// Goal: one broken connection does not make a node forget a seed that accepted it. Method: the seed replies once, then falls silent.
#[test]
fn a_seed_that_falls_silent_is_awaited_for_a_while() {
    let mut admission = visited(&[accepts(0, true)]);
    admission.begin(at(2_000), addr(0), ConnId(9), 0);
    admission.note_reply(at(2_100), ConnId(9), SeedReply::Nothing);
    assert_eq!(admission.standing(at(9_999), false), Standing::Looking);
    assert_eq!(admission.standing(at(10_001), false), Standing::Alone);
}

/// Goal: all addresses of a name are visited, the unvisited ones first. Method: forty addresses, sixteen at a time.
#[test]
fn all_addresses_of_a_name_are_visited() {
    let addrs: Vec<SocketAddr> = (0..40).map(addr).collect();
    let mut admission = Admission::new(at(0), &Config::default());
    let mut visited = std::collections::BTreeSet::new();
    for round in 0..3 {
        let chosen = admission.choose(at(round), addrs.clone(), |bound| bound / 2);
        assert_eq!(chosen.len(), VISITS_MAX);
        for addr in chosen {
            let conn = ConnId(visited.len() as u64 + round * 100);
            admission.begin(at(round), addr, conn, 0);
            admission.note_reply(at(round), conn, SeedReply::Nothing);
            visited.insert(addr);
        }
    }
    assert_eq!(visited.len(), addrs.len());
}

/// Goal: a refusal ends when the refusing node is gone. Method: the name resolves elsewhere after the refusal, as when a pod is replaced.
/// The old address is visited until it is silent.
#[test]
fn a_refusal_ends_when_the_refusing_node_is_gone() {
    let mut admission = visited(&[refuses(true)]);
    admission.note_all_lookups(&[addr(7)]);
    assert_eq!(admission.addrs(), [addr(0), addr(7)]);
    assert!(is_refused(&admission), "it may still be there");
    admission.begin(at(2), addr(0), ConnId(9), 9);
    assert!(admission.note_reply(at(3), ConnId(9), SeedReply::Nothing) && !is_refused(&admission));
    assert_eq!(admission.addrs(), [addr(7)]);
}
