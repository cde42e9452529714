//! Compares the guardians, risk gates and lifted restrictions of two documents.

use crate::rules::document::{Document, Gate};

pub(super) fn compare_defence(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    if !new.lifts().is_subset(old.lifts()) {
        loosened.push("a restriction or a block list is lifted".to_owned());
    }
    // A new guardian gains authority, and removing one loses a way to block requests.
    if !old.guardians().eq(new.guardians()) {
        loosened.push("a guardian is added, removed or has a different key".to_owned());
    }
    if let Some(before) = old.gate()
        && !new.gate().is_some_and(|after| is_kept(before, after, new))
    {
        loosened.push(format!("risk gate {} is removed, replaced, or less strict", before.id()));
    }
}

fn is_kept(before: &Gate, after: &Gate, new: &Document) -> bool {
    let mut wallets = new.wallets().keys();
    let asks_as_many = before.ask().iter().all(|one| {
        let mut asked = after.ask().iter();
        asked.any(|new| new.group == one.group && new.min >= one.min)
    });
    before.id() == after.id()
        && before.key() == after.key()
        && before.timeout() == after.timeout()
        && before.silence() <= after.silence()
        && asks_as_many
        && wallets.all(|id| after.covers(id) || !before.covers(id))
}
