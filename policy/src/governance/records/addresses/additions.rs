//! Looks up accepted *additions*: signed records that put recipients on an address list after a
//! wait.
//!
//! Each recipient is an *entry*, which is *live* until it is removed or its addition is vetoed.

use std::sync::Arc;

use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::RecordSet;
use crate::rules::document::address_book::index::{AcceptedAddition, FoundEntry};

impl RecordSet {
    /// Returns an accepted addition, whatever its state.
    #[must_use]
    pub fn accepted_addition(&self, id: &RecordId) -> Option<Arc<AcceptedAddition>> {
        self.address_index().addition(id).cloned()
    }

    /// Returns the waiting additions that still have an entry, oldest first.
    #[must_use]
    pub fn waiting_additions(&self, now: &Moment) -> Vec<Arc<AcceptedAddition>> {
        self.with_entries(self.address_index().waiting(*now))
    }

    /// Selects the additions that still have a live entry.
    pub(super) fn with_entries<'a>(
        &self,
        additions: impl IntoIterator<Item = &'a Arc<AcceptedAddition>>,
    ) -> Vec<Arc<AcceptedAddition>> {
        let has_entry = |accepted: &&Arc<AcceptedAddition>| {
            let mut entries = accepted.addition.entries.iter();
            entries.any(|entry| self.address_index().is_live(FoundEntry { accepted, entry }))
        };
        additions.into_iter().filter(has_entry).cloned().collect()
    }
}
