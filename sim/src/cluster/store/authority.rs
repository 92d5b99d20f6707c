//! Follows which exclusive runs are authorised, as the runtime decides it: those that were not revoked, while their node's clock has not
//! reached the end of its lease. That also holds while the process is paused.

use std::collections::BTreeMap;

use haulout::proto::{InstanceId, ScopeId, Time};

use crate::checker::journal::Journal;
use crate::checker::store_log::Authority;

/// The lease of each instance in each scope.
#[derive(Default)]
pub(super) struct Leases(BTreeMap<(InstanceId, ScopeId), Lease>);

#[derive(Default)]
struct Lease {
    /// In simulation time.
    until: Time,
    /// The runs that were not revoked, by their index in the journal, each with the index of its last period of authority.
    runs: BTreeMap<usize, usize>,
}

impl Leases {
    /// Authorises the run that has just begun, which is the last one in the journal.
    pub(super) fn authorise(&mut self, now: Time, token: u64, journal: &Journal, authorities: &mut Vec<Authority>) {
        let Some(last) = journal.runs().last() else { return };
        let run = journal.runs().len() - 1;
        let lease = self.0.entry((last.instance, last.scope)).or_default();
        lease.runs.insert(run, authorities.len());
        authorities.push(Authority { run, token, from: now, to: lease.until.max(now) });
    }

    /// Moves the end of a lease, and of the authority of its runs. A run whose authority has lapsed gets a new period.
    pub(super) fn set_end(
        &mut self,
        now: Time,
        instance: InstanceId,
        scope: ScopeId,
        until: Time,
        journal: &Journal,
        authorities: &mut Vec<Authority>,
    ) {
        let lease = self.0.entry((instance, scope)).or_default();
        lease.until = until.max(now);
        lease.runs.retain(|run, _| journal.runs()[*run].is_alive());
        for period in lease.runs.values_mut() {
            if authorities[*period].to >= now {
                authorities[*period].to = lease.until;
            } else if lease.until > now {
                authorities.push(Authority { from: now, to: lease.until, ..authorities[*period] });
                *period = authorities.len() - 1;
            }
        }
    }

    /// Ends the authority of the run at this index of the journal for good.
    pub(super) fn revoke(&mut self, now: Time, entry: usize, journal: &Journal, authorities: &mut [Authority]) {
        let revoked = &journal.runs()[entry];
        let lease = self.0.get_mut(&(revoked.instance, revoked.scope));
        if let Some(period) = lease.and_then(|lease| lease.runs.remove(&entry)) {
            let to = &mut authorities[period].to;
            *to = now.min(*to);
        }
    }

    /// Whether the code of the run at this index of the journal may execute.
    pub(super) fn is_authorised(&self, now: Time, entry: usize, journal: &Journal) -> bool {
        let run = &journal.runs()[entry];
        let lease = self.0.get(&(run.instance, run.scope));
        !run.spec.is_exclusive() || lease.is_some_and(|lease| lease.runs.contains_key(&entry) && now < lease.until)
    }
}
