//! The scopes of a node taken together: joining one, and questions that concern all of them.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::base::ordered::OrdSet;
use crate::base::store_gate::CAN_HAVE_STORE;
use crate::error::{JoinScopeError, SpecError, StoreError, Unavailable};
use crate::proto::context::Context;
use crate::proto::endpoint::packer::ScopeHeaders;
use crate::proto::scope::Scope;
use crate::proto::store::{LEASE_RANGE, StoreSetup};
use crate::proto::wire::{Message, ROOTS_MAX, Roots, ScopeMessage};
use crate::proto::{Identity, InstanceId, ScopeId, ScopeSetup};
use crate::spec::{NAME_BYTES_MAX, group_conflict};
use crate::status::{Event, MemberInfo, Standing};

mod map;
#[cfg(test)]
mod tests;

pub(super) use map::Scopes;

/// Validates a setup and adds its scope.
pub(super) fn join(
    cx: &mut Context,
    scopes: &mut Scopes,
    setup: ScopeSetup,
    store: Option<StoreSetup>,
) -> Result<ScopeId, JoinScopeError> {
    if cx.is_draining() {
        return Err(Unavailable::Leaving.into());
    }
    let len = setup.name.len();
    if len == 0 || len > NAME_BYTES_MAX {
        return Err(JoinScopeError::NameLength { len });
    }

    let id = ScopeId::of(&setup.name);
    let name: Arc<str> = setup.name.as_str().into();
    if scopes.contains_key(&id) {
        return Err(JoinScopeError::AlreadyJoined(name));
    }
    let max = cx.config().limits.scopes_max;
    if scopes.len() >= max {
        return Err(JoinScopeError::TooManyScopes(max));
    }

    let mut kinds = OrdSet::new();
    for kind in &setup.kinds {
        if !kinds.insert(kind) {
            return Err(JoinScopeError::DuplicateKind(kind.as_str().into()));
        }
    }
    if let Some((unknown, _)) = setup.on_demand_max.iter().find(|(kind, _)| !kinds.contains(kind)) {
        return Err(JoinScopeError::UnknownKind(unknown.as_str().into()));
    }

    let mut ids = OrdSet::new();
    for child in &setup.children {
        if !ids.insert(child.id()) {
            return Err(JoinScopeError::DuplicateChild(child.id().to_string().into()));
        }
    }
    if let Some((_, reason)) = group_conflict(&setup.children) {
        return Err(reason.into());
    }
    check_store(&setup, store)?;
    if store.is_some() {
        check_order(cx, scopes, name)?;
    }

    let scope = Scope::new(cx, setup, store)?;
    if store.is_some() {
        cx.admission_mut().do_without_seeds();
    }
    if scope.runs_children() {
        cx.admission_mut().note_kinds();
    }
    scopes.insert(scope);
    cx.add_scope(id);
    if cx.size() == 1
        && let Some(refusal) = cx.last_refusal().cloned()
    {
        cx.event(id, refusal);
    }
    if *cx.standing() != Standing::Looking {
        cx.event(id, Event::Standing(cx.standing().clone()));
    }
    Ok(id)
}

/// Refuses the first scope with a store on a node without seeds, if a scope without a store came before. Only the store would have shown
/// the other nodes, so each process would run the children of that scope beside those of the cluster.
fn check_order(cx: &Context, scopes: &Scopes, name: Arc<str>) -> Result<(), JoinScopeError> {
    let has_store = scopes.values().any(|scope| scope.table().has_store());
    if has_store || !cx.config().seeds.is_empty() || cx.config().begin_alone {
        return Ok(());
    }
    match scopes.values().find(|scope| scope.runs_children()) {
        Some(earlier) => Err(JoinScopeError::StoreComesFirst { scope: name, earlier: earlier.table().scope_name() }),
        None => Ok(()),
    }
}

fn check_store(setup: &ScopeSetup, store: Option<StoreSetup>) -> Result<(), JoinScopeError> {
    let Some(StoreSetup { lease, .. }) = store else {
        let has_exclusive = setup.children.iter().any(|child| child.spec().is_exclusive());
        return if has_exclusive { Err(SpecError::ExclusiveWithoutStore.into()) } else { Ok(()) };
    };
    let reason = if !CAN_HAVE_STORE {
        "a store needs the feature postgres or sqlite".to_owned()
    } else if !LEASE_RANGE.contains(&lease) {
        format!("the lease is {lease:?}, and must be between a second and an hour")
    } else {
        return Ok(());
    };
    Err(StoreError::Config(reason.into()).into())
}

/// Whether this node has settled in any scope.
pub(super) fn has_settled(scopes: &Scopes) -> bool {
    scopes.values().any(Scope::is_settled)
}

/// Whether this node has joined a scope, and each of its scopes has a store.
pub(super) fn all_have_stores(scopes: &Scopes) -> bool {
    !scopes.is_empty() && scopes.values().all(|scope| scope.table().has_store())
}

pub(super) fn roots(scopes: &Scopes) -> Roots {
    scopes.values().map(|scope| (scope.id(), scope.table().root())).collect()
}

/// Sends the roots of all scopes to a member. An empty list is sent too, so that the member does not wait for it.
pub(super) fn send_roots(cx: &mut Context, scopes: &Scopes, to: Identity) {
    cx.send(to, &Message::Roots(roots(scopes)));
}

/// Returns what each scope knows about a member.
pub(super) fn member_infos(scopes: &Scopes, member: InstanceId) -> Vec<(ScopeId, MemberInfo)> {
    scopes.values().filter_map(|scope| Some((scope.id(), scope.roster().info(member)?))).collect()
}

/// Returns the address of another live member that has the name that `sender` wants. A predecessor at its address does not count.
pub(super) fn name_holder(cx: &Context, scopes: &Scopes, name: &str, sender: Identity) -> Option<SocketAddr> {
    if cx.name().as_ref() == name && cx.me().addr != sender.addr {
        return Some(cx.me().addr);
    }
    for scope in scopes.values() {
        for (instance, member) in scope.roster().iter() {
            let has_name = *member.record.name == *name && !member.record.left;
            if has_name && instance != sender.instance && member.addr != sender.addr {
                return Some(member.addr);
            }
        }
    }
    None
}

impl ScopeHeaders for Scopes {
    fn piggyback_roots(&self, turn: usize) -> Option<Roots> {
        if self.is_empty() {
            return None;
        }
        let chosen = self.values().cycle().skip(turn % self.len()).take(self.len().min(ROOTS_MAX));
        Some(chosen.filter(|scope| scope.is_settled()).map(|scope| (scope.id(), scope.table().root())).collect())
    }

    fn lead(&self, scope: ScopeId, to: InstanceId) -> Option<ScopeMessage> {
        self.get(&scope).map(|scope| scope.roster().lead(scope.table(), to))
    }
}
