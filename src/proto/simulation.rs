//! What only a simulated node does: leave out a rule of the protocols, and behave unusually at chosen sites.
//!
//! The conditions stand in the code that they concern, because a copy of the protocol with mutations would drift from the one
//! that runs. Without the feature `simulation` each is a constant, so that nothing of it is built.

mod named;
mod rules;
mod sites;

pub use rules::{Rule, Rules};
pub(crate) use sites::Sites;
pub use sites::{FaultSites, Site};

/// The one of these names that somebody meant who wrote another one, if any is like it. For the files of the simulator.
#[cfg(feature = "simulation")]
pub fn nearest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    crate::config::suggest::nearest(written, names)
}
