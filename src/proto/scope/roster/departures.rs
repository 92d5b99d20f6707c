//! Members that went down recently: their names and how they ended. This explains starts to children; it permits none.

use std::sync::Arc;

use super::Roster;
use crate::base::ordered::OrdSet;
use crate::proto::InstanceId;
use crate::proto::context::Context;
use crate::proto::scope::table::{PreviousRun, RunEnd};

/// How many members are remembered. Their children usually start elsewhere within a second.
const DEPARTED_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Departed {
    instance: InstanceId,
    name: Arc<str>,
    end: RunEnd,
}

impl Roster {
    fn departed(&self, instance: InstanceId) -> Option<&Departed> {
        self.departures.iter().find(|departed| departed.instance == instance)
    }

    /// Records how members have ended, before they are removed.
    pub(crate) fn note_departures(&mut self, cx: &Context, down: &OrdSet<InstanceId>) {
        for &instance in down {
            let Some(member) = self.members.get(&instance) else { continue };
            // If another member has its address, its process must have ended.
            let has_ended =
                || cx.has_crashed(instance) || cx.membership().active().values().any(|other| other.addr == member.addr);
            let end = if member.record.left {
                RunEnd::Stopped
            } else if has_ended() {
                RunEnd::Crashed
            } else {
                RunEnd::Silent
            };
            self.departures.push_front(Departed { instance, name: member.record.name.clone(), end });
        }
    }

    /// Returns how a member that went down recently has ended.
    pub(crate) fn end_of(&self, instance: InstanceId) -> Option<RunEnd> {
        self.departed(instance).map(|departed| departed.end)
    }

    /// Enforces the limit. Call it after the members that have just departed have been handled.
    pub(crate) fn trim_departures(&mut self) {
        self.departures.truncate(DEPARTED_MAX);
    }

    /// Returns how a run ended whose claim has just disappeared from another member.
    pub(crate) fn ended_run(&self, cx: &Context, node: InstanceId, run: u32) -> PreviousRun {
        let end = match cx.membership().identity_of(node) {
            Some(_) => RunEnd::Stopped,
            None => self.end_of(node).unwrap_or(RunEnd::Silent),
        };
        PreviousRun { node, run, end }
    }

    /// Returns the name of a current or recent member, or its instance id if the name is unknown.
    pub(crate) fn display_name(&self, instance: InstanceId) -> Arc<str> {
        let departed = || self.departed(instance).map(|departed| departed.name.clone());
        self.name_of(instance).or_else(departed).unwrap_or_else(|| instance.to_string().into())
    }
}
