//! Concurrent reads, puts and deletes of saved states, which share their statements.

use std::assert_matches;
use std::task::{Context, Waker};

use tokio::task::JoinSet;

use super::support::*;
use crate::proto::store::{ANSWER_BYTES_TARGET, Grant};
use crate::runtime::store::DeleteStateError;
use crate::spec::ChildId;

super::for_each_back_end!(
    each_call_gets_its_own_result,
    states_that_fill_several_answers_are_all_read_and_replaced,
    changes_of_one_child_take_turns,
    calls_that_are_not_polled_hold_nobody_up,
);

fn id(number: usize) -> ChildId {
    ChildId::new(number.to_string()).unwrap()
}

/// Method: two scopes have the same ids. Every third id has no state, and one is locked.
async fn each_call_gets_its_own_result(place: Place) {
    let scope = place.connect().await;
    let mut puts = JoinSet::new();
    for (name, number) in
        (0..600).filter(|number| number % 3 > 0).flat_map(|number| [("bank", number), ("other", number)])
    {
        let states = scope.store.saved_states("shop", name);
        puts.spawn(async move { states.put(&id(number), format!("{name} {number}")).await.unwrap() });
    }
    puts.join_all().await;
    let session = scope.open().await;
    assert_matches!(scope.acquire(session, 1, "5").await, Grant::Token(_));

    let mut calls = JoinSet::new();
    for number in 0..600 {
        let bank = scope.store.saved_states("shop", "bank");
        let other = scope.store.saved_states("shop", "other");
        calls.spawn(async move {
            if number == 5 {
                assert_eq!(bank.put(&id(number), "new").await, Err(DeleteStateError::Locked));
            } else {
                assert_eq!(bank.delete(id(number).as_bytes()).await, Ok(number % 3 > 0));
            }
            let kept = other.get(id(number).as_bytes()).await.unwrap().map(|state| state.bytes().to_vec());
            assert_eq!(kept, (number % 3 > 0).then(|| format!("other {number}").into_bytes()));
        });
    }
    calls.join_all().await;
    let left = scope.store.saved_states("shop", "bank").page(None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|state| state.bytes())), [b"bank 5"]);
}

/// Method: a buffered stream leaves its calls like this while the body of its loop waits for a call of its own.
async fn calls_that_are_not_polled_hold_nobody_up(place: Place) {
    let states = place.connect().await.store.saved_states("shop", "bank");
    let mut reads = Vec::from_iter((0..16).map(|_| Box::pin(states.get("other"))));
    reads.retain_mut(|read| read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());

    let put = tokio::time::timeout(std::time::Duration::from_mins(1), states.put(&id(1), "new")).await;
    assert_eq!(put, Ok(Ok(())));
    for read in reads {
        assert!(read.await.unwrap().is_none());
    }
}

/// Method: the states need more answers than a change has attempts.
async fn states_that_fill_several_answers_are_all_read_and_replaced(place: Place) {
    const COUNT: usize = 26;
    let states = place.connect().await.store.saved_states("shop", "bank");
    for number in 0..COUNT {
        states.put(&id(number), vec![number as u8; ANSWER_BYTES_TARGET + 1]).await.unwrap();
    }
    for replaces in [false, true] {
        let mut calls = JoinSet::new();
        for number in 0..COUNT {
            let states = states.clone();
            calls.spawn(async move {
                if replaces {
                    states.put(&id(number), vec![number as u8]).await.unwrap();
                }
                let state = states.get(id(number).as_bytes()).await.unwrap().unwrap();
                assert_eq!((state.bytes()[0], state.bytes().len() == 1), (number as u8, replaces));
            });
        }
        calls.join_all().await;
    }
}

async fn changes_of_one_child_take_turns(place: Place) {
    let states = place.connect().await.store.saved_states("shop", "bank");
    let mut puts = JoinSet::new();
    for value in 0..8 {
        let states = states.clone();
        puts.spawn(async move { states.put(&id(1), vec![value]).await.unwrap() });
    }
    puts.join_all().await;
    assert_matches!(states.get("1").await.unwrap().unwrap().bytes(), [0..8]);
}
