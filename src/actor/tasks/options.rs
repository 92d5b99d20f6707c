//! The settings with which a node runs one type of task.
//!
//! They are not stored with a task, so a deploy also changes them for the tasks that exist. The setters can't fail, and clamp their values
//! to what the rest of the code can handle.

use std::time::Duration;

use crate::for_actors::Backoff;
use crate::for_actors::Rate;

/// The settings of a type of [task](super::Task) on one node, for [`ActorOptions::task`](crate::actor::ActorOptions::task). The defaults suit
/// a call that takes up to a minute.
///
/// # Example
/// ```
/// # use std::time::Duration;
/// # struct Charge;
/// use haulout::actor::{ActorOptions, TaskOptions};
///
/// let charges = TaskOptions::default().attempts_max(20).timeout(Duration::from_secs(30)).running_max(50);
/// let options = ActorOptions::default().task::<Charge>(charges);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct TaskOptions {
    pub(super) attempts_max: u32,
    pub(super) backoff: Backoff,
    pub(super) timeout: Duration,
    pub(in crate::actor) grace_period: Duration,
    pub(super) running_max: Option<usize>,
    pub(super) rate_max: Option<Rate>,
    pub(super) shared_rate: Option<&'static str>,
    pub(super) running_max_per_actor: Option<usize>,
    pub(super) rate_max_per_actor: Option<Rate>,
    pub(super) crashes_max: Option<u32>,
    pub(super) resets_on_checkpoint: bool,
}

/// Longer times are cut to this, which no timer overflows with.
pub(super) const TIME_MAX: Duration = Duration::from_hours(365 * 24);

impl Default for TaskOptions {
    fn default() -> Self {
        TaskOptions {
            attempts_max: 5,
            backoff: Backoff { min: Duration::from_secs(1), max: Duration::from_mins(1) },
            timeout: Duration::from_mins(5),
            grace_period: Duration::from_secs(90),
            running_max: None,
            rate_max: None,
            shared_rate: None,
            running_max_per_actor: None,
            rate_max_per_actor: None,
            crashes_max: None,
            resets_on_checkpoint: false,
        }
    }
}

impl TaskOptions {
    /// Sets how many attempts may fail before [`Finish`](super::Finish) gets the error. Default: 5. 0 counts as 1.
    ///
    /// Errors, panics and timeouts count. An attempt that a crash or a move has cut off does not, so even a limit of 1 does not keep a task
    /// from running twice.
    #[doc(alias = "retries")]
    pub fn attempts_max(self, attempts: u32) -> Self {
        TaskOptions { attempts_max: attempts.max(1), ..self }
    }

    /// Sets the wait after the first failed attempt, which doubles after each further one, and the longest wait. Default: 1 s and 1 minute.
    /// Jitter lengthens each wait by up to half, but not beyond the longest.
    ///
    /// Both may be up to a year, because the actor can become idle meanwhile. An attempt can choose another wait with
    /// [`Retry`](super::Retry).
    pub fn backoff(self, first: Duration, longest: Duration) -> Self {
        TaskOptions { backoff: Backoff { min: first.min(TIME_MAX), max: longest.max(first).min(TIME_MAX) }, ..self }
    }

    /// Sets how long one attempt may take, up to a year. Default: 5 minutes. It is then dropped where it waits, and has failed.
    pub fn timeout(self, timeout: Duration) -> Self {
        TaskOptions { timeout: timeout.min(TIME_MAX), ..self }
    }

    /// Sets how long a move of the actor, or the leave of its node, waits for a running attempt. Default: 90 s.
    ///
    /// The actor answers meanwhile, and tasks that have not begun wait for its next node. An attempt that takes longer is dropped, and runs
    /// again there. A leave waits no longer than a `leave_timeout` that [includes tasks](crate::NodeBuilder::leave_timeout_includes_tasks),
    /// and `join` warns if that is too short. Give the process enough time to terminate too.
    ///
    /// A task that a running attempt [waits for](crate::actor::ActorRef::wait_for_task) still begins during the move, and gets no grace
    /// period of its own.
    #[doc(alias = "drain")]
    pub fn grace_period(self, period: Duration) -> Self {
        TaskOptions { grace_period: period.min(TIME_MAX), ..self }
    }

    /// Sets how many attempts of this type run at once on the node, for all actors of the kind. Default: no limit. 0 counts as 1.
    ///
    /// A free slot goes to the waiting actor that holds the fewest, so the backlog of one delays the others only until its running
    /// attempts end. The wait does not count towards the timeout.
    ///
    /// An actor whose task waits for this limit or for [`rate_max`](Self::rate_max) stays in memory, unless the node needs the room for
    /// other actors. Blocking code that a dropped attempt has left running does not count towards the limit.
    #[doc(alias = "concurrency")]
    pub fn running_max(self, attempts: usize) -> Self {
        TaskOptions { running_max: Some(attempts.max(1)), ..self }
    }

    /// Sets how many attempts of this type begin on the node in any `period`, of up to a year, for all actors of the kind. Default: no
    /// limit. 0 counts as 1.
    ///
    /// Actors take turns, so each waits for one attempt of every other that has a backlog. Prefer an even pace such as 1 in 100 ms,
    /// because the first actor to come can use up all of a period at once. The period is kept in the node's memory, so a new process begins
    /// a new one. For a provider's quota, use a [`shared_rate`](Self::shared_rate).
    #[doc(alias = "rate_limit", alias = "quota")]
    pub fn rate_max(self, attempts: usize, period: Duration) -> Self {
        TaskOptions { rate_max: Some(Rate::new(attempts, period.min(TIME_MAX))), ..self }
    }

    /// Makes each attempt of this type take a permit of a [`SharedRate`](crate::rates::SharedRate) before it begins. Default: none.
    ///
    /// The actors of a node take turns, and so do the nodes. The wait costs no attempt, does not count towards the timeout, and takes a
    /// slot only shortly before the permit. Each attempt needs a commit of its own. `join` fails unless the node
    /// [declares](crate::ScopeBuilder::shared_rate) the rate.
    #[doc(alias = "rate_limit", alias = "quota")]
    pub fn shared_rate(self, name: &'static str) -> Self {
        TaskOptions { shared_rate: Some(name), ..self }
    }

    /// Sets how many attempts of this type each actor runs at once. Default: no limit. 0 counts as 1.
    ///
    /// The others begin in the order in which they have become due. It holds for the whole cluster, except while a partition or a pause
    /// gives an actor two runs. An [exclusive](crate::actor::Actor::EXCLUSIVE) actor never has two.
    #[doc(alias = "concurrency", alias = "partition")]
    pub fn running_max_per_actor(self, attempts: usize) -> Self {
        TaskOptions { running_max_per_actor: Some(attempts.max(1)), ..self }
    }

    /// Sets how many attempts of this type each actor begins in any `period`, of up to a year. Default: no limit. 0 counts as 1.
    ///
    /// Retries count too. All may begin at once, so for an even pace write 1 in 100 ms instead of 10 in a second. The period is kept on the
    /// actor's node, in 8 bytes for each attempt, and also while the actor is idle. One of a minute or more is in the store too, so it
    /// outlasts moves and crashes, and each attempt needs a commit of its own. A shorter one begins anew after a crash, or the move of an
    /// actor without tasks. Like [`running_max_per_actor`](Self::running_max_per_actor), it holds for each run.
    ///
    /// A saved count is lost if you lengthen the period. If a deploy raises the rate, the waiting tasks of an idle actor adopt the new rate
    /// later, usually within ten minutes.
    #[doc(alias = "rate_limit", alias = "throttle")]
    pub fn rate_max_per_actor(self, attempts: usize, period: Duration) -> Self {
        TaskOptions { rate_max_per_actor: Some(Rate::new(attempts, period.min(TIME_MAX))), ..self }
    }

    /// Ends a task with an [error](super::TaskError::is_crashed) when this many crashes have cut it off while it was retried alone.
    /// Default: never. 0 counts as 1.
    ///
    /// Tasks that two crashes in a row have cut off are retried in ever smaller groups. Only a crash counts in which no other such task had
    /// begun within its turn, so a task that ends its process does so at least two times more than this. A crash for any other reason
    /// counts too, so choose 3 or more. It does not end a task whose `finish` crashes, because that has to run: fix it, or cancel the task.
    ///
    /// Crashes during the [`attempt_failed`](super::Task::attempt_failed) of a stored failure fail only that handler, and the task goes on.
    #[doc(alias = "poison")]
    pub fn crashes_max(self, crashes: u32) -> Self {
        TaskOptions { crashes_max: Some(crashes.max(1)), ..self }
    }

    /// Makes each new [checkpoint](super::TaskContext::save_checkpoint) restart the [timeout](Self::timeout) and the counts of failures and
    /// crashes. Default: it restarts neither.
    ///
    /// Use it for hours of work: the timeout then limits the time without progress, and [`attempts_max`](Self::attempts_max) the failures
    /// at one point. A checkpoint that equals the last one is not new, whatever the order in its sets and hash maps is.
    #[doc(alias = "heartbeat")]
    pub fn reset_on_checkpoint(self) -> Self {
        TaskOptions { resets_on_checkpoint: true, ..self }
    }
}
