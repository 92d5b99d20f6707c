//! Commits that wait for a synchronous standby which is away.

use std::assert_matches;
use std::ops::RangeFrom;

use super::*;

const WAITING: &str = "wait_event = 'SyncRep'";

/// Makes the store's renewals and saves wait for the standby, or no longer.
async fn set_waiting(store: &Watched, waits: bool) {
    let value = if waits { "on" } else { "local" };
    let body =
        format!("BEGIN PERFORM set_config('synchronous_commit', '{value}', true), txid_current(); RETURN NULL; END");
    store.sql(&format!("CREATE OR REPLACE FUNCTION @.wait() RETURNS trigger LANGUAGE plpgsql AS $$ {body} $$")).await;
    for table in ["sessions", "slots"].into_iter().filter(|_| waits) {
        store.sql(&format!("CREATE TRIGGER wait AFTER UPDATE ON @.{table} EXECUTE FUNCTION @.wait()")).await;
    }
}

async fn cancel_waits(store: &Watched) {
    store
        .sql(&format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = '@' AND {WAITING}"))
        .await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_cancelled_wait_is_not_an_acknowledgement() {
    let direct = format!("port={} options='-c client_min_messages=error'", port(NO_STANDBY));
    for parameters in [direct, format!("port={} dbname=no_standby", port(PGBOUNCER))] {
        let store = Watched::connect(NO_STANDBY, unique_name(), &parameters).await;
        let session = store.scope.open().await;
        let (token, _) = store.scope.load("a", 1).await;
        set_waiting(&store, true).await;
        let requests = [save("a", token, 1, b""), Operation::Renew(renewal(session, 1))];
        let requests = requests.map(|operation| submit(&store.scope, operation, PATIENCE));
        store.await_backends(WAITING, 2).await;
        cancel_waits(&store).await;
        for request in requests {
            assert_eq!(request.result().await.unwrap_err(), StoreError::NotReplicated);
        }
        set_waiting(&store, false).await;
        store.scope.save("a", token, 1, b"").await;
        store.scope.renew(renewal(session, 2)).await;
    }
}

/// Method: requests keep coming, each for a row of its own. The proxy closes all connections now and then, which ends no backend.
async fn check_waiting_backends_are_limited(server: &str, parameters: &str) {
    let proxy = Proxy::to(server);
    let store = Watched::connect(NO_STANDBY, unique_name(), &format!("port={} {parameters}", proxy.port)).await;
    let mut requests = Vec::new();
    for n in 0..24 {
        let id = n.to_string();
        let session = store.scope.open().await;
        requests.push([save(&id, store.scope.load(&id, 1).await.0, 1, b""), Operation::Renew(renewal(session, 1))]);
    }
    set_waiting(&store, true).await;
    for (n, operations) in requests.into_iter().enumerate() {
        for request in operations.map(|operation| submit(&store.scope, operation, Duration::from_millis(200))) {
            request.result().await.unwrap_err();
        }
        if n % 6 == 2 {
            proxy.close_all();
            sleep(Duration::from_millis(50)).await;
        }
        let waiting: usize = value(&store.admin, &store.count_sql(WAITING)).await.parse().unwrap();
        assert!(waiting <= 7, "{waiting} backends wait");
    }
    assert!(proxy.accepted.load(Relaxed) < 30);
    set_waiting(&store, false).await;
    cancel_waits(&store).await;
    until_it_works(&store.scope, || Operation::Open { session: session(1), floor: 0 }).await;
    until_it_works(&store.scope, || Operation::Scopes).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn abandoned_backends_count_until_they_are_gone() {
    check_waiting_backends_are_limited(NO_STANDBY, "").await;
    check_waiting_backends_are_limited(PGBOUNCER, "dbname=no_standby").await;
}

/// Repeats a renewal, which waits for the standby, until its error is the expected one.
async fn await_error(
    store: &Watched,
    session: u64,
    numbers: &mut RangeFrom<u64>,
    is_expected: impl Fn(&StoreError) -> bool,
) {
    let mut last = None;
    for number in numbers.take(200) {
        let request = submit(&store.scope, Operation::Renew(renewal(session, number)), Duration::from_millis(700));
        let error = request.result().await.unwrap_err();
        if is_expected(&error) {
            return;
        }
        last = Some(error);
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the last error is {last:?}");
}

/// Method: the name moves to a server with the same system identifier and timeline, which has a copy of the store.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_server_that_waits_for_its_standby_is_named_and_not_left_for_a_copy() {
    let proxy = Proxy::to(NO_STANDBY);
    let store = Watched::connect(NO_STANDBY, unique_name(), &format!("port={}", proxy.port)).await;
    let session = store.scope.open().await;
    let id = store.value("SELECT id FROM @.store").await;
    let copy = Store::schema_sql(&store.name).unwrap() + &format!("; UPDATE {}.store SET id = {id}", store.name);
    admin().await.batch_execute(&copy).await.unwrap();
    let mut numbers = 1..;

    set_waiting(&store, true).await;
    await_error(&store, session, &mut numbers, |error| *error == StoreError::NoStandby).await;
    proxy.point_to(PRIMARY);
    // The copy lacks the session, so it would answer a renewal at once.
    let accepted = proxy.accepted.load(Relaxed);
    await_error(&store, session, &mut numbers, |_| proxy.accepted.load(Relaxed) >= accepted + 3).await;

    set_waiting(&store, false).await;
    cancel_waits(&store).await;
    let answer = until_it_works(&store.scope, || Operation::Renew(renewal(session, numbers.next().unwrap()))).await;
    assert_matches!(answer, Answer::Renewed(_));
}
