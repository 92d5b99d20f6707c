//! What an account does with a call or a durable message. The scenario gives each of them a list of steps, such as sending money or
//! setting an alarm. A handler takes those steps on the account's draft, which the account commits later.

use std::sync::Arc;
use std::time::Duration;

use haulout::proto::Time;
use haulout::proto::crdt::ChildKey;
use haulout::proto::store::mailbox::Generation;
use haulout::proto::store::messages::{Content, MessageRow, Outgoing, micros};
use haulout::{ChildId, Spec};

use super::account::{Account, Credit, Intent};
use crate::checker::journal::Run;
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

/// One account while it handles a call or a message. It changes only that account and the record of sent messages.
pub(super) struct Handler<'a> {
    now: Time,
    /// The time on the clock of the account's node.
    local: Time,
    /// What the store's clock showed at the local time zero, by that node's estimate.
    store_origin: Option<u64>,
    run: &'a Run,
    account: &'a mut Account,
    sent: &'a mut Vec<Sent>,
    plans: &'a mut Vec<MessagePlan>,
}

/// What the cluster has to schedule after a handler.
pub(super) enum Next {
    Nothing,
    /// The account commits its draft at this time.
    Commit(Time),
    /// The run ends with a panic.
    Panic,
}

impl Cluster {
    /// Passes a message to the handler of the run with this index in the journal.
    pub(super) fn handle_message(&mut self, entry: usize, generation: Generation, row: MessageRow) {
        let at = self.journal.runs()[entry].node;
        self.trace.show(self.now, at, "delivery", &(entry, index_of(&row), row.id));
        let stored_token = self.database().stored_token(row.to.id());
        self.with_handler(entry, |handler| handler.deliver(generation, &row, stored_token));
    }

    /// Runs a handler of the run with this index in the journal, if that is an account, and schedules what follows from it.
    pub(super) fn with_handler(&mut self, entry: usize, handle: impl FnOnce(&mut Handler<'_>) -> Next) {
        let run = &self.journal.runs()[entry];
        let at = run.node;
        let Some(process) = &self.slots[at.0].process else { return };
        let Some(account) = self.accounts.runs.get_mut(&entry) else { return };
        let run_id = account.run;
        let mut handler = Handler {
            now: self.now,
            local: process.local(self.now),
            store_origin: self.accounts.clocks.get(&run.instance).copied(),
            run,
            account,
            sent: &mut self.messages.sent,
            plans: &mut self.accounts.plans,
        };

        match handle(&mut handler) {
            Next::Nothing => {}
            Next::Commit(due) => self.continue_account(entry, due),
            Next::Panic => self.change_stop(at, run_id, SimulatedRun::panic),
        }
    }
}

impl Handler<'_> {
    /// Records a delivery. The first ones fail or crash the run, as often as the plan of the message says, and later ones are applied.
    fn deliver(&mut self, generation: Generation, row: &MessageRow, stored_token: Option<u64>) -> Next {
        let index = index_of(row);
        let is_superseded = stored_token != self.account.token;
        let Sent { cents, fate, .. } = &mut self.sent[index];
        let plan = &self.plans[index];
        let is_counted = row.fetched.is_some();
        let is_carried = !is_counted && !fate.take_uncounted_fetch(self.account.token);
        fate.deliveries.push(Delivery { at: self.now, is_superseded, is_carried, is_counted });

        let fails = plan.fails.unwrap_or(0);
        if fate.deliveries.len() <= fails {
            fate.failed.get_or_insert(self.now);
            self.account.mailbox.fail(generation, row.id, "failed".into());
            Next::Nothing
        } else if fate.deliveries.len() <= fails + plan.crashes.unwrap_or(0) {
            if is_counted {
                fate.ended_run.get_or_insert(self.now);
            }
            self.account.end();
            Next::Panic
        } else {
            let credit = Credit { generation, id: row.id, index, cents: *cents };
            let steps = plan.then.clone();
            self.account.apply(credit);
            self.take_steps(&steps)
        }
    }

    /// Takes the steps of a handler up to the first that ends the draft, and asks for a commit unless one is already due.
    pub(super) fn take_steps(&mut self, steps: &[AccountStep]) -> Next {
        let mut intent = Intent::Save;
        for step in steps {
            intent = self.take_step(step);
            if intent != Intent::Save {
                break;
            }
        }

        let batch = word(&self.run.spec, "batch:").and_then(|text| span::parse(text).ok());
        let due = self.now + batch.unwrap_or_default();
        if let Some(rows) = &mut self.account.rows {
            rows.want_read();
        }
        let draft = &mut self.account.draft;
        draft.intent = intent;
        if draft.due.is_some() {
            return Next::Nothing;
        }
        draft.due = Some(due);
        Next::Commit(due)
    }

    fn take_step(&mut self, step: &AccountStep) -> Intent {
        let run = self.run;
        let own = Receiver { id: run.id.clone(), spec: run.spec.is_on_demand().then(|| run.spec.clone()) };
        match step {
            AccountStep::Send(plan) => {
                for id in &plan.names() {
                    let spec = plan.spec.as_ref().and_then(|spec| spec.spec(id).ok()?.into_on_demand().ok());
                    let to =
                        Receiver { id: ChildId::new(id).expect("the scenario was checked"), spec: spec.map(Arc::new) };
                    // Amounts differ, so that two errors do not cancel out.
                    let cents = 1 + self.sent.len() as i64;
                    self.add_message(to, None, cents, plan);
                }
            }
            AccountStep::Alarm(plan) => {
                for name in plan.names() {
                    self.cancel_alarm(&name);
                    self.add_message(own.clone(), Some(name.into()), 0, plan);
                }
            }
            AccountStep::Cancel(name) => self.cancel_alarm(name),
            AccountStep::Delete => {
                let cents = self.account.books.cents;
                if cents != 0 {
                    let refund = MessagePlan { after: Some(REFUND_AFTER), ..MessagePlan::default() };
                    self.add_message(own, None, cents, &refund);
                }
                return Intent::Delete;
            }
            AccountStep::DropCommit => return Intent::Drop,
            AccountStep::Reload => return Intent::Reload,
        }
        Intent::Save
    }

    fn cancel_alarm(&mut self, name: &str) {
        let changes = &mut self.account.draft.changes;
        changes.sends.retain(|send| send.content.alarm.as_deref() != Some(name));
        changes.cancels.insert(name.into());
    }

    fn add_message(&mut self, receiver: Receiver, alarm: Option<Arc<str>>, cents: i64, plan: &MessagePlan) {
        let Receiver { id: to, spec } = receiver;
        let origin = self.store_origin.expect("a run that has loaded knows the store's clock");
        let now = origin + micros(self.local.since(Time::ZERO));
        let due = match plan.after {
            Some(after) => Some(now + micros(after)),
            None if alarm.is_some() => Some(now),
            None => None,
        };

        let from = self.run.id.clone();
        let body = (self.sent.len() as u64).to_le_bytes().to_vec().into();
        let content = Content { alarm: alarm.clone(), name: "credit".into(), body };
        // The node adds the spec of a child that sends to itself.
        let sent_spec = if to == from { None } else { spec.clone() };
        // Every other alarm gets the form of id that a waiting task has, so the invariants of messages cover both forms.
        let is_deferred = alarm.is_some() && self.sent.len().is_multiple_of(2);
        let deferred_until = if is_deferred { due } else { None };
        let outgoing = Outgoing {
            to: ChildKey::new(to.clone()),
            spec: sent_spec,
            due,
            deferred_until,
            is_only_scheduled: is_deferred,
            content,
        };

        let delay = plan.after.unwrap_or_default();
        let fate = Fate::default();
        self.sent.push(Sent { at: self.now, from, to, spec, cents, alarm, due, delay, fate });
        self.plans.push(plan.clone());
        self.account.books.cents -= cents;
        self.account.draft.changes.sends.push(outgoing);
    }
}
