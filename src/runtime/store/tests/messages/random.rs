//! Compares each back end with the store in memory, on random operations with messages. The test sets the clock.

use std::collections::BTreeSet;
use std::sync::Arc;

use chacha20::ChaCha8Rng;
use rand_core::SeedableRng;

use crate::proto::crdt::ChildKey;
use crate::proto::store::memory::{MemoryScope, MemoryStore};
use crate::proto::store::messages::{
    AlarmQuery, AlarmRange, Commit, Content, Edit, Exchange, FETCH_MAX, Listed, Lookahead, MessageId, MessageQuery,
    MessageRow, Outgoing, Scan, Scanned, WakeGroup,
};
use crate::proto::store::{Answer, Load, Operation, Saved, TOKEN_EPOCH};
use crate::proto::{InstanceId, Rules, ScopeId};
use crate::runtime::store::tests::generator::*;
use crate::runtime::store::tests::random::FLOOR;
use crate::runtime::store::tests::support::*;
use crate::runtime::store::variable;

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn sqlite_answers_like_the_store_in_memory() {
    use crate::runtime::store::{export, sqlite};
    let mut execute = sqlite::tests::with_clock();
    compare(0, async |name, now, operation| execute(&export::name("shop", name), now, operation)).await;
}

#[cfg(feature = "postgres")]
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn postgres_answers_like_the_store_in_memory() {
    for (first_seed, server) in [(0, "HAULOUT_TEST_POSTGRES"), (1 << 20, "HAULOUT_TEST_PGBOUNCER")] {
        compare(first_seed, postgres_with_clock(server).await).await;
    }
}

/// Each seed has a new scope in the same tables. `HAULOUT_TEST_SEEDS` sets their number.
async fn compare(first_seed: u64, mut execute: impl AsyncFnMut(&str, u64, &Operation) -> Answer) {
    let mut memory = MemoryStore::default();
    let mut seen = BTreeSet::new();
    for seed in (first_seed..).take(variable("HAULOUT_TEST_SEEDS").map_or(3, |it| it.parse().unwrap())) {
        let name = seed.to_string();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let id = ScopeId::of(&name);
        let mut generator = Generator { rng, now: 1_800_000_000 * SECOND, last: Vec::new() };
        let mut reader = Generator { rng: ChaCha8Rng::seed_from_u64(!seed), now: generator.now, last: Vec::new() };
        for step in 0..250 {
            let operation = generator.operation(memory.scope(id), step);
            for operation in std::iter::once(operation).chain(reader.maybe(8, Generator::alarm_listing)) {
                let expected = memory.execute(id, generator.now - TOKEN_EPOCH, Rules::default(), &operation);
                let found = execute(&name, generator.now, &operation).await;
                assert!(
                    is_equal(&found, &expected),
                    "seed {seed}, step {step}: {operation:?}\n{found:?}\n{expected:?}"
                );
                seen.extend(cases(&expected));
            }
        }
    }
    assert_eq!(
        Vec::from_iter(seen),
        [
            "ahead",
            "carried",
            "claimed",
            "cut",
            "edited",
            "full",
            "large",
            "large and uncounted",
            "repeated",
            "retried",
            "soon",
            "superseded"
        ]
    );
}

fn is_equal(one: &Answer, other: &Answer) -> bool {
    match (one, other) {
        (Answer::Committed { now, results }, Answer::Committed { now: at, results: all }) => {
            (now, results) == (at, all)
        }
        (Answer::Messages { now, messages }, Answer::Messages { now: at, messages: all }) => {
            (now, messages) == (at, all)
        }
        _ => format!("{one:?}") == format!("{other:?}"),
    }
}

/// Names what an answer shows of the cases that the test must reach.
fn cases(answer: &Answer) -> Vec<&'static str> {
    let results = match answer {
        Answer::Committed { results, .. } => results,
        Answer::Polled(polled) if matches!(polled.scanned, Scanned::UpTo((1.., _))) => return vec!["cut"],
        Answer::Polled(polled) if polled.wakes.len() > 1 => return vec!["claimed"],
        Answer::Edited(2..) => return vec!["edited"],
        _ => return Vec::new(),
    };
    let cases = results.iter().map(|it| (it, &it.fetched.messages)).flat_map(|(result, rows)| {
        [
            (result.fetched.lookahead_from.is_some_and(|(_, id)| rows.iter().any(|row| row.id == id)), "ahead"),
            (!result.carried.is_empty(), "carried"),
            (rows.len() == FETCH_MAX, "full"),
            (rows.iter().any(|row| row.content.body.len() >= 32_768), "large"),
            (rows.iter().any(|row| row.fetched.is_none() && row.content.body.len() >= 32_768), "large and uncounted"),
            (!rows.is_empty() && result.wake_at.is_none(), "repeated"),
            (rows.iter().any(|row| row.error.is_some() && row.attempts > 1), "retried"),
            (result.wake_call_at.is_some(), "soon"),
            (result.saved == Saved::Superseded, "superseded"),
        ]
    });
    cases.filter_map(|(holds, case)| holds.then_some(case)).collect()
}

impl Generator {
    fn content(&mut self, alarm: Option<Arc<str>>) -> Content {
        let len = self.maybe(10, |it| it.pick(&[32_768, 65_536])).unwrap_or(self.below(3) as usize);
        Content { alarm, name: self.name(), body: vec![b'a' + self.below(26) as u8; len].into() }
    }

    /// Returns none, some or all of the messages to a child, and sometimes one that does not exist.
    fn ids(&mut self, scope: &MemoryScope, key: &ChildKey) -> BTreeSet<MessageId> {
        let share = self.pick(&[0, 0, 1, 3]);
        let missing = self.maybe(20, |_| MessageId::new(9, 9, 9));
        let rows = scope.messages.rows().values().filter(|row| row.to == *key && self.below(3) < share);
        rows.map(|row| row.id).chain(missing).collect()
    }

    fn alarm_listing(&mut self) -> Operation {
        let mut ranges = Vec::new();
        for _ in 0..self.pick(&[1, 3]) {
            let (first, last) = self.pick(&[("", "~"), ("a", "a"), ("a\0", "~"), ("b", "a")]);
            ranges.push(AlarmRange { of: self.key(), first: first.into(), last: last.into() });
        }
        let last_scheduled_second = self.maybe(2, |generator| generator.time() / 1_000_000);
        Operation::ListAlarms(AlarmQuery { ranges, count_max: self.pick(&[1, 1_000]), last_scheduled_second })
    }

    fn operation(&mut self, scope: &MemoryScope, step: u64) -> Operation {
        let steps = [1, 300_000, 500_000, 1_000_000, 1_000_000, -700_000, 30_000_000, 3_600_000_000];
        self.now = self.now.saturating_add_signed(self.maybe(4, |it| it.pick(&steps)).unwrap_or(0));
        match self.below(28) {
            0..3 => {
                let loads = self.each(|_, key| Load { key, ..first_load("a", step) });
                Operation::Load { instance: InstanceId::new(1), floor: FLOOR, loads }
            }
            3..7 => Operation::Poll {
                reports_outside: self.below(2) == 0,
                count_max: self.pick(&[0, 2, 9]),
                counts_overdue: self.below(2) == 0,
                scan: self.scan(scope),
            },
            7 | 8 => {
                let after = scope.messages.rows().values().nth(self.below(30) as usize).map(|row| (row.due, row.id));
                let to = Vec::from_iter((0..self.pick(&[0, 0, 1, 3])).map(|_| self.key()));
                Operation::ListMessages(MessageQuery { to, after, count_max: self.pick(&[2, 1_000]) })
            }
            9..12 => Operation::EditMessages(self.edit(scope)),
            12 => Operation::Save(self.each(|it, key| it.save(scope, key))),
            13 => {
                let key = self.key();
                Operation::Erase {
                    floor: FLOOR,
                    slots: vec![(key.clone(), self.save(scope, key).token)],
                    with_keys: false,
                }
            }
            14 => Operation::Inspect(self.each(|_, key| (key, None))),
            15 | 16 => Operation::Commit(self.last.clone()),
            _ => {
                self.last = self.each(|it, key| it.commit(scope, key));
                Operation::Commit(self.last.clone())
            }
        }
    }

    fn scan(&mut self, scope: &MemoryScope) -> Scan {
        let wakes = Vec::from_iter(scope.messages.wakes());
        if wakes.is_empty() || self.below(3) == 0 {
            return Scan::default();
        }
        let (key, wake) = self.pick(&wakes);
        let from = self.pick(&[(0, None), (wake.at, None), (wake.at, Some(key.id().clone()))]);
        let groups: Vec<WakeGroup> = (0..self.below(3)).map(|_| self.pick(&wakes).1.group()).collect();
        Scan { from, groups, is_inverted: self.below(2) == 0 }
    }

    fn edit(&mut self, scope: &MemoryScope) -> Edit {
        let ids = self.each(|it, key| it.ids(scope, &key)).into_iter();
        match self.below(3) {
            0 => Edit::Retry(Vec::from_iter(BTreeSet::from_iter(ids.flatten()))),
            // One for each child. PostgreSQL sets the wake time once, so it skips the times of the other deleted messages.
            1 => Edit::Delete(Vec::from_iter(BTreeSet::from_iter(ids.filter_map(|mut ids| ids.pop_first())))),
            _ => Edit::Put((0..self.below(5) as u32).map(|position| self.imported(position)).collect()),
        }
    }

    fn imported(&mut self, position: u32) -> Listed {
        let id = MessageId::new(1, self.below(3), position);
        let alarm = self.maybe(2, Self::name);
        let due = self.time();
        let to = self.key();
        let content = self.content(alarm);
        let next_at = due.max(self.time());
        let attempts = self.pick(&[0, 1, 11, 70]);
        let error = self.maybe(2, Self::name);
        (MessageRow { id, to, content, due, next_at, attempts, error, fetched: None }, self.spec())
    }

    fn lookahead(&mut self, scope: &MemoryScope, key: &ChildKey) -> Lookahead {
        let own = scope.messages.rows().values().filter(|row| row.to == *key);
        let mut positions = Vec::from_iter(own.map(|row| (row.next_at, row.id)));
        positions.push((self.time(), MessageId::MIN));
        let from = self.maybe(2, |generator| generator.pick(&positions)).unwrap_or((0, MessageId::MIN));
        Lookahead { for_alarms: self.below(2) == 0, from }
    }

    fn commit(&mut self, scope: &MemoryScope, key: ChildKey) -> Commit {
        let mut save = self.save(scope, key.clone());
        let fetch = (self.below(3) > 0).then(|| self.ids(scope, &key));
        let mut exchange = Exchange { fetch, ..Exchange::default() };
        exchange.failures = self.ids(scope, &key).into_iter().take(3).map(|id| (id, self.name())).collect();
        let is_failed = |id: &MessageId| exchange.failures.iter().any(|(failed, _)| failed == id);
        exchange.returns =
            self.maybe(3, |it| it.ids(scope, &key)).into_iter().flatten().filter(|id| !is_failed(id)).collect();
        exchange.cursor = self.maybe(2, Self::time).unwrap_or(0);
        if exchange.fetch.is_some() {
            exchange.uncounted_after = self.maybe(2, |generator| generator.maybe(2, Self::time).unwrap_or(0));
            exchange.lookahead = self.maybe(3, |generator| generator.lookahead(scope, &key));
        }
        if self.below(3) == 0 {
            save.state = None;
            exchange.keeps_state = true;
        }
        if !exchange.keeps_state || self.below(3) == 0 {
            let changes = &mut exchange.changes;
            let alarm = self.maybe(3, Self::name).filter(|_| save.state.is_some() || exchange.keeps_state);
            changes.done = self.ids(scope, &key);
            changes.cancels = self.maybe(4, Self::name).into_iter().chain(alarm.clone()).collect();
            for alarm in (0..self.below(4)).map(|_| None).chain(alarm.map(Some)) {
                let to = if alarm.is_some() { key.clone() } else { self.key() };
                let spec = self.spec();
                let due = self.maybe(2, Self::time);
                let content = self.content(alarm);
                let is_many = content.alarm.is_none() && content.body.is_empty() && self.below(16) == 0;
                let deferred_until = self.maybe(4, Self::time).filter(|_| content.alarm.is_some());
                let send = Outgoing { to, spec, due, deferred_until, is_only_scheduled: self.below(2) == 0, content };
                changes.sends.extend(vec![send; if is_many { FETCH_MAX + 2 } else { 1 }]);
            }
        }
        let confirmed = save.number - 2 + u64::from(self.below(20) == 0);
        Commit { save, confirmed, spec: self.spec(), exchange: exchange.into() }
    }
}
