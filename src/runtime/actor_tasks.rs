//! What the tasks of all actors on a node share.
//!
//! An actor runs its own tasks, but some things are beyond one run. `timetable` has the times at which tasks are due, also for actors that
//! are not running. `node_limits` shares a type's limits among the actors, `rate` counts attempts for it and for each actor, and `tickets`
//! keeps the positions of actors that have stopped while they wait. `suspects` finds the task that keeps ending the process.

mod node_limits;
mod rate;
mod suspects;
mod tickets;
mod timetable;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::sync::lock;
use crate::error::SpecError;
use crate::proto::ScopeId;
use crate::spec::{ChildId, ChildSpec, Kind, is_actor_of};
pub(crate) use node_limits::{Demand, NodeLimits, Pacing, Permit, Shortage, Ticket};
pub(crate) use rate::{LEAD_MAX, Rate, RateUsage};
pub(crate) use suspects::{SuspectTurn, Suspects};
pub(crate) use tickets::Tickets;
pub(crate) use timetable::{LOOKAHEAD, Start, Timer, Timetable};

/// A kind of actor that a node has registered.
pub(crate) struct TaskKind {
    pub(crate) kind: Kind,
    /// The name and the grace period of each type of task. There may be none.
    pub(crate) types: Vec<(&'static str, Duration)>,
    /// Returns the spec that starts the actor with this id.
    pub(crate) spec: fn(&[u8]) -> Result<ChildSpec, SpecError>,
    pub(crate) timetable: Arc<Timetable>,
    pub(crate) tickets: Arc<Tickets>,
}

impl TaskKind {
    /// Whether this node can run a task of this actor and this type.
    pub(crate) fn runs(&self, actor: &ChildId, task_type: &str) -> bool {
        is_actor_of(&self.kind, actor) && self.types.iter().any(|(name, _)| *name == task_type)
    }
}

/// The kinds of actor that a node has registered in all its scopes, and its tasks that are suspected of causing crashes.
#[derive(Default)]
pub(crate) struct ActorTasks {
    kinds: Mutex<Vec<(ScopeId, Arc<TaskKind>)>>,
    pub(crate) suspects: Arc<Suspects>,
}

impl ActorTasks {
    pub(crate) fn register(&self, scope: ScopeId, kind: Arc<TaskKind>) {
        lock(&self.kinds).push((scope, kind));
    }

    pub(crate) fn registered(&self) -> Vec<(ScopeId, Arc<TaskKind>)> {
        lock(&self.kinds).clone()
    }

    pub(crate) fn kinds(&self, scope: ScopeId) -> Vec<Arc<TaskKind>> {
        self.registered().into_iter().filter(|(own, _)| *own == scope).map(|(_, kind)| kind).collect()
    }

    pub(crate) fn kind_of(&self, scope: ScopeId, actor: &ChildId) -> Option<Arc<TaskKind>> {
        self.kinds(scope).into_iter().find(|own| is_actor_of(&own.kind, actor))
    }

    /// Returns the kind and the name of each type of task in a scope.
    pub(crate) fn types(&self, scope: ScopeId) -> Vec<(Kind, Arc<str>)> {
        let mut types = Vec::new();
        for kind in self.kinds(scope) {
            types.extend(kind.types.iter().map(|(name, _)| (kind.kind.clone(), Arc::from(*name))));
        }
        types
    }
}
