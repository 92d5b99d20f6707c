//! The checks for messages keep out of the way of other requests (O12).

use std::assert_matches;

use super::*;

const PIDS: &str = "SELECT string_agg(pid::text, ',') FROM pg_stat_activity WHERE application_name = '@'";

/// Method: a lock holds a check up. The other requests then find all connections that they had before the first check.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_check_takes_no_connection_of_other_requests() {
    let store = Watched::new("").await;
    store.scope.open().await;
    store.warm_up().await;
    let former = store.value(PIDS).await;
    store.scope.check_scopes(&["bank"]).await;

    let blocker = store.hold("LOCK @.outside_messages").await;
    let check = submit(&store.scope, Operation::CheckOutside, PATIENCE);
    store.await_backends(&format!("wait_event_type = 'Lock' AND pid NOT IN ({former})"), 1).await;
    store.use_three(&format!("pid IN ({former})")).await;
    assert_eq!(store.backends().await, 5);

    drop(blocker);
    assert_matches!(check.result().await, Ok(Answer::Checked(checked)) if checked.last_number.is_some());
}

/// Method: the role may have only the two connections that the store needs for its sessions and its data.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn checks_are_skipped_if_the_server_has_no_further_connection() {
    let store = Watched::with_role("").await;
    store.scope.open().await;
    store.scope.run(Operation::Probe).await.unwrap();
    store.sql("ALTER ROLE @ CONNECTION LIMIT 2").await;
    for _ in 0..50 {
        let checked = store.scope.run(Operation::CheckOutside).await;
        assert_matches!(checked, Ok(Answer::Checked(checked)) if checked.last_number.is_none());
        store.scope.run(Operation::Probe).await.unwrap();
    }
}

/// Method: the checks have the last connection that the role may have, and a second request for data then needs it.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn other_requests_take_the_connection_of_the_checks_if_they_need_it() {
    let store = Watched::with_role("").await;
    store.scope.open().await;
    store.scope.run(Operation::Probe).await.unwrap();
    store.scope.check_scopes(&["bank"]).await;
    store.sql("ALTER ROLE @ CONNECTION LIMIT 3").await;

    let blocker = store.hold("LOCK @.slots").await;
    let requests = [(); 2].map(|()| submit(&store.scope, Operation::List(None), PATIENCE));
    store.await_backends("wait_event_type = 'Lock'", 2).await;
    drop(blocker);
    for request in requests {
        request.result().await.unwrap();
    }
}
