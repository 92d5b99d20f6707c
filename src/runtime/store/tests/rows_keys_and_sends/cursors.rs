//! The cursors of moves in PostgreSQL, and deletes with keys.

use std::sync::Arc;

use crate::proto::store::messages::{Polled, Scan};
use crate::proto::store::outside_messages::{MOVED_MAX, OutsideStatus};
use crate::proto::store::{Answer, Erased, Operation};
use crate::runtime::codec::jsonb;
use crate::runtime::store::postgres::tests::{PRIMARY, admin, client, required};
use crate::runtime::store::tests::messages::plans::{calling, reads};
use crate::runtime::store::tests::messages::setting_alarm;
use crate::runtime::store::tests::postgres::{GRANTS, holding};
use crate::runtime::store::tests::support::*;

async fn poll(scope: &Scope) -> Polled {
    let poll = Operation::Poll { count_max: 0, counts_overdue: true, reports_outside: true, scan: Scan::default() };
    match scope.run(poll).await {
        Ok(Answer::Polled(polled)) => polled,
        other => panic!("{other:?}"),
    }
}

/// Moves as a node does: while polls report messages. Returns how many it has moved.
async fn follow_polls(scope: &Scope) -> usize {
    let mut count = 0;
    while poll(scope).await.outside == Some(OutsideStatus::Waiting) {
        let moved = scope.move_outside().await.count;
        if moved == 0 {
            break;
        }
        count += moved;
    }
    count
}

/// Draws so many numbers that the open senders are listed, and lets the head catch up.
async fn advance_head(place: &Place, scope: &Scope) {
    place.sql("SELECT count(nextval('@outside_messages_number_seq')) FROM generate_series(1, 11000)").await;
    for _ in 0..2 {
        assert_eq!(scope.move_outside().await.count, 0);
    }
}

/// Goal: O2. Method: one sender commits, and one rolls back, after thousands of later messages have been moved.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_late_commit_is_found_far_behind_the_head() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    let late =
        holding(&place, &format!("SAVEPOINT inner_one; {}; RELEASE inner_one", place.backlog("late/a", 2))).await;
    let aborted = holding(&place, &place.backlog("aborted/a", 1)).await;
    for _ in 0..3 {
        place.sql(&place.backlog("order/a", MOVED_MAX + 1)).await;
        assert_eq!(follow_polls(&scope).await, MOVED_MAX + 1);
        advance_head(&place, &scope).await;
    }
    aborted.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(follow_polls(&scope).await, 0);
    late.batch_execute("COMMIT").await.unwrap();
    assert_eq!((follow_polls(&scope).await, place.arrived(&scope, "late/a").await), (2, vec![1, 2]));
    scope.move_outside().await;
    assert_eq!(poll(&scope).await.outside, Some(OutsideStatus::Empty));
}

/// Goal: O2. Method: the head stays behind, because few numbers are drawn.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_poll_finds_a_late_commit_of_a_sender_that_was_never_listed() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    advance_head(&place, &scope).await;
    let late = holding(&place, &place.backlog("late/a", 2)).await;
    place.sql(&place.backlog("order/a", 2_000)).await;
    assert_eq!(follow_polls(&scope).await, 2_000);
    assert_eq!(poll(&scope).await.outside, Some(OutsideStatus::Empty));
    late.batch_execute("COMMIT").await.unwrap();
    assert_eq!(follow_polls(&scope).await, 2);
}

/// Goal: O2. Method: a sender is stalled between drawing a number and writing its row, through two listings. Its next message must not
/// overtake that one.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_sender_without_a_transaction_id_keeps_its_order() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    // The first number is logged, which takes a transaction id.
    let draw = "SELECT nextval('@outside_messages_number_seq')";
    place.sql(draw).await;
    let stalled = holding(&place, &format!("LOCK @outside_messages IN ROW EXCLUSIVE MODE; {draw}")).await;
    for _ in 0..2 {
        advance_head(&place, &scope).await;
    }
    let insert = "INSERT INTO @outside_messages (scope, number, target, name, body, digest, sent) OVERRIDING SYSTEM VALUE \
                  VALUES (1, lastval(), 'order/a', '0', '', 0, 1); COMMIT";
    stalled.batch_execute(&place.expand(insert)).await.unwrap();
    place.sql(&place.backlog("order/a", 1)).await;
    scope.move_outside().await;
    assert_eq!(place.arrived(&scope, "order/a").await, [0, 1]);
}

/// Method: the rights are revoked in a database of its own. The second backlog is large enough for a listing.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn moves_need_no_right_on_the_locks_of_the_server() {
    let name = unique_name();
    admin().await.batch_execute(&format!("CREATE DATABASE {name} TEMPLATE template0")).await.unwrap();
    let server = format!("{}/{name}", required(PRIMARY).trim_end_matches("/haulout"));
    let owner = client(&server).await;
    let place = Place::Postgres { server, schema: name.clone() };
    place.connect().await;
    let revoke = "REVOKE SELECT ON pg_locks FROM PUBLIC; REVOKE EXECUTE ON FUNCTION pg_lock_status FROM PUBLIC";
    let setup = format!("CREATE ROLE NAME LOGIN PASSWORD 'test-password'; {GRANTS}; {revoke}");
    owner.batch_execute(&setup.replace("NAME", &name)).await.unwrap();

    let scope = Scope::connect(place.url().replace("//haulout:", &format!("//{name}:"))).await;
    scope.accept().await;
    for (to, count) in [("order/a", 3), ("order/b", 11_000)] {
        owner.batch_execute(&place.expand(&place.backlog(to, count))).await.unwrap();
        follow_polls(&scope).await;
        assert_eq!(place.arrived(&scope, to).await, Vec::from_iter(1..=count));
    }
    assert_eq!(poll(&scope).await.outside, Some(OutsideStatus::Empty));
}

/// Goal: O12. Method: a later message is moved while a sender is still open.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_check_finds_a_sender_when_it_commits() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    let open = holding(&place, &place.sending(&[])).await;
    assert!(!scope.check_outside().await);
    place.sql(&place.sending(&[])).await;
    assert_eq!(scope.move_outside().await.count, 1);
    assert!(!scope.check_outside().await);

    open.batch_execute("COMMIT").await.unwrap();
    assert!(scope.check_outside().await);
    assert_eq!(scope.move_outside().await.count, 1);
}

/// Goal: O2. Method: each sender numbers its messages, and commits after pauses of different lengths, while three nodes move. With
/// the wide steps between the numbers, the nodes list the open senders all the time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn overlapping_senders_lose_nothing_and_keep_their_order() {
    for step in [1, 3_000] {
        send_and_move(step).await;
    }
}

async fn send_and_move(step: usize) {
    const SENT: usize = 150;
    let place = Arc::new(Place::postgres(PRIMARY));
    let nodes = [place.connect().await, place.connect().await, place.connect().await];
    nodes[0].accept().await;
    place.sql(&format!("ALTER TABLE @outside_messages ALTER number SET INCREMENT BY {step}")).await;
    let mut senders = tokio::task::JoinSet::new();
    for sender in 0..6 {
        let place = place.clone();
        senders.spawn(async move {
            let client = admin().await;
            for number in 0..SENT {
                let insert = format!(
                    "BEGIN; INSERT INTO @outside_messages (scope, target, name, body, digest, sent) \
                     VALUES (1, 'kind{}/{sender}', '{number}', '', 0, 1); SELECT pg_sleep({} * 0.001); COMMIT",
                    sender % 2,
                    (number + sender) % 5,
                );
                client.batch_execute(&place.expand(&insert)).await.unwrap();
            }
        });
    }
    while !senders.is_empty() {
        tokio::join!(nodes[0].move_outside(), nodes[1].move_outside(), nodes[2].move_outside());
        if let Some(result) = senders.try_join_next() {
            result.unwrap();
        }
    }
    nodes[0].move_outside().await;
    for sender in 0..6 {
        assert_eq!(place.arrived(&nodes[0], &format!("kind{}/{sender}", sender % 2)).await, Vec::from_iter(0..SENT));
    }
}

/// Method: a restore brings back a message that was moved, and then sets the sequence back too.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_message_that_a_restore_puts_behind_the_cursor_is_moved() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    place.sql(&place.backlog("order/a", 10)).await;
    assert_eq!(follow_polls(&scope).await, 10);
    advance_head(&place, &scope).await;
    let restored = "INSERT INTO @outside_messages (scope, number, target, name, body, digest, sent) OVERRIDING SYSTEM VALUE \
                    VALUES (1, 3, 'order/b', '1', '', 0, 1)";
    place.sql(restored).await;
    assert_eq!(follow_polls(&scope).await, 1);
    advance_head(&place, &scope).await;
    place.sql(&format!("ALTER SEQUENCE @outside_messages_number_seq RESTART; {}", place.backlog("order/c", 2))).await;
    assert_eq!(follow_polls(&scope).await, 2);
}

/// Method: an open snapshot keeps the rows of 20,000 moved messages in the index.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_move_and_a_poll_pass_no_dead_rows_behind_the_head() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    let _dump = holding(&place, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT FROM @store").await;
    place.sql(&format!("{}; DELETE FROM @outside_messages", place.backlog("order/a", 20_000))).await;
    place.sql(&place.backlog("order/a", 5)).await;
    let calls = [
        ("claim_with_cursor", "2, 999, 0, 0, 0, '', '{}', false, 20000, 20000"),
        ("move_next", "1, 1000, 999999, 500000, 1000, 20000, '{}', '{}', 20000, '{}', '{}', '{}'"),
        ("move_outside", "1, 1000, 999999"),
    ];
    let [polled, moved, from_start] = reads(&place, &admin().await, &calls.map(calling)).await[..] else { panic!() };
    assert!(polled < 50 && moved < 400 && from_start > 20_000, "{polled}, {moved}, {from_start}");
}

/// Goal: O8. Method: the erase has another token, meets a locked slot, and meets a locked wake row after it has deleted the keys.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn keys_go_with_the_state_or_not_at_all() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    let (token, _) = scope.load("order/1", 1).await;
    scope.commit("order/1", token, 1, setting_alarm("order/1")).await;
    place.sql("INSERT INTO @request_keys VALUES (1, 'order/1', 'ck', 0, '', 9000000000000000)").await;
    let erase = async |token| {
        let answer =
            scope.run(Operation::Erase { floor: 0, slots: vec![(key("order/1"), token)], with_keys: true }).await;
        let Ok(Answer::Erased(all)) = answer else { panic!("{answer:?}") };
        (all[0], place.number("SELECT (SELECT count(*) FROM @request_keys) + count(*) FROM @slots").await)
    };
    assert_eq!(erase(0).await, (Erased::Token(token), 2));
    for table in ["slots", "wakes"] {
        let holder = holding(&place, &format!("SELECT FROM @{table} FOR UPDATE")).await;
        assert_eq!(erase(token).await, (Erased::Busy, 2), "{table}");
        holder.batch_execute("ROLLBACK").await.unwrap();
    }
    assert_eq!(erase(token).await, (Erased::Done, 1), "only the mark of the erasure is left");
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_rows_of_actors_are_vacuumed_early() {
    let place = Place::postgres(PRIMARY);
    place.connect().await;
    let sql = "SELECT count(*) FROM pg_class WHERE oid = '@table_rows'::regclass \
               AND 'autovacuum_vacuum_scale_factor=0.005' = ANY (reloptions)";
    assert_eq!(place.number(sql).await, 1);
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn jsonb_is_printed_as_predicted() {
    let client = admin().await;
    for (json, printed) in jsonb::tests::SAMPLES {
        let row = client.query_one("SELECT $1::text::jsonb::text", &[&json]).await.unwrap();
        assert_eq!(row.get::<_, &str>(0), printed);
    }
}
