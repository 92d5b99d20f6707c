//! Tasks on a PostgreSQL that refuses a commit, loses one, or has its clock set back.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use haulout::actor::{
    Actor, ActorContext, ActorOptions, ActorRef, Background, Finish, Handle, Task, TaskContext, TaskError,
};
use haulout::{BoxError, Node, Store, StoreStatus, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::support::{config, soon, until};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Worker {
    touches: u32,
    results: u32,
}

#[derive(Serialize, Deserialize)]
enum Order {
    StartIn(Duration),
    StartAnother,
    Touch,
    Read,
}

#[derive(Serialize, Deserialize)]
struct Now {}

haulout::impl_request! {
    Order as "order" => Worker;
    Now as "now" => SystemTime;
}

/// Its attempts end when the gate is open.
#[derive(Serialize, Deserialize)]
struct Work {}

#[derive(Clone)]
struct Gate {
    is_open: watch::Receiver<bool>,
    attempts: Arc<AtomicU32>,
}

impl Actor for Worker {
    const KIND: &'static str = "worker";
    type Requests = (Order, Now, Background<Work>);
}

impl Handle<Order> for Worker {
    async fn handle(&mut self, order: Order, ctx: &mut ActorContext<Self>) -> Result<Worker, BoxError> {
        match order {
            Order::StartIn(delay) => ctx.start_task_at("work", ctx.now() + delay, Work {}),
            Order::StartAnother => ctx.start_task("another", Work {}),
            Order::Touch => self.touches += 1,
            Order::Read => {}
        }
        Ok(*self)
    }
}

impl Handle<Now> for Worker {
    async fn handle(&mut self, _: Now, ctx: &mut ActorContext<Self>) -> Result<SystemTime, BoxError> {
        Ok(ctx.now())
    }
}

impl Task<Worker> for Work {
    const NAME: &'static str = "work";
    type Output = ();

    async fn run(self, task: &TaskContext<Worker>) -> Result<(), BoxError> {
        let mut gate = task.resource::<Gate>()?.clone();
        gate.attempts.fetch_add(1, Ordering::Relaxed);
        gate.is_open.wait_for(|is_open| *is_open).await?;
        Ok(())
    }
}

impl Finish<Work> for Worker {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.results += 1;
        Ok(result?)
    }
}

/// A node with a schema of its own, and another connection to that.
struct Setup {
    scope: Supervisor,
    admin: tokio_postgres::Client,
    gate: watch::Sender<bool>,
    attempts: Arc<AtomicU32>,
}

impl Setup {
    async fn new(name: &str, lease: Duration) -> Self {
        let url = std::env::var_os("HAULOUT_TEST_POSTGRES").expect("it is run by .ci/postgres").into_string().unwrap();
        let schema = format!("{name}_{}", std::process::id());
        let store = Store::connect(format!("{url}?schema={schema}")).await.unwrap().lease(lease);
        let admin = crate::sql::connect(&url).await;
        admin.batch_execute(&format!("SET search_path = {schema}")).await.unwrap();

        let (gate, is_open) = watch::channel(false);
        let attempts = Arc::<AtomicU32>::default();
        let options = ActorOptions::default().resource(Gate { is_open, attempts: attempts.clone() });
        let node = Node::builder(config()).start().await.unwrap();
        let scope = node.scope("s").store(store).actor_with::<Worker>(options).join().await.unwrap();
        soon(scope.ready()).await.unwrap();
        Setup { scope, admin, gate, attempts }
    }

    fn worker(&self, key: &str) -> ActorRef<Worker> {
        self.scope.actor(key)
    }

    async fn sql(&self, sql: &str) {
        self.admin.batch_execute(sql).await.unwrap();
    }

    fn attempts(&self) -> u32 {
        self.attempts.load(Ordering::Relaxed)
    }

    async fn start_first_attempt(&self) {
        soon(self.worker("a").call(Order::StartIn(Duration::ZERO))).await.unwrap();
        until("the first attempt begins", async || self.attempts() == 1).await;
    }

    /// Returns the state of the worker "a" once its task has ended.
    async fn final_state(&self) -> Worker {
        let count = "SELECT count(*) FROM durable_messages";
        until("the task ends", async || self.admin.query_one(count, &[]).await.unwrap().get::<_, i64>(0) == 0).await;
        soon(self.worker("a").call(Order::Read)).await.unwrap()
    }

    /// Makes the store's clock run this far behind.
    async fn delay_clock(&self, by: Duration) {
        let micros = by.as_micros();
        self.sql(&format!(
            "CREATE OR REPLACE FUNCTION clock_micros() RETURNS bigint LANGUAGE sql AS $$
               SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint - {micros}
             $$"
        ))
        .await;
    }
}

/// Has a trigger refuse the result of the worker "a", but not its next load. The sequence `refusals` counts how often.
async fn begin_refusing(name: &str, lease: Duration) -> Setup {
    let setup = Setup::new(name, lease).await;
    setup.start_first_attempt().await;
    setup
        .sql(
            "CREATE SEQUENCE refusals MINVALUE 0; SELECT nextval('refusals');
             CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
               BEGIN PERFORM nextval('refusals'); RAISE 'refused by the test'; END
             $$;
             CREATE TRIGGER refuse BEFORE UPDATE ON slots FOR EACH ROW WHEN (NEW.id = 'worker/a' AND NEW.state <> OLD.state)
             EXECUTE FUNCTION refuse()",
        )
        .await;
    setup.gate.send_replace(true);
    setup
}

/// Like [`begin_refusing`], and returns when the next run has repeated the attempt.
async fn refuse_result(name: &str) -> Setup {
    let setup = begin_refusing(name, Duration::from_secs(2)).await;
    until("the next run repeats the attempt", async || setup.attempts() > 1).await;
    setup
}

/// Method: other actors are called all through a run of the refused one, so that some share its batches.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_refused_commit_fails_no_other_actor() {
    let setup = refuse_result("beside_refused").await;
    let attempts = setup.attempts();
    let touch_until_next_run = async |key: &str| {
        let mut touches = 0;
        until("another run repeats the attempt", async || {
            touches += 1;
            assert_eq!(soon(setup.worker(key).call(Order::Touch)).await.unwrap().touches, touches);
            setup.attempts() > attempts
        })
        .await;
    };
    tokio::join!(touch_until_next_run("b"), touch_until_next_run("c"), touch_until_next_run("d"));
    assert_eq!(setup.scope.store_status().await.unwrap(), Some(StoreStatus::Durable));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_refusal_that_ends_within_the_lease_repeats_no_attempt() {
    let setup = begin_refusing("briefly_refused", Duration::from_secs(30)).await;
    let count = "SELECT last_value FROM refusals";
    let refusals = async || setup.admin.query_one(count, &[]).await.unwrap().get::<_, i64>(0);
    until("the commit is repeated", async || refusals().await >= 3).await;
    setup.sql("DROP TRIGGER refuse ON slots").await;
    assert_eq!(setup.final_state().await, Worker { touches: 0, results: 1 });
    assert_eq!(setup.attempts(), 1);
    setup.scope.node().leave().await.unwrap();
}

/// Goal: a refusal is not waited out like an outage (T5).
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_result_that_the_database_refuses_ends_the_run_and_is_applied_once_later() {
    let setup = refuse_result("refused").await;
    setup.sql("DROP TRIGGER refuse ON slots").await;
    assert_eq!(setup.final_state().await, Worker { touches: 0, results: 1 });
    setup.scope.node().leave().await.unwrap();
}

/// Goal: a commit that has waited is not built on one that is lost. Method: it waits for a transaction that takes its slot back.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_result_that_has_waited_through_a_loss_is_applied_once_to_what_the_database_has() {
    let setup = Setup::new("lost", Duration::from_secs(10)).await;
    setup.start_first_attempt().await;
    setup.sql("CREATE TEMPORARY TABLE backup AS SELECT * FROM slots").await;
    assert_eq!(soon(setup.worker("a").call(Order::Touch)).await.unwrap().touches, 1);

    setup.sql("BEGIN; UPDATE slots s SET number = b.number, state = b.state FROM backup b WHERE s.id = b.id").await;
    setup.gate.send_replace(true);
    let meanwhile = setup.worker("a").call(Order::Touch).within(Duration::from_secs(1)).await;
    assert!(meanwhile.is_err(), "{meanwhile:?}");
    setup.sql("COMMIT").await;

    assert_eq!(setup.final_state().await, Worker { touches: 0, results: 1 });
    assert_eq!(setup.attempts(), 2);
    setup.scope.node().leave().await.unwrap();
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_start_time_follows_a_clock_that_is_set_back() {
    const DELAY: Duration = Duration::from_secs(5);
    let setup = Setup::new("clock", Duration::from_secs(10)).await;
    setup.gate.send_replace(true);
    let began = soon(setup.worker("a").call(Now {})).await.unwrap();
    soon(setup.worker("a").call(Order::StartIn(DELAY))).await.unwrap();
    setup.delay_clock(HOUR).await;
    tokio::time::sleep(DELAY + Duration::from_secs(1)).await;
    assert!(soon(setup.worker("a").call(Now {})).await.unwrap() < began - HOUR / 2);
    assert_eq!(setup.attempts(), 0);

    setup.delay_clock(Duration::ZERO).await;
    assert_eq!(setup.final_state().await, Worker { touches: 0, results: 1 });
    assert_eq!(setup.attempts(), 1);
    setup.scope.node().leave().await.unwrap();
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn after_the_clock_is_set_back_a_task_for_now_does_not_wait_behind_one_for_later() {
    let setup = Setup::new("clock_order", Duration::from_secs(10)).await;
    let worker = setup.worker("a");
    let began = soon(worker.call(Now {})).await.unwrap();
    setup.start_first_attempt().await;
    setup.delay_clock(HOUR).await;
    until("the node has the new time", async || worker.call(Now {}).await.unwrap() < began - HOUR / 2).await;

    soon(worker.call(Order::StartIn(HOUR / 2))).await.unwrap();
    soon(worker.call(Order::StartAnother)).await.unwrap();
    until("the task for now begins", async || setup.attempts() == 2).await;
    setup.gate.send_replace(true);
    setup.scope.node().leave().await.unwrap();
}
