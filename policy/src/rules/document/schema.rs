//! A document's `schema`, which selects the meaning of its text.
//!
//! Signed documents cannot be migrated, so each schema keeps its meaning. Schemas 2 and 3 differ
//! from schema 1 in how changes are classified. Schema 4 has the *safe meanings*:
//!
//! * A loosening, an addition to an address list, an unfreeze and a key operation need one
//!   signature that is not a passkey's.
//! * A payment's longest delay runs from the last approval that it needs.
//! * An unfreeze leaves those who froze time to react.
//! * Bitcoin change is always bounded.
//! * Every transfer needs strict acknowledgements, unless `[ledger]` accepts a majority.
//! * Rolling limits count the fee that an attempt has, and not its transfer's cap.
//! * Approvers can end a transfer's round. That and a retry need one approval that is not a
//!   passkey's.
//!
//! Schema 5 has *attested holders*: the policy names its quota holders, only they sign, and a
//! list of them ends only once its members have attested the version that replaces it.

use super::Document;
use crate::base::problem::{DocumentError, Problem, Problems};
use crate::base::toml_reader::Value;

/// The newest schema, which every first policy and every loosening must have.
pub const CURRENT_SCHEMA: u8 = 5;

/// The first schema with the safe meanings.
pub(super) const SAFE_SCHEMA: u8 = 4;

/// The first schema with attested holders.
const ATTESTED_HOLDERS_SCHEMA: u8 = 5;

pub(super) fn read(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<u8> {
    let number = value.number(problems)?;
    let schema = u8::try_from(number).ok().filter(|it| (1..=CURRENT_SCHEMA).contains(it));
    let Some(schema) = schema else {
        let message = format!("unsupported schema {number}; use schema {CURRENT_SCHEMA}");
        return value.fault(message, problems);
    };

    if schema >= 2 {
        problems.note_schema_2_syntax();
    }
    Some(schema)
}

/// Returns an error about a document's schema.
pub(crate) fn schema_error(message: String) -> DocumentError {
    let problem = Problem { line: 1, column: 1, path: "schema".to_owned(), message };
    DocumentError { problems: vec![problem] }
}

impl Document {
    /// The schema, which selects the meaning of the text.
    #[must_use]
    pub const fn schema(&self) -> u8 {
        self.schema
    }

    /// Returns whether the document has the safe meanings that came with schema 4.
    #[must_use]
    pub const fn has_safe_meanings(&self) -> bool {
        self.schema >= SAFE_SCHEMA
    }

    /// Returns whether the document has the attested holders that came with schema 5.
    #[must_use]
    pub const fn has_attested_holders(&self) -> bool {
        self.schema >= ATTESTED_HOLDERS_SCHEMA
    }

    /// Checks that the schema is not lower than that of `before`. A higher schema makes the
    /// classification of later changes stricter, so one governor must not be able to undo it.
    ///
    /// Only new documents are checked: earlier releases accepted a lower schema.
    ///
    /// # Errors
    /// The schema is lower.
    pub fn check_schema_kept(&self, before: &Self) -> Result<(), DocumentError> {
        if self.schema >= before.schema {
            return Ok(());
        }
        Err(schema_error(format!("the schema cannot be lowered; keep schema = {}", before.schema)))
    }
}
