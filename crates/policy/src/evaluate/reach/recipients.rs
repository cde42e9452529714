//! The parties that a transfer reaches. Deny rules, restrictions and block lists all use this one definition.

use crate::chain::{Address, Asset, BitcoinAddress, BitcoinScript, Chain, Misspelt};
use crate::evaluate::request::Request;
use crate::solana::{NATIVE_MINTS, is_possible_key};
use crate::transaction::Transfer;

/// One way in which a transfer reaches a party.
#[derive(Clone, Copy, Debug)]
pub(in crate::evaluate) enum Recipient<'r> {
    /// The destination itself.
    Destination(Address),
    /// An address in the message of typed data, which its contract may pay.
    Field { path: &'r str, address: Address },
    /// The owner of the destination, if that is an associated token account of this mint. The owner cannot be computed from the
    /// account: the accounts of the candidates are derived instead.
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
    let owner = |mint| Recipient::Owner { mint };
    match (transfer.to, transfer.asset) {
        // Associated token accounts have no key.
        (Address::Solana(_), _) if is_possible_key(&transfer.to) => {}
        (Address::Solana(_), Asset::SplMint(mint)) => all.push(owner(Address::from_bytes(mint))),
        // Lamports in an account of wrapped SOL are its owner's.
        (Address::Solana(_), _) => all.extend(NATIVE_MINTS.map(owner)),
        (Address::Bitcoin(to), _) => all.extend(same_key(to, request.wallet.chain)),
        (Address::Ethereum(_), _) => all.extend(fields(request)),
    }
    all
}

/// The contract or mint of a token.
pub(in crate::evaluate) const fn token_address(asset: Asset) -> Option<Address> {
    match asset {
        Asset::Erc20(contract) => Some(Address::Ethereum(contract)),
        Asset::Native => None,
        Asset::SplMint(mint) => Some(Address::from_bytes(mint)),
    }
}

/// P2PKH and P2WPKH outputs hold the same hash of a public key.
fn same_key(to: BitcoinAddress, chain: Chain) -> Option<Recipient<'static>> {
    let Chain::Bitcoin(network) = chain else {
        return None;
    };
    let script = match *to.script() {
        BitcoinScript::P2pkh(hash) => BitcoinScript::P2wpkh(hash),
        BitcoinScript::P2wpkh(hash) => BitcoinScript::P2pkh(hash),
        BitcoinScript::P2sh(_) | BitcoinScript::P2tr(_) | BitcoinScript::P2wsh(_) => return None,
    };
    let address = BitcoinAddress::new(network, script);
    Some(Recipient::SameKey(Address::Bitcoin(address)))
}

fn fields<'r>(request: &'r Request<'_>) -> impl Iterator<Item = Recipient<'r>> {
    let typed = request.remarks.typed.iter();
    let fields = typed.flat_map(|typed| &typed.fields);
    fields.filter(|field| field.is_bytes).filter_map(|field| {
        // Twenty plain bytes may be read as an address too.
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
