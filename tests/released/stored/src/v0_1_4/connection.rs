//! A service's own connection to the database of its store.

use haulout::actor::{Actor, SqlMessage};
use tokio_postgres::Client;

use super::wallets::SCOPE;
use crate::databases::connect;
use crate::waiting::LONG;

pub enum Connection {
    Sqlite(rusqlite::Connection),
    Postgres { client: Client, schema: String },
}

impl Connection {
    pub async fn open(url: &str) -> Connection {
        if let Some(path) = url.strip_prefix("sqlite:") {
            let connection = rusqlite::Connection::open(path).unwrap();
            connection.busy_timeout(LONG).unwrap();
            return Connection::Sqlite(connection);
        }
        let (_, schema) = url.split_once("?schema=").unwrap();
        Connection::Postgres { client: connect(url).await, schema: schema.into() }
    }

    /// Sends a deposit with the statement in the manual.
    pub async fn deposit(&self, actor: &str, cents: i64, key: &str) {
        let body = format!(r#"{{"cents": {cents}}}"#);
        match self {
            Connection::Sqlite(connection) => {
                let sql = "INSERT INTO haulout_send (scope, kind, actor, request, body, key) \
                           VALUES (?1, 'wallet', ?2, 'deposit', ?3, ?4)";
                connection.execute(sql, [SCOPE, actor, &body, key]).unwrap();
            }
            Connection::Postgres { client, schema } => {
                let sql = format!(
                    "SELECT {schema}.send(scope => $1, kind => 'wallet', actor => $2, request => 'deposit', \
                     body => $3::text::jsonb, key => $4)"
                );
                client.execute(&sql, &[&SCOPE, &actor, &body, &key]).await.unwrap();
            }
        }
    }

    pub async fn send<A: Actor>(&self, message: SqlMessage<A>) {
        match self {
            Connection::Sqlite(connection) => {
                let (sql, parameter) = message.to_sqlite().unwrap();
                connection.execute(&sql, [parameter]).unwrap();
            }
            Connection::Postgres { client, schema } => {
                let (sql, parameter) = message.schema(schema).to_postgres().unwrap();
                client.execute(&sql, &[&parameter]).await.unwrap();
            }
        }
    }

    /// Returns the amounts in an actor's table `entries`, from the view.
    pub async fn entries(&self, actor: &str) -> Vec<i64> {
        let query = |view: &str| {
            format!(
                "SELECT CAST(value ->> 'cents' AS bigint) FROM {view} WHERE cluster = 'haulout' AND scope = '{SCOPE}' \
                 AND kind = 'wallet' AND actor = '{actor}' AND table_name = 'entries' ORDER BY sort_key"
            )
        };
        match self {
            Connection::Sqlite(connection) => {
                let mut statement = connection.prepare(&query("haulout_actor_rows")).unwrap();
                let rows = statement.query_map([], |row| row.get(0)).unwrap();
                rows.map(Result::unwrap).collect()
            }
            Connection::Postgres { client, schema } => {
                let rows = client.query(&query(&format!("{schema}.actor_rows")), &[]).await.unwrap();
                rows.iter().map(|row| row.get(0)).collect()
            }
        }
    }
}
