//! The benchmark's schema, the stores in it, and the bare statements that results are compared with. No connection uses TLS.

use std::sync::Arc;
use std::time::Duration;

use haulout::{BoxError, Store};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_postgres::config::Host;
use tokio_postgres::{Client, Config, NoTls, Statement};

/// The size of each saved state, and of the value that a bare `UPDATE` writes.
pub(crate) const STATE_BYTES: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Database {
    login: Config,
    pub(crate) server: (String, u16),
    /// It is also the `application_name` of the stores' connections.
    schema: String,
    client: Arc<Client>,
}

async fn connect(login: &Config, server: &(String, u16)) -> Result<Client, BoxError> {
    let socket = TcpStream::connect(server).await?;
    socket.set_nodelay(true)?;
    let (client, connection) = login.connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Database {
    pub(crate) async fn connect(url: &str) -> Result<Database, BoxError> {
        let login: Config = url.parse()?;
        let [Host::Tcp(host)] = login.get_hosts() else { return Err("the URL must name one TCP host".into()) };
        let server = (host.clone(), login.get_ports().first().copied().unwrap_or(5432));
        let client = connect(&login, &server).await?;
        Ok(Database { login, server, schema: format!("haulout_bench_{}", std::process::id()), client: client.into() })
    }

    /// Returns the same database with another connection.
    pub(crate) async fn reconnected(&self) -> Result<Database, BoxError> {
        Ok(Database { client: connect(&self.login, &self.server).await?.into(), ..self.clone() })
    }

    /// Returns the same database with another schema, which is not created yet.
    pub(crate) fn with_schema(&self, number: usize) -> Database {
        Database { schema: format!("{}_{number}", self.schema), ..self.clone() }
    }

    pub(crate) async fn create_schema(&self) -> Result<(), BoxError> {
        let schema = &self.schema;
        self.client.batch_execute(&Store::schema_sql(schema)?).await?;
        let tables = format!(
            "CREATE TABLE {schema}.updated (id integer PRIMARY KEY, state bytea) WITH (fillfactor = 70);
             INSERT INTO {schema}.updated VALUES (1, '');
             CREATE TABLE {schema}.inserted (id bigserial PRIMARY KEY, spec bytea)"
        );
        Ok(self.client.batch_execute(&tables).await?)
    }

    /// Makes each transaction that writes to the schema sleep once, as it commits, unless that is asynchronous.
    ///
    /// A deferred trigger runs after the last statement and before any lock is released, like the wait for a disk or a standby. A delay
    /// in the network would fall outside the locks, because each of haulout's transactions is a single statement.
    pub(crate) async fn delay_commits(&self, delay: Duration) -> Result<(), BoxError> {
        let schema = &self.schema;
        let seconds = delay.as_secs_f64();
        let mut sql = format!(
            "CREATE FUNCTION {schema}.delay_commit() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN PERFORM pg_sleep({seconds}) WHERE current_setting('synchronous_commit') <> 'off'; RETURN NULL; END $$;"
        );
        for table in self.client.query("SELECT tablename::text FROM pg_tables WHERE schemaname = $1", &[schema]).await?
        {
            // The condition holds only for the first row that a transaction writes.
            sql += &format!(
                "CREATE CONSTRAINT TRIGGER delay_commit AFTER INSERT OR UPDATE OR DELETE ON {schema}.{} INITIALLY DEFERRED FOR EACH ROW
                 WHEN (CASE current_setting('bench.delayed', true) WHEN 'yes' THEN false
                       ELSE set_config('bench.delayed', 'yes', true) = 'yes' END)
                 EXECUTE FUNCTION {schema}.delay_commit();",
                table.get::<_, &str>(0)
            );
        }
        Ok(self.client.batch_execute(&sql).await?)
    }

    /// Runs SQL as one transaction, with the schema in place of each `@`.
    pub(crate) async fn execute(&self, sql: &str) -> Result<(), BoxError> {
        Ok(self.client.batch_execute(&sql.replace('@', &format!("{}.", self.schema))).await?)
    }

    /// Prepares a statement, with the schema in place of each `@`. Returns it with its connection.
    pub(crate) async fn prepare(&self, sql: &str) -> Result<(Arc<Client>, Statement), BoxError> {
        Ok((self.client.clone(), self.client.prepare(&sql.replace('@', &format!("{}.", self.schema))).await?))
    }

    pub(crate) async fn drop_schema(&self) -> Result<(), BoxError> {
        Ok(self.client.batch_execute(&format!("DROP SCHEMA {} CASCADE", self.schema)).await?)
    }

    /// Returns the settings of a store that reaches the server at this address.
    pub(crate) fn settings(&self, (host, port): &(String, u16)) -> String {
        let password = self.login.get_password().map(String::from_utf8_lossy);
        let given =
            [("user", self.login.get_user()), ("password", password.as_deref()), ("dbname", self.login.get_dbname())];
        let quoted = |value: &str| value.replace('\\', "\\\\").replace('\'', "\\'");
        let login: String =
            given.iter().filter_map(|(key, value)| Some(format!(" {key}='{}'", quoted((*value)?)))).collect();
        format!("host={host} port={port} sslmode=disable schema={0} application_name={0}{login}", self.schema)
    }

    /// Opens a store with connections of its own, as each process has.
    pub(crate) async fn store(&self) -> Result<Store, BoxError> {
        Ok(Store::connect(self.settings(&self.server)).await?)
    }

    /// Returns the id of a new transaction.
    pub(crate) async fn transaction_id(&self) -> Result<i64, BoxError> {
        Ok(self.client.query_one("SELECT txid_current() % 4294967296", &[]).await?.get(0))
    }

    /// Counts the rows of states, messages and wake times that later transactions have written.
    pub(crate) async fn rows_written_since(&self, transaction: i64) -> Result<u64, BoxError> {
        let count = |table| format!("(SELECT count(*) FROM {}.{table} WHERE xmin::text::bigint > $1)", self.schema);
        let sql = format!("SELECT {}", ["slots", "durable_messages", "wakes"].map(count).join(" + "));
        Ok(self.client.query_one(&sql, &[&transaction]).await?.get::<_, i64>(0).try_into()?)
    }

    /// Returns how many rows of messages and tasks all statements have read. The server's statistics lag by up to 10 s.
    pub(crate) async fn messages_read(&self) -> Result<i64, BoxError> {
        let sql = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE schemaname = $1 AND relname = 'durable_messages'";
        Ok(self.client.query_one(sql, &[&self.schema]).await?.get(0))
    }

    /// Counts the connections of the stores.
    pub(crate) async fn connections(&self) -> Result<i64, BoxError> {
        let sql = "SELECT count(*) FROM pg_stat_activity WHERE application_name = $1";
        Ok(self.client.query_one(sql, &[&self.schema]).await?.get(0))
    }

    /// Returns the time of each of `count` prepared statements that update one row.
    pub(crate) async fn updates(&self, count: usize) -> Result<Vec<Duration>, BoxError> {
        self.time(&format!("UPDATE {}.updated SET state = $1 WHERE id = 1", self.schema), STATE_BYTES, count).await
    }

    /// The same for statements that read that row.
    pub(crate) async fn selects(&self, count: usize) -> Result<Vec<Duration>, BoxError> {
        self.time(&format!("SELECT state = $1 FROM {}.updated WHERE id = 1", self.schema), 0, count).await
    }

    /// The same for statements that insert one row of the size of a spec.
    pub(crate) async fn inserts(&self, count: usize) -> Result<Vec<Duration>, BoxError> {
        self.time(&format!("INSERT INTO {}.inserted (spec) VALUES ($1)", self.schema), 100, count).await
    }

    /// The same for this statement, with the schema in place of each `@`, and 100 bytes as its parameter.
    pub(crate) async fn statements(&self, sql: &str, count: usize) -> Result<Vec<Duration>, BoxError> {
        self.time(&sql.replace('@', &format!("{}.", self.schema)), 100, count).await
    }

    async fn time(&self, sql: &str, bytes: usize, count: usize) -> Result<Vec<Duration>, BoxError> {
        let statement = self.client.prepare(sql).await?;
        let mut times = Vec::new();
        for number in 0..count {
            // PostgreSQL logs only the bytes of a row that have changed, so all of them do.
            let value = vec![number as u8; bytes];
            let began = Instant::now();
            self.client.execute(&statement, &[&value]).await?;
            times.push(began.elapsed());
        }
        Ok(times)
    }
}
