//! Tells new places from those that a successor or a restarted node holds again.
//!
//! A node that has just started can't know which places are only vacant for a moment, so the members tell each other.

use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::time::Past;
use crate::proto::context::Context;
use crate::proto::placement::hash_key;
use crate::proto::scope::placement::PLACE_WAIT;
use crate::proto::scope::roster::{Member, Roster};
use crate::proto::{InstanceId, Time};

/// How many vacant places are told and accepted. They fit into the datagram with the load.
const VACANT_MAX: usize = 32;

/// The known places, by the hashes of their names.
#[derive(Debug, Default)]
pub(super) struct Places {
    held: OrdSet<u64>,
    vacant: OrdMap<u64, Past>,
}

fn place_of(member: &Member) -> u64 {
    hash_key(member.candidate.name.as_bytes())
}

fn holders(roster: &Roster) -> impl Iterator<Item = (InstanceId, &Member)> {
    roster.iter().filter(|(_, member)| member.record.settled && !member.record.left && !member.lacks_place)
}

impl Places {
    /// Notes which known places are vacant, and returns the members that hold a new one.
    pub(super) fn update(&mut self, now: Time, roster: &Roster) -> OrdSet<InstanceId> {
        let present: OrdSet<u64> = holders(roster).map(|(_, member)| place_of(member)).collect();
        for place in self.held.iter().filter(|place| !present.contains(place)) {
            self.vacant.insert(*place, Past::at(now));
        }
        let is_known = |place: &u64| self.held.contains(place) || self.vacant.contains_key(place);
        self.held = present.iter().copied().filter(is_known).collect();
        self.vacant.retain(|place, since| !present.contains(place) && since.age(now) < PLACE_WAIT);

        // A member that holds a place under another name has taken it over, as when all nodes restart in turn with a new version.
        let founders = holders(roster).filter(|(_, member)| member.candidate.name == member.record.name);
        let new = founders.filter(|(_, member)| !self.held.contains(&place_of(member)));
        new.map(|(instance, _)| instance).collect()
    }

    /// Notes that no present place is new any more.
    pub(super) fn accept_all(&mut self, roster: &Roster) {
        self.held.extend(holders(roster).map(|(_, member)| place_of(member)));
    }

    /// Returns the vacant places, each with the time since it had a holder.
    pub(super) fn vacant(&self, now: Time) -> Vec<(u64, Duration)> {
        self.vacant.iter().take(VACANT_MAX).map(|(place, since)| (*place, since.age(now))).collect()
    }

    /// Adds the vacant places that another member knows.
    pub(super) fn merge(&mut self, cx: &Context, vacant: &[(u64, Duration)]) {
        for (place, age) in vacant.iter().filter(|(_, age)| *age < PLACE_WAIT) {
            if self.vacant.len() < VACANT_MAX {
                self.vacant.entry(*place).or_insert(Past::ago(cx.now(), *age));
            }
        }
    }
}
