//! What a node can be asked. The requests evolve like any other: names of fields and variants stay, and new fields have a default.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::answers::Answers;
use super::overrides::Overridden;
use super::stops::Stops;
use crate::admin::{
    BusyChildren, ChildFilter, ChildSummary, DrainProgress, Explanation, Failures, HandlerError, Handlers,
    HistoryEntry, JobInfo, Minute, NodeReport, PeriodicStatus, Plan, PlannedMove, RunningHandler, ScopeStatus,
    TaskInfo,
};
use crate::proto::rpc::{self, Ended};
use crate::proto::{Concerned, HeldRun};
use crate::proto::{InstanceId, Override, ScopeId};
use crate::runtime::codec::values;
use crate::runtime::job_copies::JobCopy;
use crate::runtime::job_orders::{JobChange, Ordered};
use crate::runtime::observe::history::Legacy;
use crate::runtime::rpc::Request;
use crate::runtime::rpc::actor_requests::ChangeTasks;
use crate::spec::{ChildId, Kind, Spec};
use crate::status::MemberInfo;

/// Defines each request with its name, its reply and the method of [`Answers`] that answers it.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:literal $type:ident { $($field:ident: $field_type:ty),* } -> $reply:ty, by $method:ident;)*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Serialize, Deserialize)]
            pub(super) struct $type { $(pub(super) $field: $field_type),* }

            impl Request for $type {
                const NAME: &'static str = $name;
                type Reply = $reply;
            }
        )*

        /// Returns the encoded reply to a request.
        pub(super) async fn dispatch(answers: Answers<'_>, request: &rpc::Request) -> Result<Vec<u8>, Ended> {
            let reply = match std::str::from_utf8(request.name.as_bytes()) {
                $(Ok($name) => {
                    let request: $type = values::read_own(&request.body).map_err(Ended::Unreadable)?;
                    answers.$method(request).await.and_then(|reply: $reply| values::write_compact(&reply))
                })*
                _ => Err("the node does not support this request: deploy a later haulout there".into()),
            };
            reply.map_err(Ended::Refused)
        }
    };
}

requests! {
    "scopes" ListScopes {} -> Scopes, by scopes;
    "members" ListMembers { scope: ScopeId } -> Vec<Member>, by members;
    /// Members that can answer are `Silent` in the reply, and their reports are asked for next.
    "survey" Survey { scope: ScopeId } -> ScopeStatus, by survey;
    "report" GetReport { scope: ScopeId } -> NodeReport, by report;
    /// The owners that may be starting these children.
    "owners" ListOwners { scope: ScopeId, of: Concerned } -> Vec<HeldRun>, by owners;
    "own-runs" ListOwnRuns { scope: ScopeId, of: Concerned, end: Option<usize> } -> Part<HeldRun>, by own_runs;
    /// Whether the outdated runs of these children are over. With `waits`, the answer may take a few seconds.
    "await-stops" AwaitStops { scope: ScopeId, of: Concerned, known: Vec<HeldRun>, waits: bool } -> Stops, by await_stops;
    /// The other scopes in the store of this one that have no member, each with its number of children.
    "abandoned-scopes" ListAbandoned { scope: ScopeId } -> Vec<(Arc<str>, usize)>, by abandoned_scopes;
    "metrics" GetMetrics {} -> String, by metrics;
    "find" Find { scope: ScopeId, filter: ChildFilter, end: Option<usize> } -> Part<ChildSummary>, by find;
    "plan" ComputePlan { scope: ScopeId, plan: Plan, end: Option<usize> } -> Part<PlannedMove>, by plan;
    /// For each child, whether it is an actor that runs on that node and would become dormant in place of a move.
    "are-unused" AreUnused { scope: ScopeId, ids: Vec<ChildId> } -> Vec<bool>, by are_unused;
    "explain" Explain { scope: ScopeId, id: ChildId } -> Option<Explanation>, by explain;
    /// The recent failures of one child on that node, or of all.
    "failures" GetFailures { scope: ScopeId, id: Option<ChildId> } -> Vec<(ChildId, Failures)>, by failures;
    /// The shared rate for which the `init` of a child waits on that node.
    "awaited-rate" GetAwaitedRate { scope: ScopeId, id: ChildId } -> Option<Arc<str>>, by awaited_rate;
    "busiest" GetBusiest { scope: ScopeId, limit: usize } -> BusyChildren, by busiest;
    "activity" GetActivity {} -> Vec<Minute>, by activity;
    "handlers" GetHandlers { scope: ScopeId } -> Handlers, by handlers;
    "child-handlers" GetChildHandlers { scope: ScopeId, id: ChildId } -> ChildHandlers, by child_handlers;
    /// The periodic jobs that a node declares, in pages.
    "jobs" GetJobs { scope: ScopeId, after: Option<ChildId> } -> Vec<JobInfo>, by jobs;
    "order-job" OrderJob { scope: ScopeId, id: ChildId, change: JobChange } -> Ordered, by order_job;
    /// The periodic jobs that run on that node and are failing, each with its last error.
    "failing-jobs" GetFailingJobs { scope: ScopeId } -> Vec<(ChildId, Arc<str>)>, by failing_jobs;
    "hold-job-copies" HoldJobCopies { scope: ScopeId, copies: Vec<JobCopy> } -> (), by hold_job_copies;
    "job-copies" GetJobCopies { scope: ScopeId, id: ChildId } -> Vec<JobCopy>, by job_copies;
    "tasks" GetTasks { scope: ScopeId, id: ChildId, reads_store: bool } -> Vec<TaskInfo>, by tasks;
    "change-tasks" ChangeActorTasks { scope: ScopeId, id: ChildId, changes: ChangeTasks, by: Option<Arc<str>> } -> usize, by change_tasks;
    "spec" GetSpec { scope: ScopeId, id: ChildId } -> Option<Spec>, by spec;
    "saved-bytes" GetSavedBytes { scope: ScopeId, id: ChildId } -> Option<usize>, by saved_bytes;
    /// `None` if the store has failed.
    "messages" GetMessages { scope: ScopeId, id: ChildId } -> Option<FirstMessages>, by messages;
    "check-state" CheckState { scope: ScopeId, id: ChildId } -> StateCheck, by check_state;
    "send" SendOutside {
        scope: ScopeId, id: ChildId, spec: Option<Spec>, name: Arc<str>, body: Bytes, due: Option<u64>, key: Option<Bytes>, digest: u64,
        deadline: Option<u64>, within: Option<Duration>
    } -> Attempt, by send_outside;
    "actors" ListActors { scope: ScopeId, kind: String, after: Option<String> } -> Vec<String>, by list_actors;
    /// What one node knows of a child: its story, and the length of its inbox if it has one there.
    "story" GetStory { scope: ScopeId, id: ChildId } -> (Vec<HistoryEntry>, Option<usize>), by story;
    /// The arguments in the encoding of `codec::dynamic`.
    "show-arguments" ShowArguments { scope: ScopeId, spec: Spec } -> Bytes, by show_arguments;
    "convert-arguments" ConvertArguments { scope: ScopeId, kind: Kind, arguments: Bytes } -> Spec, by convert_arguments;
    "restart" Restart { scope: ScopeId, id: ChildId, by: Option<Arc<str>> } -> (), by restart;
    /// Whether that node lists a start-up child that was terminated or has completed. `None` for any other child.
    "lists-ended" ListsEnded { scope: ScopeId, id: ChildId } -> Option<bool>, by lists_ended;
    "override" OverrideChild { scope: ScopeId, id: ChildId, change: Override, by: Option<Arc<str>> } -> Overridden, by override_child;
    /// Without `is_drained`, it changes nothing.
    "drain" Drain { is_drained: Option<bool>, by: Option<Arc<str>> } -> DrainProgress, by drain;
    /// The two steps that end the hold of a shared rate. The first replies whether it was held.
    "forget-hold" ForgetHold { rate: Arc<str> } -> bool, by forget_hold;
    "end-hold" EndHold { rate: Arc<str> } -> (), by end_hold;
    /// The timeline after a position, and the node's current position.
    "timeline" GetTimeline { scope: ScopeId, after: u64 } -> (Vec<HistoryEntry>, u64), by timeline;
    "inherit" Inherit { scope: ScopeId, legacy: Legacy, activity: Option<Vec<Minute>> } -> (), by inherit;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Scopes {
    pub(super) names: Vec<Arc<str>>,
    pub(super) addr: SocketAddr,
    /// The other nodes that may be able to answer.
    pub(super) others: Vec<InstanceId>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) info: MemberInfo,
    pub(super) can_answer: bool,
}

/// What a node knows of the handlers of one child.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct ChildHandlers {
    pub(super) running: Vec<RunningHandler>,
    pub(super) last_error: Option<HandlerError>,
    /// Its ticks, if it is a periodic job that runs on this node, or nowhere.
    pub(super) periodic: Option<PeriodicStatus>,
}

/// The first page of the messages to one child.
#[derive(Serialize, Deserialize)]
pub(super) struct FirstMessages {
    /// A few messages, each as it is exported, and with the store's time.
    pub(super) first: Vec<(Bytes, u64)>,
    pub(super) count: usize,
}

/// What a node makes of an actor's saved state.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct StateCheck {
    /// `None` if there is no state.
    pub(super) version: Option<u32>,
    /// Why the actor can't load the state.
    pub(super) error: Option<Arc<str>>,
}

/// What became of one attempt to store a message from outside.
#[derive(Serialize, Deserialize)]
pub(in crate::runtime) enum Attempt {
    Done,
    /// The message's deadline was before this time of the store's clock.
    Late(u64),
    NotOptedIn,
    /// The attempt has failed, but the message may be stored.
    Failed(Arc<str>),
    /// The attempt has reached no node that may write to its store.
    Unreached(Arc<str>),
}

/// A part of a long list.
#[derive(Serialize, Deserialize)]
pub(super) struct Part<T> {
    /// The node that has answered. Parts from different nodes can't be combined.
    pub(super) by: InstanceId,
    pub(super) items: Vec<T>,
    /// How many items were counted and not sent.
    pub(super) left_out: usize,
    pub(super) next: Option<usize>,
}
