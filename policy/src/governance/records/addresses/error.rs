//! The reasons for refusing an addition to an address list, or a removal from one.

use crate::base::problem::{DocumentError, Problem};
use crate::base::record_id::PolicyHash;
use crate::base::time::format_utc;
use crate::governance::error::{GovernanceError, listed};
use crate::governance::records::RecordError;
use crate::rules::document::address_book::entry::EntryError;
use crate::rules::document::address_list::ListId;
use crate::rules::installed::Change;

/// Error for a refused addition or removal. The current state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressBookError {
    /// The text is not an addition or a removal.
    #[error("invalid address book record, line {line}: {message}")]
    Format {
        /// The line, counted from 1.
        line: usize,
        /// The problem.
        message: String,
    },
    /// It is for another cluster or policy, or there is no policy.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The policy has no such list.
    #[error("the policy in force has no address list {0}")]
    UnknownList(ListId),
    /// The addition names a policy that is not in force.
    #[error("the addition was drafted under policy {named}, but {active} is in force")]
    StalePolicy {
        /// The policy that it names.
        named: PolicyHash,
        /// The policy in force.
        active: PolicyHash,
    },
    /// An entry does not fit its list.
    #[error("entry {number}: {error}")]
    Entry {
        /// The entry's position, counted from 1.
        number: usize,
        /// The problem.
        error: EntryError,
    },
    /// The signatures do not suffice.
    #[error("the record needs {needed}{}", listed(ignored))]
    Signatures {
        /// The signatures that are missing.
        needed: String,
        /// The submitted signatures that do not count, each with the reason.
        ignored: Vec<String>,
    },
    /// A policy version changes the list before the addition's wait ends.
    #[error(
        "a policy version changes address list {list} at {}, before the addition would take effect",
        format_utc(*at_ms)
    )]
    ListChanges {
        /// The list.
        list: ListId,
        /// The version's activation time, in Unix milliseconds.
        at_ms: u64,
    },
    /// A policy version vetoed this exact addition.
    #[error("a policy version vetoed this addition while it waited")]
    Vetoed,
    /// It would exceed a quota.
    #[error("there would be {would} {what}, but the limit is {most}")]
    Full {
        /// The exhausted resource.
        what: String,
        /// The usage including this record.
        would: usize,
        /// The bound.
        most: usize,
    },
}

impl From<AddressBookError> for RecordError {
    /// Only unreadable text becomes a document error: a party that gets one for a stored or
    /// attested record concludes that its build is too old.
    fn from(error: AddressBookError) -> Self {
        let (needed, ignored) = match error {
            AddressBookError::Record(error) => return error,
            AddressBookError::Format { line, message } => {
                let problems = vec![Problem { line, column: 1, path: String::new(), message }];
                return Self::Policy(DocumentError { problems }.into());
            }
            AddressBookError::Signatures { needed, ignored } => (needed, ignored),
            other => ("a valid address book record".to_owned(), vec![other.to_string()]),
        };
        GovernanceError::Quorum { change: Change::Loosen, missing: vec![needed], ignored }.into()
    }
}
