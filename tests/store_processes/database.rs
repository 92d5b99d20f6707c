//! A PostgreSQL primary with a synchronous standby that belong to one test, so that it can crash them.

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use haulout::BoxError;
use rustix::process::Signal;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio_postgres::{Client, NoTls};

use crate::folder::Folder;
use crate::ports::free_addr;
use crate::process::signal;
use crate::waiting::{soon, until};

/// Only processes crash here, never the machine, so nothing needs to reach the disk.
const SETTINGS: [&str; 6] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "fsync=off",
    "shared_buffers=16MB",
    "wal_level=logical",
    "wal_keep_size=256MB",
];

pub(crate) fn url(servers: &[SocketAddr]) -> String {
    let hosts: Vec<_> = servers.iter().map(SocketAddr::to_string).collect();
    format!("postgres://bank@{}/postgres", hosts.join(","))
}

pub(crate) async fn connect(server: SocketAddr) -> Result<Client, BoxError> {
    let socket = TcpStream::connect(server).await?;
    socket.set_nodelay(true)?;
    let mut login = tokio_postgres::Config::new();
    let (client, connection) = login.user("bank").dbname("postgres").connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Connects to the first server that accepts writes.
pub(crate) async fn primary_of(servers: &[SocketAddr]) -> Result<Client, BoxError> {
    for server in servers {
        if let Ok(client) = connect(*server).await
            && client.query_one("SELECT NOT pg_is_in_recovery()", &[]).await?.get(0)
        {
            return Ok(client);
        }
    }
    Err("no server accepts writes".into())
}

/// Changes a setting of a server.
async fn set(server: SocketAddr, name: &str, value: &str) {
    let client = connect(server).await.expect("the server runs");
    client.batch_execute(&format!("ALTER SYSTEM SET {name} = '{value}'")).await.expect("the setting exists");
    client.batch_execute("SELECT pg_reload_conf()").await.expect("the server answers");
}

fn variable(name: &str) -> PathBuf {
    std::env::var_os(name).unwrap_or_else(|| panic!("{name} is not set: run this test under .ci/postgres")).into()
}

/// Returns a program of PostgreSQL, which refuses to run as root. It runs as the owner of the directory of `.ci/postgres`.
fn program(name: &str) -> Command {
    let folder = variable("HAULOUT_TEST_POSTGRES_DIR");
    let owner = folder.metadata().expect("the directory is there");
    let mut command = Command::new(variable("HAULOUT_TEST_POSTGRES_BIN").join(name));
    command.uid(owner.uid()).gid(owner.gid()).current_dir(folder);
    command
}

async fn run(command: &mut Command) {
    let output = soon("a program of PostgreSQL ends", command.output()).await.expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Runs commands of the manual, with the programs of PostgreSQL and this URL in `HAULOUT_STORE`.
pub(crate) async fn run_shell(store: &str, script: &str) {
    let mut command = Command::new("bash");
    command.args(["-euo", "pipefail", "-c", &format!("PATH=$HAULOUT_TEST_POSTGRES_BIN:$PATH\n{script}")]);
    run(command.env("HAULOUT_STORE", store).current_dir(variable("HAULOUT_TEST_POSTGRES_DIR"))).await;
}

struct Server {
    addr: SocketAddr,
    data: PathBuf,
    log: PathBuf,
    process: Option<Child>,
}

impl Server {
    fn new(role: &str, folder: &Folder) -> Server {
        let addr = free_addr();
        let data = variable("HAULOUT_TEST_POSTGRES_DIR").join(format!("{role}-{}-{}", std::process::id(), addr.port()));
        Server { addr, data, log: folder.file(&format!("{role}.log")), process: None }
    }

    async fn start(&mut self, settings: &[&str]) {
        let log = File::options().create(true).append(true).open(&self.log).expect("a log");
        let mut command = program("postgres");
        command.arg("-D").arg(&self.data).args(["-p", &self.addr.port().to_string()]).stderr(log);
        command.args(SETTINGS.iter().chain(settings).flat_map(|setting| ["-c", setting]));
        self.process = Some(command.spawn().expect("it starts"));
        until("the server accepts connections", async || {
            connect(self.addr).await.map(drop).map_err(|it| it.to_string())
        })
        .await;
    }

    /// An immediate shutdown, after which the server needs crash recovery.
    async fn crash(&mut self) {
        self.end(Signal::QUIT).await;
    }

    async fn end(&mut self, how: Signal) {
        let mut process = self.process.take().expect("it runs");
        signal(&process, how);
        soon("the server ends", process.wait()).await.expect("it can be waited for");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `.ci/postgres` removes the data.
        for process in self.process.iter() {
            signal(process, Signal::QUIT);
        }
    }
}

/// A server that is restored from a base backup. Its address is known before it exists, so that a URL can have it.
pub(crate) struct Restore(Server);

impl Restore {
    pub(crate) fn new(folder: &Folder) -> Restore {
        Restore(Server::new("restore", folder))
    }

    pub(crate) fn addr(&self) -> SocketAddr {
        self.0.addr
    }

    pub(crate) async fn back_up(&self, primary: SocketAddr) {
        let options = ["--no-sync", "--checkpoint=fast", "-d", &url(&[primary]), "-D"];
        run(program("pg_basebackup").args(options).arg(&self.0.data)).await;
    }

    /// Recovers up to the end of the backup, and returns when the server accepts writes on a new timeline.
    pub(crate) async fn start(&mut self) {
        File::create(self.0.data.join("recovery.signal")).expect("the backup is there");
        let target = ["restore_command=false", "recovery_target=immediate", "recovery_target_action=promote"];
        self.0.start(&[&target[..], &["synchronous_standby_names="]].concat()).await;
        let servers = [self.0.addr];
        until("the recovery has ended", async || {
            primary_of(&servers).await.map(drop).map_err(|error| error.to_string())
        })
        .await;
    }

    /// Starts the backup as a copy of the files, which keeps its timeline.
    pub(crate) async fn start_as_copy(&mut self) {
        self.0.start(&["synchronous_standby_names="]).await;
    }

    pub(crate) async fn restart(&mut self) {
        self.0.end(Signal::INT).await;
        self.0.start(&["synchronous_standby_names="]).await;
    }
}

pub(crate) struct Database {
    primary: Server,
    standby: Server,
}

impl Database {
    pub(crate) async fn start(folder: &Folder) -> Database {
        let mut database =
            Database { primary: Server::new("primary", folder), standby: Server::new("standby", folder) };
        let options = ["--no-sync", "-U", "bank", "-A", "trust", "-E", "UTF8", "--locale", "C", "-D"];
        run(program("initdb").args(options).arg(&database.primary.data)).await;
        database.start_primary().await;
        let source = url(&[database.primary.addr]);
        let options = ["--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-d", &source, "-D"];
        run(program("pg_basebackup").args(options).arg(&database.standby.data)).await;
        database.standby.start(&["wal_retrieve_retry_interval=100ms"]).await;
        set(database.standby.addr, "synchronous_standby_names", "").await;
        database.await_standby().await;
        database
    }

    /// The addresses of the primary and of the standby.
    pub(crate) fn servers(&self) -> Vec<SocketAddr> {
        vec![self.primary.addr, self.standby.addr]
    }

    pub(crate) async fn client(&self) -> Client {
        primary_of(&self.servers()).await.expect("a server accepts writes")
    }

    pub(crate) async fn start_primary(&mut self) {
        self.primary.start(&[]).await;
        set(self.primary.addr, "synchronous_standby_names", "*").await;
    }

    /// An orderly shutdown, which sends the standbys everything.
    pub(crate) async fn stop_primary(&mut self) {
        self.primary.end(Signal::INT).await;
    }

    /// Starts the stopped primary as the synchronous standby of the promoted one.
    pub(crate) async fn swap_roles(&mut self) {
        std::mem::swap(&mut self.primary, &mut self.standby);
        File::create(self.standby.data.join("standby.signal")).expect("the directory is there");
        self.standby.start(&[&format!("primary_conninfo={}", url(&[self.primary.addr]))]).await;
        set(self.standby.addr, "synchronous_standby_names", "").await;
        set(self.primary.addr, "synchronous_standby_names", "*").await;
        self.await_standby().await;
    }

    /// Makes the standby an asynchronous replica that receives nothing more.
    pub(crate) async fn stop_replication(&self) {
        set(self.primary.addr, "synchronous_standby_names", "").await;
        set(self.standby.addr, "primary_conninfo", "").await;
        let client = self.client().await;
        until("the standby has disconnected", async || {
            let rows = client.query("SELECT FROM pg_stat_replication", &[]).await;
            if rows.expect("the primary answers").is_empty() { Ok(()) } else { Err("it has not".into()) }
        })
        .await;
    }

    pub(crate) async fn restart_standby(&mut self) {
        self.standby.end(Signal::INT).await;
        self.standby.start(&[]).await;
    }

    pub(crate) async fn crash_and_restart_standby(&mut self) {
        self.standby.crash().await;
        self.standby.start(&[]).await;
    }

    /// Starts the primary so that it commits without a standby.
    pub(crate) async fn start_primary_alone(&mut self) {
        self.primary.start(&["synchronous_standby_names="]).await;
    }

    pub(crate) async fn crash_primary(&mut self) {
        self.primary.crash().await;
    }

    pub(crate) async fn await_standby(&self) {
        let client = self.client().await;
        until("the standby is synchronous", async || {
            let rows = client.query("SELECT FROM pg_stat_replication WHERE sync_state = 'sync'", &[]).await;
            if rows.expect("the primary answers").is_empty() { Err("it is not".into()) } else { Ok(()) }
        })
        .await;
    }

    /// It does not call `pg_promote`, whose own snapshot can conflict with the last records that the standby replays.
    pub(crate) async fn promote_standby(&self) {
        run(program("pg_ctl").args(["promote", "--wait", "-D"]).arg(&self.standby.data)).await;
    }
}
