//! Carries out one job, on a tokio task of its own: its attempts with their backoffs (K4), and then the attempts at `finish` (K3).
//!
//! The table aborts it when the end of the job is committed, or when the run ends.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{SemaphorePermit, oneshot};
use tracing::Span;
use twox_hash::XxHash3_64;

use super::job::{Attempt, Job, Note, Outcome, UNREADABLE_CHECKPOINT};
use super::{TaskError, TaskOptions};
use crate::actor::panics::{catch, guarded};
use crate::actor::trace;
use crate::for_actors::{Awake, Urgency, Working, abridged, to_system_time, with_sources};

const SECOND: Duration = Duration::from_secs(1);
/// The backoffs after a crash, and after a failure of `finish`.
const CRASH_BACKOFF: (Duration, Duration) = (SECOND, Duration::from_secs(3_600));
const FINISH_BACKOFF: (Duration, Duration) = (SECOND, Duration::from_secs(60));
/// An outcome that has waited this long for its `finish` is stored, because a handler may hang until the run is aborted.
const STORE_AFTER: Duration = SECOND;
/// How much of an error the head keeps.
const ERROR_CHARS_MAX: usize = 256;

/// Returns the delay after this many earlier ones.
fn delay((first, longest): (Duration, Duration), earlier: u32) -> Duration {
    first.saturating_mul(1 << earlier.min(31)).min(longest)
}

/// `created` resolves when a new job is committed (K1). It is `None` for a job from the store.
pub(super) async fn work(job: Arc<Job>, created: Option<oneshot::Receiver<()>>, _awake: Awake) {
    if let Some(created) = created
        && created.await.is_err()
    {
        return;
    }
    let has_outcome = job.progress().outcome.is_some();
    if has_outcome {
        job.await_backoff().await;
        job.open(0).await;
        return job.finish(None).await;
    }
    match job.attempt_until_done().await {
        Ok(working) => job.finish(Some(working)).await,
        // K8: another version of the service may be able to read it.
        Err(why) => job.monitor.wait_after(&abridged(&why)),
    }
}

impl Job {
    /// Gives the job its outcome, or returns why it waits: its input or its checkpoint can't be read.
    async fn attempt_until_done(self: &Arc<Self>) -> Result<Working, String> {
        loop {
            self.await_backoff().await;
            let (permit, mut working) = self.await_turn().await;
            let span = trace::task_span(self.task_type.kind, &self.owner.key, (self.task_type.name, &self.name));
            let attached = trace::inherit(&self.owner.options, &span, self.metadata.iter());
            let attempt = guarded(|| (self.task_type.begin)(self, attached)).and_then(|attempt| attempt);
            let attempt = attempt.map_err(|why| format!("cannot deserialize its input, so it waits: {why}"))?;
            if !std::mem::take(&mut self.progress().is_first_pending) {
                self.open(1).await;
            }
            let number = self.progress().head.attempts;
            span.record("attempt", number);
            self.monitor.begin(number);
            let outcome = match self.run(attempt, span, &mut working).await {
                Ok(outcome) => Some(outcome),
                Err(error) if self.is_for_checkpoint(&error) => {
                    drop(permit);
                    self.progress().close();
                    self.commit(self.head_row()).await;
                    return Err(format!("it waits for a version that can read its checkpoint: {error}"));
                }
                Err(error) => self.note_failure(&error).then_some(Err(error)),
            };
            drop(permit);
            if outcome.is_some() {
                self.progress().outcome = outcome;
                return Ok(working);
            }
            self.commit(self.head_row()).await;
        }
    }

    async fn await_backoff(&self) {
        let (child, not_before) = (&self.owner.child, self.progress().head.not_before);
        if let Ok(left) = to_system_time(not_before).duration_since(child.now()) {
            child.sleep(left).await;
        }
    }

    /// Waits for room within the limit of the type. A job that waits for the next node takes none.
    async fn await_turn(&self) -> (Option<SemaphorePermit<'_>>, Working) {
        loop {
            self.owner.child.until_work_may_begin(Urgency::Ordinary).await;
            let permit = match &self.task_type.limit {
                Some(limit) => limit.acquire().await.ok(),
                None => None,
            };
            if let Some(working) = self.owner.child.begin_work(Urgency::Ordinary) {
                return (permit, working);
            }
        }
    }

    /// Commits that the job goes on, before it does. So a job that ends its process backs off, and a replaced run begins nothing.
    async fn open(self: &Arc<Self>, attempts: u32) {
        {
            let head = &mut self.progress().head;
            let backoff = head.crashes.checked_sub(1).map(|earlier| self.time_after(delay(CRASH_BACKOFF, earlier)));
            (head.attempts, head.is_open, head.not_before) =
                (head.attempts.saturating_add(attempts), true, backoff.unwrap_or(0));
        }
        self.commit(self.head_row()).await;
    }

    /// Whether an attempt has failed because it can't read the checkpoint. The task may have wrapped that error, or turned it into text.
    fn is_for_checkpoint(&self, error: &TaskError) -> bool {
        let is_unreadable = std::mem::take(&mut self.progress().is_checkpoint_unreadable);
        is_unreadable && error.to_string().contains(UNREADABLE_CHECKPOINT)
    }

    /// Returns the wait after a failure. It adds up to half, so that tasks which have failed together are not retried together.
    fn backoff(&self, earlier_failures: u32) -> Duration {
        let backoff @ (_, longest) = self.task_type.options.backoff;
        let hash = XxHash3_64::oneshot_with_seed(earlier_failures.into(), self.id.as_bytes());
        let jitter = (hash % 1_000) as f64 / 2_000.0;
        delay(backoff, earlier_failures).mul_f64(1.0 + jitter).min(longest)
    }

    /// Returns whether that was the last attempt.
    fn note_failure(&self, error: &TaskError) -> bool {
        let text = error.to_string();
        let is_last = self.progress().head.failures.saturating_add(1) >= self.task_type.options.attempts_max;
        self.monitor.fail(&text.as_str().into(), is_last);
        let head = &mut self.progress().head;
        head.not_before = self.time_after(self.backoff(head.failures));
        head.error = Some(text.chars().take(ERROR_CHARS_MAX).collect::<String>().into());
        (head.failures, head.is_open, head.crashes) = (head.failures.saturating_add(1), false, 0);
        is_last
    }

    /// Runs an attempt until it ends or times out. An error means that it has failed.
    async fn run(&self, mut attempt: Attempt, span: Span, working: &mut Working) -> Result<Outcome, TaskError> {
        let TaskOptions { timeout, grace_period, .. } = self.task_type.options;
        let mut timer = pin!(self.owner.child.sleep(timeout));
        let mut grace = (grace_period < self.owner.grace_period).then(|| Box::pin(working.limit_to(grace_period)));
        let result = poll_fn(|cx| {
            grace.iter_mut().for_each(|grace| _ = grace.as_mut().poll(cx));
            match self.poll_attempt(&mut attempt, &span, cx) {
                Poll::Pending => poll_timer(timer.as_mut(), cx).map(|()| Err(TaskError::TimedOut(timeout))),
                ready => ready,
            }
        })
        .await;
        _ = guarded(|| span.in_scope(|| drop(attempt)));
        result
    }

    fn poll_attempt(
        &self,
        attempt: &mut Attempt,
        span: &Span,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Outcome, TaskError>> {
        let child = &self.owner.child;
        if !child.is_authorised() {
            // The run is about to be aborted.
            return Poll::Pending;
        }
        let mut poll = || attempt.as_mut().poll(cx).map_err(|error| abridged(&with_sources(&*error)).to_string());
        match catch(|| span.in_scope(|| child.polled(&mut poll))) {
            Ok(poll) => poll.map_err(TaskError::Failed),
            Err(panic) => Poll::Ready(Err(TaskError::Panicked(abridged(&panic).to_string()))),
        }
    }

    /// Has the outcome handled until that succeeds. A stop waits for that while `working` is held, until the outcome is stored.
    async fn finish(self: &Arc<Self>, mut working: Option<Working>) {
        let (child, mut error) = (&self.owner.child, None);
        for failures in 0.. {
            self.monitor.await_finish(error.take());
            let (sender, mut failed) = oneshot::channel();
            self.send(Note::Finished(self.clone(), sender));
            let early = tokio::select! {
                biased;
                result = &mut failed => Some(result),
                () = child.sleep(STORE_AFTER), if working.is_some() => None,
            };
            if let Some(row) = self.outcome_row().filter(|_| working.is_some() && !matches!(early, Some(Err(_)))) {
                self.commit(row).await;
                working = None;
            }
            let Ok(why) = (if let Some(result) = early { result } else { failed.await }) else { break };
            error = Some(abridged(&format!("its result can't be handled: {why}")));
            self.monitor.await_finish(error.clone());
            child.sleep(delay(FINISH_BACKOFF, failures)).await;
        }
        pending().await
    }
}

/// Polls a timer even if the attempt has used up the budget of the tokio task, as one that is always ready does.
fn poll_timer(timer: Pin<&mut impl Future<Output = ()>>, cx: &mut Context<'_>) -> Poll<()> {
    pin!(tokio::task::unconstrained(timer)).poll(cx)
}
