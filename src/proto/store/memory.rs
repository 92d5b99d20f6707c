//! A store in memory, for the simulator, the test kit, and as the reference in tests. A clone is a backup.

mod actor_data;
mod message_queues;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::transactions::{self, Header, Result, Slot, Tables, Visit};
use super::{ANSWER_BYTES_TARGET, Answer, LISTED_MAX, Operation, Row, Session};
use crate::proto::crdt::{ChildKey, Seen};
use crate::proto::{Dot, Rules, ScopeId};
use crate::spec::Kind;
pub use actor_data::MemoryRows;
pub use message_queues::MemoryMessages;

/// A store with any number of scopes.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    /// The answer to [`Operation::Identify`].
    pub id: u64,
    /// See [`Renewed::generation`](super::Renewed::generation). The simulator changes it with each restart and restore.
    pub generation: u64,
    /// The last token or session id.
    counter: u64,
    scopes: BTreeMap<ScopeId, MemoryScope>,
}

/// The tables of one scope. They are public, so that a checker can read them.
#[derive(Clone, Debug, Default)]
pub struct MemoryScope {
    /// The header.
    pub header: Header,
    /// The children.
    pub rows: BTreeMap<ChildKey, Row>,
    /// The versions that were seen.
    pub seen: Seen,
    /// The sessions by id.
    pub sessions: BTreeMap<u64, Session>,
    /// The slots, with their saved states.
    pub slots: BTreeMap<ChildKey, (Slot, Option<Bytes>)>,
    /// The kinds of the saved states, each with its token.
    pub kinds: BTreeMap<ChildKey, (u64, Kind)>,
    /// The durable messages.
    pub messages: MemoryMessages,
    /// The tables of actors, the keys of requests, and the messages from outside.
    pub actors: MemoryRows,
    /// The slots that a user's transaction has locked.
    pub busy: BTreeSet<ChildKey>,
}

impl MemoryStore {
    /// Returns the tables of a scope.
    pub fn scope(&mut self, scope: ScopeId) -> &mut MemoryScope {
        self.scopes.entry(scope).or_default()
    }

    /// Carries out an operation while the store's clock shows `clock` microseconds since 2020.
    pub fn execute(&mut self, scope: ScopeId, clock: u64, rules: Rules, operation: &Operation) -> Answer {
        if let Operation::CheckScopes(names) = operation {
            let check = |name: &str| Ok(self.execute(ScopeId::of(name), clock, rules, &Operation::CheckOutside));
            return transactions::check_each(names, check).expect("tables in memory never fail");
        }
        let scope = self.scopes.entry(scope).or_default();
        let mut tables =
            Transaction { id: self.id, generation: self.generation, scope, counter: &mut self.counter, clock };
        transactions::execute(&mut tables, rules, operation).expect("tables in memory never fail")
    }
}

struct Transaction<'a> {
    id: u64,
    generation: u64,
    scope: &'a mut MemoryScope,
    counter: &'a mut u64,
    clock: u64,
}

fn set<K: Ord, V: Clone>(map: &mut BTreeMap<K, V>, key: K, value: Option<&V>) -> Result<()> {
    match value {
        Some(value) => map.insert(key, value.clone()),
        None => map.remove(&key),
    };
    Ok(())
}

/// Passes rows to `visit` until it returns `false`.
fn visit_rows<T>(rows: impl Iterator<Item = T>, visit: Visit<'_, T>) {
    for row in rows {
        if !visit(row) {
            break;
        }
    }
}

impl Tables for Transaction<'_> {
    fn id(&mut self) -> Result<u64> {
        Ok(self.id)
    }

    fn generation(&mut self) -> u64 {
        self.generation
    }

    fn header(&mut self) -> Result<Header> {
        Ok(self.scope.header)
    }

    fn set_header(&mut self, header: Header) -> Result<()> {
        self.scope.header = header;
        Ok(())
    }

    fn row(&mut self, key: &ChildKey) -> Result<Option<Row>> {
        Ok(self.scope.rows.get(key).cloned())
    }

    fn set_row(&mut self, key: &ChildKey, row: Option<&Row>) -> Result<()> {
        set(&mut self.scope.rows, key.clone(), row)
    }

    fn rows(&mut self) -> Result<Vec<(ChildKey, Row)>> {
        Ok(self.scope.rows.clone().into_iter().collect())
    }

    fn has_seen(&mut self, dot: Dot) -> Result<bool> {
        Ok(self.scope.seen.contains(dot))
    }

    fn add_seen(&mut self, dots: &Seen) -> Result<()> {
        self.scope.seen.union(dots);
        Ok(())
    }

    fn seen(&mut self) -> Result<Seen> {
        Ok(self.scope.seen.clone())
    }

    fn sessions(&mut self) -> Result<Vec<Session>> {
        Ok(self.scope.sessions.values().cloned().collect())
    }

    fn set_session(&mut self, id: u64, session: Option<&Session>) -> Result<()> {
        set(&mut self.scope.sessions, id, session)
    }

    fn next_token(&mut self, floor: u64) -> Result<u64> {
        *self.counter = self.clock.max(floor).max(*self.counter) + 1;
        Ok(*self.counter)
    }

    fn slot(&mut self, key: &ChildKey) -> Result<Option<Slot>> {
        Ok(self.scope.slots.get(key).map(|(slot, _)| *slot))
    }

    fn set_slot(&mut self, key: &ChildKey, slot: Slot) -> Result<()> {
        let (stored, _) = self.scope.slots.entry(key.clone()).or_default();
        *stored = slot;
        Ok(())
    }

    fn delete_empty_slot(&mut self, key: &ChildKey) -> Result<()> {
        if self.state(key)?.is_none() {
            self.scope.slots.remove(key);
        }
        Ok(())
    }

    fn state(&mut self, key: &ChildKey) -> Result<Option<Bytes>> {
        Ok(self.scope.slots.get(key).and_then(|(_, state)| state.clone()))
    }

    fn set_state(&mut self, key: &ChildKey, state: Option<&Bytes>) -> Result<()> {
        if let Some((_, saved)) = self.scope.slots.get_mut(key) {
            *saved = state.cloned();
        }
        Ok(())
    }

    fn kind(&mut self, key: &ChildKey) -> Result<Option<(u64, Kind)>> {
        Ok(self.scope.kinds.get(key).cloned())
    }

    fn set_kind(&mut self, key: &ChildKey, kind: Option<(u64, &Kind)>) -> Result<()> {
        let kind = kind.map(|(token, kind)| (token, kind.clone()));
        set(&mut self.scope.kinds, key.clone(), kind.as_ref())
    }

    fn states_after(&mut self, after: Option<&ChildKey>) -> Result<Vec<(ChildKey, Bytes)>> {
        let states = self.scope.slots.iter().filter_map(|(key, (_, state))| Some((key.clone(), state.clone()?)));
        let mut states: Vec<_> = states.filter(|(key, _)| after.is_none_or(|after| key.id() > after.id())).collect();
        states.sort_by(|(one, _), (other, _)| one.id().cmp(other.id()));

        let mut bytes = 0;
        let mut count = 0;
        for (_, state) in &states {
            if count == LISTED_MAX || bytes > ANSWER_BYTES_TARGET {
                break;
            }
            bytes += state.len();
            count += 1;
        }
        states.truncate(count);
        Ok(states)
    }

    fn ids_between(&mut self, after: &[u8], before: &[u8]) -> Result<Vec<ChildKey>> {
        let saved = self.scope.slots.iter().filter(|(_, (_, state))| state.is_some()).map(|(key, _)| key.clone());
        let mut ids = Vec::from_iter(saved.filter(|key| after < key.id().as_bytes() && key.id().as_bytes() < before));
        ids.sort_by(|one, other| one.id().cmp(other.id()));
        ids.truncate(LISTED_MAX);
        Ok(ids)
    }

    fn is_busy(&mut self, key: &ChildKey) -> bool {
        self.scope.busy.contains(key) && self.scope.slots.contains_key(key)
    }
}
