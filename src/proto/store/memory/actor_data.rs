//! The tables of actors, the keys of requests and the messages from outside of a store in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{Transaction, set, visit_rows};
use crate::admin::OVERDUE_MAX;
use crate::proto::crdt::ChildKey;
use crate::proto::store::outside_messages::{OutsideRow, Unmoved, kind_prefix};
use crate::proto::store::request_keys::{KeyRow, RequestKey};
use crate::proto::store::rows::{Range, successor};
use crate::proto::store::transactions::{KeyTables, OutsideTables, Result, RowTables, TableHead, TableId, Visit};
use crate::spec::Spec;

/// The tables of actors, the keys of requests and the messages from outside of one scope.
#[derive(Clone, Debug, Default)]
pub struct MemoryRows {
    /// By the actor's id and the name.
    heads: BTreeMap<(Vec<u8>, Arc<str>), TableHead>,
    /// Of all tables, dropped or not.
    rows: BTreeMap<TableId, BTreeMap<Bytes, Bytes>>,
    dropped: BTreeSet<TableId>,
    last_table: TableId,
    keys: BTreeMap<(Vec<u8>, Bytes), KeyRow>,
    accepted: BTreeMap<(String, String), Option<Arc<Spec>>>,
    outside: BTreeMap<u64, OutsideRow>,
    /// The numbers of the messages in `outside`, by their kind.
    outside_by_kind: BTreeMap<Bytes, BTreeSet<u64>>,
    last_outside: u64,
}

fn id_of(key: &ChildKey) -> Vec<u8> {
    key.id().as_bytes().to_vec()
}

impl MemoryRows {
    /// Returns the rows of an actor's table.
    pub fn of(&self, of: &ChildKey, name: &str) -> Option<&BTreeMap<Bytes, Bytes>> {
        self.heads.get(&(id_of(of), name.into())).map(|head| &self.rows[&head.id])
    }

    /// Returns the number of rows that wait for a sweep.
    pub fn hidden(&self) -> usize {
        self.dropped.iter().map(|id| self.rows[id].len()).sum()
    }

    /// Returns the messages from outside that are not moved yet.
    pub fn outside(&self) -> &BTreeMap<u64, OutsideRow> {
        &self.outside
    }
}

impl RowTables for Transaction<'_> {
    fn table(&mut self, of: &ChildKey, name: &str) -> Result<Option<TableId>> {
        Ok(self.scope.actors.heads.get(&(id_of(of), name.into())).map(|head| head.id))
    }

    fn create_table(&mut self, of: &ChildKey, kind: &Arc<str>, name: &Arc<str>) -> Result<TableId> {
        let all = &mut self.scope.actors;
        all.last_table += 1;
        let head = TableHead { id: all.last_table, of: of.clone(), kind: kind.clone(), name: name.clone() };
        all.rows.insert(head.id, BTreeMap::new());
        all.heads.insert((id_of(of), name.clone()), head);
        Ok(all.last_table)
    }

    fn drop_tables(&mut self, of: &ChildKey, name: Option<&str>) -> Result<()> {
        let all = &mut self.scope.actors;
        let own = all.heads.range((id_of(of), Arc::from(""))..).take_while(|(_, head)| head.of == *of);
        let named = own.filter(|(_, head)| name.is_none_or(|name| *name == *head.name)).map(|(at, _)| at.clone());
        for at in Vec::from_iter(named) {
            if let Some(head) = all.heads.remove(&at) {
                all.dropped.insert(head.id);
            }
        }
        Ok(())
    }

    fn tables_from(&mut self, id: &[u8], name: &str, visit: Visit<'_, TableHead>) -> Result<()> {
        let heads = self.scope.actors.heads.range((id.to_vec(), Arc::from(name))..);
        visit_rows(heads.map(|(_, head)| head.clone()), visit);
        Ok(())
    }

    fn set_table_row(&mut self, table: TableId, _name: &str, key: &Bytes, value: Option<&Bytes>) -> Result<()> {
        set(self.scope.actors.rows.entry(table).or_default(), key.clone(), value)
    }

    fn scan(&mut self, table: TableId, range: &Range, visit: Visit<'_, (Bytes, Bytes)>) -> Result<()> {
        let rows = self.scope.actors.rows[&table].range(range.from.clone()..range.to.clone());
        let rows = rows.map(|(key, value)| (key.clone(), value.clone()));
        if range.is_reversed {
            visit_rows(rows.rev(), visit);
        } else {
            visit_rows(rows, visit);
        }
        Ok(())
    }

    fn remove_dropped(&mut self, count_max: usize) -> Result<bool> {
        let MemoryRows { rows, dropped, .. } = &mut self.scope.actors;
        let mut room = count_max;
        let has_found = !dropped.is_empty();
        dropped.retain(|id| {
            let table = rows.entry(*id).or_default();
            while room > 0 && !table.is_empty() {
                table.pop_first();
                room -= 1;
            }
            let has_rows = !table.is_empty();
            if !has_rows {
                rows.remove(id);
            }
            has_rows
        });
        Ok(has_found)
    }
}

impl KeyTables for Transaction<'_> {
    fn request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<Option<KeyRow>> {
        Ok(self.scope.actors.keys.get(&(id_of(to), key.0.clone())).cloned())
    }

    fn set_request_key(&mut self, row: &KeyRow) -> Result<()> {
        set(&mut self.scope.actors.keys, (id_of(&row.to), row.key.0.clone()), Some(row))
    }

    fn request_keys(&mut self, id: &[u8], key: &[u8], visit: Visit<'_, KeyRow>) -> Result<()> {
        let keys = self.scope.actors.keys.range((id.to_vec(), successor(key))..);
        visit_rows(keys.map(|(_, row)| row.clone()), visit);
        Ok(())
    }

    fn remove_request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<()> {
        set(&mut self.scope.actors.keys, (id_of(to), key.0.clone()), None)
    }

    fn remove_expired_keys(&mut self, before: u64, count_max: usize, spares_repeated: bool) -> Result<usize> {
        let MemoryRows { keys, outside, .. } = &mut self.scope.actors;
        let mut repeated = BTreeSet::new();
        if spares_repeated {
            for message in outside.values() {
                let Some(key) = &message.key else { continue };
                let place = (id_of(&message.to), RequestKey::of_message(key).0);
                if keys.get(&place).is_some_and(|row| message.sent <= Some(row.expires)) {
                    repeated.insert(place);
                }
            }
        }

        let mut count = 0;
        keys.retain(|place, row| {
            let goes = row.expires < before && count < count_max && !repeated.contains(place);
            if goes {
                count += 1;
            }
            !goes
        });
        Ok(count)
    }
}

impl OutsideTables for Transaction<'_> {
    fn accepted(&mut self, kind: &str, request: &str) -> Result<Option<Option<Arc<Spec>>>> {
        Ok(self.scope.actors.accepted.get(&(kind.into(), request.into())).cloned())
    }

    fn set_accepted(&mut self, kind: &str, request: &str, spec: Option<&Arc<Spec>>) -> Result<()> {
        set(&mut self.scope.actors.accepted, (kind.into(), request.into()), Some(&spec.cloned()))
    }

    fn append_outside(&mut self, row: &OutsideRow) -> Result<()> {
        let all = &mut self.scope.actors;
        all.last_outside += 1;
        let kind = Bytes::copy_from_slice(kind_prefix(&row.to));
        all.outside_by_kind.entry(kind).or_default().insert(all.last_outside);
        set(&mut all.outside, all.last_outside, Some(row))
    }

    fn outside_rows(&mut self, after: u64, visit: Visit<'_, (u64, OutsideRow)>) -> Result<()> {
        let rows = self.scope.actors.outside.range(after + 1..);
        visit_rows(rows.map(|(number, row)| (*number, row.clone())), visit);
        Ok(())
    }

    fn outside_kinds(&mut self) -> Result<Vec<Bytes>> {
        let waiting = self.scope.actors.outside_by_kind.iter().filter(|(_, numbers)| !numbers.is_empty());
        Ok(waiting.map(|(kind, _)| kind.clone()).collect())
    }

    fn outside_rows_of(&mut self, kind: &[u8], visit: Visit<'_, (u64, OutsideRow)>) -> Result<()> {
        let all = &self.scope.actors;
        for number in all.outside_by_kind.get(kind).into_iter().flatten() {
            if !visit((*number, all.outside[number].clone())) {
                break;
            }
        }
        Ok(())
    }

    fn count_outside(&mut self) -> Result<Unmoved> {
        let counted = self.scope.actors.outside.values().take(OVERDUE_MAX as usize);
        Ok(Unmoved { count: counted.len() as u64, oldest: counted.filter_map(|row| row.sent).min() })
    }

    fn last_outside_number(&mut self) -> Result<u64> {
        Ok(self.scope.actors.last_outside)
    }

    fn remove_outside(&mut self, number: u64) -> Result<()> {
        let all = &mut self.scope.actors;
        if let Some(row) = all.outside.remove(&number)
            && let Some(numbers) = all.outside_by_kind.get_mut(kind_prefix(&row.to))
        {
            numbers.remove(&number);
        }
        Ok(())
    }
}
