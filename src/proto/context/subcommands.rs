//! Subcommands: the commands that a node issues to itself, one per child, to carry out a user's command on many children.
//!
//! Their replies go to the parent command and not to the user.

use super::Context;
use crate::proto::{Reply, RequestId};

/// The bit that marks the request id of a subcommand. The ids of users' requests are smaller.
const SUBCOMMAND_BIT: u64 = 1 << 62;
/// Parent commands are numbered modulo this.
const PARENTS_MAX: u32 = 1 << 30;

/// Allocates request ids for subcommands and collects their replies.
#[derive(Debug, Default)]
pub(crate) struct Subcommands {
    parents: u32,
    made: u32,
    answered: Vec<(RequestId, Reply)>,
}

impl RequestId {
    /// Whether this request is a subcommand.
    pub(crate) fn is_subcommand(self) -> bool {
        self.0 >> 62 == 1
    }

    /// Returns the number of the parent command.
    fn parent(self) -> u32 {
        (self.0 >> 32) as u32 % PARENTS_MAX
    }
}

impl Subcommands {
    /// Allocates the number of a new parent command.
    pub(crate) fn begin(&mut self) -> u32 {
        self.parents = (self.parents + 1) % PARENTS_MAX;
        self.parents
    }

    /// Allocates the request id for the next subcommand of a parent.
    pub(crate) fn next(&mut self, parent: u32) -> RequestId {
        self.made = self.made.wrapping_add(1);
        RequestId(SUBCOMMAND_BIT | u64::from(parent) << 32 | u64::from(self.made))
    }

    pub(crate) fn answer(&mut self, subcommand: RequestId, reply: Reply) {
        self.answered.push((subcommand, reply));
    }

    pub(crate) fn is_any_answered(&self) -> bool {
        !self.answered.is_empty()
    }

    /// Removes and returns the replies whose parent matches the predicate.
    pub(crate) fn take(&mut self, is_one: impl Fn(u32) -> bool) -> Vec<(u32, Reply)> {
        let taken = self.answered.extract_if(.., |(subcommand, _)| is_one(subcommand.parent()));
        taken.map(|(subcommand, reply)| (subcommand.parent(), reply)).collect()
    }
}

impl Context {
    /// Whether a reply waits whose parent matches the predicate.
    pub(crate) fn has_subcommand_reply(&self, is_one: impl Fn(u32) -> bool) -> bool {
        self.subcommands.answered.iter().any(|(subcommand, _)| is_one(subcommand.parent()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: subcommands can be distinguished from users' commands, and each maps back to its parent.
    #[test]
    fn subcommands_map_back_to_their_parent() {
        let mut subcommands = Subcommands::default();
        let commands = [subcommands.begin(), subcommands.begin()];
        let requests = commands.map(|command| subcommands.next(command));
        assert!(requests.iter().all(|subcommand| subcommand.is_subcommand()));
        assert!(![0, 1_000_000, u64::MAX].into_iter().any(|user| RequestId(user).is_subcommand()));
        for subcommand in requests {
            subcommands.answer(subcommand, Reply::Ready);
        }
        assert_eq!(subcommands.take(|command| command == commands[1]).len(), 1);
        assert_eq!(subcommands.take(|command| command == commands[1]).len(), 0);
        assert_eq!(
            subcommands.take(|_| true).into_iter().map(|(command, _)| command).collect::<Vec<_>>(),
            [commands[0]]
        );
    }
}
