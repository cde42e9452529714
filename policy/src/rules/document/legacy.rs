//! The meanings that earlier releases gave to policies.
//!
//! Stored policy histories and receipts are signed, so they cannot be migrated and must
//! keep the results that they had. Nothing here may change.

use super::Document;

/// The meaning of a document's rules. Requests are always signed under `Current`, which allows
/// nothing that `Legacy` denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Semantics {
    /// That of the releases before schema 3, for their receipts and policy histories.
    Legacy,
    /// Rules on a coin also govern its wrapped form. A passkey's transfer needs a rule that names
    /// the person, and a stake merge one that lists its destination.
    Current,
}

impl Document {
    /// Returns the semantics of the oldest release that can have stored this document.
    pub(crate) const fn oldest_semantics(&self) -> Semantics {
        if self.schema() >= 3 { Semantics::Current } else { Semantics::Legacy }
    }

    /// Returns whether a release that decoded no nested calls can have stored this document.
    #[must_use]
    pub const fn predates_nested_calls(&self) -> bool {
        !self.has_schema_2_syntax
    }
}
