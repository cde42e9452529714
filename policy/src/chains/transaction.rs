//! The result of decoding a transaction, in the same form for every chain.
//!
//! A [`Transfer`] is one effect that rules match and limits count, such as a payment or an
//! allowance. A [`Task`] is one message to sign. Both come from the same bytes, so nodes sign
//! exactly what they evaluated.
//!
//! The *summary* is the text that approvers read and sign. A *headline* describes one transfer in a
//! line. A *fee bump* replaces a pending transaction with one that pays a higher fee. *Rent* is the
//! deposit that a Solana account must hold to exist.

pub(crate) mod change;
pub(crate) mod deposit_use;
pub(crate) mod hash;
pub(crate) mod memory;
mod terms;
#[cfg(not(quorate_node_only))]
mod verify;
pub(crate) mod wording;

use std::collections::BTreeSet;

use self::deposit_use::DepositUse;
pub use self::memory::{CachingKeys, Memory};
pub(crate) use self::terms::Terms;
use self::wording::Wording;
use super::conflict::ConflictKey;
use super::message;
use super::types::{Address, Asset, Kind, Selector};
use crate::base::amount::Amount;
use crate::chains::calls::CallTrace;
pub use crate::chains::refusal::DecodeError;

/// A signature scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// BIP 340 signatures on secp256k1.
    Bip340,
    /// ECDSA on secp256k1.
    Ecdsa,
    /// Ed25519.
    Ed25519,
}

/// The hash that turns a task's message into the digest that ECDSA signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Hash {
    /// SHA-256 twice.
    DoubleSha256,
    /// Keccak-256.
    Keccak256,
    /// The scheme takes the message as it is.
    None,
    /// SHA-256, for families that are added through a cargo feature.
    Sha256,
}

/// The tweak that is added to the key before it signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tweak {
    /// No tweak.
    None,
    /// The tweak of BIP 341 for an output without scripts.
    TaprootKeyPath,
}

/// One signature that a transaction needs. Only [`decode`](crate::transaction::decode) constructs
/// one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Task {
    /// The signature scheme.
    pub scheme: Scheme,
    /// The derivation path of the signing key below the stored key.
    pub path: Vec<u32>,
    /// The hash of the message.
    pub hash: Hash,
    /// The preimage for ECDSA, the 32-byte BIP 341 digest for BIP 340, or the message for Ed25519.
    pub message: Vec<u8>,
    /// The tweak of the key.
    pub tweak: Tweak,
}

/// One transfer out of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The kind of transfer.
    pub kind: Kind,
    /// The coin or token.
    pub asset: Asset,
    /// The account that is debited: the wallet, or a token account under the wallet's authority.
    pub from: Address,
    /// The recipient: an address, a token account, the spender of an allowance, or the called
    /// contract.
    pub to: Address,
    /// The amount in base units.
    pub amount: Amount,
    /// The index of the instruction (Solana) or of the output (Bitcoin), from 0. On EVM chains and
    /// Tron it is the index of the transfer itself.
    pub instruction: usize,
    /// The function selector of a [`Kind::ContractCall`]; `None` for other kinds.
    pub selector: Option<Selector>,
}

impl Transfer {
    /// Returns whether nothing but the fee leaves the wallet: a consolidation, a zero payment to
    /// itself, or a text.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.kind, Kind::Message | Kind::Transfer)
            && self.to == self.from
            && self.amount == Amount::ZERO
    }
}

/// Facts that evaluation needs besides the transfers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks {
    /// Whether the transaction writes on-chain data, which could make a recipient forward the value
    /// to a party that no rule has checked.
    pub(crate) has_data: bool,
    /// The indices of transfers that may be Bitcoin change for which the PSBT names no key.
    pub(crate) maybe_change: BTreeSet<usize>,
    /// A hash of its recipients, amounts and other effects, without the fee and its funding, so
    /// that a fee bump has the same hash. `None` if it pays only the wallet.
    pub(crate) purpose: Option<[u8; 32]>,
    /// The other terms that a fee bump must keep.
    pub(crate) terms: Terms,
    /// Whether its recent blockhash is supplied after all other conditions are met.
    pub(crate) is_open: bool,
    /// Whether it is a single coin or token transfer without any other contract call. On chains
    /// with contracts, nothing else can be a sweep.
    pub(crate) is_plain_transfer: bool,
    /// Whether its transfers name the owners of token accounts instead of the accounts.
    pub(crate) names_owners: bool,
    /// Whether the request is a transfer for the relayer, a retry of one, or a relayer's attempt.
    pub(crate) is_relayed: bool,
    /// Whether it uses accounts that are reserved for the attempts of a relayer.
    pub(crate) is_attempt_only: bool,
    /// The account that pays the fee, on a chain where it can differ from the sender.
    pub(crate) fee_payer: Option<Address>,
    /// Transfers, by [`Transfer::instruction`], that pay the rent of a new account of their
    /// recipient. They are never sweeps: a token's issuer can prevent that account from being
    /// closed.
    pub(crate) rent_transfers: BTreeSet<usize>,
    /// Transfers, by [`Transfer::instruction`], that merge one stake account into another.
    pub(crate) stake_merges: BTreeSet<usize>,
    /// The indices of the plain payments to the wallet's vaults, which limits and budgets skip.
    pub(crate) vault_payments: BTreeSet<usize>,
    /// The amounts that limits and thresholds count instead of a transfer's own, by its index.
    pub(crate) counted_amounts: std::collections::BTreeMap<usize, Amount>,
    /// A reason to deny the request whatever the rules say. It is not a [`DecodeError`], so that
    /// payments signed before the check existed still decode.
    pub(crate) violation: Option<Violation>,
    /// A reason to deny the request for a fee that no limit would count, such as the L1 data fee of
    /// an access list. It moves to `violation` when the outflows are counted.
    pub(crate) uncounted_fee: Option<Violation>,
    /// The contents that rules can match, if it is typed data.
    pub(crate) typed: Option<message::Typed>,
    /// The contract calls that lead to each transfer, and the data that was not decoded.
    pub(crate) calls: CallTrace,
}

/// An effect of a transaction that no wallet may have.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) message: String,
    pub(crate) remedy: String,
}

/// Details without which the headline of a transfer would mislead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Caveats {
    /// Token approvals, by [`Transfer::instruction`], that add to an allowance instead of replacing
    /// it.
    pub(crate) raises: BTreeSet<usize>,
    /// Whether its allowances are each valid for one transfer and leave standing allowances
    /// unchanged.
    pub(crate) is_one_time: bool,
    /// The decimals that it states for tokens, which the chain verifies against their mints.
    pub(crate) decimals: BTreeSet<(Asset, u8)>,
    /// The owners of the token accounts that it opens. Its transfers name only the accounts.
    pub(crate) token_owners: BTreeSet<Address>,
    /// Whether it has a memo or a data output, by which a recipient may decide whom to credit.
    pub(crate) has_memo: bool,
    /// The destination tag or memo, on a chain that has them.
    pub(crate) memo: Option<String>,
    /// The headlines that the decoder words itself, by index in [`Transaction::transfers`].
    pub(crate) wordings: std::collections::BTreeMap<usize, Wording>,
    /// The names of contract accounts from which the wallet pays, such as `the Safe`.
    pub(crate) accounts: std::collections::BTreeMap<Address, &'static str>,
    /// Whether it needs version 2 of the summary, because version 1 would hide one of its effects.
    /// Set only for effects that no older build could have signed.
    pub(crate) requires_v2: bool,
    /// The deposit address that sends, and the transfers that stay within the wallet.
    pub(crate) deposit: DepositUse,
}

/// A decoded transaction. Only [`decode`](crate::transaction::decode) constructs one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    /// The transfers in transaction order; at least one. A Bitcoin transaction that pays only the
    /// wallet has one zero transfer to the wallet's own address.
    pub transfers: Vec<Transfer>,
    /// The highest possible fee, in base units of the native coin.
    pub fee_max: Amount,
    /// The most rent that is deposited in new accounts of recipients. It counts as spent but is not
    /// part of the fee.
    pub rent: Amount,
    /// The nonces and outputs that it consumes; see [`crate::conflict`].
    pub conflicts: Vec<ConflictKey>,
    /// The transaction summary, in lines of printable ASCII.
    pub rendering: Vec<String>,
    /// The signatures that it needs, in order; none for a transfer that a relayer pays later.
    pub tasks: Vec<Task>,
    pub(crate) caveats: Caveats,
}

/// The public keys behind a wallet's `key_id`, from the evaluating party's own records.
pub trait WalletKeys {
    /// Returns the key's scheme, or `None` for a key that is not for transactions, which no wallet
    /// may use.
    fn scheme(&self) -> Option<Scheme>;

    /// Returns the public key at a path below the stored key, if there is one: 32 bytes for
    /// Ed25519, or 33 bytes SEC1 for secp256k1 (for BIP 340, before any tweak).
    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>>;

    /// Returns the cache of decoded transactions and this key's identity in it; see
    /// [`CachingKeys`].
    fn memory(&self) -> Option<(&Memory, &[u8])> {
        None
    }
}

/// A key without children, for tools that have only a public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RootKey {
    /// The signature scheme.
    pub scheme: Scheme,
    /// The public key.
    pub public_key: Vec<u8>,
}

impl WalletKeys for RootKey {
    fn scheme(&self) -> Option<Scheme> {
        Some(self.scheme)
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        path.is_empty().then(|| self.public_key.clone())
    }
}

/// Error of building a signed transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssembleError {
    /// The number of signatures is wrong.
    #[error("the transaction needs {needed} signatures and {got} were given")]
    Count {
        /// The number needed.
        needed: usize,
        /// The number given.
        got: usize,
    },
    /// The decoder refuses the transaction.
    #[error(transparent)]
    Refused(#[from] DecodeError),
    /// A signature has the wrong format.
    #[error("signature {index} has the wrong format: {why}")]
    Signature {
        /// Its index, from 0.
        index: usize,
        /// The problem.
        why: &'static str,
    },
}

impl Scheme {
    /// The name: `bip340`, `ecdsa` or `ed25519`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Bip340 => "bip340",
            Self::Ecdsa => "ecdsa",
            Self::Ed25519 => "ed25519",
        }
    }

    /// Reads a name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Bip340, Self::Ecdsa, Self::Ed25519]
            .into_iter()
            .find(|scheme| scheme.as_str() == text)
    }
}
