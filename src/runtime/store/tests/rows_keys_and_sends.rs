//! The rows of actors, the keys of requests and messages from outside, in each back end and through its public SQL.

#[cfg(feature = "postgres")]
mod cursors;
mod moves;
#[cfg(feature = "postgres")]
mod plans;
#[cfg(feature = "postgres")]
mod postgres;
mod random;
#[cfg(feature = "postgres")]
mod send_many;
#[cfg(feature = "postgres")]
mod timeouts;

use std::sync::Arc;

use bytes::Bytes;

use super::support::*;
use crate::proto::store::messages::Changes;
use crate::proto::store::outside_messages::{AcceptedKind, Checked, JSON_PREFIX, MOVED_MAX, Moved};
use crate::proto::store::rows::{COMMIT_WRITES_MAX, Found, Query, Range, RowChanges, RowRead, SWEPT_MAX, TableChanges};
use crate::proto::store::{Answer, Operation, Saved, row_keys};
use crate::spec::Spec;

super::for_each_back_end!(
    the_view_shows_rows_as_json,
    a_large_table_is_hidden_at_once_and_swept_in_steps,
    the_rows_of_an_actor_that_0_1_2_deletes_are_hidden_and_swept,
    a_send_counts_only_if_its_transaction_commits,
    a_bad_argument_fails_in_the_transaction_of_the_sender,
);

pub(super) const WEEK: u64 = 7 * 86_400_000_000;

pub(super) fn number_key(number: usize) -> Bytes {
    let mut key = Vec::new();
    row_keys::write_unsigned(&mut key, number as u128);
    key.into()
}

/// Returns the changes that put these rows into the table `lines` of an order.
pub(super) fn putting(rows: impl IntoIterator<Item = (Bytes, &'static str)>) -> Changes {
    let rows = rows.into_iter().map(|(key, value)| (key, Some(value.into()))).collect();
    let tables = [("lines".into(), TableChanges { rows, ..TableChanges::default() })].into();
    Changes {
        rows: Some(RowChanges { kind: "order".into(), tables, ..RowChanges::default() }.into()),
        ..Changes::default()
    }
}

impl Scope {
    /// Loads an order, commits one row with this value, and returns the token.
    pub(super) async fn put_row(&self, id: &str, value: &'static str) -> u64 {
        let (token, _) = self.load(id, 1).await;
        assert_eq!(self.commit(id, token, 1, putting([(number_key(1), value)])).await.saved, Saved::Done);
        token
    }

    /// Returns the values on the first page of the table `lines`, as a new run reads them.
    pub(super) async fn lines(&self, id: &str, run: u64) -> Vec<Bytes> {
        let (token, _) = self.load(id, run).await;
        let query = Query::Rows { table: "lines".into(), range: Range::all(), count_max: 10, has_values: true };
        match self.run(Operation::ReadRows(vec![RowRead { key: key(id), token, confirmed: 0, query }])).await {
            Ok(Answer::Found(mut all)) => match all.pop() {
                Some(Some(Found::Rows { rows, .. })) => rows.into_iter().map(|(_, value)| value).collect(),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    /// Opts in with the kind `order` and its request `paid`.
    pub(super) async fn accept(&self) {
        let spec = Arc::new(Spec { kind: kind("order"), ..Spec::clone(&record(dot(1, 1), b"").value.spec) });
        self.run(Operation::Accept([AcceptedKind { spec, requests: vec!["paid".into()] }].into())).await.unwrap();
    }

    pub(super) async fn move_outside(&self) -> Moved {
        self.move_up_to(MOVED_MAX).await
    }

    async fn move_up_to(&self, count_max: usize) -> Moved {
        match self.run(Operation::Move { retention: WEEK, count_max }).await {
            Ok(Answer::Moved(moved)) => moved,
            other => panic!("{other:?}"),
        }
    }

    async fn check_outside(&self) -> bool {
        self.check_scopes(&[&self.name.scope]).await[0].is_waiting
    }

    /// Makes one check for these scopes. PostgreSQL skips the checks until they have their connection.
    pub(in crate::runtime::store) async fn check_scopes(&self, names: &[&str]) -> Vec<Checked> {
        for _ in 0..6_000 {
            match self.run(Operation::CheckScopes(names.iter().map(|name| (*name).into()).collect())).await {
                Ok(Answer::CheckedScopes(all)) if all[0].last_number.is_some() => return all,
                Ok(Answer::CheckedScopes(_)) => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
                other => panic!("{other:?}"),
            }
        }
        panic!("all checks were skipped");
    }

    /// Returns whether there is more to sweep.
    async fn sweep(&self) -> bool {
        match self.run(Operation::Sweep { scans: true }).await {
            Ok(Answer::Swept(swept)) => swept.has_more,
            other => panic!("{other:?}"),
        }
    }
}

impl Place {
    /// Returns the statement that sends a message, with these arguments in place of the usual ones.
    pub(super) fn sending(&self, changes: &[(&str, &str)]) -> String {
        let usual = [("scope", "'bank'"), ("kind", "'order'"), ("actor", "'42'"), ("request", "'paid'")];
        let all = usual.iter().filter(|(name, _)| changes.iter().all(|(other, _)| name != other)).chain(changes);
        if self.is_sqlite() {
            let (names, values): (Vec<_>, Vec<_>) = all.copied().unzip();
            format!("INSERT INTO @send ({}) VALUES ({})", names.join(", "), values.join(", "))
        } else {
            format!(
                "SELECT @send({})",
                Vec::from_iter(all.map(|(name, value)| format!("{name} => {value}"))).join(", ")
            )
        }
    }
}

async fn the_view_shows_rows_as_json(place: Place) {
    let scope = place.connect().await;
    let mut pair = Vec::new();
    row_keys::write_text(&mut pair, "é'\"");
    row_keys::write_signed(&mut pair, -7);
    let (token, _) = scope.load("order/a/'b", 1).await;
    scope.commit("order/a/'b", token, 1, putting([(pair.into(), r#"{"status":"paid","cents":5}"#)])).await;
    let sql = "SELECT count(*) FROM @actor_rows WHERE cluster = 'shop' AND scope = 'bank' AND kind = 'order' AND actor = 'a/''b' \
               AND table_name = 'lines' AND value->>'status' = 'paid' AND key->>0 = 'é''\"' AND CAST(key->>1 AS integer) = -7";
    assert_eq!(place.number(sql).await, 1);
    assert!(place.try_sql("DELETE FROM @actor_rows").await.is_err(), "it is read-only");
    scope.erase("order/a/'b", token).await;
    assert_eq!(place.number("SELECT count(*) FROM @actor_rows").await, 0);
}

async fn a_large_table_is_hidden_at_once_and_swept_in_steps(place: Place) {
    let scope = place.connect().await;
    let (token, _) = scope.load("order/1", 1).await;
    scope.commit("order/1", token, 1, putting((0..COMMIT_WRITES_MAX).map(|n| (number_key(n), "0")))).await;
    scope.erase("order/1", token).await;
    scope.put_row("order/1", "\"new\"").await;
    assert_eq!(place.number("SELECT count(*) FROM @actor_rows").await, 1);
    let stored = async || place.number("SELECT count(*) FROM @table_rows").await as usize;
    assert!(scope.sweep().await);
    assert_eq!(stored().await, COMMIT_WRITES_MAX + 1 - SWEPT_MAX);
    assert_eq!([scope.sweep().await, scope.sweep().await && scope.sweep().await], [true, false]);
    assert_eq!((stored().await, scope.lines("order/1", 2).await), (1, vec!["\"new\"".into()]));
}

/// Method: only the state is deleted, as in the data of 0.1.2.
async fn the_rows_of_an_actor_that_0_1_2_deletes_are_hidden_and_swept(place: Place) {
    let scope = place.connect().await;
    scope.put_row("order/1", "1").await;
    place.sql(if place.is_sqlite() { "DELETE FROM @states" } else { "UPDATE @slots SET state = NULL" }).await;
    assert_eq!(place.number("SELECT count(*) FROM @actor_rows").await, 0);
    assert_eq!(scope.lines("order/1", 2).await, [""; 0]);
    scope.sweep().await;
    assert_eq!(place.number("SELECT (SELECT count(*) FROM @table_rows) + count(*) FROM @actor_tables").await, 0);
}

async fn a_send_counts_only_if_its_transaction_commits(place: Place) {
    let scope = place.connect().await;
    scope.accept().await;
    let paid = |cents: &str| place.sending(&[("body", &format!("'[{cents}]'")), ("key", "'evt_1'")]);
    let later = place.sending(&[("actor", "'é'"), ("due", "'2096-10-02 07:06:40+00:00'"), ("cluster", "'shop'")]);
    place.sql(&format!("BEGIN; {}; ROLLBACK", paid("1"))).await;
    place.sql(&format!("BEGIN; {}; {}; {later}; COMMIT", paid("2"), paid("2"))).await;
    let moved = scope.move_outside().await;
    assert_eq!((moved.count, moved.repeats, moved.conflicts.len()), (2, 1, 0));
    assert_eq!(moved.receivers[0].1.as_ref().unwrap().kind, kind("order"));
    place.sql(&paid("3")).await;
    assert_eq!(scope.move_outside().await.conflicts, [(key("order/42"), "evt_1".into())]);

    let rows = scope.messages().await;
    let found =
        rows.iter().map(|it| (it.to.clone(), &*it.content.name, it.content.body.strip_prefix(JSON_PREFIX).unwrap()));
    assert_eq!(Vec::from_iter(found), [(key("order/42"), "paid", &b"[2]"[..]), (key("order/é"), "paid", b"{}")]);
    assert_eq!(rows[1].due, 4_000_000_000_000_000);
}

async fn a_bad_argument_fails_in_the_transaction_of_the_sender(place: Place) {
    let scope = place.connect().await;
    let check = async |name: &str, value: &str, phrase: &str| {
        let error = place.try_sql(&place.sending(&[(name, value)])).await.unwrap_err();
        assert!(error.to_lowercase().contains(phrase), "{name}: {error}");
    };
    scope.open().await;
    check("scope", "'bank'", "outside_messages").await;
    scope.accept().await;
    let long = |bytes| format!("'\"{}\"'", "x".repeat(bytes));
    for (name, value, phrase) in [
        ("scope", "'other'", "is unknown"),
        ("cluster", "'other'", "is unknown"),
        ("kind", "'cart'", "no actor of"),
        ("kind", "''", "no actor of"),
        ("request", "'payed'", "no request"),
        ("actor", "NULL", "must not be null"),
        ("actor", &long(248), "255"),
        ("key", "''", "1 to 255"),
        ("key", &long(254), "1 to 255"),
        ("body", &long(65_532), "65533"),
        ("body", "'{'", "json"),
        ("due", "'soon'", "time"),
    ] {
        check(name, value, phrase).await;
    }
    assert_eq!(place.number("SELECT count(*) FROM @outside_messages").await, 0);
    place.sql(&place.sending(&[("actor", &long(247)), ("key", &long(253)), ("body", &long(65_531))])).await;
    assert_eq!(scope.move_outside().await.count, 1);
    Scope::of(&scope.store, "staging", "bank").accept().await;
    check("actor", "'42'", "several clusters").await;
}
