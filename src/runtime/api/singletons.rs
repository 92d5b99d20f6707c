//! Singletons, periodic jobs and one child for each row: closures on top of start-up children, exclusive children and sets.

mod churn;
mod comparison;
mod first_listing;
mod lister;
mod options;
mod panics;
mod periodic;
mod row;
mod schedule;
mod ticks;

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::first_listing::FirstListing;
use self::lister::{List, Refresh, Rows};
pub use self::options::ChildOptions;
use self::periodic::Job;
use self::row::{EncodedRow, Row, RowCode};
pub use self::schedule::Schedule;
use super::scope_builder::ScopeBuilder;
use super::supervisor::Supervisor;
use crate::error::{BoxError, CallError, JoinScopeError};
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
const REFRESH_TIMEOUT: Duration = Duration::from_secs(60);

/// # Singletons
impl ScopeBuilder {
    /// Runs a closure on one node of the scope, until its stop signal. Declare it on every node that may run it. See
    /// [`manual::singletons`](crate::manual::singletons).
    ///
    /// It is [exclusive](ChildSpec::exclusive) if the scope has a [store](Self::store), in any order of the calls. Without one, each side
    /// of a partition runs it. If it fails, panics or returns before its stop signal, it restarts, and the status says why. After three
    /// failures in a row, it is [tried on another node](crate::manual::failures#failed-runs).
    ///
    /// It is a [start-up child](Self::children) with the id `NAME` and the kind `haulout:singleton:NAME`, so it ends when no running
    /// release has it. After a terminate, [`restart_child`](Supervisor::restart_child) brings it back.
    ///
    /// A dropped singleton or list stays listed as unplaced for 10 minutes if its last node crashed instead of leaving, and for as long as
    /// members have different start-up children. So give each service a scope of its own.
    ///
    /// # Errors
    /// [`join`](Self::join) fails unless the name has 1 to 200 bytes without a slash, and if another singleton, list or start-up child
    /// has it.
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

    /// Like [`singleton`](Self::singleton), with options. [`ChildOptions`] has an example.
    pub fn singleton_with<F, Fut>(self, name: &str, options: ChildOptions, run: F) -> Self
    where
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let kind = format!("{SINGLETON_PREFIX}{name}");
        self.declare(name, &kind, &options).kind_fn(kind, move |ctx, _| until_stopped(run(ctx.clone()), ctx))
    }

    /// Calls a closure on one node for each tick of a schedule, with the time of that tick. See
    /// [`manual::schedules`](crate::manual::schedules).
    ///
    /// The job is a [`singleton`](Self::singleton) with the id `NAME`. It waits for its first tick, and its ticks never overlap. If several
    /// ticks are due, only the latest runs, unless the schedule [catches up](Schedule::catch_up). A tick that fails or panics is
    /// [retried](Schedule::retries), and the status reports the error until a tick succeeds.
    ///
    /// With a [store](Self::store), a tick runs at least once unless a later one is due, and never again after its end is saved. That costs
    /// one save for each attempt. Without a store, the job hands its next tick over when it moves. A crash then loses the tick that was
    /// running and those during the failover.
    ///
    /// A tick is aborted 5 s after the job's stop signal, as in a deploy, and then runs again on the next node. To give it more time, use
    /// [`periodic_with`](Self::periodic_with). A closure that ends early because of the stop signal must return an error, or its tick
    /// counts as finished. The job's state belongs to haulout, so the closure can't [save](ChildContext::save) or hand over its own.
    ///
    /// # Errors
    /// Those of [`singleton`](Self::singleton).
    ///
    /// # Example
    /// ```no_run
    /// # use std::time::{Duration, SystemTime};
    /// use haulout::singletons::Schedule;
    ///
    /// async fn report(tick: SystemTime) -> Result<(), haulout::BoxError> {
    ///     println!("the report for {tick:?}");
    ///     Ok(())
    /// }
    ///
    /// # fn example(scope: haulout::ScopeBuilder) {
    /// let scope = scope.periodic("report", Schedule::every(Duration::from_secs(60)), |tick, _ctx| report(tick));
    /// # }
    /// ```
    #[doc(alias = "cron", alias = "interval", alias = "scheduler")]
    pub fn periodic<F, Fut>(self, name: &str, schedule: Schedule, run: F) -> Self
    where
        F: Fn(SystemTime, ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.periodic_with(name, schedule, ChildOptions::default(), run)
    }

    /// Like [`periodic`](Self::periodic), with options. [`ChildOptions`] has an example.
    pub fn periodic_with<F, Fut>(self, name: &str, schedule: Schedule, options: ChildOptions, run: F) -> Self
    where
        F: Fn(SystemTime, ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let job = Arc::new(Job { schedule, work: Box::new(move |tick, ctx| Box::pin(run(tick, ctx))) });
        self.singleton_with(name, options, move |ctx| periodic::run(ctx, job.clone()))
    }

    /// Runs one child for each row that `list` returns, spread over the nodes. See [`manual::singletons`](crate::manual::singletons).
    ///
    /// A row is an id with its arguments, and `run` gets both. New rows start, those with other arguments restart, and missing ones stop.
    /// The children are exclusive and restart like a [`singleton`](Self::singleton). **Operators can read the arguments**, so list a
    /// version, and load any secret in `run`. Their type [may change](crate::Child#how-arguments-may-change) between releases. Keep
    /// the order of lists stable: another order counts as a change, and restarts the child at every listing. For that reason, use no
    /// `HashSet`, and no `HashMap` in arguments of more than a few kilobytes. Maps are compared in sorted order only while the arguments
    /// fit into [`ARGS_BYTES_MAX`](crate::ARGS_BYTES_MAX) twice, with and without their field names.
    ///
    /// A singleton with the id `NAME`, the *lister*, calls `list` when it starts, `interval` after each listing (at least 10 ms), and for
    /// [`refresh_rows`](Supervisor::refresh_rows). The children have the ids `NAME/ID`, and any other child with such an id is terminated.
    /// The kinds are `haulout:lister:NAME` and `haulout:row:NAME`. An unchanged list costs a pass over the rows and over the children of
    /// the scope, and writes nothing.
    ///
    /// After a stop of all nodes, the children in the store wait up to 2 s for the first listing. If that takes longer, `run` may briefly
    /// get a row that has been changed or deleted meanwhile.
    ///
    /// A listing that fails, panics or [times out](ChildOptions::list_timeout) changes no child. It is repeated after 1 s, doubling up to
    /// the interval or a minute. After three such listings in a row, the lister moves to a node that has not tried it. A list with more
    /// rows than [`children_max`](crate::Limits::children_max) changes no child either.
    ///
    /// A row is ignored, and keeps the child that it has, if it is repeated, if its id is empty or too long for the 255 bytes of a child's
    /// id, or if its arguments can't be [encoded](ChildSpec::new). The status shows all of these cases, and listings that keep restarting
    /// the same children. **An empty list stops all children**, with a warning.
    ///
    /// # Errors
    /// Those of [`singleton`](Self::singleton). [`join`](Self::join) also fails if actors or start-up children have ids that begin with
    /// `NAME/`.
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

    /// Like [`child_per_row`](Self::child_per_row), with options for the children and their lister. [`ChildOptions`] has an example.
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
    /// Has the rows of a [`child_per_row`](ScopeBuilder::child_per_row) listed now. Call it on any node, after you have committed a change.
    ///
    /// It returns when a listing that began after the call is applied, even if some rows were ignored. The children may not run yet.
    /// Concurrent calls share listings. It waits up to a minute, also while the lister moves.
    ///
    /// # Errors
    /// [`Refused`](crate::Undelivered::Refused) with the reason if the listing fails or can't be applied. Otherwise those of a
    /// [call](crate::ChildRef::call) to the lister, for example if it is unknown or suspended. It is safe to repeat, and the next regular
    /// listing has the same effect.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(supervisor: haulout::Supervisor) -> Result<(), haulout::CallError> {
    /// supervisor.refresh_rows("feeds").await?;
    /// # Ok(()) }
    /// ```
    pub async fn refresh_rows(&self, name: &str) -> Result<(), CallError> {
        refresh(&self.child(name)).await
    }
}

/// Asks a lister for a listing, and waits until that is applied.
pub(in crate::runtime) async fn refresh(lister: &ChildRef) -> Result<(), CallError> {
    lister.call(Refresh {}).within(REFRESH_TIMEOUT).await
}
