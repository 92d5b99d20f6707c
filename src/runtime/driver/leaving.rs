//! Makes the node leave when its handles or the user's runtime are gone, and holds the outcome of a leave until the sockets are closed.

use std::time::Duration;

use super::Driver;
use crate::error::{LeaveError, Unavailable};
use crate::logging::line;
use crate::proto::{Command, Reply, RequestId, Time};

/// How soon a node without handles tries again to leave.
const LEAVE_RETRY: Duration = Duration::from_secs(1);

/// The request id with which the loop itself makes the node leave. Other requests count up from 0.
pub(super) const OWN_LEAVE: RequestId = RequestId(u64::MAX);

/// What every call of `leave` returns once the sockets are closed. `None` until then.
pub(crate) type LeaveOutcome = Option<Result<(), LeaveError>>;

impl Driver {
    /// Makes the node leave because its handles or the user's runtime are gone.
    pub(super) fn leave(&mut self, now: Time, timeout: Duration) {
        self.exit.leave_at = None;
        let timeout = if self.exit.runtime_gone { Duration::ZERO } else { timeout };
        self.node.write().command(now, OWN_LEAVE, Command::Leave { timeout });
    }

    pub(super) fn on_own_leave(&mut self, now: Time, reply: Reply) {
        match reply {
            Reply::Left(result) if result.as_ref().err().is_none_or(LeaveError::has_left) => {
                self.exit.left = true;
                self.exit.outcome = Some(result);
                return;
            }
            Reply::Left(Err(LeaveError::StillRunning { children })) => {
                line!(
                    NODE,
                    [children],
                    warn!(
                        ?children,
                        "children have not ended although they were aborted, so this node can't leave yet; fix their code"
                    )
                );
            }
            // The user's own call to `leave` is in progress.
            Reply::Left(Err(LeaveError::Unavailable(_))) | Reply::Unavailable(Unavailable::Leaving) => {}
            reply => {
                line!(NODE, [reply], warn!(?reply, "this node could not leave and will retry; see the reply"));
            }
        }
        self.exit.leave_at = Some(now + LEAVE_RETRY);
    }
}
