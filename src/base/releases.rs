//! The releases of haulout that messages name. Change both names after each release.

/// The previous release.
pub(crate) const PREVIOUS: &str = "0.2.0";
/// The releases that are refused.
pub(crate) const OUTDATED: &str = "0.1.9 or earlier";

/// Says that a node runs a release before the previous one, and what to do.
pub(crate) fn explain_outdated(node: &str) -> String {
    format!(
        "{node} runs haulout {OUTDATED}, which can't work beside this release: upgrade through {PREVIOUS}, or stop all nodes and \
         upgrade them together"
    )
}
