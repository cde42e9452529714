//! The address book: the entries of a policy's address lists.
//!
//! An [`Addition`] and a [`Removal`] are governance records. Like restrictions, they are signed,
//! stored and replicated under the hash of their bytes, and are not policy versions. The state of
//! an entry depends only on the set of accepted records, never on their order.

mod entry;
mod error;
mod index;
mod labels;
mod listing;
mod past;
mod record;
mod signatures;
mod text;
mod warnings;

pub(crate) use self::entry::Quoted;
pub use self::entry::{Entry, EntryError, Recipient};
pub use self::error::AddressBookError;
pub use self::index::AcceptedAddition;
pub(super) use self::index::{AcceptedRemoval, RemovalUsage, TokenAccount, derive_token_accounts};
pub(crate) use self::index::{AddressIndex, FoundEntry};
pub use self::labels::EntryLabel;
pub(crate) use self::labels::entry_in_force;
pub use self::listing::{EntryId, EntryPage, EntryQuery, EntryState, ListedEntry};
pub use self::past::{
    ListDestination, MAX_SEARCHED_DESTINATIONS, count_past_signatures, set_entries_in_force,
};
pub use self::record::{Addition, AddressRecord, Header, RecordKind, Removal};
pub(super) use self::signatures::count as count_under;
pub use self::signatures::{SignatureCount, count_signatures};
pub use self::warnings::{EntryWarning, WarningKind, warnings};
pub use super::pages::{AttestationSet, AttestedBatch, HistoryAnswer, export_cursor};
pub use crate::document::address_list::{AddressList, ListId, vetoes_additions};

/// The maximum number of entries in an addition, and of targets in a removal.
pub const MAX_RECORD_ENTRIES: usize = 10_000;

/// The maximum size of an addition or removal, in bytes. It must fit in one message between nodes,
/// together with their attestations.
pub const MAX_RECORD_BYTES: usize = 704 << 10;

/// The maximum number of entries that are in force or waiting, in all lists together.
pub const MAX_BOOK_ENTRIES: usize = 100_000;
