//! The exchange of member tables. An answer to an Ask counts only once this node knows every member that its sender knows, so it is
//! deferred until the tables have been exchanged.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::base::rate_limit::TokenBucket;
use crate::proto::context::Context;
use crate::proto::membership::SetHash;
use crate::proto::wire::{Answer, Message, TableEntry};
use crate::proto::{Identity, ScopeId, Time};

/// The shortest interval between two requests for the table of one member.
const TABLE_INTERVAL: Duration = Duration::from_millis(50);
/// Table requests per second. Most tables say the same, and in a cluster of a thousand each has 30 kB.
const TABLES_PER_SECOND_MAX: usize = 64;
/// The limit on deferred answers. Further ones are dropped, and asked for again by the next attempt.
const DEFERRED_MAX: usize = 65_536;

/// The members that the sender of a packet knows.
#[derive(Clone, Copy)]
pub(crate) struct MemberSet {
    pub(crate) hash: SetHash,
    /// Whether this node knows all members of the set.
    pub(crate) is_known: bool,
}

/// An answer that waits until this node knows all members that its sender knows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Deferred {
    pub(crate) from: Identity,
    pub(crate) scope: ScopeId,
    pub(crate) answer: Answer,
}

/// Requests tables, and holds the deferred answers. They are grouped by member set, so one table can release many.
#[derive(Debug)]
pub(crate) struct MemberTables {
    by_set: OrdMap<SetHash, Waiting>,
    count: usize,
    requests: TokenBucket,
}

#[derive(Debug)]
struct Waiting {
    latest: Time,
    answers: Vec<Deferred>,
}

impl MemberTables {
    pub(crate) fn new(now: Time) -> Self {
        MemberTables { by_set: OrdMap::new(), count: 0, requests: TokenBucket::per_second(TABLES_PER_SECOND_MAX, now) }
    }

    /// Compares the members that `from` knows with those of this node, and exchanges tables if they differ.
    pub(crate) fn compare(&mut self, cx: &mut Context, from: Identity, hash: SetHash) -> MemberSet {
        if hash.active != cx.membership().hash() {
            self.exchange(cx, from);
        }
        MemberSet { hash, is_known: cx.membership().knows_all(hash) }
    }

    /// Holds an answer until all members of the set are known.
    pub(crate) fn defer(&mut self, cx: &mut Context, from: Identity, set: SetHash, scope: ScopeId, answer: Answer) {
        cx.count().frees_deferred += 1;
        let has_room = self.add(cx.now(), cx.config().profile.ask_ttl(), set, Deferred { from, scope, answer });
        if !has_room {
            cx.count().refused_limit += 1;
        }
        self.exchange(cx, from);
    }

    /// Removes and returns the answers whose member sets are known by now.
    pub(crate) fn take_ready(&mut self, cx: &Context) -> Vec<Deferred> {
        self.drop_expired(cx.now(), cx.config().profile.ask_ttl());
        self.take_if(|set, _| cx.membership().knows_all(*set))
    }

    fn exchange(&mut self, cx: &mut Context, with: Identity) {
        let now = cx.now();
        let peer = cx.peer(with.instance);
        let is_due = peer.table_asked.is_none_or(|asked| now.since(asked) >= TABLE_INTERVAL);
        if is_due && self.requests.allows(now) {
            peer.table_asked = Some(now);
            cx.send(with, &Message::Table(cx.membership().table()));
            cx.send(with, &Message::TableRequest);
        }
    }

    /// Returns whether there was room.
    fn add(&mut self, now: Time, ttl: Duration, set: SetHash, answer: Deferred) -> bool {
        if self.count >= DEFERRED_MAX {
            self.drop_expired(now, ttl);
        }
        if self.count >= DEFERRED_MAX {
            return false;
        }
        let waiting = self.by_set.entry(set).or_insert_with(|| Waiting { latest: now, answers: Vec::new() });
        waiting.latest = now;
        waiting.answers.push(answer);
        self.count += 1;
        true
    }

    /// Drops the answers that are too old to permit a start.
    fn drop_expired(&mut self, now: Time, ttl: Duration) {
        self.take_if(|_, waiting| now.since(waiting.latest) >= ttl);
    }

    fn take_if(&mut self, mut is_taken: impl FnMut(&SetHash, &Waiting) -> bool) -> Vec<Deferred> {
        let mut taken = Vec::new();
        self.by_set.retain(|set, waiting| {
            let is_kept = !is_taken(set, waiting);
            if !is_kept {
                taken.append(&mut waiting.answers);
            }
            is_kept
        });
        self.count -= taken.len();
        taken
    }
}

/// Answers a request for this node's table, unless that member got it a moment ago.
pub(crate) fn handle_request(cx: &mut Context, from: Identity) {
    let now = cx.now();
    let peer = cx.peer(from.instance);
    if peer.table_sent.is_some_and(|sent| now.since(sent) < TABLE_INTERVAL / 2) {
        cx.count().refused_limit += 1;
        return;
    }
    peer.table_sent = Some(now);
    cx.send(from, &Message::Table(cx.membership().table()));
}

/// Merges the table of another member.
pub(crate) fn merge(cx: &mut Context, from: Identity, table: &[TableEntry]) {
    cx.update_members(|members, now, stats| members.merge_table(now, from.instance, table, stats));
    if let Some(peer) = cx.known_peer(from.instance) {
        peer.table_asked = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::{dot, key, member};
    use crate::proto::wire::{Fate, Verdict};

    const TTL: Duration = Duration::from_secs(1);

    fn hash(active: u64, gone: u64) -> SetHash {
        SetHash { active, gone }
    }

    fn free(from: u64) -> Deferred {
        let identity = member(from);
        let key = key(0);
        let asked = dot(from, 1);
        let verdict = Verdict::Free;
        let fate = Fate::Fine;
        let answer = Answer { key, to: identity.instance, round: 1, attempt: 1, verdict, asked, fate, run: 0 };
        Deferred { from: identity, scope: ScopeId::of("scope"), answer }
    }

    /// Goal: one table releases all answers that wait for the same member set, and no others. Method: answers of three members, two of
    /// which know the same set.
    #[test]
    fn answers_wait_by_the_set_that_their_senders_know() {
        let mut deferred = MemberTables::new(Time::ZERO);
        for (from, set) in [(2, hash(7, 0)), (3, hash(8, 1)), (4, hash(7, 0))] {
            assert!(deferred.add(Time::ZERO, TTL, set, free(from)));
        }
        let freed = deferred.take_if(|set, _| *set == hash(7, 0));
        assert_eq!(freed, [free(2), free(4)]);
        assert_eq!(deferred.take_if(|_, _| true), [free(3)]);
        assert_eq!(deferred.count, 0);
    }

    /// Goal: deferred answers are bounded, and expired ones make room. Method: one answer more than the limit, at once and after the others
    /// have expired.
    #[test]
    fn answers_that_wait_are_bounded_and_old_ones_make_room() {
        let mut deferred = MemberTables::new(Time::ZERO);
        assert!((0..DEFERRED_MAX).all(|set| deferred.add(Time::ZERO, TTL, hash(set as u64 % 4, 0), free(2))));
        assert!(!deferred.add(Time::ZERO, TTL, hash(9, 0), free(2)));
        assert!(deferred.add(Time::ZERO + TTL, TTL, hash(9, 0), free(2)));
        assert_eq!(deferred.count, 1);
    }
}
