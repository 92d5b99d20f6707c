//! Which of two copies of a store was used last, judged by their tables.
//!
//! The store records no time of a renewal or a save. But tokens and session ids come from one counter that follows the server's clock, and
//! each renewal raises the number of its session. Timelines and WAL positions would not do: a point-in-time restore can be ahead in both.

use std::cmp::{Ordering, Reverse};

use tokio_postgres::Client;

use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::pgpool::ON_PRIMARY;
use crate::runtime::store::postgres::results::{array, first, get};

/// The default is a server without the store.
#[derive(Debug, Default)]
pub(super) struct Contents {
    store: Option<i64>,
    last_token: i64,
    /// The id and the number of each session, ordered by id.
    pub(super) sessions: Vec<(i64, i64)>,
}

impl Contents {
    pub(super) async fn read(client: &Client, schema: &str) -> Result<Contents> {
        let sql = format!(
            "{ON_PRIMARY} SELECT store.id, last_token, ARRAY(SELECT s.id FROM \"{schema}\".sessions s ORDER BY s.id) AS ids, \
             ARRAY(SELECT s.number FROM \"{schema}\".sessions s ORDER BY s.id) AS numbers \
             FROM \"{schema}\".store, \"{schema}\".counter"
        );
        let rows = match client.query_typed(&sql, &[]).await.map_err(classify) {
            Err(StoreError::Replaced) => Vec::new(),
            result => result?,
        };
        let Some(row) = rows.first() else { return Ok(Contents::default()) };
        let ids: Vec<i64> = get(row, "ids")?;
        let numbers = array::<i64>(row, "numbers", ids.len())?;
        let sessions = ids.into_iter().zip(numbers).collect();
        Ok(Contents { store: get(row, "id")?, last_token: get(row, "last_token")?, sessions })
    }

    /// Whether the two stores were created separately, so that neither can have the other's changes.
    pub(super) fn is_unrelated_to(&self, other: &Contents) -> bool {
        self.store.zip(other.store).is_some_and(|(own, other)| own != other)
    }

    /// The copy that was used last is the greater. Sessions count before tokens, because an operator who tries out a restore takes
    /// tokens too.
    pub(super) fn compare(&self, other: &Contents) -> Ordering {
        let by_token = self.last_token.cmp(&other.last_token);
        // With equal counters, both have had the same sessions. So one that is missing has ended.
        let by_ended_sessions = other.sessions.len().cmp(&self.sessions.len());
        self.compare_sessions(other).then(by_token).then(by_ended_sessions)
    }

    /// Whether nothing but the counter of tokens shows which copy was used last. An operator's command raises that counter as a node does.
    pub(super) fn differs_only_by_tokens_from(&self, other: &Contents) -> bool {
        self.compare_sessions(other).is_eq() && self.last_token != other.last_token
    }

    fn compare_sessions(&self, other: &Contents) -> Ordering {
        let by_new_session = self.has_session_after(other).cmp(&other.has_session_after(self));
        let by_renewals = self.sessions_ahead_of(other).cmp(&other.sessions_ahead_of(self));
        by_new_session.then(by_renewals)
    }

    /// Whether a node has joined here after the other's last token, or has replaced all of the other's nodes.
    fn has_session_after(&self, other: &Contents) -> bool {
        let is_after_token = self.sessions.last().is_some_and(|(id, _)| *id > other.last_token);
        let has_replaced =
            self.sessions.first().zip(other.sessions.last()).is_some_and(|((oldest, _), (newest, _))| oldest > newest);
        is_after_token || has_replaced
    }

    /// Counts the sessions that both have, and that were renewed further here.
    fn sessions_ahead_of(&self, other: &Contents) -> usize {
        let is_ahead = |(id, number): &&(i64, i64)| other.number_of(*id).is_some_and(|other| *number > other);
        self.sessions.iter().filter(is_ahead).count()
    }

    fn number_of(&self, session: i64) -> Option<i64> {
        let at = self.sessions.binary_search_by_key(&session, |(id, _)| *id).ok()?;
        let (_, number) = self.sessions[at];
        Some(number)
    }
}

/// Orders copies with equal [`Contents`], which may still differ in the saves since the last renewal. Reading it scans all slots.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Saves {
    /// A new slot needs a token, so the copy with fewer slots has deleted some.
    slots: Reverse<i64>,
    saves: i64,
}

impl Saves {
    pub(super) async fn read(client: &Client, schema: &str) -> Result<Saves> {
        let sql = format!(
            "{ON_PRIMARY} SELECT count(*) AS slots, coalesce(sum(number), 0)::bigint AS saves FROM \"{schema}\".slots"
        );
        let rows = client.query_typed(&sql, &[]).await.map_err(classify)?;
        let row = first(&rows)?;
        Ok(Saves { slots: Reverse(get(row, "slots")?), saves: get(row, "saves")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(last_token: i64, sessions: &[(i64, i64)]) -> Contents {
        Contents { store: Some(1), last_token, sessions: sessions.to_vec() }
    }

    #[test]
    fn the_copy_that_was_used_last_is_the_greater() {
        for (what, later, earlier) in [
            ("a renewal", copy(20, &[(10, 6)]), copy(20, &[(10, 5)])),
            ("a load", copy(21, &[(10, 5)]), copy(20, &[(10, 5)])),
            ("a leave", copy(20, &[(10, 5)]), copy(20, &[(10, 5), (11, 5)])),
            ("a whole life of the service", copy(40, &[]), copy(20, &[(10, 5)])),
            ("a node on a replica that had lagged", copy(30, &[(10, 3), (30, 0)]), copy(20, &[(10, 5)])),
            ("renewals, and an operator on the restore", copy(20, &[(10, 9)]), copy(50, &[(10, 5)])),
            ("a deploy, and an operator on the restore", copy(40, &[(30, 1)]), copy(50, &[(10, 5)])),
            ("a backup from before the store", copy(20, &[]), Contents::default()),
        ] {
            assert_eq!(later.compare(&earlier), Ordering::Greater, "{what}");
            assert_eq!(earlier.compare(&later), Ordering::Less, "{what}");
            assert_eq!(later.compare(&later), Ordering::Equal, "{what}");
        }
    }
}
