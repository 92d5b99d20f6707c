//! What arrives of the messages from outside, and in which order, in each back end.

use bytes::Bytes;

use crate::proto::store::messages::MessageQuery;
use crate::proto::store::outside_messages::{
    JSON_PREFIX, MOVED_ALONE_MAX, MOVED_BYTES_TARGET, MOVED_MAX, MOVED_RECEIVERS_MAX,
};
use crate::proto::store::{Answer, Operation};
use crate::runtime::codec::bodies;
use crate::runtime::store::tests::support::*;

super::super::for_each_back_end!(
    a_backlog_shares_each_move_with_other_kinds,
    a_move_names_only_its_latest_receivers_and_wakes_all,
    a_move_ends_at_a_size,
    a_move_counts_the_conflicts_that_it_does_not_list,
    a_check_finds_a_message_until_it_is_moved,
    one_check_answers_for_each_scope_and_shows_a_moved_message,
    a_waiting_message_keeps_only_the_key_that_it_repeats,
    a_message_for_an_existing_actor_has_its_mark,
);

impl Place {
    /// Returns the statement that adds this many messages to an actor, whose names count from 1. The scope must have the id 1.
    pub(super) fn backlog(&self, to: &str, count: usize) -> String {
        let bytes = if self.is_sqlite() { "BLOB" } else { "bytea" };
        format!(
            "INSERT INTO @outside_messages (scope, target, name, body, digest, sent) \
             WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count}) \
             SELECT 1, CAST('{to}' AS {bytes}), CAST(CAST(n AS text) AS {bytes}), CAST('' AS {bytes}), 0, 1 FROM numbers"
        )
    }

    /// Returns the names of the moved messages to an actor as numbers, in the order in which it would get them.
    pub(super) async fn arrived(&self, scope: &Scope, to: &str) -> Vec<usize> {
        let mut numbers = Vec::new();
        let mut after = None;
        loop {
            let list = Operation::ListMessages(MessageQuery::page(Some(key(to)), after));
            let Ok(Answer::Messages { messages, .. }) = scope.run(list).await else { panic!("no listing") };
            let Some((last, _)) = messages.last() else { return numbers };
            after = Some((last.due, last.id));
            numbers.extend(messages.iter().map(|(row, _)| row.content.name.parse::<usize>().unwrap()));
        }
    }
}

/// Goal: O9.
async fn a_backlog_shares_each_move_with_other_kinds(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    place.sql(&place.backlog("reminder/a", 3 * MOVED_MAX)).await;
    assert_eq!(scope.move_outside().await.count, MOVED_MAX);
    place.sql(&place.backlog("wallet/a", 2)).await;
    place.sql(&place.backlog("plain", 1)).await;
    scope.move_outside().await;
    assert_eq!([place.arrived(&scope, "wallet/a").await, place.arrived(&scope, "plain").await], [vec![1, 2], vec![1]]);
    for _ in 0..2 {
        scope.move_outside().await;
    }
    assert_eq!(place.arrived(&scope, "reminder/a").await, Vec::from_iter(1..=3 * MOVED_MAX));
}

async fn a_move_names_only_its_latest_receivers_and_wakes_all(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    let count = MOVED_RECEIVERS_MAX + 2;
    place.sql(&place.backlog("reminder/a", count).replace("'reminder/a'", "'reminder/' || n")).await;
    place.sql(&place.backlog("wallet/a", 2)).await;

    let moved = scope.move_up_to(MOVED_ALONE_MAX).await;
    assert_eq!((moved.count, moved.others_due), (count + 2, Some(moved.now)));
    assert!(moved.has_several_kinds());
    let receivers = Vec::from_iter(moved.receivers.into_iter().map(|(to, ..)| to));
    let reminders = (4..=count).map(|number| key(format!("reminder/{number}")));
    assert_eq!(receivers, Vec::from_iter(reminders.chain([key("wallet/a")])));
    assert_eq!(place.number("SELECT count(*) FROM @wakes").await, count as i64 + 1);
}

async fn a_move_ends_at_a_size(place: Place) {
    const BODY_BYTES: usize = 1 << 16;
    let scope = place.connect().await;
    scope.accept().await;
    let backlog = place.backlog("report/a", 100);
    place.sql(&backlog.replace("CAST('' AS", &format!("CAST('{}' AS", "x".repeat(BODY_BYTES)))).await;
    assert_eq!(scope.move_outside().await.count, MOVED_BYTES_TARGET / BODY_BYTES);
    scope.move_outside().await;
    assert_eq!(place.arrived(&scope, "report/a").await, Vec::from_iter(1..=100));
}

/// Goal: O5.
async fn a_move_counts_the_conflicts_that_it_does_not_list(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    let sends = (0..=150).map(|cents| place.sending(&[("body", &format!("'[{cents}]'")), ("key", "'evt_1'")]));
    place.sql(&Vec::from_iter(sends).join("; ")).await;

    let moved = scope.move_outside().await;
    assert_eq!((moved.count, moved.repeats, moved.conflicts.len() + moved.conflicts_left_out), (1, 150, 150));
    assert!(place.is_sqlite() || moved.conflicts.len() == 100);
}

/// Goal: O12.
async fn a_check_finds_a_message_until_it_is_moved(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    for _ in 0..2 {
        assert!(!scope.check_outside().await);
        place.sql(&place.sending(&[])).await;
        assert!(scope.check_outside().await);
        scope.move_outside().await;
    }
}

/// Goal: O12.
async fn one_check_answers_for_each_scope_and_shows_a_moved_message(place: Place) {
    let scope = place.connect().await;
    let other = Scope::of(&scope.store, "shop", "other");
    scope.accept().await;
    other.accept().await;
    let check = async || other.check_scopes(&["other", "unknown", "bank"]).await;
    let before = check().await;
    place.sql(&place.sending(&[])).await;
    assert!(check().await.iter().map(|checked| checked.is_waiting).eq([false, false, true]));

    scope.move_outside().await;
    let after = check().await;
    assert!(!after[2].is_waiting && after[2].last_number != before[2].last_number, "{before:?}, {after:?}");
}

/// Goal: O3 and O5.
async fn a_waiting_message_keeps_only_the_key_that_it_repeats(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    let send = async |actor: &str, key: &str| place.sql(&place.sending(&[("actor", actor), ("key", key)])).await;
    for (actor, key) in [("'1'", "'repeated'"), ("'1'", "'other'"), ("'2'", "'repeated'")] {
        send(actor, key).await;
    }
    scope.move_outside().await;
    send("'1'", "'repeated'").await;
    place.sql("UPDATE @request_keys SET expires = 2000; UPDATE @outside_messages SET sent = 1000").await;
    scope.sweep().await;
    assert_eq!(place.number("SELECT count(*) FROM @request_keys").await, 1);
    assert_eq!(scope.move_outside().await.repeats, 1);
    scope.sweep().await;
    assert_eq!(place.number("SELECT count(*) FROM @request_keys").await, 0);
}

async fn a_message_for_an_existing_actor_has_its_mark(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    let sending = |body: &str| place.sending(&[("body", body)]).replace("@send", "@send_if_exists");
    place.sql(&sending("'[7]'")).await;
    for refused in ["'1, 2'", "'['"] {
        assert!(place.try_sql(&sending(refused)).await.unwrap_err().to_lowercase().contains("json"));
    }
    scope.move_outside().await;
    let [row] = &scope.messages().await[..] else { panic!("not one message") };
    assert!(row.content.body.starts_with(JSON_PREFIX) && bodies::is_only_if_exists(&row.content.body));
    assert_eq!(bodies::read(&row.content.body), Ok([7]));
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn sqlite_takes_a_whole_real_for_its_integer_and_only_text_for_an_actor() {
    let place = Place::sqlite();
    let scope = place.connect().await;
    scope.accept().await;
    let texts = ["43", "-1", "1.5", "é🙂€", "9007199254740992"];
    for actor in ["43.0", "-1.0", "1.5", "CAST('é🙂€' AS BLOB)", "9007199254740992.0"] {
        place.sql(&place.sending(&[("actor", actor)])).await;
    }
    let receivers = Vec::from_iter(scope.move_outside().await.receivers.into_iter().map(|(to, ..)| to));
    assert_eq!(receivers, texts.map(|text| key(format!("order/{text}"))));
    for actor in ["x'550e8400e29b41d4a716446655440000'", "x'c080'", "x'eda080'", "x'f4908080'", "x'61e282'"] {
        let error = place.try_sql(&place.sending(&[("actor", actor)])).await.unwrap_err();
        assert!(error.contains("not UTF-8"), "{actor}: {error}");
    }
    assert!(place.try_sql(&place.sending(&[("actor", "1e19")])).await.unwrap_err().contains("too large"));
}

/// Method: 0.1.4 has stored the key `8.0` with its fraction.
#[cfg(feature = "sqlite")]
#[tokio::test]
async fn sqlite_matches_keys_that_are_numbers_or_blobs() {
    let place = Place::sqlite();
    let scope = place.connect().await;
    scope.accept().await;
    for key in ["7", "'8.0'", "x'ff00'"] {
        place.sql(&place.sending(&[("key", key)])).await;
    }
    scope.move_outside().await;
    for key in ["7.0", "'7'", "8.0", "x'ff00'", "7.5"] {
        place.sql(&place.sending(&[("key", key)])).await;
    }
    let moved = scope.move_outside().await;
    assert_eq!((moved.repeats, moved.count, moved.conflicts), (4, 1, Vec::<(_, Bytes)>::new()));
}
