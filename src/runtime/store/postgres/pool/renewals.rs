//! Renews the sessions of several scopes with one round trip and one commit.
//!
//! It is one statement, which the server receives in full before it locks anything. A series of statements in a transaction could be cut
//! off halfway by an outage. Its locks would then keep other nodes from expiring those sessions, or from using the counter.

use std::fmt::Write;
use std::sync::Arc;

use tokio_postgres::Row;

use super::waiter::Request;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Renewal};
use crate::runtime::store::columns::ordered;
use crate::runtime::store::postgres::connect::ON_PRIMARY;
use crate::runtime::store::postgres::install::Addition;
use crate::runtime::store::postgres::sessions::{Arguments, renewal_arguments, renewal_columns, renewed};
use crate::runtime::store::postgres::statement::{Caller, malformed};
use crate::runtime::store::{ScopeName, schema};

/// The requests are renewals, ordered by their sessions. They all succeed, or none does. The caller's scope is not used.
pub(super) async fn renew_all(caller: &Caller<'_>, requests: &[Arc<Request>]) -> Result<Vec<Answer>> {
    let renewals = Vec::from_iter(requests.iter().filter_map(|request| Some((&*request.scope, request.renewal()?))));
    let rows = if renewals.iter().all(|(_, renewal)| renewal.acquire.is_empty()) {
        call(caller, "renew_session", false, &renewals).await?
    } else {
        // `renew_session` locks its session and then the counter. The second call would do it the other way round.
        let without = call(caller, "renew_session", true, &renewals);
        caller.by_addition(Addition::Kinds, call(caller, "renew_and_acquire", false, &renewals), without).await?
    };
    if rows.len() != requests.len() {
        return Err(malformed());
    }
    rows.iter().zip(renewals).map(|(row, (_, renewal))| renewed(caller, row, renewal)).collect()
}

/// Calls the function once for each renewal. The server runs the branches of the union in order, because the function is not safe for
/// parallel workers. With `locks_first`, all the sessions are locked before the first call.
async fn call(
    caller: &Caller<'_>,
    function: &str,
    locks_first: bool,
    renewals: &[(&ScopeName, &Renewal)],
) -> Result<Vec<Row>> {
    let name = &caller.schema.name;
    let mut sql = ON_PRIMARY.to_owned();
    let mut all: Arguments<'_> = vec![Box::new(caller.schema.id), Box::new(schema::VERSION.cast_signed())];
    let columns = renewal_columns();
    let store = caller.store_argument("$1");

    for (at, (scope, renewal)) in renewals.iter().enumerate() {
        let union = if at == 0 { "" } else { " UNION ALL" };
        let _ = write!(sql, "{union} SELECT {columns} FROM \"{name}\".{function}({store},$2");
        let names: Arguments<'_> = vec![Box::new(scope.cluster.as_bytes()), Box::new(scope.scope.as_bytes())];
        for argument in names.into_iter().chain(renewal_arguments(renewal)) {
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
    caller.read_committed(|| caller.client.query_typed(&sql, &arguments)).await
}
