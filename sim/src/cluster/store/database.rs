//! The simulated databases. They carry out requests in memory, and record every commit in the log from which the checker learns what was
//! stored when. They also have faults of their own: rows can be locked, the clock can be stepped, and a backup can be restored.

use std::collections::{BTreeMap, BTreeSet};

use haulout::ChildId;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::memory::{MemoryScope, MemoryStore};
use haulout::proto::store::{Answer, Basis, Grant, Load, Operation, TOKEN_EPOCH, notice_key};
use haulout::proto::{InstanceId, Rules, RunId, ScopeId, Time};

use super::Stores;
use crate::checker::store_log::{Effect, Issue, NEVER, Restore, RowChange, SessionLog, StoreFault, StoreLog};
use crate::cluster::{Cluster, NodeIdx, Options};

/// The clock of a database at the beginning of every simulation: 2025-01-01, in microseconds since 2020.
const CLOCK_AT_ZERO: u64 = 157_852_800_000_000;

/// The tables of every database by its id, with the clock and the faults that the databases share.
#[derive(Default)]
pub(super) struct Databases {
    /// The id of the store of the cluster.
    pub(super) main: Option<u64>,
    by_id: BTreeMap<u64, MemoryStore>,
    /// Counts the restarts and restores.
    generation: u64,
    clock_offset_us: i64,
    clock_offset_us_max: i64,
    /// The index of the fault that keeps the rows locked.
    locked: Option<usize>,
    /// A second server with a copy of the cluster's store, and the instances that reach it. What it commits is not in the log.
    copy: MemoryStore,
    on_copy: BTreeSet<InstanceId>,
    /// Whether any instance has ever reached the copy.
    has_used_copy: bool,
}

/// A copy of the store.
#[derive(Clone, Debug)]
pub struct Backup {
    taken: Time,
    store: MemoryStore,
}

/// The databases at one moment, with the log of what they do. It reaches no node, no network and no event queue.
pub(crate) struct DatabaseView<'a> {
    pub(in crate::cluster) now: Time,
    pub(super) main_scope: ScopeId,
    rules: Rules,
    databases: &'a mut Databases,
    pub(super) log: &'a mut StoreLog,
}

impl Cluster {
    /// Returns the tables that the store has for a scope.
    pub fn stored(&self, scope: ScopeId) -> MemoryScope {
        self.back_up_store().store.scope(scope).clone()
    }

    /// Returns a copy of the store.
    pub fn back_up_store(&self) -> Backup {
        let databases = &self.stores.databases;
        let store = databases.main.and_then(|id| databases.by_id.get(&id)).cloned().unwrap_or_default();
        Backup { taken: self.now, store }
    }

    /// Replaces the store with a backup, which loses all later commits.
    pub fn restore_store(&mut self, backup: Backup) {
        let Some(id) = self.stores.databases.main else { return };
        self.database().restore(id, backup);
        self.lead_recorder().note_restore();
    }

    /// Starts a second database server with a copy of the store. The original keeps running.
    pub fn copy_store(&mut self) {
        self.stores.databases.copy = self.back_up_store().store;
    }

    /// Sets whether the running process of a node reaches the [copy](Self::copy_store) in place of the original.
    pub fn use_copy_of_store(&mut self, node: NodeIdx, uses_copy: bool) {
        let instance = self.instance(node).expect("the node is running");
        self.stores.databases.has_used_copy |= uses_copy;
        let on_copy = &mut self.stores.databases.on_copy;
        if uses_copy {
            on_copy.insert(instance);
        } else {
            on_copy.remove(&instance);
        }
    }

    pub(crate) fn has_used_copy_of_store(&self) -> bool {
        self.stores.databases.has_used_copy
    }

    /// Steps the clock of the database, from which it takes its tokens.
    pub fn step_store_clock(&mut self, by_ms: i64) {
        self.database().step_clock(by_ms);
    }

    /// Sets whether transactions of users have locked the rows with the locks and states of all children.
    pub fn lock_store_rows(&mut self, are_locked: bool) {
        self.database().lock_rows(are_locked);
    }

    /// Takes the token of a child as an operator does who changes its state without the nodes.
    pub fn take_token_as_operator(&mut self, id: &ChildId) {
        let basis = Basis::First { run: RunId(1), version: None };
        let load = |key| Load { key, basis, other_kinds: [].into(), takes_large: true };
        let loads = vec![load(ChildKey::new(id.clone())), load(notice_key())];
        let instance = InstanceId::new(self.now.as_nanos());
        self.database().execute_for_operator(&Operation::Load { instance, floor: 0, loads });
    }

    pub(crate) fn database(&mut self) -> DatabaseView<'_> {
        self.stores.database(self.now, &self.options)
    }
}

impl Stores {
    /// Like [`Cluster::database`], for a caller that borrows other parts of the cluster too.
    pub(in crate::cluster) fn database(&mut self, now: Time, options: &Options) -> DatabaseView<'_> {
        DatabaseView {
            now,
            main_scope: ScopeId::of(&options.scope),
            rules: options.sabotage,
            databases: &mut self.databases,
            log: &mut self.log,
        }
    }
}

impl Databases {
    /// Whether this is the id of the store of the cluster.
    pub(super) fn is_main(&self, id: u64) -> bool {
        self.main == Some(id)
    }

    /// Returns the tables of a scope in the store of the cluster.
    pub(super) fn main_tables(&mut self, scope: ScopeId) -> &MemoryScope {
        self.tables(self.main.unwrap_or_default(), scope)
    }

    fn tables(&mut self, id: u64, scope: ScopeId) -> &mut MemoryScope {
        self.by_id.entry(id).or_default().scope(scope)
    }
}

impl DatabaseView<'_> {
    fn restore(&mut self, id: u64, backup: Backup) {
        self.log.restores.push(Restore { backup: backup.taken, at: self.now });
        self.databases.by_id.insert(id, backup.store);
        self.databases.generation += 1;
        for (scope, child) in self.log.rows.keys().cloned().collect::<Vec<_>>() {
            self.note_row(id, scope, &ChildKey::new(child));
        }
    }

    /// Notes that the database has started again. It keeps its data, but its nodes can't know that.
    pub(crate) fn restart(&mut self) {
        self.databases.generation += 1;
        self.log.restarts.push(self.now);
    }

    fn step_clock(&mut self, by_ms: i64) {
        let offset = &mut self.databases.clock_offset_us;
        *offset = offset.saturating_add(by_ms.saturating_mul(1_000));
        self.databases.clock_offset_us_max = self.databases.clock_offset_us_max.max(*offset);
        if by_ms < 0 {
            self.log.clock_steps_back.push(self.now);
        }
    }

    /// Returns what the clock of the database shows, in microseconds since 1970.
    pub(in crate::cluster) fn clock(&self) -> u64 {
        let clock = CLOCK_AT_ZERO + self.now.as_nanos() / 1_000;
        TOKEN_EPOCH + clock.saturating_add_signed(self.databases.clock_offset_us)
    }

    /// Returns by how much that clock is behind its most advanced setting.
    pub(super) fn clock_lag_us(&self) -> u64 {
        self.databases.clock_offset_us_max.abs_diff(self.databases.clock_offset_us)
    }

    /// Undoes the steps that have set that clock back.
    pub(crate) fn correct_clock(&mut self) {
        self.databases.clock_offset_us = self.databases.clock_offset_us_max;
    }

    fn lock_rows(&mut self, are_locked: bool) {
        let locked = &mut self.databases.locked;
        let faults = &mut self.log.faults;
        if let Some(fault) = locked.take() {
            faults[fault].to = self.now;
        }
        if are_locked {
            *locked = Some(faults.len());
            faults.push(StoreFault { node: None, effect: Effect::Other, from: self.now, to: NEVER });
        }
    }

    /// Returns the tables of the main scope in the store of the cluster.
    pub(in crate::cluster) fn main_tables(&mut self) -> &MemoryScope {
        self.databases.main_tables(self.main_scope)
    }

    /// Returns the token with which a child of the main scope can save.
    pub(in crate::cluster) fn stored_token(&mut self, id: &ChildId) -> Option<u64> {
        self.main_tables().slots.get(&ChildKey::new(id.clone())).map(|(slot, _)| slot.token)
    }

    /// Carries out an operation on the main scope in the store of the cluster, whatever the faults.
    pub(in crate::cluster) fn execute_for_operator(&mut self, operation: &Operation) -> Option<Answer> {
        let clock = self.clock() - TOKEN_EPOCH;
        let store = self.databases.by_id.get_mut(&self.databases.main?)?;
        Some(store.execute(self.main_scope, clock, self.rules, operation))
    }

    /// Carries out a request that an instance has sent at `sent`.
    pub(super) fn execute(
        &mut self,
        instance: InstanceId,
        sent: Time,
        scope: ScopeId,
        operation: &Operation,
    ) -> Answer {
        if self.databases.on_copy.contains(&instance) {
            let clock = self.clock() - TOKEN_EPOCH;
            self.databases.copy.generation = u64::MAX;
            return self.databases.copy.execute(scope, clock, self.rules, operation);
        }

        let id = self.log.setups[&instance].id;
        let is_locked = self.databases.locked.is_some();
        let tables = self.databases.tables(id, scope);
        tables.busy = if is_locked { tables.slots.keys().cloned().collect() } else { Default::default() };
        let token_of = |tables: &MemoryScope, key| tables.slots.get(key).map(|(slot, _)| slot.token);
        let loads = if let Operation::Load { loads, .. } = operation { &loads[..] } else { &[] };
        let tokens_before: Vec<_> = loads.iter().map(|load| token_of(tables, &load.key)).collect();

        let clock = self.clock() - TOKEN_EPOCH;
        let store = self.databases.by_id.entry(id).or_default();
        store.id = id;
        store.generation = self.databases.generation;
        let answer = store.execute(scope, clock, self.rules, operation);
        if !self.databases.is_main(id) {
            return answer;
        }

        let at = self.now;
        let issue =
            |key: &ChildKey, token, grant| Issue { scope, id: key.id().clone(), token, sent, at, instance, grant };
        for (load, before) in loads.iter().zip(tokens_before) {
            if let Some(token) = token_of(self.databases.tables(id, scope), &load.key)
                && Some(token) != before
            {
                self.log.issues.push(issue(&load.key, token, None));
            }
        }
        if let (Operation::Renew(renewal), Answer::Renewed(renewed)) = (operation, &answer) {
            for ((key, version), grant) in renewal.acquire.iter().zip(&renewed.grants) {
                if let Grant::Token(token) = grant {
                    self.log.issues.push(issue(key, *token, Some((*version, renewal.session))));
                }
            }
        }
        self.note_commit(id, scope, instance, operation, &answer);
        answer
    }

    /// Records what a request has done to rows and sessions.
    fn note_commit(&mut self, id: u64, scope: ScopeId, instance: InstanceId, operation: &Operation, answer: &Answer) {
        let now = self.now;
        let log = &mut *self.log;
        let mut end_session = |id: &u64| {
            if let Some(session) = log.sessions.get_mut(id) {
                session.ended = session.ended.min(now);
            }
        };

        match (operation, answer) {
            (Operation::Write { changes, .. }, _) => {
                for change in changes {
                    let versions = self.log.versions.entry((scope, change.key.id().clone())).or_default();
                    if let Some(new) = &change.record
                        && versions.iter().all(|version| version.dot != new.dot)
                    {
                        versions.push(new.clone());
                    }

                    // An update that another row has kept out has not taken effect, and its node has yet to repeat it.
                    let stored = self.databases.tables(id, scope).rows.get(&change.key).map(|row| row.record.dot);
                    let is_kept_out =
                        matches!((&change.record, stored), (Some(new), Some(stored)) if new.dot != stored);
                    if !is_kept_out {
                        for dot in &change.removed {
                            self.log.removals.entry((scope, *dot)).or_insert(now);
                        }
                    }
                    self.note_row(id, scope, &change.key);
                }
            }
            (_, Answer::Opened { id, .. }) => {
                log.sessions.insert(*id, SessionLog { scope, instance, renewals: Vec::new(), ended: NEVER });
            }
            (Operation::Renew(renewal), Answer::Renewed(renewed)) => {
                for (id, _) in &renewal.expire {
                    if renewed.sessions.iter().all(|session| session.id != *id) {
                        end_session(id);
                    }
                }
                if renewal.is_settled
                    && let Some(own) = log.sessions.get_mut(&renewal.session)
                {
                    own.renewals.push(now);
                }
            }
            (Operation::Close(id), _) => end_session(id),
            _ => {}
        }
    }

    /// Records the row of a child, if it has changed.
    fn note_row(&mut self, id: u64, scope: ScopeId, key: &ChildKey) {
        let record = self.databases.tables(id, scope).rows.get(key).map(|row| row.record.clone());
        let changes = self.log.rows.entry((scope, key.id().clone())).or_default();
        if changes.last().and_then(|last| last.record.as_ref()) != record.as_ref() {
            changes.push(RowChange { at: self.now, record });
        }
    }
}
