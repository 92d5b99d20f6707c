//! What a login finds out about a server that is not the one in use, and about the address of that one.
//!
//! [`Current::admit`] decides with these findings. The pool asks it once more when the login has ended.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use tokio::time::Instant;

use super::progress::Target;
use super::server::Comparison;
use super::{Connection, Current, Login, may_pass_soon};
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::acknowledged::is_unused_restore;
use crate::runtime::store::postgres::errors::is_timeout_of_proxy;
use crate::runtime::sync::lock;

impl Login {
    /// Closes the connection and fails, unless the store may use its server.
    pub(super) async fn admit(&self, mut connection: Connection) -> Result<Connection> {
        let result = match self.plan.current {
            Some(current) => self.compare(&current, &mut connection).await,
            None => self.check_first_server(&mut connection).await,
        };
        match result {
            Ok(()) => Ok(connection),
            Err(error) => {
                connection.close().await;
                Err(error)
            }
        }
    }

    /// A store that starts has no commits to look for. If a server looks like a restore, it waits longer for the other hosts.
    async fn check_first_server(&self, connection: &mut Connection) -> Result<()> {
        let settings = &self.shared.settings;
        if self.compares_hosts() {
            connection.is_unused_restore = is_unused_restore(&connection.client, &settings.schema).await?;
        }
        Ok(())
    }

    async fn compare(&self, current: &Current, connection: &mut Connection) -> Result<()> {
        let server = connection.server;
        if server.is(&current.server) {
            return Ok(());
        }
        // The queries below are not worth their cost for a server that is refused anyway.
        current.check_lineage(&server)?;

        let schema = &self.shared.settings.schema;
        let acknowledged = lock(&self.shared.acknowledged).clone();
        let is_unrelated = server.is_unrelated_to(&current.server);
        let mut lacks_commits = acknowledged.are_missing(&connection.client, schema, is_unrelated).await?;
        let is_displaced = server.target == current.server.target || self.has_name_moved.load(Ordering::Relaxed);
        // The last commit of a store without a node may be older than the restore, which then lacks only the commits of others.
        if !lacks_commits && !acknowledged.has_sessions() && !is_displaced {
            lacks_commits = is_unused_restore(&connection.client, schema).await?;
        }

        let refusal = *lock(&self.shared.refusal);
        let refused_at = refusal.filter(|(target, _)| *target == current.server.target).map(|(_, at)| at);
        connection.comparison =
            Comparison { lacks_commits, revision: acknowledged.revision(), refused_at, is_displaced };
        current.admit(&server, &connection.comparison)
    }

    /// Notes that an address has refused or closed a connection, or has a server that is starting, stopping or read-only.
    pub(super) fn note_refusal(&self, target: Target) {
        if self.plan.current.is_some_and(|current| current.server.target == target) {
            *lock(&self.shared.refusal) = Some((target, Instant::now()));
        }
    }

    /// Notes the addresses that the name of a host has now. There are none if the lookup has failed.
    pub(super) fn note_addresses(&self, host: usize, addrs: &[SocketAddr]) {
        let Some(current) = self.plan.current else { return };
        let target = current.server.target;
        if target.host == host {
            let has_moved = target.addr.is_some_and(|addr| !addrs.contains(&addr));
            self.has_name_moved.store(has_moved, Ordering::Relaxed);
        }
    }
}

/// Whether the error of a login, on a socket that was accepted, shows that no primary runs behind it.
///
/// A proxy or a pooler accepts the socket although its server is down, and then closes it or sends an error. If that error is about a
/// timeout, as PgBouncer's `query_wait_timeout` is, the server may only be silent or busy.
pub(super) fn is_refusal(error: &StoreError) -> bool {
    may_pass_soon(error) && !is_timeout_of_proxy(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_busy_or_silent_behind_a_pooler_has_not_refused() {
        for (error, expected) in [
            (StoreError::Unreachable("connection closed".into()), true),
            (StoreError::Unreachable("the database system is shutting down".into()), true),
            (StoreError::ReadOnly("it is a standby, or read-only".into()), true),
            (StoreError::Unreachable("query_wait_timeout".into()), false),
            (StoreError::Unreachable("error communicating with the server: Connection timed out".into()), false),
            (StoreError::TooManyConnections("sorry, too many clients already".into()), false),
            (StoreError::Authentication("password authentication failed".into()), false),
        ] {
            assert_eq!(is_refusal(&error), expected, "{error}");
        }
    }
}
