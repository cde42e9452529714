//! Conflict keys: the nonces and outputs that a transaction consumes. Of two transactions with a
//! common key, at most one can be confirmed.
//!
//! Requests that share a key are *versions* of one transaction: a payment, its fee bump, its
//! cancellation. The chain confirms only one, so all may be signed, and they count once against
//! windowed limits.
//!
//! A group of versions is identified by the first key of its first request, which all others must
//! also consume. Pairwise overlap is not enough: if A overlaps B and B overlaps C, both A and C can
//! be confirmed. A request that shares only other keys is refused for as long as the earlier one
//! may still be signed.

use core::fmt;

use super::types::{Address, Chain};
use crate::base::digest::{Hasher, Tag};

/// The time after its expiry for which a request still holds its keys, in milliseconds, to allow
/// for clock skew.
pub const MARGIN_MS: u64 = 60_000;

/// The start of the `txid` of a synthetic key. No real transaction id starts this way.
const SYNTHETIC: &str = "transfer:";

/// An on-chain resource that can be consumed once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConflictKey {
    /// The current value of a Solana nonce account.
    DurableNonce {
        /// The chain.
        chain: Chain,
        /// The nonce account.
        account: Address,
        /// The value.
        value: [u8; 32],
    },
    /// The sequence number of an account's transaction.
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
        /// The id of the transaction that created it, as explorers write it.
        txid: String,
        /// Its index in that transaction.
        vout: u32,
    },
}

impl ConflictKey {
    /// Returns a *synthetic* key: an id in the form of a coin that exists on no chain. Only ledgers
    /// know it, and only a relayer's attempt that pays transfers has any.
    #[must_use]
    pub fn synthetic(chain: Chain, id: &[u8; 32]) -> Self {
        Self::Outpoint { chain, txid: format!("{SYNTHETIC}{}", hex::encode(id)), vout: 0 }
    }

    pub(crate) fn is_synthetic(&self) -> bool {
        matches!(self, Self::Outpoint { txid, .. } if txid.starts_with(SYNTHETIC))
    }

    /// Returns the digest that identifies the key in a ledger.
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

/// Returns the identifier of the group of versions that a request belongs to, or `None` if it has
/// no exclusive key. `held` maps a key's digest to the group of another request that uses the key
/// and may still be signed.
///
/// Solana's durable nonces form no groups. A message holds the nonce value in its blockhash field,
/// and Solana tries that field as a recent blockhash first. If it is one, every such message is
/// confirmed, however many name the same nonce account. The two cases cannot be distinguished
/// offline, so each request counts separately.
#[must_use]
pub fn version(
    uses: &[ConflictKey],
    held: impl Fn(&[u8; 32]) -> Option<[u8; 32]>,
) -> Option<[u8; 32]> {
    let digests = exclusive_keys(uses);
    // Join an existing group only if this request consumes the key that identifies the group.
    let others = digests.iter().filter_map(held);
    let joined = others.into_iter().find(|version| digests.contains(version));
    joined.or_else(|| digests.first().copied())
}

/// Returns the group of the attempts that a relayer's attempt with these keys cancels, if it pays
/// nobody and there are any. `held` maps a key's digest to its last group, even an expired one.
///
/// Attempts hold the synthetic form of the one key that all of their group consume. Another of
/// their coins would not do, because each could be spent by a cancellation of its own.
#[must_use]
pub fn cancelled_version(
    uses: &[ConflictKey],
    held: impl Fn(&[u8; 32]) -> Option<[u8; 32]>,
) -> Option<[u8; 32]> {
    if uses.iter().any(ConflictKey::is_synthetic) {
        return None;
    }
    uses.iter().find_map(|key| match key {
        ConflictKey::Nonce { chain, .. } | ConflictKey::Outpoint { chain, .. } => {
            held(&ConflictKey::synthetic(*chain, &key.digest()).digest())
        }
        ConflictKey::DurableNonce { .. } => None,
    })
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

/// Returns whether at most one of two transactions can be confirmed. Durable nonces do not count;
/// see [`version`].
#[must_use]
pub fn exclude(one: &[ConflictKey], other: &[ConflictKey]) -> bool {
    let mut exclusive = one.iter().filter(|key| !matches!(key, ConflictKey::DurableNonce { .. }));
    exclusive.any(|key| other.contains(key))
}

/// Returns whether a request that expires at `expires_ms` still holds its keys.
#[must_use]
pub const fn is_held(expires_ms: u64, now_ms: u64) -> bool {
    now_ms < expires_ms.saturating_add(MARGIN_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_covers_every_field() {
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
        let digests: std::collections::BTreeSet<_> = keys.iter().map(ConflictKey::digest).collect();
        assert_eq!(digests.len(), keys.len());
        assert_eq!(
            outpoint("bitcoin:mainnet", "aa", 1).to_string(),
            "output 1 of aa on bitcoin:mainnet"
        );
    }

    #[test]
    fn a_request_joins_a_group_only_if_it_uses_the_groups_key() {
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
    fn keys_are_held_for_a_margin_after_expiry() {
        assert!(is_held(1_000, 999) && is_held(1_000, 1_000 + MARGIN_MS - 1));
        assert!(!is_held(1_000, 1_000 + MARGIN_MS));
        assert!(is_held(u64::MAX, u64::MAX - 1));
    }
}
