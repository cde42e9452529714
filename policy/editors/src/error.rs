//! The refusal of an edit, and the formatting of names in messages.

use std::fmt::Display;

use quorate_policy::{
    document::{DocumentError, Requirement, units::written::UnitError},
    id::{RuleId, WalletId},
};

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
    /// The problem as a value, if a person at a form can run into it.
    pub cause: Option<Cause>,
}

/// The problem behind an [`EditError`], for an interface with its own wording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The amount has more decimals than its asset, which has this many.
    TooManyDecimals(u8),
    /// The approval threshold exceeds the daily limit.
    ThresholdAboveLimit,
    /// The author must choose the rule to change or to copy.
    UnclearRule,
    /// The author must choose the group that approves.
    UnclearGroup,
    /// The policy does not name the token, so its contract and decimals are needed.
    UnknownToken,
    /// The policy has another symbol or other decimals for the token.
    TokenNamed {
        /// The policy's symbol.
        name: String,
        /// The policy's decimals.
        decimals: u8,
    },
    /// The wallet already pays the token.
    TokenAlreadyPaid,
    /// These rules would allow more, outside the new limit.
    Bypass(Vec<RuleId>),
    /// A group would have too few members who can sign.
    UnmetQuorum(Requirement),
    /// Too few governors would have a key that is not a passkey.
    TooFewKeys,
    /// The policy must be upgraded first.
    OldSchema,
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
        Self { kind, message: message.to_string(), hint: None, cause: None }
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

    pub(crate) fn because(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    /// Describes an amount that cannot be converted to base units.
    pub(crate) fn of_amount(message: impl Display, error: &UnitError) -> Self {
        match error {
            UnitError::TooManyDecimals { decimals, .. } => {
                Self::invalid(message).because(Cause::TooManyDecimals(*decimals))
            }
            _ => Self::invalid(message),
        }
    }

    /// Describes an edited document that is invalid. `key_hint` is for a policy in which too few
    /// governors have a key that is not a passkey.
    pub(crate) fn invalid_result(error: &DocumentError, key_hint: &str) -> Self {
        // The text is in no file, so line numbers would not help.
        let problems = error.problems.iter();
        let problems = problems.map(|problem| format!("{}: {}", problem.path, problem.message));
        let problems = Vec::from_iter(problems).join("; ");

        let refusal =
            Self::invalid(format_args!("the changed policy would be invalid: {problems}"));
        if error.problems.iter().any(|problem| problem.message.contains("not a passkey")) {
            refusal.hint(key_hint).because(Cause::TooFewKeys)
        } else {
            refusal.hint("nothing was changed; correct the arguments")
        }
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
