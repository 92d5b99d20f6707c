//! The promises, each a named function with its statement, judged from outside: from the children's journal, the users'
//! calls and what nodes told them, and the injected faults.
//!
//! Each scope is judged by itself, as if there were no other; what concerns nodes and no scope is judged once, in the scope
//! that every node joins. One file per family. No invariant looks into a node's books, but for what is there to be looked
//! at from outside: the hash of its state, whether it waits for something, its counters and the sizes of its tables.

mod awareness;
mod cases;
mod children;
mod command_index;
mod commands;
mod facts;
mod nodes;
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
pub use table::ALL;

use crate::checker::convergence::Listings;
use crate::checker::scope_view::View;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::Class::{self, Liveness, Safety};
use crate::checker::verdict::Violation;
use crate::cluster::Cluster;
use crate::results::describe;
use crate::{NodeIdx, NodeState};

/// What an invariant may look at.
pub struct Evidence<'a> {
    /// The journal, the history, events and members of one scope: never the insides of a node.
    pub view: &'a View<'a>,
    /// The times that follow from the configuration.
    pub bounds: &'a Bounds,
    /// The children that every node starts with.
    pub startup: &'a [ChildId],
    /// The nodes that must have converged: all of the scope that are up, unless some stay cut off for ever.
    pub core: &'a [NodeIdx],
    /// The listing that all of the core agreed on at the end, after which the cluster rested for
    /// [`Bounds::rest`]; `None` if it was not asked for.
    pub converged: Option<&'a [ChildInfo]>,
}

/// The cases of an invariant that held, or its first violation.
type Checked = Result<Cases, Violation>;

/// A promise.
pub struct Invariant {
    /// Its name.
    pub name: &'static str,
    /// What it is about.
    pub family: &'static str,
    /// What kind of promise it is.
    pub class: Class,
    /// What is promised, in words.
    pub statement: &'static str,
    /// Whether it concerns nodes and no scope, and so is judged once, in the scope that every node joins.
    pub of_nodes: bool,
    /// Finds the first time that it was broken.
    pub check: fn(&Evidence<'_>) -> Result<(), Violation>,
}

/// A promise that is judged while the cluster goes on, not from evidence.
pub struct Judged {
    /// Its name.
    pub name: &'static str,
    /// What it is about.
    pub family: &'static str,
    /// What kind of promise it is.
    pub class: Class,
    /// What is promised, in words.
    pub statement: &'static str,
}

/// The promises that [`judge`] and whoever drives a cluster look after themselves.
pub const JUDGED: &[Judged] = &[
    Judged {
        name: "converges",
        family: "healing",
        class: Liveness,
        statement: "within a computed bound after healing, begun anew with each progress, all of the core agree",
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
        statement: "no node panics, answers a call twice, or takes inputs for ever within a millisecond",
    },
];

/// Every promise that was broken, scope by scope, each in the order of [`ALL`]. Of a cluster that was not asked for its
/// listings, without what they would show.
pub fn broken(
    cluster: &Cluster,
    bounds: &Bounds,
    startup: &[ChildId],
    core: &[NodeIdx],
    converged: Option<&Listings>,
) -> Vec<Violation> {
    check_all(cluster, bounds, startup, core, converged, &mut CaseCounts::default())
}

/// As [`broken`], and adds the cases of the invariants that held to `counts`.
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

/// Checks the safety invariants of a run as far as it has come, for tests that drive a cluster themselves.
///
/// # Errors
/// The first that was broken.
pub fn check_safety(cluster: &Cluster) -> Result<(), Violation> {
    let options = cluster.options();
    let bounds = Bounds::new(&options.config, cluster.nodes().count(), options.link);
    let broken = broken(cluster, &bounds, &[], &cluster.up(), None);
    broken.into_iter().find(|violation| violation.class == Class::Safety).map_or(Ok(()), Err)
}

/// What the end of a run was like.
#[derive(Clone, Debug)]
pub struct Ending {
    /// The listings that the core agreed on.
    pub children: Listings,
    /// How long it took until it first agreed.
    pub converged_in: std::time::Duration,
    /// The overlaps that there were, by what excused them.
    pub excuses: Excuses,
}

/// Lets a healed cluster converge and rest, then checks every invariant.
///
/// # Errors
/// The first that was broken; `converges` if the core did not agree in time.
pub fn judge(
    cluster: &mut Cluster,
    bounds: &Bounds,
    startup: &[ChildId],
    core: &[NodeIdx],
) -> Result<Ending, Violation> {
    let from = cluster.now();
    // Who was leaving when the faults ended goes its way; it need not agree any more.
    let staying = |cluster: &Cluster| -> Vec<NodeIdx> {
        core.iter().copied().filter(|&node| cluster.state(node) == NodeState::Up).collect()
    };
    let converge = |cluster: &mut Cluster| {
        cluster.converge_core(core, bounds).map_err(|pending| {
            let detail = format!("after {:?}: {pending}", cluster.now().since(from));
            Violation::liveness("converges", cluster.now(), detail)
        })
    };
    let converged = converge(cluster);
    // What was broken on the way says more than that it never came to rest.
    let converged_in = cluster.now().since(from);
    let settled = converged.and_then(|_| {
        // Jobs may end and nodes may leave yet: what counts is the state that lasts.
        cluster.run_for(bounds.aftermath);
        converge(cluster)
    });
    if settled.is_ok() {
        cluster.run_for(bounds.rest);
    }
    let broken = broken(cluster, bounds, startup, &staying(cluster), settled.as_ref().ok());
    broken.into_iter().next().map_or(Ok(()), Err)?;
    let excuses = excuses(cluster, bounds);
    settled.map(|children| Ending { children, converged_in, excuses })
}

#[cfg(test)]
mod tests;
