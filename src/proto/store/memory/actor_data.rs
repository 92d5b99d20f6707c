//! The tables of actors, the keys of requests and the messages from outside of a store in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{Transaction, set};
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::OVERDUE_MAX;
use crate::proto::store::outside_messages::{OutsideRow, Unmoved, kind_prefix};
use crate::proto::store::request_keys::{KeyRow, RequestKey};
use crate::proto::store::rows::{Range, successor};
use crate::proto::store::transactions::{KeyTables, OutsideTables, Result, RowTables, TableHead, TableId, Visit};
use crate::spec::Spec;

/// Those of one scope.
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
    /// The numbers of those, by their kind.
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
            all.dropped.extend(all.heads.remove(&at).map(|head| head.id));
        }
        Ok(())
    }

    fn tables_from(&mut self, (id, name): (&[u8], &str), visit: Visit<'_, TableHead>) -> Result<()> {
        self.scope.actors.heads.range((id.to_vec(), Arc::from(name))..).all(|(_, head)| visit(head.clone()));
        Ok(())
    }

    fn set_table_row(&mut self, (table, _): (TableId, &str), key: &Bytes, value: Option<&Bytes>) -> Result<()> {
        set(self.scope.actors.rows.entry(table).or_default(), key.clone(), value)
    }

    fn scan(&mut self, table: TableId, range: &Range, visit: Visit<'_, (Bytes, Bytes)>) -> Result<()> {
        let rows = self.scope.actors.rows[&table].range(range.from.clone()..range.to.clone());
        let mut rows = rows.map(|(key, value)| (key.clone(), value.clone()));
        _ = if range.is_reversed { rows.rev().all(visit) } else { rows.all(visit) };
        Ok(())
    }

    fn remove_dropped(&mut self, count_max: usize) -> Result<bool> {
        let MemoryRows { rows, dropped, .. } = &mut self.scope.actors;
        let mut room = count_max;
        let has_found = !dropped.is_empty();
        dropped.retain(|id| {
            let table = rows.entry(*id).or_default();
            room -= std::iter::from_fn(|| table.pop_first()).take(room).count();
            !table.is_empty() || rows.remove(id).is_none()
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

    fn request_keys(&mut self, (id, key): (&[u8], &[u8]), visit: Visit<'_, KeyRow>) -> Result<()> {
        self.scope.actors.keys.range((id.to_vec(), successor(key))..).all(|(_, row)| visit(row.clone()));
        Ok(())
    }

    fn remove_request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<()> {
        set(&mut self.scope.actors.keys, (id_of(to), key.0.clone()), None)
    }

    fn remove_expired_keys(&mut self, before: u64, count_max: usize, spares_repeated: bool) -> Result<usize> {
        let MemoryRows { keys, outside, .. } = &mut self.scope.actors;
        let mut repeated = BTreeSet::new();
        for message in outside.values().filter(|_| spares_repeated) {
            let Some(key) = &message.key else { continue };
            let place = (id_of(&message.to), RequestKey::of_message(key).0);
            if keys.get(&place).is_some_and(|row| message.sent <= Some(row.expires)) {
                repeated.insert(place);
            }
        }
        let mut count = 0;
        keys.retain(|place, row| {
            let goes = row.expires < before && count < count_max && !repeated.contains(place);
            count += usize::from(goes);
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
        self.scope.actors.outside.range(after + 1..).all(|(number, row)| visit((*number, row.clone())));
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
