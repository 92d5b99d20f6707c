//! Loading, saving and deleting the state of a child.

use std::assert_matches;

use haulout::{Config, LoadError, SaveError, StopReason};

use crate::support::{Database, Member, SCOPE, config, spec, until};

/// Goal: state belongs to the id, and tokens rise. Method: a terminate and a full stop lie between the save and the load.
#[tokio::test]
async fn state_outlives_its_child_until_it_is_deleted() {
    let database = Database::new().await;
    let mut first = database.member().await;
    let run = first.run(spec("a")).await;
    assert_eq!((run.token(), run.save(&1).await), (None, Err(SaveError::NotLoaded)));
    assert_eq!(run.load::<u64>().await, Ok(None));
    let token = run.token().unwrap();
    run.save(&7_u64).await.unwrap();
    assert_eq!((run.load().await, run.token()), (Ok(Some(7_u64)), Some(token)));
    first.supervisor.terminate_child("a").await.unwrap();
    first.leave().await;
    assert_eq!(run.save(&8_u64).await, Err(SaveError::Superseded { may_be_saved: false }));

    let mut second = database.member().await;
    let run = second.run(spec("a")).await;
    assert_eq!(run.load().await, Ok(Some(7_u64)));
    assert!(run.token().unwrap() > token);
    run.delete_saved().await.unwrap();
    assert_eq!(run.load::<u64>().await, Ok(None));
}

#[tokio::test]
async fn state_that_does_not_decode_is_never_overwritten() {
    let database = Database::new().await;
    let mut member = database.member().await;
    let run = member.run(spec("a")).await;
    run.load::<String>().await.unwrap();
    run.save("text").await.unwrap();
    assert_matches!(run.load::<u64>().await, Err(LoadError::Deserialize { .. }));
    assert_eq!(run.save(&0_u64).await, Err(SaveError::NotLoaded));
    assert_eq!(run.load().await, Ok(Some("text".to_owned())));
}

#[tokio::test]
async fn the_limit_is_16_mib() {
    let database = Database::new().await;
    let mut member = database.member().await;
    let run = member.run(spec("a")).await;
    run.load::<String>().await.unwrap();
    let largest = "x".repeat((16 << 20) - 5);
    run.save(&largest).await.unwrap();
    assert_eq!(run.save(&format!("{largest}x")).await, Err(SaveError::TooLarge { len: (16 << 20) + 1, max: 16 << 20 }));
    assert!(run.load().await == Ok(Some(largest)));
}

/// Goal: a run that has lost its token has its stop signal by the time it sees the error, and its child starts again. Method: an operator
/// deletes the state.
#[tokio::test]
async fn a_superseded_run_cannot_save_and_is_replaced() {
    let database = Database::new().await;
    let mut member = database.member().await;
    let run = member.run(spec("a")).await;
    run.load::<u64>().await.unwrap();
    run.save(&1_u64).await.unwrap();
    assert!(database.store.saved_states(&Config::default().cluster, SCOPE).delete("a").await.unwrap());
    assert_eq!(run.save(&2_u64).await, Err(SaveError::Superseded { may_be_saved: false }));
    assert_eq!(run.stop_reason(), Some(StopReason::Superseded { by: None }));
    assert_eq!(member.next_run().await.load::<u64>().await, Ok(None));
}

/// Goal: the last save wins, even if the futures of earlier ones were dropped. Method: each is polled once.
#[tokio::test]
async fn a_dropped_save_does_not_overtake_a_later_one() {
    let database = Database::new().await;
    let mut member = database.member().await;
    let run = member.run(spec("a")).await;
    run.load::<u64>().await.unwrap();
    for dropped in 0..50_u64 {
        tokio::select! {
            biased;
            _ = run.save(&dropped) => {}
            () = std::future::ready(()) => {}
        }
        run.save(&(dropped + 100)).await.unwrap();
        assert_eq!(run.load().await, Ok(Some(dropped + 100)));
    }
}

#[tokio::test]
async fn saves_of_many_children_share_requests() {
    let database = Database::new().await;
    let mut member = database.member().await;
    member.supervisor.apply("all", 1, (0..200).map(|number| spec(&format!("all/{number}")))).await.unwrap();
    let mut runs = Vec::new();
    while runs.len() < 200 {
        runs.push(member.next_run().await);
        runs.last().unwrap().load::<u64>().await.unwrap();
    }
    let stats = async || member.supervisor.node().stats().await.unwrap();
    let before = stats().await;
    let lock = database.block_writes();
    let saves: tokio::task::JoinSet<_> = runs.into_iter().map(|run| async move { run.save(&1_u64).await }).collect();
    until("a request is blocked", async || stats().await.store_requests > before.store_requests).await;
    drop(lock);
    assert!(saves.join_all().await.iter().all(Result::is_ok));
    let after = stats().await;
    assert_eq!(after.states_saved, 200);
    assert!(after.store_requests - before.store_requests < 100, "{before:?} {after:?}");
}

#[tokio::test]
async fn a_scope_without_a_store_says_so() {
    let mut member = Member::start(config(), |scope| scope).await.ready().await;
    let run = member.run(spec("a")).await;
    assert_eq!(run.load::<u64>().await, Err(LoadError::NoStore));
    assert_eq!(run.save(&1).await, Err(SaveError::NoStore));
    assert!(run.token().is_none() && run.is_authorised());
}
