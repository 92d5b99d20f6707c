//! Subcommands: the commands that a node issues to itself, one per child, to carry out a user's command on many children.
//!
//! Their replies go to the parent command and not to the user.

use crate::proto::{Reply, RequestId};

/// The bit that marks the request id of a subcommand. The ids of users' requests are smaller.
const PART: u64 = 1 << 62;
/// Parent commands are numbered modulo this.
const WHOLES: u32 = 1 << 30;

/// Allocates request ids for subcommands and collects their replies.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    wholes: u32,
    made: u32,
    answered: Vec<(RequestId, Reply)>,
}

impl RequestId {
    /// Whether this request is a subcommand.
    pub(crate) fn is_part(self) -> bool {
        self.0 >> 62 == 1
    }

    /// Returns the number of the parent command.
    fn whole(self) -> u32 {
        (self.0 >> 32) as u32 % WHOLES
    }
}

impl Parts {
    /// Allocates the number of a new parent command.
    pub(crate) fn begin(&mut self) -> u32 {
        self.wholes = (self.wholes + 1) % WHOLES;
        self.wholes
    }

    /// Allocates the request id for the next subcommand of a parent.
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

    /// Removes and returns the replies whose parent matches the predicate.
    pub(crate) fn take(&mut self, is_one: impl Fn(u32) -> bool) -> Vec<(u32, Reply)> {
        let taken = self.answered.extract_if(.., |(part, _)| is_one(part.whole()));
        taken.map(|(part, reply)| (part.whole(), reply)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: subcommands can be distinguished from users' commands, and each maps back to its parent.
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
