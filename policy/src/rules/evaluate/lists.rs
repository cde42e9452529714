//! Matches transfers against address lists.
//!
//! An address list is a named part of the address book. Its entries are governance records, and
//! each becomes usable after a wait. On Solana, tokens are paid to a *token account*, which is
//! derived from its owner and the token's *mint* address but does not reveal the owner.

use super::request::Request;
use super::rules::Fit;
use crate::base::moment::Moment;
use crate::chains::transaction::Transfer;
use crate::rules::document::Document;
use crate::rules::document::address_list::AddressList;
use crate::rules::reach::Recipient;

/// Decides whether a list allows a transfer's destination.
pub(super) fn fit(
    document: &Document,
    list: &AddressList,
    request: &Request<'_>,
    transfer: &Transfer,
    now: &Moment,
) -> Fit {
    let memo = request.transaction.caveats.memo.as_deref();
    let chain = request.wallet.chain;
    let found = document.address_index().find(list, chain, transfer.asset, transfer.to, memo);
    if found.iter().any(|entry| !entry.accepted.is_waiting(now)) {
        return Fit::Yes;
    }

    let effective_ms = found.iter().map(|entry| entry.accepted.effective_ms).min();
    effective_ms.map_or(Fit::OtherDestination, Fit::Cooling)
}

/// Returns whether a transfer reaches an entry that a list ever had. The conditions of the list's
/// rules then apply, or a removal would leave the address to a laxer rule.
pub(super) fn ever_had(
    document: &Document,
    list: &AddressList,
    request: &Request<'_>,
    transfer: &Transfer,
    reached: &[Recipient],
    now: &Moment,
) -> bool {
    let index = document.address_index();
    let chain = request.wallet.chain;
    let owners = reached.iter().flat_map(|recipient| match *recipient {
        Recipient::Owner { mint } => index.owners(transfer.to, mint),
        _ => Vec::new(),
    });

    let mut addresses = [transfer.to].into_iter().chain(owners);
    addresses.any(|address| index.ever_had(&list.id, chain, transfer.asset, address, now))
}
