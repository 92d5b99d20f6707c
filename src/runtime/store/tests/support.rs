//! An empty place for a store in each back end, and short forms of the operations.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::error::StoreError;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::store::{
    Answer, Basis, Change, Erased, Grant, Load, Loaded, Operation, Renewal, Renewed, Save, Saved, Scale, Session,
    Snapshot,
};
use crate::proto::{Dot, InstanceId, RunId};
#[cfg(feature = "postgres")]
use crate::runtime::store::postgres::tests::admin;
use crate::runtime::store::{Request, ScopeName, Store, export};
use crate::spec::{ChildId, Kind, Restart, Shutdown, Spec};

pub(crate) const PATIENCE: Duration = Duration::from_mins(1);

pub(crate) fn unique_name() -> String {
    format!("test_{:016x}", getrandom::u64().unwrap())
}

/// A file or a schema that no other test uses.
pub(crate) enum Place {
    #[cfg(feature = "sqlite")]
    Sqlite(Directory),
    #[cfg(feature = "postgres")]
    Postgres { server: String, schema: String },
}

/// A temporary directory.
#[cfg(feature = "sqlite")]
pub(crate) struct Directory(pub(crate) std::path::PathBuf);

#[cfg(feature = "sqlite")]
impl Drop for Directory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Place {
    #[cfg(feature = "sqlite")]
    pub(crate) fn sqlite() -> Place {
        let directory = std::env::temp_dir().join(format!("haulout_{}", unique_name()));
        std::fs::create_dir(&directory).unwrap();
        Place::Sqlite(Directory(directory))
    }

    #[cfg(feature = "postgres")]
    pub(crate) fn postgres(variable: &str) -> Place {
        Place::Postgres { server: crate::runtime::store::postgres::tests::required(variable), schema: unique_name() }
    }

    /// Returns a new place in the same back end.
    pub(crate) fn another(&self) -> Place {
        match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(_) => Place::sqlite(),
            #[cfg(feature = "postgres")]
            Place::Postgres { server, .. } => Place::Postgres { server: server.clone(), schema: unique_name() },
        }
    }

    pub(crate) fn url(&self) -> String {
        match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(directory) => format!("sqlite:{}/store.db", directory.0.display()),
            #[cfg(feature = "postgres")]
            Place::Postgres { server, schema } => format!("{server}?schema={schema}"),
        }
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        self.url().starts_with("sqlite:")
    }

    /// Puts the prefix of haulout's tables in place of each `@`.
    pub(crate) fn expand(&self, sql: &str) -> String {
        match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(_) => sql.replace('@', "haulout_"),
            #[cfg(feature = "postgres")]
            Place::Postgres { schema, .. } => sql.replace('@', &format!("{schema}.")),
        }
    }

    /// Runs SQL as an administrator. See [`Place::expand`].
    pub(crate) async fn sql(&self, sql: &str) {
        self.try_sql(sql).await.unwrap();
    }

    /// The same, for SQL that may fail.
    pub(crate) async fn try_sql(&self, sql: &str) -> Result<(), String> {
        match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(directory) => {
                let connection = rusqlite::Connection::open(directory.0.join("store.db")).unwrap();
                connection.execute_batch(&self.expand(sql)).map_err(|error| error.to_string())
            }
            #[cfg(feature = "postgres")]
            Place::Postgres { .. } => {
                admin().await.batch_execute(&self.expand(sql)).await.map_err(|it| format!("{it:?}"))
            }
        }
    }

    /// Returns the number that a query selects.
    pub(crate) async fn number(&self, sql: &str) -> i64 {
        match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(directory) => {
                let connection = rusqlite::Connection::open(directory.0.join("store.db")).unwrap();
                connection.query_row(&self.expand(sql), [], |row| row.get(0)).unwrap()
            }
            #[cfg(feature = "postgres")]
            Place::Postgres { .. } => admin().await.query_one(&self.expand(sql), &[]).await.unwrap().get(0),
        }
    }

    /// Returns the name of the schema in PostgreSQL.
    pub(crate) fn schema(&self) -> String {
        self.expand("@").trim_end_matches('.').to_owned()
    }

    /// Returns the SQL of the dump in `tests/store` that has this many additions.
    pub(crate) fn dump_with(&self, additions: u32) -> String {
        let back_end = if self.is_sqlite() { "sqlite" } else { "postgres" };
        let suffix = if additions == 0 { String::new() } else { format!("-addition-{additions}") };
        let path = format!("{}/tests/store/{back_end}-1{suffix}.sql", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).unwrap().replace("dumped_schema", &self.schema())
    }

    /// Loads that dump into an empty place.
    pub(crate) async fn restore_with(&self, additions: u32) {
        self.sql(&self.dump_with(additions)).await;
    }

    /// Drops the store, and loads that dump instead. An SQLite file stays the same file, as it does with `.restore`.
    pub(crate) async fn restore_over(&self, additions: u32) {
        let drops = match self {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(directory) => {
                let connection = rusqlite::Connection::open(directory.0.join("store.db")).unwrap();
                let sql = "SELECT group_concat('DROP ' || type || ' ' || name, ';') FROM sqlite_schema \
                           WHERE type IN ('table', 'view') AND name LIKE 'haulout%'";
                connection.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap()
            }
            #[cfg(feature = "postgres")]
            Place::Postgres { schema, .. } => format!("DROP SCHEMA {schema} CASCADE"),
        };
        self.sql(&drops).await;
        self.restore_with(additions).await;
    }

    pub(crate) async fn connect(&self) -> Scope {
        Scope::connect(self.url()).await
    }
}

/// Takes a value apart that must match the pattern.
macro_rules! expect {
    ($value:expr, $pattern:pat => $part:expr) => {
        match $value {
            $pattern => $part,
            other => panic!("{other:?}"),
        }
    };
}

/// One scope of a store.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) store: Store,
    pub(crate) name: Arc<ScopeName>,
}

impl Scope {
    pub(crate) fn of(store: &Store, cluster: &str, scope: &str) -> Scope {
        Scope { store: store.clone(), name: export::name(cluster, scope) }
    }

    pub(crate) async fn connect(url: String) -> Scope {
        Scope::of(&Store::connect(url).await.unwrap(), "shop", "bank")
    }

    pub(crate) async fn run(&self, operation: Operation) -> Result<Answer, StoreError> {
        self.store.run(&self.name, operation, PATIENCE).await
    }

    /// Queues an operation without waiting for it.
    pub(crate) fn queue(&self, operation: Operation, done: Box<dyn FnOnce(Result<Answer, StoreError>) + Send>) {
        self.queue_scaled(operation, Scale::WHOLE, done);
    }

    /// Carries out an operation with a share of the back end's limits.
    #[cfg(feature = "postgres")]
    pub(crate) async fn run_scaled(&self, operation: Operation, scale: Scale) -> Result<Answer, StoreError> {
        let (sender, answer) = tokio::sync::oneshot::channel();
        self.queue_scaled(operation, scale, Box::new(|result| _ = sender.send(result)));
        answer.await.unwrap()
    }

    fn queue_scaled(
        &self,
        operation: Operation,
        scale: Scale,
        done: Box<dyn FnOnce(Result<Answer, StoreError>) + Send>,
    ) {
        let progress = Box::new(|| {});
        self.store.submit(Request { scope: self.name.clone(), operation, timeout: PATIENCE, scale, progress, done });
    }

    pub(crate) async fn open(&self) -> u64 {
        let operation = Operation::Open { session: session(1), floor: 0 };
        expect!(self.run(operation).await, Ok(Answer::Opened { id, .. }) => id)
    }

    pub(crate) async fn renew(&self, renewal: Renewal) -> Renewed {
        expect!(self.run(Operation::Renew(renewal)).await, Ok(Answer::Renewed(renewed)) => renewed)
    }

    pub(crate) async fn acquire(&self, session: u64, number: u64, id: &str) -> Grant {
        self.renew(Renewal { acquire: vec![(key(id), dot(9, 1))], ..renewal(session, number) }).await.grants[0]
    }

    pub(crate) async fn snapshot(&self) -> Snapshot {
        let operation = Operation::Snapshot { unless: None };
        expect!(self.run(operation).await, Ok(Answer::Snapshot(snapshot)) => snapshot)
    }

    pub(crate) async fn load_all(&self, loads: Vec<Load>) -> Vec<Loaded> {
        let operation = Operation::Load { instance: InstanceId::new(1), floor: 0, loads };
        expect!(self.run(operation).await, Ok(Answer::Loaded(loaded)) => loaded)
    }

    pub(crate) async fn load(&self, id: &str, run: u64) -> (u64, Option<Bytes>) {
        expect!(self.load_all(vec![first_load(id, run)]).await.remove(0), Loaded::State(token, state) => (token, state))
    }

    pub(crate) async fn save(&self, id: &str, token: u64, number: u64, state: &[u8]) -> Saved {
        expect!(self.run(save(id, token, number, state)).await, Ok(Answer::Saved(saved)) => saved[0])
    }

    /// Loads, saves a state of the kind `cart`, and returns the token.
    pub(crate) async fn save_cart(&self, id: &str, run: u64) -> u64 {
        let (token, _) = self.load(id, run).await;
        let saved = self.run(cart_save(id, token)).await;
        assert_matches!(&saved, Ok(Answer::Saved(saved)) if *saved == [Saved::Done]);
        token
    }

    pub(crate) async fn kind(&self, id: &str) -> Option<Kind> {
        let operation = Operation::Inspect(vec![(key(id), None)]);
        expect!(self.run(operation).await, Ok(Answer::Inspected { mut kinds, .. }) => kinds.remove(0))
    }

    pub(crate) async fn erase(&self, id: &str, token: u64) -> Erased {
        let operation = Operation::Erase { floor: 0, slots: vec![(key(id), token)], with_keys: false };
        expect!(self.run(operation).await, Ok(Answer::Erased(erased)) => erased[0])
    }
}

pub(crate) fn key(id: impl AsRef<[u8]>) -> ChildKey {
    ChildKey::new(ChildId::new(id).unwrap())
}

pub(crate) fn kind(name: &str) -> Kind {
    Kind::new(name).unwrap()
}

pub(crate) fn dot(writer: u64, n: u64) -> Dot {
    Dot { writer: InstanceId::new(writer), n }
}

pub(crate) fn record(dot: Dot, args: &[u8]) -> Record<Desired> {
    let spec = Spec {
        names: Default::default(),
        kind: Kind::new("account").unwrap(),
        args: Bytes::copy_from_slice(args),
        restart: Restart::Transient,
        shutdown: Shutdown::Timeout(Duration::from_secs(7)),
        max_restarts: 3,
        max_restart_window: Duration::from_secs(5),
        node_selector: [("zone".into(), "a".into())].into(),
    };
    Record { dot, birth: dot.n, over: None, value: Desired { spec: Arc::new(spec), run: 2 } }
}

pub(crate) fn start(id: &str, dot: Dot) -> Change {
    Change { key: key(id), removed: Default::default(), record: Some(record(dot, b"args")), runs_here: false }
}

pub(crate) fn write(changes: Vec<Change>) -> Operation {
    Operation::Write { instance: InstanceId::new(1), top: 5, changes }
}

pub(crate) fn session(instance: u64) -> Session {
    let name = "node '\0é".into();
    let addr = "[::1]:7946".parse().unwrap();
    let instance = InstanceId::new(instance);
    Session { id: 0, number: 0, lease: Duration::from_secs(10), instance, name, addr, is_settled: false }
}

pub(crate) fn renewal(session: u64, number: u64) -> Renewal {
    Renewal { session, number, is_settled: true, floor: 0, expire: vec![], release: vec![], acquire: vec![] }
}

#[cfg(feature = "postgres")]
pub(crate) fn acquiring(session: u64, number: u64) -> Renewal {
    Renewal { acquire: vec![(key("job"), dot(9, 1))], ..renewal(session, number) }
}

pub(crate) fn first_load(id: &str, run: u64) -> Load {
    Load {
        key: key(id),
        basis: Basis::First { run: RunId(run), version: None },
        other_kinds: [].into(),
        takes_large: true,
    }
}

pub(crate) fn save(id: &str, token: u64, number: u64, state: &[u8]) -> Operation {
    Operation::Save(vec![Save { key: key(id), token, number, state: Some(Bytes::copy_from_slice(state)), kind: None }])
}

pub(crate) fn cart_save(id: &str, token: u64) -> Operation {
    Operation::Save(vec![Save { key: key(id), token, number: 1, state: Some("milk".into()), kind: Some(kind("cart")) }])
}

pub(crate) fn one_of_each_operation() -> [Operation; 17] {
    [
        Operation::Open { session: session(1), floor: 0 },
        Operation::Renew(renewal(1, 1)),
        Operation::Close(1),
        Operation::Read(vec![(key("a"), None)]),
        write(vec![start("a", dot(1, 1))]),
        Operation::Snapshot { unless: None },
        Operation::Load { instance: InstanceId::new(1), floor: 0, loads: vec![first_load("a", 1)] },
        save("a", 1, 1, b""),
        Operation::Forget(vec![(key("a"), 1)]),
        Operation::Inspect(vec![(key("a"), None)]),
        Operation::ReadSlots(vec![key("a")]),
        Operation::ReadHolders(vec![key("a")]),
        Operation::ReadLocks(vec![key("a")]),
        Operation::Probe,
        Operation::Erase { floor: 0, slots: vec![(key("a"), 1)], with_keys: false },
        Operation::Get(vec![key("a")]),
        Operation::List(None),
    ]
}
