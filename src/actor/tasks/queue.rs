//! The tasks of one actor and one type that wait for an attempt, and what decides when the first of them may begin (K11).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::job::{Job, Owner, TaskType};
use super::limits::{ActorLimits, Full, Slot};
use crate::for_actors::task_rows::Serial;
use crate::for_actors::{BoxCall, QueueWait, TaskWait, Urgency, Wait, to_system_time};

/// The place of a job in its queue: when it has become due or will, and then the order in which handlers have started the tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

/// What a queue does next.
pub(super) enum Next {
    Begin(Arc<Job>, Turn),
    /// A job is due and has to wait, at most until this time if there is one.
    Held(Option<u64>),
    /// No job is due before this time, or there is none.
    Idle(Option<u64>),
}

/// The wait of a queue for the node: for the end of a grace period, and then for room within `running_max`.
///
/// Each actor has only one, and the node's semaphore is first come, first served. So actors take turns, whatever their backlog is.
struct Admission {
    urgency: Urgency,
    permit: BoxCall<Option<OwnedSemaphorePermit>>,
}

/// See the module.
pub(super) struct Queue {
    owner: Arc<Owner>,
    pub(super) task_type: Arc<TaskType>,
    jobs: BTreeMap<Rank, Arc<Job>>,
    /// Those of them that a running attempt has asked for. Only they begin in a grace period.
    awaited: BTreeSet<Rank>,
    limits: Option<Arc<ActorLimits>>,
    admission: Option<Admission>,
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
            awaited: BTreeSet::new(),
            limits: ActorLimits::new(owner, task_type),
            admission: None,
            last_begun: None,
            wait: Arc::default(),
        }
    }

    /// Adds a job, whose time must not change until it is removed.
    pub(super) fn push(&mut self, job: Arc<Job>) {
        let rank = job.rank();
        if job.progress().is_awaited {
            self.awaited.insert(rank);
        }
        self.jobs.insert(rank, job);
    }

    /// Returns whether it had the job.
    pub(super) fn remove(&mut self, job: &Job) -> bool {
        let rank = job.rank();
        self.awaited.remove(&rank);
        self.jobs.remove(&rank).is_some()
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

    /// Returns the next job that may begin, or else why none does. `cx` is woken when the node lets one begin.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, now: u64) -> Next {
        let Some((&first, job)) = self.jobs.first_key_value() else { return self.rest(None) };
        if job.not_before() > now {
            return self.rest(Some(job.not_before()));
        }
        if self.owner.child.may_begin_work(Urgency::Ordinary) {
            return self.poll_job(cx, first, now);
        }
        let awaited = self.awaited.first().map(|rank| (*rank, self.jobs[rank].not_before()));
        match awaited {
            Some((rank, not_before)) if not_before <= now => self.poll_job(cx, rank, now),
            later => {
                // This waits for the move to be called off. A permit is of no use to a queue that has just been refused.
                if self.poll_admission(cx, Urgency::Ordinary).is_ready() {
                    cx.waker().wake_by_ref();
                }
                self.hold(Some((TaskWait::Move, None)), later.map(|(_, not_before)| not_before))
            }
        }
    }

    fn rest(&mut self, until: Option<u64>) -> Next {
        self.admission = None;
        Next::Idle(until)
    }

    fn hold(&self, wait: Option<Wait>, until: Option<u64>) -> Next {
        self.wait.set(wait);
        Next::Held(until)
    }

    /// Gives a due job its turn if all limits allow that.
    fn poll_job(&mut self, cx: &mut Context<'_>, rank: Rank, now: u64) -> Next {
        if !self.jobs[&rank].progress().is_committed {
            self.admission = None;
            return self.hold(None, None);
        }
        if let Some(Err(full)) = self.limits.as_ref().map(|limits| limits.room(now)) {
            self.admission = None;
            return match full {
                Full::Running => self.hold(Some((TaskWait::ActorLimit, None)), None),
                Full::Rate(until) => self.hold(Some((TaskWait::Rate, until.map(to_system_time))), until),
            };
        }
        let urgency = if self.awaited.contains(&rank) { Urgency::Awaited } else { Urgency::Ordinary };
        let Poll::Ready(permit) = self.poll_admission(cx, urgency) else {
            let reason = if self.owner.child.may_begin_work(urgency) { TaskWait::NodeLimit } else { TaskWait::Move };
            return self.hold(Some((reason, None)), None);
        };
        self.awaited.remove(&rank);
        let Some(job) = self.jobs.remove(&rank) else { return Next::Held(None) };
        self.wait.set(None);
        let (own, begun) = oneshot::channel();
        let order = BeginOrder { previous: self.last_begun.replace(begun), _own: Some(own) };
        let slot = self.limits.as_ref().map(ActorLimits::take);
        Next::Begin(job, Turn { urgency, slot, _permit: permit, order })
    }

    fn poll_admission(&mut self, cx: &mut Context<'_>, urgency: Urgency) -> Poll<Option<OwnedSemaphorePermit>> {
        let child = &self.owner.child;
        let may_begin = child.may_begin_work(urgency);
        if may_begin && self.task_type.limit.is_none() {
            self.admission = None;
            return Poll::Ready(None);
        }
        // A wait that has begun with another urgency keeps its place at the semaphore, unless it may be stuck before that.
        self.admission.take_if(|admission| admission.urgency != urgency && !child.may_begin_work(admission.urgency));
        let admission = self.admission.get_or_insert_with(|| {
            let child = child.clone();
            let limit = self.task_type.limit.clone();
            let permit = Box::pin(async move {
                child.until_work_may_begin(urgency).await;
                limit?.acquire_owned().await.ok()
            });
            Admission { urgency, permit }
        });
        let permit = std::task::ready!(admission.permit.as_mut().poll(cx));
        self.admission = None;
        if !may_begin {
            // The grace period has begun during the wait for the permit, so the next poll waits for its end.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(permit)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if let Some(limits) = &self.limits {
            limits.hand_over(self.owner.now());
        }
    }
}
