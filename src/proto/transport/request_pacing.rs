//! Paces requests to all members of a large cluster. Otherwise the answers would arrive at once, and the socket buffer holds only a few
//! hundred.
//!
//! Requests for the same member are batched while they wait. Each node starts with the members that follow it in instance order, so if many
//! nodes ask all others at once, they don't all start with the same member.

use std::time::Duration;

use super::outbox::{Batch, MESSAGES_BYTES_MAX, Outbox};
use crate::base::fanout::Fanout;
use crate::base::ordered::OrdMap;
use crate::proto::wire::Message;
use crate::proto::{Identity, InstanceId, Time};

/// The length of a turn. Operating system timers are not much finer.
pub(crate) const TURN: Duration = Duration::from_millis(1);
/// Datagrams per turn and unit of fanout, so 64 by default, with each relayed request counted as one. About 128 answers are then
/// outstanding, and Linux's default receive buffer holds 277 small datagrams. The margin is needed because answers of two turns may arrive
/// together, each relay around a silent member adds more, and other nodes send requests too. With 96 per turn, one of 300 simulated members
/// received up to 318 datagrams within a millisecond, at 10 % loss.
const PER_FANOUT: usize = 4;

/// The paced requests that have not been sent yet.
#[derive(Debug)]
pub(crate) struct RequestPacer {
    /// Queue requests here, except those that are to be relayed.
    pub(crate) queued: Outbox,
    /// The number of requests that each member is to relay. Each is answered by another member, in a separate datagram.
    relayed: OrdMap<InstanceId, usize>,
    /// The member that was asked last.
    last: InstanceId,
    per_turn: usize,
    since: Time,
    asked: usize,
    /// Whether a timer is set for the next turn.
    is_waiting: bool,
}

impl RequestPacer {
    pub(crate) fn new(me: InstanceId, fanout: Fanout) -> Self {
        let per_turn = PER_FANOUT * fanout.max().max(1);
        RequestPacer {
            queued: Outbox::default(),
            relayed: OrdMap::new(),
            last: me,
            per_turn,
            since: Time::default(),
            asked: 0,
            is_waiting: false,
        }
    }

    /// Queues a request that a member is to relay.
    pub(crate) fn push_relayed(&mut self, relay: Identity, message: &Message) {
        self.queued.push(relay, message);
        *self.relayed.entry(relay.instance).or_default() += 1;
    }

    /// Returns the number of turns needed to ask this many members.
    pub(crate) fn turns(&self, members: usize) -> u32 {
        u32::try_from(members / self.per_turn).unwrap_or(u32::MAX)
    }

    /// Removes the next batch, if the current turn has room. Return it with [`Outbox::recycle`].
    pub(crate) fn pop(&mut self, now: Time) -> Option<Batch> {
        if now.since(self.since) >= TURN {
            self.since = now;
            self.asked = 0;
        }
        if self.asked >= self.per_turn {
            return None;
        }
        let batch = self.queued.pop_after(self.last)?;
        self.last = batch.to.instance;
        let relayed = self.relayed.remove(&self.last).unwrap_or_default();
        self.asked += relayed.max(batch.len().div_ceil(MESSAGES_BYTES_MAX));
        Some(batch)
    }

    /// Whether the caller must set a timer for the next turn. Returns `true` only once per turn.
    pub(crate) fn needs_turn(&mut self) -> bool {
        if self.queued.len() == 0 || self.is_waiting {
            return false;
        }
        self.is_waiting = true;
        true
    }

    /// Notes that the timer has fired.
    pub(crate) fn begin_turn(&mut self) {
        self.is_waiting = false;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::proto::ScopeId;
    use crate::proto::testing::member;
    use crate::proto::wire::ScopeMessage;

    fn questions(me: u64, fanout: usize) -> RequestPacer {
        RequestPacer::new(InstanceId::new(me), Fanout::at_most(fanout))
    }

    fn ask(questions: &mut RequestPacer, members: impl Iterator<Item = u64>) {
        let scope = ScopeId::of("scope");
        for number in members {
            questions.queued.push_scoped(member(number), scope, ScopeMessage::StatusRequest);
        }
    }

    /// Returns the members that are asked at `now`, in order.
    fn asked(questions: &mut RequestPacer, now: Time) -> Vec<u64> {
        let mut asked = Vec::new();
        while let Some(batch) = questions.pop(now) {
            asked.push(batch.to.instance.get());
            questions.queued.recycle(batch);
        }
        asked
    }

    /// Goal: each turn asks a limited number of members, starting after the asker, until all are asked. Method: one of a thousand nodes
    /// asks the others, with turns taken on time, early and late.
    #[test]
    fn each_turn_asks_a_limited_number_until_all_are_asked() {
        let mut questions = questions(700, 16);
        let mut now = Time::from_nanos(7_000_000);
        ask(&mut questions, (1..=1_000).filter(|number| *number != 700));
        let mut all = asked(&mut questions, now);
        assert_eq!(all, (701..=764).collect::<Vec<_>>());
        assert!(asked(&mut questions, now + TURN / 2).is_empty());
        for turn in 1.. {
            now = now + TURN * (1 + turn % 2);
            let more = asked(&mut questions, now);
            assert!(more.len() <= 64);
            all.extend(&more);
            if more.len() < 64 {
                break;
            }
        }
        assert_eq!(questions.queued.len(), 0);
        assert_eq!(all.len(), all.iter().collect::<BTreeSet<_>>().len());
        assert_eq!((all.len(), questions.turns(all.len())), (999, 15));
    }

    /// Goal: waiting requests for one member are batched, and count by the datagrams that they fill. Method: four per turn; the fifth
    /// member waits and gets another request, and a later one gets enough for three datagrams.
    #[test]
    fn waiting_requests_are_batched_and_count_by_their_datagrams() {
        let mut questions = questions(0, 1);
        let now = Time::from_nanos(7_000_000);
        ask(&mut questions, 1..=5);
        assert_eq!(asked(&mut questions, now), [1, 2, 3, 4]);
        ask(&mut questions, 5..=6);
        let later = now + TURN;
        assert_eq!(questions.pop(later).map(|batch| batch.items().count()), Some(2));
        questions.push_relayed(member(7), &Message::Relay(member(1), vec![0; 2 * MESSAGES_BYTES_MAX]));
        ask(&mut questions, 8..=12);
        assert_eq!(asked(&mut questions, later), [6, 7]);
    }

    /// Goal: each relayed request counts, because each is answered by another member. Method: four per turn; one member relays three
    /// requests and another two.
    #[test]
    fn each_relayed_request_counts() {
        let mut questions = questions(0, 1);
        let now = Time::from_nanos(7_000_000);
        let relayed = |to| Message::Relay(member(to), vec![0; 8]);
        for to in 10..13 {
            questions.push_relayed(member(1), &relayed(to));
        }
        for to in 13..15 {
            questions.push_relayed(member(2), &relayed(to));
        }
        ask(&mut questions, 3..=5);
        assert_eq!(asked(&mut questions, now), [1, 2]);
        assert_eq!(asked(&mut questions, now + TURN), [3, 4, 5]);
    }

    /// Goal: only one timer is requested at a time, and only while requests are waiting.
    #[test]
    fn only_one_timer_is_requested_at_a_time() {
        let mut questions = questions(0, 1);
        let now = Time::from_nanos(7_000_000);
        assert!(!questions.needs_turn());
        ask(&mut questions, 1..=9);
        asked(&mut questions, now);
        assert!(questions.needs_turn() && !questions.needs_turn());
        questions.begin_turn();
        asked(&mut questions, now + TURN);
        assert!(questions.needs_turn());
        questions.begin_turn();
        asked(&mut questions, now + TURN * 2);
        assert!(!questions.needs_turn());
    }
}
