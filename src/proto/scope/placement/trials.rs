//! The owners of children that may have ended a process. The part `evidence` chooses them, and they replace the usual ones.

use std::time::Duration;

use super::{Owners, Placement};
use crate::base::ordered::OrdMap;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::roster::Roster;
use crate::proto::scope::table::Table;
use crate::proto::{InstanceId, Time};

/// Where a suspect is tried, and whether it has to wait for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trial {
    pub(crate) owner: InstanceId,
    pub(crate) hold: Option<Hold>,
    /// How many processes have ended while it ran.
    pub(crate) crashes: u16,
    /// Whether it is known to be the cause, and nothing has changed since that might have repaired it.
    pub(crate) is_quarantined: bool,
}

/// What a suspect waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// The end of the pause between two trials, at this time.
    Pause(Time),
    /// A second member, which would keep the children's records through another crash. It waits until this time at most.
    SecondNode(Time),
    /// A process on which it can be tried without other suspects.
    Turn,
}

impl Trial {
    /// Says why the child does not run, or is regarded as failing although it runs. It is the same on every node.
    pub(crate) fn reason(&self) -> Option<String> {
        let crashes = self.crashes;
        let evidence = match (self.is_quarantined, self.hold) {
            (true, _) => format!("it is quarantined, because {crashes} processes have crashed while it ran"),
            (false, Some(_)) => format!("it may end its process, because {crashes} have crashed while it ran"),
            (false, None) => return None,
        };
        Some(match self.hold {
            Some(Hold::Pause(_)) => format!("{evidence}: update it, deploy a fix, or try it with haulout restart"),
            Some(Hold::SecondNode(_)) => {
                format!("{evidence}, and waits for a second node: start one, or try it now with haulout restart")
            }
            Some(Hold::Turn) => {
                format!("{evidence}, and waits for a node that has no other suspect: try it now with haulout restart")
            }
            None => format!("{evidence}, and is being tried again"),
        })
    }

    /// Returns how long the child still waits at most, if that is known.
    pub(crate) fn wait_left(&self, now: Time) -> Option<Duration> {
        match self.hold? {
            Hold::Pause(until) | Hold::SecondNode(until) => Some(until.since(now)),
            Hold::Turn => None,
        }
    }
}

impl Owners<'_> {
    /// Returns the owner of a suspect, unless that member has left or declined it since the trials were planned.
    pub(super) fn trial_owner(self, key: &ChildKey) -> Option<InstanceId> {
        let owner = self.placement.trial(key)?.owner;
        let record = self.table.live(key)?;
        let has_declined = self.table.decliners(key, record.dot).contains(owner);
        (self.roster.is_eligible(owner, &record.value.spec) && !has_declined).then_some(owner)
    }
}

impl Placement {
    pub(crate) fn trial(&self, key: &ChildKey) -> Option<&Trial> {
        self.trials.get(key)
    }

    pub(crate) fn trials(&self) -> impl Iterator<Item = (&ChildKey, &Trial)> {
        self.trials.iter()
    }

    /// Whether a child is a suspect that must not start yet.
    pub(crate) fn is_held_as_suspect(&self, key: &ChildKey) -> bool {
        self.trial(key).is_some_and(|trial| trial.hold.is_some())
    }

    /// Replaces all trials. Each child whose trial has begun, changed or ended is placed again and marked.
    pub(crate) fn set_trials(&mut self, table: &mut Table, roster: &Roster, trials: OrdMap<ChildKey, Trial>) {
        let mut before = std::mem::replace(&mut self.trials, trials);
        let mut changed = Vec::new();
        for (key, trial) in &self.trials {
            let old = before.remove(key);
            if old != Some(*trial) {
                changed.push(key.clone());
            }
        }
        changed.extend(before.into_keys());

        for key in changed {
            self.place(table, roster, &key);
            table.mark(&key);
        }
    }
}
