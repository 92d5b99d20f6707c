//! Compares each back end with the store in memory, on random operations.

use std::collections::BTreeSet;

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::support::{Place, Scope, dot, key, record, session};
use crate::proto::crdt::ChildKey;
use crate::proto::store::memory::{MemoryScope, MemoryStore};
use crate::proto::store::{Answer, Basis, Change, Load, Operation, Renewal, Renewed, Save};
use crate::proto::{Dot, InstanceId, Rules, RunId, ScopeId};
use crate::runtime::store::Store;
use crate::spec::Kind;

super::for_each_back_end!(answers_equal_those_of_the_store_in_memory);

/// Above any database's clock, so that both stores count tokens from the same number.
pub(super) const FLOOR: u64 = 1 << 52;

pub(super) const IDS: [&[u8]; 7] =
    [b"a", b"a\0", b"\0", b"'; DROP TABLE slots; --", b"\"{,}\\", b"\xff\xfe", &[b'z'; 255]];

const KINDS: [&str; 3] = ["cart", "cart\0", "'{é,\"}"];

/// Goal: the SQL means what `transactions` does.
async fn answers_equal_those_of_the_store_in_memory(place: Place) {
    let answers = compare(&place.connect().await.store).await;
    for kind in ["OtherKind", "kinds: [Some"].iter() {
        assert!(answers.contains(kind), "no answer had {kind}");
    }
}

/// Sends each operation to the store and to one in memory, and returns all answers.
///
/// Each seed runs in two new scopes, with few ids and versions so that they collide. Every kind of answer must occur.
async fn compare(store: &Store) -> String {
    let mut memory = MemoryStore::default();
    let mut answers = String::new();
    for seed in 0..12 {
        let mut generator = Generator { rng: ChaCha8Rng::seed_from_u64(seed), serial: 0 };
        for step in 0..330 {
            let cluster = if generator.below(5) == 0 { "other\0" } else { "shop" };
            let name = format!("seed '{seed}");
            let id = ScopeId::of(&format!("{cluster}/{name}"));
            let operation = generator.operation(memory.scope(id));
            let expected = describe(memory.execute(id, 0, Rules::default(), &operation));
            let found = Scope::of(store, cluster, &name).run(operation.clone()).await.map(describe);
            assert_eq!(found.as_ref(), Ok(&expected), "seed {seed}, step {step}: {operation:?}");
            answers += &expected;
        }
    }
    let kinds =
        ["SessionGone", "Ignored", "HeldBy", "Token(", "grants: [Over", "Loaded([Over", "Locked", "is_over: true"];
    let more = ["Loaded([Superseded", "Saved([Superseded", "Saved([Done", "runner: Some", "States([(", "rows None"];
    let erased = ["Erased([Done", "Erased([Token", "Some(SlotPosition"];
    for kind in kinds.iter().chain(&more).chain(&erased) {
        assert!(answers.contains(kind), "no answer had {kind}");
    }
    answers
}

fn describe(mut answer: Answer) -> String {
    // Each back end has its own generation.
    if let Answer::Renewed(Renewed { generation, .. }) | Answer::Slots { generation, .. } = &mut answer {
        *generation = 0;
    }
    let Answer::Snapshot(mut snapshot) = answer else { return format!("{answer:?}") };
    for rows in snapshot.rows.iter_mut() {
        rows.sort_by(|one, other| one.0.cmp(&other.0));
    }
    format!("top {} seen {:?} rows {:?}", snapshot.top, snapshot.seen.within(0, 0), snapshot.rows)
}

struct Generator {
    rng: ChaCha8Rng,
    /// Serial numbers are drawn near this one, which rises.
    serial: u64,
}

impl Generator {
    fn below(&mut self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    fn keys(&mut self) -> Vec<ChildKey> {
        let mut taken = BTreeSet::new();
        let count = [0, 1, 1, 1, 2, 4, 9][self.below(7) as usize];
        (0..count).map(|_| key(IDS[self.below(7) as usize])).filter(|key| taken.insert(key.clone())).collect()
    }

    fn each<T>(&mut self, mut make: impl FnMut(&mut Self, ChildKey) -> T) -> Vec<T> {
        self.keys().into_iter().map(|key| make(self, key)).collect()
    }

    fn instance(&mut self) -> InstanceId {
        InstanceId::new([1, 2, u64::MAX - 1][self.below(3) as usize])
    }

    /// Returns the child's version in the store, or a recent one, or one at the limits of a signed integer.
    fn version(&mut self, scope: &MemoryScope, key: &ChildKey) -> Dot {
        match (self.below(12), scope.rows.get(key)) {
            (0..6, Some(row)) => row.record.dot,
            (6, _) => dot(7, [0, 1u64 << 63][self.below(2) as usize].wrapping_add(self.below(4)).wrapping_sub(2)),
            _ => Dot { writer: self.instance(), n: self.serial / 4 + self.below(6) },
        }
    }

    fn token(&mut self, scope: &MemoryScope, key: &ChildKey) -> u64 {
        scope.slots.get(key).map_or(FLOOR, |(slot, _)| slot.token) - u64::from(self.below(6) == 0)
    }

    /// Returns the id and the number of a session, which may not exist.
    fn session(&mut self, scope: &MemoryScope) -> (u64, u64) {
        let at = self.below(scope.sessions.len() as u64 * 8 + 1) as usize / 8;
        scope.sessions.values().nth(at).map_or((FLOOR, 0), |session| (session.id, session.number))
    }

    fn operation(&mut self, scope: &MemoryScope) -> Operation {
        let floor = FLOOR + self.below(2) * self.serial * 3;
        match self.below(32) {
            0 | 1 => Operation::Open { session: session(self.instance().get()), floor },
            2 => Operation::Close(self.session(scope).0),
            3..8 => Operation::Renew(self.renewal(scope, floor)),
            8 => Operation::Read(self.held(scope)),
            9..14 => Operation::Write { instance: self.instance(), top: self.below(999), changes: self.changes(scope) },
            14 => Operation::Snapshot { unless: (self.below(3) == 0).then_some(scope.header.checksum) },
            15..18 => {
                Operation::Load { instance: self.instance(), floor, loads: self.each(|it, key| it.load(scope, key)) }
            }
            18..21 | 28..31 => Operation::Save(self.each(|it, key| it.save(scope, key))),
            21 => Operation::Forget(self.each(|it, key| (key.clone(), it.token(scope, &key)))),
            22 => Operation::Get((0..3).map(|_| key(IDS[self.below(7) as usize])).collect()),
            23..26 => Operation::Inspect(self.held(scope)),
            26 if self.serial.is_multiple_of(3) => Operation::Probe,
            26 if self.serial % 6 == 4 => Operation::ReadLocks(IDS.map(key).into()),
            26 if self.serial % 3 == 1 => Operation::ReadHolders(IDS.map(key).into()),
            26 => Operation::ReadSlots(IDS.map(key).into()),
            27 => Operation::Erase {
                floor,
                slots: self.each(|it, key| (key.clone(), it.token(scope, &key))),
                with_keys: false,
            },
            _ => Operation::List(self.keys().pop().filter(|_| self.below(2) == 0)),
        }
    }

    fn held(&mut self, scope: &MemoryScope) -> Vec<(ChildKey, Option<Dot>)> {
        self.each(|it, key| (key.clone(), (it.below(3) > 0).then(|| it.version(scope, &key))))
    }

    fn kind(&mut self) -> Kind {
        Kind::new(KINDS[self.below(3) as usize]).unwrap()
    }

    fn renewal(&mut self, scope: &MemoryScope, floor: u64) -> Renewal {
        let (session, number) = self.session(scope);
        let expire = (0..self.below(4) / 2).map(|_| self.session(scope)).collect::<Vec<_>>();
        Renewal {
            session,
            number: number + self.below(6),
            is_settled: self.below(2) == 0,
            floor,
            expire: expire.into_iter().map(|(id, number)| (id, number + self.below(2))).collect(),
            release: self.keys(),
            acquire: self.each(|it, key| (key.clone(), it.version(scope, &key))),
        }
    }

    fn changes(&mut self, scope: &MemoryScope) -> Vec<Change> {
        self.serial += 1;
        // No two children have the same version.
        let mut versions = BTreeSet::new();
        self.each(|it, key| {
            let removed = (0..it.below(3)).map(|_| it.version(scope, &key)).collect();
            let version = Some(it.version(scope, &key)).filter(|version| it.below(4) > 0 && versions.insert(*version));
            let mut record = version.map(|version| record(version, IDS[it.below(3) as usize]));
            for record in record.iter_mut() {
                record.over = (it.below(2) == 0).then(|| it.version(scope, &key));
            }
            Change { key, removed, record, runs_here: it.below(3) == 0 }
        })
    }

    fn load(&mut self, scope: &MemoryScope, key: ChildKey) -> Load {
        let basis = match self.below(6) {
            0 | 1 => Basis::Token { token: self.token(scope, &key), number: self.below(5) },
            kind => Basis::First { run: RunId(self.below(3)), version: (kind > 2).then(|| self.version(scope, &key)) },
        };
        Load {
            key,
            basis,
            other_kinds: (0..self.below(3)).map(|_| self.kind()).collect(),
            takes_large: self.below(2) == 0,
        }
    }

    fn save(&mut self, scope: &MemoryScope, key: ChildKey) -> Save {
        // The largest is too large for PostgreSQL to return with its token.
        let len = [None, Some(0), Some(9), Some(9), Some(33_000)][self.below(5) as usize];
        let state = len.map(|len| Bytes::from(vec![b'a' + self.below(26) as u8; len]));
        Save {
            token: self.token(scope, &key),
            number: self.below(6),
            state,
            key,
            kind: (self.below(3) > 0).then(|| self.kind()),
        }
    }
}
