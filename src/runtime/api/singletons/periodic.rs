//! Periodic jobs: singletons that call a closure for each tick of a schedule. This file declares them.
//!
//! | file | subject |
//! |---|---|
//! | `schedule`, `cron` | when ticks are due |
//! | `ticks` | the progress of a job, and what runs next |
//! | `keeper` | saving and handing over that progress |
//! | `copies` | the copies of that progress that other nodes hold if there is no store |
//! | `run` | one run of a job |
//! | `watcher` | the store's clock, and the jobs that run nowhere |
//! | `amender` | changes to the progress of a job that is suspended or terminated |

mod amender;
mod copies;
#[cfg(feature = "cron")]
mod cron;
mod keeper;
mod run;
mod schedule;
mod ticks;
mod watcher;

use std::any::TypeId;
use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::watch;

use self::copies::Outbox;
pub use self::schedule::Schedule;
use self::watcher::Watcher;
use super::ChildOptions;
use crate::base::ordered::OrdMap;
use crate::error::BoxError;
use crate::proto::ScopeId;
use crate::runtime::admin::Admin;
use crate::runtime::api::scope_builder::ScopeBuilder;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::kinds;
use crate::runtime::rpc::{Access, Dispatcher};
use crate::runtime::sync::{BoxCall, erased};
use crate::spec::singleton_kinds::{JOBS_KIND, SINGLETON_PREFIX};
use crate::spec::{ChildId, Kind};
use crate::status::MemberInfo;

/// The service's closure, which gets the time of a tick.
type Work = dyn Fn(SystemTime, ChildContext) -> BoxCall<Result<(), BoxError>> + Send + Sync;

/// What the runs of a periodic job need.
struct Job {
    schedule: Schedule,
    work: Box<Work>,
}

/// Whether a member has the kind of a job.
fn declares(member: &MemberInfo, id: &ChildId) -> bool {
    let is_own =
        |kind: &Kind| kind.as_str() == JOBS_KIND || kind.singleton_name().map(str::as_bytes) == Some(id.as_bytes());
    member.kinds.iter().any(is_own)
}

/// Returns the means to ask the other nodes of a scope, unless this node is gone.
async fn admin_of(dispatcher: &Arc<Dispatcher>, scope: ScopeId) -> Option<Admin> {
    let me = dispatcher.read(|node| node.identity().instance).await.ok()?;
    Some(Admin { access: Access::of_node(dispatcher, scope), home: Some(me), by: None })
}

/// A periodic job, as the service has declared it.
pub(in crate::runtime::api) struct Declaration {
    name: String,
    options: ChildOptions,
    closure: TypeId,
    job: Arc<Job>,
}

/// The periodic jobs of a scope that has not been joined yet.
///
/// The scope has them behind this trait, and only once it has a job. A program without jobs then links none of their code.
pub(in crate::runtime::api) trait DeclaredJobs: Send + Sync {
    fn push(&mut self, job: Declaration);

    /// Adds the kinds and the start-up children of the jobs to their scope.
    ///
    /// Each job has a kind of its own, so that only the nodes which declare it own it, and a rollout judges it alone. But all kinds must fit
    /// into the record of a member. If they do not, the jobs share one kind, and a node declines a job that it does not have.
    fn add_to(&self, scope: ScopeBuilder) -> ScopeBuilder;

    /// Enters the jobs into the node's table. That must come before the join, because their runs report to that table.
    fn announce(&self, dispatcher: &Dispatcher, scope: ScopeId);

    /// Starts the task that watches the jobs of a scope which has been joined.
    fn watch(
        &self,
        dispatcher: &Arc<Dispatcher>,
        scope: ScopeId,
        has_messages: bool,
        members: watch::Receiver<Vec<MemberInfo>>,
    );
}

#[derive(Default)]
struct Declarations {
    jobs: Vec<Declaration>,
    outbox: Arc<Outbox>,
}

impl Declarations {
    fn by_id(&self) -> OrdMap<ChildId, Arc<Job>> {
        // An invalid name fails the join.
        self.jobs
            .iter()
            .filter_map(|declared| Some((declared.name.as_str().try_into().ok()?, declared.job.clone())))
            .collect()
    }
}

impl DeclaredJobs for Declarations {
    fn push(&mut self, job: Declaration) {
        self.jobs.push(job);
    }

    fn add_to(&self, mut scope: ScopeBuilder) -> ScopeBuilder {
        let own_kinds = Vec::from_iter(self.jobs.iter().map(|declared| format!("{SINGLETON_PREFIX}{}", declared.name)));
        if scope.has_room_for_kinds(&own_kinds) {
            for (Declaration { name, options, closure, job }, kind) in self.jobs.iter().zip(own_kinds) {
                let job = job.clone();
                let outbox = self.outbox.clone();
                let runner = kinds::closure(move |ctx, _| run::run(ctx, job.clone(), outbox.clone()));
                scope = scope.declare(name, &kind, options).register_as(*closure, &kind, runner);
            }
            return scope;
        }

        for Declaration { name, options, .. } in &self.jobs {
            scope = scope.declare(name, JOBS_KIND, options);
        }
        let jobs = self.by_id();
        let outbox = self.outbox.clone();
        let find = move |id: &ChildId| {
            let job = jobs.get(id).ok_or("this node does not declare that periodic job")?;
            Ok((job.clone(), outbox.clone()))
        };
        scope.register::<Job>(JOBS_KIND, kinds::by_id(find, |ctx, (job, outbox)| run::run(ctx, job, outbox)))
    }

    fn announce(&self, dispatcher: &Dispatcher, scope: ScopeId) {
        let schedules =
            Vec::from_iter(self.by_id().into_iter().map(|(id, job)| (id, job.schedule.description.clone())));
        dispatcher.tell_loop(move |access| access.declare_jobs(scope, schedules));
    }

    fn watch(
        &self,
        dispatcher: &Arc<Dispatcher>,
        scope: ScopeId,
        has_messages: bool,
        members: watch::Receiver<Vec<MemberInfo>>,
    ) {
        let outbox = self.outbox.clone();
        let watcher = Watcher { dispatcher: dispatcher.clone(), scope, jobs: self.by_id(), outbox, has_messages };
        dispatcher.user.spawn(erased(watcher.run(members)));
    }
}

/// # Periodic jobs
impl ScopeBuilder {
    /// Calls a closure on one node for each tick of a schedule. The closure gets the time of that tick. See
    /// [`manual::schedules`](crate::manual::schedules).
    ///
    /// The job is a [`singleton`](Self::singleton) with the id `NAME`. The closure is first called at the first tick, not when the job
    /// starts, and ticks never overlap. If several ticks are due, only the latest tick runs, unless the schedule
    /// [catches up](Schedule::catch_up). A tick that fails or panics is [retried](Schedule::retries), and the status reports the error
    /// until an attempt succeeds. A tick that is given up stays in the status as [owed](crate::manual::schedules#work-that-is-owed). The
    /// status also names a job whose tick has not finished when the next one falls due.
    ///
    /// haulout keeps the job's progress as the child's state. So the closure can't [save](ChildContext::save) or hand over a state of its
    /// own.
    ///
    /// # Crashes
    /// With a [store](Self::store), each tick runs at least once, unless a later tick is already due. A tick never runs again after its
    /// completion has been saved. A tick that was running in three crashes is given up. This costs two saves for each attempt, and each
    /// node reads the store's clock every 5 s, because the jobs follow that clock.
    ///
    /// Without a store, two other nodes that declare the job hold a copy of its progress, and the next run goes on from there. That costs
    /// two requests to each of them for each attempt, with about 3 kB, and up to 50 kB if the job owes many ticks. The progress is lost if
    /// those three nodes crash together, or all nodes stop.
    ///
    /// # Stopping
    /// A job moves to a node that has joined only between its attempts. When the job gets its stop signal, for example because its node
    /// leaves, a running tick has 5 s to finish. After that, the tick is aborted and runs again on the next node. To allow more time, use
    /// [`periodic_with`](Self::periodic_with).
    ///
    /// A tick also runs again if its closure has seen the stop signal, whatever the closure returns. Taking the cancellation token counts
    /// as seeing a signal that comes later.
    ///
    /// # Clocks
    /// With SQLite or without a store, a job follows the clock of its machine. If the clock is set back, no finished tick runs again. The
    /// job waits until the clock has caught up, and the status reports that.
    ///
    /// # Outages of the store
    /// A job that is not [exclusive](ChildOptions::exclusive) goes on while the store is unreachable, also after its node has shut down. If
    /// its node crashes in the outage, the job waits for the store.
    ///
    /// # Changing a job
    /// After a change of the schedule, a tick of the old schedule that is due still runs, and so does a tick that the new schedule has
    /// moved into the past. If a tick of the new schedule follows that tick by less than half a period, only one of the two runs.
    ///
    /// If a release removes the job and a later release adds it again, the ticks in between count as missed. To reset a job,
    /// [delete](crate::Supervisor::delete_child) it and then [restart](crate::Supervisor::restart_child) it. Do that if the job takes the
    /// name of a singleton that has saved a state, or if a clock was far ahead for a while.
    ///
    /// Beyond about 200 jobs, depending on the length of their names, haulout registers the jobs as one kind. In the deploy that crosses
    /// that number, each job pauses for a few seconds after the last old node has gone.
    ///
    /// # Errors
    /// [`join`](Self::join) fails in the same cases as for [`singleton`](Self::singleton).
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
    /// let scope = scope.periodic("report", Schedule::every(Duration::from_mins(1)), |tick, _ctx| report(tick));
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

    /// Like [`periodic`](Self::periodic), but with options such as the shutdown timeout. [`ChildOptions`] has an example.
    pub fn periodic_with<F, Fut>(mut self, name: &str, schedule: Schedule, options: ChildOptions, run: F) -> Self
    where
        F: Fn(SystemTime, ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let job = Arc::new(Job { schedule, work: Box::new(move |tick, ctx| Box::pin(run(tick, ctx))) });
        let jobs = self.jobs_mut().get_or_insert_with(|| Box::new(Declarations::default()));
        jobs.push(Declaration { name: name.into(), options, closure: TypeId::of::<F>(), job });
        self
    }
}

/// # Periodic jobs
impl ChildContext {
    /// Whether this attempt of a [periodic job](ScopeBuilder::periodic) was requested with [`run_job`](crate::Supervisor::run_job) or
    /// [`repeat_tick`](crate::Supervisor::repeat_tick). It is `false` for a tick of the schedule, and in other children.
    ///
    /// # Example
    /// ```
    /// # fn example(ctx: haulout::ChildContext) {
    /// let title = if ctx.is_manual_run() { "Report on request" } else { "Nightly report" };
    /// # }
    /// ```
    pub fn is_manual_run(&self) -> bool {
        self.signal().is_manual_run()
    }
}
