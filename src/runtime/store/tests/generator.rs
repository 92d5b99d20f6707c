//! What the comparisons with the store in memory share: random parts of operations, and a database whose clock the test sets.

use std::collections::BTreeSet;
use std::sync::Arc;

use chacha20::ChaCha8Rng;
use rand_core::Rng;

use super::random::{FLOOR, IDS};
use super::support::*;
use crate::proto::crdt::ChildKey;
use crate::proto::store::Save;
use crate::proto::store::memory::MemoryScope;
use crate::proto::store::messages::Commit;
#[cfg(feature = "postgres")]
use crate::proto::store::{Answer, Operation};
use crate::spec::Spec;

pub(super) const SECOND: u64 = 1_000_000;

/// Returns a function that runs an operation on a scope of a new store, at a time of its clock.
#[cfg(feature = "postgres")]
pub(super) async fn postgres_with_clock(server: &str) -> impl AsyncFnMut(&str, u64, &Operation) -> Answer {
    let place = Place::postgres(server);
    let admin = crate::runtime::store::postgres::tests::admin().await;
    let store = place.connect().await.store;
    let mut shown = 0;
    let clock = "CREATE SEQUENCE @clock; \
                 CREATE OR REPLACE FUNCTION @clock_micros() RETURNS bigint LANGUAGE sql AS 'SELECT last_value FROM @clock'";
    place.sql(clock).await;
    async move |name, now, operation| {
        if std::mem::replace(&mut shown, now) != now {
            admin.batch_execute(&place.expand(&format!("SELECT setval('@clock', {now})"))).await.unwrap();
        }
        Scope::of(&store, "shop", name).run(operation.clone()).await.unwrap()
    }
}

pub(super) struct Generator {
    pub(super) rng: ChaCha8Rng,
    pub(super) now: u64,
    /// The last commits, to repeat them.
    pub(super) last: Vec<Commit>,
}

impl Generator {
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize].clone()
    }

    pub(super) fn maybe<T>(&mut self, one_in: u64, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.below(one_in) == 0).then(|| make(self))
    }

    pub(super) fn key(&mut self) -> ChildKey {
        key(self.pick(&IDS))
    }

    pub(super) fn each<T>(&mut self, mut make: impl FnMut(&mut Self, ChildKey) -> T) -> Vec<T> {
        let keys = BTreeSet::from_iter((0..self.pick(&[1, 1, 2, 6])).map(|_| self.key()));
        keys.into_iter().map(|key| make(self, key)).collect()
    }

    pub(super) fn name(&mut self) -> Arc<str> {
        self.pick(&["a", "a\0", "'{é,\"}"]).into()
    }

    pub(super) fn time(&mut self) -> u64 {
        self.pick(&[
            0,
            self.now - 30 * SECOND,
            self.now,
            self.now + 1,
            self.now + SECOND / 2,
            self.now + SECOND,
            self.now + 40 * SECOND,
        ])
    }

    pub(super) fn spec(&mut self) -> Option<Arc<Spec>> {
        // The length of a long kind takes two bytes.
        let kinds =
            ["kind".into(), "kin".into(), "k".repeat(130), "k".repeat(129) + "x"].map(|name: String| kind(&name));
        let spec = self.maybe(2, |it| record(dot(1, 1), it.pick(&IDS)).value.spec)?;
        Some(Arc::new(Spec { kind: self.pick(&kinds), ..Spec::clone(&spec) }))
    }

    pub(super) fn save(&mut self, scope: &MemoryScope, key: ChildKey) -> Save {
        let (token, number) = scope.slots.get(&key).map_or((FLOOR, 0), |(slot, _)| (slot.token, slot.number));
        let state = (self.below(6) > 0).then(|| vec![self.below(256) as u8].into());
        let kind = self.maybe(2, |it| kind(&it.name()));
        Save { key, token: token - u64::from(self.below(20) == 0), number: number + 2, state, kind }
    }
}
