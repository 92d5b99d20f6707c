//! Applies the events for on-demand children, for accounts and of operators.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::ChildId;
use haulout::proto::store::messages::Edit;
use haulout::proto::{Command, InstanceId, Override};

use crate::NodeIdx;
use crate::cluster::{Change, Cluster, OutsideSend, StreamPlan};
use crate::scenario::{Action, CALL_TIMEOUT};

/// The drains and the messages from outside in progress, by the index of their event.
#[derive(Default)]
pub(super) struct Actions {
    drains: BTreeMap<usize, (NodeIdx, InstanceId)>,
    sends: BTreeMap<usize, Vec<OutsideSend>>,
}

impl Actions {
    /// Takes a step of the event with this index, counted from 0. Returns when the next one is due, if there is one.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster,
        number: usize,
        action: &Action,
        nth: usize,
    ) -> Option<Duration> {
        let scope = cluster.scope();
        match action {
            Action::Call { id, on, every, within, spec, steps } => {
                if let Some(node) = cluster.named(on.get(nth)?) {
                    cluster.add_steps_to_next_call(node, steps);
                    cluster.ask_on_demand(node, spec.spec(id).ok()?, within.unwrap_or(CALL_TIMEOUT));
                }
                return (nth + 1 < on.len()).then_some(*every);
            }
            &Action::Subscribe { ref id, ref on, items, large_bytes, finish, pause, lasting, ref spec } => {
                let plan = StreamPlan { items, large_bytes, is_finished: finish, pause, lifetime: lasting };
                cluster.subscribe(cluster.named(on)?, spec.spec(id).ok()?, CALL_TIMEOUT, plan);
            }
            Action::Delete { id, on, with_keys } => {
                let id = ChildId::new(id).ok()?;
                let with_keys = if *with_keys { cluster.outside_senders().give_up_keys(&id) } else { false };
                _ = cluster.send(cluster.named(on)?, Command::Delete { scope, id, with_keys });
            }
            Action::Instruct { id, on, steps } => {
                let node = cluster.named(on)?;
                cluster.add_steps_to_next_call(node, steps);
                cluster.ask(node, scope, &ChildId::new(id).ok()?, CALL_TIMEOUT);
            }
            Action::Send { message, within, again } if nth == 0 => {
                let sends = cluster.outside_senders().send(message, *within);
                self.sends.insert(number, sends);
                return *again;
            }
            Action::Send { .. } => {
                let sends = self.sends.remove(&number)?;
                cluster.outside_senders().repeat(&sends);
            }
            Action::RetryMessages { to } => cluster.stored_messages().edit(&ChildId::new(to).ok()?, Edit::Retry),
            Action::DeleteMessages { to } => cluster.stored_messages().edit(&ChildId::new(to).ok()?, Edit::Delete),
            Action::Restart { id } => {
                let id = ChildId::new(id).ok()?;
                let node = cluster.journal().of(&id).find(|run| run.scope == scope && run.is_alive())?.node;
                _ = cluster.send(node, Command::Restart { scope, id });
            }
            Action::Drain { node, lasting } if nth == 0 => {
                let node = cluster.named(node)?;
                self.drains.insert(number, (node, cluster.instance(node)?));
                _ = cluster.send(node, Command::Drain { is_drained: true });
                return *lasting;
            }
            Action::Drain { .. } => {
                let (node, instance) = self.drains.remove(&number)?;
                end_drain(cluster, node, instance);
            }
            Action::Plan { on, with, like, without } => {
                let change = match with {
                    Some(name) => Change::With { name: name.clone(), like: like.clone() },
                    None => Change::Without(without.clone()?),
                };
                cluster.ask_for_plan(cluster.named(on)?, change);
            }
            Action::Inspect { on } => cluster.inspect(cluster.named(on)?),
            Action::Suspend { id, on } => send_override(cluster, on, id, Override::Suspend),
            Action::Resume { id, on } => send_override(cluster, on, id, Override::Resume),
            Action::Move { id, on, to } => {
                send_override(cluster, on, id, Override::Move(to.as_deref().map(Into::into)))
            }
            Action::Load { id, load } => cluster.set_load(id, *load),
            Action::ScaleLoads { factor, on: None, younger_than } => cluster.scale_loads(*factor, None, *younger_than),
            Action::ScaleLoads { factor, on: Some(on), younger_than } => {
                cluster.scale_loads(*factor, Some(cluster.named(on)?), *younger_than);
            }
        }
        None
    }

    /// Ends every drain.
    pub(super) fn end_all(&mut self, cluster: &mut Cluster) {
        for (node, instance) in std::mem::take(&mut self.drains).into_values() {
            end_drain(cluster, node, instance);
        }
    }
}

fn send_override(cluster: &mut Cluster, on: &str, id: &str, change: Override) {
    if let (Some(node), Ok(id)) = (cluster.named(on), ChildId::new(id)) {
        let scope = cluster.scope();
        _ = cluster.send(node, Command::Override { scope, id, change, by: "an operator".into() });
    }
}

fn end_drain(cluster: &mut Cluster, node: NodeIdx, instance: InstanceId) {
    if cluster.instance(node) == Some(instance) {
        _ = cluster.send(node, Command::Drain { is_drained: false });
    }
}
