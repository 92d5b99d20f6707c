//! Notices members that write to another server than this node does, although their store has the same id (M5).
//!
//! A copy of a database has the id of its original, so nodes could write to both unnoticed. But each member renews its session only on the
//! server that it uses, and every renewal returns all sessions there. So a member that says it has a lease, and whose session this node
//! does not get, is on another server.
//!
//! A node that is cut off or was paused may still count nodes as members that have left meanwhile, and whose sessions are rightly gone. So
//! the time in which members are silent does not count.

use std::sync::Arc;
use std::time::Duration;

use crate::proto::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::scope::roster::{Member, Roster};
use crate::proto::store::Session;
use crate::proto::{InstanceId, Rule, Time};

/// How long a session must be missing. A member needs some seconds to follow a failover, or to tell the others that it has lost its lease.
const MISSING_MIN: Duration = Duration::from_secs(10);

/// A member whose session was missing in each of the last renewals.
#[derive(Debug)]
struct Missing {
    instance: InstanceId,
    name: Arc<str>,
    /// For how long it has been missing while no member was silent.
    lasted: Duration,
    last_checked: Time,
}

impl Missing {
    /// Adds the time since the last check, unless the member may have left without this node's knowledge.
    fn lasted_by_now(&self, cx: &Context) -> Duration {
        if cx.membership().has_silent_member(cx.now()) && cx.obeys(Rule::SilenceIsNoOtherServer) {
            return self.lasted;
        }
        self.lasted + cx.now().since(self.last_checked)
    }
}

/// The one member that is watched because its session is missing. One is enough for the report.
#[derive(Debug, Default)]
pub(super) struct OtherServer {
    missing: Option<Missing>,
}

impl OtherServer {
    /// Compares the members with the sessions that a renewal has returned.
    pub(super) fn check(&mut self, cx: &Context, roster: &Roster, sessions: &[Session]) {
        let now = cx.now();
        let with_session = OrdSet::from_iter(sessions.iter().map(|session| session.instance));
        let is_missing =
            |(instance, member): &(InstanceId, &Member)| claims_session(member) && !with_session.contains(instance);
        // After a gap in this node's renewals, nothing is known of the time in between.
        let earlier = self.missing.take().filter(|earlier| now.since(earlier.last_checked) < MISSING_MIN);
        for (instance, member) in roster.others().filter(is_missing) {
            let watched = earlier.as_ref().filter(|earlier| earlier.instance == instance);
            // The member that was watched before is preferred, or its time would begin again whenever another is missing too.
            if watched.is_some() || self.missing.is_none() {
                let name = member.record.name.clone();
                let lasted = watched.map_or(Duration::ZERO, |watched| watched.lasted_by_now(cx));
                self.missing = Some(Missing { instance, name, lasted, last_checked: now });
            }
        }
    }

    /// Returns the name of a member that uses another server, if there is one.
    pub(super) fn member(&self, cx: &Context) -> Option<&Arc<str>> {
        // The session of a member that has crashed can expire before that member is declared down.
        let missing_min = MISSING_MIN.max(2 * cx.membership().suspicion_max());
        let missing = self.missing.as_ref()?;
        (missing.lasted >= missing_min).then_some(&missing.name)
    }
}

/// Whether a member must have a session in its store, by what it says of itself.
fn claims_session(member: &Member) -> bool {
    let has_lease = member.store.is_some_and(|store| store.has_lease && !store.is_failing);
    has_lease && member.record.settled && !member.record.left && !member.is_leaving()
}
