//! The schema of the store, as numbered migrations. The `user_version` of SQLite is the number of
//! the last one.

use std::path::Path;

use rusqlite::{Connection, TransactionBehavior};

use super::StoreError;

/// The number of a schema, and the SQL that creates it from the former one.
type Migration = (i64, &'static str);

/// In ascending order; the first creates all tables. A released migration is never edited, as
/// existing files have already had it.
pub(super) const ALL: &[Migration] =
    &[(3, include_str!("migrations/3.sql")), (4, include_str!("migrations/4.sql"))];

/// Applies the missing migrations, all or none.
pub(super) fn run(
    connection: &mut Connection,
    path: &Path,
    all: &[Migration],
) -> Result<(), StoreError> {
    let known = all.last().map_or(0, |(last, _)| *last);
    // Replacing a table would delete the rows that refer to it.
    connection.pragma_update(None, "foreign_keys", false)?;
    // Immediate, so that only one of two processes applies them.
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let found: i64 = transaction.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if found > known {
        return Err(StoreError::Newer { path: path.to_owned(), found, known });
    }
    for (number, sql) in all.iter().filter(|(number, _)| *number > found) {
        transaction.execute_batch(sql)?;
        transaction.pragma_update(None, "user_version", number)?;
    }
    Ok(transaction.commit()?)
}

#[cfg(test)]
mod tests;
