//! Reads the columns of a result by their names.
//!
//! The functions of the schema return up to two dozen columns, many of the same type. A name can be checked against the SQL, and a
//! wrong one fails, where a wrong position would read a neighbour.
//!
//! Finding a name is a linear search. That is fine for a result of one row, whose arrays hold the whole batch. For a result of many
//! rows, find each [`Column`] once, before the loop.

use tokio_postgres::Row;
use tokio_postgres::types::FromSql;

use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::corrupt;

/// The position of a column in all rows of one result.
#[derive(Clone, Copy)]
pub(super) struct Column(usize);

impl Column {
    pub(super) fn find(rows: &[Row], name: &str) -> Result<Column> {
        // Only a row knows the names. Without one, nothing will be read, so any position will do.
        let Some(row) = rows.first() else { return Ok(Column(0)) };
        match row.columns().iter().position(|column| column.name() == name) {
            Some(position) => Ok(Column(position)),
            None => Err(corrupt(format_args!("a result lacks the column {name}"))),
        }
    }

    pub(super) fn get<'a, T: FromSql<'a>>(self, row: &'a Row) -> Result<T> {
        row.try_get(self.0).map_err(corrupt)
    }
}

/// Returns the first row of a result that always has one.
pub(super) fn first(rows: &[Row]) -> Result<&Row> {
    rows.first().ok_or_else(malformed)
}

pub(super) fn get<'a, T: FromSql<'a>>(row: &'a Row, name: &str) -> Result<T> {
    row.try_get(name).map_err(corrupt)
}

/// Reads an array that must have this length, so that the caller may index it.
pub(super) fn array<'a, T: FromSql<'a>>(row: &'a Row, name: &str, len: usize) -> Result<Vec<T>> {
    let array: Vec<T> = get(row, name)?;
    if array.len() == len { Ok(array) } else { Err(malformed()) }
}

/// Reads an array that is NULL if it has no elements, as `array_agg` returns it.
pub(super) fn array_or_empty<'a, T: FromSql<'a>>(row: &'a Row, name: &str) -> Result<Vec<T>> {
    let array: Option<Vec<T>> = get(row, name)?;
    Ok(array.unwrap_or_default())
}

/// Reads how many rows a statement has changed.
pub(super) fn count(row: &Row, name: &str) -> Result<usize> {
    let count: i64 = get(row, name)?;
    usize::try_from(count).map_err(|_| malformed())
}

pub(super) fn malformed() -> StoreError {
    corrupt("a function of the schema returned a malformed result")
}
