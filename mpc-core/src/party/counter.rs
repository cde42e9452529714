//! A counter that never repeats for one store, at the cost of one write for each [`Party`].
//!
//! It separates the sessions that store no spend record, so that a repeating generator cannot
//! repeat their nonces.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::records::{VERSION, corrupt, read_version};
use super::{Party, PartyError, RecordStore};
use crate::Transport;
use crate::codec::{DecodeError, Problem, Reader, Writer};

/// `u8 1 | u64 starts`.
pub(super) const STARTS_RECORD: &str = "starts";
/// Each lost swap is the start of another handle on a shared store.
const MAX_SWAPS: usize = 64;

/// A durable count of starts, and a count of the values taken since this start.
#[derive(Debug)]
pub(super) struct SessionCounter {
    start: u64,
    taken: AtomicU64,
}

impl SessionCounter {
    /// Reserves a start number that no other handle of the store has had.
    async fn start(store: &mut impl RecordStore) -> Result<Self, PartyError> {
        for _ in 0..MAX_SWAPS {
            let stored = store.get(STARTS_RECORD).await?;
            let old = stored.as_deref().map(Vec::as_slice);
            let start = old.map_or(Ok(1), next_start).map_err(corrupt(STARTS_RECORD))?;

            let mut record = Writer::default();
            record.u8(VERSION).u64(start);
            if store.replace(STARTS_RECORD, old, &record.finish()).await? {
                return Ok(Self { start, taken: AtomicU64::new(0) });
            }
        }
        let why = format!("record {STARTS_RECORD} changes too often; open fewer parties at once");
        Err(io::Error::new(io::ErrorKind::ResourceBusy, why).into())
    }

    /// Takes a value. Each half has 64 bits, so a peer cannot exhaust the count in memory.
    pub(super) fn take(&self) -> u128 {
        let count = self.taken.fetch_add(1, Ordering::Relaxed);
        (u128::from(self.start) << 64) | u128::from(count)
    }
}

fn next_start(record: &[u8]) -> Result<u64, DecodeError> {
    let mut reader = Reader::new(record);
    read_version(&mut reader)?;
    let starts = reader.u64("starts")?;
    reader.finish("starts")?;
    starts.checked_add(1).ok_or(DecodeError::new("starts", Problem::Unknown))
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Returns the counter. The first call writes the store.
    pub(super) async fn counter(&mut self) -> Result<Arc<SessionCounter>, PartyError> {
        if let Some(counter) = &self.counter {
            return Ok(Arc::clone(counter));
        }
        let counter = Arc::new(SessionCounter::start(&mut self.records.store).await?);
        self.counter = Some(Arc::clone(&counter));
        Ok(counter)
    }
}
