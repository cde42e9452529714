//! The refusal of an edit, and the formatting of names in messages.

use std::fmt::Display;

use quorate_policy::{document::DocumentError, id::WalletId};

/// The reason why an edit was not made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EditError {
    /// The class of the problem.
    pub kind: ErrorKind,
    /// A description of the problem.
    pub message: String,
    /// The suggested next step, in the CLI's commands and flags.
    pub hint: Option<String>,
}

/// The class of an [`EditError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A value is wrong, or the edited document would be invalid.
    Invalid,
    /// A choice is missing, or does not go with another one.
    Usage,
    /// The edit contradicts something that the policy already says.
    Conflict,
    /// The document's TOML is laid out in a way that cannot be edited automatically.
    Layout,
    /// The edit must be repeated with the main address of this wallet.
    MissingMainAddress(WalletId),
}

impl EditError {
    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string(), hint: None }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn usage(message: impl Display) -> Self {
        Self::new(ErrorKind::Usage, message)
    }

    pub(crate) fn conflict(message: impl Display) -> Self {
        Self::new(ErrorKind::Conflict, message)
    }

    pub(crate) fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }

    /// Describes an edited document that is invalid. `key_hint` is for a policy in which too few
    /// governors have a key that is not a passkey.
    pub(crate) fn invalid_result(error: &DocumentError, key_hint: &str) -> Self {
        // The text is in no file, so line numbers would not help.
        let problems = error.problems.iter();
        let problems = problems.map(|problem| format!("{}: {}", problem.path, problem.message));
        let problems = Vec::from_iter(problems).join("; ");

        let lacks_keys =
            error.problems.iter().any(|problem| problem.message.contains("not a passkey"));
        let hint = if lacks_keys { key_hint } else { "nothing was changed; correct the arguments" };
        Self::invalid(format_args!("the changed policy would be invalid: {problems}")).hint(hint)
    }
}

impl From<DocumentError> for EditError {
    fn from(error: DocumentError) -> Self {
        Self::invalid_result(
            &error,
            "nothing was changed; first enrol another governor's key with `quorate approver add NAME FILE`, in the same version if you pass --draft FILE to both commands",
        )
    }
}

/// Joins names for a message, and shortens a long list.
pub fn listed<T: Display>(names: impl IntoIterator<Item = T>) -> String {
    const MAX_NAMES: usize = 12;
    let mut names = names.into_iter();
    let mut shown = Vec::from_iter(names.by_ref().take(MAX_NAMES).map(|name| name.to_string()));
    match names.count() {
        0 if shown.is_empty() => shown.push("none".to_owned()),
        0 => {}
        more => shown.push(format!("and {more} more")),
    }
    shown.join(", ")
}

/// Makes a name that has not been validated safe to quote in a message.
pub(crate) fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}
