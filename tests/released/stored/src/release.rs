//! What the tests know about the store of a release, and how they restore its dumps.

use std::fs;

use crate::FILES;
use crate::databases::{Postgres, Sqlite};

#[derive(Clone, Copy)]
pub enum Database {
    Postgres,
    Sqlite,
}

impl Database {
    pub fn name(self) -> &'static str {
        match self {
            Database::Postgres => "postgres",
            Database::Sqlite => "sqlite",
        }
    }
}

pub struct Release {
    pub version: &'static str,
    /// The cluster in its dumps.
    pub cluster: &'static str,
    /// The number of functions in its schema for PostgreSQL.
    pub functions: usize,
    /// Returns the SQL that restores a dump. For most releases this is [`Release::read_dump`].
    pub dump: fn(&Release, Database) -> String,
}

impl Release {
    /// Returns the path of one of its files.
    pub fn file(&self, name: &str) -> String {
        format!("{FILES}/{}/{name}", self.version)
    }

    pub fn read_dump(&self, database: Database) -> String {
        fs::read_to_string(self.file(&format!("{}.sql", database.name()))).unwrap()
    }

    pub async fn restore_postgres(&self) -> Postgres {
        let postgres = Postgres::unused().await;
        let sql = (self.dump)(self, Database::Postgres).replace("dumped_schema", &postgres.schema);
        postgres.client.batch_execute(&sql).await.unwrap();
        // The dump has emptied the search path.
        postgres.execute("RESET search_path").await;
        postgres
    }

    pub fn restore_sqlite(&self) -> Sqlite {
        let sqlite = Sqlite::unused();
        sqlite.open().execute_batch(&(self.dump)(self, Database::Sqlite)).unwrap();
        sqlite
    }
}
