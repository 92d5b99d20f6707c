//! Keeps rounds from repeating an ask that still waits in the input queue of a leaving member.
//!
//! The retry interval follows the round trips to all members, so it stays short while only one of them is overloaded. Repeated asks would
//! fill that member's queue faster than it can answer. Its permissions would expire on the way, the receipts for its states would wait
//! behind the asks, and the states would be lost at the deadline of the leave.
//!
//! The first asks are not limited. So a member still falls behind if it needs `ask_ttl` or longer to answer one ask for each of its
//! children.
//!
//! Members that stay are asked at the usual pace. A queue can't be told from a slow link, and if that link loses packets, fewer asks delay
//! the starts and make the member seem silent.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::scope::runner::Permissions;
use crate::proto::wire::Answer;
use crate::proto::{InstanceId, Rule, Time};

/// A backlog ends when no late answer has come for as long as the last one took, or for this time if that is less. A lost ask may
/// wait that long, but with half of it backlogs end too early, and an overloaded node can miss the default `leave_timeout`.
const QUIET_MAX: Duration = Duration::from_secs(1);

/// How far a member that answers late has worked through the asks of this node.
#[derive(Debug, Default)]
struct Backlog {
    /// When the ask was sent that got the last late answer.
    reached: Time,
    ends: Time,
    /// When each round sent its unanswered ask, by the number of the round.
    unanswered: OrdMap<u32, Time>,
}

/// The leaving members that answer later than asks are repeated.
#[derive(Debug, Default)]
pub(in super::super) struct Backlogs(OrdMap<InstanceId, Backlog>);

impl Backlogs {
    /// Whether a round has to wait for the answer to an ask that it has sent to a member.
    pub(super) fn is_queued(&self, now: Time, member: InstanceId, round: u32) -> bool {
        let Some(backlog) = self.0.get(&member) else { return false };
        let Some(&sent) = backlog.unanswered.get(&round) else { return false };
        // An ask is probably lost if a later one has had a late answer. A prompt answer proves nothing, because a datagram can overtake
        // asks that were sent over TCP.
        now < backlog.ends && sent >= backlog.reached
    }

    pub(super) fn note_ask(&mut self, now: Time, member: InstanceId, round: u32) {
        if let Some(backlog) = self.0.get_mut(&member) {
            backlog.unanswered.insert(round, now);
        }
    }

    pub(in super::super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, backlog| now < backlog.ends);
        for backlog in self.0.values_mut() {
            backlog.unanswered.retain(|_, sent| *sent >= backlog.reached);
        }
    }
}

impl Permissions<'_> {
    /// Updates the backlog of a member from the time that its answer has taken.
    pub(super) fn update_backlog(&mut self, cx: &Context, from: InstanceId, answer: &Answer) {
        let is_leaving = self.roster.get(from).is_some_and(|member| member.is_leaving());
        if !is_leaving || cx.lacks(Rule::QueuedAsksAreNotRepeated) {
            return;
        }
        let round = self.table.any_round_mut(&answer.key).filter(|round| round.number == answer.round);
        let Some(sent) = round.and_then(|round| round.attempts().sent_at(answer.attempt)) else { return };

        let Backlogs(backlogs) = &mut self.state.backlogs;
        let delay = cx.now().since(sent);
        let longest_retry = cx.ask_retry(u32::MAX);
        if delay >= longest_retry {
            let backlog = backlogs.entry(from).or_default();
            backlog.reached = sent;
            backlog.ends = cx.now() + delay.min(QUIET_MAX);
        }

        // An answer to an earlier attempt says nothing about the latest one, which is further back in the queue.
        if let Some(backlog) = backlogs.get_mut(&from)
            && backlog.unanswered.get(&answer.round).is_some_and(|latest| *latest <= sent)
        {
            backlog.unanswered.remove(&answer.round);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::at;

    /// Goal: no lost ask holds up its round for good. Method: one ask is overtaken by a later one, and the other outlasts the backlog.
    #[test]
    fn an_ask_is_queued_until_it_is_overtaken_or_the_backlog_ends() {
        let member = InstanceId::new(1);
        let mut backlogs = Backlogs::default();
        backlogs.0.insert(member, Backlog { reached: at(200), ends: at(1_000), ..Backlog::default() });
        backlogs.note_ask(at(100), member, 1);
        backlogs.note_ask(at(200), member, 2);
        let queued = |now| [1, 2, 3].map(|round| backlogs.is_queued(at(now), member, round));
        assert_eq!(queued(999), [false, true, false]);
        assert_eq!(queued(1_000), [false, false, false]);

        backlogs.expire(at(999));
        assert_eq!(backlogs.0[&member].unanswered.len(), 1);
        backlogs.expire(at(1_000));
        assert!(backlogs.0.is_empty());
    }
}
