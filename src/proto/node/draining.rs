//! Draining on request: the node owns no children in any scope, and stays a member.
//!
//! It publishes the same flag as a node that leaves, so members of every version take its children over in the usual way. Nothing else of a
//! leave happens: no child is stopped unless its next owner asks for it, and commands and clients are still served.

use super::scopes::Scopes;
use crate::error::Unavailable;
use crate::proto::Reply;
use crate::proto::context::Context;

/// Drains this node, or lets it own children again. Replies whether that has changed anything.
pub(super) fn set(cx: &mut Context, scopes: &mut Scopes, is_drained: bool) -> Reply {
    if cx.is_draining() {
        return Reply::Unavailable(Unavailable::Leaving);
    }
    let has_changed = cx.set_drained(is_drained);
    if has_changed {
        for scope in scopes.values_mut() {
            scope.publish_drained(cx, is_drained);
        }
    }
    Reply::Drained(has_changed)
}
