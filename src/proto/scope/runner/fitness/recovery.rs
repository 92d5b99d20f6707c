//! Ends blame: follows the children that this node has passed on, and tests whether the node has recovered.
//!
//! A child that fails on the second node too comes back during its backoff, so that its group stays even. If it works there, nothing
//! would ever tell this node that its own fault is over. So it tests itself with one child, at growing pauses. It prefers a child that has
//! to start anyway (`takeovers`), and otherwise takes a running one. When that has worked for 30 s, it takes its whole share back.

use std::sync::Arc;
use std::time::Duration;

use super::failures::share_new_version;
use super::record::{Attribution, Blame, Cause, FAILURES_MAX, Record, WORKS_AFTER, never_moves_back};
use super::witnesses::Witness;
use super::{Blamed, Fitness};
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Claim, ClaimState, HostBlame};
use crate::proto::scope::roster::Roster;
use crate::proto::scope::runner::start_reason::start_error;
use crate::proto::scope::table::{Phase, Table};
use crate::proto::{Dot, Rule, Time, Wakeup};
use crate::spec::Kind;

/// How often the evidence is reviewed while this node leaves children to others.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// After this time, a test whose child has not begun to move is given up. The child may have been terminated, or belong elsewhere by now.
const BEGINS_WITHIN: Duration = Duration::from_secs(5);

/// Whether a claim shows that the child has failed as often on that member as it had to here. One that fails slowly never backs off.
fn keeps_failing(claim: &Claim) -> bool {
    let failures = claim.restarts.saturating_add(u32::from(claim.state == ClaimState::Backoff));
    claim.remark().is_some() && failures >= FAILURES_MAX && !claim.is_stalled()
}

/// Returns the verdict on a child that was passed on, given the run that was seen last.
fn follow(now: Time, table: &Table, roster: &Roster, key: &ChildKey, seen: Option<Witness>) -> Attribution {
    if let Some(witness) = seen.filter(|witness| witness.is_up(table, key)) {
        return if now.since(witness.since) >= WORKS_AFTER { Attribution::Node } else { Attribution::Open(seen) };
    }
    let is_independent = |other| {
        table.live(key).is_none_or(|record| !share_new_version(roster, [table.me(), other], &record.value.spec))
    };
    match table.foreign_claims(key).find(|(other, claim)| keeps_failing(claim) && is_independent(*other)) {
        Some((other, _)) => Attribution::Child { other, since: now },
        None => Attribution::Open(Witness::find(now, table, key)),
    }
}

fn needs_review(record: &Record) -> bool {
    record.blame.is_some() || record.needs_tests()
}

impl Fitness<'_> {
    /// Handles the timer that runs while this node leaves children to others. Returns the kinds to review.
    pub(in super::super) fn begin_review(&mut self) -> Vec<Kind> {
        self.state.has_timer = false;
        self.state.kinds_where(needs_review)
    }

    /// Whether the failing children of a kind should go to other members.
    pub(in super::super) fn is_blamed(&self, cx: &Context, kind: &Kind) -> bool {
        self.state.cause(kind).is_some() && cx.obeys(Rule::FailingIsDeclined)
    }

    /// Whether this node has to find out when it can run a kind again.
    pub(in super::super) fn needs_tests(&self, kind: &Kind) -> bool {
        self.state.kinds.get(kind).is_some_and(Record::needs_tests)
    }

    /// Follows the children of a kind that were passed on, and blames this node if one of them has worked on another member.
    pub(in super::super) fn review_blame(&mut self, cx: &mut Context, kind: &Kind) -> Option<Blamed> {
        let error = self.review_cases(cx, kind)?;
        if self.state.cause(kind).is_some() {
            self.state.set_blame(kind, Some(Blame { error, cause: Cause::Runs { is_confirmed: true } }));
            return None;
        }
        if self.works_here(cx.now(), kind) {
            return None;
        }
        Some(self.blame_for_runs(cx, kind, error, true))
    }

    pub(in super::super) fn set_review_timer(&mut self, cx: &mut Context) {
        let fitness = &mut *self.state;
        if !fitness.has_timer && fitness.kinds.values().any(needs_review) {
            fitness.has_timer = true;
            cx.set_scope_timer(self.table.scope(), REVIEW_INTERVAL, Wakeup::Backoff, ScopeTimer::Fitness);
        }
    }

    /// Forgets the verdicts that have expired, and those on versions that no longer exist.
    pub(crate) fn expire_verdicts(&mut self, now: Time) {
        for record in self.state.kinds.values_mut() {
            record.cases.retain(|key, case| !case.has_expired(now) && self.table.holds(key, case.version));
        }
    }

    /// Decides the open cases of a kind. Returns the error of a child that has now worked on another member, if there is one.
    fn review_cases(&mut self, cx: &mut Context, kind: &Kind) -> Option<Arc<str>> {
        let now = cx.now();
        let me = self.table.me();
        let record = self.state.of(kind);
        let mut faulty = Vec::new();
        let mut error = None;
        let may_blame = !record.reports_progress;
        // A child that this node has taken back is judged by its run here, so its case is dropped unless the fault is the child's.
        record.cases.retain(|key, case| {
            let is_back = self.table.run(key).is_some() && !matches!(case.verdict, Attribution::Child { .. });
            self.table.holds(key, case.version) && !is_back
        });
        for (key, case) in record.cases.iter_mut() {
            let Attribution::Open(seen) = case.verdict else { continue };
            case.verdict = follow(now, self.table, self.roster, key, seen);
            match case.verdict {
                Attribution::Child { .. } => faulty.push(key.clone()),
                Attribution::Node if may_blame => {
                    let decline = self.table.declines(key, case.version).find(|(member, _)| *member == me);
                    let text = decline.and_then(|(_, claim)| claim.shown_text());
                    error = Some(start_error(text.as_ref()));
                }
                Attribution::Node | Attribution::Open(_) => {}
            }
        }

        // A node that is at fault takes no child back, because two hosts may have the same fault.
        if faulty.is_empty() || record.host_blame() == HostBlame::Confirmed || cx.lacks(Rule::FaultyChildrenReturn) {
            return error;
        }
        if record.blame.is_some() && record.passed_on().next().is_none() {
            // All that spoke against this node has turned out to be the fault of the children.
            self.restore(cx, kind, false);
            return None;
        }
        for key in &faulty {
            // An on-demand child that keeps failing is about to be removed, and would begin its backoffs again here.
            if self.table.live(key).is_some_and(|record| !record.value.spec.is_on_demand()) {
                self.withdraw_decline(cx, key);
            }
        }
        error
    }

    /// Ends the test that is under way if it has shown anything, or begins the next.
    pub(in super::super) fn review_test(&mut self, cx: &mut Context, kind: &Kind) {
        let now = cx.now();
        let tests = &mut self.state.of(kind).tests;
        let Some(key) = tests.subject.clone() else {
            if tests.is_move_due(now) && cx.obeys(Rule::HostsTestThemselves) {
                self.move_for_test(cx, kind);
            }
            return;
        };

        let run = self.table.run(&key).filter(|run| run.stall().is_none());
        if run.is_some_and(|run| run.phase() == Phase::Running && now.since(run.started()) >= WORKS_AFTER) {
            if self.state.cause(kind).is_some() {
                line!(
                    SCOPE,
                    [kind],
                    info!(%kind, "children of this kind can start here again, so this node takes its share")
                );
            }
            self.restore(cx, kind, true);
        } else if self.table.is_idle(&key) && !self.table.is_owner(&key) && self.table.is_claimed_elsewhere(&key) {
            // The child was declined while this node owned it. That does not count as a test, so the next test follows without a pause.
            tests.subject = None;
            tests.last = Time::ZERO;
        } else if self.table.is_idle(&key)
            && now.since(tests.last) >= BEGINS_WITHIN
            && !self.preparations.contains(&key)
        {
            tests.end_in_vain(now);
        }
    }

    /// Takes a child back that works on another member.
    fn move_for_test(&mut self, cx: &mut Context, kind: &Kind) {
        let now = cx.now();
        // The retry comes first. A decline that was merely withdrawn for a stalled child would never return if that child then worked on
        // the older version, and the update would go on.
        let halts_rollout = self.halts_rollout(kind) && cx.obeys(Rule::DeclinesOutlastRollouts);
        if halts_rollout && self.retry_for_rollout(cx, kind) {
            return;
        }
        if self.review_stalled(cx, kind, halts_rollout) {
            return;
        }
        if halts_rollout {
            let tests = &mut self.state.of(kind).tests;
            tests.end_in_vain(now);
            tests.lacks_subject = true;
            return;
        }
        self.withdraw_untestable(cx, kind);
        let mut away = self.deferred(|other| other == kind);
        let record = self.state.of(kind);
        away.extend(record.declined.iter().cloned());
        away.retain(|key| {
            self.table.is_claimed_elsewhere(key)
                && self.table.live(key).is_some_and(|record| !never_moves_back(&record.value.spec))
        });

        let mut suited = Vec::new();
        let mut once_faulty = Vec::new();
        for key in &away {
            let Some(desired) = self.table.live(key) else { continue };
            if !record.may_test(&desired.value.spec) || Witness::find(now, self.table, key).is_none() {
                continue;
            }
            match record.verdict(now, key, desired.dot) {
                None | Some(Attribution::Node) => suited.push(key),
                Some(Attribution::Child { since, .. }) if now.since(*since) >= WORKS_AFTER => once_faulty.push(key),
                // A child that is new on its node, or has just failed there, would say nothing about this one.
                Some(Attribution::Child { .. } | Attribution::Open(_)) => {}
            }
        }
        // A child that has failed on two nodes makes a poor test, but without any test a repaired host would stay blamed.
        if suited.is_empty() && record.blame.is_some() && cx.obeys(Rule::OnceFaultyChildrenAreTests) {
            suited = once_faulty;
        }
        // Each test takes another child, in case one of them fails here for a reason of its own.
        let Some(key) = suited.get(record.tests.failed as usize % suited.len().max(1)) else {
            let has_waited = record.tests.is_pause_longest();
            let is_undecided = record.cases.values().any(|case| matches!(case.verdict, Attribution::Open(_)));
            record.tests.end_in_vain(now);
            record.tests.lacks_subject = !is_undecided;
            // No child would move if the blame ended, so the next one that has to start may as well be tried like any other. But an open
            // case is about to show whether this node is at fault.
            if away.is_empty() && (has_waited || record.blame.is_none() && !is_undecided) {
                let has_started = record.has_started;
                self.restore(cx, kind, has_started);
            } else if has_waited && !is_undecided {
                self.end_untestable_blame(kind, &away);
            }
            return;
        };

        record.tests.begin(now, key);
        record.cases.remove(*key);
        self.withdraw_decline(cx, key);
        self.table.mark(key);
    }

    /// Ends the blame for a kind of which no child can be taken for a test. Those children stay away until one has to start anyway.
    fn end_untestable_blame(&mut self, kind: &Kind, away: &[ChildKey]) {
        for key in away {
            if let Some(desired) = self.table.live(key) {
                self.state.of(kind).set_verdict(key, desired.dot, Attribution::Node);
            }
        }
        self.state.set_blame(kind, None);
    }

    /// Withdraws the declines of the running children that no test may stop. Their verdicts keep them where they are, but this node now
    /// learns when one has to start anyway.
    fn withdraw_untestable(&mut self, cx: &mut Context, kind: &Kind) {
        let record = self.state.of(kind);
        let mut untestable: Vec<(ChildKey, Dot)> = Vec::new();
        for key in &record.declined {
            let Some(desired) = self.table.live(key) else { continue };
            let is_open = matches!(record.verdict(cx.now(), key, desired.dot), Some(Attribution::Open(_)));
            if !record.may_test(&desired.value.spec) && !is_open && self.table.up_elsewhere(key).is_some() {
                untestable.push((key.clone(), desired.dot));
            }
        }
        for (key, version) in untestable {
            self.state.of(kind).set_verdict(&key, version, Attribution::Node);
            self.withdraw_decline(cx, &key);
        }
    }
}
