//! Users who send accounts messages from outside. They reach the database directly, as SQL does.

use std::sync::Arc;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::InstanceId;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::messages::micros;
use haulout::proto::store::outside::{self, Admission, OutsideRow};
use haulout::proto::store::request_keys::Digest;
use haulout::proto::store::{Answer, Operation};

use crate::NodeIdx;
use crate::checker::message_log::{Fate, Sent};
use crate::cluster::Cluster;
use crate::scenario::MessagePlan;

/// The sender of all of them, which stands for their order.
const SENDER: &str = "outside";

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

    /// Sends a message with a key, which is a generated one if it has a time. Returns it if it is stored, with the time of that.
    pub(crate) fn send_from_outside(
        &mut self,
        plan: &MessagePlan,
        within: Option<Duration>,
    ) -> Option<(OutsideRow, u64)> {
        let (to, from, now) = (ChildId::new(&plan.to).ok()?, ChildId::new(SENDER).ok()?, self.store_clock());
        let spec = plan.spec.as_ref().and_then(|spec| spec.spec(&plan.to).ok()?.into_on_demand().ok()).map(Arc::new);
        let body = (self.messages.sent.len() as u64).to_le_bytes().to_vec();
        let [due, deadline] = [plan.after, within].map(|after| after.map(|after| now + micros(after)));
        let row = OutsideRow {
            to: ChildKey::new(to.clone()),
            spec: spec.clone(),
            name: "credit".into(),
            body: body.clone().into(),
            due,
            key: Some(body.into()),
            digest: Digest(0),
            deadline,
            sent: None,
        };
        self.append_outside(&row).then_some(())?;
        let (delay, fate) = (plan.after.unwrap_or_default(), Fate::default());
        self.messages.sent.push(Sent { at: self.now, from, to, spec, cents: 0, alarm: None, due, delay, fate });
        self.accounts.plans.push(plan.clone());
        Some((row, now))
    }

    /// Sends it again. A user's key is promised only for its retention, but the copy of a generated one may arrive at any time.
    pub(crate) fn repeat_from_outside(&mut self, (row, first): (OutsideRow, u64)) {
        if row.deadline.is_some() || self.store_clock() <= first + micros(self.accounts.retention) {
            self.append_outside(&row);
        }
    }

    fn append_outside(&mut self, row: &OutsideRow) -> bool {
        let answer =
            self.execute_for_operator(&Operation::Send { messages: vec![row.clone()], admission: Admission::OptedIn });
        matches!(answer, Some(Answer::Sent { results, .. }) if results == [outside::Sent::Done])
    }
}
