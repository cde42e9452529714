//! Guardians, the risk gate, and restrictions that are lifted.

use crate::document::{Document, Gate};

pub(super) fn compare_defence(old: &Document, new: &Document, loosened: &mut Vec<String>) {
    if !new.lifts().is_subset(old.lifts()) {
        loosened.push("a restriction or a block list is lifted".to_owned());
    }
    // One that comes gains a say, and with one that goes a means to stop things is lost.
    if !old.guardians().eq(new.guardians()) {
        loosened.push("a guardian comes, goes or has another key".to_owned());
    }
    if let Some(before) = old.gate()
        && !new.gate().is_some_and(|after| is_kept(before, after, new))
    {
        loosened.push(format!("risk gate {} is gone, another, or holds less back", before.id()));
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
