//! The invariants. Each is a named function with a statement, and is checked from outside: from the journal of runs, the users'
//! commands and their replies, the nodes' events, and the injected faults.
//!
//! Each scope is checked in isolation. Invariants about nodes are checked once, in the main scope. No invariant reads the internal
//! state of a node, except for its state hash, whether it is waiting for something, its counters and the sizes of its tables.
//!
//! `table.rs` lists every invariant with its statement and its check. Most promises have known limits during faults, so a check has
//! *excuses*: situations in which wrong behaviour is allowed. Each must be a limit in `docs/guarantees.md`, or a detail of such a limit in
//! `sim/README.md`. A check calls `cases.judges(is_excused)` for every occasion on which the promise could be broken. That counts the case,
//! and returns whether to judge it.
//!
//! A *run* is one execution of a child, an *instance* is one process of a node, and a *version* is what one start or update of a child has
//! created. `epoch.birth` is the logical clock of that version.

mod awareness;
mod balance;
mod cases;
mod children;
mod command_index;
mod commands;
#[cfg(test)]
mod counterexamples;
mod disturbances;
mod facts;
mod messages;
mod nodes;
mod on_demand;
mod operators;
mod overrides;
mod store;
mod table;
#[cfg(test)]
pub(crate) mod testing;

use haulout::{ChildId, ChildInfo};

pub use cases::{CaseCounts, Cases};
pub use children::overlap::{Excuses, excuses};
pub(crate) use children::placement::PLACED_WITHIN;
pub use children::placement::{Snapshot, minimum_moves};
pub(crate) use commands::startup_lists::FOLLOWED_WITHIN;
use facts::END;
pub use nodes::healing::unanswered;
pub(crate) use operators::{SETTLED, SOON};
pub(crate) use store::liveness::difference as store_difference;
pub use table::ALL;
pub(crate) use table::statements_from;

use crate::checker::convergence::Listings;
use crate::checker::scope_view::View;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Class::{self, Liveness, Safety};
use crate::checker::verdict::Violation;
use crate::cluster::Cluster;
use crate::results::describe;
use crate::{NodeIdx, NodeState};

/// The data that an invariant may use.
pub struct Evidence<'a> {
    /// The journal, history, events and members of one scope. It never shows the internals of a node.
    pub view: &'a View<'a>,
    /// The time bounds that follow from the configuration.
    pub bounds: &'a Bounds,
    /// The start-up children of every node.
    pub startup: &'a [ChildId],
    /// The nodes that must have converged: all nodes of the scope that are up, except those that stay cut off forever.
    pub core: &'a [NodeIdx],
    /// The listing that the core agreed on at the end, after which the cluster was idle for [`Bounds::rest`]. `None` if no listing was
    /// requested.
    pub converged: Option<&'a [ChildInfo]>,
}

/// The cases of an invariant that held, or its first violation.
type Checked = Result<Cases, Violation>;

/// A property that every run must have.
pub struct Invariant {
    /// Its name.
    pub name: &'static str,
    /// The area that it belongs to.
    pub family: &'static str,
    /// Safety or liveness.
    pub class: Class,
    /// The property in words.
    pub statement: &'static str,
    /// Whether it concerns nodes or accounts rather than each scope. It is then checked once, in the main scope.
    pub of_nodes: bool,
    /// Returns the first violation.
    pub check: fn(&Evidence<'_>) -> Result<(), Violation>,
}

/// An invariant that is checked while the cluster runs, not from evidence afterwards.
pub struct Judged {
    /// Its name.
    pub name: &'static str,
    /// The area that it belongs to.
    pub family: &'static str,
    /// Safety or liveness.
    pub class: Class,
    /// The property in words.
    pub statement: &'static str,
}

/// The invariants that [`judge`] and the driver of a cluster check themselves.
pub const JUDGED: &[Judged] = &[
    Judged {
        name: "converges",
        family: "healing",
        class: Liveness,
        statement: "after healing, all connected nodes agree within a computed bound, which restarts whenever there is progress",
    },
    Judged {
        name: "minimum-moves",
        family: "placement",
        class: Safety,
        statement: "a planned join or leave moves exactly the children whose owner it changes",
    },
    Judged {
        name: "no-panic",
        family: "resources",
        class: Safety,
        statement: "no node panics, answers a command twice, or livelocks",
    },
];

/// Returns all violations, scope by scope and in the order of [`ALL`]. Without `converged`, checks that need the final listings are
/// skipped.
pub fn broken(
    cluster: &Cluster,
    bounds: &Bounds,
    startup: &[ChildId],
    core: &[NodeIdx],
    converged: Option<&Listings>,
) -> Vec<Violation> {
    check_all(cluster, bounds, startup, core, converged, &mut CaseCounts::default())
}

/// Like [`broken`], but also adds the cases of the invariants that held to `counts`.
pub(crate) fn check_all(
    cluster: &Cluster,
    bounds: &Bounds,
    startup: &[ChildId],
    core: &[NodeIdx],
    converged: Option<&Listings>,
    counts: &mut CaseCounts,
) -> Vec<Violation> {
    let mut broken = Vec::new();
    for view in View::all(cluster) {
        let core = &cluster.taking_part(core, view.scope)[..];
        let converged = converged.and_then(|listings| listings.get(&view.scope)).map(Vec::as_slice);
        let evidence = Evidence { view: &view, bounds, startup, core, converged };
        for row in table::ROWS.iter().filter(|row| view.scope == cluster.scope() || !row.invariant.of_nodes) {
            match (row.check)(&evidence) {
                Ok(cases) => counts.note(row.invariant.name, cases),
                Err(violation) => broken.push(violation.within(view.scope, &describe::in_scope(cluster, view.scope))),
            }
        }
    }
    broken
}

/// Checks the safety invariants of the run so far. This is for tests that drive a cluster themselves.
///
/// # Errors
/// Returns the first violation.
pub fn check_safety(cluster: &Cluster) -> Result<(), Violation> {
    let options = cluster.options();
    let bounds = Bounds::new(&options.config, cluster.nodes().count(), options.link);
    let broken = broken(cluster, &bounds, &[], &cluster.up(), None);
    match broken.into_iter().find(|violation| violation.class == Class::Safety) {
        Some(violation) => Err(violation),
        None => Ok(()),
    }
}

/// The state at the end of a run.
#[derive(Clone, Debug)]
pub struct Ending {
    /// The listings that the core agreed on.
    pub children: Listings,
    /// How long the core took to agree for the first time.
    pub converged_in: std::time::Duration,
    /// The number of overlaps, by excuse.
    pub excuses: Excuses,
}

/// Lets a healed cluster converge and idle, then checks every invariant.
///
/// # Errors
/// Returns the first violation, or `converges` if the core did not agree in time.
#[doc(alias = "check")]
pub fn judge(
    cluster: &mut Cluster,
    bounds: &Bounds,
    startup: &[ChildId],
    core: &[NodeIdx],
) -> Result<Ending, Violation> {
    let from = cluster.now();
    // A node that was leaving when the faults ended need not converge.
    let staying = |cluster: &Cluster| -> Vec<NodeIdx> {
        core.iter().copied().filter(|&node| cluster.state(node) == NodeState::Up).collect()
    };
    let converge = |cluster: &mut Cluster| {
        cluster.converge_core(core, bounds).map_err(|pending| {
            let detail = format!("after {:?}: {pending}", cluster.now().since(from));
            Violation::liveness("converges", cluster.now(), detail)
        })
    };

    let mut settled = converge(cluster);
    let converged_in = cluster.now().since(from);
    if settled.is_ok() {
        // Jobs may still end and nodes may still leave. Only the lasting state counts.
        cluster.run_for(bounds.aftermath);
        if cluster.await_end_of_blame(core) {
            cluster.run_for(bounds.aftermath);
        }
        settled = converge(cluster);
    }
    if settled.is_ok() {
        cluster.run_for(bounds.rest);
    }

    // A violation along the way is more informative than the failure to converge.
    let broken = broken(cluster, bounds, startup, &staying(cluster), settled.as_ref().ok());
    if let Some(violation) = broken.into_iter().next() {
        return Err(violation);
    }
    let excuses = excuses(cluster, bounds);
    settled.map(|children| Ending { children, converged_in, excuses })
}

#[cfg(test)]
mod tests;
