//! A restore of the database loses commits that runs were told had succeeded. Such a run is ahead of the store until its slot there has
//! caught up. This module records those periods, called leads, for the checker, by comparing what each run was told with its slot.

use std::collections::BTreeMap;

use haulout::proto::crdt::ChildKey;
use haulout::proto::store::{Answer, Loaded, Operation, Saved, SlotPosition};
use haulout::proto::{InstanceId, Output, ScopeId, Time};
use haulout::{LoadError, SaveError};

use super::Stores;
use super::database::Databases;
use super::messages::saves_of;
use crate::checker::journal::Journal;
use crate::checker::store_log::{Holding, Lead, NEVER, StoreLog};
use crate::cluster::Cluster;

/// Which loads and saves the store has confirmed to each instance, and which of those each run has been told of.
#[derive(Default)]
pub(super) struct Confirmations {
    /// The latest load or save of each child whose answer has reached an instance, and when that request was sent.
    delivered: BTreeMap<(InstanceId, ScopeId, ChildKey), (SlotPosition, Time)>,
    /// By the index of the run in the journal.
    told: BTreeMap<usize, Told>,
    /// When the store last carried out a request of each instance.
    served: BTreeMap<InstanceId, Time>,
}

/// What a run knows.
#[derive(Clone, Copy)]
struct Told {
    position: SlotPosition,
    /// When it last got an error of the store, unless a request has succeeded since.
    failed: Option<Time>,
}

/// Returns the loads and saves that an answer confirms.
fn confirmed_by<'a>(operation: &'a Operation, answer: &Answer) -> Vec<(&'a ChildKey, SlotPosition)> {
    let mut confirmed = Vec::new();
    if let (Operation::Load { loads, .. }, Answer::Loaded(results)) = (operation, answer) {
        for (load, loaded) in loads.iter().zip(results) {
            if let Loaded::State(token, _) = loaded {
                confirmed.push((&load.key, SlotPosition { token: *token, number: 0 }));
            }
        }
    }

    let verdicts = match answer {
        Answer::Saved(verdicts) => verdicts.clone(),
        Answer::Committed { results, .. } => results.iter().map(|result| result.saved).collect(),
        _ => Vec::new(),
    };
    for (save, verdict) in saves_of(operation).into_iter().zip(verdicts) {
        if verdict == Saved::Done {
            confirmed.push((&save.key, SlotPosition { token: save.token, number: save.number }));
        }
    }
    confirmed
}

impl Confirmations {
    /// Notes an answer that reaches its node.
    pub(super) fn note_delivery(
        &mut self,
        instance: InstanceId,
        sent: Time,
        scope: ScopeId,
        operation: &Operation,
        answer: &Answer,
    ) {
        for (key, position) in confirmed_by(operation, answer) {
            let delivered = self.delivered.entry((instance, scope, key.clone()));
            let (latest, latest_sent) = delivered.or_insert((position, sent));
            let is_later = if latest.token == position.token { position > *latest } else { sent >= *latest_sent };
            if is_later {
                *latest = position;
                *latest_sent = sent;
            }
        }
    }
}

/// Compares the confirmations with the stored slots at one moment, and writes the leads into the log.
pub(in crate::cluster) struct LeadRecorder<'a> {
    now: Time,
    confirmations: &'a mut Confirmations,
    databases: &'a mut Databases,
    log: &'a mut StoreLog,
    journal: &'a Journal,
}

impl Cluster {
    pub(in crate::cluster) fn lead_recorder(&mut self) -> LeadRecorder<'_> {
        let Stores { confirmations, databases, log, .. } = &mut self.stores;
        LeadRecorder { now: self.now, confirmations, databases, log, journal: &self.journal }
    }
}

impl LeadRecorder<'_> {
    /// Notes the result of a load or save that a node passes to the run with this index in the journal.
    pub(in crate::cluster) fn note_result(&mut self, entry: usize, output: &Output) {
        match output {
            Output::Loaded { result: Ok(_), .. }
            | Output::Saved { result: Ok(()), .. }
            | Output::Committed { result: Ok(_), .. } => self.note_success(entry),
            Output::Loaded { result: Err(LoadError::Store(_)), .. } => self.note_failure(entry),
            Output::Saved { result: Err(error), .. } | Output::Committed { result: Err(error), .. } => {
                if matches!(error, SaveError::Store { .. } | SaveError::Superseded { .. }) {
                    self.note_failure(entry);
                }
            }
            _ => {}
        }
    }

    fn note_success(&mut self, entry: usize) {
        let run = &self.journal.runs()[entry];
        let child = (run.instance, run.scope, ChildKey::new(run.id.clone()));
        let Some(&(position, sent)) = self.confirmations.delivered.get(&child) else { return };
        let uses_main_store = self.log.setups.get(&run.instance).is_some_and(|setup| self.databases.is_main(setup.id));
        if !uses_main_store {
            return;
        }
        let earlier = self.confirmations.told.insert(entry, Told { position, failed: None });
        if earlier.is_none() {
            self.log.holdings.push(Holding { run: entry, token: position.token, from: self.now });
        }
        // The answer may have been on its way during a restore.
        if self.log.may_be_lost(sent, self.now) {
            self.begin_lead(entry, position, None);
        }
    }

    fn note_failure(&mut self, entry: usize) {
        if let Some(told) = self.confirmations.told.get_mut(&entry) {
            told.failed = Some(self.now);
        }
        for lead in self.log.leads.iter_mut().filter(|lead| lead.run == entry && lead.is_evident) {
            lead.failed.get_or_insert(self.now);
        }
    }

    fn slot_of(&mut self, entry: usize) -> Option<SlotPosition> {
        let run = &self.journal.runs()[entry];
        let scope = run.scope;
        let key = ChildKey::new(run.id.clone());
        let (slot, _) = self.databases.main_tables(scope).slots.get(&key)?;
        Some(SlotPosition { token: slot.token, number: slot.number })
    }

    /// Records that a run is ahead of the store, if it is.
    fn begin_lead(&mut self, entry: usize, position: SlotPosition, failed: Option<Time>) {
        let slot = self.slot_of(entry);
        if slot < Some(position) {
            let is_evident = slot.is_some();
            let lead =
                Lead { run: entry, position, from: self.now, to: NEVER, failed, is_evident, is_hidden: !is_evident };
            self.log.leads.push(lead);
        }
    }

    /// Finds the runs that a restore has just put ahead of the store.
    pub(super) fn note_restore(&mut self) {
        for lead in &mut self.log.leads {
            lead.to = lead.to.min(self.now);
            lead.is_hidden = true;
            lead.is_evident = false;
        }
        for (entry, told) in self.confirmations.told.clone() {
            let run = &self.journal.runs()[entry];
            // A run that has ended still counts if its node could not ask the store since it failed.
            let served = self.confirmations.served.get(&run.instance).copied();
            let failed = told.failed.filter(|failed| Some(*failed) > served);
            if run.is_alive() || failed.is_some() {
                self.begin_lead(entry, told.position, failed);
            }
        }
    }

    /// Ends the leads that a request has made up for, and notes the states that it may have deleted.
    pub(super) fn note_served(&mut self, instance: InstanceId, sent: Time, scope: ScopeId, operation: &Operation) {
        self.confirmations.served.insert(instance, self.now);

        let deleted = match operation {
            Operation::Erase { slots, .. } | Operation::Forget(slots) => slots.iter().map(|(key, _)| key).collect(),
            Operation::Renew(renewal) => renewal.release.iter().collect(),
            _ => Vec::new(),
        };
        for key in deleted {
            if !self.databases.main_tables(scope).slots.contains_key(key) {
                self.log.deleted_slots.insert((scope, key.id().clone()));
            }
        }

        for index in 0..self.log.leads.len() {
            let Lead { run, position, to, failed, is_evident, .. } = self.log.leads[index];
            if to != NEVER && !is_evident {
                continue;
            }
            let slot = self.slot_of(run);
            let is_own = self.journal.runs()[run].instance == instance;
            let lead = &mut self.log.leads[index];
            if slot >= Some(position) {
                lead.to = lead.to.min(self.now);
            }
            if is_evident && slot.is_none_or(|slot| slot >= position) {
                let is_later_load =
                    matches!(operation, Operation::Load { .. }) && failed.is_some_and(|failed| sent >= failed);
                lead.is_evident = false;
                lead.is_hidden = !(is_own && is_later_load);
            }
        }
    }
}
