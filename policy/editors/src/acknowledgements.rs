//! Chooses the quorum that acknowledges each transfer.

use crate::{Draft, EditError, editor::Editor, render::string};

/// A value of `acknowledgements` in a policy's `[ledger]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgements {
    /// Paying a transfer twice takes a threshold of nodes.
    Strict,
    /// Three nodes pay while one is away, but one of them can help to pay a transfer twice.
    Majority,
}

impl Acknowledgements {
    /// Returns the draft with this choice.
    ///
    /// # Errors
    /// The policy has an older schema.
    pub fn apply(self, draft: &Draft) -> Result<Draft, EditError> {
        draft.require_current_schema()?;
        if draft.document.accepts_majority() == (self == Self::Majority) {
            return Ok(draft.clone());
        }
        draft.edit(|editor| self.write(editor))
    }

    pub(crate) fn write(self, editor: &mut Editor<'_>) -> Result<(), EditError> {
        let value = match self {
            Self::Strict => "strict",
            Self::Majority => "majority",
        };
        editor.set_in("ledger", "acknowledgements", &string(value))
    }
}
