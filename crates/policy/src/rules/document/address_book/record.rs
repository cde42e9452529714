//! Additions and removals.

use core::fmt;
use std::collections::BTreeSet;

use super::entry::{Entry, Recipient};
use super::{MAX_RECORD_BYTES, MAX_RECORD_ENTRIES, text};
use crate::base::id::{ClusterId, PolicyId};
use crate::base::record_id::{PolicyHash, RecordId};
use crate::rules::document::Document;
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
    pub entries: Vec<Entry>,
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

impl Header {
    /// Creates the header for a list of this policy.
    #[must_use]
    pub fn new(document: &Document, list: ListId, issued_ms: u64) -> Self {
        let (cluster_id, policy_id) = (document.cluster_id().clone(), document.policy_id().clone());
        Self { cluster_id, policy_id, list, issued_ms }
    }
}

impl Addition {
    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        text::render_addition(self)
    }

    /// Distributes the entries, in order, over additions that are each within the size limits.
    #[must_use]
    pub fn split(self) -> Vec<Self> {
        self.split_restoring(|_| &[])
    }

    /// Like [`Self::split`]. Each part also restores the removals that cover its entries.
    pub(crate) fn split_restoring<'a>(
        mut self,
        removals: impl Fn(&Recipient) -> &'a [RecordId],
    ) -> Vec<Self> {
        let entries = core::mem::take(&mut self.entries);
        let empty_size = self.render().len();
        let (mut parts, mut part, mut size) = (Vec::new(), self.clone(), empty_size);
        for entry in entries {
            let removals = removals(&entry.recipient);
            let added = |part: &Self| {
                let new = removals.iter().filter(|id| !part.restores.contains(id));
                text::added_size(&entry, new)
            };
            let is_full = size.saturating_add(added(&part)) > MAX_RECORD_BYTES
                || part.entries.len() >= MAX_RECORD_ENTRIES;
            if is_full && !part.entries.is_empty() {
                parts.push(core::mem::replace(&mut part, self.clone()));
                size = empty_size;
            }
            size = size.saturating_add(added(&part));
            part.restores.extend(removals);
            part.entries.push(entry);
        }
        parts.extend((!part.entries.is_empty()).then_some(part));
        parts
    }
}

/// The start of the id that carries a removal's nonce. Finding a text with such a hash is
/// infeasible.
const NONCE_PREFIX: [u8; 16] = [0; 16];

impl Removal {
    /// Adds random bytes, so that the removal is a new record that no addition can override in
    /// advance.
    ///
    /// They are written as the id of an addition that cannot exist. Earlier builds therefore read
    /// the removal and give it the same effect; with a new line they would refuse it.
    #[must_use]
    pub fn with_nonce(mut self, nonce: [u8; 16]) -> Self {
        let mut id = [0; 32];
        id.iter_mut().zip(NONCE_PREFIX.into_iter().chain(nonce)).for_each(|(to, from)| *to = from);
        self.additions.insert(RecordId::from_bytes(id));
        self
    }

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
