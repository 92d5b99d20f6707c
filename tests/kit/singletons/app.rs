//! A service with the singleton `cleaner` and the list `feeds`, whose rows and runs a test can see.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use haulout::singletons::ChildOptions;
use haulout::testing::{Cluster, Host, Test};
use haulout::{BoxError, ChildContext, Node, Supervisor, Which};

use crate::{millis, secs};

type Row = (String, String);

#[derive(Clone, Copy, Default)]
pub(super) enum Listing {
    #[default]
    Works,
    Fails,
    Panics,
    /// It returns the rows that there were before this delay.
    Takes(Duration),
}

#[derive(Default)]
pub(super) struct State {
    pub(super) rows: Vec<Row>,
    pub(super) listing: Listing,
    /// The nodes whose listings work whatever `listing` says.
    pub(super) listing_works_on: Vec<String>,
    pub(super) listings: usize,
    /// The id and the arguments of every run so far.
    pub(super) starts: Vec<Row>,
    /// How often a run has worked after a later run of its child had begun.
    pub(super) overlaps: usize,
    latest: BTreeMap<String, usize>,
    /// The arguments of each run that exists, by its id and its number.
    live: BTreeMap<(String, usize), String>,
}

#[derive(Clone)]
pub(super) struct Release {
    pub(super) has_store: bool,
    pub(super) has_children: bool,
    pub(super) has_quarantine: bool,
    pub(super) options: ChildOptions,
    pub(super) version: &'static str,
    /// How the listings of this release go, unless they follow the state.
    pub(super) listing: Option<Listing>,
    /// Whether the singleton fails as soon as it has started.
    pub(super) cleaner_fails: bool,
}

impl Release {
    pub(super) fn new(has_store: bool) -> Self {
        Release {
            has_store,
            has_children: true,
            has_quarantine: false,
            options: ChildOptions::default(),
            version: "",
            listing: None,
            cleaner_fails: false,
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct App(Arc<Mutex<State>>);

/// Removes a run from the live ones, also if it is aborted or its process crashes.
struct LiveRun(App, (String, usize));

impl Drop for LiveRun {
    fn drop(&mut self) {
        self.0.state().live.remove(&self.1);
    }
}

impl App {
    /// Takes rows in the form `id=args id=args`.
    pub(super) fn with_rows(rows: &str) -> Self {
        let app = App::default();
        app.set_rows(rows);
        app
    }

    pub(super) fn set_rows(&self, rows: &str) {
        let pairs = rows.split_whitespace().filter_map(|row| row.split_once('='));
        self.state().rows = pairs.map(|(id, args)| (id.into(), args.into())).collect();
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Returns the runs of rows that exist, in the form of `with_rows`.
    pub(super) fn feeds(&self) -> String {
        let state = self.state();
        let runs =
            state.live.iter().filter_map(|((id, _), args)| Some(format!("{}={args}", id.strip_prefix("feeds/")?)));
        Vec::from_iter(runs).join(" ")
    }

    pub(super) fn cleaners(&self) -> usize {
        self.state().live.keys().filter(|(id, _)| id == "cleaner").count()
    }

    pub(super) fn starts_of(&self, id: &str) -> usize {
        self.state().starts.iter().filter(|(started, _)| started == id).count()
    }

    pub(super) fn service(&self, release: Release) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + use<> {
        let app = self.clone();
        async move |host| app.join(host, release.clone()).await
    }

    async fn join(&self, host: Host, release: Release) -> Result<Supervisor, BoxError> {
        let mut scope = Node::builder(host.config()).start().await?.scope("s").quarantine(release.has_quarantine);
        scope = scope.version(release.version);
        if release.has_children {
            let app = self.clone();
            let args = if release.cleaner_fails { "fails" } else { "" };
            scope =
                scope.singleton_with("cleaner", release.options.clone(), move |ctx| app.clone().work(args.into(), ctx));
            let app = self.clone();
            let name = host.name().to_owned();
            let list = move || app.clone().list(name.clone(), release.listing);
            let app = self.clone();
            let follow = move |(_, args), ctx| app.clone().work(args, ctx);
            scope = scope.child_per_row_with("feeds", secs(10), release.options, list, follow);
        }
        if release.has_store {
            scope = scope.store(host.store());
        }
        Ok(scope.join().await?)
    }

    async fn list(self, node: String, listing: Option<Listing>) -> Result<Vec<Row>, BoxError> {
        let works_here = self.state().listing_works_on.contains(&node);
        self.state().listings += 1;
        let rows = self.state().rows.clone();
        let listing = if works_here { Listing::Works } else { listing.unwrap_or(self.state().listing) };
        match listing {
            Listing::Works => {}
            Listing::Fails => return Err("no such table".into()),
            Listing::Panics => panic!("a null column"),
            Listing::Takes(delay) => tokio::time::sleep(delay).await,
        }
        Ok(rows)
    }

    fn begin(&self, id: &str, args: &str) -> usize {
        let mut state = self.state();
        let number = state.starts.len();
        state.starts.push((id.into(), args.into()));
        state.latest.insert(id.into(), number);
        state.live.insert((id.into(), number), args.into());
        number
    }

    async fn work(self, args: String, ctx: ChildContext) -> Result<(), BoxError> {
        let id = ctx.id().to_string();
        let number = self.begin(&id, &args);
        let _live = LiveRun(self.clone(), (id.clone(), number));
        if args == "saves" {
            ctx.load::<u32>().await?;
            ctx.save(&7_u32).await?;
        } else if args == "fails" {
            return Err("wrong password".into());
        } else if args == "idle" {
            ctx.stopping().await;
        }
        while tokio::time::timeout(millis(250), ctx.stopping()).await.is_err() {
            let mut state = self.state();
            if state.latest[&id] != number {
                state.overlaps += 1;
            }
        }
        Ok(())
    }
}

/// Like `seeds`, for a test that lasts longer than the kit's default of 15 minutes.
pub(super) fn long_seeds(count: u64, body: impl AsyncFn(Cluster) -> Result<(), BoxError>) {
    let count = if std::env::var_os("HAULOUT_TEST_ALL_SEEDS").is_some() { count } else { 1 };
    Test::new().time_limit(secs(3_600)).run(0..count, body);
}

pub(super) fn any(cluster: &Cluster) -> Supervisor {
    cluster.nodes().iter().find(|node| node.is_running()).unwrap().supervisor()
}

pub(super) async fn problems(cluster: &Cluster) -> Result<String, BoxError> {
    let problems = any(cluster).status().await?.problems();
    Ok(Vec::from_iter(problems.into_iter().map(|problem| problem.text)).join("\n"))
}

/// Returns for each child of the scope whether it is exclusive.
pub(super) async fn exclusivity(cluster: &Cluster) -> Result<Vec<bool>, BoxError> {
    let specs = any(cluster).specs(Which::Global).await?;
    Ok(specs.iter().map(|child| child.spec().is_exclusive()).collect())
}
