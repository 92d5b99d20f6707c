//! A temporary store, nodes that use it, and a child whose context a test can use.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use haulout::{ChildContext, ChildSpec, Config, Node, Profile, ScopeBuilder, Store, Supervisor, Which};
use tokio::sync::mpsc;

pub(crate) const SCOPE: &str = "scope";
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// An SQLite file that is deleted with this value.
pub(crate) struct Database {
    folder: PathBuf,
    pub(crate) store: Store,
}

impl Database {
    pub(crate) async fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("haulout-store-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        let store = Store::connect(url_in(&folder)).await.unwrap();
        Database { folder, store }
    }

    pub(crate) fn url(&self) -> String {
        url_in(&self.folder)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.join("store.db")
    }

    /// Makes every write wait until the returned connection is dropped.
    pub(crate) fn block_writes(&self) -> rusqlite::Connection {
        Self::block_writes_to(&self.path())
    }

    pub(crate) fn block_writes_to(path: &Path) -> rusqlite::Connection {
        let connection = rusqlite::Connection::open(path).unwrap();
        connection.busy_timeout(DEADLINE).unwrap();
        connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        connection
    }

    /// Starts a node without seeds, and waits until it has settled.
    pub(crate) async fn member(&self) -> Member {
        Member::start(config(), |scope| scope.store(self.store.clone())).await.ready().await
    }
}

fn url_in(folder: &Path) -> String {
    format!("sqlite:{}", folder.join("store.db").display())
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

pub(crate) fn config() -> Config {
    Config { profile: Profile::Lan, settle_timeout: Some(Duration::from_millis(100)), ..Config::default() }
}

pub(crate) fn spec(id: &str) -> ChildSpec {
    ChildSpec::raw(id, "puppet", Vec::new()).unwrap()
}

/// A node whose children send their context to the test, and then wait for their stop signal.
pub(crate) struct Member {
    pub(crate) supervisor: Supervisor,
    runs: mpsc::UnboundedReceiver<ChildContext>,
}

impl Member {
    pub(crate) async fn start(config: Config, set_up: impl FnOnce(ScopeBuilder) -> ScopeBuilder) -> Self {
        let node = Node::builder(config).start().await.unwrap();
        let (sender, runs) = mpsc::unbounded_channel();
        let scope = node.scope(SCOPE).kind_fn("puppet", move |ctx, _| {
            let _ = sender.send(ctx.clone());
            async move {
                ctx.stopping().await;
                Ok(())
            }
        });
        Member { supervisor: set_up(scope).join().await.unwrap(), runs }
    }

    pub(crate) async fn ready(self) -> Self {
        soon(self.supervisor.ready()).await.unwrap();
        self
    }

    pub(crate) async fn next_run(&mut self) -> ChildContext {
        soon(self.runs.recv()).await.unwrap()
    }

    pub(crate) async fn run(&mut self, spec: ChildSpec) -> ChildContext {
        self.supervisor.start_child(spec).await.unwrap();
        self.next_run().await
    }

    pub(crate) async fn ids(&self) -> Vec<String> {
        let children = self.supervisor.specs(Which::Global).await.unwrap();
        children.iter().map(|child| child.id().to_string()).collect()
    }

    pub(crate) async fn leave(self) {
        self.supervisor.node().leave().await.unwrap();
    }
}

pub(crate) async fn soon<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("it ends in time")
}

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, poll).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}
