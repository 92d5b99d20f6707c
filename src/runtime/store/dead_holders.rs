//! Frees the locks of a scope whose nodes have all crashed, so that an operator can erase an exclusive child.
//!
//! Normally another node expires the session of a dead node. An operator follows the same rule: the session goes only if its number has
//! not changed for the whole length of its lease, and the store checks that number again when it deletes the session (L4).

use std::time::Duration;

use super::SavedStates;
use super::saved_states::{TIMEOUT, unexpected_answer};
use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::proto::store::{Answer, LEASE_RANGE, Operation, Renewal, Session};

/// How often the sessions are read. A live node renews its own at least once a second, which ends the wait.
const READ_INTERVAL: Duration = Duration::from_millis(200);

impl SavedStates {
    /// Watches the sessions for their lease, and deletes them if none is renewed. A live node would delete the dead ones itself.
    pub(super) async fn expire_dead_sessions(&self, operator: InstanceId) -> Result<(), StoreError> {
        let sessions = self.sessions().await?;
        let Some(longest) = sessions.iter().max_by_key(|session| session.lease) else { return Ok(()) };
        let has_timers = tokio::runtime::Handle::try_current().is_ok();
        if longest.lease > TIMEOUT || !has_timers {
            return Ok(());
        }

        let mut watched = Duration::ZERO;
        while watched < longest.lease {
            tokio::time::sleep(READ_INTERVAL).await;
            watched += READ_INTERVAL;
            if self.sessions().await? != sessions {
                return Ok(());
            }
        }

        // Only a renewal can expire a session, so the operator has a session of its own for a moment.
        let lease = *LEASE_RANGE.start();
        let name = "an operator".into();
        let session =
            Session { id: 0, number: 0, lease, instance: operator, name, addr: longest.addr, is_settled: false };
        let Answer::Opened { id, .. } = self.run(Operation::Open { session, floor: 0 }).await? else {
            return Err(unexpected_answer());
        };
        let expire = sessions.iter().map(|session| (session.id, session.number)).collect();
        let renewal = Renewal {
            session: id,
            number: 1,
            is_settled: false,
            floor: 0,
            expire,
            release: Vec::new(),
            acquire: Vec::new(),
        };
        self.run(Operation::Renew(renewal)).await?;
        self.run(Operation::Close(id)).await?;
        Ok(())
    }

    pub(in crate::runtime) async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        let Answer::Sessions(sessions) = self.run(Operation::Sessions).await? else { return Err(unexpected_answer()) };
        Ok(sessions)
    }
}
