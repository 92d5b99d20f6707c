//! Which children their owner starts only when something asks for them: the actors that have run before.
//!
//! Nothing is replicated for that. Such an actor is *dormant* while it has a record and no member claims it.
//!
//! A kind's on-demand children may be dormant if every member with that kind publishes that the kind is an actor, unless the children stay
//! on their node or wait for it. The start of a dormant actor needs permission like any other start.
//!
//! So while any member registers the kind as a plain child, as in the deploy that turns it into an actor, none of its children is dormant.
//! Like plain children, they are started again whether or not anything needs them.

use super::Owners;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::roster::ActorChange;
use crate::spec::Spec;

impl Owners<'_> {
    /// Whether children with this spec may be dormant. Those that stay on their node, or wait for it, are placed by where they ran.
    pub(crate) fn may_be_dormant(self, spec: &Spec) -> bool {
        self.roster.kinds().is_actor(&spec.kind) && spec.is_on_demand() && !spec.stays() && spec.node_wait().is_none()
    }

    /// Whether the owner of a child waits for a call or an offer. It does not for a new one, whose writer has a call waiting.
    pub(crate) fn awaits_demand(self, record: &Record<Desired>) -> bool {
        self.may_be_dormant(&record.value.spec) && !self.is_new(record)
    }

    fn is_new(self, record: &Record<Desired>) -> bool {
        record.value.run == 0 && self.roster.get(record.dot.writer).is_some()
    }

    /// Whether a change of members may have changed whether the owner of a child waits for a call or an offer.
    pub(super) fn is_affected_by(self, change: ActorChange, record: &Record<Desired>) -> bool {
        match change {
            ActorChange::None => false,
            ActorChange::Writers => self.is_new(record) && record.value.spec.is_on_demand(),
            ActorChange::Kinds => record.value.spec.is_on_demand(),
        }
    }

    /// Whether a child is an actor whose owner waits for a call or an offer, and neither runs nor is about to as far as this node knows.
    pub(crate) fn is_unstarted(self, key: &ChildKey) -> bool {
        self.table.live(key).is_some_and(|record| self.awaits_demand(record))
            && self.table.is_idle(key)
            && !self.table.is_claimed_elsewhere(key)
    }

    /// Whether a child is dormant. One that no member can run is unplaced instead.
    pub(crate) fn is_dormant(self, key: &ChildKey) -> bool {
        self.is_unstarted(key) && self.current(key).is_some()
    }
}
