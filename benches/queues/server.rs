//! The PostgreSQL server that `.ci/postgres` has started, its CPU time, and a new database on it for each case.
#![allow(clippy::disallowed_methods, reason = "the script that starts the server names it in the environment")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use haulout::BoxError;
use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, NoTls};

use crate::process::{Process, System, from_ticks, stat_fields};

pub(crate) struct Server {
    client: Client,
    /// The id of the process that starts all others of the server.
    postmaster: String,
    pub(crate) peer: PathBuf,
}

/// The database of one case, with the schema of one system.
pub(crate) struct Database {
    pub(crate) system: System,
    pub(crate) client: Client,
    peer: PathBuf,
}

/// Returns the URL of the cases' database without TLS, given the variable that names the server or its PgBouncer.
pub(crate) fn url_of(variable: &str) -> Result<String, BoxError> {
    let url = std::env::var(variable)?;
    let (server, _) = url.rsplit_once('/').ok_or("the URL names no database")?;
    Ok(format!("{server}/queues?sslmode=disable"))
}

async fn connect(url: &str) -> Result<Client, BoxError> {
    let login: Config = url.parse()?;
    let port = login.get_ports().first().ok_or("the URL names no port")?;
    let socket = TcpStream::connect(("127.0.0.1", *port)).await?;
    socket.set_nodelay(true)?;
    let (client, connection) = login.connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Server {
    pub(crate) async fn connect(peer: PathBuf) -> Result<Server, BoxError> {
        let client = connect(&std::env::var("HAULOUT_TEST_POSTGRES")?).await?;
        let directory = std::env::var("HAULOUT_TEST_POSTGRES_DIR")?;
        let pid_file = std::fs::read_to_string(Path::new(&directory).join("primary/postmaster.pid"))?;
        let postmaster = pid_file.lines().next().ok_or("the server has no process")?.to_owned();
        Ok(Server { client, postmaster, peer })
    }

    /// Returns the CPU time of all processes of the server, including those that have ended.
    pub(crate) fn cpu_time(&self) -> Result<Duration, BoxError> {
        let own = stat_fields(&self.postmaster).ok_or("the server has ended")?;
        let mut total = from_ticks(&own[11..15]);
        let children = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.postmaster))?;
        for child in children.split_whitespace() {
            // This file has nanoseconds, which an idle server needs.
            let stat = std::fs::read_to_string(format!("/proc/{child}/schedstat")).unwrap_or_default();
            total += Duration::from_nanos(stat.split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0));
        }
        Ok(total)
    }

    /// Replaces the database of the last case. A process of the system runs for a moment, which creates its schema.
    pub(crate) async fn new_database(&self, system: System) -> Result<Database, BoxError> {
        self.client.batch_execute("DROP DATABASE IF EXISTS queues WITH (FORCE)").await?;
        self.client.batch_execute("CREATE DATABASE queues").await?;
        let client = connect(&url_of("HAULOUT_TEST_POSTGRES")?).await?;
        let database = Database { system, client, peer: self.peer.clone() };
        let mut process = database.spawn()?;
        process.ask("start").await?;
        process.ask("stop").await?;
        Ok(database)
    }
}

impl Database {
    /// Starts a process that handles no jobs until it gets the command `start`.
    pub(crate) fn spawn(&self) -> Result<Process, BoxError> {
        Process::spawn(self.system, &self.peer, &url_of("HAULOUT_TEST_POSTGRES")?)
    }

    /// Starts this many processes, which handle jobs. Those of haulout form a cluster.
    pub(crate) async fn start(&self, count: usize) -> Result<Vec<Process>, BoxError> {
        let mut processes = vec![self.spawn()?];
        let seed = processes[0].ask("start").await?;
        while processes.len() < count {
            let mut process = self.spawn()?;
            process.ask(&format!("start {seed}")).await?;
            processes.push(process);
        }
        Ok(processes)
    }

    /// Whether the database still has any job.
    pub(crate) async fn has_jobs(&self) -> Result<bool, BoxError> {
        let sql = match self.system {
            System::Haulout => {
                "SELECT EXISTS (SELECT FROM haulout.wakes) OR EXISTS (SELECT FROM haulout.outside_messages)"
            }
            System::Graphile => "SELECT EXISTS (SELECT FROM graphile_worker._private_jobs)",
        };
        Ok(self.client.query_one(sql, &[]).await?.get(0))
    }
}
