//! Warnings against address poisoning: entries that people could mistake for others.

use core::fmt;
use std::collections::BTreeMap;

use crate::base::text::appearance::appearance;
use crate::base::text::skeleton::label_skeleton;
use crate::chains::types::Address;
use crate::rules::document::address_book::entry::{AddressListEntry, Quoted};

/// The way in which two entries look alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningKind {
    /// The addresses begin and end alike.
    SimilarAddress,
    /// The labels look the same.
    SimilarLabel,
}

/// A new entry that looks like an entry with another address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryWarning {
    /// The position of the new entry, from 0.
    pub index: usize,
    /// The similarity.
    pub kind: WarningKind,
    /// The address of the other entry.
    pub other_address: Address,
    /// The label of the other entry, or the id of a wallet. Empty for another known address.
    pub other_label: String,
}

impl WarningKind {
    /// `similar_address` or `similar_label`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SimilarAddress => "similar_address",
            Self::SimilarLabel => "similar_label",
        }
    }
}

impl fmt::Display for EntryWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            WarningKind::SimilarAddress => "the address begins and ends like the different address",
            WarningKind::SimilarLabel => "the label looks like that of the different address",
        };
        write!(f, "{what} {}, labelled {}", self.other_address, Quoted(&self.other_label))
    }
}

/// Returns the values that are equal for entries that look alike.
fn appearances(address: Address, label: &str) -> [(WarningKind, String); 2] {
    [
        (WarningKind::SimilarAddress, appearance(&address.to_string())),
        (WarningKind::SimilarLabel, label_skeleton(label)),
    ]
}

/// Compares new entries with known ones (address and label) and with each other. Returns at most
/// one warning of each kind for each new entry, in their order.
#[must_use]
pub fn warnings<'a>(
    new: &'a [AddressListEntry],
    known: impl IntoIterator<Item = (Address, &'a str)>,
) -> Vec<EntryWarning> {
    let own = || new.iter().map(|entry| (entry.recipient.address, entry.label.as_str()));
    let keys = own().flat_map(|(address, label)| appearances(address, label));
    let mut alike: BTreeMap<_, Vec<(Address, &str)>> = keys.map(|key| (key, Vec::new())).collect();
    for (address, label) in known.into_iter().chain(own()) {
        for key in appearances(address, label) {
            // Of two different addresses, one differs from any given address.
            if let Some(found) = alike.get_mut(&key)
                && found.len() < 2
                && found.iter().all(|(other, _)| *other != address)
            {
                found.push((address, label));
            }
        }
    }

    let mut warnings = Vec::new();
    for (index, (address, label)) in own().enumerate() {
        for key in appearances(address, label) {
            let other = alike.get(&key).into_iter().flatten().find(|(other, _)| *other != address);
            warnings.extend(other.map(|(other_address, other_label)| EntryWarning {
                index,
                kind: key.0,
                other_address: *other_address,
                other_label: (*other_label).to_owned(),
            }));
        }
    }
    warnings
}
