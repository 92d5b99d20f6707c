//! Without a store, a job runs on each side of a partition. This file combines the progress of the run that stays with that of the other.

use std::time::SystemTime;

use super::Ticks;
use super::requests::Request;
use crate::admin::OwedTick;
use crate::runtime::api::singletons::periodic::schedule::Schedule;
use crate::runtime::job_orders::OwedAccount;

/// Whether a run has done, repeated or dismissed the work of an entry of the other run. `parted` is when the later of the two started.
fn has_settled(account: &OwedAccount, entry: &OwedTick, parted: SystemTime) -> bool {
    let is_listed = account.listed.iter().any(|owed| owed.tick == entry.tick);
    if is_listed || account.unlisted.is_some_and(|unlisted| unlisted.spans(entry.tick)) {
        return false;
    }
    if entry.is_manual {
        account.began < Some(entry.given_up_at) && entry.given_up_at < parted
    } else {
        account.began < Some(entry.tick) && entry.tick <= account.done_until
    }
}

impl Ticks {
    /// Takes a tick that the duplicate has left unfinished, unless this progress has covered that tick.
    pub(in super::super) fn adopt_tick(&mut self, tick: SystemTime) -> Result<(), String> {
        let is_unknown = self.began.is_some_and(|began| tick <= began) && self.finished_tick != Some(tick);
        if is_unknown { self.add_request(Request::new(tick, false, true)) } else { Ok(()) }
    }

    pub(in super::super) fn account(&self, run_started: SystemTime) -> OwedAccount {
        OwedAccount {
            listed: self.owed.listed().to_vec(),
            unlisted: self.owed.unlisted(),
            began: self.began,
            done_until: self.done_until,
            run_started,
        }
    }

    /// Keeps the work that either run owes, unless the other run has settled that work.
    pub(in super::super) fn merge_owed(&mut self, schedule: &Schedule, run_started: SystemTime, other: &OwedAccount) {
        let own = self.account(run_started);
        let parted = run_started.max(other.run_started);
        for entry in own.listed.iter().filter(|entry| has_settled(other, entry, parted)) {
            self.owed.remove(entry.tick);
        }
        if let Some(unlisted) = other.unlisted.filter(|unlisted| Some(unlisted.last) <= self.began) {
            self.owed.adopt_unlisted(unlisted);
        }
        for entry in other.listed.iter().filter(|entry| !has_settled(&own, entry, parted)) {
            self.owe(schedule, entry.clone());
        }
        if !own.listed.is_empty() {
            self.end_failure_without_work();
        }
        self.revision += 1;
    }
}
