//! `SqlMessage` with sqlx, behind PgBouncer. Run it with `.ci/run shop`.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle, SqlMessage};
use haulout::{BoxError, Config, Node, Store};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, Connection, PgConnection};

#[derive(Default, Serialize, Deserialize)]
struct Till(Vec<u64>);

/// Adds a payment, and returns all.
#[derive(Serialize, Deserialize)]
struct Pay(Option<u64>);

haulout::impl_request!(Pay as "pay" => Vec<u64>);

impl Actor for Till {
    const KIND: &'static str = "till";
    type Requests = (Pay,);
}

impl Handle<Pay> for Till {
    async fn handle(&mut self, Pay(cents): Pay, _: &mut ActorContext<Self>) -> Result<Vec<u64>, BoxError> {
        self.0.extend(cents);
        Ok(self.0.clone())
    }
}

#[tokio::test]
async fn only_committed_sends_count_and_each_key_once() -> Result<(), BoxError> {
    let url = std::env::var_os("HAULOUT_TEST_PGBOUNCER").ok_or("it is run by .ci/postgres")?;
    let (url, schema) = (url.into_string().unwrap(), format!("tills_{}", std::process::id()));
    let (store, node) =
        (Store::connect(format!("{url}?schema={schema}")).await?, Node::builder(Config::default()).start().await?);
    let tills = node.scope("tills").store(store).outside_messages().actor::<Till>().join().await?;
    tills.ready().await?;
    // PgBouncer refuses this parameter, which sqlx sends by default.
    let mut connection =
        PgConnection::connect_with(&url.parse::<sqlx::postgres::PgConnectOptions>()?.extra_float_digits(None)).await?;
    for (cents, commits) in [(1, false), (2, true), (2, true), (u64::MAX, true)] {
        let (sql, parameter) =
            SqlMessage::<Till>::new("tills", 7, Pay(Some(cents))).key(cents).schema(&schema).to_postgres()?;
        let mut transaction = connection.begin().await?;
        sqlx::query(AssertSqlSafe(sql)).bind(parameter).persistent(false).execute(&mut *transaction).await?;
        if commits { transaction.commit().await? } else { transaction.rollback().await? }
    }
    for _ in 0..600 {
        let all = tills.actor::<Till>(7).call(Pay(None)).await?;
        if all.contains(&u64::MAX) {
            assert_eq!(all, [2, u64::MAX]);
            return Ok(node.leave().await?);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the last message did not arrive".into())
}
