//! Compares the guardians, risk gates and lifted restrictions of two documents.
//!
//! Each change that may allow something new adds one sentence to `loosened`. A version that adds
//! none is a tightening. A *risk gate* is an external service that screens requests. `ask` is the
//! quorum that it can demand, and `silence` the answer assumed after its timeout; a greater answer
//! is stricter.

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

/// Returns whether `after` is the same gate, and at least as strict for every remaining wallet.
fn is_kept(before: &Gate, after: &Gate, new: &Document) -> bool {
    let mut wallets = new.wallets().keys();
    let asks_as_many = before.ask().iter().all(|old| {
        let mut asked = after.ask().iter();
        asked.any(|new| new.group == old.group && new.min >= old.min)
    });

    before.id() == after.id()
        && before.key() == after.key()
        && before.timeout() == after.timeout()
        && before.silence() <= after.silence()
        && asks_as_many
        && wallets.all(|id| after.covers(id) || !before.covers(id))
}
