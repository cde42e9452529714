//! The parties that a transfer reaches. Deny rules, restrictions and block lists all use this one
//! definition.
//!
//! Here a *transfer* is one decoded effect of a transaction: a movement of an asset, or a call. On
//! Solana, tokens are paid to a *token account*, which is derived from its owner and the token's
//! *mint* address but does not reveal the owner.

use std::collections::{BTreeMap, BTreeSet};

use super::request::Request;
use crate::chains::calls::Decoding;
use crate::chains::message::Field;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, SpellingError};
use crate::chains::{family_of_address, token_address};
use crate::rules::reach::Recipient;

/// Every party that a transfer reaches, besides the [`field_addresses`] of its request. The sender
/// and the token are not among them.
pub(super) fn recipients(request: &Request<'_>, transfer: &Transfer) -> Vec<Recipient> {
    let mut all = vec![Recipient::Destination(transfer.to)];

    let family = family_of_address(&transfer.to);
    if let Some(token_accounts) = family.token_accounts()
        && token_accounts.may_be_derived(&transfer.to)
    {
        let owner = |mint| Recipient::Owner { mint };
        match token_address(transfer.asset) {
            Some(mint) => all.push(owner(mint)),
            // SOL sent to a wrapped SOL token account belongs to that account's owner.
            None => all.extend(token_accounts.native_mints().iter().copied().map(owner)),
        }
    }

    let same_key = family.same_key_address(&transfer.to, request.wallet.chain);
    all.extend(same_key.map(Recipient::SameKey));
    all
}

/// Returns the addresses in the fields of typed data and in the arguments of defined functions, each
/// with its first path. The contract may pay any of them.
pub(in crate::rules::evaluate) fn field_addresses<'r>(
    request: &'r Request<'_>,
) -> BTreeMap<Address, &'r str> {
    let transfers = &request.transaction.transfers;
    let sources =
        transfers.iter().flat_map(|transfer| [Some(transfer.from), token_address(transfer.asset)]);
    let sources: BTreeSet<Address> = sources.flatten().collect();
    let destinations: BTreeSet<Address> = transfers.iter().map(|transfer| transfer.to).collect();

    // A contract may also interpret a 20-byte `bytes` value as an address.
    let address_in = |field: &'r Field| match Address::read(&field.text) {
        Ok(address) | Err(SpellingError::Case(address)) => Some((address, field.path.as_str())),
        Err(_) => None,
    };
    let fields = request.remarks.typed.iter().flat_map(|typed| &typed.fields);
    let fields = fields.filter(|field| field.is_bytes).filter_map(address_in);

    let arguments = request.remarks.calls.frames().iter().flat_map(|frame| match &frame.decoding {
        Decoding::Defined(arguments) => arguments.as_slice(),
        _ => &[],
    });
    // Recipients are matched with their own transfers, whose asset is known.
    let arguments = arguments.filter(|field| field.amount.is_none()).filter_map(address_in);
    let arguments = arguments.filter(|(address, _)| !destinations.contains(address));

    let mut found = BTreeMap::new();
    for (address, path) in fields.chain(arguments).filter(|(address, _)| !sources.contains(address))
    {
        found.entry(address).or_insert(path);
    }
    found
}
