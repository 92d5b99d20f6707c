//! The evidence that this node has about one kind: what the failures of each child count against, and when that expires.
//!
//! | a child has failed here, and | its failures count against | until |
//! |---|---|---|
//! | the kind works nowhere else | neither, and nothing is recorded | |
//! | it is being tried on a second node | neither so far ([`Attribution::Open`]) | it has worked or failed there |
//! | it has failed there too | the child ([`Attribution::Child`]) | it works, that node is found at fault, or an hour has passed |
//! | it works there | this node ([`Attribution::Node`]) | a test succeeds |
//!
//! If no child of the kind works here either, the node is blamed for the whole kind ([`Blame`]).

use std::sync::Arc;
use std::time::Duration;

use super::witnesses::{Witness, Witnesses};
use crate::base::backoff::Backoff;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::crdt::{ChildKey, HostBlame};
use crate::proto::{Dot, InstanceId, Time};
use crate::spec::{Restart, Spec};

/// How long a run must stay up to show that its kind works on its node. That `init` has returned shows little, because many children
/// connect only in `run`. If a dependency fails for all nodes, the runs on all of them end within this time.
pub(super) const WORKS_AFTER: Duration = Duration::from_secs(30);
/// How many consecutive runs must fail. One may have hit a broken connection, and two a database failover.
pub(super) const FAILURES_MAX: u32 = 3;
/// For how long a child that has failed on two nodes is left where it is. Its own fault may have ended, while one of this host lasts.
/// That is rare, and each move begins its backoffs and the alerts about it again.
const FAULTY_FOR: Duration = Duration::from_hours(1);
/// How many children have a verdict. Further ones are passed on without one, and come back after a test.
const CASES_MAX: usize = 65_536;
/// The pause after each test that has failed.
const TEST_PAUSE: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_mins(5) };
/// The longest pause before a test with a child that has to start anyway, which interrupts nothing.
const FREE_TEST_PAUSE_MAX: Duration = Duration::from_mins(1);

pub(super) fn never_moves_back(spec: &Spec) -> bool {
    spec.stays() || spec.restart == Restart::Temporary
}

/// What this node has seen of one kind: the children that have failed here, whom that counts against, and its tests.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// Whether `init` has returned for a child here, and this node has not been blamed since. Until then it takes over only a few.
    pub(super) has_started: bool,
    /// The running children that were taken over first.
    pub(super) tried: Vec<ChildKey>,
    /// Whether further takeovers were deferred because the children in `tried` are enough.
    pub(super) has_deferred: bool,
    /// The children that have failed here and have been on another node too.
    pub(super) cases: OrdMap<ChildKey, Case>,
    /// The children that are declined until the kind works here. Others are declined for as long as their version lasts.
    pub(super) declined: OrdSet<ChildKey>,
    pub(super) witnesses: Witnesses,
    /// When a run of the kind was last found to work here.
    pub(super) worked_at: Option<Time>,
    pub(super) blame: Option<Blame>,
    /// Whether its runs stay up when their work fails, and report that instead (`stalls`).
    pub(super) reports_progress: bool,
    /// Whether the work of a failed attempt is lost, so that no test may risk one.
    pub(super) lacks_retries: bool,
    pub(super) tests: Tests,
}

/// What is known about the failures of one version of a child.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) version: Dot,
    pub(super) verdict: Attribution,
}

/// What the failures of a child count against.
#[derive(Debug)]
pub(super) enum Attribution {
    /// It was passed on, and has this run on the second node, if any.
    Open(Option<Witness>),
    /// It has also failed on this other member, which was noted at this time.
    Child { other: InstanceId, since: Time },
    /// It works on another member.
    Node,
}

/// This node can't run a kind that other members can.
#[derive(Clone, Debug)]
pub(super) struct Blame {
    pub(super) error: Arc<str>,
    pub(super) cause: Cause,
}

/// Why this node is blamed, which decides how it finds out that this is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Its runs fail. It tests itself with one child at a time.
    Runs { is_confirmed: bool },
    /// Loads and saves fail. The store is probed.
    Store,
}

/// The tests of whether this node has recovered.
#[derive(Debug, Default)]
pub(super) struct Tests {
    /// The child that is being tried.
    pub(super) subject: Option<ChildKey>,
    /// When the last test began or ended, or the first child was passed on.
    pub(super) last: Time,
    /// How many tests have been in vain.
    pub(super) failed: u32,
    /// Whether no child could be taken for the last test.
    pub(super) lacks_subject: bool,
    /// The error with which this node had declined the subject, if that decline has halted a rollout.
    pub(super) retried_error: Option<Arc<str>>,
}

impl Tests {
    /// Whether a child that has to start anyway is taken as a test.
    pub(super) fn is_free_test_due(&self, now: Time) -> bool {
        let has_paused = now.since(self.last) >= TEST_PAUSE.nth(self.failed).min(FREE_TEST_PAUSE_MAX);
        self.subject.is_none() && (has_paused || self.lacks_subject)
    }

    /// Whether a running child is stopped for a test, because none has had to start.
    pub(super) fn is_move_due(&self, now: Time) -> bool {
        self.subject.is_none() && now.since(self.last) >= TEST_PAUSE.nth(self.failed).max(WORKS_AFTER)
    }

    /// Whether the pause has grown to its limit.
    pub(super) fn is_pause_longest(&self) -> bool {
        TEST_PAUSE.nth(self.failed) == TEST_PAUSE.max
    }

    pub(super) fn begin(&mut self, now: Time, key: &ChildKey) {
        self.subject = Some(key.clone());
        self.last = now;
        self.lacks_subject = false;
        self.retried_error = None;
    }

    /// Ends a test that has not shown that the node works.
    pub(super) fn end_in_vain(&mut self, now: Time) {
        self.subject = None;
        self.last = now;
        self.failed = self.failed.saturating_add(1);
    }
}

impl Record {
    pub(super) fn host_blame(&self) -> HostBlame {
        match self.blame.as_ref().map(|blame| blame.cause) {
            Some(Cause::Runs { is_confirmed: true }) => HostBlame::Confirmed,
            Some(Cause::Runs { is_confirmed: false }) => HostBlame::Suspected,
            Some(Cause::Store) | None => HostBlame::None,
        }
    }

    /// Returns the verdict on this version of a child.
    pub(super) fn verdict(&self, now: Time, key: &ChildKey, version: Dot) -> Option<&Attribution> {
        let case = self.cases.get(key).filter(|case| case.version == version && !case.has_expired(now))?;
        Some(&case.verdict)
    }

    pub(super) fn set_verdict(&mut self, key: &ChildKey, version: Dot, verdict: Attribution) {
        if self.cases.len() < CASES_MAX || self.cases.contains_key(key) {
            self.cases.insert(key.clone(), Case { version, verdict });
        }
    }

    /// Returns the children whose failures count against this node, or may still.
    pub(super) fn passed_on(&self) -> impl Iterator<Item = (&ChildKey, &Case)> {
        self.cases.iter().filter(|(_, case)| !matches!(case.verdict, Attribution::Child { .. }))
    }

    /// Whether this node leaves children to others because runs have failed here, so that it has to find out when that is over.
    pub(super) fn needs_tests(&self) -> bool {
        match &self.blame {
            Some(blame) => blame.cause != Cause::Store,
            None => self.tests.subject.is_some() || !self.declined.is_empty() || self.passed_on().next().is_some(),
        }
    }

    /// Whether a running child may be stopped for a test.
    pub(super) fn may_test(&self, spec: &Spec) -> bool {
        // Stopping a lister interrupts nothing. A periodic job would pass its test merely by waiting for its next tick.
        let is_lister = spec.kind.lister_name().is_some();
        let is_suited = is_lister || !spec.is_exclusive() && !self.reports_progress;
        is_suited && !never_moves_back(spec)
    }

    /// Whether this node may leave children of the kind on other members without declining them.
    pub(super) fn may_defer(&self) -> bool {
        !self.has_started || self.passed_on().next().is_some()
    }

    /// Forgets all that counts against this node, and returns the children that it has declined.
    pub(super) fn reset(&mut self, has_started: bool) -> OrdSet<ChildKey> {
        let Record { reports_progress, lacks_retries, .. } = *self;
        let before =
            std::mem::replace(self, Record { has_started, reports_progress, lacks_retries, ..Record::default() });
        self.cases = before.cases;
        self.cases.retain(|_, case| matches!(case.verdict, Attribution::Child { .. }));
        before.declined
    }
}

impl Case {
    pub(super) fn has_expired(&self, now: Time) -> bool {
        matches!(self.verdict, Attribution::Child { since, .. } if now.since(since) >= FAULTY_FOR)
    }
}
