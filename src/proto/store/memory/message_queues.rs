//! The messages and wake times of a store in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::Transaction;
use crate::admin::OVERDUE_MAX;
use crate::proto::crdt::ChildKey;
use crate::proto::store::TOKEN_EPOCH;
use crate::proto::store::messages::{
    AlarmRange, MessageId, MessageQuery, MessageRow, QueuePosition, Wake, WakePosition,
};
use crate::proto::store::transactions::{MessageTables, Result, Visit};

/// The messages of one scope, with the same indexes as in a database.
#[derive(Clone, Debug, Default)]
pub struct MemoryMessages {
    rows: BTreeMap<MessageId, MessageRow>,
    queues: BTreeSet<(ChildKey, u64, MessageId)>,
    by_due: BTreeSet<(u64, MessageId)>,
    alarms: BTreeMap<(ChildKey, String), MessageId>,
    wakes: BTreeMap<ChildKey, Wake>,
    by_wake: BTreeSet<WakePosition>,
}

impl MemoryMessages {
    /// Returns all messages.
    pub fn rows(&self) -> &BTreeMap<MessageId, MessageRow> {
        &self.rows
    }

    /// Returns all wake rows.
    pub fn wakes(&self) -> &BTreeMap<ChildKey, Wake> {
        &self.wakes
    }

    /// Returns the due time and the id of each message to a child.
    fn positions_of(&self, key: &ChildKey) -> BTreeSet<(u64, MessageId)> {
        let from = self.queues.range((key.clone(), 0, MessageId::new(0, 0, 0))..);
        from.take_while(|(to, ..)| to == key).map(|(_, _, id)| (self.rows[id].due, *id)).collect()
    }
}

fn alarm_of(row: &MessageRow) -> Option<(ChildKey, String)> {
    row.content.alarm.as_ref().map(|name| (row.to.clone(), name.to_string()))
}

impl MessageTables for Transaction<'_> {
    fn now(&mut self) -> u64 {
        TOKEN_EPOCH + self.clock
    }

    fn message(&mut self, id: MessageId) -> Result<Option<MessageRow>> {
        Ok(self.scope.messages.rows.get(&id).cloned())
    }

    fn set_message(&mut self, id: MessageId, row: Option<&MessageRow>) -> Result<()> {
        let all = &mut self.scope.messages;
        if let Some(old) = all.rows.remove(&id) {
            if let Some(alarm) = alarm_of(&old) {
                all.alarms.remove(&alarm);
            }
            all.by_due.remove(&(old.due, id));
            all.queues.remove(&(old.to, old.next_at, id));
        }
        if let Some(row) = row {
            if let Some(alarm) = alarm_of(row) {
                all.alarms.insert(alarm, id);
            }
            all.by_due.insert((row.due, id));
            all.queues.insert((row.to.clone(), row.next_at, id));
            all.rows.insert(id, row.clone());
        }
        Ok(())
    }

    fn alarms(&mut self, key: &ChildKey, name: Option<&str>) -> Result<Vec<MessageId>> {
        let from = self.scope.messages.alarms.range((key.clone(), name.unwrap_or_default().to_owned())..);
        let named = from.take_while(|((to, other), _)| to == key && name.is_none_or(|name| name == other));
        Ok(named.map(|(_, id)| *id).collect())
    }

    fn alarms_in(&mut self, range: &AlarmRange, visit: Visit<'_, MessageRow>) -> Result<()> {
        let all = &self.scope.messages;
        for ((to, name), id) in all.alarms.range((range.of.clone(), range.first.to_string())..) {
            if *to != range.of || **name > *range.last || !visit(all.rows[id].clone()) {
                break;
            }
        }
        Ok(())
    }

    fn queue(&mut self, key: &ChildKey, from: u64, visit: Visit<'_, MessageRow>) -> Result<()> {
        let all = &self.scope.messages;
        for (to, _, id) in all.queues.range((key.clone(), from, MessageId::MIN)..) {
            if to != key || !visit(all.rows[id].clone()) {
                break;
            }
        }
        Ok(())
    }

    fn positions(
        &mut self,
        key: &ChildKey,
        from: QueuePosition,
        visit: Visit<'_, (QueuePosition, bool)>,
    ) -> Result<()> {
        let all = &self.scope.messages;
        let (from_time, from_id) = from;
        for (to, next_at, id) in all.queues.range((key.clone(), from_time, from_id)..) {
            if to != key || !visit(((*next_at, *id), all.rows[id].content.alarm.is_some())) {
                break;
            }
        }
        Ok(())
    }

    fn by_due(&mut self, to: Option<&ChildKey>, query: &MessageQuery, visit: Visit<'_, MessageRow>) -> Result<()> {
        let all = &self.scope.messages;
        let of_receiver = to.map(|to| all.positions_of(to));
        let positions = of_receiver.as_ref().unwrap_or(&all.by_due);
        for (_, id) in positions.range((query.after.map_or(Unbounded, Excluded), Unbounded)) {
            if !visit(all.rows[id].clone()) {
                break;
            }
        }
        Ok(())
    }

    fn count_due(&mut self, by: u64) -> Result<(u64, Option<u64>)> {
        let mut due = self.scope.messages.by_due.iter().map(|(due, _)| *due).take_while(|due| *due <= by);
        let count = due.clone().take(OVERDUE_MAX as usize).count() as u64;
        let earliest = due.next();
        Ok((count, earliest))
    }

    fn wake(&mut self, key: &ChildKey) -> Result<Option<Wake>> {
        Ok(self.scope.messages.wakes.get(key).cloned())
    }

    fn set_wake(&mut self, key: &ChildKey, wake: Option<&Wake>) -> Result<()> {
        let all = &mut self.scope.messages;
        if let Some(old) = all.wakes.get(key) {
            all.by_wake.remove(&(old.at, Some(key.id().clone())));
        }
        if let Some(wake) = wake {
            all.by_wake.insert((wake.at, Some(key.id().clone())));
        }
        super::set(&mut all.wakes, key.clone(), wake)
    }

    fn wakes(&mut self, from: &WakePosition, visit: Visit<'_, (ChildKey, Wake)>) -> Result<()> {
        let all = &self.scope.messages;
        let keys = all.by_wake.range((Excluded(from), Unbounded)).filter_map(|(_, id)| id.clone().map(ChildKey::new));
        for key in keys {
            let wake = all.wakes[&key].clone();
            if !visit((key, wake)) {
                break;
            }
        }
        Ok(())
    }
}
