//! `check_token`, and what happens while a user's transaction holds a row.

use std::assert_matches;

use super::*;
use crate::proto::store::{Answer, Basis, Grant, Load, Loaded, Operation, Renewal, Saved};

/// Returns the message of the check's error, if it fails.
async fn refusal(place: &Place, id: &str, token: u64) -> Option<String> {
    let error =
        admin().await.batch_execute(&place.expand(&format!("SELECT @check_token({id}, {token})"))).await.err()?;
    assert_eq!(error.code().unwrap().code(), "HL003", "{error:?}");
    Some(error.as_db_error().unwrap().message().to_owned())
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_checked_token_blocks_a_grant_but_not_a_save() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let user = admin().await;
    let old = scope.open().await;
    let new = scope.open().await;
    let Grant::Token(token) = scope.acquire(old, 1, "job").await else { panic!("no grant") };
    user.batch_execute(&place.expand(&format!("BEGIN; SELECT @check_token('job', {token})"))).await.unwrap();
    assert_eq!(value(&user, "SHOW idle_in_transaction_session_timeout").await, "10s");

    let reload =
        Load { key: key("job"), basis: Basis::Token { token, number: 1 }, other_kinds: [].into(), takes_large: true };
    assert_eq!(scope.load_all(vec![reload]).await, [Loaded::State(token, None)]);
    assert_eq!(scope.save("job", token, 2, b"saved").await, Saved::Done);
    assert_eq!(scope.renew(Renewal { release: vec![key("job")], ..renewal(old, 2) }).await.released, [false]);
    assert_eq!(scope.renew(Renewal { expire: vec![(old, 2)], ..renewal(new, 1) }).await.sessions.len(), 1);
    assert!(refusal(&place, "'job'", token).await.unwrap().contains("has lost its lock"));
    assert_eq!(scope.acquire(new, 2, "job").await, Grant::Busy);
    assert_eq!(scope.load_all(vec![first_load("job", 1)]).await, [Loaded::Busy]);

    user.batch_execute("COMMIT").await.unwrap();
    assert_eq!(value(&user, "SHOW idle_in_transaction_session_timeout").await, "0");
    let Grant::Token(next) = scope.acquire(new, 3, "job").await else { panic!("no grant") };
    assert!(refusal(&place, "'job'", token).await.unwrap().contains("of child 'job' is not current"));
    assert_eq!(refusal(&place, "'job'", next).await, None);
    scope.renew(Renewal { release: vec![key("job")], ..renewal(new, 4) }).await;
    assert!(refusal(&place, "'job'", next).await.is_some());
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_token_of_a_load_is_checked_with_its_id() {
    let place = Place::postgres(PRIMARY);
    let (token, _) = place.connect().await.load("a\0", 1).await;
    assert_eq!(refusal(&place, r"'\x6100'::bytea", token).await, None);
    for id in ["'a'", "NULL"] {
        assert!(refusal(&place, id, token).await.is_some());
    }
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_frozen_transaction_is_ended_after_a_lease() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let user = admin().await;
    let session = scope.open().await;
    place.sql("UPDATE @sessions SET lease_ms = 1000").await;
    let Grant::Token(token) = scope.acquire(session, 1, "job").await else { panic!("no grant") };
    let pid =
        value(&user, &place.expand(&format!("BEGIN; SELECT pg_backend_pid(), @check_token('job', {token})"))).await;
    await_value(&admin().await, &format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"), "0").await;
    assert_matches!(scope.acquire(session, 2, "job").await, Grant::Token(_));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn locked_rows_are_skipped() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let user = admin().await;
    let own = scope.open().await;
    let other = scope.open().await;
    let (token, _) = scope.load("a", 1).await;
    let locks = format!("BEGIN; SELECT FROM @slots FOR UPDATE; SELECT FROM @sessions WHERE id = {other} FOR UPDATE");
    user.batch_execute(&place.expand(&format!("{locks}; SELECT FROM @counter, @scopes FOR UPDATE"))).await.unwrap();
    assert_eq!(scope.save("a", token, 1, b"").await, Saved::Busy);
    assert_matches!(scope.run(Operation::Forget(vec![(key("a"), token)])).await, Ok(Answer::Done));
    assert_eq!(scope.renew(Renewal { expire: vec![(other, 0)], ..renewal(own, 1) }).await.sessions.len(), 2);
    user.batch_execute("COMMIT").await.unwrap();
    assert_eq!(scope.save("a", token, 1, b"").await, Saved::Done);
}

/// Goal: a repetition commits a write, and so waits for a synchronous standby. Method: the row gets a new version each time.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn repetitions_really_write() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let admin = admin().await;
    let (token, _) = scope.load("a", 1).await;
    let load = Operation::Load { instance: crate::InstanceId::new(1), floor: 0, loads: vec![first_load("a", 1)] };
    for (table, operation) in [("slots", load), ("slots", save("a", token, 1, b"")), ("scopes", write(Vec::new()))] {
        let version = place.expand(&format!("SELECT xmin FROM @{table}"));
        scope.run(operation.clone()).await.unwrap();
        let before = value(&admin, &version).await;
        scope.run(operation).await.unwrap();
        assert_ne!(value(&admin, &version).await, before);
    }
}
