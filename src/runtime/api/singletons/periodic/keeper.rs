//! Keeps the progress of a periodic job safe: in the store if there is one, and otherwise on other nodes. A run also hands its progress
//! to the next run.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tracing::warn;

use super::copies::{self, Outbox};
use super::ticks::Ticks;
use crate::error::{BoxError, LoadError, SaveError};
use crate::logging::{Escaped, target};
use crate::proto::Time;
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::state::reserved::ReservedState;
use crate::status::reasons::StartReason;

/// How long a job that could go on without the store waits for a load or a save, before an attempt.
pub(super) const BRIEF_WAIT: Duration = Duration::from_secs(1);
/// How long a job without a store waits for the holders of its copies, before an attempt.
const COPY_WAIT: Duration = Duration::from_millis(250);
/// A run that has yet to load gives the store at least this long at that interval, even if a tick is due.
const LATE_LOAD_WAIT: Duration = Duration::from_millis(250);
const LATE_LOAD_INTERVAL: Duration = Duration::from_secs(5);

/// The store and the handed-over state of one run. All its futures may be dropped, and their work is then repeated.
pub(super) struct Keeper {
    ctx: ChildContext,
    state: ReservedState,
    outbox: Arc<Outbox>,
    /// Whether the run has loaded, without which it can't save.
    is_loaded: bool,
    /// The revision of the progress that the store has, or the outbox if there is no store.
    saved: Option<u64>,
    /// It resolves when the holders have had the latest copy.
    copy_sent: Option<oneshot::Receiver<()>>,
    /// Whether the last load or save has failed or was too slow. Only a job that is not exclusive goes on then.
    is_store_away: bool,
    /// When a late load may next delay a tick.
    next_late_load: Time,
}

impl Keeper {
    /// Returns the progress of the earlier runs too, if there is any.
    pub(super) async fn open(ctx: ChildContext, outbox: Arc<Outbox>) -> Result<(Keeper, Option<Ticks>), BoxError> {
        let state = ctx.reserve_state();
        let mut ticks: Option<Ticks> = state.inherited();
        // A run that fails to load must pass on what it was given.
        state.hand_over(ticks.as_ref())?;
        let mut keeper = Keeper {
            ctx: ctx.clone(),
            state,
            outbox,
            is_loaded: false,
            saved: None,
            copy_sent: None,
            is_store_away: false,
            next_late_load: Time::ZERO,
        };
        if !keeper.has_store() {
            let may_have_later_copy = match ctx.start_reason() {
                // The job is new, or was deleted so that it begins anew.
                StartReason::FirstKnown | StartReason::Updated => false,
                // An operator may have amended the copies during the suspension.
                StartReason::Resumed => true,
                _ => ticks.is_none(),
            };
            if may_have_later_copy {
                ticks = Ticks::later(copies::collect(&ctx).await, ticks);
            }
            if may_have_later_copy && ticks.is_none() {
                let job = Escaped(ctx.id());
                warn!(target: target::SCOPE, %job, "no member has the progress of a periodic job, so ticks may be lost; check its last ticks");
            }
            return Ok((keeper, ticks));
        }

        let saved = if ticks.is_some() && !keeper.is_exclusive() {
            let load = ctx.dispatcher().timers.timeout(BRIEF_WAIT, keeper.load()).await;
            keeper.unless_away(load.ok())?
        } else {
            keeper.load().await?
        };
        ticks = Ticks::later(saved.clone(), ticks);
        // Two runs may have counted up to the same revision.
        if ticks != saved {
            keeper.saved = None;
        }
        Ok((keeper, ticks))
    }

    pub(super) fn has_store(&self) -> bool {
        self.ctx.store_use().is_some()
    }

    pub(super) fn is_exclusive(&self) -> bool {
        self.ctx.store_use().is_some_and(|store| store.is_exclusive())
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    pub(super) fn is_store_away(&self) -> bool {
        self.is_store_away
    }

    /// Whether this progress is saved. Without a store, that means that its copies are on their way.
    pub(super) fn has(&self, ticks: &Ticks) -> bool {
        self.saved == Some(ticks.revision())
    }

    /// Whether this progress would survive a crash, as far as the store or the holders can be reached.
    pub(super) fn has_secured(&mut self, ticks: &Ticks) -> bool {
        self.copy_sent.take_if(|sent| sent.try_recv() != Err(TryRecvError::Empty));
        self.has(ticks) && self.copy_sent.is_none()
    }

    /// Like [`save`](Self::save), but also waits for the holders if there is no store. A silent holder makes that take up to 2 s.
    pub(super) async fn secure(&mut self, ticks: &Ticks) -> Result<(), SaveError> {
        self.save(ticks).await?;
        self.await_copy().await;
        Ok(())
    }

    async fn await_copy(&mut self) {
        if let Some(sent) = &mut self.copy_sent {
            _ = sent.await;
            self.copy_sent = None;
        }
    }

    async fn load(&mut self) -> Result<Option<Ticks>, BoxError> {
        let saved = match self.state.load::<Ticks>().await {
            Err(LoadError::Deserialize { .. } | LoadError::NewerVersion { .. }) => {
                let id = self.ctx.id();
                let advice = format!("use haulout delete {id} and then haulout restart {id}, or rename the job");
                return Err(format!("its id has the saved state of another child: {advice}").into());
            }
            saved => saved?,
        };
        self.is_loaded = true;
        self.is_store_away = false;
        self.saved = saved.as_ref().map(Ticks::revision);
        Ok(saved)
    }

    /// Returns the result of a load, except that one which the store has failed, or which has not ended, counts as finding nothing.
    fn unless_away(&mut self, load: Option<Result<Option<Ticks>, BoxError>>) -> Result<Option<Ticks>, BoxError> {
        match load {
            Some(Err(error)) if !matches!(error.downcast_ref(), Some(LoadError::Store(_))) => Err(error),
            Some(Ok(saved)) => Ok(saved),
            Some(Err(_)) | None => {
                self.is_store_away = true;
                Ok(None)
            }
        }
    }

    /// Makes up for the load of a run that has begun in an outage, and returns what the store has.
    pub(super) async fn load_late(&mut self, mut within: Duration) -> Result<Option<Ticks>, BoxError> {
        let ctx = self.ctx.clone();
        if ctx.monotonic_now() >= self.next_late_load {
            self.next_late_load = ctx.monotonic_now() + LATE_LOAD_INTERVAL;
            within = within.max(LATE_LOAD_WAIT);
        }
        let load = ctx.dispatcher().timers.timeout(within, self.load()).await;
        // The revision in the store may be of other progress than that of this run.
        self.saved = None;
        self.unless_away(load.ok())
    }

    /// Saves the progress, unless the store has it or can't take it. A failure of the store is no error: a job that is not exclusive goes
    /// on, and an exclusive one is stopped by its lease.
    pub(super) async fn save(&mut self, ticks: &Ticks) -> Result<(), SaveError> {
        if !self.has_store() {
            self.send_copy(ticks);
            return Ok(());
        }
        if !self.is_loaded || self.has(ticks) {
            return Ok(());
        }
        let result = self.state.save(ticks).await;
        self.is_store_away = matches!(result, Err(SaveError::Store { .. }));
        match result {
            Ok(()) => self.saved = Some(ticks.revision()),
            Err(SaveError::Store { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Like [`save`](Self::save), but gives up after a time. The save itself goes on.
    pub(super) async fn save_within(&mut self, ticks: &Ticks, within: Duration) -> Result<(), SaveError> {
        let ctx = self.ctx.clone();
        if !self.has_store() {
            self.send_copy(ticks);
            if !self.outbox.has_silent_holder() {
                _ = ctx.dispatcher().timers.timeout(within.min(COPY_WAIT), self.await_copy()).await;
            }
            return Ok(());
        }
        let Ok(result) = ctx.dispatcher().timers.timeout(within, self.save(ticks)).await else {
            self.is_store_away |= !self.is_exclusive();
            return Ok(());
        };
        result
    }

    fn send_copy(&mut self, ticks: &Ticks) {
        if self.has(ticks) {
            return;
        }
        self.saved = Some(ticks.revision());
        if let Some(copy) = copies::encode(self.ctx.id(), self.ctx.epoch(), ticks) {
            self.copy_sent = Some(self.outbox.put(copy));
        }
    }

    /// Leaves the last progress of a run without a store on its node, where it can be amended if the job is suspended.
    pub(super) fn leave_copy(&self, ticks: &Ticks) {
        self.outbox.remove(self.ctx.id(), self.ctx.epoch());
        let Some(copy) = copies::encode(self.ctx.id(), self.ctx.epoch(), ticks) else { return };
        let scope = self.ctx.scope_id();
        self.ctx.dispatcher().tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.hold(copy)));
    }

    /// Sets what the next run inherits.
    pub(super) fn hand_over(&self, ticks: Option<&Ticks>) {
        // Progress consists of times, numbers and texts, which always encode.
        _ = self.state.hand_over(ticks);
    }
}
