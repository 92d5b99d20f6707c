//! Runs that keep asking whether they still have their token, as an actor does for the replies of handlers that commit nothing.

use std::collections::BTreeMap;

use haulout::SaveError;
use haulout::proto::{ChildEvent, RunId, TokenVerdict};

use super::{StoreEvent, StoreInput};
use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::checker::store_log::TokenCheck;
use crate::children::word;
use crate::cluster::{Cluster, Scheduled};

/// A child that [saves](super::SAVES) also checks its token at intervals, if its arguments have this word.
pub const CHECKS: &str = "checks";

/// The time from the result of one check to the next check.
const INTERVAL: Range = Range::millis(0, 400);

/// The runs that check their tokens.
pub(super) struct Checkers {
    random: Random,
    /// For the index of each run in the journal, the index of its check that has no result yet.
    runs: BTreeMap<usize, Option<usize>>,
}

impl Checkers {
    pub(super) fn new(seed: u64) -> Self {
        Checkers { random: Random::stream(seed, "token checks"), runs: BTreeMap::new() }
    }
}

impl Cluster {
    /// Lets a run that has loaded begin its checks, if it makes any.
    pub(super) fn begin_checking(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let Some(entry) = self.entry_of(at, run) else { return };
        let makes_checks = word(&self.journal.runs()[entry].spec, CHECKS).is_some();
        if makes_checks && !self.stores.checkers.runs.contains_key(&entry) {
            self.stores.checkers.runs.insert(entry, None);
            self.check_later(at, boot, run);
        }
    }

    fn check_later(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let after = self.stores.checkers.random.duration(INTERVAL);
        let event = StoreEvent::Input(at, boot, StoreInput::CheckToken(run));
        self.queue.push(self.now + after, Scheduled::Store(Box::new(event)));
    }

    /// Makes the next check of a run. The checks end with the saves, because a check would stop an outdated run and so hide it.
    pub(super) fn check_token(&mut self, at: NodeIdx, run: RunId) {
        let Some(entry) = self.entry_of(at, run) else { return };
        let Some(process) = &mut self.slots[at.0].process else { return };
        if self.stores.savers.have_ended() {
            return;
        }
        let checks = &mut self.stores.log.token_checks;
        self.stores.checkers.runs.insert(entry, Some(checks.len()));
        self.trace.numbered(self.now, at, "token check", checks.len() as u64, &run);
        checks.push(TokenCheck { run: entry, asked: self.now, answer: None });
        process.node.handle_child(process.local(self.now), run, ChildEvent::CheckToken);
    }

    /// Records the result of a check. A run goes on checking unless the check has failed.
    pub(super) fn token_checked(
        &mut self,
        at: NodeIdx,
        boot: u32,
        run: RunId,
        result: Result<TokenVerdict, SaveError>,
    ) {
        let Some(entry) = self.entry_of(at, run) else { return };
        let pending = self.stores.checkers.runs.get_mut(&entry).and_then(Option::take);
        let index = pending.unwrap_or_else(|| panic!("{at} answered a check of {run:?}, which has not asked"));
        self.trace.numbered(self.now, at, "token checked", index as u64, &result);
        if result.is_ok() {
            self.check_later(at, boot, run);
        }
        self.stores.log.token_checks[index].answer = Some((self.now, result.ok()));
    }
}
