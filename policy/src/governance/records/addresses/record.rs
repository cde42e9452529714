//! An addition or a removal as a governance record, and its checks against a policy.
//!
//! An *addition* puts recipients on one of the policy's address lists. A *removal* takes off
//! recipients, or all those of the additions that it names.

use super::{AddressBookError, text};
use crate::base::record_id::PolicyHash;
use crate::governance::records::RecordError;
use crate::governance::records::restrictions::check_chain;
use crate::rules::document::Document;
use crate::rules::document::address_book::record::{Addition, Header, RecordKind, Removal};
use crate::rules::document::address_list::AddressList;

/// A parsed addition or removal. A [`RecordSet`](crate::records::RecordSet) checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressRecord {
    /// An addition.
    Addition(Addition),
    /// A removal.
    Removal(Removal),
}

impl AddressRecord {
    /// Parses the canonical text. Never panics.
    ///
    /// # Errors
    /// [`AddressBookError::Format`] with the first problem.
    pub fn parse(bytes: &[u8]) -> Result<Self, AddressBookError> {
        text::parse(bytes)
    }

    /// Renders the canonical text.
    #[must_use]
    pub fn render(&self) -> Vec<u8> {
        match self {
            Self::Addition(addition) => addition.render(),
            Self::Removal(removal) => removal.render(),
        }
    }

    /// The cluster, policy and list.
    #[must_use]
    pub const fn header(&self) -> &Header {
        let (Self::Addition(Addition { header, .. }) | Self::Removal(Removal { header, .. })) =
            self;
        header
    }

    /// The kind.
    #[must_use]
    pub const fn kind(&self) -> RecordKind {
        match self {
            Self::Addition(_) => RecordKind::Addition,
            Self::Removal(_) => RecordKind::Removal,
        }
    }

    /// Describes the record in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        let counted = |count: usize, noun: &str| match count {
            0 => None,
            1 => Some(format!("1 {noun}")),
            _ => Some(format!("{count} {noun}s")),
        };
        let (recipients, additions) = match self {
            Self::Addition(addition) => (addition.entries.len(), 0),
            Self::Removal(removal) => (removal.recipients.len(), removal.named_additions().count()),
        };
        let parts = [counted(recipients, "recipient"), counted(additions, "whole addition")];
        let what = Vec::from_iter(parts.into_iter().flatten()).join(" and ");
        let what = if what.is_empty() { "nothing" } else { &what };

        let list = &self.header().list;
        match self {
            Self::Addition(_) => format!("add {what} to address list {list}"),
            Self::Removal(_) => format!("remove {what} from address list {list}"),
        }
    }
}

/// Returns the list that the header names in a policy.
pub(in crate::governance::records) fn named_list<'d>(
    header: &Header,
    document: &'d Document,
) -> Result<&'d AddressList, AddressBookError> {
    check_chain(document, &header.cluster_id, &header.policy_id).map_err(RecordError::from)?;
    let list = document.address_lists().get(&header.list);
    list.ok_or_else(|| AddressBookError::UnknownList(header.list.clone()))
}

/// Checks that the list admits every entry of an addition.
pub(in crate::governance::records) fn check_entries(
    addition: &Addition,
    list: &AddressList,
) -> Result<(), AddressBookError> {
    (1..).zip(&addition.entries).try_for_each(|(number, entry)| {
        entry.check_list(list).map_err(|error| AddressBookError::Entry { number, error })
    })
}

/// Checks that an addition was drafted under the policy in force.
pub(in crate::governance::records) fn check_policy(
    addition: &Addition,
    active: &PolicyHash,
) -> Result<(), AddressBookError> {
    if addition.policy == *active {
        return Ok(());
    }
    Err(AddressBookError::StalePolicy { named: addition.policy, active: *active })
}
