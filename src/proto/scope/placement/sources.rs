//! The list of what may decide the owner of a child, in the order of precedence.
//!
//! The cached owners, the plans of operators and the candidates that `explain` shows must not disagree, so all are computed from this list.

use super::Owners;
use crate::proto::crdt::ChildKey;
use crate::proto::{Dot, InstanceId};
use crate::spec::Spec;

/// Something that may name the owner of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The child may have ended a process, and is tried apart from other suspects.
    Trial,
    /// An operator or the balancer has moved the child.
    Preference,
    /// The child has a seat in a group that is spread evenly.
    Group,
    /// The first eligible member in the child's rendezvous order.
    Hash,
    /// A leaving member that lingers for its tasks, which may call the child.
    Lingering,
}

/// The first source that has an answer decides.
const SOURCES: [Source; 5] = [Source::Trial, Source::Preference, Source::Group, Source::Hash, Source::Lingering];

impl Source {
    /// Whether the source moves a child away from the member that the members and the records alone would give it.
    pub(super) fn is_move(self) -> bool {
        matches!(self, Source::Trial | Source::Preference)
    }
}

/// What the spreading of its group has given a child. The caller computes that, because it does so for the whole group at once.
#[derive(Clone, Copy, Debug)]
pub(super) enum Seat {
    /// The child is not spread with a group, or the caller ignores the group.
    Unspread,
    /// The child is spread. Without a member it has no owner, and later sources are not asked.
    Spread(Option<InstanceId>),
}

impl Owners<'_> {
    /// Returns the owner that is named by the first source with an answer. It asks only the sources for which `is_asked` is true.
    pub(super) fn choose(
        self,
        key: &ChildKey,
        spec: &Spec,
        version: Dot,
        seat: Seat,
        is_asked: impl Fn(Source) -> bool,
    ) -> Option<InstanceId> {
        for source in SOURCES {
            if !is_asked(source) {
                continue;
            }
            let owner = match (source, seat) {
                (Source::Trial, _) => self.trial_owner(key),
                (Source::Preference, _) => self.preferred_owner(key, spec, version).map(|(owner, _)| owner),
                (Source::Group, Seat::Spread(owner)) => return owner,
                (Source::Group, Seat::Unspread) => None,
                (Source::Hash, _) => self.find_eligible(key, spec, version),
                (Source::Lingering, _) => self.find_lingering(key, spec, version),
            };
            if owner.is_some() {
                return owner;
            }
        }
        None
    }
}
