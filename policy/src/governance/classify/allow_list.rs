//! Compares the allow-lists of two documents.
//!
//! The allow-list is the document's `[[address]]` entries. Each change that may allow something new
//! adds one sentence to `loosened`. A version that adds none is a tightening. Removing an entry can
//! loosen too: the address escapes the conditions of the rules about the list, while a laxer rule
//! may still allow it. [`Losses`] records removals for that check.

use std::collections::{BTreeMap, BTreeSet};

use super::failed;
use crate::chains::types::{Asset, Chain};
use crate::rules::document::{AddressEntry, Document, Match};

pub(super) fn compare_addresses(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    let entries = old.addresses().iter();
    let by_label: BTreeMap<(Chain, &str), &AddressEntry> =
        entries.map(|entry| ((entry.chain, entry.label.as_str()), entry)).collect();

    for entry in new.addresses() {
        let label = &entry.label;
        let Some(before) = by_label.get(&(entry.chain, label.as_str())) else {
            loosened.push(format!("allow-list entry {label} is new"));
            continue;
        };
        let gains = failed([
            (before.to == entry.to, "has a different address"),
            (entry.assets.is_subset(&before.assets), "is usable for more assets"),
            (entry.usable_after_ms >= before.usable_after_ms, "is usable earlier"),
        ]);
        loosened.extend(gains.map(|gain| format!("allow-list entry {label} {gain}")));
    }
}

/// The chains and assets for which an address leaves the allow-list or becomes usable later.
pub(super) struct Losses(BTreeSet<(Chain, Asset)>);

impl Losses {
    pub(super) fn between(old: &Document, new: &Document) -> Self {
        let entries = new.addresses().iter();
        let by_address: BTreeMap<_, _> =
            entries.map(|entry| ((entry.chain, entry.to), entry)).collect();

        let lost = old.addresses().iter().flat_map(|before| {
            let after = by_address.get(&(before.chain, before.to));
            let after = after.filter(|after| after.usable_after_ms <= before.usable_after_ms);
            let assets = before.assets.iter();
            assets
                .filter(move |asset| after.is_none_or(|after| !after.assets.contains(asset)))
                .map(|asset| (before.chain, *asset))
        });
        Self(lost.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a loss concerns a matched asset on the chain of a matched wallet.
    pub(super) fn affect(&self, matches: &Match, document: &Document) -> bool {
        let wallets = document.wallets_matching(matches);
        let chains: BTreeSet<Chain> = wallets.map(|wallet| wallet.chain).collect();
        let assets = matches.assets.as_ref();
        self.0.iter().any(|(chain, asset)| {
            chains.contains(chain) && assets.is_none_or(|assets| assets.contains(asset))
        })
    }
}
