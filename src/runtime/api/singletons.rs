//! Singletons, periodic jobs and one child for each row: closures on top of start-up children, exclusive children and sets.

mod broken_rows;
mod churn;
mod comparison;
mod first_listing;
mod lister;
mod options;
mod panics;
mod periodic;
mod row;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::first_listing::FirstListing;
use self::lister::{List, Refresh, Rows};
pub use self::options::ChildOptions;
pub(super) use self::periodic::DeclaredJobs;
pub use self::periodic::Schedule;
use self::row::{EncodedRow, Row, RowCode};
use super::scope_builder::ScopeBuilder;
use super::stop_command::StopCommand;
use super::supervisor::Supervisor;
use crate::error::{BoxError, CallError, JoinScopeError};
use crate::runtime::admin::Admin;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::kinds;
use crate::runtime::rpc::ChildRef;
use crate::runtime::sync::BoxCall;
use crate::spec::ChildSpec;
use crate::spec::singleton_kinds::{LISTER_PREFIX, ROW_PREFIX, SINGLETON_PREFIX};

/// The longest name, which leaves room for the prefix of its kind and for the ids of rows.
const NAME_BYTES_MAX: usize = 200;
/// The shortest interval between listings, so that 0 is no busy loop.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Enough for a failover of the lister and a slow listing.
const REFRESH_TIMEOUT: Duration = Duration::from_mins(1);

/// # Singletons
impl ScopeBuilder {
    /// Runs a closure on one node of the scope. Declare the singleton on every node that may run it. See
    /// [`manual::singletons`](crate::manual::singletons).
    ///
    /// The closure should run until its [stop signal](ChildContext::stopping). If the closure fails, panics or returns before that signal,
    /// haulout restarts it, and the status reports why. After three failures in a row, the singleton is
    /// [tried on another node](crate::manual::failures#failed-runs).
    ///
    /// If the scope has a [store](Self::store), the singleton is [exclusive](ChildSpec::exclusive): it runs only while its node holds a
    /// lock in the store. You can call `store` before or after this method. Without a store, each side of a network partition runs the
    /// singleton.
    ///
    /// A singleton is a [start-up child](Self::children) with the id `NAME` and the kind `haulout:singleton:NAME`. If you terminate a
    /// singleton, [`restart_child`](Supervisor::restart_child) starts it again.
    ///
    /// # Removing a singleton
    /// haulout removes a singleton when no live node declares it any more, for example after you deploy a version without it. In these
    /// cases, the singleton stays listed, and the same holds for a [`child_per_row`](Self::child_per_row):
    ///
    /// - If the last node that declared the singleton crashed instead of leaving, the singleton stays listed for 10 minutes.
    /// - A suspended singleton stays until it is resumed. Rows stay for as long as their lister is suspended or terminated.
    /// - If the members declare different start-up children, the singleton stays listed for as long as they do. So give each service its
    ///   own scope.
    ///
    /// # Replacing another child
    /// To turn a start-up child or a child of [`start_child`](Supervisor::start_child) into a singleton, give the singleton the id of the
    /// old child. In the same release, remove the code that starts the old child and the code that registers its type. The old child runs
    /// until the last old node leaves, and the singleton starts about 3 s later.
    ///
    /// If the old child came from `start_child`, there are two more things to know:
    ///
    /// - If the last old node crashes instead of leaving, the singleton waits 10 minutes before it replaces the old child. To end the wait,
    ///   terminate the child and then restart it.
    /// - After a rollback, a plain `start_child` fails as long as the singleton exists. To be able to roll back, have the old release add
    ///   [`or_update`](crate::StartChild::or_update), which replaces the singleton.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the name is empty, is longer than 200 bytes, or contains a slash. `join` also fails if another
    /// singleton, a `child_per_row` or a start-up child has the same name.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(node: haulout::Node) -> Result<(), haulout::BoxError> {
    /// let scope = node.scope("app").singleton("cleaner", |ctx| async move {
    ///     println!("{} cleans", ctx.node());
    ///     Ok(ctx.stopping().await)
    /// });
    /// let supervisor = scope.join().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "leader", alias = "leader_election", alias = "leader election", alias = "advisory_lock")]
    pub fn singleton<F, Fut>(self, name: &str, run: F) -> Self
    where
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.singleton_with(name, ChildOptions::default(), run)
    }

    /// Like [`singleton`](Self::singleton), but with options such as the shutdown timeout. [`ChildOptions`] has an example.
    pub fn singleton_with<F, Fut>(self, name: &str, options: ChildOptions, run: F) -> Self
    where
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let kind = format!("{SINGLETON_PREFIX}{name}");
        self.declare(name, &kind, &options).kind_fn(kind, move |ctx, _| until_stopped(run(ctx.clone()), ctx))
    }

    /// Runs one child for each row that `list` returns, spread over the nodes. See [`manual::singletons`](crate::manual::singletons).
    ///
    /// A row is a pair of an id and arguments, and `run` gets both. After each listing, haulout starts a child for each new row, restarts
    /// the children whose arguments have changed, and stops the children whose rows are missing. **An empty list stops all children**, and
    /// logs a warning.
    ///
    /// The children have the ids `NAME/ID`. Any other child with an id of that form is terminated. Like a [`singleton`](Self::singleton),
    /// each child is exclusive if the scope has a store, and restarts if it ends before its stop signal.
    ///
    /// # When rows are listed
    /// A singleton with the id `NAME`, the *lister*, calls `list` when it starts, and again `interval` after each listing. An interval
    /// below 10 ms counts as 10 ms. To list the rows at once, call [`refresh_rows`](Supervisor::refresh_rows). If nothing has changed, a
    /// listing costs one pass over the rows and over the children of the scope, and writes nothing. The lister has the kind
    /// `haulout:lister:NAME`, and the children have the kind `haulout:row:NAME`.
    ///
    /// After all nodes have stopped, the children that are in the store wait up to 2 s for the first listing. If that listing takes longer,
    /// `run` may briefly get a row that has been changed or deleted in the meantime.
    ///
    /// # Choosing the arguments
    /// **Operators can read the arguments**, so load any secret in `run`. To restart a child when its secret changes, put a version number
    /// into the arguments. The type of the arguments [may change](crate::Child#how-arguments-may-change) between releases.
    ///
    /// Keep collections inside the arguments in a stable order. Another order counts as a change, so the child would restart at every
    /// listing. The order of a `HashSet` or a `HashMap` does not count.
    ///
    /// # Failed listings and invalid rows
    /// If `list` fails, panics or [times out](ChildOptions::list_timeout), no child changes. The lister tries again after 1 s, and doubles
    /// that delay with each failure, up to `interval` or a minute. After three failed listings in a row, the lister moves to a node that
    /// has not tried yet. A list with more rows than [`children_max`](crate::Limits::children_max) changes no child either.
    ///
    /// A single row is ignored if it is repeated, if its id is empty, if `NAME/ID` is longer than 255 bytes, or if its arguments can't be
    /// [encoded](ChildSpec::new). If such a row already has a child, that child is kept.
    ///
    /// The status reports all of these cases. It also reports listings that keep restarting the same children.
    ///
    /// If the listing fails on every node, the lister stays on the last node, and the other nodes try again about every 10 minutes. If the
    /// listing fails only on a new release, the lister runs on an old node, and [`ready_for_rollout`](Supervisor::ready_for_rollout) halts
    /// the rollout.
    ///
    /// # Deploys
    /// If a new release can't decode the arguments of the existing children, those children stay on the old nodes, and `ready_for_rollout`
    /// halts the rollout. If the lister moves to a new node first, it gives all children the new arguments, and the old nodes can't take
    /// them back.
    ///
    /// Plan for at most 50,000 rows on each node, or raise [`leave_timeout`](crate::Config::leave_timeout). The children that a leaving
    /// node has not handed over in time are down until another node has started them.
    ///
    /// A child's saved state stays in the store when you delete its row or remove the `child_per_row`.
    ///
    /// # Replacing a set
    /// To replace a set that you maintain with [`apply`](Supervisor::apply), give the `child_per_row` **a different name** than the set.
    /// Each child then runs under both names until the last old node has stopped. After the deploy, apply an empty list to the old set. If
    /// you reused the name, the first new node would take over all children, and after a rollback no child would run.
    ///
    /// # Errors
    /// [`join`](Self::join) fails in the same cases as for [`singleton`](Self::singleton), and also if actors or start-up children have ids
    /// that begin with `NAME/`.
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::Duration;
    /// # use haulout::{BoxError, ChildContext};
    /// async fn list_feeds() -> Result<Vec<(i64, i32)>, BoxError> {
    ///     Ok(vec![(7, 1), (8, 3)]) // SELECT id, version FROM feeds
    /// }
    ///
    /// # async fn follow(_: i64, _: ChildContext) -> Result<(), BoxError> { Ok(()) }
    /// # async fn example(scope: haulout::ScopeBuilder) -> Result<(), BoxError> {
    /// let scope = scope.child_per_row("feeds", Duration::from_secs(10), list_feeds, |(id, _version), ctx| follow(id, ctx));
    /// # Ok(()) }
    /// ```
    #[doc(alias = "shard", alias = "worker_per_row")]
    pub fn child_per_row<I, A, L, LFut, F, Fut>(self, name: &str, interval: Duration, list: L, run: F) -> Self
    where
        I: Display + Serialize + DeserializeOwned + Send + 'static,
        A: Serialize + DeserializeOwned + Send + 'static,
        L: Fn() -> LFut + Send + Sync + 'static,
        LFut: Future<Output = Result<Vec<(I, A)>, BoxError>> + Send + 'static,
        F: Fn((I, A), ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.child_per_row_with(name, interval, ChildOptions::default(), list, run)
    }

    /// Like [`child_per_row`](Self::child_per_row), but with options for the children and their lister. [`ChildOptions`] has an example.
    pub fn child_per_row_with<I, A, L, LFut, F, Fut>(
        self,
        name: &str,
        interval: Duration,
        options: ChildOptions,
        list: L,
        run: F,
    ) -> Self
    where
        I: Display + Serialize + DeserializeOwned + Send + 'static,
        A: Serialize + DeserializeOwned + Send + 'static,
        L: Fn() -> LFut + Send + Sync + 'static,
        LFut: Future<Output = Result<Vec<(I, A)>, BoxError>> + Send + 'static,
        F: Fn((I, A), ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let read = move || -> BoxCall<Result<Rows, BoxError>> {
            let listing = list();
            Box::pin(async move {
                let rows = listing.await?.into_iter().map(|(id, args)| EncodedRow::new(id, args));
                Ok(Box::new(rows) as Rows)
            })
        };
        let row_kind = format!("{ROW_PREFIX}{name}");
        let first_listing = Arc::new(FirstListing::new(name));
        let list = Arc::new(List {
            name: name.into(),
            row_kind: row_kind.clone(),
            interval: interval.max(INTERVAL_MIN),
            timeout: options.list_timeout,
            read: Box::new(read),
            first_listing: first_listing.clone(),
            broken_rows: Default::default(),
        });
        let run = Box::new(move |row, ctx: ChildContext| until_stopped(run(row, ctx.clone()), ctx));
        let code = Arc::new(RowCode { first_listing, run });
        let runner = kinds::equipped(move |row: &mut Row<I, A>| row.code = Some(code.clone()));
        self.lister(list, &options).register::<F>(&row_kind, runner)
    }

    fn lister(self, list: Arc<List>, options: &ChildOptions) -> Self {
        let kind = format!("{LISTER_PREFIX}{}", list.name);
        self.declare(&list.name, &kind, options).kind_fn(kind, move |ctx, _| lister::run(ctx, list.clone()))
    }

    /// Adds the start-up child of a singleton or a lister.
    fn declare(mut self, name: &str, kind: &str, options: &ChildOptions) -> Self {
        let is_valid = name.len() <= NAME_BYTES_MAX && !name.contains('/');
        let child = match ChildSpec::raw(name, kind, "") {
            Ok(child) if is_valid => child.shutdown(options.shutdown),
            _ => {
                let reason = "a name must have 1 to 200 bytes without a slash";
                self.fail(JoinScopeError::InvalidName { name: name.into(), reason });
                return self;
            }
        };
        let child =
            if options.stays { child.staying().expect("a spec without labels has room for an option") } else { child };
        if options.is_exclusive { self.exclusive_with_store(child) } else { self.children([child]) }
    }
}

/// Turns an early return into an error. It would restart the child too, but the status would have no reason to show.
fn until_stopped(
    run: impl Future<Output = Result<(), BoxError>> + Send + 'static,
    ctx: ChildContext,
) -> BoxCall<Result<(), BoxError>> {
    // Boxed, because the block below would otherwise hold room for the future twice.
    let run = Box::pin(run);
    Box::pin(async move {
        run.await?;
        if !ctx.is_stopping() {
            return Err("it returned before its stop signal: loop until then, or await ctx.stopping()".into());
        }
        Ok(())
    })
}

/// # One child for each row
impl Supervisor {
    /// Lists the rows of a [`child_per_row`](ScopeBuilder::child_per_row) immediately, without waiting for its interval. Call this on any
    /// node, after you have committed a change to the rows.
    ///
    /// The future resolves when haulout has applied a listing that began after this call, even if some invalid rows were ignored. The new
    /// children may not be running yet. Concurrent calls share listings. The call waits for up to a minute, which includes any time in
    /// which the lister moves to another node.
    ///
    /// Chain [`stopped`](StopCommand::stopped) to wait until the runs of deleted and changed rows have ended too. The saved state of a
    /// deleted row [stays in the store](crate::manual::singletons#deleting-a-row).
    ///
    /// # Errors
    /// - [`Refused`](crate::Undelivered::Refused), with the reason, if the listing fails or can't be applied.
    /// - The errors of a [call](crate::ChildRef::call) to the lister, for example if the name is unknown or the lister is suspended.
    ///
    /// It is safe to try again after an error. The next regular listing also has the same effect.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::CallError> {
    /// supervisor.refresh_rows("feeds").await?;
    /// # Ok(()) }
    /// ```
    pub fn refresh_rows(&self, name: &str) -> StopCommand<(), CallError> {
        refresh(self.admin(), name, self.child(name))
    }
}

/// Asks a lister for a listing, and waits until that is applied.
pub(in crate::runtime) fn refresh(admin: Admin, name: &str, lister: ChildRef) -> StopCommand<(), CallError> {
    StopCommand::for_set(admin, name, async move { lister.call(Refresh {}).within(REFRESH_TIMEOUT).await })
}
