//! May this run be launched?
//!
//! The runtime is told to start a child's code only by `launch`, which takes a [`Clearance`]. Only `safety` can make a clearance, so a
//! mistake elsewhere that loses a permit can't turn the start into one that needs none.
//!
//! This file uses no part of the scope, because the table keeps the clearance of a start that waits.

use crate::proto::{InstanceId, Rule, Rules, Time};

/// The reason why the next run of a child may be launched on this node.
#[derive(Clone, Debug)]
#[must_use]
pub(crate) struct Clearance(Basis);

/// This is private, because the variants of a visible enum could be constructed anywhere.
#[derive(Clone, Debug)]
enum Basis {
    /// The members have permitted the start.
    Permitted {
        /// When the first of their answers expires.
        until: Time,
        /// The members that were excused because of their silence.
        silent: Vec<InstanceId>,
    },
    /// The child restarts in place. This node has answered Busy ever since the child's last run here, so it need not ask.
    InPlace,
}

impl Clearance {
    pub(super) fn permitted(until: Time, silent: Vec<InstanceId>) -> Self {
        Clearance(Basis::Permitted { until, silent })
    }

    pub(super) fn in_place() -> Self {
        Clearance(Basis::InPlace)
    }

    /// Whether the child comes to this node with this run.
    pub(crate) fn is_arrival(&self) -> bool {
        matches!(self.0, Basis::Permitted { .. })
    }

    /// Returns the members that have not permitted the start, and so may run the child too.
    pub(crate) fn silent(&self) -> &[InstanceId] {
        match &self.0 {
            Basis::Permitted { silent, .. } => silent,
            Basis::InPlace => &[],
        }
    }

    /// Whether a start that has waited has to ask again. `has_run_elsewhere` says that a run has ended on another node during the wait.
    pub(crate) fn has_expired(&self, now: Time, has_run_elsewhere: bool, rules: Rules) -> bool {
        match self.0 {
            Basis::Permitted { until, .. } => until <= now,
            // If another node could run the child, this node's Busy has not counted, and a third node may be running the child now.
            Basis::InPlace => has_run_elsewhere && rules.obeys(Rule::OvertakenRestartsAsk),
        }
    }

    /// Lets the answers of the members expire now. A restart in place rests on no answer, and stays cleared.
    pub(crate) fn void_answers(&mut self) {
        if let Basis::Permitted { until, .. } = &mut self.0 {
            *until = Time::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Goal: a permit ends with its answers, and a restart in place with a run elsewhere. Method: a table of all cases.
    #[test]
    fn each_clearance_expires_for_its_own_reason() {
        let now = Time::ZERO + Duration::from_secs(10);
        let permitted_for = |nanos| Clearance::permitted(now + Duration::from_nanos(nanos), Vec::new());
        let in_place = Clearance::in_place;
        let voided = |mut clearance: Clearance| {
            clearance.void_answers();
            clearance
        };
        let table = [
            (permitted_for(1), false, false),
            (permitted_for(1), true, false),
            (permitted_for(0), false, true),
            (voided(permitted_for(1)), false, true),
            (in_place(), false, false),
            (voided(in_place()), false, false),
            (in_place(), true, true),
        ];
        for (clearance, has_run_elsewhere, expected) in table {
            let has_expired = clearance.has_expired(now, has_run_elsewhere, Rules::default());
            assert_eq!(has_expired, expected, "{clearance:?}, {has_run_elsewhere}");
        }
    }
}
