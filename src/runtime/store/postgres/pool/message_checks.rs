//! Sends the checks for messages from outside, so that no other request ever waits for one (O12).
//!
//! A check is under way for much of the time if the database is far. On a connection of the other requests, it would make a commit wait
//! for its answer or for a login. So the checks have a connection of their own, beyond those that the others have needed. A check that
//! lacks this connection is *skipped*: it answers that it has seen nothing, and a later check or a poll finds the messages.

use tokio::time::Instant;

use super::Pool;
use super::logins::Reason;
use super::queues::{Group, Lane};
use crate::proto::store::outside_messages::Checked;
use crate::proto::store::{Answer, Operation};

impl Pool {
    /// Sends or skips the checks that wait. The other requests have had their choice of connections.
    pub(super) fn dispatch_message_checks(&mut self, now: Instant) {
        while !self.queues.ready(Lane::Checks, self.connections.busy(), now).is_empty() {
            if self.connections.is_checking_messages(now) {
                return;
            }
            if let Some(schema) = self.schema.clone()
                && self.connections.has_room(Group::Checks, now)
                && let Some(connection) = self.connections.take_set_aside()
            {
                self.send(Group::Checks, connection, schema, now);
                continue;
            }

            for mut waiter in self.queues.take(Group::Checks, self.connections.busy()) {
                let answer = skipped(&waiter.payload.operation);
                waiter.finish(Ok(answer));
            }
            if self.may_log_in_for_checks(now) {
                self.start_login(Reason::Requests(Lane::Checks), None, now);
            }
        }
    }

    /// While requests hang, the budget and the logins are needed to find out why.
    fn may_log_in_for_checks(&self, now: Instant) -> bool {
        self.schema.is_some()
            && !self.connections.has_one_set_aside()
            && !self.connections.has_stuck_request(now)
            && self.connections.may_log_in(1)
            && self.logins.allows_checks(now)
    }
}

/// Returns the answer to a check that is not sent.
fn skipped(operation: &Operation) -> Answer {
    match operation {
        Operation::CheckScopes(names) => Answer::CheckedScopes(vec![Checked::default(); names.len()]),
        _ => Answer::Checked(Checked::default()),
    }
}
