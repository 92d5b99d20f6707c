//! The locks of the exclusive children on this node.
//!
//! An exclusive child may start only with its lock, which the store grants to one session at a time. Requests to acquire and release locks
//! travel with the renewals of the session. They may fail, and a child may change its mind while one is in flight. So each lock has the
//! step that this node wants or has reached, which is sent until the store acknowledges it. A serial number tells whether an answer is
//! still about that step (L2, L5, L7).
//!
//! - **L5** After start permission, the owner asks for the lock, and holds no start slot while it waits. The store grants it with a new
//!   token if no other session holds it and the version is not over. A grant counts only if it was asked for after the node last gave the
//!   lock up. A node that is no longer the owner stops waiting once another member runs the child. Without this rule, two runs can be
//!   authorised at once, or a finished job runs again beyond a partition.
//! - **L7** A lock is released after its run has ended and its completion is committed. A node without a lease says so in its member
//!   record, and owns no exclusive children. A leaving node deletes its session. Without this rule, two runs overlap, a job is repeated, or
//!   a child waits on a node which is cut off from the store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::store_gate::store_only;
use crate::proto::crdt::ChildKey;
use crate::proto::{Dot, RunId, Time};

/// The most locks that one renewal changes. More would delay it.
const CHANGES_MAX: usize = 1_024;
/// The shortest delay before a change is tried again. In a planned move the old node's release arrives within about that time.
const RETRY_MIN: Duration = Duration::from_millis(1);

/// How far a lock has come. It normally goes through these in order, and is forgotten when the store has released it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// To be acquired.
    Wanted,
    /// Granted for a version, with a token that no run has had.
    Granted(Dot, u64),
    /// A run has the token.
    Used(RunId, u64),
    /// To be released. The store may have granted it without this node's knowledge.
    Unwanted,
}

#[derive(Debug)]
struct Lock {
    step: Step,
    /// Changes with the step. An answer counts only if its request was sent for this one.
    serial: u64,
    /// When the step began.
    since: Time,
    /// When to send the step, unless it is in flight or needs no request.
    due: Option<Time>,
}

/// A change in flight.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) key: ChildKey,
    serial: u64,
    /// The version for which the lock was asked; `None` for a release.
    pub(crate) version: Option<Dot>,
}

/// The locks that this node holds, wants or has to release, and the changes in flight.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    locks: BTreeMap<ChildKey, Lock>,
    /// The locks that need a request, by the time at which it is due.
    due: BTreeSet<(Time, ChildKey)>,
    /// The changes of the renewal in flight: the releases, and then the acquisitions.
    sent: Vec<Sent>,
    /// The last serial number that was given to a step.
    serial: u64,
}

impl Locks {
    /// Begins a step. Any answer to an earlier step of this lock is ignored from now on.
    fn set(&mut self, now: Time, key: &ChildKey, step: Step) {
        store_only!();
        self.schedule(key, None);
        self.serial += 1;
        self.locks.insert(key.clone(), Lock { step, serial: self.serial, since: now, due: None });
        let needs_request = matches!(step, Step::Wanted | Step::Unwanted);
        self.schedule(key, needs_request.then_some(now));
    }

    /// Sets or clears the time of a lock's next request, in the lock and in the index.
    fn schedule(&mut self, key: &ChildKey, due: Option<Time>) {
        store_only!();
        let Some(lock) = self.locks.get_mut(key) else { return };
        if let Some(old) = std::mem::replace(&mut lock.due, due) {
            self.due.remove(&(old, key.clone()));
        }
        if let Some(due) = due {
            self.due.insert((due, key.clone()));
        }
    }

    fn step(&self, key: &ChildKey) -> Option<Step> {
        self.locks.get(key).map(|lock| lock.step)
    }

    /// Whether there is an unused grant for this version. If not, asks for one.
    pub(crate) fn acquire(&mut self, now: Time, key: &ChildKey, version: Dot) -> bool {
        match self.step(key) {
            Some(Step::Granted(granted, _)) if granted == version => return true,
            Some(Step::Wanted) => {}
            // A grant is for one version and one run, so any other needs a new token.
            _ => self.set(now, key, Step::Wanted),
        }
        false
    }

    /// Gives an unused grant to a run, and returns its token.
    pub(crate) fn assign(&mut self, now: Time, key: &ChildKey, run: RunId) -> Option<u64> {
        let Step::Granted(_, token) = self.step(key)? else { return None };
        self.set(now, key, Step::Used(run, token));
        Some(token)
    }

    /// Returns the token that a run was granted.
    pub(crate) fn token_of(&self, key: &ChildKey, run: RunId) -> Option<u64> {
        match self.step(key)? {
            Step::Used(user, token) if user == run => Some(token),
            _ => None,
        }
    }

    /// Gives a lock up, if it was ever asked for.
    pub(crate) fn release(&mut self, now: Time, key: &ChildKey) {
        if self.step(key).is_some_and(|step| step != Step::Unwanted) {
            self.set(now, key, Step::Unwanted);
        }
    }

    /// Releases a lock that this node has no record of, but that the store says it holds. A restore can bring released locks back.
    pub(crate) fn release_unknown(&mut self, now: Time, key: &ChildKey) {
        if self.step(key).is_none() {
            self.set(now, key, Step::Unwanted);
        }
    }

    /// Whether every lock that was asked for has been released.
    pub(crate) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Returns the children that hold or want their lock.
    pub(crate) fn children(&self) -> Vec<ChildKey> {
        self.locks.iter().filter(|(_, lock)| lock.step != Step::Unwanted).map(|(key, _)| key.clone()).collect()
    }

    /// Voids all grants, because the lease has lapsed. Returns the runs that have one.
    pub(crate) fn void(&mut self, now: Time) -> Vec<RunId> {
        let mut runs = Vec::new();
        for key in self.children() {
            match self.step(&key) {
                Some(Step::Granted(..)) => self.set(now, &key, Step::Wanted),
                Some(Step::Used(run, _)) => runs.push(run),
                Some(Step::Wanted | Step::Unwanted) | None => {}
            }
        }
        runs
    }

    /// Sends all waiting changes with the next renewal. Another session has ended or is about to, so its locks may be free.
    pub(crate) fn hurry(&mut self, now: Time) {
        for (_, key) in self.due.split_off(&(now, ChildKey::lowest())) {
            self.schedule(&key, Some(now));
        }
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Returns the changes for the next renewal. `version_of` names the version that a child wants to run. A release waits while
    /// `must_wait` holds for its child.
    pub(crate) fn take_due(
        &mut self,
        now: Time,
        retry_max: Duration,
        version_of: impl Fn(&ChildKey) -> Option<Dot>,
        must_wait: impl Fn(&ChildKey) -> bool,
    ) -> &[Sent] {
        while self.sent.len() < CHANGES_MAX
            && let Some((_, key)) = self.due.first().filter(|(due, _)| *due <= now).cloned()
        {
            self.schedule(&key, None);
            let Lock { step, serial, .. } = self.locks[&key];
            let version = if step == Step::Wanted { version_of(&key) } else { None };
            let sent = Sent { key, serial, version };
            if step == Step::Unwanted && must_wait(&sent.key) {
                self.retry(now, retry_max, &sent);
            } else {
                self.sent.push(sent);
            }
        }

        // The releases come first, as in the renewal and its answer, so that results can be matched by position.
        let acquisitions: Vec<Sent> = self.sent.extract_if(.., |sent| sent.version.is_some()).collect();
        self.sent.extend(acquisitions);
        &self.sent
    }

    /// Returns how many releases and acquisitions are in flight.
    pub(crate) fn sent_len(&self) -> (usize, usize) {
        let releases = self.sent.partition_point(|sent| sent.version.is_none());
        (releases, self.sent.len() - releases)
    }

    /// Takes the changes of the renewal that has ended. The caller passes each to one of the following methods.
    pub(crate) fn take_sent(&mut self) -> Vec<Sent> {
        std::mem::take(&mut self.sent)
    }

    /// Returns for how long a change has been tried, unless the lock has changed since it was sent.
    pub(crate) fn waited(&self, now: Time, sent: &Sent) -> Option<Duration> {
        self.locks.get(&sent.key).filter(|lock| lock.serial == sent.serial).map(|lock| now.since(lock.since))
    }

    /// Tries a change again after as long as it has waited so far, and at most `retry_max`. That is an exponential backoff.
    pub(crate) fn retry(&mut self, now: Time, retry_max: Duration, sent: &Sent) {
        if let Some(waited) = self.waited(now, sent) {
            self.schedule(&sent.key, Some(now + waited.min(retry_max).max(RETRY_MIN)));
        }
    }

    /// Forgets a lock that the store has released, unless it has been asked for again meanwhile.
    pub(crate) fn released(&mut self, now: Time, sent: &Sent) {
        if self.waited(now, sent).is_some() {
            self.locks.remove(&sent.key);
        }
    }

    /// Records a grant. Returns whether it counts.
    pub(crate) fn granted(&mut self, now: Time, sent: &Sent, token: u64) -> bool {
        // A grant counts only if it was asked for after the node last gave the lock up, since that release frees an earlier one.
        if self.waited(now, sent).is_none() {
            return false;
        }
        let Some(version) = sent.version else { return false };
        self.set(now, &sent.key, Step::Granted(version, token));
        true
    }
}
