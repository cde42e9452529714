//! Additions and removals.

use core::fmt;
use std::collections::BTreeSet;

use super::{
    AddressBookError, AddressList, Entry, ListId, MAX_RECORD_BYTES, MAX_RECORD_ENTRIES, Recipient,
    text,
};
use crate::document::{Document, PolicyHash, restriction};
use crate::id::{ClusterId, PolicyId};
use crate::records::restrictions::check_chain;
use crate::records::{RecordError, RecordId};
use crate::statement::{Common, PolicyConsent};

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

/// A parsed addition or removal. A [`Book`](crate::records::Book) checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressRecord {
    /// An addition.
    Addition(Addition),
    /// A removal.
    Removal(Removal),
}

impl RecordKind {
    pub(in crate::records) const ALL: [Self; 2] = [Self::Removal, Self::Addition];

    /// Returns the kind of a text, judging by its first line; `None` for a policy or restriction.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| bytes.starts_with(kind.first_line().as_bytes()))
    }

    pub(in crate::records) const fn first_line(self) -> &'static str {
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

    /// Returns the list that the header names in a policy.
    pub(in crate::records) fn list_in<'d>(
        &self,
        document: &'d Document,
    ) -> Result<&'d AddressList, AddressBookError> {
        check_chain(document, &self.cluster_id, &self.policy_id).map_err(RecordError::from)?;
        let list = document.address_lists().get(&self.list);
        list.ok_or_else(|| AddressBookError::UnknownList(self.list.clone()))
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
    pub(in crate::records) fn split_restoring<'a>(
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

    pub(in crate::records) fn check_entries(
        &self,
        list: &AddressList,
    ) -> Result<(), AddressBookError> {
        (1..).zip(&self.entries).try_for_each(|(number, entry)| {
            entry.check_list(list).map_err(|error| AddressBookError::Entry { number, error })
        })
    }

    pub(in crate::records) fn check_policy(
        &self,
        active: &PolicyHash,
    ) -> Result<(), AddressBookError> {
        if self.policy == *active {
            return Ok(());
        }
        Err(AddressBookError::StalePolicy { named: self.policy, active: *active })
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
    fn named_additions(&self) -> impl Iterator<Item = &RecordId> {
        self.additions.iter().filter(|id| !id.as_bytes().starts_with(&NONCE_PREFIX))
    }

    /// The number of its targets. The nonce counts as one that removes nothing.
    pub(in crate::records) fn targets(&self) -> usize {
        self.additions.len().saturating_add(self.recipients.len())
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        text::render_removal(self)
    }
}

impl AddressRecord {
    /// Parses the canonical text. Never panics.
    ///
    /// # Errors
    /// [`AddressBookError::Format`] with the first problem.
    pub fn parse(bytes: &[u8]) -> Result<Self, AddressBookError> {
        text::parse(bytes)
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        match self {
            Self::Addition(addition) => addition.render(),
            Self::Removal(removal) => removal.render(),
        }
    }

    /// The hash of its text.
    #[must_use]
    pub fn id(&self) -> RecordId {
        RecordId::of_text(&self.render())
    }

    /// The cluster, policy and list.
    #[must_use]
    pub const fn header(&self) -> &Header {
        let (Self::Addition(Addition { header, .. }) | Self::Removal(Removal { header, .. })) =
            self;
        header
    }

    /// The kind.
    #[must_use]
    pub const fn kind(&self) -> RecordKind {
        match self {
            Self::Addition(_) => RecordKind::Addition,
            Self::Removal(_) => RecordKind::Removal,
        }
    }

    /// Builds the consent statement for this record.
    #[must_use]
    pub fn consent(&self, common: Common) -> PolicyConsent {
        PolicyConsent {
            common,
            policy_id: self.header().policy_id.to_string(),
            version: restriction::VERSION,
            policy: *self.id().as_bytes(),
        }
    }

    /// Checks everything except signatures and quotas against the policy in force.
    ///
    /// # Errors
    /// [`AddressBookError`].
    pub fn check(&self, document: &Document, policy: &PolicyHash) -> Result<(), AddressBookError> {
        let list = self.header().list_in(document)?;
        let Self::Addition(addition) = self else {
            return Ok(());
        };
        addition.check_policy(policy)?;
        addition.check_entries(list)
    }

    /// Describes the record in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        let counted = |count: usize, noun: &str| match count {
            0 => None,
            1 => Some(format!("1 {noun}")),
            _ => Some(format!("{count} {noun}s")),
        };
        let (verb, recipients, additions, preposition) = match self {
            Self::Addition(it) => ("add", it.entries.len(), 0, "to"),
            Self::Removal(it) => {
                ("remove", it.recipients.len(), it.named_additions().count(), "from")
            }
        };
        let parts = [counted(recipients, "recipient"), counted(additions, "whole addition")];
        let what = Vec::from_iter(parts.into_iter().flatten()).join(" and ");
        let what = if what.is_empty() { "nothing" } else { &what };
        format!("{verb} {what} {preposition} address list {}", self.header().list)
    }

    /// Describes everything that a signer consents to: the summary, then one line for each item.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let mut lines = vec![self.summary()];
        match self {
            Self::Addition(Addition { restores, entries, .. }) => {
                let restored = |id| format!("override removal {id} for these recipients");
                lines.extend(restores.iter().map(restored));
                lines.extend(entries.iter().map(Entry::to_string));
            }
            Self::Removal(removal) => {
                let additions = removal.named_additions();
                lines.extend(additions.map(|id| format!("every entry of addition {id}")));
                lines.extend(removal.recipients.iter().map(Recipient::to_string));
            }
        }
        lines
    }
}
