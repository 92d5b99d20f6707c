//! The tests that concern only PostgreSQL. The ignored ones need the servers of `.ci/postgres`.

mod connections;
mod credentials;
mod locks;
mod message_checks;
mod outages;
mod progress;
mod proxy;
mod renewals;
mod restores;
mod standby;
mod startup;
mod urls;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls};

use super::settings::Settings;
use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, Scale};
use crate::runtime::store::tests::support::*;
use crate::runtime::store::{Request, Store, variable};
use proxy::Proxy;

pub(crate) const PRIMARY: &str = "HAULOUT_TEST_POSTGRES";
const PGBOUNCER: &str = "HAULOUT_TEST_PGBOUNCER";
const STANDBY: &str = "HAULOUT_TEST_STANDBY";
const NO_STANDBY: &str = "HAULOUT_TEST_NO_STANDBY";

pub(crate) fn required(name: &str) -> String {
    variable(name).unwrap_or_else(|| panic!("{name} is not set: run this test through .ci/postgres"))
}

/// Connects as the superuser, without haulout's pool.
pub(crate) async fn admin() -> Client {
    client(&required(PRIMARY)).await
}

pub(crate) async fn client(url: &str) -> Client {
    let settings = Settings::read(url, |_| None).unwrap();
    let socket = tokio::net::TcpStream::connect((&*settings.hosts[0].name, settings.hosts[0].port)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let (client, io) = settings.login.connect_raw(socket, NoTls).await.unwrap();
    tokio::spawn(io);
    client
}

/// Returns the first value of a query's last row, as text.
async fn value(client: &Client, sql: &str) -> String {
    let row = client.simple_query(sql).await.unwrap().into_iter().rev().find_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    row.unwrap().get(0).unwrap_or_default().to_owned()
}

/// Waits until a query returns this value.
async fn await_value(client: &Client, sql: &str, expected: &str) {
    for _ in 0..3_000 {
        if value(client, sql).await == expected {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("{sql} did not become {expected}");
}

fn port(server: &str) -> u16 {
    Settings::read(&required(server), |_| None).unwrap().hosts[0].port
}

/// Returns a connection string for the primary and a new schema, with these parameters on top. `DIR` is the servers' directory.
fn with(parameters: &str) -> String {
    let port = port(PRIMARY);
    let schema = unique_name();
    let parameters = parameters.replace("DIR", &required("HAULOUT_TEST_POSTGRES_DIR"));
    format!(
        "host=127.0.0.1 port={port} user=haulout password=test-password dbname=haulout schema={schema} {parameters}"
    )
}

async fn create_role(name: &str, options: &str) {
    let sql = format!(
        "DO $$ BEGIN CREATE ROLE {name} LOGIN PASSWORD 'test-password' {options}; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$"
    );
    admin().await.batch_execute(&sql).await.unwrap();
}

/// A store whose schema and application have a name of their own, and a direct connection to its server.
struct Watched {
    name: String,
    scope: Scope,
    admin: Client,
}

impl Watched {
    /// `NAME` in the parameters is the store's name.
    async fn connect(server: &str, name: String, parameters: &str) -> Watched {
        let url = with(&format!("schema=NAME application_name=NAME {parameters}").replace("NAME", &name));
        let scope = Scope::connect(url).await;
        Watched { name, scope, admin: client(&required(server)).await }
    }

    /// Connects to the primary.
    async fn new(parameters: &str) -> Watched {
        Watched::connect(PRIMARY, unique_name(), parameters).await
    }

    /// Connects as an ordinary role of the same name.
    async fn with_role(parameters: &str) -> Watched {
        let name = unique_name();
        create_role(&name, "").await;
        admin().await.batch_execute(&format!("CREATE SCHEMA AUTHORIZATION {name}")).await.unwrap();
        Watched::connect(PRIMARY, name, &format!("user=NAME {parameters}")).await
    }

    /// Runs SQL in which `@` is the store's name, and returns the first value of its last row.
    async fn value(&self, sql: &str) -> String {
        value(&self.admin, &sql.replace('@', &self.name)).await
    }

    async fn sql(&self, sql: &str) {
        self.admin.batch_execute(&sql.replace('@', &self.name)).await.unwrap();
    }

    /// Runs SQL in a transaction that lasts until the result is dropped.
    async fn hold(&self, sql: &str) -> Client {
        let blocker = admin().await;
        blocker.batch_execute(&format!("BEGIN; {}", sql.replace('@', &self.name))).await.unwrap();
        blocker
    }

    fn count_sql(&self, condition: &str) -> String {
        format!("SELECT count(*) FROM pg_stat_activity WHERE application_name = '{}' AND {condition}", self.name)
    }

    async fn backends(&self) -> usize {
        value(&self.admin, &self.count_sql("true")).await.parse().unwrap()
    }

    async fn await_backends(&self, condition: &str, count: usize) {
        await_value(&self.admin, &self.count_sql(condition), &count.to_string()).await;
    }

    /// Opens three connections for data.
    async fn warm_up(&self) {
        self.use_three("true").await;
    }

    /// Makes three requests for data at once, and waits until they are on backends for which this condition holds.
    async fn use_three(&self, condition: &str) {
        let blocker = self.hold("LOCK @.slots").await;
        let requests = [(); 3].map(|()| submit(&self.scope, Operation::List(None), PATIENCE));
        self.await_backends(&format!("wait_event_type = 'Lock' AND {condition}"), 3).await;
        drop(blocker);
        for request in requests {
            request.result().await.unwrap();
        }
    }
}

/// A request that has been submitted.
struct Submitted {
    answer: oneshot::Receiver<Result<Answer, StoreError>>,
    reports: Arc<AtomicUsize>,
}

impl Submitted {
    async fn result(self) -> Result<Answer, StoreError> {
        self.outcome().await.0
    }

    /// Also returns how often the request has reported progress.
    async fn outcome(self) -> (Result<Answer, StoreError>, usize) {
        let result = tokio::time::timeout(PATIENCE * 2, self.answer).await.expect("the request has no result");
        (result.unwrap(), self.reports.load(Relaxed))
    }
}

fn submit(scope: &Scope, operation: Operation, timeout: Duration) -> Submitted {
    let (sender, answer) = oneshot::channel();
    let reports = Arc::new(AtomicUsize::new(0));
    let counter = reports.clone();
    let progress = Box::new(move || _ = counter.fetch_add(1, Relaxed));
    let done = Box::new(|result| _ = sender.send(result));
    scope.store.submit(Request { scope: scope.name.clone(), operation, timeout, scale: Scale::WHOLE, progress, done });
    Submitted { answer, reports }
}

/// Repeats an operation, as a node does, until it succeeds.
async fn until_it_works(scope: &Scope, mut operation: impl FnMut() -> Operation) -> Answer {
    let mut last = None;
    for _ in 0..100 {
        match submit(scope, operation(), Duration::from_millis(500)).result().await {
            Ok(answer) => return answer,
            Err(error) => last = Some(error),
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("it still fails: {last:?}");
}
