//! Blocks as the watcher sees them: the deposits to and the outflows from watched addresses.

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{
    changes::{BalanceChange, InnerTransfer, Mention},
    driver::Digest,
    unreadable::UnreadableTransaction,
};

/// The newest block of an endpoint.
#[derive(Clone, Debug)]
pub struct Head {
    /// Its height.
    pub height: u64,
    /// `None` on a chain where it takes a download of the block.
    pub hash: Option<String>,
    /// The height of the last final block; zero if the endpoint does not tell.
    pub final_height: u64,
    /// The evidence for `final_height`.
    pub finality: FinalityBasis,
}

/// The evidence that a final height applies to the branch that was read. A load balancer can answer
/// each call from another branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FinalityBasis {
    /// The branch must contain the final block, which has this hash.
    Hash(String),
    /// The branch must have as many blocks after a final one as the head has.
    Depth,
    /// The height suffices, because only blocks with the votes of a supermajority are read.
    Height,
}

impl Head {
    /// Keeps an earlier head's final block until it is read; `next` is the lowest unread height. A
    /// reader that stays behind the newest final block would otherwise never verify one.
    pub fn keep_unread_final_block(&mut self, earlier: Self, next: u64) {
        if matches!(earlier.finality, FinalityBasis::Hash(_))
            && (next..self.final_height).contains(&earlier.final_height)
        {
            self.final_height = earlier.final_height;
            self.finality = earlier.finality;
        }
    }
}

/// A block with the movements that concern watched addresses.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// Its height, or on Solana its slot.
    pub height: u64,
    /// Its hash in the chain's notation.
    pub hash: String,
    /// The hash of the previous block.
    pub parent: String,
    /// The height of that block. Solana skips slots.
    pub parent_height: u64,
    /// The time that the block states.
    pub time_ms: u64,
    /// Its deposits and outflows.
    pub movements: Vec<Movement>,
    /// Its changes of watched balances.
    pub changes: Vec<BalanceChange>,
    /// Sorted, without repeats.
    pub mentions: Vec<Mention>,
    /// The withdrawals of validators to watched addresses. They are no changes, because some chains
    /// pay them in a token.
    pub payouts: Vec<InnerTransfer>,
    /// The transactions that could not be read.
    pub unreadable: Vec<UnreadableTransaction>,
}

/// The way in which an address gained or lost funds, or its control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MovementKind {
    /// The address received funds.
    Deposit,
    /// The address's key signed a transaction.
    Transaction,
    /// Another account's transaction took tokens.
    Allowance,
    /// The address's key signed an EIP-7702 authorisation.
    Delegation,
    /// A transaction from the address has no signature that can be compared with a request.
    Opaque,
    /// A trace shows that code at the address sent its coins. No block lists such a movement.
    Traced,
}

/// A deposit or an outflow. It names no block, so that it stays the same in a reorg.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Movement {
    /// The way in which the funds moved.
    pub kind: MovementKind,
    /// The watched address.
    pub address: String,
    /// The transaction's hash or signature.
    pub transaction: String,
    /// Distinguishes equal movements of one transaction.
    pub position: usize,
    /// The coin or token.
    pub asset: String,
    /// In base units.
    pub amount: String,
    /// The known senders of a deposit, or the recipients of an outflow.
    pub counterparties: Vec<String>,
    /// The signers of the transaction, for an allowance.
    pub callers: Vec<String>,
    /// The fingerprint of a request for exactly this transaction.
    pub exact: Option<Digest>,
    /// The fingerprint of a request that leaves a part of it open. Such a request explains one
    /// movement only.
    pub partial: Option<Digest>,
}

impl Movement {
    /// Creates a movement without callers or fingerprints.
    pub fn new(
        kind: MovementKind,
        address: Address,
        transaction: &str,
        (asset, amount): (Asset, Amount),
        counterparties: impl IntoIterator<Item = Address>,
    ) -> Self {
        Self {
            kind,
            address: address.to_string(),
            transaction: transaction.to_owned(),
            position: 0,
            asset: asset.to_string(),
            amount: amount.to_string(),
            counterparties: counterparties.into_iter().map(|party| party.to_string()).collect(),
            callers: Vec::new(),
            exact: None,
            partial: None,
        }
    }

    /// Describes a transaction of a watched address whose amount and recipients are unknown. With
    /// `exact`, it can still be compared with the requests.
    pub fn unreadable(address: Address, transaction: &str, exact: Option<Digest>) -> Self {
        let kind = if exact.is_some() { MovementKind::Transaction } else { MovementKind::Opaque };
        Self { exact, ..Self::new(kind, address, transaction, (Asset::Native, Amount::ZERO), []) }
    }

    /// Returns its id. Endpoints that differ in any detail report different movements.
    pub fn id(&self, chain: Chain) -> Digest {
        fingerprint(chain, &serde_json::to_vec(self).unwrap_or_default())
    }
}

/// Numbers the movements that are otherwise equal.
pub fn number_repeats(chain: Chain, movements: &mut [Movement]) {
    let mut counts = std::collections::HashMap::<Digest, usize>::new();
    for movement in movements {
        let count = counts.entry(movement.id(chain)).or_default();
        movement.position = *count;
        *count = count.saturating_add(1);
    }
}

/// Returns the value by which a transaction on the chain and its request find each other.
pub fn fingerprint(chain: Chain, content: &[u8]) -> Digest {
    Sha256::new_with_prefix(format!("{chain}\n")).chain_update(content).finalize().into()
}

/// Returns the fingerprint of a token transfer that a signed message authorises (ERC-3009).
pub fn transfer_fingerprint(
    chain: Chain,
    (asset, amount): (Asset, Amount),
    (from, to): (Address, Address),
) -> Digest {
    fingerprint(chain, format!("transfer {amount} {asset} {from} {to}").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Backends credit once per id, so another id would credit a deposit twice. The expected values
    /// are from Python's `json` and `hashlib`.
    #[test]
    fn ids_never_change() {
        use MovementKind::{Allowance, Delegation, Deposit, Opaque, Transaction};
        let [own, other, caller] = [1, 2, 3].map(|byte| Address::Ethereum([byte; 20]));
        for (kind, id) in [
            (Deposit, "5e0ffd4969057eeb5972724701e53f3678fabd152fe2abf9b5d66649dcf67d55"),
            (Transaction, "a3b2105e34de488c0adeba14f6c9a07cdc615e771ea7b112f2f328088b962b66"),
            (Allowance, "d34dd343ec331419c2808f91ddd4b55cb7ee68a1bdf40d0307b2bdfe7afd1987"),
            (Delegation, "6a926a0008676c9871bf1f0ddb10af32e0e91f6c6f9387d6a1eeb9a88fb370c4"),
            (Opaque, "b4dd2c24a90655b5f3a50346caa57c326c68037c666b6e7feda18b21328d5dca"),
        ] {
            let movement = Movement {
                position: 1,
                callers: vec![caller.to_string()],
                exact: Some([4; 32]),
                partial: Some([5; 32]),
                ..Movement::new(kind, own, "0xab", (Asset::Native, 5.into()), [other])
            };
            assert_eq!(hex::encode(movement.id(Chain::Ethereum(1))), id);
        }
    }
}
