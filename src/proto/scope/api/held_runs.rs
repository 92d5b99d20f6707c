//! What a node knows of the runs that a command may have ended. The runtime combines the answers of the members, to tell a user when those
//! runs are over. This only reads the table.

use serde::{Deserialize, Serialize};

use super::Listing;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Record};
use crate::proto::scope::table::{Entry, Local, Phase, RunEnd};
use crate::proto::{Dot, InstanceId, Page};
use crate::spec::ChildId;

/// The children that a command concerns.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Concerned {
    Ids(Vec<ChildId>),
    /// The children whose ids begin with these bytes.
    Set(ChildId),
}

/// A version of a child that a member runs, or may be about to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldRun {
    pub(crate) id: ChildId,
    pub(crate) member: InstanceId,
    /// `None` if only its lock is known.
    pub(crate) version: Option<Dot>,
    pub(crate) is_exclusive: bool,
    /// Whether the member has claimed the run, or has named it in an answer.
    pub(crate) is_announced: bool,
    /// Whether the member itself has said that the run has had its stop signal.
    pub(crate) is_stopping: bool,
}

impl HeldRun {
    /// Returns the run that a member may have because it holds the lock of a child.
    pub(crate) fn of_lock(id: ChildId, member: InstanceId) -> Self {
        HeldRun { id, member, version: None, is_exclusive: true, is_announced: false, is_stopping: false }
    }
}

/// Where a node learns of runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Witness {
    /// Its own runs and start rounds.
    Local,
    /// The claims of all members, and the lost runs of members that are down.
    Claims,
    /// The owners that do not claim their children yet. The claim of a run that has just begun may never arrive. The owner of an exclusive
    /// child is named until the child runs, because a node that this node has never heard of may hold the lock until then.
    Owners,
}

/// What can be learnt from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// It can be asked for its runs.
    Answers,
    /// It runs the previous release, so only its claims show its runs.
    Claims,
    /// It was declared down, and its process may live.
    Lost,
    /// It has left, or its process has ended.
    Ended,
}

/// Whether a claim shows all that there is to know about the runs of a child.
fn is_known_by(claim: &Claim, record: &Record<Desired>) -> bool {
    claim.state == ClaimState::Running || !record.value.spec.is_exclusive()
}

impl Listing<'_> {
    /// Returns the runs of up to `max` entries before position `end`. Children that are named by their ids take one page.
    pub(crate) fn held_runs(self, of: &Concerned, witness: Witness, end: Option<usize>, max: usize) -> Page<HeldRun> {
        let table = self.0.table;
        let mut runs = Vec::new();
        match of {
            Concerned::Ids(ids) => {
                for key in ids.iter().cloned().map(ChildKey::new) {
                    if let Some(entry) = table.entry(&key) {
                        self.add_runs(&mut runs, &key, entry, witness);
                    }
                    self.add_lost_runs(&mut runs, &key, witness);
                }
                Page { children: runs, next: None }
            }
            Concerned::Set(mark) => {
                let is_in_set = |key: &ChildKey| key.id().as_bytes().starts_with(mark.as_bytes());
                let page = table.page(end, max, |key, entry| is_in_set(key).then_some((key, entry)));
                for (key, entry) in page.children {
                    self.add_runs(&mut runs, key, entry, witness);
                }
                // A removed child whose member is down has no entry.
                if page.next.is_none() {
                    let lost = table.lost_runs().members().iter().flat_map(|lost| lost.runs.keys());
                    for key in lost.filter(|key| is_in_set(key)) {
                        self.add_lost_runs(&mut runs, key, witness);
                    }
                }
                Page { children: runs, next: page.next }
            }
        }
    }

    fn add_runs(self, runs: &mut Vec<HeldRun>, key: &ChildKey, entry: &Entry, witness: Witness) {
        let table = self.0.table;
        let mut add = |member, version, is_stopping| {
            let is_exclusive = table.has_exclusive_runs(key)
                || entry.run().is_some_and(|run| member == table.me() && run.spec().is_exclusive());
            let is_announced = !matches!(witness, Witness::Owners);
            runs.push(HeldRun {
                id: key.id().clone(),
                member,
                version: Some(version),
                is_exclusive,
                is_announced,
                is_stopping,
            });
        };
        match witness {
            Witness::Local => match table.local(key) {
                Local::Idle(_) => {}
                Local::Waiting(round) => add(table.me(), round.version, false),
                Local::Active(run) => add(table.me(), run.version(), run.phase() == Phase::Stopping),
            },
            Witness::Claims => {
                for (member, claim) in entry.claims().filter(|(_, claim)| claim.is_live()) {
                    add(member, claim.version, false);
                }
            }
            Witness::Owners => {
                if let Some(record) = entry.live()
                    && let Some(owner) = table.owner(key)
                    && !entry.claims().any(|(member, claim)| member == owner && is_known_by(claim, record))
                    && !record.value.spec.is_suspended()
                    && !self.0.is_dormant(key)
                {
                    add(owner, record.dot, false);
                }
            }
        }
    }

    fn add_lost_runs(self, runs: &mut Vec<HeldRun>, key: &ChildKey, witness: Witness) {
        let Witness::Claims = witness else { return };
        for lost in self.0.table.lost_runs().members() {
            let Some(run) = lost.runs.get(key) else { continue };
            let version = Some(run.version);
            runs.push(HeldRun {
                version,
                is_exclusive: run.is_exclusive,
                is_announced: true,
                ..HeldRun::of_lock(key.id().clone(), lost.instance)
            });
        }
    }

    /// Whether this node knows that a run has to end, because its version is removed, replaced or suspended.
    pub(crate) fn is_outdated(self, run: &HeldRun) -> bool {
        let Some(version) = run.version else { return true };
        let record = self.0.table.live(&ChildKey::new(run.id.clone()));
        let is_wanted = record.is_some_and(|record| record.dot == version && !record.value.spec.is_suspended());
        self.0.table.has_seen(version) && !is_wanted
    }

    pub(crate) fn reach_of(self, instance: InstanceId) -> Reach {
        if let Some(member) = self.0.roster.get(instance) {
            if member.record.left {
                return Reach::Ended;
            }
            return if member.protocol.is_previous() || member.protocol.is_outdated() {
                Reach::Claims
            } else {
                Reach::Answers
            };
        }
        match self.0.table.lost_runs().members().iter().find(|lost| lost.instance == instance) {
            Some(lost) if !lost.may_live => Reach::Ended,
            None if matches!(self.0.roster.end_of(instance), Some(RunEnd::Stopped | RunEnd::Crashed)) => Reach::Ended,
            _ => Reach::Lost,
        }
    }

    /// Returns the members that can be asked, and may have runs.
    pub(crate) fn possible_runners(self) -> Vec<InstanceId> {
        let able = self.0.roster.iter().filter(|(_, member)| !member.record.kinds.is_empty());
        able.map(|(instance, _)| instance).filter(|instance| self.reach_of(*instance) == Reach::Answers).collect()
    }

    pub(crate) fn name_of(self, instance: InstanceId) -> std::sync::Arc<str> {
        self.0.roster.display_name(instance)
    }
}
