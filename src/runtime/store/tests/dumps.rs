//! Opens the dump of the schema without additions, and with each. `tests/store/README.md` says how to make new dumps.

use super::messages::{POLL, message, setting_alarm};
use super::support::*;
use crate::InstanceId;
use crate::messages::OutsideMessage;
use crate::proto::crdt::Record;
use crate::proto::store::messages::Outgoing;
use crate::proto::store::{Answer, Change, Grant, Operation, Row, Save, Saved, Session};
use crate::runtime::store::{columns, schema, variable};

super::for_each_back_end!(the_dump_of_each_version_opens_whole);

fn updated() -> Record<crate::proto::crdt::Desired> {
    Record { over: Some(dot(1, 2)), ..record(dot(u64::MAX, 1), b"\0\xff") }
}

/// Writes the data of the dumps to the new store in `HAULOUT_TEST_FILL`. Without that variable, it checks only that it could.
#[tokio::test]
async fn the_data_of_the_dumps_can_be_written() {
    let Some(url) = variable("HAULOUT_TEST_FILL").or(cfg!(feature = "sqlite").then(|| "sqlite::memory:".into())) else {
        return;
    };
    let scope = Scope::connect(url).await;
    let update =
        Change { removed: [dot(1, 2)].into(), record: Some(updated()), runs_here: true, ..start("job", dot(1, 2)) };
    scope.run(write(vec![start("account", dot(1, 1)), update])).await.unwrap();
    let session = scope.open().await;
    let (token, _) = scope.load("account", 4).await;
    let save = Save { key: key("account"), token, number: 3, state: Some("\x07".into()), kind: Some(kind("account")) };
    scope.run(Operation::Save(vec![save])).await.unwrap();
    scope.acquire(session, 6, "job").await;
    let mut changes = setting_alarm("sender");
    changes.sends.push(Outgoing { due: Some(1), ..message("account") });
    scope.commit("sender", scope.load("sender", 1).await.0, 1, changes).await;
    let shop = Scope::of(&scope.store, "shop", "orders");
    shop.accept().await;
    shop.put_row("order/1", "[1]").await;
    send_with_key(&shop).await;
    shop.move_outside().await;
    send_with_key(&shop).await;
}

async fn send_with_key(scope: &Scope) {
    let message = OutsideMessage::json("order", "1", "paid", "[2]").unwrap().with_key("k").unwrap();
    scope.store.messages("shop", "orders").send(message).await.unwrap();
}

/// The message that waits repeats the one that was moved.
async fn check_rows(scope: &Scope) {
    assert_eq!(scope.lines("order/1", 2).await, ["[1]"]);
    let moved = scope.move_outside().await;
    assert_eq!((moved.count, moved.repeats, moved.conflicts.len()), (0, 1, 0));
    assert_eq!(scope.store.messages("shop", "orders").page(None, None).await.unwrap()[0].decode(), Some([2]));
    send_with_key(scope).await;
}

async fn the_dump_of_each_version_opens_whole(place: Place) {
    for additions in 0..=schema::ADDITIONS {
        let place = place.another();
        place.restore_with(additions).await;
        let scope = place.connect().await;
        assert_eq!(scope.kind("account").await, (additions > 0).then(|| kind("account")));
        check(&scope).await;
        if additions >= 2 {
            check_messages(&scope).await;
        } else {
            assert_eq!(scope.messages().await, []);
        }
        if additions >= 4 {
            check_rows(&Scope::of(&scope.store, "shop", "orders")).await;
        }
    }
}

async fn check_messages(scope: &Scope) {
    let rows = scope.messages().await;
    let sent = [message("account"), setting_alarm("sender").sends.remove(0)];
    assert!(rows.iter().map(|it| (&it.to, &it.content)).eq(sent.iter().map(|it| (&it.to, &it.content))), "{rows:?}");
    assert_eq!(Some(rows[1].due), sent[1].due);
    let Ok(Answer::Polled(polled)) = scope.run(POLL).await else { panic!("no claim") };
    assert_eq!((polled.wakes.len(), &polled.wakes[0].1.spec), (1, &sent[0].spec));
    let committed = scope.commit("account", scope.load("account", 5).await.0, 1, Default::default()).await;
    assert_eq!(committed.fetched.messages[0].id, rows[0].id);
}

async fn check(scope: &Scope) {
    let snapshot = scope.snapshot().await;
    let mut rows = snapshot.rows.unwrap();
    rows.sort_by(|one, other| one.0.id().cmp(other.0.id()));
    let account = (key("account"), Row { record: record(dot(1, 1), b"args"), runner: None });
    assert_eq!(rows, [account, (key("job"), Row { record: updated(), runner: Some(InstanceId::new(1)) })]);
    assert_eq!((snapshot.top, snapshot.seen.ranges(), snapshot.seen.contains(dot(1, 2))), (5, 2, true));

    let own = scope.open().await;
    let renewed = scope.renew(renewal(own, 1)).await;
    let holder = renewed.sessions[0].id;
    assert_eq!(renewed.checksum, columns::checksum(&rows));
    assert_eq!(renewed.sessions[0], Session { id: holder, number: 6, is_settled: true, ..session(1) });
    assert_eq!(scope.acquire(own, 2, "job").await, Grant::HeldBy(holder));

    let (token, state) = scope.load("account", 4).await;
    assert!((holder..own).contains(&token), "the run that had loaded keeps its token");
    assert_eq!(state.unwrap(), &b"\x07"[..]);
    assert_eq!(scope.save("account", token, 2, b"").await, Saved::Superseded);
    assert_eq!(scope.save("account", token, 4, b"").await, Saved::Done);
    Scope::of(&scope.store, "shop", "new").open().await;
}
