//! Connections that die without a word, and logins that hang or fail.

use std::assert_matches;

use super::*;

/// Method: each round kills all connections, and the server is never told. Together they are more than the budget.
async fn check_dead_connections_are_replaced(store: Watched, proxy: &Proxy, is_direct: bool) {
    let session = store.scope.open().await;
    let mut numbers = 1..;
    for _ in 0..3 {
        store.warm_up().await;
        proxy.end_outage();
        let doomed = [(); 3].map(|()| submit(&store.scope, Operation::Scopes, Duration::from_millis(300)));
        for request in doomed {
            assert!(request.result().await.is_err());
        }
        until_it_works(&store.scope, || Operation::Renew(renewal(session, numbers.next().unwrap()))).await;
        until_it_works(&store.scope, || Operation::Scopes).await;
        assert!(!is_direct || store.backends().await <= 8);
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn dead_connections_are_replaced_and_their_backends_ended() {
    let proxy = Proxy::to(PRIMARY);
    check_dead_connections_are_replaced(Watched::with_role(&format!("port={}", proxy.port)).await, &proxy, true).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn dead_connections_to_pgbouncer_are_replaced() {
    let proxy = Proxy::to(PGBOUNCER);
    // Its pool is large, so that other tests are not held up.
    let parameters = format!("port={} dbname=large_pool", proxy.port);
    check_dead_connections_are_replaced(Watched::new(&parameters).await, &proxy, false).await;
}

/// Method: the first login of the outage would hang for ten minutes.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_further_renewal_passes_a_silent_connection_and_a_hanging_login() {
    let proxy = Proxy::to(PRIMARY);
    let store = Watched::new(&format!("port={} connect_timeout=600", proxy.port)).await;
    let session = store.scope.open().await;
    store.warm_up().await;
    let accepted = proxy.accepted.load(Relaxed);
    proxy.begin_outage();
    let _first = submit(&store.scope, Operation::Renew(renewal(session, 1)), PATIENCE);
    sleep(Duration::from_millis(1_500)).await;
    let second = submit(&store.scope, Operation::Renew(renewal(session, 2)), PATIENCE);
    for _ in 0..3_000 {
        if proxy.accepted.load(Relaxed) > accepted {
            break;
        }
        sleep(Duration::from_millis(10)).await;
    }
    proxy.end_outage();
    assert_matches!(second.result().await, Ok(Answer::Renewed(_)));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn connections_outlast_a_lock_when_no_login_is_possible() {
    let store = Watched::with_role("").await;
    let session = store.scope.open().await;
    store.warm_up().await;
    store.sql("ALTER ROLE @ PASSWORD 'changed'").await;
    let blocker = store.hold("LOCK @.slots, @.sessions").await;
    for number in 1..=2 {
        let operations = [Operation::Renew(renewal(session, number)), Operation::List(None), Operation::List(None)];
        for request in operations.map(|operation| submit(&store.scope, operation, Duration::from_millis(1_200))) {
            request.result().await.unwrap_err();
        }
    }
    drop(blocker);
    until_it_works(&store.scope, || Operation::List(None)).await;
    let mut numbers = 3..;
    until_it_works(&store.scope, || Operation::Renew(renewal(session, numbers.next().unwrap()))).await;
    assert!(store.backends().await >= 4);
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn failed_logins_are_spaced_out_and_requests_get_their_error() {
    let proxy = Proxy::to(PRIMARY);
    let store = Watched::with_role(&format!("port={}", proxy.port)).await;
    store.sql("ALTER ROLE @ PASSWORD 'changed'").await;
    let began = tokio::time::Instant::now();
    let mut refusals = 0;
    for _ in 0..100 {
        let error = submit(&store.scope, Operation::Scopes, Duration::from_millis(500)).result().await.unwrap_err();
        refusals += usize::from(matches!(error, StoreError::Authentication(_)));
        sleep(Duration::from_millis(10)).await;
    }
    assert!(refusals > 50, "{refusals}");
    assert!(proxy.accepted.load(Relaxed) <= 8 + began.elapsed().as_secs());
    store.sql("ALTER ROLE @ PASSWORD 'test-password'").await;
    until_it_works(&store.scope, || Operation::Scopes).await;
}
