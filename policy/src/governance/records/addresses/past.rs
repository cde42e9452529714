//! The address book as it was for a past payment: finding the entries that allowed it, and
//! evaluating it again with only those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{AddressBookError, AddressRecord, EntryId, SignatureCount, count_under};
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::chains::token_address;
use crate::chains::types::Address;
use crate::governance::quorum::SignatureCheck;
use crate::governance::records::RecordSet;
use crate::rules::document::Document;
use crate::rules::document::address_book::index::{
    AcceptedAddition, AddressIndex, FoundEntry, derive_token_accounts,
};
use crate::rules::document::address_book::record::Addition;
use crate::rules::evaluate::destinations::ListDestination;
use crate::rules::statement::SignedStatement;

/// The maximum number of destinations in one search for past entries.
pub const MAX_SEARCHED_DESTINATIONS: usize = 1_000;

/// The state of an entry at a past time, the most likely to have allowed a payment first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PastState {
    InForce,
    Removed,
    Waiting,
}

impl RecordSet {
    /// Returns the entries that allowed a payment under a policy version at a past time. Takes
    /// linear time.
    ///
    /// Nodes learn records at other times than this party. A destination that no list had in force
    /// therefore gets the entries that came closest.
    #[must_use]
    pub fn past_entries(
        &self,
        destinations: &[ListDestination],
        policy_version: u64,
        at_ms: u64,
    ) -> Vec<EntryId> {
        let index = self.address_index();
        let mut by_address = BTreeMap::<Address, Vec<&ListDestination>>::new();
        for destination in destinations {
            let owners =
                token_address(destination.asset).map(|mint| index.owners(destination.to, mint));
            for address in owners.into_iter().flatten().chain([destination.to]) {
                by_address.entry(address).or_default().push(destination);
            }
        }

        let later = self.versions().iter().filter(|known| known.version > policy_version);
        let later = BTreeSet::from_iter(later.map(|known| known.hash.as_bytes()));
        let is_candidate = |accepted: &&Arc<AcceptedAddition>| {
            !index.vetoed().contains(&accepted.record)
                && !later.contains(accepted.addition.policy.as_bytes())
                && accepted.addition.header.issued_ms <= at_ms.saturating_add(MAX_SKEW_MS)
        };

        let mut best = BTreeMap::new();
        for accepted in index.additions().iter().filter(is_candidate) {
            for (position, entry) in accepted.addition.entries.iter().enumerate() {
                let named = by_address.get(&entry.recipient.address).into_iter().flatten();
                let list = &accepted.addition.header.list;
                for destination in
                    named.filter(|destination| destination.is_covered_by(list, entry))
                {
                    let state = self.past_state(FoundEntry { accepted, entry }, at_ms);
                    let distance = accepted.effective_ms.abs_diff(at_ms);
                    let found = (state, distance, accepted.record, position);
                    let known = best.entry(*destination).or_insert(found);
                    *known = found.min(*known);
                }
            }
        }

        let in_force = best.iter().filter(|(_, (state, ..))| *state == PastState::InForce);
        let in_force = BTreeSet::from_iter(
            in_force.map(|(destination, _)| (destination.to, destination.asset)),
        );
        best.retain(|destination, (state, ..)| {
            *state == PastState::InForce || !in_force.contains(&(destination.to, destination.asset))
        });
        best.into_values().map(|(.., addition, index)| EntryId { addition, index }).collect()
    }

    fn past_state(&self, found: FoundEntry<'_>, at_ms: u64) -> PastState {
        let removal = self.address_index().removed_by(found).and_then(|id| self.accepted(&id));
        if found.accepted.effective_ms > at_ms {
            PastState::Waiting
        } else if removal.is_some_and(|(_, acceptance)| acceptance.at().wall_ms <= at_ms) {
            PastState::Removed
        } else {
            PastState::InForce
        }
    }
}

/// Counts the signatures that were made by a past time, whether or not they have expired.
///
/// # Errors
/// [`AddressBookError`] if the policy does not have the record's list.
pub fn count_past_signatures(
    document: &Document,
    record: (RecordId, &AddressRecord),
    signatures: &[SignedStatement],
    at_ms: u64,
) -> Result<SignatureCount, AddressBookError> {
    let (id, record) = record;
    count_under(document, id, record, signatures, SignatureCheck::AllowExpired(at_ms))
}

/// Gives a document an address book in which exactly these additions are in force. The caller must
/// have verified them.
pub fn set_entries_in_force(
    document: &mut Document,
    additions: impl IntoIterator<Item = (RecordId, Addition)>,
) {
    let mut index = AddressIndex::default();
    for (record, addition) in additions {
        let accounts = derive_token_accounts(&addition);
        let signers = BTreeSet::new();
        let decided = Moment::of_wall(0);
        let accepted = AcceptedAddition { record, addition, signers, effective_ms: 0, decided };
        index.add(accepted, &accounts);
    }
    document.set_address_index(Arc::new(index));
}
