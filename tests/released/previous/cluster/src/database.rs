//! The databases of the scenarios with a store. They are used through their own command-line programs, independently of haulout.

use std::path::PathBuf;
use std::process::{self, Command};
use std::{env, fmt};

pub(crate) enum Database {
    Sqlite(PathBuf),
    Postgres { url: String, schema: String, psql: PathBuf },
}

impl Database {
    /// Returns a new schema on the server that `.ci/postgres` has started.
    pub(crate) fn postgres(scenario: &str) -> Result<Database, String> {
        let variable = |name| env::var(name).map_err(|_| format!("{name} is not set: run this under .ci/postgres"));
        Ok(Database::Postgres {
            url: variable("HAULOUT_TEST_POSTGRES")?,
            schema: format!("mixed_{}_{scenario}", process::id()),
            psql: PathBuf::from(variable("HAULOUT_TEST_POSTGRES_BIN")?).join("psql"),
        })
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Database::Sqlite(path) => format!("sqlite:{}", path.display()),
            Database::Postgres { url, schema, .. } => format!("{url}?schema={schema}"),
        }
    }

    /// Checks that `store.version` is 1. With any other, every request of a released node fails.
    pub(crate) fn check_version(&self) -> Result<(), String> {
        match self.select("version", "store")? {
            1 => Ok(()),
            other => Err(format!("store.version is {other}, not 1")),
        }
    }

    /// Counts messages, alarms and tasks. In PostgreSQL, the table also has a lasting row, due at -2, for each actor that has tables.
    pub(crate) fn pending_messages(&self) -> Result<u64, String> {
        self.select("count(*)", "durable_messages WHERE due <> -2")
    }

    /// Returns the first pending messages, alarms and tasks, and the wake times, to explain a failure.
    pub(crate) fn describe_pending(&self) -> Result<String, String> {
        let prefix = self.prefix();
        let messages = self.run(&format!("SELECT * FROM {prefix}durable_messages LIMIT 10"), Access::Read)?;
        let wakes = self.run(&format!("SELECT * FROM {prefix}wakes LIMIT 10"), Access::Read)?;
        Ok(format!("pending:\n{messages}wakes:\n{wakes}"))
    }

    /// Counts the messages from outside that no node has moved, and the moved ones that are not handled yet.
    pub(crate) fn undelivered_messages(&self) -> Result<u64, String> {
        // In this order, a message that is moved meanwhile is not missed.
        let unmoved = self.select("count(*)", "outside_messages")?;
        let moved = self.select("count(*)", "durable_messages WHERE alarm IS NULL")?;
        Ok(unmoved + moved)
    }

    /// Returns a line for each row of all actors, with `|` between these columns.
    pub(crate) fn actor_rows(&self, columns: &str) -> Result<String, String> {
        self.run(&format!("SELECT {columns} FROM {}actor_rows", self.prefix()), Access::Read)
    }

    /// Executes statements in one transaction.
    pub(crate) fn execute(&self, statements: &str) -> Result<(), String> {
        self.run(&format!("BEGIN; {statements}; COMMIT"), Access::Write)?;
        Ok(())
    }

    fn select(&self, number: &str, table: &str) -> Result<u64, String> {
        let output = self.run(&format!("SELECT {number} FROM {}{table}", self.prefix()), Access::Read)?;
        output.trim().parse().map_err(|_| format!("{number} of {table} is {output:?}"))
    }

    /// Returns what precedes the name of each table and view.
    fn prefix(&self) -> String {
        match self {
            Database::Sqlite(_) => "haulout_".into(),
            Database::Postgres { schema, .. } => format!("{schema}."),
        }
    }

    fn run(&self, sql: &str, access: Access) -> Result<String, String> {
        let output = match (self, access) {
            (Database::Sqlite(path), Access::Read) => {
                Command::new("sqlite3").args(["-readonly", "-cmd", ".timeout 20000"]).arg(path).arg(sql).output()
            }
            (Database::Sqlite(path), Access::Write) => {
                Command::new("sqlite3").args(["-cmd", ".timeout 20000"]).arg(path).arg(sql).output()
            }
            (Database::Postgres { url, psql, .. }, _) => Command::new(psql).args(["-XAtc", sql, url]).output(),
        };
        let output = output.map_err(|error| format!("the command-line program of {self} can't be run: {error}"))?;
        if !output.status.success() {
            return Err(format!("{self} has refused {sql:.200}: {}", String::from_utf8_lossy(&output.stderr)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into())
    }
}

enum Access {
    Read,
    Write,
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Database::Sqlite(_) => "SQLite",
            Database::Postgres { .. } => "PostgreSQL",
        })
    }
}
