//! Certificates that were issued to operators, without their keys.

use quorate_proto::RunId;
use quorate_trust::{KeyDigest, OperatorName, Role};
use rusqlite::{Row, params};
use serde::Serialize;

use super::{Store, StoreError, StoredEvent, as_text, int, invalid, natural, parsed};

/// A certificate of an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StoredOperator {
    pub name: OperatorName,
    pub role: Role,
    #[serde(serialize_with = "as_text")]
    pub key: KeyDigest,
    /// Seconds since 1970.
    #[serde(rename = "issued")]
    pub issued_at: i64,
    #[serde(rename = "ends")]
    pub not_after: i64,
}

impl Store {
    /// Records a certificate before it is handed out.
    pub fn add_operator(&self, operator: &StoredOperator) -> Result<(), StoreError> {
        let StoredOperator { key, name, role, issued_at, not_after } = operator;
        let sql = "INSERT INTO operators (key, name, role, issued_at, not_after) \
                   VALUES (?, ?, ?, ?, ?)";
        let values = params![key.0, name.as_str(), role.as_str(), issued_at, not_after];
        self.connection.execute(sql, values)?;
        Ok(())
    }

    /// Returns every operator certificate, the last to expire first.
    pub fn operators(&self) -> Result<Vec<StoredOperator>, StoreError> {
        let sql = "SELECT key, name, role, issued_at, not_after FROM operators \
                   ORDER BY not_after DESC, name";
        self.select(sql, [], read)
    }
}

/// The reads with which the page follows the runs of other processes.
impl Store {
    /// Returns a number that differs after each change by another connection.
    pub(crate) fn data_version(&self) -> Result<i64, StoreError> {
        Ok(self.connection.pragma_query_value(None, "data_version", |row| row.get(0))?)
    }

    /// Returns those of [`Self::milestones`] that follow the event with this number.
    pub(crate) fn milestones_after(
        &self,
        run: &RunId,
        seq: u64,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        let sql = "SELECT seq, at_ms, event FROM events WHERE run = ? AND seq > ? \
                   AND event NOT LIKE '{\"kind\":\"progress\",%,\"event\":{\"output\":%' ORDER BY seq";
        self.select(sql, params![run.0, int(seq)], |row| {
            let (seq, at_ms) = (row.get(0).map(natural)?, row.get(1).map(natural)?);
            Ok(StoredEvent { seq, at_ms, json: row.get(2)? })
        })
    }
}

fn read(row: &Row<'_>) -> rusqlite::Result<StoredOperator> {
    let role = row.get::<_, String>(2)?;
    Ok(StoredOperator {
        key: KeyDigest(row.get(0)?),
        name: parsed(row, 1)?,
        role: role.parse().map_err(|error| invalid(2, error))?,
        issued_at: row.get(3)?,
        not_after: row.get(4)?,
    })
}
