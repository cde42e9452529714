//! Labels: short free text in any script, such as the name of a recipient.

use super::{LineError, LineKind, check};

/// The maximum length of an address's label, in characters.
pub const MAX_LABEL_CHARS: usize = 64;

/// Error for a text that is not a valid label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// The text is empty or too long.
    #[error("text must have 1 to {max} characters; it has {found}")]
    Length {
        /// The maximum number of characters.
        max: usize,
        /// The number of characters.
        found: usize,
    },
    /// The text is not safe to display.
    #[error("text cannot be displayed safely: {0}; type it again")]
    Unsafe(LineError),
}

/// Checks a label of 1 to `max_chars` characters.
///
/// The rules are those of [`check_line`](super::check_line), except that right-to-left scripts are
/// accepted and variation selectors are not. A label must therefore be displayed in isolation, or
/// after the address that it names and never directly before a number.
///
/// # Errors
/// [`LabelError`] with the first cause.
pub fn check_label(text: &str, max_chars: usize) -> Result<(), LabelError> {
    let found = text.chars().count();
    if !(1..=max_chars).contains(&found) {
        return Err(LabelError::Length { max: max_chars, found });
    }
    check(text, LineKind::Label).map_err(LabelError::Unsafe)
}
