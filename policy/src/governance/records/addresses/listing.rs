//! Queries of the address book for people: listing, searching and drafting. No decision depends on
//! them.

use core::fmt;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::{check_entries, named_list};
use super::text::parse_id;
use super::{AddressBookError, EntryWarning, warnings};
use crate::base::id::PersonId;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::base::text::composed;
use crate::chains::types::Chain;
use crate::governance::records::{RecordError, RecordSet};
use crate::rules::document::Document;
use crate::rules::document::address_book::entry::{AddressListEntry, Recipient};
use crate::rules::document::address_book::index::{AcceptedAddition, FoundEntry};
use crate::rules::document::address_book::record::{Addition, Header};
use crate::rules::document::address_list::{AddressList, ListId};

/// The state of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryState {
    /// Its addition's wait has not ended.
    Waiting,
    /// It is in force.
    Active,
    /// Its list no longer names its chain, or any of its assets.
    Inactive,
    /// A removal covers it.
    Removed,
    /// A policy version vetoed its addition.
    Vetoed,
}

/// The position of an entry. `Display` writes `<addition>/<index>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// The addition.
    pub addition: RecordId,
    /// The position in the addition, from 0.
    pub index: usize,
}

/// A request for one page of entries.
#[derive(Clone, Debug, Default)]
pub struct EntryQuery {
    /// Only entries of this list.
    pub list: Option<ListId>,
    /// Only entries on this chain.
    pub chain: Option<Chain>,
    /// Only entries in one of these states; all if empty.
    pub states: Vec<EntryState>,
    /// Only entries whose label, address, tag or addition id contains this text, in any case.
    pub search: String,
    /// The last entry of the previous page.
    pub after: Option<EntryId>,
    /// The maximum number of entries in the page.
    pub limit: usize,
}

/// An entry with its state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedEntry {
    /// The position.
    pub id: EntryId,
    /// The list.
    pub list: ListId,
    /// The entry.
    pub entry: AddressListEntry,
    /// The state.
    pub state: EntryState,
    /// The end of its addition's wait, in Unix milliseconds.
    pub effective_ms: u64,
    /// The people who signed its addition.
    pub signers: BTreeSet<PersonId>,
    /// A removal that covers it.
    pub removed_by: Option<RecordId>,
}

/// One page of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryPage {
    /// The entries, newest addition first.
    pub entries: Vec<ListedEntry>,
    /// The value of [`EntryQuery::after`] for the next page, if there is one.
    pub next: Option<EntryId>,
    /// The number of matching entries on all pages.
    pub total: usize,
}

impl EntryState {
    /// Every state.
    pub const ALL: [Self; 5] =
        [Self::Waiting, Self::Active, Self::Inactive, Self::Removed, Self::Vetoed];

    /// The name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Active => "active",
            Self::Inactive => "inactive",
            Self::Removed => "removed",
            Self::Vetoed => "vetoed",
        }
    }

    /// Parses a name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == text)
    }
}

impl EntryId {
    /// Parses the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (addition, index) = text.split_once('/')?;
        Some(Self { addition: parse_id(addition).ok()?, index: index.parse().ok()? })
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.addition, self.index)
    }
}

/// Returns whether an entry contains a lower-case text.
fn contains(entry: &AddressListEntry, search: &str) -> bool {
    let has = |text: &str| text.to_lowercase().contains(search);
    has(&entry.label)
        || entry.recipient.tag.as_deref().is_some_and(has)
        || has(&entry.recipient.address.to_string())
}

impl RecordSet {
    /// Lists entries of the lists that the policy in force defines. Takes linear time.
    #[must_use]
    pub fn address_entries(&self, query: &EntryQuery, now: &Moment) -> EntryPage {
        let mut page = EntryPage::default();
        let Some(policy) = self.in_force(now) else {
            return page;
        };

        let search = composed(query.search.trim()).to_lowercase();
        let mut has_started = query.after.is_none();
        for accepted in self.address_index().additions().iter().rev() {
            let list = policy.document().address_lists().get(&accepted.addition.header.list);
            let list = list.filter(|list| query.list.as_ref().is_none_or(|id| *id == list.id));
            // Short texts occur in most ids by chance, so an id must match from its start.
            let matches_all = search.is_empty()
                || search.len() >= 8 && accepted.record.to_string().starts_with(&search);
            for (index, entry) in accepted.addition.entries.iter().enumerate() {
                let id = EntryId { addition: accepted.record, index };
                let is_due = has_started;
                has_started |= query.after == Some(id);
                let Some(list) = list else {
                    continue;
                };

                let (state, removed_by) = self.state_of(FoundEntry { accepted, entry }, list, now);
                let is_match = query.chain.is_none_or(|chain| chain == entry.recipient.chain)
                    && (query.states.is_empty() || query.states.contains(&state))
                    && (matches_all || contains(entry, &search));
                page.total = page.total.saturating_add(is_match.into());
                if !(is_match && is_due) {
                    continue;
                }

                if page.entries.len() >= query.limit {
                    page.next = page.entries.last().map(|last| last.id);
                    continue;
                }
                page.entries.push(ListedEntry {
                    id,
                    list: list.id.clone(),
                    entry: entry.clone(),
                    state,
                    effective_ms: accepted.effective_ms,
                    signers: accepted.signers.clone(),
                    removed_by,
                });
            }
        }
        page
    }

    fn state_of(
        &self,
        found: FoundEntry<'_>,
        list: &AddressList,
        now: &Moment,
    ) -> (EntryState, Option<RecordId>) {
        let index = self.address_index();
        let FoundEntry { accepted, entry } = found;
        let removed_by = index.removed_by(found);
        let state = if index.vetoed().contains(&accepted.record) {
            EntryState::Vetoed
        } else if removed_by.is_some() {
            EntryState::Removed
        } else if accepted.is_waiting(now) {
            EntryState::Waiting
        } else if entry.assets.iter().any(|asset| list.covers(entry.recipient.chain, *asset)) {
            EntryState::Active
        } else {
            EntryState::Inactive
        };
        (state, removed_by)
    }

    /// Returns those of the [waiting additions](Self::waiting_additions) that accepting this policy
    /// version would veto.
    #[must_use]
    pub fn additions_vetoed_by(
        &self,
        candidate: &Document,
        now: &Moment,
    ) -> Vec<Arc<AcceptedAddition>> {
        self.with_entries(self.vetoes(candidate, *now))
    }

    /// Drafts the additions that put these entries into a list under the policy in force. They
    /// restore recipients that were removed.
    ///
    /// # Errors
    /// [`AddressBookError`] if there is no such list, or an entry does not fit it.
    pub fn draft_additions(
        &self,
        list: &ListId,
        entries: Vec<AddressListEntry>,
        now: &Moment,
    ) -> Result<Vec<Addition>, AddressBookError> {
        let policy = self.in_force(now).ok_or(RecordError::NoPolicy)?;
        let header = Header::new(policy.document(), list.clone(), now.wall_ms);
        let defined = named_list(&header, policy.document())?;
        let whole = Addition { header, policy: *policy.hash(), restores: BTreeSet::new(), entries };
        check_entries(&whole, defined)?;
        Ok(whole.split_restoring(|recipient| self.address_index().removals_of(list, recipient)))
    }

    /// Returns whether a list has an active or waiting entry with the recipient and the label of a
    /// new one, and at least its assets.
    #[must_use]
    pub fn has_address_entry(&self, list: &ListId, new: &AddressListEntry, now: &Moment) -> bool {
        let list =
            self.in_force(now).and_then(|policy| policy.document().address_lists().get(list));
        let Some(list) = list else { return false };
        self.address_index().live_of(&list.id, &new.recipient).any(|found| {
            found.entry.label == new.label
                && found.entry.assets.is_superset(&new.assets)
                && self.state_of(found, list, now).0 != EntryState::Inactive
        })
    }

    /// Compares new entries with the policy's allow-list and with all entries that are in force or
    /// waiting. Takes linear time.
    #[must_use]
    pub fn address_warnings(&self, new: &[AddressListEntry], now: &Moment) -> Vec<EntryWarning> {
        let allow_list =
            self.in_force(now).into_iter().flat_map(|policy| policy.document().addresses());
        let index = self.address_index();
        let live = index.entries().filter(|found| index.is_live(*found));
        let live = live.map(|found| (found.entry.recipient.address, found.entry.label.as_str()));
        warnings(new, allow_list.map(|entry| (entry.to, entry.label.as_str())).chain(live))
    }

    /// Returns a removal of an entry's recipient that a proposed addition does not override. Signing
    /// the addition would then not make the entry payable.
    #[must_use]
    pub fn removal_against(
        &self,
        addition: &Addition,
        entry: &AddressListEntry,
    ) -> Option<RecordId> {
        let removals = self.address_index().removals_of(&addition.header.list, &entry.recipient);
        removals.iter().find(|id| !addition.restores.contains(id)).copied()
    }

    /// Returns the lists in which a recipient is active or waiting.
    #[must_use]
    pub fn lists_with(&self, recipient: &Recipient, now: &Moment) -> Vec<ListId> {
        let Some(policy) = self.in_force(now) else { return Vec::new() };
        let has_recipient = |list: &&AddressList| {
            let mut entries = self.address_index().live_of(&list.id, recipient);
            entries.any(|found| self.state_of(found, list, now).0 != EntryState::Inactive)
        };
        let lists = policy.document().address_lists().values();
        lists.filter(has_recipient).map(|list| list.id.clone()).collect()
    }
}
