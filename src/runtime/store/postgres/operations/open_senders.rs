//! Lists the transactions that may still commit a message from outside. `move_cursors` explains when and why.

use tokio::task::spawn_blocking;

use crate::error::StoreError;
use crate::logging::line;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::move_cursors::{Listing, MoveCursor, OpenSender};
use crate::runtime::store::postgres::results::get;
use crate::runtime::store::postgres::statement::Caller;

/// Lists the open senders, if enough numbers have been drawn since the last listing. A move works without the listing, so this does not
/// fail if the server refuses or cancels the statement.
pub(super) async fn list_if_due(caller: &Caller<'_>, cursor: &MoveCursor) -> Result<()> {
    let cursors = &caller.schema.move_cursors;
    if !cursors.begin_listing(cursor) {
        return Ok(());
    }
    match list(caller).await {
        // An earlier move has read the number, so it was drawn before the listing.
        Ok(senders) => cursors.end_listing(Listing { last: cursor.last, senders }),
        Err(error @ StoreError::Permission(_)) => {
            if cursors.note_refusal() {
                report_refusal(error);
            }
        }
        // Another try would probably time out too, and would delay each move by that time.
        Err(StoreError::Timeout) => {}
        Err(error) => {
            cursors.cancel_listing();
            return Err(error);
        }
    }
    Ok(())
}

async fn list(caller: &Caller<'_>) -> Result<Vec<OpenSender>> {
    let schema = &caller.schema.name;
    // A transaction also has a lock on the id of each open subtransaction. Its own id is the oldest.
    let joined = format!(
        "LEFT JOIN ( \
           SELECT virtualtransaction AS name, bool_or(pid IS NULL) AS is_prepared, \
             (array_agg(transactionid::text::bigint ORDER BY age(transactionid) DESC) FILTER (WHERE locktype = 'transactionid'))[1] AS xid \
           FROM pg_catalog.pg_locks \
           WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted \
             OR locktype = 'relation' AND mode = 'RowExclusiveLock' AND relation = '\"{schema}\".outside_messages'::regclass \
               AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()) \
           GROUP BY virtualtransaction HAVING bool_or(locktype = 'relation') \
         ) senders ON true"
    );
    let mut senders = Vec::new();
    for row in caller.select_in_scope("senders.*", &joined, &[]).await? {
        // Without any sender, the join leaves one row of NULLs.
        if let Some(name) = get(&row, "name")? {
            senders.push(OpenSender { name, xid: get(&row, "xid")?, is_prepared: get(&row, "is_prepared")? });
        }
    }
    Ok(senders)
}

fn report_refusal(error: StoreError) {
    // The user's log subscriber may block, and this thread renews the leases.
    spawn_blocking(move || {
        line!(
            NODE,
            [error],
            warn!(
                %error,
                "the store's role may not list the server's locks, so backlogs of messages from outside move more slowly; GRANT it \
                 SELECT on pg_locks and pg_database, and EXECUTE on pg_lock_status"
            )
        );
    });
}
