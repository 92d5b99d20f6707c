//! Sets the store's clock forward, at once or from one alarm or task to the next.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cluster::Cluster;
use super::world::database::Waiting;
use crate::proto::store::messages::{MessageId, micros};
use crate::runtime::sync::lock;

/// How long a skip waits before it looks for what is due. Every node reads the store's clock in that time.
const SKIP_WAIT: Duration = Duration::from_secs(2);
const SKIP_WAIT_MAX: Duration = Duration::from_mins(1);
/// How often a step looks whether its work is done.
const STEP_CHECK: Duration = Duration::from_millis(200);
/// Tokens follow the store's clock, and would run out after 275 years.
const SKIPPED_MAX: Duration = Duration::from_hours(73_200 * 24);

impl Cluster {
    /// Sets the store's clock forward, so that alarms and messages become due, and the start times, backoffs and rates of tasks pass,
    /// without the cost of [`advance`](Self::advance). Leases, idle timeouts and tokio's timers are not affected, and
    /// [`elapsed`](Self::elapsed) does not count it.
    ///
    /// It then lets time pass until no message is due any more, and the tasks that it has made due have begun: at least 2 s, and at most a
    /// minute if some fail or have to wait. Returns whether none is left.
    ///
    /// The clock jumps once, so an alarm that sets the next one fires once, and a task that keeps failing is retried once.
    /// [`skip_in_steps`](Self::skip_in_steps) makes them all happen.
    ///
    /// # Panics
    /// If the skips of one run exceed 200 years together.
    ///
    /// # Example
    /// ```
    /// # async fn example(cluster: haulout::testing::Cluster) {
    /// assert!(cluster.skip(std::time::Duration::from_hours(365 * 24)).await);
    /// # }
    /// ```
    #[doc(alias = "time_travel", alias = "fast_forward")]
    pub async fn skip(&self, duration: Duration) -> bool {
        let until = self.elapsed() + SKIP_WAIT_MAX;
        let before = self.store_time();
        self.jump(duration);
        let skipped = before + 1..=self.store_time();
        loop {
            self.advance(SKIP_WAIT).await;
            let database = &self.store().database;
            let is_skipped_task = |waiting: &Waiting| waiting.is_task && skipped.contains(&waiting.until);
            let is_done = database.due_messages(self.world().schedule.now()) == 0
                && !database.waiting().iter().any(is_skipped_task);
            if is_done || self.elapsed() >= until {
                return is_done;
            }
        }
    }

    /// Moves the store's clock forward by `duration` like [`skip`](Self::skip), but stops at each time that an alarm, a message or a task
    /// waits for, until that work is done. So a week of chained alarms and retries all happen, in order and each within 2 s of its time.
    ///
    /// Each stop costs up to 2 s of virtual time, plus what its attempts take. That counts towards `duration`, and towards the test's
    /// [`time_limit`](super::Test::time_limit), so raise that for more than about 400 stops. Work that is not done after a minute goes on,
    /// but is not waited for again. Returns whether nothing is due or running at the end.
    ///
    /// # Panics
    /// As for `skip`.
    ///
    /// # Example
    /// ```
    /// # async fn example(cluster: haulout::testing::Cluster) {
    /// assert!(cluster.skip_in_steps(std::time::Duration::from_hours(7 * 24)).await);
    /// # }
    /// ```
    pub async fn skip_in_steps(&self, duration: Duration) -> bool {
        let end = self.store_time().saturating_add(micros(duration));
        let mut given_up = BTreeSet::new();
        loop {
            self.finish_step(&mut given_up).await;
            let now = self.store_time();
            let next = self.next_time(now).filter(|next| *next < end).unwrap_or(end);
            self.jump(Duration::from_micros(next.saturating_sub(now)));
            if next == end {
                break;
            }
        }
        self.advance(SKIP_WAIT).await;
        self.finish_step(&mut given_up).await;
        self.due_work().is_empty()
    }

    /// Sets the store's clock back, at most by what has been skipped. It is for haulout's own tests.
    #[doc(hidden)]
    pub fn undo_skip(&self, duration: Duration) {
        let mut skipped = lock(&self.store().database.skipped);
        *skipped = skipped.saturating_sub(micros(duration));
    }

    fn store_time(&self) -> u64 {
        self.store().database.clock(self.world().schedule.now())
    }

    fn jump(&self, duration: Duration) {
        let skipped = &self.store().database.skipped;
        let total = *lock(skipped) + micros(duration);
        assert!(total <= micros(SKIPPED_MAX), "a test can skip at most 200 years");
        *lock(skipped) = total;
        self.note(format_args!("the store's clock skips {}", humantime::format_duration(duration)));
    }

    /// Returns the messages and tasks that are due or running.
    fn due_work(&self) -> BTreeSet<MessageId> {
        let now = self.store_time();
        let waiting = self.store().database.waiting();
        waiting.into_iter().filter(|waiting| waiting.until <= now).map(|waiting| waiting.id).collect()
    }

    /// Returns the times that running actors wait for. The end of a rate's period is only there.
    fn timers(&self) -> Vec<u64> {
        let mut times = Vec::new();
        for node in self.nodes().iter().filter(|node| node.is_running()) {
            let Some(supervisor) = node.try_supervisor() else { continue };
            let kinds = supervisor.node().dispatcher().actor_tasks.registered();
            times.extend(kinds.iter().filter_map(|(_, kind)| kind.timetable.next_timer()));
        }
        times
    }

    fn next_time(&self, now: u64) -> Option<u64> {
        let stored = self.store().database.waiting().into_iter().map(|waiting| waiting.until);
        stored.chain(self.timers()).filter(|time| *time > now).min()
    }

    /// Lets time pass until the work that is due has been done. What takes too long is added to `given_up`.
    async fn finish_step(&self, given_up: &mut BTreeSet<MessageId>) {
        let until = self.elapsed() + SKIP_WAIT_MAX;
        // Between a timer and the commit that opens its attempt, neither shows the work. So it has to be done twice in a row.
        let mut was_done = false;
        while self.elapsed() < until {
            let has_due_timer = self.timers().iter().any(|time| *time <= self.store_time());
            let is_done = !has_due_timer && self.due_work().is_subset(given_up);
            if is_done && was_done {
                return;
            }
            was_done = is_done;
            self.advance(STEP_CHECK).await;
        }
        given_up.extend(self.due_work());
    }
}
