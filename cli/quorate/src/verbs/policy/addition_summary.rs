//! The summary of an addition that has more entries than a signer can read.

use std::collections::BTreeMap;

use quorate_policy::document::address_book::{entry::AddressListEntry, record::Addition};
use sha2::{Digest as _, Sha256};

/// The maximum number of entries that a signer is shown one by one.
const MAX_LISTED: usize = 100;
/// The maximum number of combinations of chain and assets that are counted separately.
const MAX_GROUPS: usize = 10;

/// Summarises the entries; `None` if they are few enough to be listed.
///
/// The digest covers every field of every entry, in any order. Unlike the addition's hash, it does
/// not depend on the time of drafting, so a signer can compute it from their own copy of the file.
pub(in crate::verbs) fn of(Addition { entries, .. }: &Addition) -> Option<Vec<String>> {
    if entries.len() <= MAX_LISTED {
        return None;
    }

    let mut groups = BTreeMap::<String, usize>::new();
    for AddressListEntry { recipient, assets, .. } in entries {
        let assets = Vec::from_iter(assets.iter().map(ToString::to_string)).join(", ");
        let count = groups.entry(format!("on {} for {assets}", recipient.chain)).or_default();
        *count = count.saturating_add(1);
    }
    let counted = groups.iter().take(MAX_GROUPS);
    let mut lines = Vec::from_iter(counted.map(|(group, count)| format!("{count} {group}")));
    let others: usize = groups.values().skip(MAX_GROUPS).sum();
    if others > 0 {
        lines.push(format!("{others} on other chains or for other assets"));
    }

    let memos = entries.iter().filter(|entry| entry.recipient.tag.is_some()).count();
    lines.push(format!("{memos} with a memo"));
    lines.extend(entries.first().map(|entry| format!("first: {entry}")));
    lines.extend(entries.last().map(|entry| format!("last: {entry}")));

    let mut texts = Vec::from_iter(entries.iter().map(|entry| format!("{entry}\n")));
    texts.sort_unstable();
    lines.push(format!("digest {}", hex::encode(Sha256::digest(texts.concat()))));
    Some(lines)
}
