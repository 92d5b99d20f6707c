//! Classifies the errors of PostgreSQL, PgBouncer and the connection.
//!
//! The pool decides by the kind of an error whether to keep a connection, to check the schema again or to try another host, and
//! the user needs the remedy. PostgreSQL's errors have an SQLSTATE for that. PgBouncer's and those of tokio-postgres differ only in their
//! text, so this module matches that. No other module does.

use std::error::Error as _;
use std::sync::Arc;

use tokio_postgres::Error;
use tokio_postgres::error::DbError;

use crate::error::StoreError;
use crate::runtime::store::columns::{check_version, corrupt};

const LOGIN_RETRY_ADVICE: &str =
    "PgBouncer can't reach the server, and waits server_login_retry before it tries again, which should be 1";

pub(super) fn classify(error: Error) -> StoreError {
    if let Some(error) = error.as_db_error() {
        return classify_reply(error);
    }
    let text = match error.source() {
        Some(source) => printable(&format!("{error}: {source}")),
        None => printable(&error.to_string()),
    };
    let cause = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
    let is_from_rustls = cause.and_then(|cause| cause.get_ref()).is_some_and(|cause| cause.is::<rustls::Error>());
    // tokio-postgres has no accessor for the kind of an error.
    if is_from_rustls || (text.starts_with("error performing TLS handshake") && cause.is_none()) {
        StoreError::Tls(text)
    } else if text.starts_with("authentication error") || text.contains("password missing") {
        StoreError::Authentication(text)
    } else if text.starts_with("error encoding") || text.starts_with("error serializing") {
        StoreError::Database(text)
    } else {
        StoreError::Unreachable(text)
    }
}

/// Leaves out the error's detail, which may quote a saved state.
fn classify_reply(error: &DbError) -> StoreError {
    let code = error.code().code();
    let text = printable(error.message());
    match code {
        // Raised by `enter`, or the schema, a table or a function is missing.
        "HL001" | "3F000" | "42P01" | "42883" => StoreError::Replaced,
        "HL002" => check_version(text.parse().unwrap_or(0)).err().unwrap_or_else(|| corrupt("the schema's version")),
        "3D000" => StoreError::NoDatabase(text),
        "42501" => StoreError::Permission(text),
        "53100" => StoreError::DiskFull(text),
        "25006" => StoreError::ReadOnly(text),
        // A lock timeout, a statement timeout or a transaction timeout.
        "55P03" | "57014" | "25P04" => StoreError::Timeout,
        "XX001" | "XX002" => StoreError::Corrupt(text),
        // PgBouncer has one code for all its errors.
        "08P01"
            if text.contains("no such database") || (text.starts_with("database") && text.ends_with("not exist")) =>
        {
            StoreError::NoDatabase(text)
        }
        "08P01" if text.contains("authentication failed") || text.contains("no such user") => {
            StoreError::Authentication(text)
        }
        "08P01" if matches!(&*text, "query timeout" | "query_timeout") => StoreError::Timeout,
        "08P01" if text.contains("SSL required") => StoreError::Tls(text),
        "08P01" if text.contains("unsupported startup parameter") => StoreError::Config(text),
        "08P01" if text.contains("no more connections allowed") || text.contains("too many") => {
            StoreError::TooManyConnections(text)
        }
        // PgBouncer has failed to log in, and rejects all clients for `server_login_retry`. Its text depends on the version.
        "08P01" if text.contains("server login has been failing") || text.contains("cannot connect to server") => {
            StoreError::Unreachable(format!("{text}; {LOGIN_RETRY_ADVICE}").into())
        }
        "53300" => StoreError::TooManyConnections(text),
        _ if code.starts_with("28") => StoreError::Authentication(text),
        // The connection failed, or the server is starting or stopping.
        _ if code.starts_with("08") || code.starts_with("57P") => StoreError::Unreachable(text),
        _ => StoreError::with_code(&printable(code), &text),
    }
}

/// Whether a login might succeed with TLS turned the other way. `pg_hba.conf` can have different rules for the two.
pub(super) fn is_rejected_by_rules(error: &StoreError) -> bool {
    matches!(error, StoreError::Authentication(text) if text.contains("pg_hba.conf"))
}

/// Whether a proxy or a pooler has ended a login because of a timeout, as with PgBouncer's `query_wait_timeout`.
pub(super) fn is_timeout_of_proxy(error: &StoreError) -> bool {
    matches!(error, StoreError::Unreachable(text) if text.contains("timeout") || text.contains("timed out"))
}

/// Bounds a message from the network, and keeps it on one line.
pub(super) fn printable(text: &str) -> Arc<str> {
    let shown = text.chars().take(500).map(|character| if character.is_control() { ' ' } else { character });
    shown.collect::<String>().into()
}
