//! Runs several attempts to connect at once, so that one which hangs does not hold up a login.
//!
//! [`first_success`] gives each host or address a head start, and then tries the next beside it. While one hangs, it tries again those that
//! were down or standbys, because a failover may complete meanwhile. [`repeat_while_silent`] makes further attempts at one address.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::Traffic;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::thread_ended;

/// The next host or address is tried after this long, while the earlier attempts continue (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);

/// While an attempt hangs, the hosts that were down or standbys are tried again at this interval, and names are looked up again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A race that has a second choice usually waits this long, from its beginning, for a better one.
pub(super) const SECOND_CHOICE_AFTER: Duration = Duration::from_secs(2);

/// The most candidates that later lookups add to a race.
const ADDED_MAX: usize = 8;

/// An attempt that the server has answered is taken for stalled after this long without a further byte.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// The most attempts at one address. The first one is always among them, so that it gets its whole `connect_timeout`.
const ATTEMPTS_MAX: usize = 4;

/// The hosts of a URL, or the addresses of a host.
pub(super) trait Race {
    type Candidate: Clone + PartialEq + Send + 'static;
    type Winner: Send + 'static;

    fn attempt(&self, candidate: Self::Candidate) -> impl Future<Output = Result<Self::Winner>> + Send + 'static;

    /// Whether a success ends the race. Otherwise it is the second choice, which counts if no other candidate is better.
    fn is_first_choice(&self, winner: &Self::Winner) -> bool;

    /// Whether a second choice takes the place of an earlier one.
    fn replaces_second_choice(&self, _winner: &Self::Winner) -> bool {
        true
    }

    /// How long, from its beginning, a race waits for a better candidate than this second choice, which it has found after `_elapsed`.
    fn second_choice_after(&self, _winner: &Self::Winner, _elapsed: Duration) -> Duration {
        SECOND_CHOICE_AFTER
    }

    /// Whether candidates are tried again while another hangs. One of them may be promoted meanwhile.
    fn retries(&self) -> bool;

    /// Returns the candidates that there are now, because a name may have moved to another address.
    fn look_up(&self) -> impl Future<Output = Vec<Self::Candidate>> + Send + 'static;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Untried,
    /// Its first attempt runs in this task.
    First(Id),
    /// It may succeed if it is tried again.
    Waiting,
    Again(Id),
    Over,
}

struct Candidates<R: Race> {
    all: Vec<(R::Candidate, Phase)>,
    count_max: usize,
    running: JoinSet<Result<R::Winner>>,
}

impl<R: Race> Candidates<R> {
    fn has_untried(&self) -> bool {
        self.all.iter().any(|(_, phase)| *phase == Phase::Untried)
    }

    /// Later attempts do not count, or two hosts that hang in turn would keep a race going for ever.
    fn are_all_tried(&self) -> bool {
        !self.all.iter().any(|(_, phase)| matches!(phase, Phase::Untried | Phase::First(_)))
    }

    fn start_next(&mut self, race: &R) {
        if let Some((candidate, phase)) = self.all.iter_mut().find(|(_, phase)| *phase == Phase::Untried) {
            let task = self.running.spawn(race.attempt(candidate.clone()));
            *phase = Phase::First(task.id());
        }
    }

    fn start_all(&mut self, race: &R) {
        while self.has_untried() {
            self.start_next(race);
        }
        for (candidate, phase) in self.all.iter_mut().filter(|(_, phase)| *phase == Phase::Waiting) {
            let task = self.running.spawn(race.attempt(candidate.clone()));
            *phase = Phase::Again(task.id());
        }
    }

    fn add(&mut self, race: &R, found: Vec<R::Candidate>) {
        for candidate in found {
            if self.all.len() < self.count_max && self.all.iter().all(|(known, _)| *known != candidate) {
                let task = self.running.spawn(race.attempt(candidate.clone()));
                self.all.push((candidate, Phase::Again(task.id())));
            }
        }
    }

    fn note_end(&mut self, task: Id, next: Phase) {
        for (_, phase) in &mut self.all {
            if *phase == Phase::First(task) || *phase == Phase::Again(task) {
                *phase = next;
            }
        }
    }
}

/// Starts the attempts one after the other, and returns the first that succeeds. If none does, it prefers an error that may pass.
pub(super) async fn first_success<R: Race>(race: R, candidates: Vec<R::Candidate>) -> Result<R::Winner> {
    let winners = successes(&race, candidates).await?;
    let best = winners.into_iter().reduce(|best, next| if race.replaces_second_choice(&next) { next } else { best });
    best.ok_or_else(no_address)
}

/// Like [`first_success`], but without a first choice it returns all second choices, the earliest first.
pub(super) async fn successes<R: Race>(race: &R, candidates: Vec<R::Candidate>) -> Result<Vec<R::Winner>> {
    let mut candidates = Candidates::<R> {
        count_max: candidates.len() + ADDED_MAX,
        all: candidates.into_iter().map(|candidate| (candidate, Phase::Untried)).collect(),
        running: JoinSet::new(),
    };
    let began = Instant::now();
    let mut next_at = began;
    let mut retry_at = began + RETRY_INTERVAL;
    let mut lookup = JoinSet::new();
    let mut second_choices = Vec::new();
    let mut settle_at: Option<Instant> = None;
    let mut failure = None;

    while !candidates.are_all_tried() {
        if Instant::now() >= next_at {
            candidates.start_next(race);
            next_at = Instant::now() + HEAD_START;
        }
        tokio::select! {
            biased;
            Some(ended) = candidates.running.join_next_with_id() => {
                let (task, result) = ended.unwrap_or_else(|error| (error.id(), Err(thread_ended())));
                let may_retry = result.as_ref().is_err_and(is_worth_retrying);
                candidates.note_end(task, if may_retry { Phase::Waiting } else { Phase::Over });
                match result {
                    Ok(winner) if race.is_first_choice(&winner) => return Ok(vec![winner]),
                    Ok(winner) => {
                        let limit = began + race.second_choice_after(&winner, began.elapsed());
                        settle_at = Some(settle_at.map_or(limit, |earlier| earlier.min(limit)));
                        second_choices.push(winner);
                    }
                    Err(error) if may_retry || failure.is_none() => failure = Some(error),
                    Err(_) => {}
                }
                // The attempt has ended, so the next candidate need not wait for the rest of its head start.
                next_at = Instant::now();
            }
            Some(found) = lookup.join_next() => candidates.add(race, found.unwrap_or_default()),
            () = sleep_until(settle_at.unwrap_or(began)), if settle_at.is_some() => break,
            () = sleep_until(next_at), if candidates.has_untried() => {}
            () = sleep_until(retry_at), if race.retries() => {
                retry_at = Instant::now() + RETRY_INTERVAL;
                candidates.start_all(race);
                if lookup.is_empty() {
                    lookup.spawn(race.look_up());
                }
            }
        }
    }
    if second_choices.is_empty() {
        return Err(failure.unwrap_or_else(no_address));
    }
    Ok(second_choices)
}

fn no_address() -> StoreError {
    StoreError::Unreachable("it has no address".into())
}

/// A promoted standby may be full for a moment, because all clients reconnect at once. Other refusals would meet every attempt.
fn is_worth_retrying(error: &StoreError) -> bool {
    may_pass_soon(error) || matches!(error, StoreError::TooManyConnections(_))
}

/// Whether a login has failed because its server is down or a standby. Any other refusal needs an operator, or costs the server much.
pub(crate) fn may_pass_soon(error: &StoreError) -> bool {
    matches!(error, StoreError::Unreachable(_) | StoreError::ReadOnly(_))
}

/// Starts a further attempt after each `pause` in which the server is silent. An attempt that began in an outage may hang for long after
/// it, because TCP backs off. Returns the first success, or the error of the last attempt that remains.
pub(super) async fn repeat_while_silent<T, F>(pause: Option<Duration>, attempt: impl Fn(Arc<Traffic>) -> F) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let answered = Arc::new(Notify::new());
    let Some(pause) = pause else { return attempt(Arc::new(Traffic::new(answered))).await };
    let mut tasks = JoinSet::new();
    let mut attempts = Attempts(Vec::new());
    let mut next = std::pin::pin!(sleep(pause));
    let start = |tasks: &mut JoinSet<_>| {
        let traffic = Arc::new(Traffic::new(answered.clone()));
        let task = tasks.spawn(attempt(traffic.clone()));
        Attempt { task, traffic }
    };

    attempts.add(start(&mut tasks));
    loop {
        tokio::select! {
            biased;
            () = answered.notified() => attempts.keep_answered(),
            Some(ended) = tasks.join_next_with_id() => {
                let (id, result) = ended.unwrap_or_else(|error| (error.id(), Err(thread_ended())));
                attempts.0.retain(|attempt| attempt.task.id() != id);
                // After these two errors another attempt may still succeed. Any other refusal would meet the other attempts too.
                let may_pass = matches!(
                    result,
                    Err(StoreError::Unreachable(_) | StoreError::TooManyConnections(_))
                );
                if !may_pass || attempts.0.is_empty() {
                    return result;
                }
            }
            () = &mut next => {
                next.as_mut().reset(Instant::now() + pause);
                if attempts.first_active().is_none() {
                    attempts.add(start(&mut tasks));
                }
            }
        }
    }
}

struct Attempt {
    task: AbortHandle,
    traffic: Arc<Traffic>,
}

/// The attempts at one address, oldest first.
struct Attempts(Vec<Attempt>);

impl Attempts {
    fn add(&mut self, attempt: Attempt) {
        // The oldest attempt stays, so that one attempt gets the whole `connect_timeout`.
        if self.0.len() == ATTEMPTS_MAX {
            let second_oldest = self.0.remove(1);
            second_oldest.task.abort();
        }
        self.0.push(attempt);
    }

    fn first_active(&self) -> Option<usize> {
        self.0.iter().position(|attempt| attempt.traffic.heard_at().is_some_and(|at| at.elapsed() < STALLED_AFTER))
    }

    /// Ends the attempts that are no longer needed, before each of them takes a backend. A stalled one may still finish first.
    fn keep_answered(&mut self) {
        let Some(active) = self.first_active() else { return };
        for (at, attempt) in std::mem::take(&mut self.0).into_iter().enumerate() {
            if at <= active && attempt.traffic.heard_at().is_some() {
                self.0.push(attempt);
            } else {
                attempt.task.abort();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::runtime::sync::lock;

    const SECOND: Duration = Duration::from_secs(1);

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Host {
        /// Its attempts time out after 10 s.
        Silent(u8),
        /// A standby until this time.
        PromotedAt(Duration),
        FullUntil(Duration),
        WrongPassword,
        SecondChoice,
    }

    #[derive(Clone)]
    struct Hosts {
        began: Instant,
        /// What lookups return from 3 s on.
        moved_to: Vec<Host>,
        attempts: Arc<Mutex<Vec<Host>>>,
    }

    impl Race for Hosts {
        type Candidate = Host;
        type Winner = Host;

        fn attempt(&self, host: Host) -> impl Future<Output = Result<Host>> + Send + 'static {
            lock(&self.attempts).push(host);
            let elapsed = self.began.elapsed();
            async move {
                match host {
                    Host::Silent(_) => {
                        sleep(SECOND * 10).await;
                        Err(StoreError::Unreachable("silent".into()))
                    }
                    Host::PromotedAt(time) if elapsed < time => Err(StoreError::ReadOnly("standby".into())),
                    Host::FullUntil(time) if elapsed < time => Err(StoreError::TooManyConnections("full".into())),
                    Host::WrongPassword => Err(StoreError::Authentication("wrong".into())),
                    Host::PromotedAt(_) | Host::FullUntil(_) | Host::SecondChoice => Ok(host),
                }
            }
        }

        fn is_first_choice(&self, host: &Host) -> bool {
            *host != Host::SecondChoice
        }

        fn retries(&self) -> bool {
            true
        }

        fn look_up(&self) -> impl Future<Output = Vec<Host>> + Send + 'static {
            let has_moved = self.began.elapsed() >= SECOND * 3;
            std::future::ready(if has_moved { self.moved_to.clone() } else { Vec::new() })
        }
    }

    /// Returns the winner, the milliseconds that the race has taken, and the number of attempts.
    async fn run(hosts: &[Host], moved_to: &[Host]) -> (Option<Host>, u128, usize) {
        let race = Hosts { began: Instant::now(), moved_to: moved_to.to_vec(), attempts: Arc::default() };
        let winner = first_success(race.clone(), hosts.to_vec()).await.ok();
        (winner, race.began.elapsed().as_millis(), lock(&race.attempts).len())
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_host_hides_neither_a_promotion_nor_a_new_address() {
        let standby = Host::PromotedAt(Duration::from_millis(2_900));
        assert_eq!(run(&[Host::Silent(0), standby], &[]).await, (Some(standby), 3_000, 8));
        assert_eq!(run(&[Host::Silent(0)], &[standby]).await, (Some(standby), 3_000, 2));
        let full = Host::FullUntil(Duration::from_millis(2_900));
        assert_eq!(run(&[Host::Silent(0), full], &[]).await, (Some(full), 3_000, 8));
        let primary = Host::PromotedAt(Duration::ZERO);
        let many = Vec::from_iter((0..9).map(Host::Silent).chain([primary]));
        assert_eq!(run(&many, &[]).await, (Some(primary), 500, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn a_race_ends_and_repeats_no_login_that_was_refused() {
        let (winner, millis, attempts) = run(&[Host::Silent(0), Host::WrongPassword, Host::Silent(1)], &[]).await;
        assert_eq!((winner, millis, attempts), (None, 10_250, 3));
        let (winner, millis, attempts) = run(&[Host::Silent(0)], &Vec::from_iter((1..99).map(Host::Silent))).await;
        assert_eq!((winner, millis, attempts), (None, 10_000, 1 + ADDED_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_choice_counts_only_if_no_other_host_is_better() {
        let primary = Host::PromotedAt(Duration::ZERO);
        assert_eq!(run(&[Host::SecondChoice, primary], &[]).await, (Some(primary), 0, 2));
        assert_eq!(run(&[Host::SecondChoice, Host::PromotedAt(SECOND)], &[]).await, (Some(Host::SecondChoice), 0, 2));
        assert_eq!(run(&[Host::SecondChoice, Host::Silent(0)], &[]).await, (Some(Host::SecondChoice), 2_000, 2));
    }
}
