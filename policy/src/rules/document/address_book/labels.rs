//! Address book labels, which a node signs together with its transaction summary of a request.
//!
//! Nodes learn additions and removals at different times, so labels are not part of the [summary]
//! that approvals cover. Each node lists the entries that it has in force, and a reader shows those
//! that a threshold of nodes list.
//!
//! [summary]: crate::reading::TransactionSummary

#[cfg(not(quorate_node_only))]
mod parse;

use core::fmt;
use std::collections::BTreeSet;

use super::entry::Quoted;
use super::index::FoundEntry;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::chains::transaction::Transaction;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::document::Document;
use crate::rules::document::address_list::ListId;

/// The entry of the address book that covers a transfer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct EntryLabel {
    /// The addition that has the entry.
    pub addition: RecordId,
    /// The list.
    pub list: ListId,
    /// The transfer's destination: the entry's address, or a token account of it.
    pub to: Address,
    /// The entry's address.
    pub address: Address,
    /// The entry's label.
    pub label: String,
}

/// Returns an entry in force that covers a destination: the same one at all parties with the same
/// records.
pub(crate) fn entry_in_force<'d>(
    document: &'d Document,
    chain: Chain,
    asset: Asset,
    to: Address,
    memo: Option<&str>,
    now: &Moment,
) -> Option<FoundEntry<'d>> {
    let lists = document.address_lists().values();
    let found = lists.flat_map(|list| document.address_index().find(list, chain, asset, to, memo));
    found.filter(|entry| !entry.accepted.is_waiting(now)).min_by_key(|entry| entry.accepted.record)
}

impl EntryLabel {
    /// Returns the labels of a transaction's destinations.
    pub(crate) fn of(
        document: &Document,
        chain: Chain,
        transaction: &Transaction,
        now: &Moment,
    ) -> BTreeSet<Self> {
        let memo = transaction.caveats.memo.as_deref();
        let labels = transaction.transfers.iter().filter_map(|transfer| {
            let found = entry_in_force(document, chain, transfer.asset, transfer.to, memo, now)?;
            Some(Self {
                addition: found.accepted.record,
                list: found.accepted.addition.header.list.clone(),
                to: transfer.to,
                address: found.entry.recipient.address,
                label: found.entry.label.clone(),
            })
        });
        labels.collect()
    }

    /// Renders the value of an `entry` line. Summaries are ASCII, so the label's UTF-8 is in
    /// hexadecimal.
    pub(crate) fn render(&self) -> String {
        let Self { addition, list, to, address, label } = self;
        format!("{addition} {list} {to} {address} {}", hex::encode(label))
    }
}

impl fmt::Display for EntryLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { list, to, address, label, .. } = self;
        if to != address {
            write!(f, "token account {to} of ")?;
        }
        write!(f, "{address} is in address list {list} as {}", Quoted(label))
    }
}
