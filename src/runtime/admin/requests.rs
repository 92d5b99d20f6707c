//! What a node can be asked. The requests evolve like any other: names of fields and variants stay, and new fields have a default.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::admin::{
    ChildFilter, ChildSummary, DrainProgress, Explanation, HistoryEntry, NodeReport, Plan, PlannedMove, ScopeStatus,
};
use crate::proto::{InstanceId, ScopeId};
use crate::runtime::observe::history::Legacy;
use crate::runtime::rpc::Request;
use crate::spec::{ChildId, Kind, Spec};
use crate::status::MemberInfo;

macro_rules! requests {
    ($($(#[$doc:meta])* $name:literal $type:ident { $($field:ident: $field_type:ty),* } -> $reply:ty;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Serialize, Deserialize)]
        pub(super) struct $type { $(pub(super) $field: $field_type),* }

        impl Request for $type {
            const NAME: &'static str = $name;
            type Reply = $reply;
        }
    )*};
}

requests! {
    "scopes" ListScopes {} -> Scopes;
    "members" ListMembers { scope: ScopeId } -> Vec<Member>;
    /// Members that can answer are `Silent` in the reply, and their reports are asked for next.
    "survey" Survey { scope: ScopeId } -> ScopeStatus;
    "report" GetReport { scope: ScopeId } -> NodeReport;
    "metrics" GetMetrics {} -> String;
    "find" Find { scope: ScopeId, filter: ChildFilter, end: Option<usize> } -> Part<ChildSummary>;
    "plan" ComputePlan { scope: ScopeId, plan: Plan, end: Option<usize> } -> Part<PlannedMove>;
    "explain" Explain { scope: ScopeId, id: ChildId } -> Option<Explanation>;
    "spec" GetSpec { scope: ScopeId, id: ChildId } -> Option<Spec>;
    "saved-bytes" GetSavedBytes { scope: ScopeId, id: ChildId } -> Option<usize>;
    /// What one node knows of a child: its story, and the length of its inbox if it has one there.
    "story" GetStory { scope: ScopeId, id: ChildId } -> (Vec<HistoryEntry>, Option<usize>);
    /// The arguments in the encoding of `codec::dynamic`.
    "show-arguments" ShowArguments { scope: ScopeId, spec: Spec } -> Bytes;
    "convert-arguments" ConvertArguments { scope: ScopeId, kind: Kind, arguments: Bytes } -> Spec;
    "restart" Restart { scope: ScopeId, id: ChildId, by: Option<Arc<str>> } -> ();
    /// Without `is_drained`, it changes nothing.
    "drain" Drain { is_drained: Option<bool>, by: Option<Arc<str>> } -> DrainProgress;
    /// The timeline after a position, and the node's current position.
    "timeline" GetTimeline { scope: ScopeId, after: u64 } -> (Vec<HistoryEntry>, u64);
    "inherit" Inherit { scope: ScopeId, legacy: Legacy } -> ();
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
