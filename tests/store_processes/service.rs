//! What runs in each process: a node without seeds, and a port on which the test queries it and gives it commands.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use haulout::{BoxError, Child, ChildState, Config, Node, Store, StoreStatus, Supervisor, Which};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::account::Account;
use crate::billing::Billing;
use crate::commands::{Command, Customer};
use crate::overrun::Blocker;

pub(crate) const SCOPE: &str = "bank";

/// Short, so that the tests are. A busy machine may lose it without a fault, which must do no harm either.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// The environment variable with the [`Parameters`] as JSON.
pub(crate) const VARIABLE: &str = "HAULOUT_TEST_STORE_PROCESSES";

#[derive(Serialize, Deserialize)]
pub(crate) struct Parameters {
    pub(crate) config: Config,
    pub(crate) url: String,
    pub(crate) servers: Vec<SocketAddr>,
    pub(crate) journal: PathBuf,
    pub(crate) control: SocketAddr,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Query {
    /// Answered with a [`Report`].
    Report,
    /// Answered with each [`Customer`] that the node knows of, and its id.
    Customers,
    /// Answered with an [`Outcome`](crate::commands::Outcome).
    Execute(Command),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The names of the settled members, in order.
    pub(crate) members: Vec<String>,
    /// The status of the store, unless it is `Durable`.
    pub(crate) store_problem: Option<String>,
    /// How many accounts run on this node.
    pub(crate) accounts: usize,
    /// How many of its runs were refused because a newer one had loaded.
    pub(crate) superseded: u64,
}

/// Sends a query to the control port of a process.
pub(crate) async fn ask<T: DeserializeOwned>(control: SocketAddr, query: &Query) -> Result<T, BoxError> {
    let mut connection = TcpStream::connect(control).await?;
    let mut answer = Vec::new();
    connection.write_all(&serde_json::to_vec(query)?).await?;
    connection.shutdown().await?;
    connection.read_to_end(&mut answer).await?;
    Ok(serde_json::from_slice(&answer)?)
}

async fn answer(mut connection: TcpStream, supervisor: Supervisor) -> Result<(), BoxError> {
    let mut query = Vec::new();
    connection.read_to_end(&mut query).await?;
    let answer = match serde_json::from_slice(&query)? {
        Query::Report => serde_json::to_vec(&report(&supervisor).await?)?,
        Query::Customers => serde_json::to_vec(&customers(&supervisor).await?)?,
        Query::Execute(command) => serde_json::to_vec(&command.on_node(&supervisor).await)?,
    };
    Ok(connection.write_all(&answer).await?)
}

async fn report(supervisor: &Supervisor) -> Result<Report, BoxError> {
    let all = supervisor.members().borrow().clone();
    let mut members: Vec<_> = all.iter().filter(|it| it.settled).map(|it| it.name.to_string()).collect();
    members.sort();
    let status = supervisor.store_status().await?.ok_or("the scope has a store")?;
    let children = supervisor.which_children(Which::Local).await?;
    let accounts = children.iter().filter(|it| it.kind.as_str() == Account::KIND && it.state == ChildState::Running);
    let store_problem = (status != StoreStatus::Durable).then(|| status.to_string());
    let superseded = supervisor.node().stats().await?.runs_superseded;
    Ok(Report { members, store_problem, accounts: accounts.count(), superseded })
}

async fn customers(supervisor: &Supervisor) -> Result<Vec<(String, Customer)>, BoxError> {
    let specs = supervisor.specs(Which::Global).await?;
    let customers = specs.iter().filter(|it| it.spec().kind.as_str() == Customer::KIND);
    customers.map(|it| Ok((it.id().to_string(), it.child()?))).collect()
}

/// Not a test: the entry point of the processes. The node leaves when stdin ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_the_service() {
    #[allow(clippy::disallowed_methods, reason = "the test harness allows no other way to pass parameters")]
    let Ok(parameters) = std::env::var(VARIABLE) else { return };
    let Parameters { config, url, servers, journal, control } = serde_json::from_str(&parameters).expect("JSON");
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).expect("an abort leaves no core file");
    let store = Store::connect(url).await.expect("the store opens").lease(LEASE);
    let node = Node::builder(config).start().await.expect("a node starts");
    let scope = node.scope(SCOPE).store(store).kind::<Account>().kind::<Customer>().kind::<Blocker>();
    let scope =
        scope.kind_with(move |job: &mut Billing| (job.servers, job.journal) = (servers.clone(), journal.clone()));
    let supervisor = scope.join().await.expect("the scope is joined");
    let listener = TcpListener::bind(control).await.expect("the port is free");
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(answer(connection, supervisor.clone()));
        }
    });
    tokio::io::stdin().read_to_end(&mut Vec::new()).await.expect("stdin can be read");
    node.leave().await.expect("it leaves");
    std::process::exit(0);
}
