//! What an account does with a call or a durable message.

use std::sync::Arc;
use std::time::Duration;

use haulout::proto::Time;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::mailbox::Generation;
use haulout::proto::store::messages::{Content, MessageRow, Outgoing, micros};
use haulout::{ChildId, Spec};

use super::account::{Account, Credit, Intent};
use crate::checker::message_log::{Delivery, Fate, Sent, index_of};
use crate::children::{SimulatedRun, word};
use crate::cluster::Cluster;
use crate::scenario::{AccountStep, MessagePlan, span};

/// When the balance of a deleted account returns to it.
const REFUND_AFTER: Duration = Duration::from_secs(2);

/// The receiver of a message.
#[derive(Clone)]
struct Receiver {
    id: ChildId,
    /// Its spec, if it is on demand.
    spec: Option<Arc<Spec>>,
}

impl Cluster {
    fn account(&mut self, entry: usize) -> &mut Account {
        self.accounts.runs.get_mut(&entry).expect("the run is an account")
    }

    /// Passes a message to the handler of the run with this index in the journal.
    pub(super) fn handle_message(&mut self, boot: u32, entry: usize, generation: Generation, row: MessageRow) {
        let index = index_of(&row);
        let at = self.journal.runs()[entry].node;
        let now = self.now;
        self.trace.show(now, at, "delivery", &(entry, index, row.id));
        let is_superseded = self.stored_token(row.to.id()) != self.account(entry).token;
        let Sent { cents, fate, .. } = &mut self.messages.sent[index];
        let plan = &self.accounts.plans[index];
        let is_carried = row.fetched.is_none();
        fate.deliveries.push(Delivery { at: now, is_superseded, is_carried });

        let fails = plan.fails.unwrap_or(0);
        if fate.deliveries.len() <= fails {
            fate.failed.get_or_insert(now);
            self.account(entry).mailbox.fail(generation, row.id, "failed".into());
        } else if fate.deliveries.len() <= fails + plan.crashes.unwrap_or(0) {
            // The store knows nothing of a carried attempt.
            if !is_carried {
                fate.ended_run.get_or_insert(now);
            }
            self.account(entry).end();
            let run = self.account(entry).run;
            self.change_stop(at, boot, run, SimulatedRun::panic);
        } else {
            let credit = Credit { generation, id: row.id, index, cents: *cents };
            let steps = plan.then.clone();
            self.account(entry).apply(credit);
            self.take_steps(entry, &steps);
        }
    }

    /// Takes the steps of a handler up to the first that ends the draft, and schedules the commit.
    pub(super) fn take_steps(&mut self, entry: usize, steps: &[AccountStep]) {
        let mut intent = Intent::Save;
        for step in steps {
            intent = self.take_step(entry, step);
            if intent != Intent::Save {
                break;
            }
        }

        let batch = word(&self.journal.runs()[entry].spec, "batch:").and_then(|text| span::parse(text).ok());
        let due = self.now + batch.unwrap_or_default();
        if let Some(rows) = &mut self.account(entry).rows {
            rows.want_read();
        }
        let draft = &mut self.account(entry).draft;
        draft.intent = intent;
        if draft.due.is_none() {
            draft.due = Some(due);
            self.continue_account(entry, due);
        }
    }

    fn take_step(&mut self, entry: usize, step: &AccountStep) -> Intent {
        let run = &self.journal.runs()[entry];
        let own = Receiver { id: run.id.clone(), spec: run.spec.is_on_demand().then(|| run.spec.clone()) };
        match step {
            AccountStep::Send(plan) => {
                for id in &plan.names() {
                    let spec = plan.spec.as_ref().and_then(|spec| spec.spec(id).ok()?.into_on_demand().ok());
                    let to =
                        Receiver { id: ChildId::new(id).expect("the scenario was checked"), spec: spec.map(Arc::new) };
                    // Amounts differ, so that two errors do not cancel out.
                    let cents = 1 + self.messages.sent.len() as i64;
                    self.add_message(entry, to, None, cents, plan);
                }
            }
            AccountStep::Alarm(plan) => {
                for name in plan.names() {
                    self.cancel_alarm(entry, &name);
                    self.add_message(entry, own.clone(), Some(name.into()), 0, plan);
                }
            }
            AccountStep::Cancel(name) => self.cancel_alarm(entry, name),
            AccountStep::Delete => {
                let cents = self.account(entry).books.cents;
                if cents != 0 {
                    let refund = MessagePlan { after: Some(REFUND_AFTER), ..MessagePlan::default() };
                    self.add_message(entry, own, None, cents, &refund);
                }
                return Intent::Delete;
            }
            AccountStep::DropCommit => return Intent::Drop,
            AccountStep::Reload => return Intent::Reload,
        }
        Intent::Save
    }

    fn cancel_alarm(&mut self, entry: usize, name: &str) {
        let changes = &mut self.account(entry).draft.changes;
        changes.sends.retain(|send| send.content.alarm.as_deref() != Some(name));
        changes.cancels.insert(name.into());
    }

    fn add_message(
        &mut self,
        entry: usize,
        receiver: Receiver,
        alarm: Option<Arc<str>>,
        cents: i64,
        plan: &MessagePlan,
    ) {
        let Receiver { id: to, spec } = receiver;
        let run = &self.journal.runs()[entry];
        let Some(process) = &self.slots[run.node.0].process else { return };
        let origin = self.accounts.clocks.get(&run.instance).expect("a run that has loaded knows the store's clock");
        let now = origin + micros(process.local(self.now).since(Time::ZERO));
        let due = match plan.after {
            Some(after) => Some(now + micros(after)),
            None if alarm.is_some() => Some(now),
            None => None,
        };

        let from = run.id.clone();
        let body = (self.messages.sent.len() as u64).to_le_bytes().to_vec().into();
        let content = Content { alarm: alarm.clone(), name: "credit".into(), body };
        // The node adds the spec of a child that sends to itself.
        let sent_spec = if to == from { None } else { spec.clone() };
        // Every other alarm gets the form of id that a waiting task has, so the invariants of messages cover both forms.
        let is_deferred = alarm.is_some() && self.messages.sent.len().is_multiple_of(2);
        let deferred_until = if is_deferred { due } else { None };
        let outgoing = Outgoing { to: ChildKey::new(to.clone()), spec: sent_spec, due, deferred_until, content };

        let delay = plan.after.unwrap_or_default();
        let fate = Fate::default();
        self.messages.sent.push(Sent { at: self.now, from, to, spec, cents, alarm, due, delay, fate });
        self.accounts.plans.push(plan.clone());
        let account = self.account(entry);
        account.books.cents -= cents;
        account.draft.changes.sends.push(outgoing);
    }
}
