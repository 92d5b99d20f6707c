//! Without a store, other nodes hold copies of a job's progress, so that the next run can go on from there after a crash.
//!
//! One task sends the copies of all jobs that run on this node. Nothing is sent while neither the progress nor the members change. A
//! job that is suspended or terminated has no run, so the holders of its copies pass them on when the members change.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot, watch};

use super::ticks::Ticks;
use super::{admin_of, declares};
use crate::Epoch;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::{InstanceId, ScopeId, Time};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::state::state_codec;
use crate::runtime::job_copies::JobCopy;
use crate::runtime::rpc::Dispatcher;
use crate::runtime::sync::lock;
use crate::spec::ChildId;
use crate::status::MemberInfo;

/// How many other nodes hold a copy. With two, one holder may be leaving at the time of a crash.
const HOLDERS: usize = 2;
/// How many members a run remembers as its recipients. Beyond that, it forgets those that are gone.
const RECIPIENTS_MAX: usize = 64;
/// About how many bytes one round of requests carries.
const BATCH_BYTES: usize = 256 << 10;
/// The pause before copies are sent again to a holder that has not answered.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub(super) fn encode(id: &ChildId, epoch: Epoch, ticks: &Ticks) -> Option<JobCopy> {
    // Progress consists of times, numbers and texts, which always encode.
    let progress = state_codec::write(ticks, None, usize::MAX).ok()?;
    Some(JobCopy { id: id.clone(), epoch, revision: ticks.revision(), progress })
}

/// Returns the most advanced progress among these copies, with the epoch of its run.
pub(super) fn latest(copies: Vec<JobCopy>) -> Option<(Epoch, Ticks)> {
    let mut latest: Option<(Epoch, Ticks)> = None;
    for copy in copies {
        let Ok(ticks) = state_codec::read::<Ticks>(&copy.progress) else { continue };
        if latest.as_ref().is_none_or(|(_, known)| ticks.is_later_than(known)) {
            latest = Some((copy.epoch, ticks));
        }
    }
    latest
}

/// Returns the copies of a job's progress that this node holds.
pub(super) async fn held_here(dispatcher: &Dispatcher, scope: ScopeId, id: &ChildId) -> Vec<JobCopy> {
    let id = id.clone();
    let held = dispatcher.in_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.copies(&id)));
    held.await.unwrap_or_default()
}

/// Asks the members for their copies, and returns the most advanced progress.
pub(super) async fn collect(ctx: &ChildContext) -> Option<Ticks> {
    let admin = admin_of(ctx.dispatcher(), ctx.scope_id()).await?;
    let members = ctx.supervisor().members().borrow().clone();
    let others = members.iter().filter(|member| Some(member.instance) != admin.home && declares(member, ctx.id()));
    let others = others.map(|member| member.instance).collect();

    let mut copies = held_here(ctx.dispatcher(), ctx.scope_id(), ctx.id()).await;
    copies.extend(admin.job_copies(others, ctx.id()).await);
    let (_, ticks) = latest(copies)?;
    Some(ticks)
}

/// The latest progress of the jobs that run on this node.
#[derive(Default)]
pub(super) struct Outbox {
    state: Mutex<State>,
    has_unsent: Notify,
}

#[derive(Default)]
struct State {
    entries: OrdMap<ChildId, Entry>,
    /// The jobs whose holders may lack the latest copy.
    unsent: OrdSet<ChildId>,
    /// Whether a holder has not answered in the last round. No attempt waits for its copy then.
    has_silent_holder: bool,
}

struct Entry {
    copy: JobCopy,
    /// The members that have been sent a copy from this run. One that was away gets copies again when it is back. Otherwise its copy
    /// would grow old, and a run that went on from that copy would repeat ticks.
    recipients: Vec<InstanceId>,
    /// The members that have confirmed this copy.
    holders: Vec<InstanceId>,
    /// Whether the copy is of a job without a run.
    is_relayed: bool,
    /// It is dropped at the end of the round that sends the copy.
    waiter: Option<oneshot::Sender<()>>,
}

impl Entry {
    fn new(copy: JobCopy) -> Self {
        Entry { copy, recipients: Vec::new(), holders: Vec::new(), is_relayed: false, waiter: None }
    }

    /// Returns the members that should have the copy: the recipients that are up, and further members if those are too few.
    fn choose_recipients(&mut self, others: &[MemberInfo]) -> Vec<InstanceId> {
        let is_up = |instance: &InstanceId| others.iter().any(|member| member.instance == *instance);
        if self.recipients.len() > RECIPIENTS_MAX {
            self.recipients.retain(is_up);
        }
        let mut chosen = Vec::from_iter(self.recipients.iter().copied().filter(is_up));
        for member in others {
            if chosen.len() >= HOLDERS {
                break;
            }
            if !chosen.contains(&member.instance) && declares(member, &self.copy.id) {
                chosen.push(member.instance);
                self.recipients.push(member.instance);
            }
        }
        chosen
    }
}

/// What one round sends.
#[derive(Default)]
struct Batch {
    copies: OrdMap<InstanceId, Vec<JobCopy>>,
    waiters: Vec<oneshot::Sender<()>>,
}

impl Outbox {
    /// Replaces the copy of a job. The result resolves when the holders have answered, or have had their time.
    pub(super) fn put(&self, copy: JobCopy) -> oneshot::Receiver<()> {
        let (waiter, sent) = oneshot::channel();
        let state = &mut *lock(&self.state);
        let earlier = state.entries.remove(&copy.id).filter(|entry| entry.copy.epoch == copy.epoch);
        let recipients = earlier.map(|entry| entry.recipients).unwrap_or_default();
        state.unsent.insert(copy.id.clone());
        state.entries.insert(copy.id.clone(), Entry { recipients, waiter: Some(waiter), ..Entry::new(copy) });
        self.has_unsent.notify_one();
        sent
    }

    pub(super) fn has_silent_holder(&self) -> bool {
        lock(&self.state).has_silent_holder
    }

    /// Forgets the copy of a run that has ended.
    pub(super) fn remove(&self, id: &ChildId, epoch: Epoch) {
        let entries = &mut lock(&self.state).entries;
        if entries.get(id).is_some_and(|entry| entry.copy.epoch == epoch) {
            entries.remove(id);
        }
    }

    /// Sends the copies until the node is gone.
    pub(super) async fn send(
        &self,
        dispatcher: &Arc<Dispatcher>,
        scope: ScopeId,
        mut members: watch::Receiver<Vec<MemberInfo>>,
    ) {
        let mut others = Vec::new();
        let mut retry_at = None;
        members.mark_changed();
        loop {
            let pause = retry_at.map_or(RETRY_PAUSE, |at: Time| at.since(dispatcher.clock.now()));
            let checks_all = tokio::select! {
                biased;
                changed = members.changed() => if changed.is_ok() { true } else { return },
                () = dispatcher.timers.sleep(pause), if retry_at.is_some() => true,
                () = self.has_unsent.notified() => false,
            };
            let Some(admin) = admin_of(dispatcher, scope).await else { return };
            if checks_all {
                retry_at = None;
                others.clone_from(&members.borrow_and_update());
                others.retain(|member: &MemberInfo| Some(member.instance) != admin.home && !member.left);
                let stopped = dispatcher
                    .in_loop(move |access| access.with_jobs(scope, |jobs, facts| jobs.copies_of_stopped(facts)));
                self.relay(stopped.await.unwrap_or_default());
                self.check_all(&others);
            }

            let Batch { copies, waiters } = self.take_batch(&others);
            let confirmed = admin.send_job_copies(&copies).await;
            if !self.note_round(&copies, &confirmed) {
                retry_at.get_or_insert(dispatcher.clock.now() + RETRY_PAUSE);
            }
            drop(waiters);
        }
    }

    /// Sets the copies of the jobs without a run.
    fn relay(&self, copies: Vec<JobCopy>) {
        let entries = &mut lock(&self.state).entries;
        entries.retain(|_, entry| !entry.is_relayed);
        for copy in copies {
            if !entries.contains_key(&copy.id) {
                entries.insert(copy.id.clone(), Entry { is_relayed: true, ..Entry::new(copy) });
            }
        }
    }

    /// Has the next rounds check for each job whether its holders have the copy.
    fn check_all(&self, others: &[MemberInfo]) {
        let state = &mut *lock(&self.state);
        for (id, entry) in state.entries.iter_mut() {
            entry.holders.retain(|holder| others.iter().any(|member| member.instance == *holder));
            state.unsent.insert(id.clone());
        }
    }

    fn take_batch(&self, others: &[MemberInfo]) -> Batch {
        let state = &mut *lock(&self.state);
        let mut batch = Batch::default();
        let mut bytes = 0;
        while let Some(id) = state.unsent.pop_first() {
            let Some(entry) = state.entries.get_mut(&id) else { continue };
            batch.waiters.extend(entry.waiter.take());
            for recipient in entry.choose_recipients(others) {
                if !entry.holders.contains(&recipient) {
                    batch.copies.entry(recipient).or_default().push(entry.copy.clone());
                    bytes += entry.copy.progress.len();
                }
            }
            if bytes >= BATCH_BYTES {
                self.has_unsent.notify_one();
                break;
            }
        }
        batch
    }

    /// Records which members have confirmed their copies. Returns whether all have.
    fn note_round(&self, copies: &OrdMap<InstanceId, Vec<JobCopy>>, confirmed: &[InstanceId]) -> bool {
        let state = &mut *lock(&self.state);
        for holder in confirmed {
            for copy in copies.get(holder).into_iter().flatten() {
                if let Some(entry) = state.entries.get_mut(&copy.id).filter(|entry| entry.copy == *copy) {
                    entry.holders.push(*holder);
                }
            }
        }
        state.has_silent_holder = confirmed.len() < copies.len();
        !state.has_silent_holder
    }
}
