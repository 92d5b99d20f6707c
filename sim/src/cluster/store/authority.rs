//! Follows which exclusive runs are authorised, as the runtime decides it: those that were not revoked, while their node's clock has not
//! reached the end of its lease. That also holds while the process is paused.

use std::collections::BTreeMap;

use haulout::proto::{InstanceId, RunId, ScopeId, Time};
use haulout::{Shutdown, StopReason};

use crate::NodeIdx;
use crate::checker::store_log::Authority;
use crate::cluster::Cluster;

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

impl Cluster {
    /// Authorises the run that has just begun, if it has a token.
    pub(in crate::cluster) fn authorise(&mut self, token: Option<u64>) {
        let (Some(token), Some(last)) = (token, self.journal.runs().last()) else { return };
        let run = self.journal.runs().len() - 1;
        let authorities = &mut self.stores.log.authorities;
        let lease = self.stores.leases.0.entry((last.instance, last.scope)).or_default();
        lease.runs.insert(run, authorities.len());
        authorities.push(Authority { run, token, from: self.now, to: lease.until.max(self.now) });
    }

    pub(super) fn set_lease(&mut self, at: NodeIdx, scope: ScopeId, until: Time) {
        let Some(process) = &self.slots[at.0].process else { return };
        let now = self.now;
        let authorities = &mut self.stores.log.authorities;
        let lease = self.stores.leases.0.entry((process.instance, scope)).or_default();
        lease.until = process.clock.when(until).max(now);
        lease.runs.retain(|run, _| self.journal.runs()[*run].is_alive());
        for period in lease.runs.values_mut() {
            if authorities[*period].to >= now {
                authorities[*period].to = lease.until;
            } else if lease.until > now {
                authorities.push(Authority { from: now, to: lease.until, ..authorities[*period] });
                *period = authorities.len() - 1;
            }
        }
    }

    pub(super) fn revoke(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let Some(entry) = self.entry_of(at, run) else { return };
        let revoked = &self.journal.runs()[entry];
        let lease = self.stores.leases.0.get_mut(&(revoked.instance, revoked.scope));
        if let Some(period) = lease.and_then(|lease| lease.runs.remove(&entry)) {
            let to = &mut self.stores.log.authorities[period].to;
            *to = self.now.min(*to);
        }
        self.stop_run(at, boot, run, Shutdown::Brutal, &StopReason::LeaseEnding);
    }

    /// Whether the code of the run at this index of the journal may execute.
    pub(in crate::cluster) fn is_authorised(&self, entry: usize) -> bool {
        let run = &self.journal.runs()[entry];
        let lease = self.stores.leases.0.get(&(run.instance, run.scope));
        !run.spec.is_exclusive() || lease.is_some_and(|lease| lease.runs.contains_key(&entry) && self.now < lease.until)
    }

    /// Returns the index in the journal of a run that has not ended.
    pub(in crate::cluster) fn entry_of(&self, at: NodeIdx, run: RunId) -> Option<usize> {
        self.slots[at.0].process.as_ref()?.entry_of(run)
    }
}
