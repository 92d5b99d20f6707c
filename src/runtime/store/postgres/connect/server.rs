//! Which server a connection leads to, and whether a store may move there from the one that it uses.
//!
//! A promotion keeps the system identifier of a database and raises its timeline. So these two tell a promoted standby from a copy of the
//! files, and from the former primary. A point-in-time restore raises the timeline too. It differs in that it lacks
//! [acknowledged commits](crate::runtime::store::postgres::acknowledged), as a standby that has lagged does.
//!
//! If one PgBouncer changes the server behind it, a store refuses only a former primary. It may write to the former primary for a second
//! before it notices the change.

use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::{Client, Row};

use super::progress::Target;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::pgpool::ON_PRIMARY;

/// A server that works answers a renewal or a ping every second.
const SILENT_AFTER: Duration = Duration::from_millis(1_500);

/// Where timelines are hidden, a server that has been silent for this long is left for any other. A promoted standby then looks like a
/// copy, and waiting for the connections to be given up would make each failover last a minute.
const HIDDEN_SILENCE_MAX: Duration = Duration::from_secs(10);

/// A server that has been silent for this long is left even for one that lacks commits. The loss can't be undone, so this outlasts the
/// usual stalls, such as the migration of a virtual machine or a change of routes.
pub(crate) const LOSS_ACCEPTED_AFTER: Duration = Duration::from_secs(30);

/// One run of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Server {
    /// In microseconds on its own clock. It identifies the run.
    pub(crate) started_at: i64,
    /// How long it had been running at the login.
    pub(crate) uptime: Duration,
    /// `None` if the server does not tell, as some hosted ones don't.
    pub(crate) lineage: Option<Lineage>,
    /// Where the login has found it.
    pub(super) target: Target,
}

/// Where the data of a server comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lineage {
    pub(crate) system: i64,
    pub(crate) timeline: u32,
}

impl Server {
    pub(crate) fn is(&self, other: &Server) -> bool {
        self.started_at == other.started_at
    }

    /// Whether the two servers are known to have their data from different runs of `initdb`.
    pub(super) fn is_unrelated_to(&self, other: &Server) -> bool {
        self.lineage.zip(other.lineage).is_some_and(|(own, other)| own.system != other.system)
    }

    /// Returns the timelines of this server and the other, if both have their data from the same `initdb`.
    pub(super) fn timelines(&self, other: &Server) -> Option<(u32, u32)> {
        let own = self.lineage?;
        let other = other.lineage?;
        (own.system == other.system).then_some((own.timeline, other.timeline))
    }
}

impl Lineage {
    /// The timeline is taken from the name of the current WAL file, because the control file has it only after the next checkpoint.
    ///
    /// Returns `None` if the server does not tell, and fails only if the connection does.
    pub(super) async fn read(client: &Client) -> Result<Option<Lineage>> {
        let sql = format!(
            "{ON_PRIMARY} SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8) AS timeline \
             FROM pg_catalog.pg_control_system() WHERE NOT pg_is_in_recovery()"
        );
        match client.query_typed(&sql, &[]).await.map_err(classify) {
            Ok(rows) => Ok(rows.first().and_then(Lineage::of_row)),
            Err(error @ StoreError::Unreachable(_)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    fn of_row(row: &Row) -> Option<Lineage> {
        let system = row.try_get("system_identifier").ok()?;
        let timeline = u32::from_str_radix(row.try_get("timeline").ok()?, 16).ok()?;
        Some(Lineage { system, timeline })
    }
}

/// What a login has found out when it reached another server than the one in use.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Comparison {
    /// Whether the other server lacks commits that the one in use has acknowledged.
    pub(crate) lacks_commits: bool,
    /// The revision of the acknowledged commits that it has looked for.
    pub(crate) revision: u64,
    /// When the address of the server in use last refused a connection.
    pub(super) refused_at: Option<Instant>,
    /// Whether the name or the address of the server in use no longer leads there.
    pub(super) is_displaced: bool,
}

/// The server that a store uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Current {
    pub(crate) server: Server,
    /// When it last answered, or `None` if it is taken for dead.
    pub(crate) heard_at: Option<Instant>,
    /// Whether its commits wait for a standby, or have hung for longer than slowness explains.
    pub(crate) cannot_commit: bool,
    /// When it last answered a request or a login, also through a pooler or on a connection that has closed since.
    pub(crate) answered_at: Instant,
    /// Since when the store has been waiting for the next answer.
    pub(crate) silent_since: Instant,
    /// For how long it has failed every renewal, as it does with a full disk.
    pub(crate) failing_for: Duration,
}

impl Current {
    /// Whether it answers, and is at most slow. A replica with a higher timeline was then promoted by mistake, or for a test.
    pub(crate) fn is_working(&self) -> bool {
        !self.cannot_commit && self.heard_at.is_some_and(|heard_at| heard_at.elapsed() < SILENT_AFTER)
    }

    /// Fails unless the store may use a server at which it has just logged in.
    pub(crate) fn admit(&self, other: &Server, comparison: &Comparison) -> Result<()> {
        if other.is(&self.server) {
            return Ok(());
        }
        self.check_lineage(other)?;
        if comparison.lacks_commits && !self.is_lost(comparison) {
            return Err(refusal(&format!(
                "it lacks acknowledged commits, like a point-in-time restore or a replica that has lagged, so it is used only if the \
                 server in use refuses connections or is silent for {} s",
                LOSS_ACCEPTED_AFTER.as_secs()
            )));
        }
        Ok(())
    }

    /// Whether there is so little hope for this server that the store gives up the commits which only it has.
    fn is_lost(&self, comparison: &Comparison) -> bool {
        let refuses = comparison.refused_at.is_some_and(|refused_at| refused_at >= self.answered_at);
        // No connection to this server is left, and none can be opened that it could refuse.
        let is_out_of_reach = comparison.is_displaced && self.heard_at.is_none();
        let is_silent = self.silent_since.elapsed() >= LOSS_ACCEPTED_AFTER;
        let keeps_failing = self.failing_for >= LOSS_ACCEPTED_AFTER;
        refuses || is_out_of_reach || is_silent || keeps_failing
    }

    /// Fails if another server can't be the successor of this one, whatever commits it has.
    pub(super) fn check_lineage(&self, other: &Server) -> Result<()> {
        match self.server.timelines(other) {
            Some((own, found)) if found > own && self.is_working() => {
                return Err(refusal("it is a promoted standby or a restore, but the server in use still works"));
            }
            Some((own, found)) if found > own => return Ok(()),
            Some((own, found)) if found < own => {
                return Err(refusal(&format!(
                    "it is a former primary or a snapshot of one, with timeline {found} after {own}: using it loses the commits since that \
                     failover, and no node will report which; restart this process if you accept that"
                )));
            }
            _ => {}
        }
        // Silence alone does not show that the server is gone: a store without a node is silent whenever it is idle. Its requests must
        // hang too.
        let is_gone =
            self.cannot_commit && self.heard_at.is_some_and(|heard_at| heard_at.elapsed() >= HIDDEN_SILENCE_MAX);
        if is_gone && (self.server.lineage.is_none() || other.lineage.is_none()) {
            return Ok(());
        }
        // A server that has started since the last answer may be the same one, restarted or on another machine with its disk.
        if self.heard_at.is_some_and(|heard_at| heard_at.elapsed() < other.uptime) {
            return Err(refusal("it is not a promoted standby of the server in use, which may still be running"));
        }
        Ok(())
    }
}

fn refusal(reason: &str) -> StoreError {
    StoreError::Unreachable(reason.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn server(started_at: i64, uptime: Duration, lineage: Option<(i64, u32)>) -> Server {
        let lineage = lineage.map(|(system, timeline)| Lineage { system, timeline });
        Server { started_at, uptime, lineage, target: Target { host: 0, addr: None } }
    }

    /// Returns a server in use that has left requests without an answer for this long.
    fn silent_for(server: Server, secs: u64) -> Current {
        let then = Instant::now() - Duration::from_secs(secs);
        Current {
            server,
            heard_at: Some(then),
            cannot_commit: false,
            answered_at: then,
            silent_since: then,
            failing_for: Duration::ZERO,
        }
    }

    /// Method: each other server is offered while the current one works, can't commit, has just fallen silent, and is taken for dead.
    #[tokio::test(start_paused = true)]
    async fn a_server_that_fails_is_left_for_its_successor_and_no_former_primary_is_used() {
        let own = server(1, HOUR, Some((7, 2)));
        let ago = |secs| Some(Instant::now() - Duration::from_secs(secs));
        let working = silent_for(own, 1);
        let states = [
            working,
            Current { cannot_commit: true, ..working },
            Current { heard_at: ago(2), ..working },
            Current { heard_at: None, ..working },
        ];
        for (what, other, expected) in [
            ("the same", own, [true; 4]),
            ("a promoted standby", server(2, HOUR, Some((7, 3))), [false, true, true, true]),
            ("the former primary", server(2, HOUR, Some((7, 1))), [false; 4]),
            ("the former primary, restarted", server(2, Duration::ZERO, Some((7, 1))), [false; 4]),
            ("the same, restarted", server(2, Duration::ZERO, Some((7, 2))), [true; 4]),
            ("a copy", server(2, HOUR, Some((7, 2))), [false, false, false, true]),
            ("a logical replica", server(2, HOUR, Some((8, 9))), [false, false, false, true]),
            ("one that hides its lineage", server(2, HOUR, None), [false, false, false, true]),
        ] {
            assert_eq!(states.map(|current| current.admit(&other, &Comparison::default()).is_ok()), expected, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_hides_its_timeline_is_left_after_ten_silent_seconds() {
        let admits = |lineage, silent_secs, cannot_commit| {
            let current = Current { cannot_commit, ..silent_for(server(1, HOUR, lineage), silent_secs) };
            current.admit(&server(2, HOUR, lineage), &Comparison::default()).is_ok()
        };
        assert!(admits(None, 10, true));
        assert!(!admits(None, 9, true), "it has answered a ping");
        assert!(!admits(None, 30, false), "the store is only idle");
        assert!(!admits(Some((7, 2)), 30, true), "the other is known to be a copy");
    }

    /// Method: each kind of server that would be followed if it had all commits is offered in each state of the server in use.
    #[tokio::test(start_paused = true)]
    async fn a_server_that_lacks_commits_is_followed_only_if_the_one_in_use_is_lost() {
        let silent = |secs| Current { cannot_commit: true, ..silent_for(server(1, HOUR, Some((7, 2))), secs) };
        let closed = Current { heard_at: None, ..silent(12) };
        let idle = Current { silent_since: Instant::now(), ..silent(50) };
        let failing = |secs| Current { failing_for: Duration::from_secs(secs), ..silent(12) };
        let lacking = Comparison { lacks_commits: true, ..Comparison::default() };
        let refused = |secs| Comparison { refused_at: Some(Instant::now() - Duration::from_secs(secs)), ..lacking };
        let displaced = Comparison { is_displaced: true, ..lacking };
        let others = [server(2, HOUR, Some((7, 3))), server(2, Duration::ZERO, Some((7, 2))), server(2, HOUR, None)];
        for (what, current, comparison, expected) in [
            ("silent for 29 s", silent(29), lacking, false),
            ("silent for 30 s", silent(30), lacking, true),
            ("not asked for 50 s", idle, lacking, false),
            ("refusing", silent(12), refused(5), true),
            ("heard since it refused", silent(12), refused(13), false),
            ("without connections", closed, lacking, false),
            ("without its address", silent(12), displaced, false),
            ("without connections and its address", closed, displaced, true),
            ("failing for 29 s", failing(29), lacking, false),
            ("failing for 30 s", failing(30), lacking, true),
        ] {
            assert_eq!(others.map(|other| current.admit(&other, &comparison).is_ok()), [expected; 3], "{what}");
            let complete = Comparison { lacks_commits: false, ..comparison };
            assert_eq!(others.map(|other| current.admit(&other, &complete).is_ok()), [true; 3], "{what}");
        }
    }
}
