//! Additions and removals are the signed governance records that change a list of the address book.
//!
//! A record's id is the hash of its text. A removal can carry a random *nonce*, so that no addition
//! can name its id in advance and override it. The nonce is written as the id of an addition that
//! cannot exist.

#[cfg(not(quorate_node_only))]
mod draft;

use core::fmt;
use std::collections::BTreeSet;

use super::entry::{AddressListEntry, Recipient};
use super::text;
use crate::base::id::{ClusterId, PolicyId};
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::address_list::ListId;

/// The kind of an address book record, in the order in which they are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// A [`Removal`].
    Removal,
    /// An [`Addition`].
    Addition,
}

/// The fields that additions and removals share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The policy that defines the list.
    pub policy_id: PolicyId,
    /// The list.
    pub list: ListId,
    /// The time claimed by the author, in Unix milliseconds. No wait depends on it.
    pub issued_ms: u64,
}

/// New entries for a list. They are usable after the list's delay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addition {
    /// The list.
    pub header: Header,
    /// The policy in force when it was drafted.
    pub policy: PolicyHash,
    /// The removals that do not cover its entries, unless they are dated after it.
    pub restores: BTreeSet<RecordId>,
    /// The entries, each with a different recipient.
    pub entries: Vec<AddressListEntry>,
}

/// Removes entries from a list at once, including entries that wait or arrive later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The list.
    pub header: Header,
    /// The additions whose entries are all removed, and the [nonce](Self::with_nonce), if any.
    pub additions: BTreeSet<RecordId>,
    /// The recipients that are removed, whichever addition has them.
    pub recipients: BTreeSet<Recipient>,
}

impl RecordKind {
    pub(crate) const ALL: [Self; 2] = [Self::Removal, Self::Addition];

    /// Returns the kind of a text, judging by its first line; `None` for a policy or restriction.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| bytes.starts_with(kind.first_line().as_bytes()))
    }

    pub(crate) const fn first_line(self) -> &'static str {
        match self {
            Self::Addition => "quorate/address-addition/v1",
            Self::Removal => "quorate/address-removal/v1",
        }
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Addition => "addition",
            Self::Removal => "removal",
        })
    }
}

impl Addition {
    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        text::render_addition(self)
    }
}

/// The start of the id that carries a removal's nonce. Finding a text with such a hash is
/// infeasible.
const NONCE_PREFIX: [u8; 16] = [0; 16];

impl Removal {
    /// The additions that it names, without the nonce.
    pub(crate) fn named_additions(&self) -> impl Iterator<Item = &RecordId> {
        self.additions.iter().filter(|id| !id.as_bytes().starts_with(&NONCE_PREFIX))
    }

    /// The number of its targets. The nonce counts as one that removes nothing.
    pub(crate) fn targets(&self) -> usize {
        self.additions.len().saturating_add(self.recipients.len())
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        text::render_removal(self)
    }
}
