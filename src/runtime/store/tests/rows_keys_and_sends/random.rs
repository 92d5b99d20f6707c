//! Compares each back end with the store in memory, on random operations with rows, keys and messages from outside.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use rand_core::SeedableRng;

use super::number_key;
use crate::proto::crdt::ChildKey;
use crate::proto::store::memory::{MemoryScope, MemoryStore};
use crate::proto::store::messages::{Changes, Commit, Exchange, MessageQuery, Scan};
use crate::proto::store::outside_messages::{AcceptedKind, Admission, OutsideRow, Sent};
use crate::proto::store::request_keys::{Digest, KeyDeletion, KeyLink, KeyRow, RecordedCall, RequestKey};
use crate::proto::store::rows::{Found, Query, Range, RowChanges, RowPosition, RowRead, TableChanges, successor};
use crate::proto::store::{Answer, Load, Operation, TOKEN_EPOCH};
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
        // PostgreSQL reports messages as waiting if the cursor is far behind the numbers that earlier scopes have used.
        execute(&name, generator.now, &Operation::Move { retention: 0, count_max: 1_000 }).await;
        for step in 0..400 {
            let operation = generator.row_operation(memory.scope(id), step);
            let expected = memory.execute(id, generator.now - TOKEN_EPOCH, Rules::default(), &operation);
            seen.extend(cases(&expected));
            let [found, expected] = [execute(&name, generator.now, &operation).await, expected].map(comparable);
            assert!(found == expected, "seed {seed}, step {step}: {operation:.200?}\n{found:.4000}\n{expected:.4000}");
        }
    }
    assert_eq!(Vec::from_iter(seen), ["call", "conflict", "cut", "fenced", "late", "moved", "rows", "unknown"]);
}

/// Leaves out the numbers of messages from outside, which all scopes of a database share, and how much a sweep has found.
fn comparable(answer: Answer) -> String {
    match answer {
        Answer::Outside(rows) => format!("{:?}", Vec::from_iter(rows.into_iter().map(|(_, row)| row))),
        Answer::Messages { messages, .. } => {
            format!(
                "{:?}",
                Vec::from_iter(messages.into_iter().map(|(row, spec)| (row.to, row.content, row.due, spec)))
            )
        }
        Answer::Committed { results, .. } => {
            format!("{:?}", Vec::from_iter(results.iter().map(|it| (it.saved, &it.rejection))))
        }
        // In PostgreSQL, deleting the mark of a table counts as cancelling an alarm, which ends the backoff of polls.
        Answer::Polled(polled) => format!("{:?} {:?} {:?}", polled.outside, polled.overdue, polled.unmoved),
        Answer::Swept(_) => "swept".into(),
        other => format!("{other:?}"),
    }
}

/// Names what an answer shows of the cases that the test must reach.
fn cases(answer: &Answer) -> Vec<&'static str> {
    let case = |found: &Option<Found>| match found {
        None => Some("fenced"),
        Some(Found::Call(call)) => call.as_ref().map(|_| "call"),
        Some(Found::Rows { has_more: true, .. }) => Some("cut"),
        Some(Found::Rows { rows, .. }) => (rows.len() > 1).then_some("rows"),
    };
    match answer {
        Answer::Found(all) => all.iter().filter_map(case).collect(),
        Answer::Moved(moved) if !moved.conflicts.is_empty() => vec!["conflict"],
        Answer::Moved(moved) if moved.count > 1 => vec!["moved"],
        Answer::Sent { results, .. } if results.contains(&Sent::Late) => vec!["late"],
        Answer::Sent { results, .. } if results.contains(&Sent::Unknown) => vec!["unknown"],
        _ => Vec::new(),
    }
}

/// Returns all keys that the rows of the test can have.
fn row_keys() -> Vec<Bytes> {
    let others = [Bytes::from_static(b"\x02\0\xff'\0"), Bytes::from_static(b"\x01\0\x1f")];
    [0, 1, 255, 256].into_iter().map(number_key).chain(others).collect()
}

impl Generator {
    fn row_operation(&mut self, scope: &MemoryScope, step: u64) -> Operation {
        let steps = [1, 1_000_000, -700_000, 30_000_000, 700_000_000];
        self.now = self.now.saturating_add_signed(self.maybe(6, |it| it.pick(&steps)).unwrap_or(0));
        match self.below(40) {
            0..3 => {
                let loads = self.each(|_, key| Load { key, ..first_load("a", step) });
                Operation::Load { instance: InstanceId::new(1), floor: FLOOR, loads }
            }
            3..10 => Operation::ReadRows((0..=self.below(4)).map(|_| self.read(scope)).collect()),
            10 => Operation::Save(self.each(|it, key| it.save(scope, key))),
            11 => {
                let key = self.key();
                let slots = vec![(key.clone(), self.save(scope, key).token)];
                Operation::Erase { floor: FLOOR, slots, with_keys: self.below(2) == 0 }
            }
            12 | 13 => Operation::Commit(self.last.clone()),
            14 => Operation::Sweep { scans: self.below(2) == 0 },
            15..19 => self.listing(),
            19..29 => self.outside_operation(),
            _ => {
                self.last = self.each(|it, key| it.row_commit(scope, key));
                Operation::Commit(self.last.clone())
            }
        }
    }

    fn listing(&mut self) -> Operation {
        match self.below(7) {
            0 => Operation::ListKeys(self.maybe(2, |it| (it.key(), it.request_key()))),
            1 => Operation::ListOutside(0),
            2 => Operation::ListMessages(MessageQuery::page(None, None)),
            3 => Operation::ListIds { after: self.key().id().as_bytes().to_vec().into(), before: vec![0xff].into() },
            _ => {
                let of = self.key();
                let is_one = self.below(2) == 0;
                let after =
                    self.maybe(2, |it| RowPosition { of: of.clone(), table: it.table(), key: it.row_key() }.into());
                Operation::ListRows { of: is_one.then_some(of), after, count_max: self.pick(&[2, 1_000]) }
            }
        }
    }

    fn outside_operation(&mut self) -> Operation {
        match self.below(13) {
            0 => {
                let spec = record(dot(1, 1), &[self.below(2) as u8]).value.spec;
                Operation::Accept([AcceptedKind { spec, requests: vec![self.name()] }].into())
            }
            1 => Operation::Poll { count_max: 9, counts_overdue: true, reports_outside: true, scan: Scan::default() },
            2 => Operation::PutKeys(self.each(|it, to| KeyRow {
                to,
                key: it.request_key(),
                call: it.call(),
                expires: it.time(),
            })),
            12 => Operation::DeleteKeys { of: self.key(), keys: vec![self.request_key()] },
            3..6 => Operation::Move { retention: self.pick(&[0, 20 * SECOND, 900 * SECOND]), count_max: 1_000 },
            _ => {
                let admission = self.pick(&[Admission::Any, Admission::OptedIn, Admission::Known("account".into())]);
                Operation::Send { messages: (0..=self.below(4)).map(|_| self.outside_row()).collect(), admission }
            }
        }
    }

    fn outside_row(&mut self) -> OutsideRow {
        let to = self.key();
        let spec = self.spec();
        let name = self.name();
        let RecordedCall { digest, reply: body } = self.call();
        let due = self.maybe(3, Self::time);
        let deadline = self.maybe(4, Self::time);
        let keys: [&'static [u8]; 5] = [b"k", b"k", b"\0", b"\0", &[0xff; 17]];
        let key = (self.below(4) > 0).then(|| self.pick(&keys).into());
        OutsideRow { to, spec, name, body, due, key, digest, deadline, sent: None }
    }

    fn table(&mut self) -> Arc<str> {
        self.pick(&["a", "a", "B", "'{é,\"}"]).into()
    }

    fn row_key(&mut self) -> Bytes {
        self.pick(&row_keys())
    }

    fn request_key(&mut self) -> RequestKey {
        let key = self.pick(&["k", "\0"]).as_bytes();
        if self.below(4) == 0 { RequestKey::of_message(key) } else { RequestKey::of_call(key) }
    }

    fn call(&mut self) -> RecordedCall {
        let digests = [0, 4, 1, 3, 7, 1 << 24 | 7, 1 << 44 | 3, u64::MAX];
        RecordedCall { digest: Digest(self.pick(&digests)), reply: self.pick(&["", "\0\x07"]).into() }
    }

    fn read(&mut self, scope: &MemoryScope) -> RowRead {
        let key = self.key();
        let save = self.save(scope, key.clone());
        let query = if self.below(3) == 0 {
            Query::Call(self.request_key())
        } else {
            let from = self.maybe(3, Self::row_key).unwrap_or(Range::all().from);
            let range = Range {
                from,
                to: self.maybe(3, Self::row_key).unwrap_or(Range::all().to),
                is_reversed: self.below(2) == 0,
            };
            let has_values = range.is_reversed || self.below(3) > 0;
            Query::Rows { table: self.table(), range, count_max: self.pick(&[1, 2, 1_000]), has_values }
        };
        RowRead { key, token: save.token, confirmed: save.number - 2 + u64::from(self.below(20) == 0), query }
    }

    fn table_changes(&mut self) -> TableChanges {
        let large = Bytes::from(format!("\"{}\"", "x".repeat(600_000)));
        let value = |it: &mut Self| match it.below(150) {
            0 => Some(large.clone()),
            1..30 => None,
            _ => Some(it.pick(&["null", "1.0e0", r#"{"b":"é\\","a":[]}"#]).into()),
        };
        let mut changes = TableChanges { clears: self.below(10) == 0, ..TableChanges::default() };
        while self.below(6) == 0 {
            let range = Range { from: self.row_key(), to: successor(&self.row_key()), is_reversed: false };
            let covered = row_keys().into_iter().filter(|key| (&range.from..&range.to).contains(&key));
            changes.rows.extend(covered.map(|key| (key, None)));
            changes.emptied.push(range);
        }
        for _ in 0..self.below(5) {
            changes.rows.insert(self.row_key(), value(self));
        }
        changes
    }

    fn row_commit(&mut self, scope: &MemoryScope, key: ChildKey) -> Commit {
        let has_state = scope.slots.get(&key).is_some_and(|(_, state)| state.is_some());
        let mut save = self.save(scope, key);
        let keeps_state = self.below(2) == 0;
        save.state = save.state.filter(|_| !keeps_state);
        let count = if save.state.is_some() || keeps_state && has_state { self.below(4) } else { 0 };
        let rows = RowChanges {
            kind: "account".into(),
            drops_all: self.below(20) == 0,
            tables: (0..count).map(|_| (self.table(), self.table_changes())).collect(),
            key_deletion: self.maybe(8, |it| KeyDeletion { own: it.maybe(2, |it| KeyLink::Request(it.name())) }),
            calls: self.maybe(2, |it| (it.request_key(), it.call())).into_iter().collect(),
            retention: self.pick(&[0, 20 * SECOND, 900 * SECOND]),
        };
        let changes = Changes { rows: Some(rows.into()), ..Changes::default() };
        Commit { exchange: Exchange { changes, keeps_state, ..Exchange::default() }.into(), ..save.into() }
    }
}
