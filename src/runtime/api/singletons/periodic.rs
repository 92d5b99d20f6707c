//! The singleton that calls a closure for each tick of a schedule. `ticks` decides which tick runs, and this file keeps that state safe.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::task::coop::consume_budget;
use tracing::warn;

use super::panics::caught;
use super::schedule::Schedule;
use super::ticks::{Step, Ticks};
use crate::admin::PeriodicStatus;
use crate::error::{BoxError, LoadError, SaveError};
use crate::logging::{Escaped, target};
use crate::proto::{ChildEvent, Progress};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::monitoring::handler_monitor::with_sources;
use crate::runtime::child::runs::shortened;
use crate::runtime::child::state::reserved::ReservedState;
use crate::runtime::sync::BoxCall;

/// The longest sleep, so that the job notices when the wall clock is set, and repeats a save that has failed.
const SLEEP_MAX: Duration = Duration::from_secs(5);

/// The service's closure, which gets the time of a tick.
type Work = dyn Fn(SystemTime, ChildContext) -> BoxCall<Result<(), BoxError>> + Send + Sync;

/// A periodic job, as the service has declared it.
pub(super) struct Job {
    pub(super) schedule: Schedule,
    pub(super) work: Box<Work>,
}

/// One run of a job on this node.
struct JobRun {
    ctx: ChildContext,
    job: Arc<Job>,
    state: ReservedState,
    ticks: Ticks,
    /// Whether the store has `ticks`, apart from any that were skipped since.
    is_saved: bool,
    /// Whether the last save that has ended was a failure of the store.
    is_store_away: bool,
}

/// One run of a periodic job.
pub(super) async fn run(ctx: ChildContext, job: Arc<Job>) -> Result<(), BoxError> {
    let mut run = JobRun::new(ctx, job).await?;
    while let Some(tick) = run.next_tick().await? {
        run.attempt(tick).await?;
    }
    Ok(())
}

impl JobRun {
    async fn new(ctx: ChildContext, job: Arc<Job>) -> Result<Self, BoxError> {
        ctx.send_event(ChildEvent::Progress(Progress::Scheduled { has_retries: job.schedule.retries > 0 }));
        let state = ctx.reserve_state();
        let handed_over: Option<Ticks> = state.inherited();
        // A run that fails to load must pass on what it was given.
        state.hand_over(handed_over.as_ref())?;
        let saved = match state.load::<Ticks>().await {
            Err(LoadError::NoStore) => None,
            Err(LoadError::Deserialize { .. } | LoadError::NewerVersion { .. }) => {
                return Err(
                    "its id has the saved state of another child: use haulout state delete, or rename the job".into()
                );
            }
            saved => saved?,
        };

        let mut ticks = match Ticks::later(saved.clone(), handed_over) {
            Some(ticks) => ticks,
            None => Ticks::new(&job.schedule, ctx.now())?,
        };
        ticks.adopt(&job.schedule, ctx.now())?;
        if ticks.awaits_retry() {
            // Until the retry has succeeded, this run must not count as proof that the job works on this node.
            ctx.send_event(ChildEvent::Progress(Progress::Unproven));
        }

        let is_saved = saved.as_ref() == Some(&ticks);
        let mut run = JobRun { ctx, job, state, ticks, is_saved, is_store_away: false };
        run.keep().await?;
        Ok(run)
    }

    /// Waits until a tick should be attempted. Returns `None` after the stop signal.
    async fn next_tick(&mut self) -> Result<Option<SystemTime>, BoxError> {
        loop {
            // A job that is far behind, and whose closure never waits, would otherwise block its thread.
            consume_budget().await;
            if self.ctx.is_stopping() {
                return Ok(None);
            }
            let now = self.ctx.now();
            let until = match self.ticks.step(&self.job.schedule, now)? {
                Step::Run(tick) => return Ok(Some(tick)),
                Step::Skipped => continue,
                Step::WaitUntil(until) => until,
            };

            let left = until.map_or(SLEEP_MAX, |until| until.duration_since(now).unwrap_or_default());
            _ = self.ctx.dispatcher().timers.timeout(left.min(SLEEP_MAX), self.ctx.stopping()).await;
            if self.is_store_away {
                self.keep().await?;
            }
        }
    }

    async fn attempt(&mut self, tick: SystemTime) -> Result<(), BoxError> {
        self.publish(Some(self.ticks.status(true)));
        let work = async { (self.job.work)(tick, self.ctx.clone()).await.map_err(|error| with_sources(&*error)) };
        let result = caught(work).await;

        let (advanced, progress) = match result {
            Ok(()) => (self.ticks.finish(&self.job.schedule, tick), Progress::Made),
            // The closure has given up because of the stop signal, so the tick is left to the next run, as if it had been aborted.
            Err(_) if self.ctx.is_stopping() => return Ok(()),
            Err(error) => {
                let error = shortened(&error);
                (self.fail(tick, &error), Progress::Failed(error))
            }
        };
        // The end of the tick is saved even if the schedule has failed, or every restart would run that tick again.
        self.is_saved = false;
        self.keep().await?;
        self.ctx.send_event(ChildEvent::Progress(progress));
        Ok(advanced?)
    }

    fn fail(&mut self, tick: SystemTime, error: &Arc<str>) -> Result<(), &'static str> {
        let attempt = self.ticks.fail(&self.job.schedule, tick, self.ctx.now(), error.clone())?;
        let job = Escaped(self.ctx.id());
        let error = Escaped(error);
        warn!(target: target::SCOPE, %job, attempt, %error, "a tick of a periodic job has failed; see the error");
        Ok(())
    }

    /// Makes the state available to operators and to the next run. What is not in the store is handed over.
    async fn keep(&mut self) -> Result<(), BoxError> {
        self.publish(Some(self.ticks.status(false)));
        if !self.is_saved {
            self.state.hand_over(Some(&self.ticks))?;
            self.is_saved = self.save().await?;
        }
        if !self.is_saved {
            return Ok(());
        }
        // A state that is handed over is reported as lost when the last node leaves, which would be false now.
        Ok(self.state.hand_over(None::<&Ticks>)?)
    }

    /// Returns whether the store has the state.
    async fn save(&mut self) -> Result<bool, SaveError> {
        let save = self.state.save(&self.ticks);
        // A save fails only after the length of the lease. Once one has failed, no further tick should have to wait for that.
        let result = if self.is_store_away {
            let time_left = self.ticks.time_left(self.ctx.now());
            let Ok(result) = self.ctx.dispatcher().timers.timeout(time_left, save).await else { return Ok(false) };
            result
        } else {
            save.await
        };
        self.is_store_away = matches!(result, Err(SaveError::Store { .. }));
        match result {
            Ok(()) => Ok(true),
            // A job that is not exclusive goes on while the database is away. An exclusive one is stopped by its lease.
            Err(SaveError::NoStore | SaveError::Store { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn publish(&self, status: Option<PeriodicStatus>) {
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        self.ctx.dispatcher().tell_loop(move |access| access.note_periodic(scope, id, status));
    }
}

impl Drop for JobRun {
    fn drop(&mut self) {
        self.publish(None);
    }
}
