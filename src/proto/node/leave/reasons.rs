//! Logs what a slow leave waits for.
//!
//! A leave may take minutes, and a process that is killed meanwhile can't be asked any more. So the log names the reasons from time to
//! time. They come from the list that decides when each run may stop.

use std::time::Duration;

use crate::base::ordered::OrdMap;
use crate::logging::line;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::node::scopes::Scopes;
use crate::proto::scope::{Scope, Wait};
use crate::spec::ChildId;

/// Most leaves are over by then, and log no reason.
const FIRST_AFTER: Duration = Duration::from_secs(3);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How many runs of a scope are looked at. A million would block the node for a second.
const RUNS_MAX: usize = 4_096;

/// When the reasons were last logged.
#[derive(Debug, Default)]
pub(super) struct Reasons {
    logged: Option<Time>,
}

impl Reasons {
    /// Logs the reasons if that is due. `moving` children are not known to have a new run yet.
    pub(super) fn log(&mut self, cx: &Context, scopes: &Scopes, began: Time, moving: usize) {
        let due = self.logged.map_or(began + FIRST_AFTER, |logged| logged + LOG_INTERVAL);
        if cx.now() < due {
            return;
        }
        self.logged = Some(cx.now());
        for scope in scopes.values() {
            log_waits(cx, scope);
        }
        if moving > 0 && !super::runs_anything(scopes) {
            line!(
                NODE,
                [children = moving],
                info!(children, "leaving: children have stopped here, and wait for their new nodes")
            );
        }
    }
}

/// Logs one line for each thing that holds up the stops of a scope, with the number of those children and one of them.
fn log_waits(cx: &Context, scope: &Scope) {
    let mut held = OrdMap::<Wait, (usize, &ChildId)>::new();
    for (key, _) in scope.table().runs().take(RUNS_MAX) {
        if let Some(&wait) = scope.waits().of(cx, key).first() {
            held.entry(wait).or_insert((0, key.id())).0 += 1;
        }
    }

    for (wait, (children, id)) in held {
        let waits_for = wait.describe();
        if wait.is_for_store() && scope.has_store_failure() {
            line!(
                SCOPE,
                [scope = scope.table().scope_name(), id = id.clone(), children, waits_for],
                warn!(
                    scope = &*scope, child = %id, children, waits_for,
                    "the leave waits for the store, which is failing; check the store"
                )
            );
        } else {
            line!(
                SCOPE,
                [scope = scope.table().scope_name(), id = id.clone(), children, waits_for],
                info!(scope = &*scope, child = %id, children, waits_for, "leaving: the stop of a child has to wait")
            );
        }
    }
}
