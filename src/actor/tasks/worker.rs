//! Carries out one attempt at a task, on a tokio task of its own, and sees its outcome through to `finish`.
//!
//! The process may die at any point, and the next run has to know from the store alone what to do. So a worker takes these steps:
//!
//! - It loads the input and has the actor prepare it.
//! - It commits the attempt as *open*. A run that finds an open attempt knows that a crash has cut it off (K4).
//! - It waits for the rates, and runs the user's code under its timeout.
//! - After a failure with attempts left, it commits the backoff and returns the task to its queue.
//! - Otherwise it asks for `finish` until that succeeds. If that fails or is slow to come, it stores the outcome, so that the work is not
//!   repeated (K3).
//!
//! A worker commits nothing itself, but sends notes to the table. The table aborts it when the end of the task is committed, or when the
//! run ends. That is why some functions here wait for ever in place of returning.
//!
//! The worker keeps these rules:
//!
//! - **K3** A result is stored if `finish` fails, if it has waited a second for other handlers, and at a planned stop. Until then, or until
//!   `finish` is committed, the task counts as running.
//! - **K4** Only errors, panics and timeouts count as failures, so that deploys do not use up the retries. Each attempt is committed as
//!   open before it begins: with its task if it is expected to begin at once, and otherwise by a commit of its own. A planned stop closes
//!   it. A run that finds it open counts a crash.
//!
//! An attempt holds its slot of `running_max` while it is committed as open. Attempts are not opened ahead of their turn, as K13 does for
//! rates, because the end of a running attempt can't be foreseen. Opened attempts could wait for minutes behind a slow one, hold up a move
//! meanwhile, and be counted after a crash although they never began. The price is that tasks which are shorter than a commit cost about
//! twice as much under a small limit. Opening attempts ahead would save a third of that cost.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tracing::Span;
use twox_hash::XxHash3_64;

use super::checkpoints::Checkpoints;
use super::live_task::{Attempt, Input, LiveTask, Note, Outcome, Preparation, UNREADABLE_CHECKPOINT};
use super::retry::Choice;
use super::timeout::{Saving, poll_timeout};
use super::turn::{BeginOrder, Turn};
use super::{TaskError, TaskOptions};
use crate::actor::execution::panics::{catch, guarded};
use crate::actor::execution::trace;
use crate::for_actors::task_rows::{self, FailureMark, Row, Value};
use crate::for_actors::{
    Awake, Backoff, BoxCall, SuspectTurn, Working, abridged, shapes, to_system_time, with_sources,
};

const SECOND: Duration = Duration::from_secs(1);
/// The first and the longest backoff after repeated crashes, so that a task which ends its process does not do so without pause.
const CRASH_BACKOFF: Backoff = Backoff { min: SECOND, max: Duration::from_hours(1) };
/// The first and the longest wait before a `finish` that has failed is called again.
const FINISH_BACKOFF: Backoff = Backoff { min: SECOND, max: Duration::from_mins(1) };
/// After this many crashes in a row a task is a *suspect*: it may be what ends the process, so it is retried apart from other suspects
/// (K12). After one crash it runs again at once, because most crashes have other causes.
const SUSPECT_CRASHES_MIN: u32 = 2;
/// How long a running suspect keeps other suspects waiting, at first and at most. The time doubles with each crash, in case the task takes
/// long to end its process.
const SUSPECT_TURN: Backoff = Backoff { min: Duration::from_secs(10), max: Duration::from_mins(10) };
/// An outcome that has waited this long for its `finish` is stored, because a handler may hang until the run is aborted.
const STORE_AFTER: Duration = SECOND;
/// How much of an error the head keeps.
const ERROR_CHARS_MAX: usize = 256;

/// Why an attempt has no output.
struct Failure {
    error: TaskError,
    choice: Choice,
}

impl From<TaskError> for Failure {
    fn from(error: TaskError) -> Self {
        Failure { error, choice: Choice::Backoff }
    }
}

/// How a turn has ended.
enum End {
    /// The task has its outcome. Until that is safe in the store, the guard keeps a move or a leave waiting.
    Done(Option<Working>),
    /// It waits for another turn.
    Again,
    /// It waits for another version of the service, for this reason (K8).
    Unreadable(String),
}

/// The worker of a task that has got a turn. `_awake` keeps the actor from becoming idle while it runs.
pub(super) async fn work(task: Arc<LiveTask>, turn: Turn, _awake: Awake) {
    match task.attempt(turn).await {
        End::Done(working) => task.finish(working).await,
        End::Again => task.shared.send(Note::Waits(task.clone())),
        End::Unreadable(why) => {
            // The task does not go back to its queue, because every attempt of this run would fail in the same way.
            task.progress().is_unreadable = true;
            task.monitor.wait_as_unreadable(&abridged(&why));
        }
    }
}

/// The worker of a task that has an outcome or a marked failure when the run takes it over from the store. It only has their handlers
/// called.
pub(super) async fn handle_stored(task: Arc<LiveTask>, _awake: Awake) {
    // A handler may be what has ended the process, so it backs off like an attempt. The backoff in a closed head is for the next attempt.
    let not_before = to_system_time(task.progress().head.not_before);
    let has_outcome = task.progress().outcome.is_some();
    let backs_off = has_outcome || task.progress().was_cut_off;
    if backs_off && let Ok(left) = not_before.duration_since(task.shared.child.now()) {
        task.shared.child.sleep(left).await;
    }
    task.load_input().await;
    let suspect_turn = task.await_suspect_turn_for_failure().await;
    let is_alone = suspect_turn.as_ref().is_some_and(SuspectTurn::is_alone);
    // If a handler ends the process, the next run has to count that crash and back off further.
    task.open(Opening { is_alone, ..Opening::default() }).await;
    if let Some(turn) = suspect_turn {
        tokio::select! {
            biased;
            _ = task.handle_failure(None) => {}
            _ = task.clone().end_suspect_turn(turn) => {}
        }
    } else if task.failure().is_some() {
        task.handle_failure(None).await;
    }
    if has_outcome {
        task.finish(None).await;
    } else {
        task.shared.send(Note::Waits(task.clone()));
    }
}

/// The worker of a task that an operator has cancelled. It only has `finish` called, because the table commits the head as open itself.
pub(super) async fn finish_cancelled(task: Arc<LiveTask>, _awake: Awake) {
    task.load_input().await;
    task.finish(None).await;
}

/// What the head records about the user code that is about to run.
#[derive(Default)]
struct Opening {
    /// Whether an attempt follows, as opposed to `finish`.
    is_attempt: bool,
    /// Whether no other suspect runs on the node, so that a crash can be blamed on this task.
    is_alone: bool,
    /// Whether the attempt still has to wait for a rate, so that a crash may well come before it begins.
    is_early: bool,
}

impl LiveTask {
    /// Takes a task from its turn to the end of one attempt.
    async fn attempt(self: &Arc<Self>, mut turn: Turn) -> End {
        self.progress().is_in_order = turn.is_in_order;
        let suspect_turn = self.await_suspect_turn(&mut turn).await;
        let input = match self.prepared_input().await {
            Ok(input) => input,
            Err(end) => return end,
        };
        // From here on, a move or a leave waits for the attempt. If one has begun since the turn was given, the attempt waits instead.
        let Some(mut working) = self.shared.child.begin_work(turn.urgency) else { return End::Again };
        self.commit_attempt(&turn, suspect_turn.as_ref()).await;
        // The actor may have paused its tasks or lowered a limit during the commit. The attempt is then closed again, so that it counts
        // neither as an attempt nor as a crash.
        if !turn.begin(&self.shared).await {
            drop(turn);
            self.progress().close();
            self.commit_head().await;
            return End::Again;
        }

        self.progress().is_attempt_pending = false;
        let number = self.progress().head.attempts;
        let span = trace::task_span(self.task_type.kind, &self.shared.key, self.task_type.name, &self.name);
        span.record("attempt", number);
        let attached = trace::inherit(&self.shared.options, &span, self.metadata.iter());
        let attempt = (self.task_type.code.begin)(input, self, attached);
        self.monitor.begin(number);
        let result = self.run_attempt(attempt, span, &mut working, suspect_turn).await;
        // The limits count attempts, so the next one need not wait for this one's commits and handlers.
        drop(turn);
        self.conclude(result, working).await
    }

    /// Returns the input of an attempt as `prepare_attempt` has left it, or how the turn ends without one.
    async fn prepared_input(self: &Arc<Self>) -> Result<Input, End> {
        let Some(encoded) = self.load_input().await else {
            return Err(End::Unreadable(
                "the store lacks its input, so it waits: import that, or cancel the task".into(),
            ));
        };
        let input = match guarded(|| (self.task_type.code.decode)(&encoded)) {
            Ok(Ok(input)) => input,
            Ok(Err(why)) | Err(why) => {
                return Err(End::Unreadable(format!("cannot deserialize its input, so it waits: {why}")));
            }
        };
        // `prepare_attempt` needs the state, and so may have to wait for a handler. A type that does not implement it is spared that.
        if self.task_type.has_preparation() == Some(false) {
            return Ok(input);
        }
        let (reply, prepared) = oneshot::channel();
        self.shared.send(Note::Prepare(Preparation { task: self.clone(), input, reply }));
        prepared.await.map_err(|_| End::Again)
    }

    /// Waits until the attempt is open in the store, and until the states that have allowed and prepared it are committed. Otherwise it
    /// could act on a state that a crash then undoes.
    async fn commit_attempt(self: &Arc<Self>, turn: &Turn, suspect_turn: Option<&SuspectTurn>) {
        // The commit that has created the task may have opened it already.
        if self.progress().is_attempt_pending {
            if turn.awaits_commits || self.task_type.has_preparation() == Some(true) {
                // A commit without rows only waits for the earlier ones.
                self.commit(Vec::new()).await;
            }
            return;
        }
        // An attempt that waits for a rate after its commit may never have begun when a crash comes, so it is marked as early, and such a
        // crash does not count. That is not allowed twice in a row, or a task that ends its process would never become a suspect (K13).
        let is_early = turn.is_early() && !self.progress().was_cut_off;
        let is_alone = suspect_turn.is_some_and(SuspectTurn::is_alone);
        self.open(Opening { is_attempt: true, is_alone, is_early }).await;
        // The rates learn from this how long a commit takes. A suspect's time also includes its wait for other suspects.
        if suspect_turn.is_none() {
            turn.note_committed(self.shared.now());
        }
    }

    /// Waits for the task's turn among the suspects of the node, if it is one (K12).
    async fn await_suspect_turn(&self, turn: &mut Turn) -> Option<SuspectTurn> {
        let crashes = self.progress().head.crashes;
        if crashes < SUSPECT_CRASHES_MIN {
            return None;
        }
        // Give up the position in the order of attempts, so that the actor's other tasks do not wait for the suspects too.
        turn.order = BeginOrder::default();
        self.monitor.wait_as_suspect();
        // Only a crash in which the task was the only suspect counts towards `crashes_max`.
        let wants_to_be_alone = self.task_type.options.crashes_max.is_some();
        let suspect_turn = self.shared.child.take_suspect_turn(crashes, wants_to_be_alone);
        // The wait may be long, so other attempts get this one's share of the node's rate meanwhile.
        Some(match &turn.permit {
            Some(permit) => permit.step_aside(suspect_turn).await,
            None => suspect_turn.await,
        })
    }

    /// Waits for a turn among the suspects, if `attempt_failed` may be what ends the process and `crashes_max` can give it up. The handlers
    /// that only die with it would otherwise be given up too (K12).
    async fn await_suspect_turn_for_failure(&self) -> Option<SuspectTurn> {
        // One counted crash suffices, because a failure with attempts left is stored as closed, so the first crash is not counted.
        let crashes = self.progress().head.crashes;
        let is_suspect = crashes > 0 && self.failure().is_some();
        if !is_suspect || self.task_type.options.crashes_max.is_none() || self.has_crashed_too_often() {
            return None;
        }
        Some(self.shared.child.take_suspect_turn(crashes, true).await)
    }

    /// Gives the turn of a suspect up once its code has run for a while, so that a long one does not hold up the others.
    async fn end_suspect_turn(self: Arc<Self>, turn: SuspectTurn) -> ! {
        let earlier = self.progress().head.crashes.saturating_sub(SUSPECT_CRASHES_MIN);
        self.shared.child.sleep(SUSPECT_TURN.nth(earlier)).await;
        if turn.is_alone() {
            // The attempt stays alone for as long as no other suspect is waiting, so that a late crash still counts against it.
            turn.until_wanted().await;
            // The store must know before the next suspect begins. If that one ended the process, this one would otherwise be blamed.
            self.progress().head.is_alone = false;
            if self.failure().is_some() {
                self.store_failure().await;
            } else {
                self.commit_head().await;
            }
        }
        drop(turn);
        pending().await
    }

    /// Stores that an attempt or `finish` is under way, before it begins. If the process dies meanwhile, the next run finds that mark and
    /// counts a crash. It also keeps a run that has been replaced from beginning anything, because its commit fails.
    async fn open(self: &Arc<Self>, opening: Opening) {
        {
            let progress = &mut *self.progress();
            progress.is_attempt_pending = opening.is_attempt;
            let head = &mut progress.head;
            // Nothing can be stored during a crash, so the backoff that would follow one is stored now. The first crash has none.
            let backoff = head.crashes.checked_sub(1).map(|earlier| CRASH_BACKOFF.nth(earlier));
            head.attempts = head.attempts.saturating_add(opening.is_attempt.into());
            head.is_open = true;
            head.is_alone = opening.is_alone;
            head.is_early = opening.is_early;
            head.not_before = backoff.map_or(0, |backoff| self.time_after(backoff));
        }
        self.commit_head().await;
    }

    /// Decides what follows an attempt: `finish`, a retry, or a wait for another version.
    ///
    /// `working` is held until the store has the result. A move would otherwise stop the run in between, and the attempt would be repeated.
    async fn conclude(self: &Arc<Self>, result: Result<Outcome, Failure>, working: Working) -> End {
        let Failure { error, choice } = match result {
            Ok(outcome) => {
                self.progress().outcome = Some(outcome);
                return End::Done(Some(working));
            }
            Err(failure) => failure,
        };
        // An unreadable checkpoint is not a failure of the task. Counting it would let a rollback use up the attempts (K8).
        if self.is_for_checkpoint(&error) {
            self.progress().close();
            self.commit_head().await;
            return End::Unreadable(format!("it waits for a version that can read its checkpoint: {error}"));
        }

        // `attempt_failed` is called only for real failures, and only if the type implements it.
        let is_counted = !matches!(choice, Choice::Postpone(_));
        let is_handled = is_counted && (self.task_type.code.has_attempt_failed)();
        if is_handled {
            self.keep_unprepared_copy();
        }
        let is_last = self.note_failure(&error, choice, is_handled);
        if !is_last {
            self.show_wait();
        }
        let mut working = Some(working);
        if is_handled {
            working = self.handle_failure(working).await;
        } else if !is_last {
            self.commit_head().await;
        }
        if is_last { End::Done(working) } else { End::Again }
    }

    /// Whether an attempt has failed because it can't read the checkpoint. The task may have wrapped that error, or turned it into text.
    ///
    /// The context has recorded that the load has failed. But a task may go on without its checkpoint, and then fail for another reason. That
    /// task must not wait for another version for ever, and only the text of its error tells the two apart.
    fn is_for_checkpoint(&self, error: &TaskError) -> bool {
        let is_unreadable = std::mem::take(&mut self.progress().is_checkpoint_unreadable);
        is_unreadable && error.to_string().contains(UNREADABLE_CHECKPOINT)
    }

    /// Returns the wait after a failure. It adds up to half, so that tasks which have failed together are not retried together.
    fn backoff(&self, earlier_failures: u32) -> Duration {
        let backoff = self.task_type.options.backoff;
        // The jitter comes from the id and the count, so it needs no source of randomness.
        let hash = XxHash3_64::oneshot_with_seed(earlier_failures.into(), self.id.as_bytes());
        let jitter = (hash % 1_000) as f64 / 2_000.0;
        backoff.nth(earlier_failures).mul_f64(1.0 + jitter).min(backoff.max)
    }

    /// Counts a failure, unless the attempt has only postponed the task, and sets the backoff or the outcome. Returns whether it was the last.
    fn note_failure(&self, error: &TaskError, choice: Choice, is_handled: bool) -> bool {
        let earlier = self.progress().head.failures;
        let has_more = earlier.saturating_add(1) < self.task_type.options.attempts_max;
        let delay = match choice {
            Choice::Postpone(wait) => Some(wait),
            Choice::After(wait) if has_more => Some(wait),
            Choice::Backoff if has_more => Some(self.backoff(earlier)),
            Choice::After(_) | Choice::Backoff | Choice::Never => None,
        };
        let is_counted = !matches!(choice, Choice::Postpone(_));
        let text = error.to_string();
        if is_counted {
            self.monitor.fail(&text.as_str().into(), delay.is_none());
        }

        // All under one lock, because a stop may store the head at any moment.
        let retry_at = delay.map(|delay| self.time_after(delay));
        let progress = &mut *self.progress();
        match retry_at {
            Some(retry_at) => progress.head.close_for_retry(retry_at),
            None => progress.outcome = Some(Err(error.clone())),
        }
        if is_counted {
            progress.head.error = Some(text.chars().take(ERROR_CHARS_MAX).collect::<String>().into());
            progress.head.failures = earlier.saturating_add(1);
        }
        if is_handled {
            let error = task_rows::encode(error).unwrap_or_default();
            progress.head.unhandled = Some(Box::new(FailureMark { error, delay, retry_at: retry_at.unwrap_or(0) }));
        }
        delay.is_none()
    }

    /// Commits a checkpoint. With `reset_on_checkpoint`, one that differs from the last also resets the timeout and the counts of failures
    /// and crashes. `are_equal` decodes two checkpoints and compares their values.
    pub(super) async fn save_checkpoint(self: &Arc<Self>, encoded: Bytes, are_equal: fn(&[u8], &[u8]) -> bool) {
        let last = self.progress().checkpoint.replace(encoded.clone());
        // Different bytes need not mean progress: a hash set is encoded in another order each time. If only the order differs, the decoded
        // values have to decide, because only the type tells a set from a list.
        let is_same =
            |last: &Bytes| *last == encoded || (shapes::are_identical(last, &encoded) && are_equal(last, &encoded));
        let resets = self.task_type.options.resets_on_checkpoint && !last.as_ref().is_some_and(is_same);
        let mut rows = vec![Row::value(&self.name, &self.id, Value::Checkpoint(encoded))];
        if resets && self.reset_counts() {
            self.monitor.recover();
            rows.push(self.head_row());
        }
        // While this guard lives, a slow store does not use up the attempt's timeout.
        let _saving = Saving::begin(self, resets);
        self.commit(rows).await;
    }

    /// Forgets the task's failures and crashes. Returns whether it had any.
    fn reset_counts(&self) -> bool {
        let progress = &mut *self.progress();
        let had_any = progress.head.failures > 0 || progress.head.crashes > 0;
        progress.forget_crashes();
        progress.head.failures = 0;
        progress.head.error = None;
        progress.head.not_before = 0;
        had_any
    }

    /// Runs an attempt until it ends or times out.
    async fn run_attempt(
        self: &Arc<Self>,
        mut attempt: Attempt,
        span: Span,
        working: &mut Working,
        suspect_turn: Option<SuspectTurn>,
    ) -> Result<Outcome, Failure> {
        let TaskOptions { timeout, grace_period, .. } = self.task_type.options;
        self.progress().checkpoints = Checkpoints::default();
        let mut timer = pin!(self.shared.child.sleep(timeout));
        // A stop waits for the longest grace period of the actor's types. A type with a shorter one has to end that wait itself.
        let mut grace = None;
        if grace_period < self.shared.grace_period {
            grace = Some(Box::pin(working.limit_to(grace_period)));
        }
        let mut suspect_turn = suspect_turn.map(|turn| Box::pin(self.clone().end_suspect_turn(turn)) as BoxCall<_>);

        // `grace` and `suspect_turn` never finish. They are polled for their effects, and end with the attempt.
        let result = poll_fn(|cx| {
            if let Some(grace) = &mut grace {
                _ = grace.as_mut().poll(cx);
            }
            if let Some(suspect_turn) = &mut suspect_turn {
                _ = suspect_turn.as_mut().poll(cx);
            }
            if let Poll::Ready(result) = self.poll_attempt(&mut attempt, &span, cx) {
                return Poll::Ready(result);
            }
            poll_timeout(self, timer.as_mut(), cx).map(|()| Err(TaskError::TimedOut(timeout).into()))
        })
        .await;
        // Dropping the future runs the user's destructors, which may panic.
        _ = guarded(|| span.in_scope(|| drop(attempt)));
        result
    }

    /// Polls the user's code once, and turns its error or panic into a failure.
    fn poll_attempt(&self, attempt: &mut Attempt, span: &Span, cx: &mut Context<'_>) -> Poll<Result<Outcome, Failure>> {
        let child = &self.shared.child;
        // The run has lost the right to act, and is about to be aborted. The attempt must have no further effects meanwhile.
        if !child.is_authorised() {
            // The run is about to be aborted.
            return Poll::Pending;
        }
        // An error's own methods are user code too, so they run under the guard.
        let mut poll = || {
            attempt.as_mut().poll(cx).map_err(|error| Failure {
                error: TaskError::of_attempt(abridged(&with_sources(&*error)).to_string()),
                choice: Choice::of(&*error),
            })
        };
        match catch(|| span.in_scope(|| child.polled(&mut poll))) {
            Ok(poll) => poll,
            Err(panic) => Poll::Ready(Err(TaskError::Panicked(abridged(&panic).to_string()).into())),
        }
    }

    /// Asks for `finish` to be called, again and again until it succeeds.
    ///
    /// `working` is `Some` while the outcome is only in memory, and makes a move or a leave wait. Usually `finish` succeeds at once, and
    /// the outcome never needs a row. If it fails or has to wait, the outcome is stored, and the run may then stop without repeating the
    /// work (K3).
    async fn finish(self: &Arc<Self>, mut working: Option<Working>) {
        let child = &self.shared.child;
        self.monitor.await_finish(None);
        for failures in 0.. {
            let (sender, mut failed) = oneshot::channel();
            self.shared.send(Note::Finished(self.clone(), sender));
            let prompt_answer = tokio::select! {
                biased;
                result = &mut failed => Some(result),
                () = child.sleep(STORE_AFTER), if working.is_some() => None,
            };
            // The channel carries the handler's error, so a closed channel means success.
            let is_handled = matches!(prompt_answer, Some(Err(_)));
            if working.is_some() && !is_handled {
                self.commit(Vec::from_iter(self.outcome_row())).await;
                working = None;
            }

            let result = match prompt_answer {
                Some(result) => result,
                None => failed.await,
            };
            let Ok(why) = result else { break };
            self.progress().has_finish_failed = true;
            self.monitor.await_finish(Some(abridged(&format!("its result can't be handled: {why}"))));
            child.sleep(FINISH_BACKOFF.nth(failures)).await;
        }
        // `finish` has succeeded but is not committed yet. The worker keeps its guards until that commit aborts it.
        pending().await
    }
}
