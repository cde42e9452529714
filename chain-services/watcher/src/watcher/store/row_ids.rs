//! The ids of the rows of the books. A deposit in a transaction has the id of its webhooks; all
//! other rows get theirs here. A *holding* is one asset at one address.
//!
//! A backend credits each id once, so the texts that are hashed here must never change.

use std::collections::HashMap;

use quorate_chain_access::{changes::BalanceChange, driver::Digest, movement::fingerprint};
use quorate_chain_common::database::storage;
use quorate_policy::chain::{Address, Chain};
use quorate_proto::books::RowKind;
use sha2::{Digest as _, Sha256};

use super::{Stored, holdings::Holding};

fn of_text(chain: Chain, text: &str) -> String {
    hex::encode(fingerprint(chain, text.as_bytes()))
}

/// Returns the id of all coins that contracts sent to an address in a block.
pub(crate) fn contract_deposit(chain: Chain, address: Address, height: u64) -> String {
    of_text(chain, &format!("contract deposit {address} {height}"))
}

/// Returns the id of a transfer that only a trace shows, by its position among those of the address
/// in its block.
pub(crate) fn inner_transfer(chain: Chain, address: Address, height: u64, index: usize) -> String {
    of_text(chain, &format!("inner transfer {address} {height} {index}"))
}

/// Returns the id of a change of coins that the address's own transactions in a block caused.
pub(crate) fn own_change(chain: Chain, address: Address, height: u64) -> String {
    of_text(chain, &format!("own change {address} {height}"))
}

/// Returns the id of the balance that a holding had before it came into the books.
pub(crate) fn opening(chain: Chain, holding: Holding) -> String {
    of_text(chain, &format!("opening {} {}", holding.address, holding.asset))
}

/// Returns the id of a row for a difference from the chain's balance, which was read at the block
/// `anchor`.
///
/// A new search can replace such a row with another at the same block. `last_number`, the number of
/// the newest row, gives the two different ids.
pub(crate) fn difference(
    chain: Chain,
    kind: RowKind,
    holding: Holding,
    anchor: u64,
    last_number: i64,
) -> String {
    let Holding { address, asset } = holding;
    of_text(chain, &format!("{kind} {address} {asset} {anchor} {last_number}"))
}

/// Returns the id of the row that cancels the one with this id.
pub(super) fn reversal(id: &str) -> String {
    hex::encode(Sha256::digest(format!("reverse {id}")))
}

/// Converts a deposit's id into that of its *held* row, which books funds that cannot be spent yet,
/// and back.
///
/// The conversion is its own inverse. So a watcher that has recovered only the held row can still
/// book the deposit, once it is spendable, under the id of its webhooks.
pub(super) fn toggle_held(mut id: Digest) -> Digest {
    let mask = Digest::from(Sha256::digest("held"));
    for (byte, mask_byte) in id.iter_mut().zip(mask) {
        *byte ^= mask_byte;
    }
    id
}

/// Returns the bytes of an id, as the journal stores them.
pub(super) fn to_digest(id: &str) -> Stored<Digest> {
    let mut digest = Digest::default();
    hex::decode_to_slice(id, &mut digest).map_err(storage)?;
    Ok(digest)
}

/// The ids of one block's balance changes that are no deposits. Equal changes are numbered from 1.
#[derive(Default)]
pub(super) struct ChangeIds {
    repeats: HashMap<String, usize>,
}

impl ChangeIds {
    /// Returns the id of the next change. `counterparty` is empty if it has none.
    pub(super) fn assign(
        &mut self,
        chain: Chain,
        change: &BalanceChange,
        counterparty: &str,
    ) -> String {
        let BalanceChange { transaction, address, asset, amount, .. } = change;
        let text = format!("change {transaction} {address} {asset} {amount} {counterparty}");

        let count = self.repeats.entry(text.clone()).or_default();
        *count = count.saturating_add(1);
        of_text(chain, &format!("{text} {count}"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain_access::changes::Cause;
    use quorate_policy::chain::Asset;
    use quorate_proto::books::SignedAmount;

    use super::*;

    /// The expected values are from Python's `hashlib`.
    #[test]
    fn ids_never_change() {
        let chain = Chain::Ethereum(1);
        let address = Address::Ethereum([0x11; 20]);
        let recipient = Address::Ethereum([0x22; 20]);
        let holding = Holding { address, asset: Asset::Native };
        let payment = BalanceChange {
            address,
            asset: Asset::Native,
            amount: SignedAmount::parse("-5").unwrap(),
            cause: Cause::Transfer,
            transaction: "0xab".to_owned(),
            counterparty: Some(recipient),
            deposit: None,
        };
        let mut change_ids = ChangeIds::default();

        let ids = [
            contract_deposit(chain, address, 7),
            inner_transfer(chain, address, 7, 2),
            own_change(chain, address, 7),
            opening(chain, holding),
            difference(chain, RowKind::Unexplained, holding, 7, 3),
            change_ids.assign(chain, &payment, &recipient.to_string()),
            change_ids.assign(chain, &payment, &recipient.to_string()),
            reversal("00"),
            hex::encode(toggle_held([1; 32])),
        ];
        let expected = [
            "2930a4020f6526666714b4d2d3220b87f0df50cc1f6fb271a5551b7546501bf9",
            "352056e15b1510351d38253e3d4241906f89957129acf4090d1d79837d0f02af",
            "14ef5a56a10c84d006ac0d25425c876d8caed246b8ff8304636fd6274b5de795",
            "5cc0f8f7892e38b5bdfdd239062c2239a7e584b69910bdc77116564af168e5a6",
            "b75f224ac391c90ebdeb1db7eb1840d3fb2cb2c6c544f2f937900b4f4f874a06",
            "72b784380bb7d4a3defcbe830c283e73c9de93bca05a96b0a5f69a3dd3c88bcf",
            "2b02ec578f12798dcbe4673b4a22975e771629c989b1b26ec6f326a21e7bfd32",
            "81e8c9a85baa6e268b467ac0f1da44bc8f9cf4081bf16ab234be14de9f47e240",
            "c30ceb4c866a5a8eb1a0804a42007131cfa7d5ad31b3d8af70b505d3fbbb48b4",
        ];
        assert_eq!(ids, expected);
    }
}
