//! The decision state's read access to the store, and the conversions between their errors.

use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::rows::{Lookup, RowError, StoredRows};
use quorate_proto::v1::FailureCode;

use super::{Contents, Row, Store, StoreError, Table};
use crate::clock::ClockCheckpoint;

impl StoredRows for Contents {
    fn rows(&self, table: Table) -> &[Row] {
        Self::rows(self, table)
    }

    fn mark(&self) -> Option<ClockCheckpoint> {
        self.mark
    }
}

impl Lookup for Store {
    fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, RowError> {
        Self::lookup(self, table, key).map_err(|error| match error {
            StoreError::Damaged { table, row, what } => RowError::Damaged { table, row, what },
            StoreError::Unavailable { reason } => RowError::Unavailable { reason },
            // A lookup in a keyed table of an open store has no other error.
            other => RowError::Unavailable { reason: other.to_string() },
        })
    }
}

impl From<RowError> for StoreError {
    fn from(error: RowError) -> Self {
        match error {
            RowError::Damaged { table, row, what } => Self::Damaged { table, row, what },
            RowError::Unavailable { reason } => Self::Unavailable { reason },
            RowError::UnsupportedPolicy { row, reason } => Self::UnsupportedPolicy { row, reason },
        }
    }
}

impl From<StoreError> for NodeRefusal {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Conflict { table } => Self::new(
                FailureCode::Replayed,
                format!("already recorded in {table}"),
                "ask for the node's status",
            ),
            StoreError::Unavailable { .. } => {
                Self::unavailable(error.to_string(), "try again later")
            }
            StoreError::Seal(_) => Self::internal("a secret could not be sealed"),
            StoreError::Busy(_)
            | StoreError::Damaged { .. }
            | StoreError::Exists(_)
            | StoreError::Missing { .. }
            | StoreError::Newer { .. }
            | StoreError::NotKeyed { .. }
            | StoreError::UnsupportedPolicy { .. } => Self::internal(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_and_the_store_report_a_read_error_alike() {
        let damaged = RowError::Damaged { table: "totals", row: 3, what: "bad tag".to_owned() };
        let unsupported = RowError::UnsupportedPolicy { row: 1, reason: "no Tron".to_owned() };
        for error in
            [damaged, unsupported, RowError::Unavailable { reason: "I/O error".to_owned() }]
        {
            let store_error = StoreError::from(error.clone());
            assert_eq!(error.to_string(), store_error.to_string());
            assert_eq!(NodeRefusal::from(error), NodeRefusal::from(store_error));
        }
    }
}
