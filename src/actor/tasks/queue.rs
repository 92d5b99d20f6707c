//! The tasks of one actor and one type that wait for an attempt, and what decides when the first of them may begin (K11).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::job::{Job, Owner, TaskType};
use super::limits::{ActorLimits, Full, Slot};
use crate::for_actors::task_rows::Serial;
use crate::for_actors::{BoxCall, QueueWait, TaskWait, Ticket, Urgency, store_only, to_system_time};

/// An actor may stop while it waits for its rate, if that saves a second for this many heads. It has to rewrite them all.
const HELD_PER_SECOND_MAX: u64 = 100;

/// The place of a job in its queue: when it has become due or will, and then the order in which handlers have started the tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    due: u64,
    serial: Serial,
}

/// The permission for one attempt.
pub(super) struct Turn {
    pub(super) urgency: Urgency,
    pub(super) slot: Option<Slot>,
    pub(super) _permit: Option<OwnedSemaphorePermit>,
    pub(super) order: BeginOrder,
}

/// Makes attempts begin in the order of their turns, although each has a tokio task of its own. Dropping it lets the next one begin.
#[derive(Default)]
pub(super) struct BeginOrder {
    previous: Option<oneshot::Receiver<()>>,
    _own: Option<oneshot::Sender<()>>,
}

impl BeginOrder {
    pub(super) async fn wait(mut self) {
        if let Some(previous) = self.previous.take() {
            _ = previous.await;
        }
    }
}

/// Why a queue gives no further turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    /// No job is due before this time, or there is none.
    Idle(Option<u64>),
    /// The actor's rate has no room before this time, which is far enough for the actor to stop.
    Rate(u64),
    /// It has a ticket for the node's limit.
    NodeLimit,
    /// It waits for something that only a running actor notices, and at most until this time if there is one.
    Held(Option<u64>),
}

/// See the module.
pub(super) struct Queue {
    owner: Arc<Owner>,
    pub(super) task_type: Arc<TaskType>,
    jobs: BTreeMap<Rank, Arc<Job>>,
    /// Those of them that an attempt has asked for, by the id of its task.
    asked: BTreeSet<(Arc<str>, Rank)>,
    limits: Option<Arc<ActorLimits>>,
    /// Waits for the end of a grace period.
    grace: Option<(Urgency, BoxCall<()>)>,
    /// Each actor has only one, and the node's semaphore is first come, first served. So actors take turns, whatever their backlog is.
    pub(super) ticket: Option<Ticket>,
    /// The result of the last poll.
    pub(super) pause: Pause,
    /// Resolves when the attempt with the last turn has begun.
    last_begun: Option<oneshot::Receiver<()>>,
    pub(super) wait: Arc<QueueWait>,
}

impl Job {
    fn rank(&self) -> Rank {
        let progress = self.progress();
        Rank { due: progress.arrival.max(progress.head.not_before), serial: self.serial }
    }

    fn not_before(&self) -> u64 {
        self.progress().head.not_before
    }
}

impl Queue {
    pub(super) fn new(owner: &Arc<Owner>, task_type: &Arc<TaskType>) -> Self {
        Queue {
            owner: owner.clone(),
            task_type: task_type.clone(),
            jobs: BTreeMap::new(),
            asked: BTreeSet::new(),
            limits: ActorLimits::new(owner, task_type),
            grace: None,
            ticket: None,
            pause: Pause::Idle(None),
            last_begun: None,
            wait: Arc::default(),
        }
    }

    /// Adds a job, whose time and asker must not change until it is removed.
    pub(super) fn push(&mut self, job: Arc<Job>) {
        let rank = job.rank();
        if let Some(asker) = job.progress().asker.clone() {
            self.asked.insert((asker, rank));
        }
        self.jobs.insert(rank, job);
    }

    /// Returns whether it had the job.
    pub(super) fn remove(&mut self, job: &Job) -> bool {
        let rank = job.rank();
        if let Some(asker) = job.progress().asker.clone() {
            self.asked.remove(&(asker, rank));
        }
        self.jobs.remove(&rank).is_some()
    }

    pub(super) fn has_slot_taken(&self) -> bool {
        self.limits.as_ref().is_some_and(|limits| limits.has_slot_taken())
    }

    /// Estimates how many new jobs would begin at once.
    pub(super) fn room(&self, now: u64) -> usize {
        if !self.owner.child.may_begin_work(Urgency::Ordinary) {
            return 0;
        }
        let of_actor = self.limits.as_ref().map(|limits| limits.room(now).unwrap_or(0));
        let of_node = self.task_type.limit.as_ref().map(|limit| limit.available_permits());
        let Some(room) = of_actor.into_iter().chain(of_node).min() else { return usize::MAX };
        let due = self.jobs.keys().take(room).take_while(|rank| rank.due <= now);
        room - due.count()
    }

    /// Adds the jobs that may begin to `turns`, and notes why the next may not. `cx` is woken when the node lets it begin.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, now: u64, turns: &mut Vec<(Arc<Job>, Turn)>) {
        self.pause = loop {
            match self.next_turn(cx, now) {
                Ok(turn) => turns.push(turn),
                Err(pause) => break pause,
            }
        };
        // A ticket that nothing polls would keep its permit from other actors.
        if self.pause != Pause::NodeLimit {
            self.ticket = None;
        }
    }

    fn next_turn(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(Arc<Job>, Turn), Pause> {
        let (rank, urgency) = self.next_job(cx, now)?;
        if !self.jobs[&rank].progress().is_committed {
            self.wait.set(None);
            return Err(Pause::Held(None));
        }
        self.check_limits(now)?;
        let permit = self.poll_permit(cx)?;

        self.wait.set(None);
        let job = self.jobs[&rank].clone();
        self.remove(&job);
        let (own, begun) = oneshot::channel();
        let order = BeginOrder { previous: self.last_begun.replace(begun), _own: Some(own) };
        let slot = self.limits.as_ref().map(ActorLimits::take);
        Ok((job, Turn { urgency, slot, _permit: permit, order }))
    }

    /// Returns the first job if it is due, or in a grace period the first that is awaited.
    fn next_job(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(Rank, Urgency), Pause> {
        let (&first, job) = self.jobs.first_key_value().ok_or(Pause::Idle(None))?;
        if job.not_before() > now {
            return Err(Pause::Idle(Some(job.not_before())));
        }
        if self.owner.child.may_begin_work(Urgency::Ordinary) {
            self.grace = None;
            let urgency = if job.is_awaited() { Urgency::Awaited } else { Urgency::Ordinary };
            return Ok((first, urgency));
        }

        let awaited = self.first_awaited(now).map(|rank| (rank, self.jobs[&rank].not_before()));
        let (urgency, until) = match awaited {
            Some((rank, time)) if time <= now && self.owner.child.may_begin_work(Urgency::Awaited) => {
                return Ok((rank, Urgency::Awaited));
            }
            Some((_, time)) if time <= now => (Urgency::Awaited, None),
            later => (Urgency::Ordinary, later.map(|(_, time)| time)),
        };
        self.await_end_of_grace(cx, urgency);
        self.wait.set(Some((TaskWait::Move, None)));
        Err(Pause::Held(until))
    }

    /// Returns the first job that a pressed attempt has asked for.
    fn first_awaited(&self, now: u64) -> Option<Rank> {
        let first_of = |asker: Arc<str>| {
            let (first_asker, rank) = self.asked.range((asker.clone(), Rank::default())..).next()?;
            (*first_asker == asker).then_some(*rank)
        };
        self.owner.pressed.current(now).into_iter().filter_map(first_of).min()
    }

    /// Has `cx` woken when work of this urgency may begin, because the move is called off.
    fn await_end_of_grace(&mut self, cx: &mut Context<'_>, urgency: Urgency) {
        self.grace.take_if(|(awaited, _)| *awaited != urgency);
        let (_, end) = self.grace.get_or_insert_with(|| {
            let child = self.owner.child.clone();
            (urgency, Box::pin(async move { child.until_work_may_begin(urgency).await }))
        });
        if end.as_mut().poll(cx).is_ready() {
            self.grace = None;
            cx.waker().wake_by_ref();
        }
    }

    fn check_limits(&self, now: u64) -> Result<(), Pause> {
        let Some(Err(full)) = self.limits.as_ref().map(|limits| limits.room(now)) else { return Ok(()) };
        let Full::Rate(until) = full else {
            self.wait.set(Some((TaskWait::ActorLimit, None)));
            return Err(Pause::Held(None));
        };
        self.wait.set(Some((TaskWait::Rate, until.map(to_system_time))));
        let Some(until) = until else { return Err(Pause::Held(None)) };
        let seconds_left = until.saturating_sub(now) / 1_000_000;
        let is_far = seconds_left * HELD_PER_SECOND_MAX >= self.jobs.len() as u64;
        Err(if is_far { Pause::Rate(until) } else { Pause::Held(Some(until)) })
    }

    fn poll_permit(&mut self, cx: &mut Context<'_>) -> Result<Option<OwnedSemaphorePermit>, Pause> {
        let Some(limit) = &self.task_type.limit else { return Ok(None) };
        let ticket = self.ticket.get_or_insert_with(|| {
            let limit = limit.clone();
            // tokio's budget must not refuse a poll, because the ticket would then have no place in the queue.
            Box::pin(tokio::task::unconstrained(async move { limit.acquire_owned().await.ok() }))
        });
        let Poll::Ready(permit) = ticket.as_mut().poll(cx) else {
            self.wait.set(Some((TaskWait::NodeLimit, None)));
            return Err(Pause::NodeLimit);
        };
        self.ticket = None;
        Ok(permit)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        store_only!();
        if let Some(limits) = &self.limits {
            limits.hand_over(self.owner.now());
        }
    }
}
