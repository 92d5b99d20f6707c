//! The task that every node with periodic jobs runs beside them. It reads the store's clock, which the jobs follow so that one node's clock
//! does not decide what is due. And it finds out how far those jobs have come that run nowhere, so that the status can judge them.
//! The same task runs the amender, and sends the copies of the jobs' progress.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{mpsc, watch};

use super::Job;
use super::amender::Amender;
use super::copies::{self, Outbox};
use super::ticks::Ticks;
use crate::base::ordered::OrdMap;
use crate::proto::{Command, Reply, ScopeId};
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::state::saved_state::EncodedState;
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::observe::jobs::{AbsentJob, JobProgress, Source};
use crate::runtime::rpc::Dispatcher;
use crate::runtime::store::{PendingMessages, SavedStates};
use crate::spec::ChildId;
use crate::status::MemberInfo;

const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The pause while the jobs wait for the first reading of the clock, or the node can't settle.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a read may take before the store counts as away for this review.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A reading of the clock is late by up to its round trip, so one that took longer than this does not replace an earlier one.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
/// How many states one review reads, so that the nodes do not flood a store that has just come back.
const READS_MAX: usize = 64;
/// How many amendments may wait.
const ORDERS_MAX: usize = 32;

pub(super) struct Watcher {
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) scope: ScopeId,
    pub(super) jobs: OrdMap<ChildId, Arc<Job>>,
    pub(super) outbox: Arc<Outbox>,
    /// Whether the scope has durable messages, whose polls read the store's clock anyway.
    pub(super) has_messages: bool,
}

struct StoreAccess {
    shared: Arc<SharedStore>,
    messages: PendingMessages,
    states: SavedStates,
}

impl Watcher {
    /// Runs until the node is gone, which closes `members`.
    pub(super) async fn run(self, members: watch::Receiver<Vec<MemberInfo>>) {
        let scope = self.scope;
        let (order_sender, orders) = mpsc::channel(ORDERS_MAX);
        let lookup = self.dispatcher.in_loop(move |mut access| {
            access.lend().with_jobs(scope, |jobs, _| jobs.set_amender(order_sender));
            let shared = access.shared_store(scope)?;
            let messages = access.lend().messages(scope)?;
            Some(StoreAccess { shared, messages, states: access.saved_states(scope)? })
        });
        let Ok(store) = lookup.await else { return };

        let states = store.as_ref().map(|store| &store.states);
        let amender = Amender { dispatcher: &self.dispatcher, scope, jobs: &self.jobs, states };
        tokio::select! {
            biased;
            () = self.outbox.send(&self.dispatcher, scope, members.clone()), if store.is_none() => {}
            () = amender.serve(orders) => {}
            () = self.watch(store.as_ref(), members) => {}
        }
    }

    async fn watch(&self, store: Option<&StoreAccess>, members: watch::Receiver<Vec<MemberInfo>>) {
        let scope = self.scope;
        // A node that has not settled may have the wrong store, and runs no jobs.
        let mut is_ready = false;
        while members.has_changed().is_ok() {
            if !is_ready {
                is_ready =
                    matches!(self.dispatcher.command(Command::AwaitReady { scope }, None).await, Ok(Reply::Ready));
            }
            let mut states = None;
            if let Some(store) = store
                && is_ready
                && self.read_clock(store).await
            {
                states = Some(&store.states);
            }
            if self.review(states).await.is_none() {
                return;
            }
            let lacks_clock = store.is_some_and(|store| store.shared.now().is_none());
            self.dispatcher.timers.sleep(if lacks_clock || !is_ready { RETRY_PAUSE } else { REVIEW_INTERVAL }).await;
        }
    }

    /// Returns `false` if the store is away.
    async fn read_clock(&self, store: &StoreAccess) -> bool {
        if self.has_messages {
            return true;
        }
        let asked = self.dispatcher.clock.now();
        let Ok(Ok(time)) = self.dispatcher.timers.timeout(READ_TIMEOUT, store.messages.store_time()).await else {
            return false;
        };
        let answered = self.dispatcher.clock.now();
        if answered.since(asked) <= ROUND_TRIP_MAX || store.shared.now().is_none() {
            // Counting from the answer makes the clock a little late, so that no tick runs early.
            store.shared.set_clock(time.saturating_sub(answered.as_nanos() / 1_000));
        }
        true
    }

    /// Returns `None` if the node is gone.
    async fn review(&self, mut states: Option<&SavedStates>) -> Option<()> {
        let scope = self.scope;
        let review = self
            .dispatcher
            .in_loop(move |access| access.with_jobs(scope, |jobs, facts| (jobs.review(facts), facts.now)));
        let (absent, now) = review.await.ok()?;
        let mut reads = 0;
        for AbsentJob { id, needs_read, lacks_ticks, copies } in absent {
            let job = &self.jobs[&id];
            let mut found = copies::latest(copies).and_then(|(_, ticks)| next_progress(job, ticks, now));
            if let Some(store) = states.filter(|_| needs_read && reads < READS_MAX) {
                reads += 1;
                match self.dispatcher.timers.timeout(READ_TIMEOUT, store.get(id.as_bytes())).await {
                    Ok(Ok(state)) => {
                        let is_deleted = state.is_none();
                        found = state.and_then(|state| stored_progress(job, state.bytes(), now));
                        let id = id.clone();
                        self.dispatcher.tell_loop(move |access| {
                            access.with_jobs(scope, |jobs, _| jobs.note_read(&id, is_deleted))
                        });
                    }
                    Ok(Err(_)) | Err(_) => states = None,
                }
            }
            let (progress, source) = match found {
                Some(progress) => (progress, Source::Store),
                None if lacks_ticks => {
                    let Ok(ticks) = guarded(|| Ok(Ticks::new(&job.schedule, now)?)) else { continue };
                    (ticks.progress(&job.schedule), Source::Absence)
                }
                None => continue,
            };
            self.dispatcher
                .tell_loop(move |access| access.with_jobs(scope, |jobs, _| jobs.note(&id, progress, source)));
        }
        Some(())
    }
}

/// Returns the progress with which the next run of a job would begin, unless its saved state is not that of a job.
fn stored_progress(job: &Job, state: &[u8], now: SystemTime) -> Option<JobProgress> {
    let ticks = EncodedState(state.to_vec().into()).decode().ok()?;
    next_progress(job, ticks, now)
}

fn next_progress(job: &Job, mut ticks: Ticks, now: SystemTime) -> Option<JobProgress> {
    guarded(|| Ok(ticks.take_over(&job.schedule, now)?)).ok()?;
    Some(ticks.progress(&job.schedule))
}
