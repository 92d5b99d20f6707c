//! Frees the lock of an exclusive child whose node has crashed, so that an operator can erase the child while no node is running.
//!
//! Normally another node expires the session of a dead node. An operator follows the same rule: the session goes only if its number has
//! not changed for the whole length of its lease, and the store checks that number again when it deletes the session (L4).

use std::time::Duration;

use super::SavedStates;
use super::saved_states::{TIMEOUT, unexpected_answer};
use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::proto::crdt::ChildKey;
use crate::proto::store::{Answer, LEASE_RANGE, Operation, Renewal, Session};

/// How often the session is read. A live node renews it at least once a second, which ends the wait.
const READ_INTERVAL: Duration = Duration::from_millis(200);

impl SavedStates {
    /// Watches the session that holds a child's lock for one lease, and deletes the session unless it is renewed meanwhile.
    pub(super) async fn expire_dead_holder(&self, key: &ChildKey, operator: InstanceId) -> Result<(), StoreError> {
        let Answer::Holders(holders) = self.run(Operation::ReadHolders(vec![key.clone()])).await? else {
            return Err(unexpected_answer());
        };
        let Some(&Some(id)) = holders.first() else { return Ok(()) };
        let Some(holder) = self.session(id).await? else { return Ok(()) };
        let has_timers = tokio::runtime::Handle::try_current().is_ok();
        if holder.lease > TIMEOUT || !has_timers {
            return Ok(());
        }

        let mut watched = Duration::ZERO;
        while watched < holder.lease {
            tokio::time::sleep(READ_INTERVAL).await;
            watched += READ_INTERVAL;
            if self.session(id).await?.is_none_or(|session| session.number != holder.number) {
                return Ok(());
            }
        }
        self.expire(holder, operator).await
    }

    async fn session(&self, id: u64) -> Result<Option<Session>, StoreError> {
        let Answer::Sessions(sessions) = self.run(Operation::Sessions).await? else { return Err(unexpected_answer()) };
        Ok(sessions.into_iter().find(|session| session.id == id))
    }

    /// Only a renewal can expire a session, so the operator has a session of its own for a moment.
    async fn expire(&self, holder: Session, operator: InstanceId) -> Result<(), StoreError> {
        let expire = vec![(holder.id, holder.number)];
        let lease = *LEASE_RANGE.start();
        let name = "an operator".into();
        let session =
            Session { id: 0, number: 0, lease, instance: operator, name, addr: holder.addr, is_settled: false };
        let Answer::Opened { id, .. } = self.run(Operation::Open { session, floor: 0 }).await? else {
            return Err(unexpected_answer());
        };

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
}
