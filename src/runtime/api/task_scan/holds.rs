//! Starts the idle actors whose tasks are held, once after each deploy, so that they follow the limits of the new code.
//!
//! An idle actor whose tasks wait for a rate, a pause or an order *holds* them: it defers them in the store for up to a day. New code may
//! lift that limit, and only the actor can tell. No node knows when code has changed, so any change of the members counts as a deploy. The
//! store has no index for holds, so a *review* reads all heads of the next day. To keep that cheap, one node does it for each kind, when
//! the members have settled, and at a bounded pace (K15).
//!
//! - **K15** When the members have changed and settled, one node for each kind starts the actors with held heads. That happens within ten
//!   minutes, plus 5 ms for each such actor.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::proto::store::messages::{micros, second_of};
use crate::runtime::actor_tasks::{Start, TaskKind};
use crate::runtime::child::state::store_use::SharedStore;
use crate::runtime::rpc::Access;
use crate::runtime::store::PendingMessages;
use crate::runtime::store::task_rows::{HOLD_MAX, HeadScan};
use crate::status::MemberInfo;

/// A review begins when the members have not changed for this long, so that a whole rolling update needs only one.
const SETTLED_AFTER: Duration = Duration::from_mins(2);
/// A review waits no longer than this for members that keep changing. Actors that start within this time anyway are left alone.
const DELAY_MAX: Duration = Duration::from_mins(5);
/// The pause after each page of 1,000 heads, and between the starts of two actors.
const PAGE_PAUSE: Duration = Duration::from_millis(100);
const START_PAUSE: Duration = Duration::from_millis(5);
/// The wait after a read that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Reviews the holds of one scope.
pub(super) struct Reviewer {
    pub(super) access: Access,
    pub(super) me: InstanceId,
    pub(super) messages: PendingMessages,
    pub(super) store: Arc<SharedStore>,
    /// The kinds that have types of task.
    pub(super) kinds: Vec<Arc<TaskKind>>,
    pub(super) members: watch::Receiver<Vec<MemberInfo>>,
}

impl Reviewer {
    /// Runs until it is dropped, or the node is gone.
    pub(super) async fn run(mut self) {
        loop {
            self.wait_until_settled().await;
            let reviewed = self.instances();
            while self.review().await.is_err() {
                self.access.dispatcher.timers.sleep(RETRY_PAUSE).await;
            }
            while self.instances() == reviewed {
                if self.members.changed().await.is_err() {
                    return;
                }
            }
        }
    }

    /// Returns the members that have one of the kinds.
    fn instances(&self) -> Vec<InstanceId> {
        let has_kind = |member: &&MemberInfo| self.kinds.iter().any(|own| member.kinds.contains(&own.kind));
        self.members.borrow().iter().filter(has_kind).map(|member| member.instance).collect()
    }

    /// Waits until the members have not changed for [`SETTLED_AFTER`], and at most for [`DELAY_MAX`].
    async fn wait_until_settled(&self) {
        let dispatcher = &self.access.dispatcher;
        let began = dispatcher.clock.now();
        let mut members = self.members.clone();
        let mut known = self.instances();
        let mut changed_at = began;
        loop {
            let left = (changed_at + SETTLED_AFTER).min(began + DELAY_MAX).since(dispatcher.clock.now());
            tokio::select! {
                biased;
                () = dispatcher.timers.sleep(left) => return,
                Ok(()) = members.changed() => {}
            }
            let current = self.instances();
            if current != known {
                known = current;
                changed_at = dispatcher.clock.now();
            }
        }
    }

    /// Returns the kinds that this node reviews: those that no member with a lower instance has.
    fn own_kinds(&self) -> Vec<Arc<TaskKind>> {
        let members = self.members.borrow();
        let has_earlier = |kind: &TaskKind| {
            members.iter().any(|member| member.instance < self.me && member.kinds.contains(&kind.kind))
        };
        self.kinds.iter().filter(|kind| !has_earlier(kind)).cloned().collect()
    }

    /// Adds a start for each actor that has a held task, unless it starts soon anyway.
    async fn review(&self) -> Result<(), StoreError> {
        let kinds = self.own_kinds();
        if kinds.is_empty() {
            return Ok(());
        }
        let now = self.store.now().ok_or(StoreError::Timeout)?;
        let mut heads = HeadScan::deferred(second_of(now), second_of(now + micros(HOLD_MAX)) + 1);
        // The actors that need no further start. Heads come in the order of their times, so an actor that starts soon anyway is in here
        // before its held tasks are read.
        let mut settled = BTreeSet::new();
        let mut at = now;
        while let Some(page) = heads.next(&self.messages).await? {
            at = at.max(self.store.now().unwrap_or(0));
            for task in page {
                let Some(kind) = kinds.iter().find(|kind| kind.runs(&task.actor, &task.task_type)) else { continue };
                let is_held = task.head.held_until > task.head.not_before;
                if task.head.due() <= now + micros(DELAY_MAX) {
                    settled.insert(task.actor);
                } else if is_held && settled.insert(task.actor.clone()) {
                    at += micros(START_PAUSE);
                    // As a late start, it holds up no task that is on time.
                    kind.timetable.add_start(task.actor, Start { at, is_for_owner: false, misses: 1 });
                }
            }
            self.access.dispatcher.timers.sleep(PAGE_PAUSE).await;
        }
        Ok(())
    }
}
