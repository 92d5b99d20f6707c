use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use super::*;
use crate::config::Config;
use crate::proto::{Fanout, FaultSites, InstanceId, NodeParams, Rules, Time};

fn state() -> SharedState {
    let birth = NodeParams {
        addr: ([127, 0, 0, 1], 7946).into(),
        instance: InstanceId::new(1),
        seed: [0; 32],
        wall_ms_at_zero: 0,
        rules: Rules::default(),
        fault_sites: FaultSites::default(),
        fanout: Fanout::default(),
    };
    let config = Config { name: Some("seal".into()), ..Config::default() };
    SharedState::new(Node::new(&config, birth, Time::ZERO + Duration::from_secs(1)).unwrap())
}

fn name(node: &Node) -> String {
    node.name().to_owned()
}

#[test]
fn a_handle_reads_while_the_loop_is_idle_or_reading() {
    let state = state();
    let view = state.view();
    assert_eq!(view.peek(name).as_deref(), Some("seal"));
    let _looking = state.read();
    assert_eq!(view.peek(name).as_deref(), Some("seal"));
}

#[test]
fn a_handle_does_not_wait_for_a_loop_that_is_at_work() {
    let state = state();
    let view = state.view();
    let working = state.write();
    assert_eq!(view.peek(name), None);
    drop(working);
    assert!(view.peek(name).is_some());
}

/// Goal: the state is not read after the loop has panicked. Method: panic while holding the lock.
#[test]
fn a_handle_reads_nothing_of_a_loop_that_panicked_or_is_gone() {
    let state = state();
    let view = state.view();
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        let _working = state.write();
        panic!("a bug");
    }));
    assert!(panicked.is_err());
    assert_eq!(view.peek(name), None);
    drop(state);
    assert_eq!(view.peek(name), None);
}
