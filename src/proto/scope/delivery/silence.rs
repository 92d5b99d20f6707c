//! Members that were sent a request and have been silent since, so that commands need not wait for them for ever.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::context::Context;
use crate::proto::{Identity, InstanceId, Time};

/// A member that is not silent and still has not acknowledged after this long has reached one of its own limits.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(5);

/// Since when each of them has been silent.
#[derive(Debug, Default)]
pub(crate) struct Silence(BTreeMap<InstanceId, Time>);

impl Silence {
    /// Records that these members are sent a request.
    pub(crate) fn note_sent(&mut self, now: Time, members: &[Identity]) {
        for member in members {
            self.0.entry(member.instance).or_insert(now);
        }
    }

    /// Forgets a member that has sent a message in this scope, or is down.
    pub(crate) fn forget(&mut self, member: InstanceId) {
        if !self.0.is_empty() {
            self.0.remove(&member);
        }
    }

    /// Whether a command that has waited since `began` need not wait for a member any longer.
    pub(crate) fn is_excused(&self, cx: &Context, member: InstanceId, began: Time) -> bool {
        let is_silent = self.0.get(&member).zip(cx.config.confirm_timeout);
        is_silent.is_some_and(|(since, timeout)| cx.now.since(*since) >= timeout)
            || cx.now.since(began) >= ACKNOWLEDGED_WITHIN && !self.0.contains_key(&member)
    }
}
