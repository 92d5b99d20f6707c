//! Finds the nodes of a cluster in its store, for the program `haulout`.

use std::net::SocketAddr;

use super::Store;
use super::export::name;
use super::saved_states::{TIMEOUT, unexpected_answer};
use crate::base::ordered::OrdSet;
use crate::base::sort::sort_by;
use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, Session};

impl Store {
    /// Returns the address of each node that has a session in a scope of the cluster. A dead node stays until another expires its session,
    /// so the likeliest to answer come first: those that have settled, and of them the newest.
    #[doc(hidden)]
    pub async fn node_addrs(&self, cluster: &str) -> Result<Vec<SocketAddr>, StoreError> {
        let mut sessions = self.sessions_of(cluster).await?;
        sort_by(&mut sessions, |a, b| (b.is_settled, b.id).cmp(&(a.is_settled, a.id)));

        let mut seen = OrdSet::new();
        let mut addrs = Vec::new();
        for session in sessions {
            if seen.insert(session.addr) {
                addrs.push(session.addr);
            }
        }
        Ok(addrs)
    }

    /// Returns the instance of each node that has a session in a scope of the cluster.
    #[doc(hidden)]
    pub async fn node_instances(&self, cluster: &str) -> Result<Vec<u64>, StoreError> {
        let sessions = self.sessions_of(cluster).await?;
        Ok(sessions.iter().map(|session| session.instance.get()).collect())
    }

    async fn sessions_of(&self, cluster: &str) -> Result<Vec<Session>, StoreError> {
        let mut sessions = Vec::new();
        for scope in self.scopes(cluster).await? {
            match self.run(&name(cluster, &scope), Operation::Sessions, TIMEOUT).await? {
                Answer::Sessions(found) => sessions.extend(found),
                _ => return Err(unexpected_answer()),
            }
        }
        Ok(sessions)
    }
}
