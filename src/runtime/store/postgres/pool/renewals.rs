//! Renews the sessions of several scopes with one round trip and one commit.
//!
//! It is one statement, which the server receives in full before it locks anything. A series of statements in a transaction could be cut
//! off halfway by an outage. Its locks would then keep other nodes from expiring those sessions, or from using the counter.

use std::fmt::Write;
use std::sync::Arc;

use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::waiter::Request;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Grant, Renewal, Renewed, Session};
use crate::runtime::store::columns::{self, SessionColumns, ordered};
use crate::runtime::store::postgres::connect::ON_PRIMARY;
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::statement::{
    BUSY, Caller, LOCKED, OVER, Parameter, array, dots, get, ids, malformed,
};
use crate::runtime::store::{ScopeName, schema};

type Arguments<'a> = Vec<Box<dyn Parameter + Send + 'a>>;

/// The requests are renewals, ordered by their sessions. They all succeed, or none does. The caller's scope is not used.
pub(super) async fn renew_all(caller: &Caller<'_>, requests: &[Arc<Request>]) -> Result<Vec<Answer>> {
    let renewals = Vec::from_iter(requests.iter().filter_map(|it| Some((&*it.scope, it.renewal()?))));
    let rows = if renewals.iter().all(|(_, renewal)| renewal.acquire.is_empty()) {
        call(caller, "renew_session", false, &renewals).await?
    } else {
        // `renew_session` locks its session and then the counter. The second call would do it the other way round.
        let without = call(caller, "renew_session", true, &renewals);
        caller.by_additions(call(caller, "renew_and_acquire", false, &renewals), without).await?
    };
    if rows.len() != requests.len() {
        return Err(malformed());
    }
    rows.iter().zip(renewals).map(|(row, (_, renewal))| answer(row, renewal)).collect()
}

/// Calls the function once for each renewal. The server runs the branches of the union in order, because the function is not safe for
/// parallel workers. With `locks_first`, all the sessions are locked before the first call.
async fn call(
    caller: &Caller<'_>,
    function: &str,
    locks_first: bool,
    renewals: &[(&ScopeName, &Renewal)],
) -> Result<Vec<Row>> {
    let (name, mut sql) = (caller.schema, ON_PRIMARY.to_owned());
    let mut all: Arguments<'_> = vec![Box::new(caller.installed.id), Box::new(schema::VERSION.cast_signed())];
    for (at, (scope, renewal)) in renewals.iter().enumerate() {
        let union = if at == 0 { "" } else { " UNION ALL" };
        let _ = write!(sql, "{union} SELECT * FROM \"{name}\".{function}($1,$2");
        for argument in arguments(scope, renewal) {
            all.push(argument);
            let _ = write!(sql, ",${}", all.len());
        }
        sql.push(')');
        if at == 0 && locks_first {
            all.push(Box::new(Vec::from_iter(renewals.iter().map(|(_, renewal)| ordered(renewal.session)))));
            let rows = format!("SELECT FROM \"{name}\".sessions WHERE id = ANY (${}) ORDER BY id", all.len());
            let _ = write!(sql, " WHERE (SELECT count(*) FROM ({rows} FOR NO KEY UPDATE) locked) >= 0");
        }
    }
    let arguments = Vec::from_iter(all.iter().map(|argument| argument.typed()));
    loop {
        match caller.client.query_typed(&sql, &arguments).await {
            // The database's default isolation is above READ COMMITTED. Nothing was done.
            Err(error) if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) => {}
            result => return result.map_err(|error| classify(&error)),
        }
    }
}

fn arguments<'a>(scope: &'a ScopeName, renewal: &'a Renewal) -> Arguments<'a> {
    let Renewal { session, number, is_settled, floor, expire, release, acquire } = renewal;
    let expired: (Vec<i64>, Vec<i64>) = expire.iter().map(|&(id, number)| (ordered(id), ordered(number))).unzip();
    let (writers, serials) = dots(acquire.iter().map(|(_, version)| Some(*version)));
    vec![
        Box::new(scope.cluster.as_bytes()),
        Box::new(scope.scope.as_bytes()),
        Box::new(ordered(*session)),
        Box::new(ordered(*number)),
        Box::new(*is_settled),
        Box::new(ordered(*floor)),
        Box::new(expired.0),
        Box::new(expired.1),
        Box::new(ids(release.iter())),
        Box::new(ids(acquire.iter().map(|(key, _)| key))),
        Box::new(writers),
        Box::new(serials),
    ]
}

fn answer(row: &Row, Renewal { number, release, acquire, .. }: &Renewal) -> Result<Answer> {
    let Some(previous) = get(row, 3)? else { return Ok(Answer::SessionGone) };
    if previous >= ordered(*number) {
        return Ok(Answer::Ignored);
    }
    let grants = array(row, 6, acquire.len())?.into_iter().zip(array(row, 7, acquire.len())?);
    Ok(Answer::Renewed(Renewed {
        previous: columns::counter(previous, "the number of a session")?,
        checksum: get::<i64>(row, 4)?.cast_unsigned(),
        sessions: sessions(row)?,
        released: array(row, 5, release.len())?,
        grants: grants.map(grant).collect::<Result<_>>()?,
    }))
}

fn grant((verdict, holder): (i64, i64)) -> Result<Grant> {
    match verdict {
        BUSY => Ok(Grant::Busy),
        OVER => Ok(Grant::Over),
        LOCKED => columns::token(holder).map(Grant::HeldBy),
        token => columns::token(token).map(Grant::Token),
    }
}

fn sessions(row: &Row) -> Result<Vec<Session>> {
    let names: Vec<&[u8]> = get(row, 1)?;
    let (numbers, addrs) = (array::<i64>(row, 0, names.len() * 5)?, array::<&str>(row, 2, names.len())?);
    let sessions = numbers.as_chunks().0.iter().zip(names).zip(addrs);
    sessions
        .map(|((&[id, number, lease_ms, instance, is_settled], name), addr)| {
            SessionColumns { id, number, lease_ms, instance, name, addr, is_settled: is_settled != 0 }.decode()
        })
        .collect()
}
