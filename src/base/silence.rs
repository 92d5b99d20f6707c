//! Since when members have left requests unanswered, so that starts and commands need not wait for them for ever.

use std::time::Duration;

use crate::base::ids::InstanceId;
use crate::base::ordered::OrdMap;
use crate::base::time::Time;

/// The silent members, for one kind of request.
///
/// Asks and commands have one each, because different things end a silence. A start trusts only an answer to an ask. A command has to wait
/// for a member that sends anything in its scope, since that member may be withholding its acknowledgement on purpose.
#[derive(Debug, Default)]
pub(crate) struct Silence(OrdMap<InstanceId, Time>);

impl Silence {
    /// Records that a member is sent a request. Returns for how long it has been silent.
    pub(crate) fn note_sent(&mut self, now: Time, member: InstanceId) -> Duration {
        let since = *self.0.entry(member).or_insert(now);
        now.since(since)
    }

    /// Ends the silence of a member that has responded, or is down.
    pub(crate) fn forget(&mut self, member: InstanceId) {
        self.0.remove(&member);
    }

    /// Returns for how long a member has been silent.
    pub(crate) fn of(&self, now: Time, member: InstanceId) -> Option<Duration> {
        self.0.get(&member).map(|since| now.since(*since))
    }
}
