//! Follows the timetable of one kind of actor: it fires the timers of running actors, and starts the others for their tasks.
//!
//! An actor is started by an empty request, like any child on demand, and then finds its tasks itself. Thousands may be due at once, so
//! only a few starts are in flight at a time. Late starts have a limit of their own, so that a backlog after a crash delays no task that is
//! on time.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::base::backoff::Backoff;
use crate::base::store_gate::store_only;
use crate::proto::store::messages::micros;
use crate::runtime::actor_tasks::{Start, TaskKind};
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::rpc::Access;
use crate::runtime::rpc::actor_requests::StartActor;
use crate::runtime::sync::erased;
use crate::spec::ChildId;

/// How many starts that are on time may be in flight, and as many late ones. It is small because callers wait behind them for room.
const STARTS_MAX: usize = 64;
/// The longest sleep while something waits. The store's clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// The wait before a start that has failed is tried again, as for a wake call.
const RETRY: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(30) };

/// The loop for one kind. Each start in flight has a clone.
#[derive(Clone)]
pub(super) struct Starter {
    access: Access,
    kind: Arc<TaskKind>,
    store: Arc<SharedStore>,
}

impl Starter {
    pub(super) fn new(access: Access, kind: Arc<TaskKind>, store: Arc<SharedStore>) -> Self {
        Starter { access, kind, store }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        let timetable = &self.kind.timetable;
        let mut on_time = JoinSet::new();
        let mut late = JoinSet::new();
        loop {
            // Read first, so that an entry which is added during this pass still ends the wait below.
            let revision = timetable.revision();
            // Nothing is due until the store's clock is known.
            let now = self.store.now().unwrap_or(0);
            timetable.fire_timers(now);
            let next_timer = timetable.next_timer();
            let next_on_time = self.fill(&mut on_time, now, false);
            let next_late = self.fill(&mut late, now, true);
            let next = [next_timer, next_on_time, next_late].into_iter().flatten().min();
            tokio::select! {
                biased;
                Some(_) = on_time.join_next() => {}
                Some(_) = late.join_next() => {}
                () = timetable.until_revised(revision) => {}
                () = self.sleep(next.map(|at| at.saturating_sub(now))) => {}
            }
        }
    }

    async fn sleep(&self, micros: Option<u64>) {
        match micros {
            Some(micros) => self.access.dispatcher.timers.sleep(Duration::from_micros(micros).min(SLEEP_MAX)).await,
            None => pending().await,
        }
    }

    /// Begins the starts that are due. Returns the time of the next, if there is room for it.
    fn fill(&self, starts: &mut JoinSet<()>, now: u64, is_late: bool) -> Option<u64> {
        store_only!();
        while starts.len() < STARTS_MAX {
            let Some((actor, start)) = self.kind.timetable.take_start(now, is_late) else {
                return self.kind.timetable.next_start(is_late);
            };
            starts.spawn(erased(self.clone().start(actor, start)));
        }
        None
    }

    /// Keeps the quarantine from holding back an actor with a due task. Tasks that crash their process are retried by their own rules.
    async fn exempt_if_suspect(&self, actor: &ChildId) {
        let scope = self.access.scope;
        let dispatcher = &self.access.dispatcher;
        let id = actor.clone();
        if dispatcher.read(move |node| node.is_suspect(scope, &id)).await == Ok(true) {
            let id = actor.clone();
            // If the node is gone, the start fails next.
            _ = dispatcher.in_loop(move |access| access.note_due_task(scope, id)).await;
        }
    }

    async fn start(self, actor: ChildId, start: Start) {
        let Ok(spec) = (self.kind.spec)(actor.as_bytes()) else { return };
        if start.is_for_owner {
            let scope = self.access.scope;
            let spec = spec.clone();
            let is_own = self.access.dispatcher.read(move |node| node.would_start(scope, &spec)).await;
            if is_own != Ok(true) {
                return;
            }
        }
        self.exempt_if_suspect(&actor).await;
        let result = self.access.clone().on_demand(spec).send(StartActor {}).await;
        // If the actor has not started on this node, the permits that were granted to it here would never be used or freed.
        self.kind.tickets.drop_unclaimed(&actor);
        // A temporary failure is retried with a backoff. Any other is left to the next scan.
        if result.is_err_and(|error| error.is_temporary()) {
            let at = self.store.now().unwrap_or(0) + micros(RETRY.nth(start.misses));
            let again = Start { at, is_for_owner: false, misses: start.misses.saturating_add(1) };
            self.kind.timetable.add_start(actor, again);
        }
    }
}
