//! Accounts: children that move money in durable messages, and set alarms. This connects them with their node and their inbox.

mod account;
mod handlers;
mod message_table;
mod outside_senders;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::ChildId;
use haulout::StopReason;
use haulout::proto::rpc::{Request, Target};
use haulout::proto::store::mailbox::{Mailbox, Stop};
use haulout::proto::store::messages::Fetched;
use haulout::proto::{ChildEvent, InstanceId, Output, RunId, Time};

use super::{Due, WORK};
use crate::NodeIdx;
use crate::checker::message_log::{Books, IdleStop};
use crate::children::word;
use crate::cluster::{Cluster, Scheduled};
use crate::scenario::{AccountStep, MessagePlan};
use account::Account;
use message_table::Rows;
pub(crate) use outside_senders::OutsideSend;

/// A child of the main scope whose arguments begin with this is an account.
pub(crate) const ACCOUNT: &str = "account";

/// Which processes use durable messages, and the accounts that run there.
#[derive(Default)]
pub(in crate::cluster) struct Accounts {
    /// Whether processes with a store use durable messages.
    is_on: bool,
    /// The retention of the keys of messages from outside, and the nodes that sweep, each with whether it opts in to those.
    retention: Duration,
    outside: BTreeMap<String, bool>,
    /// The accounts for which a user has asked for a delete with keys.
    without_keys: BTreeSet<ChildId>,
    users: BTreeSet<InstanceId>,
    /// What the store's clock showed at the local time zero of each instance, by its own estimate.
    clocks: BTreeMap<InstanceId, u64>,
    /// By the index of the run in the journal.
    runs: BTreeMap<usize, Account>,
    /// By the index of the call.
    steps: BTreeMap<usize, Vec<AccountStep>>,
    /// By the index of the message.
    plans: Vec<MessagePlan>,
}

impl Cluster {
    /// Turns durable messages on in the processes that start from now on.
    pub(crate) fn use_messages(&mut self) {
        self.accounts.is_on = true;
    }

    pub(crate) fn uses_messages(&self, instance: InstanceId) -> bool {
        self.accounts.users.contains(&instance)
    }

    /// Lets the account that takes the next call take these steps.
    pub(crate) fn add_steps_to_next_call(&mut self, node: NodeIdx, steps: &[AccountStep]) {
        if !steps.is_empty() && self.instance(node).is_some() {
            self.accounts.steps.insert(self.asks.len(), steps.to_vec());
        }
    }

    /// Turns durable messages on in the main scope of a node that has just joined it with a store.
    pub(in crate::cluster) fn begin_messages(&mut self, at: NodeIdx) {
        let Some(instance) = self.instance(at) else { return };
        if self.accounts.is_on && self.lease_of(instance).is_some() {
            let scope = self.scope();
            self.accounts.users.insert(instance);
            self.with_node(at, |node, _| node.use_messages(scope, Vec::new()));
            self.begin_outside(at);
        }
    }

    /// Gives a run that has started its mailbox, if it is an account.
    pub(super) fn open_account(&mut self, entry: usize, id: RunId) {
        let run = &self.journal.runs()[entry];
        if self.uses_messages(run.instance)
            && run.scope == self.scope()
            && run.spec.args.starts_with(ACCOUNT.as_bytes())
        {
            let rows = word(&run.spec, "rows").map(|_| Rows::default());
            if rows.is_some() {
                self.messages.with_rows.insert(run.id.clone());
            }
            let mailbox = Mailbox::new(self.options.sabotage, &run.spec, run.epoch);
            self.accounts.runs.insert(entry, Account::new(id, mailbox, rows));
        }
    }

    /// Lets an account commit once more and give its messages back after its stop signal, or forgets one that has ended.
    pub(super) fn close_account(&mut self, entry: usize, has_ended: bool) {
        if has_ended {
            self.accounts.runs.remove(&entry);
        } else if self.accounts.runs.contains_key(&entry) {
            if !matches!(self.stop_reason(entry), Some(StopReason::Superseded { .. } | StopReason::LeaseEnding)) {
                self.accounts.runs.entry(entry).and_modify(|account| account.mailbox.stop(Stop::Planned));
            }
            self.continue_account(entry, self.now);
        }
    }

    /// Whether a run is not an account, or is one with nothing to commit.
    pub(super) fn is_account_at_rest(&self, entry: usize) -> bool {
        self.accounts.runs.get(&entry).is_none_or(Account::is_at_rest)
    }

    /// Records what an account holds when its inbox is closed as idle.
    pub(super) fn note_idle_account(&mut self, at: NodeIdx, to: &Target) {
        let reader = self.slots[at.0].process.as_ref().and_then(|process| process.rpc_state.as_ref()?.runs.get(to));
        if let Some(account) = reader.and_then(|reader| self.accounts.runs.get(&reader.entry)) {
            self.messages.idle_stops.push(IdleStop {
                at: self.now,
                id: to.id().clone(),
                held: account.draft.credits.len(),
            });
        }
    }

    fn continue_account(&mut self, entry: usize, when: Time) {
        let run = &self.journal.runs()[entry];
        let work = Due::Work(Target::new(run.scope, run.id.clone()));
        self.queue.push(when, Scheduled::Call(run.node, self.slots[run.node.0].boots, work));
    }

    /// Lets an account make its next request and take its next message. Returns whether the run may take a call instead.
    pub(super) fn serve_account(&mut self, at: NodeIdx, to: &Target) -> bool {
        let reader = self.slots[at.0].process.as_ref().and_then(|process| process.rpc_state.as_ref()?.runs.get(to));
        match reader.map(|reader| reader.entry).filter(|entry| self.accounts.runs.contains_key(entry)) {
            Some(entry) if !self.is_authorised(entry) => false,
            Some(entry) => self.poll_account(at, entry, to),
            None => true,
        }
    }

    /// Returns whether the account waits for a call.
    fn poll_account(&mut self, at: NodeIdx, entry: usize, to: &Target) -> bool {
        let now = self.now;
        let Some(process) = &mut self.slots[at.0].process else { return false };
        let local = process.local(now);
        let allowed_until = process.node.requests_allowed_until();
        let Some(account) = self.accounts.runs.get_mut(&entry) else { return false };
        let Some(state) = &mut process.rpc_state else { return false };
        let Some(reader) = state.runs.get(to) else { return false };

        let run = account.run;
        let mut send = |event: Option<ChildEvent>| {
            if let Some(event) = event {
                process.node.handle_child(local, run, event);
            }
        };
        if let Some(rows) = &mut account.rows {
            send(rows.poll_read());
        }
        send(account.poll_request(now, reader.stops));
        if account.mailbox.has_last_report() {
            send(account.poll_fetch());
        }

        if reader.stops || reader.busy.is_some() || !account.is_reading(now) {
            return false;
        }
        if local >= allowed_until {
            return true;
        }
        if !state.calls.check_mailbox(local, to, reader.mark, &mut account.mailbox) {
            return false;
        }
        send(account.poll_fetch());

        let prefers_call = state.calls.inbox_len(to) > Some(0) && state.random.chance(0.5);
        if prefers_call {
            // The call may have been withdrawn.
            self.continue_account(entry, now);
            return true;
        }

        let Some((generation, row)) = account.mailbox.take() else { return true };
        let until = now + state.random.duration(WORK);
        account.busy_until = until;
        self.note_use(entry);
        self.handle_message(entry, generation, row);
        self.continue_account(entry, until);
        false
    }

    /// Takes the steps of a call that a run has taken, if that is an account.
    pub(super) fn follow_steps(&mut self, entry: usize, call: usize) {
        let Some(steps) = self.accounts.steps.remove(&call) else { return };
        self.with_handler(entry, |handler| handler.take_steps(&steps));
    }

    /// Carries out an output that concerns durable messages or an account. Any other is passed on to the store.
    pub(in crate::cluster) fn follow_accounts(&mut self, at: NodeIdx, boot: u32, output: Output) {
        let entry = match &output {
            Output::Loaded { run, .. } | Output::Saved { run, .. } | Output::Committed { run, .. } => {
                self.entry_of(at, *run)
            }
            Output::Found { .. } => {
                self.check_read(at, output);
                return;
            }
            _ => None,
        };
        if let Some(entry) = entry {
            self.lead_recorder().note_result(entry, &output);
        }

        let mut next = self.now;
        match (output, entry.and_then(|entry| self.accounts.runs.get_mut(&entry))) {
            (Output::WakeCall { scope, id, start, body, timeout }, _) => {
                self.wake_call(at, Target::new(scope, id), Request { body, ..Request::wake_call(start) }, timeout)
            }
            (Output::StoreClock { origin, .. }, _) => {
                if let Some(instance) = self.instance(at) {
                    self.accounts.clocks.insert(instance, origin);
                }
            }
            (Output::Loaded { result, .. }, Some(account)) => {
                let books = |state: Option<&[u8]>| state.and_then(Books::decode).unwrap_or_default();
                next = account.handle_loaded(self.now, result.map(|(token, state)| (token, books(state.as_deref()))));
            }
            (Output::Saved { result, .. }, Some(account)) => {
                account.handle_saved(self.now, result.map(|()| Fetched::default()))
            }
            (Output::Committed { result, .. }, Some(account)) => account.handle_saved(self.now, result),
            (other, _) => {
                self.follow_store(at, boot, other);
                return;
            }
        }
        if let Some(entry) = entry {
            self.continue_account(entry, next);
        }
    }
}
