//! What every chain's decoder makes of raw bytes: movements, a fee, words for people, and what has to be signed.
//!
//! Nobody hands a digest to a signer. [`decode`] computes from the raw bytes what each signature is over, in the same pass
//! that computes what moves (attack A100), and [`assemble`] puts the signatures where the chain wants them.

mod memory;
mod terms;
mod verify;

use std::collections::BTreeSet;

use crate::amount::Amount;
use crate::chain::{Address, Asset, Chain, Kind, Selector};
use crate::chains::family::{Decoded, WalletRef, single_signature};
use crate::conflict::ConflictKey;
use crate::message;

pub use self::memory::{Memory, Remembering};
pub(crate) use self::terms::Terms;
pub use crate::chains::refusal::Refusal;

/// The most steps of a wallet's path and of what a transaction adds to it, together.
pub const MAX_PATH: usize = 16;

/// What a key signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// BIP 340 signatures on secp256k1.
    Bip340,
    /// ECDSA on secp256k1.
    Ecdsa,
    /// Ed25519.
    Ed25519,
}

/// How the message of a task becomes what ECDSA signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hash {
    /// SHA-256 twice.
    DoubleSha256,
    /// Keccak-256.
    Keccak256,
    /// The scheme takes the message as it is.
    None,
}

/// What is added to the key before it signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tweak {
    /// Nothing.
    None,
    /// The tweak of BIP 341 for an output without scripts.
    TaprootKeyPath,
}

/// One signature that a transaction needs. Only [`decode`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Task {
    /// What the key signs.
    pub scheme: Scheme,
    /// Which child of the stored key signs, from the stored key down.
    pub path: Vec<u32>,
    /// How the message is hashed.
    pub hash: Hash,
    /// What is signed: for ECDSA the preimage, for BIP 340 the 32 bytes of BIP 341's digest, for Ed25519 the message.
    pub message: Vec<u8>,
    /// What is added to the key.
    pub tweak: Tweak,
}

/// One movement out of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// What sort of movement.
    pub kind: Kind,
    /// What moves.
    pub asset: Asset,
    /// The account that is debited: the wallet, or a token account under the wallet's authority.
    pub from: Address,
    /// Who is credited: an address, a token account, the spender of an approval, or the contract of a call.
    pub to: Address,
    /// How much, in base units.
    pub amount: Amount,
    /// The index of the instruction (Solana) or of the output (Bitcoin), from 0; 0 on Ethereum.
    pub instruction: usize,
    /// The first four bytes of the data, for a [`Kind::ContractCall`] and for nothing else.
    pub selector: Option<Selector>,
}

impl Transfer {
    /// Whether it moves nothing out of the wallet: a consolidation, an empty payment to oneself, a text. At most the fee is spent.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.kind, Kind::Message | Kind::Transfer)
            && self.to == self.from
            && self.amount == Amount::ZERO
    }
}

/// What a decision needs to know beside the movements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Remarks {
    /// It writes data on the chain, by which a recipient may send the value on to somebody whom no rule has seen.
    pub(crate) has_data: bool,
    /// Transfers, by their index, that may go back to the wallet although nothing says so.
    pub(crate) maybe_change: BTreeSet<usize>,
    /// Names whom it pays how much and what else it does, its fee and what pays for it left out: equal for versions of which one has a
    /// higher fee. `None` if it pays nobody but the wallet.
    pub(crate) purpose: Option<[u8; 32]>,
    /// The other terms that a version with a higher fee must keep.
    pub(crate) terms: Terms,
    /// Its recent blockhash is put in when everything else holds.
    pub(crate) is_open: bool,
    /// A reason to deny the request whatever the rules say. It is not a [`Refusal`], so that payments
    /// signed before the check existed still decode.
    pub(crate) violation: Option<Violation>,
    /// It is typed data, which rules can name.
    pub(crate) typed: Option<message::Typed>,
}

/// An effect of a transaction that no wallet may have.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) message: String,
    pub(crate) remedy: String,
}

/// What the movements do not say, and without which their headlines would mislead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Caveats {
    /// Approvals, by [`Transfer::instruction`], that add to an allowance instead of replacing it.
    pub(crate) raises: BTreeSet<usize>,
    /// Its approvals are each good for one transfer, and leave standing allowances as they are.
    pub(crate) is_one_time: bool,
    /// The decimals that it states for tokens, which the chain holds against their mints.
    pub(crate) decimals: BTreeSet<(Asset, u8)>,
    /// It has a memo or a data output, by which a recipient may decide whom to credit.
    pub(crate) has_memo: bool,
}

/// Everything a decision needs to know about a transaction. Only [`decode`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    /// The movements, in the order of the transaction; at least one. Where a Bitcoin transaction pays nobody but the wallet, this is
    /// a transfer of nothing to the wallet's own address.
    pub transfers: Vec<Transfer>,
    /// The most the chain can take as fee, in base units of its coin.
    pub fee_max: Amount,
    /// What stays behind in accounts that the chain makes for those who are paid, at most: spent like the fee, but no part of it.
    pub rent: Amount,
    /// What it uses up on its chain; another transaction that uses any of it can never be confirmed beside it.
    pub conflicts: Vec<ConflictKey>,
    /// The transaction in plain words, printable ASCII, one line each.
    pub rendering: Vec<String>,
    /// The signatures it needs, in its order; at least one.
    pub tasks: Vec<Task>,
    pub(crate) caveats: Caveats,
}

/// The public side of the key that a wallet's `key_id` stands for: the deciding party's own record of it.
pub trait WalletKeys {
    /// What the key signs; `None` for a key whose purpose is not transactions, which no wallet may use.
    fn scheme(&self) -> Option<Scheme>;

    /// The public key at a path below the stored key: 32 bytes for Ed25519, 33 bytes SEC1 for secp256k1 (for BIP 340 before
    /// any tweak). `None` where there is none.
    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>>;

    /// Where transactions that were decoded for the key are remembered, and its name there; see [`Remembering`].
    fn memory(&self) -> Option<(&Memory, &[u8])> {
        None
    }
}

/// A key without children: for tools that have nothing but a public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RootKey {
    /// What it signs.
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

/// Why signatures and a transaction do not go together.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssembleError {
    /// Another number of signatures than the transaction needs.
    #[error("the transaction needs {needed} signatures and {got} were given")]
    Count {
        /// How many it needs.
        needed: usize,
        /// How many there are.
        got: usize,
    },
    /// The transaction is not one that would have been signed.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A signature is not of the form that the chain takes.
    #[error("signature {index} is not one that the chain takes: {why}")]
    Signature {
        /// Which, from 0.
        index: usize,
        /// What is wrong with it.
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

/// Decodes what the wallet at `path` of a key on a chain is asked to sign.
///
/// | chain | raw bytes |
/// |---|---|
/// | Solana | the serialised message |
/// | Ethereum | the signing payload: `0x02 ‖ rlp`, `0x01 ‖ rlp`, or the nine fields of EIP-155 |
/// | Bitcoin | a PSBT, version 0 or 2, without signatures |
/// | all | a message, see [`message`] |
///
/// Total on any bytes.
///
/// # Errors
/// [`Refusal`], the first reason found.
pub fn decode(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
) -> Result<Transaction, Refusal> {
    decode_with_remarks(chain, raw, keys, path).map(|(transaction, _)| transaction)
}

/// The same with what only a decision asks for.
pub(crate) fn decode_with_remarks(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
) -> Result<(Transaction, Remarks), Refusal> {
    memory::remembered(chain, raw, keys, path, || {
        let (family, wallet) = (chain.implementation(), WalletRef { chain, keys, path });
        let Decoded { transaction, remarks } = match message::format_of(family, raw) {
            Some(format) => format.decode(&wallet, raw)?,
            None => family.decode(&wallet, raw)?,
        };
        Ok((transaction, remarks))
    })
}

/// The transaction that goes to the chain, ready to be sent; on Solana with free places where others sign too. Of a message, the
/// signature as its verifiers take it. `signatures` are in the order of the tasks: 64 bytes each, and
/// 65 with the recovery id as the last for Ethereum. Whether they verify is for who made them.
///
/// # Errors
/// [`AssembleError`].
pub fn assemble(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
    signatures: &[Vec<u8>],
) -> Result<Vec<u8>, AssembleError> {
    let (family, wallet) = (chain.implementation(), WalletRef { chain, keys, path });
    let Some(format) = message::format_of(family, raw) else {
        return family.assemble(&wallet, raw, signatures);
    };
    format.decode(&wallet, raw)?;
    format.encode_signature(&wallet, raw, single_signature(signatures)?)
}

/// An integer with its decimal point moved `places` to the left, without superfluous zeros: exact, no floating point.
pub(crate) fn decimal(amount: Amount, places: u8) -> String {
    let digits = format!(
        "{amount:0>width$}",
        amount = amount.to_string(),
        width = usize::from(places).saturating_add(1)
    );
    let (whole, fraction) = digits
        .split_at_checked(digits.len().saturating_sub(usize::from(places)))
        .unwrap_or((&digits, ""));
    match fraction.trim_end_matches('0') {
        "" => whole.to_owned(),
        fraction => format!("{whole}.{fraction}"),
    }
}

/// A path as people write it: `m/0/5`, hardened steps as `84h`.
pub(crate) fn path_text(path: &[u32]) -> String {
    const HARDENED: u32 = 1 << 31;
    path.iter().fold("m".to_owned(), |mut text, step| {
        text.push_str(&match step.checked_sub(HARDENED) {
            Some(index) => format!("/{index}h"),
            None => format!("/{step}"),
        });
        text
    })
}
