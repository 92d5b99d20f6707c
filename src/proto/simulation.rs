//! Hooks for the simulator: disabling a protocol rule, and injecting unusual behaviour at chosen sites.
//!
//! The hooks are in the production code, because a mutated copy of the protocol would drift from the real one. Without the `simulation`
//! feature each hook is a constant, and is compiled out.

mod named;
mod rule_set;
mod rules;
mod sites;

pub use rule_set::Rules;
pub use rules::Rule;
pub(crate) use sites::Sites;
pub use sites::{FaultSites, Site};

/// Returns the name that `written` is probably a misspelling of, if any. The simulator uses it for errors in its files.
#[cfg(feature = "simulation")]
pub fn nearest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    crate::config::suggest::nearest(written, names)
}
