//! What a transaction uses up on its chain, so that of two that use the same at most one can ever be confirmed.
//!
//! Requests that all use the same thing are *versions* of one transaction: a payment, the same with a higher fee, its cancellation. The
//! chain takes one of them and never two, so they may be signed side by side, and count once against limits over a window.
//!
//! A version is named after the first thing that the first of them uses, and all others must use that too. Sharing something is not
//! enough: of three transactions of which each shares an output with the next one, the first and the last can both be confirmed. Whoever
//! shares something else is refused for as long as the other may still be signed.

use core::fmt;

use crate::chain::{Address, Chain};
use crate::digest::{Hasher, Tag};

/// How long after its end a request still keeps others from what it uses, in milliseconds: clocks differ.
pub const MARGIN_MS: u64 = 60_000;

/// Something on a chain that can be used once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConflictKey {
    /// The present value of a Solana nonce account.
    DurableNonce {
        /// The chain.
        chain: Chain,
        /// The nonce account.
        account: Address,
        /// The value.
        value: [u8; 32],
    },
    /// The next transaction of an account.
    Nonce {
        /// The chain.
        chain: Chain,
        /// The account that sends.
        account: Address,
        /// The number of the transaction.
        nonce: u64,
    },
    /// An output that is spent.
    Outpoint {
        /// The chain.
        chain: Chain,
        /// The transaction that made it, as explorers write it.
        txid: String,
        /// Its number there.
        vout: u32,
    },
}

impl ConflictKey {
    /// Its name in a ledger, 32 bytes.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let hasher = Hasher::new(Tag::CONFLICT_KEY);
        match self {
            Self::DurableNonce { chain, account, value } => hasher
                .field(b"durable nonce")
                .field(chain.to_string().as_bytes())
                .field(account.to_string().as_bytes())
                .field(value),
            Self::Nonce { chain, account, nonce } => hasher
                .field(b"nonce")
                .field(chain.to_string().as_bytes())
                .field(account.to_string().as_bytes())
                .field(&nonce.to_be_bytes()),
            Self::Outpoint { chain, txid, vout } => hasher
                .field(b"outpoint")
                .field(chain.to_string().as_bytes())
                .field(txid.as_bytes())
                .field(&vout.to_be_bytes()),
        }
        .finish()
    }
}

impl fmt::Display for ConflictKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DurableNonce { chain, account, value } => {
                write!(f, "durable nonce {} of {account} on {chain}", Address::from_bytes(*value))
            }
            Self::Nonce { chain, account, nonce } => {
                write!(f, "nonce {nonce} of {account} on {chain}")
            }
            Self::Outpoint { chain, txid, vout } => {
                write!(f, "output {vout} of {txid} on {chain}")
            }
        }
    }
}

/// The name that a request shares with all others of which the chain takes at most one. `held` says of something that is used, by its
/// name, to which version another request belongs that uses it and may still be signed. `None` for a request that uses up nothing.
///
/// A durable nonce of Solana makes no versions. A message holds its value where others hold a recent blockhash, and Solana looks for a
/// blockhash first: with one in that place every such message is confirmed, however many name the same nonce account. Nobody can tell the
/// two apart without the chain, so each request counts for itself.
#[must_use]
pub fn version(
    uses: &[ConflictKey],
    held: impl Fn(&[u8; 32]) -> Option<[u8; 32]>,
) -> Option<[u8; 32]> {
    let names = exclusive_keys(uses);
    let others = names.iter().filter_map(held);
    let joined = others.into_iter().find(|version| names.contains(version));
    joined.or_else(|| names.first().copied())
}

/// Returns the digests of the keys that make two transactions mutually exclusive: all except
/// Solana's durable nonces, see [`version`].
#[must_use]
pub fn exclusive_keys(uses: &[ConflictKey]) -> Vec<[u8; 32]> {
    uses.iter()
        .filter(|key| !matches!(key, ConflictKey::DurableNonce { .. }))
        .map(ConflictKey::digest)
        .collect()
}

/// Returns the digest of the account nonce that a transaction uses, if any.
///
/// An unsigned Ethereum transaction does not contain its sender. This digest covers the sender's
/// address, so it distinguishes equal bytes from different accounts.
#[must_use]
pub fn account_nonce(uses: &[ConflictKey]) -> Option<[u8; 32]> {
    uses.iter().find(|key| matches!(key, ConflictKey::Nonce { .. })).map(ConflictKey::digest)
}

/// Whether the chain confirms at most one of two transactions that use these things. Not by a durable nonce of Solana, see [`version`].
#[must_use]
pub fn exclude(one: &[ConflictKey], other: &[ConflictKey]) -> bool {
    let mut sure = one.iter().filter(|key| !matches!(key, ConflictKey::DurableNonce { .. }));
    sure.any(|key| other.contains(key))
}

/// Whether a request that could be signed until `expires_ms` still keeps what it uses.
#[must_use]
pub const fn is_held(expires_ms: u64, now_ms: u64) -> bool {
    now_ms < expires_ms.saturating_add(MARGIN_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_key_reaches_its_name() {
        let nonce = |chain: u64, account: u8, nonce: u64| ConflictKey::Nonce {
            chain: Chain::Ethereum(chain),
            account: Address::Ethereum([account; 20]),
            nonce,
        };
        let outpoint = |chain: &str, txid: &str, vout: u32| ConflictKey::Outpoint {
            chain: Chain::parse(chain).unwrap(),
            txid: txid.to_owned(),
            vout,
        };
        let durable = |chain: &str, account: u8, value: u8| ConflictKey::DurableNonce {
            chain: Chain::parse(chain).unwrap(),
            account: Address::from_bytes([account; 32]),
            value: [value; 32],
        };
        let keys = [
            nonce(1, 2, 3),
            nonce(2, 2, 3),
            nonce(1, 3, 3),
            nonce(1, 2, 4),
            outpoint("bitcoin:mainnet", "aa", 0),
            outpoint("bitcoin:testnet", "aa", 0),
            outpoint("bitcoin:mainnet", "ab", 0),
            outpoint("bitcoin:mainnet", "aa", 1),
            durable("solana:mainnet", 1, 2),
            durable("solana:devnet", 1, 2),
            durable("solana:mainnet", 2, 2),
            durable("solana:mainnet", 1, 3),
        ];
        let names: std::collections::BTreeSet<_> = keys.iter().map(ConflictKey::digest).collect();
        assert_eq!(names.len(), keys.len());
        assert_eq!(
            outpoint("bitcoin:mainnet", "aa", 1).to_string(),
            "output 1 of aa on bitcoin:mainnet"
        );
    }

    #[test]
    fn a_version_is_joined_only_by_what_uses_its_name_too() {
        let outpoint = |txid: &str| ConflictKey::Outpoint {
            chain: Chain::parse("bitcoin:mainnet").unwrap(),
            txid: txid.to_owned(),
            vout: 0,
        };
        let [one, two, three] = ["aa", "bb", "cc"].map(outpoint);
        let first = [one.clone(), two.clone()];
        let free = |_: &[u8; 32]| None;
        assert_eq!(version(&first, free), Some(one.digest()));
        let held = |name: &[u8; 32]| {
            let used = [one.digest(), two.digest()];
            used.contains(name).then(|| one.digest())
        };
        // A wallet that adds an input may put it first.
        let raised = [three.clone(), one.clone(), two.clone()];
        assert_eq!(version(&raised, held), Some(one.digest()));
        assert_eq!(version(&[two.clone(), three], held), Some(two.digest()));
        assert_eq!(version(&[], held), None);
        // The value may be a recent blockhash, and then the chain confirms both.
        let durable = ConflictKey::DurableNonce {
            chain: Chain::SolanaMainnet,
            account: Address::from_bytes([1; 32]),
            value: [2; 32],
        };
        assert_eq!(version(&[durable], free), None);
    }

    #[test]
    fn what_is_used_is_kept_until_a_little_after_the_end() {
        assert!(is_held(1_000, 999) && is_held(1_000, 1_000 + MARGIN_MS - 1));
        assert!(!is_held(1_000, 1_000 + MARGIN_MS));
        assert!(is_held(u64::MAX, u64::MAX - 1));
    }
}
