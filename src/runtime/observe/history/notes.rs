//! Decides what the history says about a start, a stop, a command or an event.

use std::sync::Arc;

use crate::admin::HistoryEvent;
use crate::proto::{Command, InstanceId, Loss, Override, Reply, ScopeId, StartChild};
use crate::spec::{ChildId, Kind};
use crate::status::reasons::{StartReason, StopReason};
use crate::status::{Event, MemberInfo, Outcome, StoreStatus};

/// An entry of the history without its time and origin.
#[derive(Clone, Debug)]
pub(crate) struct Note {
    pub(super) event: HistoryEvent,
    pub(super) child: Option<ChildId>,
    pub(super) kind: Option<Kind>,
    pub(super) member: Option<Arc<str>>,
    pub(super) detail: Option<Arc<str>>,
    pub(super) subject: Option<InstanceId>,
    /// Whether a healthy service may cause it all the time.
    pub(super) is_routine: bool,
}

impl Note {
    fn new(event: HistoryEvent, child: Option<&ChildId>, detail: Option<Arc<str>>) -> Self {
        Note { event, child: child.cloned(), kind: None, member: None, detail, subject: None, is_routine: false }
    }

    fn routine(self, is_routine: bool) -> Self {
        Note { is_routine, ..self }
    }

    fn of_member(event: HistoryEvent, member: &MemberInfo, detail: Option<Arc<str>>) -> Self {
        Note { member: Some(member.name.clone()), subject: Some(member.instance), ..Note::new(event, None, detail) }
    }

    pub(crate) fn of_start(StartChild { id, spec, reason, waited_for, .. }: &StartChild) -> Option<Self> {
        use HistoryEvent::{Moved, Restarted, Started, TakenOver};
        let (event, from, detail) = match reason {
            // This node has joined after the holder went down.
            StartReason::FirstKnown | StartReason::Unknown if waited_for.is_some() => {
                (TakenOver, waited_for.as_ref(), Some("after waiting for its lock"))
            }
            StartReason::FirstKnown => (Started, None, None),
            StartReason::Unknown => (Started, None, Some("it has run before")),
            StartReason::Moved { from } => (Moved, Some(from), None),
            StartReason::TakenOver { from, crashed: true } => (TakenOver, Some(from), Some("which crashed")),
            StartReason::TakenOver { from, crashed: false } => {
                (TakenOver, Some(from), Some("which stopped responding"))
            }
            StartReason::Resumed => (Restarted, None, Some("after a suspension")),
            StartReason::Updated => (Restarted, None, Some("with a new spec")),
            StartReason::Restarted { after: Outcome::Success } => (Restarted, None, Some("after returning Ok")),
            StartReason::Restarted { after: Outcome::Stopped | Outcome::Aborted } => (Restarted, None, None),
            StartReason::Restarted { after: Outcome::Error(_) | Outcome::Panic(_) } => return None,
        };

        let is_routine = waited_for.is_none()
            && matches!(reason, StartReason::FirstKnown | StartReason::Restarted { after: Outcome::Success });
        let note = Note::new(event, Some(id), detail.map(Arc::from)).routine(is_routine);
        Some(Note { kind: Some(spec.kind.clone()), member: from.cloned(), ..note })
    }

    /// Returns `None` for a stop that the next start explains.
    pub(crate) fn of_stop(id: &ChildId, reason: &StopReason) -> Option<Self> {
        use StopReason::{Idle, Leaving, Moved, Restart, Updated};
        if matches!(reason, Moved { .. } | Leaving { to: Some(_) } | Updated | Restart) {
            return None;
        }
        let note = Note::new(HistoryEvent::Stopped, Some(id), Some(reason.to_string().into()));
        Some(note.routine(*reason == Idle))
    }

    pub(crate) fn of_loss(id: &ChildId, loss: Loss) -> Self {
        match loss {
            Loss::Child(reason) => Note::new(HistoryEvent::Removed, Some(id), Some(reason.into())),
            Loss::State(reason) => Note::new(HistoryEvent::StateLost, Some(id), Some(reason.into())),
        }
    }

    pub(super) fn of_event(event: &Event) -> Option<Self> {
        use HistoryEvent::*;
        Some(match event {
            Event::ChildExited { id, outcome, .. } => Note::new(Failed, Some(id), Some(outcome.error()?.clone())),
            Event::ChildStartFailed { id, error, .. } => Note::new(Failed, Some(id), Some(error.clone())),
            // The note leaves the tick out, so that the notes of a job that keeps failing are folded and crowd out no others.
            Event::TickGivenUp { id, error, .. } => {
                Note::new(Failed, Some(id), Some(format!("a tick was given up: {error}").into()))
            }
            Event::ChildDeclined { id, error } => Note::new(Declined, Some(id), Some(error.clone())),
            Event::ChildCompleted { id, outcome } => {
                Note::new(Completed, Some(id), outcome.error().cloned()).routine(true)
            }
            Event::DuplicateResolved { id, lasted } => {
                Note::new(RanTwice, Some(id), Some(format!("{lasted:.1?}").into()))
            }
            Event::StartLost { id, .. } => {
                Note::new(Removed, Some(id), Some("replaced by a concurrent start with another spec".into()))
            }
            Event::MemberUp(member) => {
                let version = (!member.version.is_empty()).then(|| (*member.version).into());
                Note::of_member(MemberJoined, member, version)
            }
            Event::MemberCrashed(member) => Note::of_member(MemberCrashed, member, None),
            Event::MemberDown(member) => {
                Note::of_member(if member.left { MemberLeft } else { MemberDown }, member, None)
            }
            Event::Store(StoreStatus::Failing(error)) => Note::new(StoreFailed, None, Some(error.to_string().into())),
            Event::Store(_) => Note::new(StoreRecovered, None, None),
            _ => return None,
        })
    }

    /// Returns the note for a command, and its scope unless it concerns all. `by` is `None` for the service that embeds the node.
    pub(crate) fn of_command(
        command: &Command,
        by: Option<Arc<str>>,
        node: &Arc<str>,
    ) -> Option<(Option<ScopeId>, Self)> {
        use HistoryEvent::*;
        let (event, scope, id) = match command {
            Command::Start { scope, spec, .. } if by.is_some() => (StartRequested, Some(*scope), Some(spec.id())),
            Command::Update { scope, spec, .. } => (Updated, Some(*scope), Some(spec.id())),
            Command::Terminate { scope, id, .. } => (Terminated, Some(*scope), Some(id)),
            Command::Delete { scope, id, with_keys } => {
                let keys = if *with_keys { " and the keys" } else { "" };
                let detail = format!("{}, including the saved state{keys}", by.as_deref().unwrap_or("the service"));
                return Some((Some(*scope), Note::new(Terminated, Some(id), Some(detail.into()))));
            }
            Command::Restart { scope, id } => (RestartRequested, Some(*scope), Some(id)),
            Command::Override { scope, id, change, by } => {
                let (event, member) = match change {
                    Override::Suspend => (Suspended, None),
                    Override::Resume => (Resumed, None),
                    Override::Move(to) => (MoveRequested, to.clone()),
                };
                return Some((Some(*scope), Note { member, ..Note::new(event, Some(id), Some(by.clone())) }));
            }
            Command::Apply { scope, set } => {
                let (_, name) = set.mark().as_bytes().split_last()?;
                let name = String::from_utf8_lossy(name);
                let detail = format!("{name}, revision {}", set.revision().number);
                return Some((Some(*scope), Note::new(Applied, None, Some(detail.into()))));
            }
            Command::Drain { is_drained } => (if *is_drained { Drained } else { Undrained }, None, None),
            _ => return None,
        };

        let note = Note::new(event, id, Some(by.unwrap_or_else(|| "the service".into())));
        let member = if id.is_none() { Some(node.clone()) } else { None };
        Some((scope, Note { member, ..note }))
    }

    /// Completes the note of a command. Returns `None` if the reply says that it has changed nothing.
    pub(crate) fn with_reply(mut self, reply: &Reply) -> Option<Self> {
        use crate::error::{DurabilityError::NotDurable, TerminateError, UpdateError};
        match reply {
            Reply::Applied(Ok(applied)) if applied.started + applied.updated + applied.terminated > 0 => {
                self.detail = self.detail.map(|set| format!("{set} ({applied})").into());
            }
            Reply::Started(Ok(true)) | Reply::Updated(Ok(true)) | Reply::Terminated(Ok(())) => {}
            Reply::Updated(Err(UpdateError::Store(NotDurable(_)))) => {}
            Reply::Terminated(Err(TerminateError::Store(NotDurable(_)))) => {}
            Reply::Overridden(Ok(true) | Err(crate::AdminError::NotDurable(_))) => {}
            Reply::Restarting(Ok(())) | Reply::Drained(true) => {}
            _ => return None,
        }
        Some(self)
    }
}
