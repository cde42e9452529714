//! The parties that a transfer reaches. Deny rules, restrictions and block lists all use this one
//! definition.

use crate::chain::{Address, Misspelt};
use crate::chains::{family_of_address, token_address};
use crate::evaluate::request::Request;
use crate::transaction::Transfer;

/// One way in which a transfer reaches a party.
#[derive(Clone, Copy, Debug)]
pub(in crate::evaluate) enum Recipient<'r> {
    /// The destination itself.
    Destination(Address),
    /// An address field of an EIP-712 message; the verifying contract may pay it.
    Field { path: &'r str, address: Address },
    /// The owner of the destination, if that is an associated token account of this mint. The owner
    /// cannot be computed from the account: the accounts of the candidates are derived instead.
    Owner { mint: Address },
    /// Another Bitcoin address of the key that the destination pays.
    SameKey(Address),
}

/// Every party that a transfer of a request reaches. The sender and the token are not among them.
pub(in crate::evaluate) fn recipients<'r>(
    request: &'r Request<'_>,
    transfer: &Transfer,
) -> Vec<Recipient<'r>> {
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
    all.extend(fields(request));
    all
}

fn fields<'r>(request: &'r Request<'_>) -> impl Iterator<Item = Recipient<'r>> {
    let typed = request.remarks.typed.iter();
    let fields = typed.flat_map(|typed| &typed.fields);
    fields.filter(|field| field.is_bytes).filter_map(|field| {
        // A contract may also interpret a 20-byte `bytes` value as an address.
        let (Ok(address) | Err(Misspelt::Case(address))) = Address::read(&field.text) else {
            return None;
        };
        let mut transfers = request.transaction.transfers.iter();
        let is_source =
            transfers.any(|it| it.from == address || token_address(it.asset) == Some(address));
        let path = &field.path;
        (!is_source).then_some(Recipient::Field { path, address })
    })
}
