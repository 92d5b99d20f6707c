//! The users' commands, indexed by child.
//!
//! A command may fail, time out or lose its node before the reply, so the checks must distinguish what it has certainly done from what it
//! may have done. [`Entry`] derives both from the reply.

use std::collections::BTreeMap;

use haulout::proto::{Command, InstanceId, Override, Reply, Time};
use haulout::{AdminError, ChildId, DurabilityError, Spec, StartError, UpdateError};

use super::facts::END;
use crate::checker::history::{Call, History};

/// A command about one child.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    pub(super) call: &'a Call,
    pub(super) instance: InstanceId,
    pub(super) what: What<'a>,
}

/// What a command asked for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum What<'a> {
    Start(&'a Spec),
    Update(&'a Spec),
    Terminate,
}

impl<'a> Entry<'a> {
    fn of(call: &'a Call) -> Option<(&'a ChildId, Self)> {
        let (id, what) = match &call.command {
            Command::Start { spec, .. } => (spec.id(), What::Start(spec.spec())),
            Command::Update { spec, .. } => (spec.id(), What::Update(spec.spec())),
            Command::Terminate { id, .. } => (id, What::Terminate),
            _ => return None,
        };
        call.instance.map(|instance| (id, Entry { call, instance, what }))
    }

    /// Returns when it was answered, or `END` if it never was.
    pub(super) fn done(&self) -> Time {
        self.call.answer.as_ref().map_or(END, |(at, _)| *at)
    }

    /// Whether it was a start that found a version with this spec on its node.
    pub(super) fn found(&self, spec: &Spec) -> bool {
        self.what == What::Start(spec) && matches!(self.reply(), Some(Reply::Started(Ok(false))))
    }

    /// Whether it was answered before another command was sent. Commands at the same instant are sent one after another.
    pub(super) fn precedes(&self, other: &Entry<'_>) -> bool {
        self.done() <= other.call.called && self.call.request < other.call.request
    }

    /// Returns how many other members had to have it before it was answered.
    pub(super) fn replicated(&self) -> usize {
        match self.call.command {
            Command::Start { replicated, .. }
            | Command::Update { replicated, .. }
            | Command::Terminate { replicated, .. } => replicated,
            _ => 0,
        }
    }

    fn reply(&self) -> Option<&'a Reply> {
        self.call.answer.as_ref().map(|(_, reply)| reply)
    }

    /// Returns the spec of the version that it created or may have created. A missing reply, or one that only says the node is gone,
    /// leaves that open.
    pub(super) fn may_have_made(&self) -> Option<&'a Spec> {
        let (What::Start(spec) | What::Update(spec)) = self.what else { return None };
        let refused =
            matches!(self.reply(), Some(Reply::Started(Ok(false) | Err(_)) | Reply::Updated(Ok(false) | Err(_))));
        // This error only says that the store has not confirmed the command. The node has applied it.
        let is_in_effect = matches!(
            self.reply(),
            Some(
                Reply::Started(Err(StartError::Store(DurabilityError::NotDurable(_))))
                    | Reply::Updated(Err(UpdateError::Store(DurabilityError::NotDurable(_))))
            )
        );
        (!refused || is_in_effect).then_some(spec)
    }

    /// Whether it was acknowledged to have created a version.
    pub(super) fn made(&self) -> bool {
        matches!(self.reply(), Some(Reply::Started(Ok(true)) | Reply::Updated(Ok(true))))
    }

    /// Whether it was acknowledged to have removed a version.
    pub(super) fn removed(&self) -> bool {
        matches!(self.reply(), Some(Reply::Terminated(Ok(()))))
    }

    /// Whether it changed something, or may have.
    pub(super) fn may_have_written(&self) -> bool {
        // A terminate that found nothing here may still have reached a node that did.
        self.what == What::Terminate || self.may_have_made().is_some()
    }
}

/// Returns the commands about each child, in the order in which they were sent.
pub(super) fn by_child(history: &History) -> BTreeMap<&ChildId, Vec<Entry<'_>>> {
    let mut calls: BTreeMap<&ChildId, Vec<Entry<'_>>> = BTreeMap::new();
    for (id, entry) in history.calls.iter().filter_map(Entry::of) {
        calls.entry(id).or_default().push(entry);
    }
    calls
}

/// Whether a command is a suspend, resume or move that has failed without any effect.
pub(super) fn is_refused_override(call: &Call) -> bool {
    let Some((_, Reply::Overridden(Err(error)))) = &call.answer else { return false };
    !matches!(error, AdminError::NotDurable(_))
}

/// Returns the suspends and resumes of a child that may have written its record, as an update does.
pub(super) fn toggles<'a>(history: &'a History, child: &'a ChildId) -> impl Iterator<Item = &'a Call> {
    history.calls.iter().filter(move |call| {
        let Command::Override { id, change: Override::Suspend | Override::Resume, .. } = &call.command else {
            return false;
        };
        let is_unchanged = matches!(call.answer, Some((_, Reply::Overridden(Ok(false)))));
        id == child && !is_unchanged && !is_refused_override(call)
    })
}

/// Whether nodes have listed a start-up child differently, or some not at all. An operator's command about it may then no longer hold.
pub(super) fn has_entry_changed(history: &History, id: &ChildId) -> bool {
    let mut entries = history.calls.iter().filter_map(|call| match &call.command {
        Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _) => {
            Some(setup.children.iter().find(|child| child.id() == id))
        }
        _ => None,
    });
    let first = entries.next().flatten();
    entries.any(|entry| entry != first)
}

/// Returns the specs of all start-up children of all nodes.
pub(super) fn startup_specs(history: &History) -> BTreeMap<&ChildId, Vec<&Spec>> {
    let mut specs: BTreeMap<&ChildId, Vec<&Spec>> = BTreeMap::new();
    for call in &history.calls {
        let (Command::JoinScope(setup) | Command::JoinScopeWithStore(setup, _)) = &call.command else { continue };
        for child in &setup.children {
            specs.entry(child.id()).or_default().push(child.spec());
        }
    }
    specs
}
