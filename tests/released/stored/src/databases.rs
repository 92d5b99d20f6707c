//! Empty databases for one test each. PostgreSQL is the server that `.ci/postgres` starts.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{env, fs, process};

use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, NoTls};

/// Returns a name that no other test uses, in this process or in another.
fn unique_name() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("released_{}_{}", process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

fn server() -> String {
    env::var("HAULOUT_TEST_POSTGRES").expect("this runs under .ci/postgres")
}

pub fn postgres_port() -> u16 {
    server().parse::<Config>().unwrap().get_ports()[0]
}

/// Connects to PostgreSQL as the user of a store's URL.
pub async fn connect(url: &str) -> Client {
    let (server, _) = url.split_once("?schema=").unwrap();
    let config: Config = server.parse().unwrap();
    let socket = TcpStream::connect(("127.0.0.1", config.get_ports()[0])).await.unwrap();
    let (client, connection) = config.connect_raw(socket, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// The place of a store in PostgreSQL.
pub struct Postgres {
    /// The test's own connection, as a superuser.
    pub client: Client,
    pub schema: String,
    /// The URL of the store, as a superuser.
    pub url: String,
}

impl Postgres {
    /// Chooses a schema that does not exist yet.
    pub async fn unused() -> Postgres {
        let schema = unique_name();
        let url = format!("{}?schema={schema}", server());
        Postgres { client: connect(&url).await, schema, url }
    }

    /// Runs statements in which `@schema` stands for the schema, and `@role` for the role of [`create_role`](Self::create_role).
    pub async fn execute(&self, sql: &str) {
        let sql = sql.replace("@schema", &self.schema).replace("@role", &self.schema);
        self.client.batch_execute(&sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    /// Creates a role that may only use the schema, and returns the URL of the store as that role.
    pub async fn create_role(&self) -> String {
        self.execute("CREATE USER @role PASSWORD 'secret'; GRANT USAGE ON SCHEMA @schema TO @role").await;
        let (_, server) = self.url.split_once('@').unwrap();
        format!("postgres://{}:secret@{server}", self.schema)
    }
}

/// The place of a store in SQLite. Its file is removed on drop.
pub struct Sqlite {
    directory: Directory,
    pub url: String,
}

impl Sqlite {
    /// Chooses a file that does not exist yet.
    pub fn unused() -> Sqlite {
        let directory = Directory::create();
        let url = format!("sqlite:{}/store.db", directory.0.display());
        Sqlite { directory, url }
    }

    /// Opens a connection of the test's own.
    pub fn open(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.directory.0.join("store.db")).unwrap()
    }
}

/// A temporary directory, which is removed on drop.
pub struct Directory(pub PathBuf);

impl Directory {
    pub fn create() -> Directory {
        let path = env::temp_dir().join(unique_name());
        // A process with the same id may have been killed, and left a directory of this name.
        if path.exists() {
            fs::remove_dir_all(&path).unwrap();
        }
        fs::create_dir(&path).unwrap();
        Directory(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // A leftover directory does no harm.
        let _ = fs::remove_dir_all(&self.0);
    }
}
