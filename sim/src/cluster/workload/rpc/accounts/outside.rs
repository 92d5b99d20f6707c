//! Users who send accounts messages from outside. They reach the database directly, as SQL does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::InstanceId;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::messages::{TIME_MAX, micros};
use haulout::proto::store::outside::{self, Admission, OutsideRow};
use haulout::proto::store::request_keys::{Digest, GENERATED_BYTES, GENERATED_PREFIX, KeyChoice};
use haulout::proto::store::{Answer, Operation};

use crate::NodeIdx;
use crate::checker::message_log::{Fate, Sent, index_in};
use crate::cluster::Cluster;
use crate::scenario::MessagePlan;

/// The sender of all of them, which stands for their order.
const SENDER: &str = "outside";

/// A message from outside that its sender may repeat.
pub(crate) struct OutsideSend {
    row: OutsideRow,
    /// When it was first sent, by the store's clock.
    at: u64,
}

/// Returns the key of the message with this index.
fn key_of(index: usize, is_generated: bool) -> Vec<u8> {
    let mut key = (index as u64).to_le_bytes().to_vec();
    if is_generated {
        key.insert(0, GENERATED_PREFIX);
        key.resize(GENERATED_BYTES, 0);
    }
    key
}

impl Cluster {
    /// Lets the processes of a node sweep, and says for how long keys are kept, and whether they opt in to messages from outside.
    pub(crate) fn use_outside_on(&mut self, name: &str, (retention, opts_in): (Duration, bool)) {
        self.accounts.retention = retention;
        self.accounts.outside.insert(name.into(), opts_in);
    }

    pub(crate) fn sweeps(&self, node: NodeIdx, instance: InstanceId) -> bool {
        self.uses_messages(instance) && self.accounts.outside.contains_key(self.name(node))
    }

    pub(super) fn begin_outside(&mut self, at: NodeIdx) {
        let Some(&opts_in) = self.accounts.outside.get(self.name(at)) else { return };
        let (scope, retention) = (self.scope(), self.accounts.retention);
        self.with_node(at, |node, _| {
            node.use_sweeps(scope);
            if opts_in {
                node.accept_outside(scope, Vec::new(), retention);
            }
        });
    }

    /// Sends messages with keys, which are generated ones if they have a time. Returns those that are stored.
    pub(crate) fn send_from_outside(&mut self, plan: &MessagePlan, within: Option<Duration>) -> Vec<OutsideSend> {
        plan.names().iter().filter_map(|to| self.send_one_from_outside(to, plan, within)).collect()
    }

    fn send_one_from_outside(&mut self, to: &str, plan: &MessagePlan, within: Option<Duration>) -> Option<OutsideSend> {
        let spec = plan.spec.as_ref().and_then(|spec| spec.spec(to).ok()?.into_on_demand().ok()).map(Arc::new);
        let to = ChildId::new(to).ok()?;
        let from = ChildId::new(SENDER).ok()?;
        let now = self.store_clock();
        let index = self.messages.sent.len();
        let [due, deadline] = [plan.after, within].map(|after| after.map(|after| now + micros(after)));
        let row = OutsideRow {
            to: ChildKey::new(to.clone()),
            spec: spec.clone(),
            name: "credit".into(),
            body: (index as u64).to_le_bytes().to_vec().into(),
            due,
            key: Some(key_of(index, within.is_some()).into()),
            digest: Digest(0),
            deadline,
            sent: None,
        };
        self.append_outside(&row).then_some(())?;
        let (delay, fate) = (plan.after.unwrap_or_default(), Fate::default());
        self.messages.sent.push(Sent { at: self.now, from, to, spec, cents: 0, alarm: None, due, delay, fate });
        self.accounts.plans.push(plan.clone());
        if within.is_none() {
            self.accounts.with_user_key.insert(index);
        }
        Some(OutsideSend { row, at: now })
    }

    /// Sends them again. The copy of a message with a generated key may arrive at any time. A user's key is promised only for its
    /// retention, and until it is deleted.
    pub(crate) fn repeat_from_outside(&mut self, sends: &[OutsideSend]) {
        for OutsideSend { row, at } in sends {
            let is_kept = self.accounts.with_user_key.contains(&index_in(&row.body));
            let is_promised = is_kept && self.store_clock() <= at + micros(self.accounts.retention);
            if row.deadline.is_some() || is_promised {
                self.append_outside(row);
            }
        }
    }

    /// Deletes the keys of an account. That frees the keys which users have given to messages that are no longer pending.
    ///
    /// It does nothing while a copy of such a message waits to be moved, because that copy would rightly count as a new message.
    pub(crate) fn delete_keys(&mut self, of: &ChildId) {
        let pending = self.pending_messages();
        let moved = self.messages.transactions.iter().flat_map(|transaction| &transaction.moved);
        let is_freed = |index: &usize| {
            let has_user_key = self.accounts.with_user_key.contains(index);
            has_user_key && self.messages.sent[*index].to == *of && !pending.contains(index)
        };
        let freed: BTreeSet<usize> = moved.copied().filter(is_freed).collect();
        if self.waiting_outside().values().any(|index| freed.contains(index)) {
            return;
        }
        self.accounts.with_user_key.retain(|index| !freed.contains(index));
        let choice = KeyChoice::ExpiringBy(TIME_MAX);
        self.execute_for_operator(&Operation::DeleteKeys { of: ChildKey::new(of.clone()), choice });
    }

    fn append_outside(&mut self, row: &OutsideRow) -> bool {
        let answer =
            self.execute_for_operator(&Operation::Send { messages: vec![row.clone()], admission: Admission::OptedIn });
        matches!(answer, Some(Answer::Sent { results, .. }) if results == [outside::Sent::Done])
    }
}
