//! One run of a periodic job: it waits for ticks, calls the closure and takes requests. `ticks` decides what runs next.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use tokio::task::coop::consume_budget;
use tracing::warn;

use super::super::panics::caught;
use super::copies::Outbox;
use super::keeper::{BRIEF_WAIT, Keeper};
use super::ticks::{Due, Ending, Step, Ticks};
use super::{Job, admin_of, declares};
use crate::admin::{AttemptOutcome, OwedTick};
use crate::error::BoxError;
use crate::logging::{Escaped, target};
use crate::proto::{ChildEvent, Identity, Progress};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::error_text::ERROR_BYTES_MAX;
use crate::runtime::child::monitoring::handler_monitor::{abridged, abridged_to, with_sources};
use crate::runtime::child::stop_signal::StopLevel;
use crate::runtime::job_orders::{JobChange, Order, Ordered, Receipt};
use crate::runtime::observe::jobs::{Source, moment};
use crate::runtime::sync::erased;
use crate::status::reasons::{StartReason, StopReason};
use crate::status::{Event, MemberInfo};

/// The longest sleep, so that the job notices when the clock is set, and repeats a save that has failed.
const SLEEP_MAX: Duration = Duration::from_secs(5);
/// The interval at which the job checks for something that takes milliseconds and has no signal of its own.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How many requests may wait while the job saves.
const ORDERS_MAX: usize = 32;

struct JobRun {
    ctx: ChildContext,
    job: Arc<Job>,
    keeper: Keeper,
    ticks: Ticks,
    orders: mpsc::Receiver<Order>,
    /// The other end, which the node's table of jobs gets.
    order_sender: mpsc::Sender<Order>,
    /// The requests that are acknowledged when the progress is saved, each with its result.
    unconfirmed: Vec<(Receipt, Ordered)>,
    started: SystemTime,
    /// The node's identity at that time. It changes when the node rejoins after a partition.
    identity: Identity,
    /// Whether the claim of this run says that its last attempt has failed.
    has_claimed_failure: bool,
    /// Why and when the stop signal came, if an attempt has been running since.
    stop: Option<(StopReason, SystemTime)>,
}

pub(super) async fn run(ctx: ChildContext, job: Arc<Job>, outbox: Arc<Outbox>) -> Result<(), BoxError> {
    let Some(mut run) = JobRun::new(ctx, job, outbox).await? else { return Ok(()) };
    while let Some(due) = run.next_due().await? {
        run.attempt(due).await?;
    }
    Ok(())
}

/// Whether the run has its stop signal. Unlike the methods of the context, this does not count as the closure having seen the signal.
fn is_stopping(ctx: &ChildContext) -> bool {
    ctx.stop_level() != StopLevel::Run
}

/// Waits until the node knows the store's time. Returns `false` after the stop signal.
async fn await_store_clock(ctx: &ChildContext) -> bool {
    while ctx.store_use().is_some_and(|store| store.now().is_none()) && !is_stopping(ctx) {
        ctx.dispatcher().timers.sleep(POLL_INTERVAL).await;
    }
    !is_stopping(ctx)
}

/// Calls the closure, and returns how that has ended.
async fn call(job: Arc<Job>, ctx: ChildContext, tick: SystemTime) -> Ending {
    let work = caught(async { (job.work)(tick, ctx.clone()).await.map_err(|error| with_sources(&*error)) });
    let result = match job.schedule.timeout {
        Some(timeout) => match ctx.dispatcher().timers.timeout(timeout, work).await {
            Ok(result) => result,
            Err(_) => {
                let error = format!("it has exceeded its timeout of {}", humantime::format_duration(timeout));
                return Ending::Failure(AttemptOutcome::TimedOut, error.into());
            }
        },
        None => work.await,
    };
    match result {
        // A closure that has seen the stop signal may have left some of its work undone, whatever it returns.
        Ok(()) if ctx.signal().is_seen() => Ending::Interruption,
        Ok(()) => Ending::Success,
        Err(_) if is_stopping(&ctx) => Ending::Interruption,
        Err(error) => Ending::Failure(AttemptOutcome::Failed, abridged(&error)),
    }
}

impl JobRun {
    /// Returns `None` after the stop signal.
    async fn new(ctx: ChildContext, job: Arc<Job>, outbox: Arc<Outbox>) -> Result<Option<Self>, BoxError> {
        ctx.send_event(ChildEvent::Progress(Progress::Scheduled { has_retries: job.schedule.retries > 0 }));
        let (keeper, ticks) = Keeper::open(ctx.clone(), outbox).await?;
        if keeper.is_loaded() && !await_store_clock(&ctx).await {
            return Ok(None);
        }
        let ticks = match ticks {
            Some(ticks) => ticks,
            None => Ticks::new(&job.schedule, ctx.now())?,
        };

        let (order_sender, orders) = mpsc::channel(ORDERS_MAX);
        let started = ctx.now();
        let identity = ctx.dispatcher().read(|node| node.identity()).await?;
        let mut run = JobRun {
            ctx,
            job,
            keeper,
            ticks,
            orders,
            order_sender,
            unconfirmed: Vec::new(),
            started,
            identity,
            has_claimed_failure: false,
            stop: None,
        };
        run.take_over()?;
        if *run.ctx.start_reason() == StartReason::Resumed {
            run.skip_suspended_ticks().await?;
        }
        if run.ticks.awaits_retry() {
            // Until the retry has succeeded, this run must not count as proof that the job works on this node.
            run.ctx.send_event(ChildEvent::Progress(Progress::Unproven));
        }
        run.keep().await?;
        Ok(Some(run))
    }

    /// Makes the progress of another run that of this one.
    fn take_over(&mut self) -> Result<(), BoxError> {
        Ok(self.ticks.take_over(&self.job.schedule, self.ctx.now())?)
    }

    /// Passes over the ticks of a suspension, for which the job must not be reported as overdue.
    async fn skip_suspended_ticks(&mut self) -> Result<(), BoxError> {
        while self.ticks.step(&self.job.schedule, self.ctx.now())? == Step::Skipped {
            consume_budget().await;
        }
        self.ticks.forget_lateness();
        Ok(())
    }

    /// Waits until an attempt should begin. Returns `None` after the stop signal.
    async fn next_due(&mut self) -> Result<Option<Due>, BoxError> {
        loop {
            // A job that is far behind, and whose closure never waits, would otherwise block its thread.
            consume_budget().await;
            if is_stopping(&self.ctx) {
                return Ok(None);
            }
            // An abort that has waited was meant for the last attempt, and must not hit the next.
            if !self.orders.is_empty() {
                while let Ok(order) = self.orders.try_recv() {
                    self.take_order(order);
                }
                self.keep().await?;
            }
            let now = self.ctx.now();
            let left = match self.ticks.step(&self.job.schedule, now)? {
                Step::Skipped => continue,
                Step::Run(due) if self.hold_placement().await => return Ok(Some(due)),
                // The stop signal is on its way, or the node has yet to learn that this run is up.
                Step::Run(_) => POLL_INTERVAL,
                Step::WaitUntil(until) => {
                    until.map_or(SLEEP_MAX, |until| until.duration_since(now).unwrap_or_default())
                }
            };

            // A request that has changed nothing needs no save.
            self.confirm_orders();
            let order = tokio::select! {
                biased;
                () = self.ctx.signal().stopping() => continue,
                order = self.orders.recv() => order,
                () = self.ctx.dispatcher().timers.sleep(left.min(SLEEP_MAX)) => None,
            };
            if let Some(order) = order {
                self.take_order(order);
            }
            if !self.keeper.has(&self.ticks) || !self.unconfirmed.is_empty() {
                self.keep().await?;
            }
        }
    }

    /// Tells the node that an attempt begins, so that no move interrupts it. Returns `false` if the run is not up, or is being stopped.
    async fn hold_placement(&self) -> bool {
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        let run = self.ctx.run();
        let begin = self.ctx.dispatcher().in_loop(move |mut access| {
            access.lend().note_progress(run, Progress::Began);
            access.read(|node| node.keeps_running(scope, &id))
        });
        begin.await.unwrap_or(false)
    }

    async fn attempt(&mut self, due: Due) -> Result<(), BoxError> {
        self.ticks.begin(due, self.ctx.node(), self.ctx.now());
        self.publish();
        // The next run finds this attempt if the process dies, and counts a crash. That count is not worth a tick, so the
        // attempt also begins if the store is slow or away.
        let wait = if self.keeper.is_store_away() { Duration::ZERO } else { BRIEF_WAIT };
        self.keeper.save_within(&self.ticks, wait).await?;
        self.confirm_orders();

        let began = self.ctx.monotonic_now();
        let ending = if is_stopping(&self.ctx) { Ending::Interruption } else { self.supervise(due).await };
        let duration = self.ctx.monotonic_now().since(began);
        self.stop = None;
        let ended = self.ticks.end(&self.job.schedule, self.ctx.now(), duration, &ending);
        let progress = match ending {
            Ending::Success => Some(Progress::Made),
            Ending::Interruption => None,
            Ending::Cancellation => Some(Progress::Withdrawn),
            Ending::Failure(_, error) => {
                self.log_failure(&error);
                Some(Progress::Failed(abridged_to(&error, ERROR_BYTES_MAX)))
            }
        };

        // The end of the tick is saved even if the schedule has failed, or every restart would run that tick again.
        self.keep().await?;
        if let Some(progress) = progress {
            self.report(progress);
        }
        Ok(ended?)
    }

    /// Tells the node about an attempt. That takes the same way as `Progress::Began`, so that the next attempt can't overtake it.
    fn report(&mut self, progress: Progress) {
        if progress != Progress::Withdrawn {
            self.has_claimed_failure = matches!(progress, Progress::Failed(_));
        }
        let run = self.ctx.run();
        self.ctx.dispatcher().tell_loop(move |access| access.note_progress(run, progress));
    }

    /// Runs the closure, and meanwhile takes requests and notes the stop signal.
    async fn supervise(&mut self, due: Due) -> Ending {
        self.ctx.signal().set_manual_run(due.is_manual);
        let mut work = pin!(call(self.job.clone(), self.ctx.clone(), due.tick));
        let mut wants_save = self.keeper.is_store_away() || !self.unconfirmed.is_empty();
        loop {
            tokio::select! {
                biased;
                ending = &mut work => return ending,
                () = self.ctx.signal().stopping(), if self.stop.is_none() => {
                    // If the attempt is aborted, this keeps the next run from counting a crash.
                    self.ticks.note_stop();
                    let reason = self.ctx.signal().notice().map_or(StopReason::Terminated, |notice| notice.reason);
                    self.stop = Some((reason, self.ctx.now()));
                    wants_save = true;
                }
                Some(order) = self.orders.recv() => {
                    // A closure that blocks its thread delays an abort, whose caller may have given up since.
                    if order.change == JobChange::Abort && !order.receipt.is_closed() {
                        _ = order.receipt.send(Ok(Ordered::Done));
                        return Ending::Failure(AttemptOutcome::Aborted, "it was aborted on request".into());
                    }
                    self.take_order(order);
                    if self.ticks.running().is_none() {
                        return Ending::Cancellation;
                    }
                    wants_save = true;
                }
                // An error must not end the attempt. The save at its end meets the same error.
                _ = self.keeper.secure(&self.ticks), if wants_save => wants_save = false,
            }
            self.confirm_orders();
            self.publish();
        }
    }

    fn log_failure(&self, error: &str) {
        let job = Escaped(self.ctx.id());
        let attempt = self.ticks.failed_attempts();
        let error = Escaped(error);
        warn!(target: target::SCOPE, %job, attempt, %error, "a tick of a periodic job has failed; see the error");
    }

    /// Changes the progress as requested, or answers the request.
    fn take_order(&mut self, Order { change, receipt, .. }: Order) {
        // The caller has given up, and may already have been told that nothing is known of the result.
        self.unconfirmed.retain(|(receipt, _)| !receipt.is_closed());
        let schedule = &self.job.schedule;
        let now = self.ctx.now();
        let result = match change {
            JobChange::Abort => Ok(Ordered::NotHere),
            // An attempt that holds up a stop can still be cancelled.
            _ if is_stopping(&self.ctx) && !matches!(change, JobChange::Amend(_)) => Ok(Ordered::NotHere),
            _ if self.keeper.is_store_away() => {
                Err("the job can't save the request, because its store is away: try again later".into())
            }
            JobChange::Run => self.ticks.request_run(now).map(|()| Ordered::Done),
            JobChange::Repeat(tick) => self.ticks.request_repeat(schedule, tick).map(|()| Ordered::Done),
            JobChange::Adopt(tick) => self.ticks.adopt_tick(tick).map(|()| Ordered::Done),
            JobChange::MergeOwed(other) => {
                self.ticks.merge_owed(schedule, self.started, &other);
                Ok(Ordered::Done)
            }
            JobChange::Amend(amendment) => Ok(Ordered::Amended(self.ticks.amend(amendment, now))),
        };
        match result {
            Ok(ordered @ (Ordered::Done | Ordered::Amended(_))) => self.unconfirmed.push((receipt, ordered)),
            result => _ = receipt.send(result),
        }

        // Listings must not call the job failing once its failures are dismissed. But that is no proof that the job works here.
        if self.has_claimed_failure && !self.ticks.is_failing() {
            self.report(Progress::Unproven);
        }
    }

    fn confirm_orders(&mut self) {
        if !self.keeper.has_secured(&self.ticks) {
            return;
        }
        for (receipt, ordered) in self.unconfirmed.drain(..) {
            _ = receipt.send(Ok(ordered));
        }
    }

    /// Shows the progress to operators, and saves it.
    async fn keep(&mut self) -> Result<(), BoxError> {
        self.publish();
        // A save fails only after the length of the lease. Once the store is away, no tick should have to wait for that.
        let time_left = self.ticks.time_left(self.ctx.now()).min(SLEEP_MAX);
        if self.keeper.has_store() && !self.keeper.is_loaded() {
            let saved = self.keeper.load_late(time_left).await?;
            if let Some(saved) = saved.filter(|saved| saved.is_later_than(&self.ticks)) {
                self.ticks = saved;
                self.take_over()?;
            }
        }
        if self.keeper.is_store_away() {
            self.keeper.save_within(&self.ticks, time_left).await?;
        } else if self.unconfirmed.is_empty() {
            self.keeper.save(&self.ticks).await?;
        } else {
            self.keeper.secure(&self.ticks).await?;
        }
        self.confirm_orders();
        Ok(())
    }

    fn publish(&mut self) {
        self.publish_as(Source::Run(self.order_sender.clone()));
    }

    fn publish_as(&mut self, source: Source) {
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        for OwedTick { tick, error, .. } in self.ticks.take_given_up() {
            let event = Event::TickGivenUp { id: id.clone(), tick, error };
            self.ctx.dispatcher().tell_loop(move |access| access.emit(scope, event));
        }
        let mut progress = self.ticks.progress(&self.job.schedule);
        progress.stop.clone_from(&self.stop);
        self.ctx
            .dispatcher()
            .tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.note(&id, progress, source)));
    }

    /// Whether another member that stays could run the job.
    fn is_declared_elsewhere(&self) -> bool {
        let can_run = |member: &MemberInfo| !member.draining && declares(member, self.ctx.id());
        let members = self.ctx.supervisor().members();
        members.borrow().iter().any(|member| *member.name != *self.ctx.node() && can_run(member))
    }

    /// Passes the ticks that are due or owed to the duplicate that replaces this run. Without a store, that run knows nothing of what this
    /// one has done since the two were parted.
    ///
    /// After a partition, the duplicate's node may ask for the job before this node has heard of the duplicate. The stop then looks like a
    /// move, but the state that this run hands over is dropped.
    fn pass_on_ticks(&self, is_move: bool) {
        let due = self.ticks.unfinished(self.ctx.now());
        let mut changes = Vec::from_iter(due.into_iter().map(|tick| (tick, JobChange::Adopt(tick))));
        let account = self.ticks.account(self.started);
        let oldest = account.listed.first().map_or(account.done_until, |owed| owed.tick);
        changes.push((oldest, JobChange::MergeOwed(account)));
        let dispatcher = self.ctx.dispatcher().clone();
        let scope = self.ctx.scope_id();
        let id = self.ctx.id().clone();
        let identity = self.identity;
        let pass_on = async move {
            let has_rejoined = dispatcher.read(move |node| node.identity() != identity).await.unwrap_or(false);
            if is_move && !has_rejoined {
                return;
            }
            let Some(admin) = admin_of(&dispatcher, scope).await else { return };
            for (tick, change) in changes {
                if let Err(error) = admin.order_job(id.clone(), change).await {
                    let job = Escaped(&id);
                    let tick = moment(tick);
                    warn!(target: target::SCOPE, %job, tick, %error, "a tick of a periodic job may be lost; see the error");
                }
            }
        };
        self.ctx.dispatcher().user.spawn(erased(pass_on));
    }
}

// A run may be aborted at any moment, so this is the one place that sees all of its ends.
impl Drop for JobRun {
    fn drop(&mut self) {
        self.orders.close();
        while let Ok(order) = self.orders.try_recv() {
            _ = order.receipt.send(Ok(Ordered::NotHere));
        }

        let reason = self.ctx.signal().notice().map(|notice| notice.reason);
        // The store has all that matters if it knows that the attempt is ending by a stop, and not by a crash.
        let is_in_store = self.keeper.has_store() && self.keeper.has(&self.ticks) && !self.ticks.looks_crashed();
        let was_running = self.ticks.interrupt(self.ctx.now());
        // A job that is not exclusive can go on from this state in an outage. But a state that no run takes is reported as lost, which
        // would be false for one that is in the store.
        let has_successor = matches!(reason, Some(StopReason::Moved { .. } | StopReason::Leaving { .. }))
            && self.is_declared_elsewhere();
        let is_useful = has_successor && (was_running || !self.keeper.is_exclusive());
        self.keeper.hand_over((is_useful || !is_in_store).then_some(&self.ticks));

        if !self.keeper.has_store() {
            self.keeper.leave_copy(&self.ticks);
            let is_move = matches!(reason, Some(StopReason::Moved { .. }));
            if is_move || matches!(reason, Some(StopReason::Superseded { .. })) {
                self.pass_on_ticks(is_move);
            }
        }
        self.stop = None;
        self.publish_as(Source::Memory);
    }
}
