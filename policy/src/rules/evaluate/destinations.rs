//! Lists the lookups in address lists that evaluating a request makes.
//!
//! An address list is a named part of the address book. Its entries are not in the policy document,
//! so the result tells a caller which entries a decision depends on. An *attempt* is a relayer's
//! request to sign one transaction, with a *claim* for each transfer that the transaction pays.

use std::collections::BTreeSet;

use super::request::Request;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::SignedIntent;
use crate::chains::payload::Attempt;
use crate::chains::transaction::WalletKeys;
use crate::chains::types::{Address, Asset, Chain};
use crate::chains::{token_accounts, token_address};
use crate::rules::decode::counting::Counting;
use crate::rules::document::address_book::entry::AddressListEntry;
use crate::rules::document::address_list::ListId;
use crate::rules::document::{Document, Rule};

/// Returns the destinations that the rules for which `applies` holds look up in their address
/// lists: the recipients of the request, and the contracts that it calls and such a rule names.
/// Returns none for an invalid request.
#[must_use]
pub fn list_destinations(
    document: &Document,
    keys: &dyn WalletKeys,
    (signed, version): (&SignedIntent, SummaryVersion),
    applies: impl Fn(&Rule) -> bool,
) -> BTreeSet<ListDestination> {
    let decode =
        |signed| Request::check(document, keys, signed, u64::MAX, version, Counting::Current).ok();
    let attempt = Attempt::decode(&signed.intent().raw_tx).ok();
    let Some(request) = decode(signed) else {
        return BTreeSet::new();
    };

    let mut paid = Vec::new();
    for (index, transfer) in request.transaction.transfers.iter().enumerate() {
        // Each payment of an attempt is evaluated with the memo of its transfer.
        let claim = attempt.as_ref().and_then(|attempt| attempt.claims.get(index));
        let own = claim.and_then(|claim| decode(&claim.transfer));
        let memo = own.as_ref().unwrap_or(&request).transaction.caveats.memo.clone();
        if !request.stays_in_wallet(transfer) && !request.remarks.calls.is_exempt(index) {
            paid.push((transfer.to, transfer.asset, memo));
        }
    }

    let chain = request.wallet.chain;
    let mut destinations = BTreeSet::new();
    for rule in document.rules() {
        if !applies(rule) {
            continue;
        }
        let Some(list) = document.list_of(rule) else {
            continue;
        };

        let called = request.remarks.calls.frames().iter().map(|frame| frame.contract);
        let called = called.filter(|contract| rule.matches.contracts.names(contract));
        let lookups = paid.iter().cloned().chain(called.map(|to| (to, Asset::Native, None)));
        let lookups = lookups.filter(|(_, asset, _)| list.covers(chain, *asset));
        destinations.extend(lookups.map(|(to, asset, memo)| ListDestination {
            to,
            chain,
            asset,
            memo,
            list: list.id.clone(),
        }));
    }
    destinations
}

/// A destination of a payment, and an address list in which a rule looks it up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListDestination {
    /// The address or token account.
    pub to: Address,
    /// The chain.
    pub chain: Chain,
    /// The asset.
    pub asset: Asset,
    /// The transaction's memo.
    pub memo: Option<String>,
    /// The list.
    pub list: ListId,
}

impl ListDestination {
    /// Returns whether an entry of `list` covers this destination.
    #[must_use]
    pub fn is_covered_by(&self, list: &ListId, entry: &AddressListEntry) -> bool {
        let AddressListEntry { recipient, assets, .. } = entry;
        let owns = |mint| token_accounts(recipient.address, mint).any(|account| account == self.to);
        (list, recipient.chain, &recipient.tag) == (&self.list, self.chain, &self.memo)
            && assets.contains(&self.asset)
            && (recipient.address == self.to || token_address(self.asset).is_some_and(owns))
    }
}
