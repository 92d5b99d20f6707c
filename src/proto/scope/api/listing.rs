//! What users are shown of the children: listings, locations, and why a child is not running.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::proto::crdt::{ChildKey, Claim, ClaimState, ClaimWait, Desired, Record};
use crate::proto::scope::placement::Owners;
use crate::proto::scope::roster::Member;
use crate::proto::scope::table::{Entry, Run, StartWait};
use crate::proto::{Dot, Epoch, InstanceId, Page, Time};
use crate::spec::{ChildId, ChildSpec, Spec};
use crate::status::{ChildInfo, ChildState, Location, NotRunning, Unplaced, Which};

/// Read-only queries about children.
#[derive(Clone, Copy)]
pub(crate) struct Listing<'a>(pub(in crate::proto::scope) Owners<'a>);

type MemberClaim<'a> = (InstanceId, &'a Claim);

fn state_of(claim: &Claim) -> ChildState {
    match claim.state {
        ClaimState::Starting => ChildState::Starting,
        ClaimState::Running => ChildState::Running,
        ClaimState::Stopping => ChildState::Stopping,
        ClaimState::Backoff => ChildState::Backoff,
        ClaimState::Declined => ChildState::Pending,
    }
}

/// Returns the claim that describes a child best: a running one if there is any, and then the latest run.
pub(super) fn best<'a>(claims: impl Iterator<Item = MemberClaim<'a>>) -> Option<MemberClaim<'a>> {
    claims
        .filter(|(_, claim)| claim.is_live())
        .max_by_key(|(instance, claim)| (claim.state == ClaimState::Running, claim.epoch, *instance))
}

fn prefetch(bytes: &[u8]) {
    std::hint::black_box(bytes.first().copied());
}

impl<'a> Listing<'a> {
    /// Returns the children among up to `max` entries of the table before position `end`.
    pub(crate) fn page(self, now: Time, which: Which, end: Option<usize>, max: usize) -> Page {
        let Page { children: found, next } = self.0.table.page(end, max, |key, entry| {
            if which != Which::Global && !entry.runs_here() {
                return None;
            }
            // Plain reads overlap, but cloning an `Arc` waits for all earlier reads. Reading first saves a third of the time.
            prefetch(key.id().as_bytes());
            prefetch(entry.record().map_or(&[], |record| record.value.spec.kind.as_str().as_bytes()));
            let claims = entry.claims().filter(|(member, _)| which == Which::Global || *member == self.0.table.me());
            Some((key, entry, best(claims)))
        });
        let children = found.into_iter().filter_map(|(key, entry, claim)| self.info(now, key, entry, claim)).collect();
        Page { children, next }
    }

    /// Like [`page`](Self::page), but returns the specs. Terminated children that are still stopping are left out.
    pub(crate) fn specs(self, which: Which, end: Option<usize>, max: usize) -> Page<ChildSpec> {
        self.0.table.page(end, max, |key, entry| {
            let record = entry.live()?;
            if which != Which::Global && !entry.runs_here() {
                return None;
            }
            Some(ChildSpec::of_desired(key.id().clone(), &record.value.spec))
        })
    }

    /// Like [`specs`](Self::specs), for the children of the set whose revision is stored under `mark`.
    pub(crate) fn set_specs(self, mark: &ChildId, end: Option<usize>, max: usize) -> Page<(ChildId, Arc<Spec>)> {
        self.0.table.page(end, max, |key, entry| {
            if !key.id().as_bytes().starts_with(mark.as_bytes()) {
                return None;
            }
            Some((key.id().clone(), entry.live()?.value.spec.clone()))
        })
    }

    pub(super) fn info(
        self,
        now: Time,
        key: &ChildKey,
        entry: &Entry,
        claim: Option<MemberClaim<'_>>,
    ) -> Option<ChildInfo> {
        let record = entry.live();
        let child = entry.child()?;
        let spec = record.map(|record| &record.value.spec).or_else(|| entry.run().map(Run::spec))?;
        let held = if claim.is_none() { self.held_suspect(key) } else { None };
        let suspension = if claim.is_none() { spec.suspension() } else { None };
        let lock_holder = suspension.and_then(|_| self.0.table.lost_lock_holder(key));
        let state = match (claim, child.owner().or_else(|| self.0.current(key))) {
            (Some((_, claim)), _) => state_of(claim),
            (None, _) if lock_holder.is_some() => ChildState::Stopping,
            (None, _) if suspension.is_some() => ChildState::Suspended(suspension?.by.into()),
            (None, _) if held.is_some() => ChildState::Backoff,
            (None, _) if self.0.is_dormant(key) => ChildState::Dormant,
            (None, Some(_)) if record.is_some() => {
                self.0.awaited(now, key).map_or(ChildState::Pending, |(node, _)| ChildState::WaitingForNode(node))
            }
            (None, _) => ChildState::Unplaced(self.0.unplaced_reason(key, record?)),
        };

        let (node, claim) = claim.unzip();
        let (owner, why_held) = held.unzip();
        let node = node.or(owner);
        let suspended_ms = suspension.map(|suspension| suspension.since.saturating_mul(1_000));
        let since_ms = claim.map(|claim| claim.since_ms).or(suspended_ms);
        let last_error = claim.and_then(Claim::shown_text);
        Some(ChildInfo {
            id: key.id().clone(),
            kind: spec.kind.clone(),
            node: node.and_then(|node| self.0.roster.name_of(node)).or_else(|| lock_holder.cloned()),
            state,
            epoch: claim.map_or(Epoch::default(), |claim| claim.epoch),
            since: since_ms.and_then(|ms| SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms))),
            restarts: claim.map_or(0, |claim| claim.restarts),
            last_error: last_error.or(why_held),
            stays: spec.stays(),
        })
    }

    /// Returns the owner of a suspect that has to wait, and why it has to. It is shown as backing off, which every version can decode.
    fn held_suspect(self, key: &ChildKey) -> Option<(InstanceId, Arc<str>)> {
        let trial = self.0.placement.trial(key).filter(|trial| trial.hold.is_some())?;
        Some((trial.owner, trial.reason()?.into()))
    }

    /// Returns where a child runs.
    pub(crate) fn locate(self, key: &ChildKey) -> Option<Location> {
        self.location(best(self.0.table.claims(key))?)
    }

    /// Returns where this version of a child runs. A run of an earlier version is about to stop, or to be claimed for the new one.
    pub(super) fn locate_version(self, key: &ChildKey, version: Dot) -> Option<Location> {
        self.0.table.claims(key).filter(|(_, claim)| claim.version == version).find_map(|claim| self.location(claim))
    }

    fn location(self, (instance, claim): MemberClaim<'_>) -> Option<Location> {
        let member = self.0.roster.get(instance)?;
        if claim.state != ClaimState::Running {
            return None;
        }
        Some(Location { node: member.record.name.clone(), addr: member.addr, epoch: claim.epoch })
    }

    /// Like [`why_not_running`](Self::why_not_running), with more exact reasons for waits that concern room or the store.
    pub(crate) fn explain(self, now: Time, key: &ChildKey) -> Option<NotRunning> {
        let reason = self.why_not_running(now, key)?;
        let spec = &self.0.table.live(key)?.value.spec;
        let lacks_only_lease = |member: &Member| {
            member.is_candidate() && member.knows_kind(spec) && member.is_selected(spec) && !member.has_lease_for(spec)
        };

        Some(match &reason {
            NotRunning::Starting { node, last_error: Some(_) } => match self.wait_of(key) {
                Some(ClaimWait::Room) => NotRunning::WaitingForRoom { node: node.clone() },
                Some(ClaimWait::Lock(holder)) if spec.is_exclusive() => {
                    NotRunning::WaitingForLock { node: node.clone(), holder: holder.clone() }
                }
                _ => reason,
            },
            NotRunning::Stopping { node } if self.is_waiting_for_save(key) => {
                NotRunning::StoreBlocks(format!("its last run on {node} is {}", ClaimWait::Save).into())
            }
            NotRunning::Starting { node, last_error: None } if self.store_fails_for(key).is_some() => {
                NotRunning::StoreBlocks(format!("it is starting on {node}, whose loads fail").into())
            }
            NotRunning::Unplaced(Unplaced::NotReady)
                if self.0.roster.iter().any(|(_, member)| lacks_only_lease(member)) =>
            {
                NotRunning::NoLease
            }
            _ => reason,
        })
    }

    fn wait_of(self, key: &ChildKey) -> Option<&'a ClaimWait> {
        let (_, claim) = best(self.0.table.claims(key))?;
        claim.wait()
    }

    fn is_waiting_for_save(self, key: &ChildKey) -> bool {
        let says_so = |claim: &Claim| claim.state == ClaimState::Stopping && claim.wait() == Some(&ClaimWait::Save);
        self.0.table.claims(key).any(|(_, claim)| says_so(claim))
    }

    /// Returns the node of a child, if the child uses the store and that node says that its loads and saves fail.
    pub(crate) fn store_fails_for(self, key: &ChildKey) -> Option<Arc<str>> {
        let (instance, _) = best(self.0.table.claims(key))?;
        self.store_fails_on(instance, &self.0.table.live(key)?.value.spec)
    }

    pub(super) fn store_fails_on(self, member: InstanceId, spec: &Spec) -> Option<Arc<str>> {
        let member = self.0.roster.get(member).filter(|member| member.is_store_failing())?;
        self.0.roster.kinds().uses_store(&spec.kind).then(|| member.record.name.clone())
    }

    /// Returns why a child is not running; `None` if its current version is running, or it is not known here.
    pub(crate) fn why_not_running(self, now: Time, key: &ChildKey) -> Option<NotRunning> {
        let Owners { table, roster, .. } = self.0;
        let record = table.live(key)?;
        // A suspended child is reported as such even while its run is stopping.
        let claim = best(table.claims(key)).filter(|_| !record.value.spec.is_suspended());
        let Some((instance, claim)) = claim else {
            let wait = StartWait::BEFORE_TAKING.iter().find_map(|wait| self.report(now, key, record, *wait));
            return wait.or_else(|| Some(NotRunning::Pending { node: roster.display_name(table.owner(key)?) }));
        };

        let node = roster.display_name(instance);
        let last_error = claim.shown_text();
        match claim.state {
            _ if claim.version != record.dot => Some(NotRunning::Stopping { node }),
            ClaimState::Running => None,
            ClaimState::Starting => Some(NotRunning::Starting { node, last_error }),
            ClaimState::Backoff => Some(NotRunning::Backoff { node, restarts: claim.restarts, last_error }),
            ClaimState::Stopping => Some(NotRunning::Stopping { node }),
            ClaimState::Declined => Some(NotRunning::Pending { node }),
        }
    }

    /// Returns the public form of a wait, if the wait holds a child. Every node can tell these waits from the replicated state.
    fn report(self, now: Time, key: &ChildKey, record: &Record<Desired>, wait: StartWait) -> Option<NotRunning> {
        match wait {
            StartWait::Suspension => Some(NotRunning::Suspended { by: record.value.spec.suspension()?.by.into() }),
            StartWait::Trial => {
                let (owner, reason) = self.held_suspect(key)?;
                let node = self.0.roster.display_name(owner);
                Some(NotRunning::Backoff { node, restarts: 0, last_error: Some(reason) })
            }
            StartWait::Node => {
                let (node, until) = self.0.awaited(now, key)?;
                Some(NotRunning::WaitingForNode { node, left: until.since(now) })
            }
            StartWait::Owner if self.0.table.owner(key).is_none() => {
                Some(NotRunning::Unplaced(self.0.unplaced_reason(key, record)))
            }
            // Any other wait is reported as `Pending`, to which `explain` adds the clause of the wait.
            _ => None,
        }
    }
}
