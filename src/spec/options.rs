//! Options of a child that travel among the labels of its node selector, because nodes of the first release know no other field for them.
//!
//! Members have no such labels, so those nodes run no child with an option, and pass its record on as it is.

use std::collections::BTreeSet;

use super::node_wait::node_wait_error;
use super::stage::stage_error;
use super::{ChildSpec, NodeSelector, Spec, selector_error};
use crate::error::SpecError;

/// The name of the group with which the child is spread evenly.
pub(super) const GROUP: &str = "haulout:group";
/// The stage at which a leaving node gives the child away.
pub(super) const LEAVE_STAGE: &str = "haulout:leave-stage";
/// Whether the child stays where it runs; its value is empty.
const STAYS: &str = "haulout:stays";
/// Whether `init` runs on the new node before the old one stops the child; its value is empty.
pub(super) const INIT_FIRST: &str = "haulout:init-first";
/// For how many milliseconds the child waits for its node when that is gone.
pub(super) const NODE_WAIT: &str = "haulout:node-wait";

/// All options after 0.1.1, in order and separated by commas, because released nodes allow only 8 pairs.
const SHARED: &str = "haulout:options";

/// Every reserved pair that this revision knows. What it does not know is a label for it, which no member has.
const ALL: [&str; 6] = [GROUP, LEAVE_STAGE, STAYS, INIT_FIRST, NODE_WAIT, SHARED];

type Pair = (Box<str>, Box<str>);

/// Whether a pair of a node selector asks for a label that members have.
pub(super) fn is_label((name, _): &&Pair) -> bool {
    !ALL.contains(&&**name)
}

/// What a node selector says of an option.
pub(super) fn option_in<'a>(selector: &'a NodeSelector, name: &str) -> Option<&'a str> {
    selector.iter().find(|(option, _)| **option == *name).map(|(_, value)| &**value)
}

impl Spec {
    /// Whether it has options that nodes of the first release do not know.
    pub(crate) fn has_options(&self) -> bool {
        self.node_selector.iter().any(|pair| !is_label(&pair))
    }

    /// Its options that came after 0.1.1. A later revision may have written some that this one does not know.
    pub(crate) fn shared_options(&self) -> impl Iterator<Item = &str> {
        option_in(&self.node_selector, SHARED).into_iter().flat_map(|options| options.split(','))
    }

    /// Whether the child stays where it runs, whoever joins: see [`ChildSpec::staying`].
    pub fn stays(&self) -> bool {
        option_in(&self.node_selector, STAYS).is_some()
    }

    /// Whether its `init` runs first when the child moves: see [`ChildSpec::init_first`].
    pub fn inits_first(&self) -> bool {
        option_in(&self.node_selector, INIT_FIRST).is_some()
    }
}

impl ChildSpec {
    /// Has the child stay where it runs until its node leaves, dies or can't run it any more. Default: it moves when a node joins to which
    /// placement assigns it.
    ///
    /// For children that are costly to interrupt: a long computation, a cache that takes minutes to fill, a session with thousands of
    /// clients. What it costs: after nodes have come and gone, such children are not spread evenly any more, until they end or their nodes
    /// leave. A node that joins gets those that start from then on.
    ///
    /// - [`ChildInfo::stays`](crate::ChildInfo::stays) shows in listings which children do.
    /// - A child that crashes is started again on the same node. One that has to [wait](crate::ChildState::Backoff) for its next start
    ///   moves as any other.
    /// - If both sides of a split run it, one of the two runs ends when the split heals.
    /// - Nodes of version 0.1.0 do not run such children.
    ///
    /// It counts as one of the 8 labels of the node selector, and is found there under `haulout:stays`.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let import = ChildSpec::raw("import-2026", "import", Vec::new())?.staying()?;
    /// assert!(import.spec().stays());
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the labels of the node selector leave no room for it.
    pub fn staying(self) -> Result<Self, SpecError> {
        self.with_option(STAYS, Some(""))
    }

    /// When the child moves, runs its `init` on the new node first, and only then stops it on the old one. Default: it
    /// is stopped first, and is down while `init` runs.
    ///
    /// For children whose `init` is slow and harmless to do twice, as one that loads a model or warms a cache. It must not take what the old
    /// run still needs: a lock, a port, a place in a queue. Take those in `run`, which begins only when the old run has
    /// ended.
    ///
    /// - In `init` the epoch is not final, `start_reason` says that the
    ///   child moves, and nothing is inherited yet. In `run` all three are as they should be.
    /// - If `init` fails, the child goes on where it runs.
    /// - A run that is prepared may be dropped, if another node joins meanwhile for instance.
    /// - Children that nobody runs are started as ever, also after a crash.
    /// - Nodes of version 0.1.0 do not run such children.
    ///
    /// It counts as one of the 8 labels of the node selector, and is found there under `haulout:init-first`.
    ///
    /// ```
    /// use haulout::ChildSpec;
    ///
    /// let model = ChildSpec::raw("model-7b", "model", Vec::new())?.init_first()?;
    /// assert!(model.spec().inits_first());
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Errors
    /// [`SpecError::NodeSelector`] if the labels of the node selector leave no room for it.
    pub fn init_first(self) -> Result<Self, SpecError> {
        self.with_option(INIT_FIRST, Some(""))
    }

    /// Sets an option, or takes it away.
    pub(super) fn with_option(mut self, name: &str, value: Option<&str>) -> Result<Self, SpecError> {
        let others = self.spec.node_selector.iter().filter(|(other, _)| **other != *name).cloned();
        let mut selector: Vec<_> = others.chain(value.map(|value| (name.into(), value.into()))).collect();
        selector.sort_unstable();
        self.spec.node_selector = selector.into();
        self.checked()
    }

    /// Sets one of the options that share a pair.
    pub(super) fn with_shared_option(self, option: &str) -> Result<Self, SpecError> {
        let options: BTreeSet<&str> = self.spec.shared_options().chain([option]).collect();
        let value = Vec::from_iter(options).join(",");
        self.with_option(SHARED, Some(&value))
    }

    /// Checks what its node selector holds.
    pub(super) fn checked(self) -> Result<Self, SpecError> {
        let error = self.spec.group_error().or_else(|| stage_error(&self.spec)).or_else(|| node_wait_error(&self.spec));
        let error = error.or_else(|| selector_error(&self.spec.node_selector));
        error.map_or(Ok(self), Err)
    }

    /// The options that it has already, as pairs for another node selector.
    pub(super) fn options(&self) -> impl Iterator<Item = Pair> {
        self.spec.node_selector.iter().filter(|pair| !is_label(pair)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec() -> ChildSpec {
        ChildSpec::raw("id", "kind", "").unwrap()
    }

    /// Goal: options and labels do not get in each other's way. Method: all of them, in two orders; what is saved comes back.
    #[test]
    fn options_and_labels_are_independent() {
        let one = spec().staying().unwrap().in_group("a").unwrap().node_selector([("zone", "b")]).unwrap();
        let other = spec().node_selector([("zone", "b")]).unwrap().in_group("a").unwrap().staying().unwrap();
        assert_eq!(one, other);
        assert!(one.spec().stays() && one.spec().has_options() && one.spec().group() == Some("a"));
        assert!(one.spec().selects(&[("zone".into(), "b".into())]) && !one.spec().selects(&[]));
        assert_eq!(ChildSpec::from_parts("id", one.spec().clone()), Ok(one));
        let plain = spec().node_selector([("zone", "b")]).unwrap();
        assert!(!plain.spec().stays() && !plain.spec().has_options());
    }

    /// Goal: an option for which there is no room is refused. Method: as many labels as there may be.
    #[test]
    fn options_need_room() {
        let labels = |count: usize| spec().node_selector((0..count).map(|n| (n.to_string(), ""))).unwrap();
        assert!(labels(7).staying().is_ok());
        assert!(matches!(labels(8).staying(), Err(SpecError::NodeSelector { labels: 9, .. })));
    }
}
