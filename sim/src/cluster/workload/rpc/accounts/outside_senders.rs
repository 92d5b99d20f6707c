//! Users who send accounts messages from outside. They reach the database directly, as SQL does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::InstanceId;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::messages::micros;
use haulout::proto::store::outside_messages::{self, AcceptedKind, Admission, OutsideRow, OutsideSetup};
use haulout::proto::store::request_keys::{Digest, GENERATED_BYTES, GENERATED_PREFIX};
use haulout::proto::store::{Answer, Operation};

use super::Accounts;
use crate::NodeIdx;
use crate::checker::message_log::{Fate, Sent};
use crate::cluster::Cluster;
use crate::cluster::store::DatabaseView;
use crate::scenario::{MessagePlan, SpecPlan};

/// The sender of all of them, which stands for their order.
const SENDER: &str = "outside";

/// A message from outside that its sender may repeat.
pub(crate) struct OutsideSend {
    row: OutsideRow,
    /// When it was first sent, by the store's clock.
    at: u64,
}

/// Whether a delete with keys may take the key of a message that is sent at this time. One that is due in an hour stays pending.
fn may_lose_key(row: &OutsideRow, now: u64) -> bool {
    let stays_pending = row.due.is_some_and(|due| due >= now + micros(Duration::from_hours(1)));
    row.deadline.is_none() && !stays_pending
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
    /// Longer than the default, which would fill a run with checks. Polls and checks then both find messages.
    pub(crate) const OUTSIDE_CHECK_INTERVAL: Duration = Duration::from_millis(400);

    /// Lets the processes of a node sweep, and says for how long keys are kept, and whether they opt in to messages from outside.
    pub(crate) fn use_outside_on(&mut self, name: &str, retention: Duration, opts_in: bool) {
        self.accounts.retention = retention;
        self.accounts.outside.insert(name.into(), opts_in);
    }

    pub(crate) fn sweeps(&self, node: NodeIdx, instance: InstanceId) -> bool {
        self.uses_messages(instance) && self.accounts.outside.contains_key(self.name(node))
    }

    pub(super) fn begin_outside(&mut self, at: NodeIdx) {
        let Some(&opts_in) = self.accounts.outside.get(self.name(at)) else { return };
        let scope = self.scope();
        let spec = SpecPlan::default().spec("account").ok().and_then(|spec| spec.into_on_demand().ok());
        let kinds = Vec::from_iter(spec.map(|spec| AcceptedKind { spec: Arc::new(spec), requests: Vec::new() }));
        let setup = OutsideSetup {
            kinds,
            retention: self.accounts.retention,
            check_interval: Some(Cluster::OUTSIDE_CHECK_INTERVAL),
        };
        self.with_node(at, |node, _| {
            node.use_sweeps(scope);
            if opts_in {
                node.accept_outside(scope, setup);
            }
        });
    }

    pub(crate) fn outside_senders(&mut self) -> OutsideSenders<'_> {
        let Accounts { retention, without_keys, plans, .. } = &mut self.accounts;
        let database = self.stores.database(self.now, &self.options);
        OutsideSenders { database, retention: *retention, without_keys, sent: &mut self.messages.sent, plans }
    }
}

/// The senders outside the cluster. They have the database and the record of sent messages, and reach no node.
pub(crate) struct OutsideSenders<'a> {
    database: DatabaseView<'a>,
    /// For how long the store keeps the key of a message.
    retention: Duration,
    /// The accounts whose keys may be deleted at any time.
    without_keys: &'a mut BTreeSet<ChildId>,
    sent: &'a mut Vec<Sent>,
    plans: &'a mut Vec<MessagePlan>,
}

impl OutsideSenders<'_> {
    /// Sends messages with keys, which are generated ones if they have a time. Returns those that are stored.
    pub(crate) fn send(&mut self, plan: &MessagePlan, within: Option<Duration>) -> Vec<OutsideSend> {
        let mut stored = Vec::new();
        for to in &plan.names() {
            if let Some(send) = self.send_one(to, plan, within) {
                stored.push(send);
            }
        }
        stored
    }

    fn send_one(&mut self, to: &str, plan: &MessagePlan, within: Option<Duration>) -> Option<OutsideSend> {
        let spec = plan.spec.as_ref().and_then(|spec| spec.spec(to).ok()?.into_on_demand().ok()).map(Arc::new);
        let to = ChildId::new(to).ok()?;
        let from = ChildId::new(SENDER).ok()?;
        let now = self.database.clock();
        let index = self.sent.len();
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
        if !self.append(&row) {
            return None;
        }

        let delay = plan.after.unwrap_or_default();
        let fate = Fate::default();
        self.sent.push(Sent { at: self.database.now, from, to, spec, cents: 0, alarm: None, due, delay, fate });
        self.plans.push(plan.clone());
        Some(OutsideSend { row, at: now })
    }

    /// Sends them again, as far as their keys are promised. The copy of a message with a generated key may arrive at any time.
    pub(crate) fn repeat(&mut self, sends: &[OutsideSend]) {
        for OutsideSend { row, at } in sends {
            let is_retained = self.database.clock() <= at + micros(self.retention);
            let may_be_deleted = self.without_keys.contains(row.to.id()) && may_lose_key(row, *at);
            if row.deadline.is_some() || is_retained && !may_be_deleted {
                self.append(row);
            }
        }
    }

    /// Lets the senders to an account expect that its keys are deleted, at any time from now on.
    ///
    /// Returns `false` while a message waits to be moved whose key may go. If that is a copy, it would rightly count as a new message.
    pub(crate) fn give_up_keys(&mut self, of: &ChildId) -> bool {
        let now = self.database.clock();
        let waiting = self.database.main_tables().actors.outside();
        if waiting.values().any(|row| row.to.id() == of && may_lose_key(row, now)) {
            return false;
        }
        self.without_keys.insert(of.clone());
        true
    }

    fn append(&mut self, row: &OutsideRow) -> bool {
        let send = Operation::Send { messages: vec![row.clone()], admission: Admission::OptedIn };
        let answer = self.database.execute_for_operator(&send);
        matches!(answer, Some(Answer::Sent { results, .. }) if results == [outside_messages::Sent::Done])
    }
}
