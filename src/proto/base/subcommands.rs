//! Calls that a node makes to itself, one for each child of a user's call on many. They are answered to whoever made them.

use crate::proto::{Reply, RequestId};

/// The requests of users stay below.
const PART: u64 = 1 << 62;
/// Calls with parts are numbered below this, anew when all numbers are used up.
const WHOLES: u32 = 1 << 30;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    wholes: u32,
    made: u32,
    answered: Vec<(RequestId, Reply)>,
}

impl RequestId {
    /// Whether it is a part of another call.
    pub(crate) fn is_part(self) -> bool {
        self.0 >> 62 == 1
    }

    /// The call that it is a part of.
    fn whole(self) -> u32 {
        (self.0 >> 32) as u32 % WHOLES
    }
}

impl Parts {
    /// A call that has parts.
    pub(crate) fn begin(&mut self) -> u32 {
        self.wholes = (self.wholes + 1) % WHOLES;
        self.wholes
    }

    /// The next part of a call.
    pub(crate) fn next(&mut self, whole: u32) -> RequestId {
        self.made = self.made.wrapping_add(1);
        RequestId(PART | u64::from(whole) << 32 | u64::from(self.made))
    }

    pub(crate) fn answer(&mut self, part: RequestId, reply: Reply) {
        self.answered.push((part, reply));
    }

    pub(crate) fn is_any_answered(&self) -> bool {
        !self.answered.is_empty()
    }

    /// Takes out the answers to the parts of some calls.
    pub(crate) fn take(&mut self, is_one: impl Fn(u32) -> bool) -> Vec<(u32, Reply)> {
        let taken = self.answered.extract_if(.., |(part, _)| is_one(part.whole()));
        taken.map(|(part, reply)| (part.whole(), reply)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a part is told from the calls of users, and leads back to its own call.
    #[test]
    fn parts_lead_to_their_call() {
        let mut parts = Parts::default();
        let calls = [parts.begin(), parts.begin()];
        let requests = calls.map(|call| parts.next(call));
        assert!(requests.iter().all(|part| part.is_part()));
        assert!(![0, 1_000_000, u64::MAX].into_iter().any(|user| RequestId(user).is_part()));
        requests.into_iter().for_each(|part| parts.answer(part, Reply::Ready));
        assert_eq!(parts.take(|call| call == calls[1]).len(), 1);
        assert_eq!(parts.take(|call| call == calls[1]).len(), 0);
        assert_eq!(parts.take(|_| true).into_iter().map(|(call, _)| call).collect::<Vec<_>>(), [calls[0]]);
    }
}
