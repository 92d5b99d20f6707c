//! Backlogs shrink in PostgreSQL although large statements time out (T6).

use std::assert_matches;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::WEEK;
use crate::actor::{Actor, ActorContext, Handle};
use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, Scale};
use crate::runtime::store::Store;
use crate::runtime::store::postgres::tests::{PRIMARY, admin};
use crate::runtime::store::tests::messages::plans::{calling, reads};
use crate::runtime::store::tests::support::*;
use crate::status::{Event, StoreStatus};
use crate::{BoxError, Config, Node, Supervisor};

#[derive(Default, Serialize, Deserialize)]
struct Order {
    payments: u64,
}

#[derive(Serialize, Deserialize)]
struct Paid {}

crate::impl_request!(Paid as "paid" => ());

impl Actor for Order {
    const KIND: &'static str = "order";
    type Requests = (Paid,);
}

impl Handle<Paid> for Order {
    async fn handle(&mut self, _: Paid, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.payments += 1;
        Ok(())
    }
}

/// What the server does to a statement that exceeds its `statement_timeout`.
const CANCEL: &str = "RAISE SQLSTATE '57014'";

fn after_timeouts(count: usize) -> Scale {
    (0..count).fold(Scale::WHOLE, |scale, _| scale.after(&Err::<(), _>(StoreError::Timeout)))
}

/// Makes each statement that changes more than this many rows of a table take an action. `change` is `INSERT`, `UPDATE` or `DELETE`.
async fn limit(place: &Place, change: &str, table: &str, rows_max: usize, action: &str) {
    let rows = if change == "DELETE" { "OLD" } else { "NEW" };
    let sql = format!(
        "CREATE FUNCTION @limit_{change}_{table}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
           IF (SELECT count(*) FROM changed) > {rows_max} THEN {action}; END IF; RETURN NULL; END $$; \
         CREATE TRIGGER limit_{change} AFTER {change} ON @{table} REFERENCING {rows} TABLE AS changed \
           EXECUTE FUNCTION @limit_{change}_{table}()"
    );
    place.sql(&sql).await;
}

async fn start(place: &Place) -> Supervisor {
    let store = Store::connect(place.url()).await.unwrap();
    let node = Node::builder(Config { bind: ([127, 0, 0, 1], 0).into(), ..Config::default() }).start().await.unwrap();
    let supervisor = node.scope("bank").store(store).actor::<Order>().outside_messages().join().await.unwrap();
    supervisor.ready().await.unwrap();
    supervisor
}

async fn await_zero(place: &Place, sql: &str) {
    for _ in 0..2_400 {
        if place.number(sql).await == 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{sql} has stayed at {}", place.number(sql).await);
}

/// Method: the server cancels large moves, polls, loads, saves and acknowledgements.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_node_handles_a_backlog_although_large_statements_are_cancelled() {
    let place = Place::postgres(PRIMARY);
    let supervisor = start(&place).await;
    for (change, table, rows_max) in [
        ("INSERT", "durable_messages", 300),
        ("DELETE", "durable_messages", 300),
        ("INSERT", "children", 20),
        ("INSERT", "slots", 20),
        ("UPDATE", "slots", 20),
    ] {
        limit(&place, change, table, rows_max, CANCEL).await;
    }
    place
        .sql(
            "SELECT @send_many('bank', 'order', ARRAY(SELECT (n % 200)::text FROM generate_series(1, 3000) n), 'paid')",
        )
        .await;

    await_zero(&place, "SELECT (SELECT count(*) FROM @outside_messages) + count(*) FROM @durable_messages").await;
    let states = Store::connect(place.url()).await.unwrap().saved_states(&Config::default().cluster, "bank");
    for number in 0..200 {
        let state = states.get(format!("order/{number}")).await.unwrap().unwrap();
        assert_eq!(state.decode::<Order>().unwrap().payments, 15);
    }
    assert!(supervisor.node().stats().await.unwrap().store_failures > 0);
}

/// Method: a large move takes longer than the node waits for it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs .ci/postgres"]
async fn a_slow_move_is_not_reported_as_a_failing_store() {
    let place = Place::postgres(PRIMARY);
    let supervisor = start(&place).await;
    let mut events = supervisor.events();
    limit(&place, "INSERT", "durable_messages", 5_000, "PERFORM pg_sleep(3)").await;
    let send = "SELECT @send_many('bank', 'order', array_fill('42'::text, '{12000}'), 'paid', \
                keys => ARRAY(SELECT generate_series(1, 12000)::text), dues => array_fill(now() + '1 day', '{12000}'))";
    place.sql(send).await;

    await_zero(&place, "SELECT count(*) FROM @outside_messages").await;
    assert_eq!(place.number("SELECT count(*) FROM @durable_messages").await, 12_000);
    assert!(supervisor.node().stats().await.unwrap().store_failures > 0);
    while !events.is_empty() {
        let event = events.recv().await.unwrap();
        assert!(!matches!(event, Event::Store(StoreStatus::Failing(_))), "{event:?}");
    }
}

/// Method: one kind has a message before and one after the backlog of another. The cursor knows both, and the move may search 100 numbers.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_small_move_does_not_search_a_whole_backlog_for_a_rare_kind() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    let last = place.backlog("rare/a", 1).replace("CAST(n AS text)", "CAST(n + 1 AS text)");
    place.sql(&[place.backlog("rare/a", 1), place.backlog("bulk/a", 20_000), last].join("; ")).await;
    let call =
        calling(("move_next", "1, 4, 999, 100, 4, 20002, '{}', '{}', 0, '{rare/,bulk/}', '{0,1}', '{20002,20001}'"));
    let read = reads(&place, &admin().await, &[call]).await[0];
    assert!(read < 500, "{read}");

    for _ in 0..100 {
        let moving = Operation::Move { retention: WEEK, count_max: 1_000 };
        scope.run_scaled(moving, after_timeouts(5)).await.unwrap();
    }
    assert_eq!(place.arrived(&scope, "rare/a").await, [1, 2]);
    assert_eq!(place.arrived(&scope, "bulk/a").await, Vec::from_iter(1..=20_000));
}

/// Method: the keys have expired. A sweep that removed one would first have to read all messages that wait.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_small_sweep_removes_few_keys_and_none_beside_a_backlog() {
    let place = Place::postgres(PRIMARY);
    let scope = place.connect().await;
    scope.accept().await;
    place
        .sql("INSERT INTO @request_keys SELECT 1, 'order/1', int4send(n), 0, '', 1 FROM generate_series(1, 100) n")
        .await;
    place.sql(&place.backlog("order/a", 30)).await;
    let sweep = async || {
        let answer = scope.run_scaled(Operation::Sweep { scans: true }, after_timeouts(4)).await;
        assert_matches!(answer, Ok(Answer::Swept(_)));
        place.number("SELECT count(*) FROM @request_keys").await
    };
    assert_eq!(sweep().await, 100);
    scope.move_outside().await;
    assert_eq!(sweep().await, 80);
}
