//! The renewals of several scopes share a transaction, and do not wait for each other's locks.

use std::assert_matches;

use super::*;
use crate::proto::store::{Grant, Renewal};

async fn open_scopes(store: &Watched, count: usize) -> Vec<(Scope, u64)> {
    let mut scopes = Vec::new();
    for n in 0..count {
        let scope = Scope::of(&store.scope.store, "shop", &n.to_string());
        let session = scope.open().await;
        scopes.push((scope, session));
    }
    scopes
}

/// Method: a lock holds up the first renewals until all are submitted. A trigger writes the transaction into each row.
async fn check_renewals_share_a_commit(store: Watched) {
    let scopes = open_scopes(&store, 64).await;
    store.sql(&format!("DELETE FROM @.sessions WHERE id = {}", scopes[63].1)).await;
    let function = "CREATE FUNCTION @.mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.instance := txid_current(); RETURN NEW; END $$";
    let trigger = "CREATE TRIGGER mark BEFORE UPDATE ON @.sessions FOR EACH ROW EXECUTE FUNCTION @.mark()";
    store.sql(&format!("{function}; {trigger}")).await;
    for (number, renewal) in [(1, renewal as fn(u64, u64) -> Renewal), (2, acquiring)] {
        let blocker = store.hold("LOCK @.sessions").await;
        let renew =
            |(scope, session): &(Scope, u64)| submit(scope, Operation::Renew(renewal(*session, number)), PATIENCE);
        let requests = Vec::from_iter(scopes.iter().rev().map(renew));
        drop(blocker);
        for (request, (_, session)) in requests.into_iter().zip(scopes.iter().rev()) {
            match request.result().await.unwrap() {
                Answer::Renewed(renewed) => {
                    assert_eq!((renewed.previous, renewed.sessions[0].id), (number - 1, *session));
                    assert_matches!((number, &renewed.grants[..]), (1, []) | (2, [Grant::Token(_)]), "{renewed:?}");
                }
                answer => assert!(matches!(answer, Answer::SessionGone) && *session == scopes[63].1, "{answer:?}"),
            }
        }
        let commits = store.value("SELECT count(DISTINCT instance) FROM @.sessions").await;
        assert!(commits.parse::<u32>().unwrap() <= 16, "{commits}");
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn waiting_renewals_share_a_commit() {
    check_renewals_share_a_commit(Watched::new("").await).await;
    check_renewals_share_a_commit(Watched::new(&format!("port={} dbname=large_pool", port(PGBOUNCER))).await).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_failed_commit_acknowledges_no_renewal() {
    let store = Watched::new("").await;
    let scopes = open_scopes(&store, 8).await;
    let function = "CREATE FUNCTION @.fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$";
    let trigger = "CREATE CONSTRAINT TRIGGER fail AFTER UPDATE ON @.sessions INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION @.fail()";
    store.sql(&format!("{function}; {trigger}")).await;
    let requests =
        scopes.iter().map(|(scope, session)| submit(scope, Operation::Renew(renewal(*session, 1)), PATIENCE));
    for request in Vec::from_iter(requests) {
        assert_matches!(request.result().await, Err(StoreError::DiskFull(_)));
    }
}

/// Method: the waits for the counter have no timeout here, so a plain renewal behind them would never end.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_locked_counter_does_not_hold_up_plain_renewals() {
    let store = Watched::new("").await;
    let scopes = open_scopes(&store, 3).await;
    store.sql("ALTER FUNCTION @.lock_counter SET lock_timeout = 0").await;
    let blocker = store.hold("SELECT FROM @.counter FOR UPDATE").await;
    let renew = |at: usize, renewal: fn(u64, u64) -> Renewal, number| {
        submit(&scopes[at].0, Operation::Renew(renewal(scopes[at].1, number)), PATIENCE)
    };
    let mut blocked =
        vec![renew(0, acquiring, 1), submit(&store.scope, Operation::Open { session: session(1), floor: 0 }, PATIENCE)];
    store.await_backends("wait_event_type = 'Lock'", 2).await;
    blocked.push(renew(1, acquiring, 1));
    assert_matches!(renew(0, renewal, 2).result().await, Ok(Answer::Renewed(_)));
    for number in 1..=3 {
        assert_matches!(renew(2, renewal, number).result().await, Ok(Answer::Renewed(_)));
    }
    drop(blocker);
    for request in blocked {
        request.result().await.unwrap();
    }
}
