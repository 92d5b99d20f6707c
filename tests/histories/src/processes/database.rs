//! A PostgreSQL server that belongs to one run, so that the run can crash it.
//!
//! `.ci/postgres` supplies the programs and a directory, which it removes afterwards. Its own servers are outside of the run's network.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use haulout::BoxError;
use rustix::process::Signal;
use tokio::process::{Child, Command};

use super::directory::{Directory, monotonic_ns};
use super::network::DATABASE_ADDR;
use super::tools::{run, signal, until};

const USER: &str = "histories";

const SETTINGS: [&str; 5] = [
    "unix_socket_directories=",
    "shared_buffers=16MB",
    // Only processes crash here, never the machine, so nothing needs to reach the disk.
    "fsync=off",
    // haulout must turn `synchronous_commit` on for its own commits. If it does not, a crash loses up to 10 s of them.
    "synchronous_commit=off",
    "wal_writer_delay=10s",
];

/// Admits all hosts without a password. Only the run's own processes can reach the server.
const ACCESS: &str = "host all all 10.8.0.0/15 trust\n";

const END_SESSIONS: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE client_addr << '10.8.0.0/16'";

pub(super) fn url() -> String {
    format!("postgres://{USER}@{DATABASE_ADDR}/postgres?sslmode=disable")
}

/// How the server is stopped.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shutdown {
    Fast,
    /// The server needs crash recovery afterwards.
    Immediate,
}

pub(super) struct Database {
    data: PathBuf,
    log: File,
    server: Option<Child>,
}

impl Database {
    /// Creates a database, and starts its server.
    pub(super) async fn create(directory: &Directory) -> Result<Database, BoxError> {
        let data = variable("HAULOUT_TEST_POSTGRES_DIR")?.join(format!("histories-{}", monotonic_ns()));
        let options = ["--no-sync", "-A", "trust", "-E", "UTF8", "--locale", "C", "-U", USER, "-D"];
        run(program("initdb")?.args(options).arg(&data)).await?;
        std::fs::write(data.join("pg_hba.conf"), ACCESS)?;
        let mut database = Database { data, log: directory.log("postgres")?, server: None };
        database.start().await?;
        Ok(database)
    }

    /// Starts the server, and waits until it accepts connections.
    pub(super) async fn start(&mut self) -> Result<(), BoxError> {
        let mut command = program("postgres")?;
        command.arg("-D").arg(&self.data);
        command.args(["-h", &DATABASE_ADDR.ip().to_string(), "-p", &DATABASE_ADDR.port().to_string()]);
        for setting in SETTINGS {
            command.args(["-c", setting]);
        }
        command.stderr(self.log.try_clone()?);
        let server = self.server.insert(command.spawn()?);
        until("PostgreSQL accepts connections", async || {
            if let Some(status) = server.try_wait()? {
                return Err(format!("PostgreSQL has ended with {status}").into());
            }
            let answer = execute("SELECT 1").await;
            Ok(answer.is_ok())
        })
        .await
    }

    pub(super) async fn stop(&mut self, shutdown: Shutdown) -> Result<(), BoxError> {
        let mut server = self.server.take().ok_or("PostgreSQL is not running")?;
        match shutdown {
            Shutdown::Fast => signal(&server, Signal::INT)?,
            Shutdown::Immediate => signal(&server, Signal::QUIT)?,
        }
        until("PostgreSQL ends", async || Ok(server.try_wait()?.is_some())).await
    }

    /// Ends the sessions of all nodes.
    pub(super) async fn end_sessions(&self) -> Result<(), BoxError> {
        execute(END_SESSIONS).await
    }
}

async fn execute(statement: &str) -> Result<(), BoxError> {
    run(program("psql")?.args(["--no-psqlrc", "-d", &url(), "-c", statement])).await
}

/// Returns a program of PostgreSQL, which refuses to run as root. It runs as the owner of the directory of `.ci/postgres`.
fn program(name: &str) -> Result<Command, BoxError> {
    let directory = variable("HAULOUT_TEST_POSTGRES_DIR")?;
    let owner = directory.metadata()?;
    let mut command = Command::new(variable("HAULOUT_TEST_POSTGRES_BIN")?.join(name));
    command.uid(owner.uid()).gid(owner.gid()).current_dir(directory);
    Ok(command)
}

fn variable(name: &str) -> Result<PathBuf, BoxError> {
    let value = std::env::var_os(name).ok_or_else(|| format!("{name} is not set: run this under .ci/postgres"))?;
    Ok(value.into())
}
