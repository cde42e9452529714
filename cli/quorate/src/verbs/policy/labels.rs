//! Finds new `[[address]]` labels that look like another label.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    document::{AddressEntry, Document},
    text::skeleton::label_skeleton,
};

/// Returns one warning for each new label that can be mistaken for another on the same chain.
pub(super) fn lookalikes(old: Option<&Document>, new: &Document) -> Vec<String> {
    let known = old.into_iter().flat_map(Document::addresses);
    let known: BTreeSet<_> = known.map(|entry| (entry.chain, entry.to, &entry.label)).collect();
    let (kept, added): (Vec<&AddressEntry>, Vec<&AddressEntry>) = new
        .addresses()
        .iter()
        .partition(|entry| known.contains(&(entry.chain, entry.to, &entry.label)));

    let key = |entry: &AddressEntry| (entry.chain, label_skeleton(&entry.label));
    let mut seen: BTreeMap<_, _> = kept.into_iter().map(|entry| (key(entry), entry)).collect();
    let mut warnings = Vec::new();
    for entry in added {
        let other = *seen.entry(key(entry)).or_insert(entry);
        if other.to != entry.to {
            warnings.push(format!(
                "{} and {} have labels that look alike, \"{}\" and \"{}\"; check the new address",
                entry.to,
                other.to,
                entry.label.escape_default(),
                other.label.escape_default()
            ));
        }
    }
    warnings
}
