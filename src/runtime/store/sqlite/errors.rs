//! Classifies SQLite's errors.

use rusqlite::{Error, ErrorCode};

use crate::error::StoreError;

/// A lock of another process becomes [`StoreError::Timeout`], and the caller retries until its own time is up.
pub(super) fn classify(error: Error) -> StoreError {
    let text = error.to_string();
    if text.starts_with("no such table") {
        return StoreError::Replaced;
    }
    let is_invalid_column = matches!(
        error,
        Error::InvalidColumnType(..) | Error::FromSqlConversionFailure(..) | Error::IntegralValueOutOfRange(..)
    );
    match error.sqlite_error_code() {
        _ if is_invalid_column => StoreError::Corrupt(text.into()),
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked | ErrorCode::FileLockingProtocolFailed) => {
            StoreError::Timeout
        }
        Some(ErrorCode::DiskFull) => StoreError::DiskFull(text.into()),
        Some(ErrorCode::ReadOnly) => StoreError::ReadOnly(text.into()),
        Some(ErrorCode::PermissionDenied | ErrorCode::CannotOpen) => StoreError::Permission(text.into()),
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => StoreError::Corrupt(text.into()),
        _ => StoreError::Database(text.into()),
    }
}
