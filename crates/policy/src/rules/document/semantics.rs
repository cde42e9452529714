//! The two meanings that builds have given to the same rules.
//!
//! Stored policy histories and receipts must keep the results that they had, so the older meaning
//! remains available. A *frame version* is the version of the protocol between services, and
//! identifies the age of a build.

use super::Document;

/// The first schema that only builds with [`Semantics::Current`] read.
pub(super) const CURRENT_SCHEMA: u8 = 3;

/// The meaning of a document's rules. Requests are always signed under `Current`, which allows
/// nothing that `Legacy` denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Semantics {
    /// That of builds before frame version 12, for their receipts and policy histories.
    Legacy,
    /// Rules on a coin also govern its wrapped form. A passkey's transfer needs a rule that names
    /// the person, and a stake merge one that lists its destination.
    Current,
}

impl Document {
    /// Returns the semantics of the oldest build that reads this document.
    pub(crate) const fn oldest_semantics(&self) -> Semantics {
        if policy_needs_closing(self) { Semantics::Current } else { Semantics::Legacy }
    }
}

/// Returns whether builds before frame version 12 refuse a document.
#[must_use]
pub const fn policy_needs_closing(document: &Document) -> bool {
    document.schema >= CURRENT_SCHEMA
}

/// Returns a key of the document that builds before frame version 15 refuse, if it has one.
///
/// The reader of each such key calls `Problems::note_spending_control`. The parser then requires
/// `schema = 3`, and the coordinator and the CLI name the hosts that cannot read the document.
#[must_use]
pub const fn spending_control_in(document: &Document) -> Option<&'static str> {
    document.spending_control
}
