//! Drafts additions and removals.

use super::{Addition, Header, NONCE_PREFIX, Removal};
use crate::base::record_id::RecordId;
use crate::rules::document::Document;
use crate::rules::document::address_book::entry::{AddressListEntry, Recipient};
use crate::rules::document::address_book::text::{entry_line, restores_line};
use crate::rules::document::address_book::{MAX_RECORD_BYTES, MAX_RECORD_ENTRIES};
use crate::rules::document::address_list::ListId;

impl Header {
    /// Creates the header for a list of this policy.
    #[must_use]
    pub fn new(document: &Document, list: ListId, issued_ms: u64) -> Self {
        let cluster_id = document.cluster_id().clone();
        let policy_id = document.policy_id().clone();
        Self { cluster_id, policy_id, list, issued_ms }
    }
}

impl Addition {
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
        let mut parts = Vec::new();
        let mut part = self.clone();
        let mut size = empty_size;
        for entry in entries {
            let removals = removals(&entry.recipient);
            let added = |part: &Self| {
                let new = removals.iter().filter(|id| !part.restores.contains(id));
                added_size(&entry, new)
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
}

/// Returns the bytes that an entry and its restored removals add to an addition.
pub(super) fn added_size<'a>(
    entry: &AddressListEntry,
    restores: impl Iterator<Item = &'a RecordId>,
) -> usize {
    let restores = restores.map(|id| restores_line(id).len());
    restores.fold(entry_line(entry).len(), usize::saturating_add)
}
