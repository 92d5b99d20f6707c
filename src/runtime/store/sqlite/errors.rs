//! Classifies SQLite's errors.

use rusqlite::{Error, ErrorCode};

use crate::error::StoreError;

const IO_ERROR: &str = "SQLITE_IOERR";

/// Whether a value in a batch may have caused an error. The errors of locks, of a full disk and of a damaged file have other variants.
pub(super) fn is_for_data(error: &StoreError) -> bool {
    matches!(error, StoreError::Database(_)) && error.code() != Some(IO_ERROR)
}

/// A lock of another process becomes [`StoreError::Timeout`], and the caller retries until its own time is up.
pub(super) fn classify(error: Error) -> StoreError {
    let text = error.to_string();
    // SQLite has no code of its own for a missing table.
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
        Some(ErrorCode::SystemIoFailure) => StoreError::with_code(IO_ERROR, &text),
        _ => StoreError::Database(text.into()),
    }
}
