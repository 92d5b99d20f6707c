//! What the other members have said about their loads.

use std::time::Duration;

use super::MOVE_SHOWS_AFTER;
use crate::base::ordered::OrdMap;
use crate::proto::placement::balancing::Scale;
use crate::proto::scope::roster::{Member, Roster};
use crate::proto::wire::preferences::NodeLoad;
use crate::proto::{InstanceId, Time};

/// For how long the load of a member counts. Two of its messages may be lost.
const HEARD_FOR: Duration = Duration::from_secs(40);

/// What another member has last said.
#[derive(Debug)]
struct Heard {
    at: Time,
    scale: Scale,
    accepts: bool,
}

/// A member that may be given children.
pub(super) struct Partner<'a> {
    pub(super) instance: InstanceId,
    pub(super) member: &'a Member,
    pub(super) scale: Scale,
}

#[derive(Debug, Default)]
pub(super) struct Partners {
    heard: OrdMap<InstanceId, Heard>,
    /// The load that members were handed and do not report yet, each with the time of the last handover.
    incoming: OrdMap<InstanceId, (Time, f64)>,
}

impl Partners {
    pub(super) fn note_load(&mut self, now: Time, roster: &Roster, from: InstanceId, load: &NodeLoad) {
        let Some(member) = roster.get(from) else { return };
        let weight = f64::from(member.record.weight);
        let scale = Scale { load: load.load.get(), floor: load.floor.get(), unshown: 0.0, weight };
        self.heard.insert(from, Heard { at: now, scale, accepts: load.accepts });
        for (to, given) in &load.gives {
            if roster.get(*to).is_some() {
                self.add_incoming(now, *to, given.get());
            }
        }
    }

    pub(super) fn note_unshown(&mut self, from: InstanceId, unshown: f64) {
        if let Some(heard) = self.heard.get_mut(&from) {
            heard.scale.unshown = unshown;
        }
    }

    pub(super) fn add_incoming(&mut self, now: Time, to: InstanceId, load: f64) {
        let (at, sum) = self.incoming.entry(to).or_insert((now, 0.0));
        *at = now;
        *sum += load;
    }

    pub(super) fn incoming(&self, to: InstanceId) -> f64 {
        self.incoming.get(&to).map_or(0.0, |(_, load)| *load)
    }

    /// Forgets what is too old to count.
    pub(super) fn expire(&mut self, now: Time) {
        self.heard.retain(|_, heard| now.since(heard.at) < HEARD_FOR);
        self.incoming.retain(|_, (at, _)| now.since(*at) < MOVE_SHOWS_AFTER);
    }

    /// Returns the members that take children, with the loads that they have reported.
    pub(super) fn accepting<'a>(&self, roster: &'a Roster) -> Vec<Partner<'a>> {
        let mut partners = Vec::new();
        for (instance, member) in roster.others() {
            let Some(heard) = self.heard.get(&instance) else { continue };
            if heard.accepts && member.is_candidate() && !member.is_fallback() {
                partners.push(Partner { instance, member, scale: heard.scale });
            }
        }
        partners
    }
}
