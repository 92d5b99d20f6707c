//! Errands: what a client asks of its node itself. They travel as requests to children of a scope that can't exist, and may change as
//! requests may: names of fields and variants stay, and new fields have a default.

use serde::{Deserialize, Serialize};

use super::request::Request;
use crate::child::{ChildId, Spec};
use crate::info::{ChildInfo, ChildStatus};
use crate::proto::{InstanceId, ScopeId};

/// To which scope errands are addressed.
pub(super) fn scope() -> ScopeId {
    ScopeId::of("")
}

/// Specs have their arguments in both forms.
#[derive(Serialize, Deserialize)]
pub(in crate::runtime) enum Change {
    Start(ChildId, Spec),
    Update(ChildId, Spec),
    Terminate(ChildId),
}

#[derive(Serialize, Deserialize)]
pub(in crate::runtime) enum Changed {
    Done { is_new: bool },
    AlreadyStarted(Box<Spec>),
    NotFound,
}

impl Request for Change {
    const NAME: &'static str = "change";
    type Reply = Changed;
}

/// A part of a listing.
#[derive(Serialize, Deserialize)]
pub(in crate::runtime) struct List {
    pub(in crate::runtime) end: Option<usize>,
}

#[derive(Serialize, Deserialize)]
pub(in crate::runtime) struct Listed {
    /// Parts of different nodes do not fit together.
    pub(in crate::runtime) by: InstanceId,
    pub(in crate::runtime) children: Vec<ChildInfo>,
    pub(in crate::runtime) next: Option<usize>,
}

impl Request for List {
    const NAME: &'static str = "list";
    type Reply = Listed;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Watch {
    pub(super) id: ChildId,
    pub(super) known: Option<ChildStatus>,
}

impl Request for Watch {
    const NAME: &'static str = "watch";
    type Reply = ChildStatus;
}
