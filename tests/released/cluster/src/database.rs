//! The databases of the scenarios with saves and transfers. They are read with their own command-line programs, independently of haulout.

use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, fmt};

pub(crate) enum Database {
    Sqlite(PathBuf),
    Postgres { url: String, schema: String, psql: PathBuf },
}

impl Database {
    /// Returns a new schema on the server that `.ci/postgres` has started.
    pub(crate) fn postgres() -> Result<Database, String> {
        let variable = |name| env::var(name).map_err(|_| format!("{name} is not set: run this under .ci/postgres"));
        Ok(Database::Postgres {
            url: variable("HAULOUT_TEST_POSTGRES")?,
            schema: format!("mixed_{}", process::id()),
            psql: PathBuf::from(variable("HAULOUT_TEST_POSTGRES_BIN")?).join("psql"),
        })
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Database::Sqlite(path) => format!("sqlite:{}", path.display()),
            Database::Postgres { url, schema, .. } => format!("{url}?schema={schema}"),
        }
    }

    /// Checks that `store.version` is 1. With any other, every request of a 0.1.2 node fails.
    pub(crate) fn check_version(&self) -> Result<(), String> {
        match self.select("version", "store")? {
            1 => Ok(()),
            other => Err(format!("store.version is {other}, not 1")),
        }
    }

    pub(crate) fn pending_messages(&self) -> Result<u64, String> {
        self.select("count(*)", "durable_messages")
    }

    fn select(&self, number: &str, table: &str) -> Result<u64, String> {
        let output = match self {
            Database::Sqlite(path) => Command::new("sqlite3")
                .args(["-readonly", "-cmd", ".timeout 20000"])
                .arg(path)
                .arg(format!("SELECT {number} FROM haulout_{table}"))
                .output(),
            Database::Postgres { url, schema, psql } => {
                Command::new(psql).args(["-XAtc", &format!("SELECT {number} FROM {schema}.{table}"), url]).output()
            }
        };
        let output = output.map_err(|error| format!("the command-line program of {self} can't be run: {error}"))?;
        let parsed = String::from_utf8_lossy(&output.stdout).trim().parse();
        parsed.map_err(|_| format!("{table} can't be read: {}", String::from_utf8_lossy(&output.stderr)))
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Database::Sqlite(_) => "SQLite",
            Database::Postgres { .. } => "PostgreSQL",
        })
    }
}
