//! What users are shown of the children of a scope.

use std::time::{Duration, SystemTime};

use super::Scope;
use super::children::{Entry, Local};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::{Dot, Epoch, InstanceId, Page, Reply, Time};
use crate::spec::ChildSpec;
use crate::status::{ChildInfo, ChildState, Location, Which};

fn state_of(claim: &Claim) -> ChildState {
    match claim.state {
        ClaimState::Starting => ChildState::Starting,
        ClaimState::Running => ChildState::Running,
        ClaimState::Stopping => ChildState::Stopping,
        ClaimState::Backoff => ChildState::Backoff,
        ClaimState::Declined => ChildState::Pending,
    }
}

/// The claim that says best what a child is doing: what runs comes before what does not, then the latest run.
pub(super) fn best<'a>(claims: impl Iterator<Item = (InstanceId, &'a Claim)>) -> Option<(InstanceId, &'a Claim)> {
    claims
        .filter(|(_, claim)| claim.is_live())
        .max_by_key(|(instance, claim)| (claim.state == ClaimState::Running, claim.epoch, *instance))
}

/// Whether this node runs the child, starts it, stops it or backs off with it.
fn runs_here(entry: &Entry) -> bool {
    matches!(&entry.child, Some(child) if matches!(child.local(), Local::Active(_)))
}

/// Brings something into the cache.
fn read(bytes: &[u8]) {
    std::hint::black_box(bytes.first().copied());
}

impl Scope {
    /// The children that a user asked for, ordered by id.
    pub(super) fn list(&self, now: Time, which: Which) -> Vec<ChildInfo> {
        ChildInfo::sorted(self.page(now, which, None, usize::MAX).children)
    }

    /// A part of a listing: of `max` children as they lie in memory, before `end`.
    pub(crate) fn page(&self, now: Time, which: Which, end: Option<usize>, max: usize) -> Page {
        let (row, next) = self.row(end, max);
        let children = match which {
            Which::Global => self.infos(now, &row),
            Which::Local => {
                let local = row.into_iter().filter(|(_, entry)| runs_here(entry));
                local.filter_map(|(key, entry)| self.local_info(now, key, entry)).collect()
            }
        };
        Page { children, next }
    }

    /// As [`page`](Self::page), with what was asked for. Children that only have to stop are not in it.
    pub(crate) fn specs(&self, which: Which, end: Option<usize>, max: usize) -> Page<ChildSpec> {
        let (row, next) = self.row(end, max);
        let listed = row.into_iter().filter(|(_, entry)| which == Which::Global || runs_here(entry));
        let specs = listed.filter_map(|(key, entry)| {
            let spec = &entry.live()?.value.spec;
            Some(ChildSpec::of_desired(key.id().clone(), spec))
        });
        Page { children: specs.collect(), next }
    }

    /// What the part before `end` is made of, and where the next one ends. From the last to the first, because whenever one
    /// goes, the last takes its place: it is listed by then, or lies where it will be.
    pub(super) fn row(&self, end: Option<usize>, max: usize) -> (Vec<(&ChildKey, &Entry)>, Option<usize>) {
        let end = end.unwrap_or(usize::MAX).min(self.children.known());
        let first = end.saturating_sub(max);
        (self.children.iter_from(first).take(end - first).collect(), Some(first).filter(|&first| first > 0))
    }

    fn infos(&self, now: Time, row: &[(&ChildKey, &Entry)]) -> Vec<ChildInfo> {
        let mut found = Vec::with_capacity(row.len());
        for (key, entry) in row {
            let claims = entry.claims().filter_map(|(instance, record)| Some((instance, record.value.claim()?)));
            found.push((key, entry, best(claims)));
            // Reads overlap, but each copy of something shared waits for all that were begun before it. So what will be
            // copied is read first: a third less time.
            read(key.id().as_bytes());
            read(entry.record.as_ref().map_or(&[], |record| record.value.spec.kind.as_str().as_bytes()));
        }
        found.into_iter().filter_map(|(key, entry, claim)| self.info(now, key, entry, claim)).collect()
    }

    fn local_info(&self, now: Time, key: &ChildKey, entry: &Entry) -> Option<ChildInfo> {
        let mine = entry.claims().filter(|(instance, _)| *instance == self.me);
        self.info(now, key, entry, best(mine.filter_map(|(instance, record)| Some((instance, record.value.claim()?)))))
    }

    fn info(&self, now: Time, key: &ChildKey, entry: &Entry, claim: Option<(InstanceId, &Claim)>) -> Option<ChildInfo> {
        let (record, child) = (entry.live(), entry.child.as_ref()?);
        let running = match child.local() {
            Local::Active(run) => Some(run),
            Local::Idle(_) | Local::Waiting(_) => None,
        };
        let spec = record.map(|record| &record.value.spec).or(running.map(|run| &run.spec))?;
        let Some((instance, claim)) = claim else {
            let record = record?;
            let state = match child.owner() {
                Some(_) => {
                    let awaited = self.awaited_by(now, key);
                    awaited.map_or(ChildState::Pending, |(node, _)| ChildState::WaitingForNode(node))
                }
                None => ChildState::Unplaced(self.unplaced_reason(key, spec, record.dot)),
            };
            return Some(ChildInfo {
                id: key.id().clone(),
                kind: spec.kind.clone(),
                node: None,
                state,
                epoch: Epoch::default(),
                since: None,
                restarts: 0,
                last_error: None,
                stays: spec.stays(),
            });
        };
        Some(ChildInfo {
            id: key.id().clone(),
            kind: spec.kind.clone(),
            node: self.name_of(instance),
            state: state_of(claim),
            epoch: claim.epoch,
            since: SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(claim.since_ms)),
            restarts: claim.restarts,
            last_error: claim.last_error.as_ref().map(|error| error.as_str().into()),
            stays: spec.stays(),
        })
    }

    /// Where a child runs.
    pub(crate) fn locate(&self, key: &ChildKey) -> Option<Location> {
        let (instance, claim) = best(self.claims(key))?;
        self.location(instance, claim)
    }

    fn location(&self, instance: InstanceId, claim: &Claim) -> Option<Location> {
        if claim.state != ClaimState::Running {
            return None;
        }
        let node = self.name_of(instance)?;
        Some(Location { node, addr: self.addr_of(instance)?, epoch: claim.epoch })
    }

    /// Where a child runs in the life that is held. A run of an earlier one may have another spec, and is about to
    /// stop; whoever adopts it says so in a new claim.
    pub(super) fn locate_life(&self, key: &ChildKey, life: Dot) -> Option<Location> {
        let claims = self.claims(key).filter(|(_, claim)| claim.life == life);
        claims.filter_map(|(instance, claim)| self.location(instance, claim)).next()
    }

    /// Answers those that wait for a child to run, and those whose child was terminated.
    pub(super) fn tell_waiters(&mut self, cx: &mut Context, key: &ChildKey) {
        self.tell_seekers(cx, key);
        if !self.waiters.contains_key(key) {
            return;
        }
        let reply = match self.children.live(key).map(|record| self.locate_life(key, record.dot)) {
            None => Err(crate::error::WaitError::NotFound),
            // Whoever is told that a child runs may call any other node next.
            Some(Some(_)) if !self.is_known(cx, key) => return self.make_known(cx, key),
            Some(Some(location)) => Ok(location),
            Some(None) => return,
        };
        let waiting = self.waiters.remove(key).unwrap_or_default().into_iter();
        let (seekers, told): (Vec<_>, Vec<_>) = waiting.partition(|request| self.sought.contains_key(request));
        for request in told {
            self.answer_wait(cx, request, Reply::Running(reply.clone()));
        }
        if !seekers.is_empty() {
            self.waiters.insert(key.clone(), seekers);
        }
    }
}
