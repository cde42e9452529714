//! Compares the address lists of two documents.
//!
//! An address list is a named part of the address book. The document defines who maintains it, but
//! not its entries. Each change that may allow something new adds one sentence to `loosened`. A
//! version that adds none is a tightening.

use crate::rules::document::Document;

/// Reports new lists and relaxed ones. A deleted list is not reported here: no rule can name it, so
/// the rules show the effect.
pub(super) fn compare_address_lists(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    for (id, after) in new.address_lists() {
        let Some(before) = old.address_lists().get(id) else {
            loosened.push(format!("address list {id} is new"));
            continue;
        };

        let changes = [
            (
                !after.chains.is_subset(&before.chains) || !after.assets.is_subset(&before.assets),
                "it covers more chains or assets",
            ),
            (
                after.add.group != before.add.group || after.add.min < before.add.min,
                "additions need another group or fewer signatures",
            ),
            (after.delay < before.delay, "the delay is shortened"),
            (
                !new.adders(after).people.is_subset(&old.adders(before).people),
                "somebody gains the right to sign additions",
            ),
            (
                !old.removers(before).is_subset(&new.removers(after)),
                "somebody loses the right to remove entries",
            ),
        ];

        let found = changes.into_iter().filter(|(is_loosened, _)| *is_loosened);
        loosened.extend(found.map(|(_, what)| format!("address list {id}: {what}")));
    }
}
