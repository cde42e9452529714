//! An append-only audit log with signed checkpoints that witnesses cosign.
//!
//! A *checkpoint* is a log's signed size and Merkle root. A *witness* is another party that cosigns
//! it to confirm that the log has only grown.
//!
//! A [`Log`] stores each [`AuditEntry`] in [tlog-tiles](https://c2sp.org/tlog-tiles). A [`Witness`]
//! cosigns the [`Checkpoint`]s of other logs as long as they are append-only. A [`Reader`] searches
//! a log's folder and builds [`Proof`]s, which anyone can verify with the nodes' identity keys
//! ([`Trust`]).
//!
//! # Where to find a rule
//! | rule | in `src/` |
//! |---|---|
//! | signing checkpoints over durable entries only | `log/writer.rs` |
//! | refusing forks | `witness.rs` |
//! | verifying a proof; verifying a whole log | `proof/verify.rs`; `reader/inspect.rs` |
//! | removing entries only after their archived copy is verified | `archive.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[cfg(not(quorate_node_only))]
mod archive;
mod checkpoint;
mod cosigned;
mod cursor;
mod disk;
mod entry;
mod error;
pub mod export;
mod index;
mod keys;
mod log;
mod merkle;
mod offer;
mod origin;
mod proof;
mod range;
mod reader;
mod text;
mod tiles;
mod witness;

#[cfg(not(quorate_node_only))]
pub use archive::archive;
pub use checkpoint::Checkpoint;
pub use cosigned::{Cosignature, Cosigned, Cosigner};
pub use cursor::Cursor;
pub use entry::{AuditEntry, IndexedEntry, Kind, MAX_ENTRY};
pub use error::{Error, Invalid};
pub use keys::{LogKey, PublicKey, Trust};
pub use log::{Log, Options, Statistics, Ticket};
pub use offer::Offer;
pub use origin::{Origin, Party};
#[cfg(not(quorate_node_only))]
pub use proof::Proven;
pub use proof::{MAX_PROOF, Proof};
pub use reader::{Query, Reader};
pub use text::MAX_MESSAGE;
pub use witness::{CosigningRefusal, Witness, WitnessedLog};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex and ignores poisoning. No lock in this crate is held across code that panics.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
