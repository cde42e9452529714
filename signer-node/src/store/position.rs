//! A store's *position*: its id, and the number of rows that it has ever written durably.
//!
//! The audit log keeps the latest position as its mark. A store that starts behind that position was
//! replaced by an older copy. A restored store has a new data key, and so another id.

use std::sync::atomic::{AtomicU64, Ordering};

use super::head::Head;
use super::{StoreError, Table};
use crate::seal::Vault;

/// The position of an open store.
pub(crate) struct Position {
    id: u64,
    rows: AtomicU64,
}

impl Position {
    pub(super) fn new(vault: &Vault, head: &Head) -> Result<Self, StoreError> {
        let tag = vault.row_tag(&[b"store id"])?;
        let id = tag.first_chunk().copied().map_or(0, u64::from_be_bytes);
        Ok(Self { id, rows: AtomicU64::new(rows_written(head)) })
    }

    /// Advances to a head that is durable.
    pub(super) fn advance(&self, head: &Head) {
        self.rows.store(rows_written(head), Ordering::SeqCst);
    }

    /// Encodes the position as a mark of the audit log.
    pub(crate) fn mark(&self) -> u128 {
        (u128::from(self.id) << 64) | u128::from(self.rows.load(Ordering::SeqCst))
    }

    /// Returns whether `mark` is a later position of this store.
    pub(crate) fn is_behind(&self, mark: u128) -> bool {
        mark >> 64 == u128::from(self.id) && mark > self.mark()
    }
}

/// Row numbers are never reused, so removing rows does not lower this sum.
fn rows_written(head: &Head) -> u64 {
    Table::STORED.iter().map(|table| head.extent(*table).last).fold(0, u64::saturating_add)
}
