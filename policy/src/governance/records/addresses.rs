//! The records of the address book: parsing them, counting their signatures, and queries.
//!
//! An `Addition` and a `Removal` are governance records. Like restrictions, they are signed,
//! stored and replicated under the hash of their bytes, and are not policy versions. The state of
//! an entry depends only on the set of accepted records, never on their order.
//!
//! An addition puts *entries* (recipients with their assets) on one of the policy's address lists
//! after a wait. A removal takes entries off at once.

mod additions;
mod error;
#[cfg(not(quorate_node_only))]
mod listing;
#[cfg(not(quorate_node_only))]
mod past;
pub(super) mod record;
mod signatures;
#[cfg(not(quorate_node_only))]
mod signing;
mod text;
#[cfg(not(quorate_node_only))]
pub mod warnings;

pub use self::error::AddressBookError;
#[cfg(not(quorate_node_only))]
pub use self::listing::{EntryId, EntryPage, EntryQuery, EntryState, ListedEntry};
#[cfg(not(quorate_node_only))]
pub use self::past::{MAX_SEARCHED_DESTINATIONS, count_past_signatures, set_entries_in_force};
pub use self::record::AddressRecord;
pub use self::signatures::SignatureCount;
pub(super) use self::signatures::count as count_under;
#[cfg(not(quorate_node_only))]
pub use self::warnings::{EntryWarning, WarningKind, warnings};

/// The maximum number of entries that are in force or waiting, in all lists together.
pub const MAX_BOOK_ENTRIES: usize = 100_000;
