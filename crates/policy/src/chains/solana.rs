//! Solana transactions: raw message bytes in, typed transfers or a refusal out.
//!
//! The decoder understands legacy and version 0 messages that the wallet signs, and these instructions:
//!
//! | program | instructions |
//! |---|---|
//! | System | `Transfer`; `AdvanceNonceAccount` as the first; nonce and stake accounts made for the wallet (`CreateAccount`, `CreateAccountWithSeed`, `InitializeNonceAccount`); `WithdrawNonceAccount` |
//! | Token, Token-2022 | `TransferChecked`, `TransferCheckedWithFee` |
//! | Associated Token Account | `Create`, `CreateIdempotent` |
//! | Stake | `Initialize` of what the message makes, `DelegateStake`, `Deactivate`, `Withdraw` |
//! | Memo (versions 1 and 2), ComputeBudget | text; `SetComputeUnitLimit`, `SetComputeUnitPrice` |
//!
//! Everything else is refused with a reason that names the instruction and the program: a node signs only what it can explain.
//!
//! Choices that are stricter than the chain:
//! * SPL Token `Transfer` is refused. It does not name the mint, so that no limit on an asset could be applied to it;
//!   `TransferChecked` does the same and the chain checks the mint it names.
//! * A Token-2022 transfer has exactly the four accounts of a plain one. A mint with a transfer hook needs more, so that no unknown
//!   program is ever called. A fee of the mint's comes out of the amount.
//! * Nonce and stake accounts have the wallet as their only authority, and nothing is locked. A nonce account with a key of its own
//!   decodes with any amount, so that old payments stay readable; [`evaluate`](crate::evaluate::evaluate) allows only its rent.
//! * Address lookup tables are refused: their contents are not in the signed bytes (attack A103).
//! * No account may be named that no instruction uses, none may be writable without need, no instruction may carry more
//!   accounts than it needs, and the message must fit one packet: no byte is without a meaning that was checked.
//!
//! Others may sign beside the wallet: whoever pays the fee in its place, and new accounts that have a key. [`assemble_for`] leaves
//! their places free.
//!
//! A message may leave its recent blockhash open, see [`OPEN`].
//!
//! The destination of an SPL transfer is a *token account*, not its owner. A policy may name either, see
//! [`associated_token_account`].

pub mod build;
mod derive;
mod draft;
pub(super) mod family;
mod known;
mod message;
mod nonce;
mod open;
mod program;
mod refusal;
mod render;
mod wire;

use std::collections::BTreeSet;

use self::draft::Draft;
use self::program::Context;
use self::wire::Message;
use crate::amount::Amount;
use crate::chain::{Address, Asset};
use crate::transaction::Transfer;

pub use self::derive::{TokenProgram, associated_token_account};
pub use self::nonce::{NonceAccount, NonceAccountError};
pub use self::open::{OPEN, blockhash_of, is_open, with_blockhash};
pub use self::refusal::Refusal;

/// The longest message that fits one packet next to one signature: 1232 - 1 - 64 bytes.
pub const MAX_MESSAGE: usize = 1167;
/// The most transfers in one transaction, so that an approver can read them.
pub const MAX_TRANSFERS: usize = 32;
/// What the chain takes for each signature, in lamports.
pub const LAMPORTS_PER_SIGNATURE: u64 = 5_000;
/// The most compute units one transaction may have.
pub const MAX_COMPUTE_UNITS: u32 = 1_400_000;
/// The most compute units one instruction gets where the transaction sets no limit.
pub const DEFAULT_COMPUTE_UNITS: u32 = 200_000;

/// How many bytes one signature takes beside the message.
const SIGNATURE: usize = 64;

/// What has to stay in an account of so many bytes, in lamports. Clusters may ask for less.
const fn rent(space: u64) -> u64 {
    /// What the chain adds to the size of each account.
    const OVERHEAD: u64 = 128;
    const LAMPORTS_PER_BYTE: u64 = 6_960;
    space.saturating_add(OVERHEAD).saturating_mul(LAMPORTS_PER_BYTE)
}

/// Which encoding a message has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Without a version byte.
    Legacy,
    /// With the byte 0x80 in front and an (empty) list of lookup tables behind.
    V0,
}

/// Everything a decision needs to know about a message. Only [`decode`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    /// The encoding.
    pub version: Version,
    /// The movements, in the order of the message; at least one.
    pub transfers: Vec<Transfer>,
    /// The most the chain can take from the wallet as fee, in lamports: 5000 for each signature and the priority fee rounded up, with
    /// 200 000 compute units for every instruction (1 400 000 in all at most) where the message sets no limit. Nothing where
    /// somebody else pays.
    pub fee_max: Amount,
    /// The most that the wallet leaves in new token accounts of those whom it pays, in lamports.
    pub rent: Amount,
    /// The memo, if there is one.
    pub memo: Option<String>,
    /// Who pays the fee: the wallet, or somebody whose signature is still missing.
    pub fee_payer: Address,
    /// The recent blockhash, 32 bytes: the chain forgets the transaction 150 blocks later, and little more than half a minute of that
    /// is left when a backend has it. With a nonce account, the value of its nonce. [`OPEN`] where it is put in later.
    pub blockhash: [u8; 32],
    /// The account whose nonce the transaction uses up: it can be sent until that nonce changes.
    pub nonce_account: Option<Address>,
    /// The transaction in plain words, printable ASCII, one line each.
    pub rendering: Vec<String>,
    /// The decimals that its transfers state for their tokens.
    pub(crate) decimals: BTreeSet<(Asset, u8)>,
    /// A new nonce account that has a key of its own and gets more than its rent.
    pub(crate) overfunded_nonce: Option<Address>,
}

/// Decodes a serialised message that the wallet with this public key is asked to sign.
///
/// Total on any bytes. What decodes encodes to exactly the same bytes, and the signature is over these bytes: there is no
/// second parser (attack A100).
///
/// # Errors
/// [`Refusal`], the first reason found.
pub fn decode(raw: &[u8], wallet: &[u8; 32]) -> Result<Transaction, Refusal> {
    check_length(raw, 1)?;
    let message = Message::parse(raw)?;
    let address = Address::from_bytes(*wallet);
    message.check(&address)?;
    check_length(raw, message.signers().len())?;
    if message.encode() != raw {
        return Err(Refusal::NotCanonical);
    }

    let mut draft = Draft::new(address);
    for (instruction, compiled) in message.instructions.iter().enumerate() {
        let context = Context::new(instruction, &message, compiled, &address)?;
        draft.add(program::interpret(&context)?, instruction)?;
    }
    message.check_every_account_is_used()?;
    if draft.nonce_account.is_some() && message.blockhash == OPEN {
        return Err(Refusal::OpenNonce);
    }
    let costs = draft.finish(&message)?;
    let payer = message.signers().first().copied().unwrap_or(address);
    let mut rendering = draft.lines;
    rendering.push(render::fee(costs.fee, &payer));
    rendering.push(render::envelope(message.version, raw.len(), &message.blockhash));
    Ok(Transaction {
        version: message.version,
        transfers: draft.transfers,
        fee_max: Amount::from_u64(if payer == address { costs.fee } else { 0 }),
        rent: Amount::from_u64(costs.rent),
        memo: draft.memo,
        fee_payer: payer,
        blockhash: message.blockhash,
        nonce_account: draft.nonce_account,
        rendering,
        decimals: draft.decimals,
        overfunded_nonce: draft.overfunded_nonce,
    })
}

/// The transaction that goes to the chain: one signature in front of the message. For messages that the wallet alone signs; see
/// [`assemble_for`] for all others.
#[must_use]
pub fn assemble(raw: &[u8], signature: &[u8; 64]) -> Vec<u8> {
    let mut out = vec![1];
    out.extend_from_slice(signature);
    out.extend_from_slice(raw);
    out
}

/// The transaction with the wallet's signature in its place. Where others sign too, their places are filled with zeros, as
/// Solana's own libraries do it.
///
/// # Errors
/// [`Refusal`] for bytes that are no message which the wallet signs.
pub fn assemble_for(
    raw: &[u8],
    wallet: &[u8; 32],
    signature: &[u8; 64],
) -> Result<Vec<u8>, Refusal> {
    let message = Message::parse(raw)?;
    let wallet = Address::from_bytes(*wallet);
    message.check(&wallet)?;
    let mut out = vec![message.required_signatures];
    for signer in message.signers() {
        out.extend_from_slice(if *signer == wallet { signature } else { &[0; SIGNATURE] });
    }
    out.extend_from_slice(raw);
    Ok(out)
}

/// Whether the message fits one packet beside so many signatures.
fn check_length(raw: &[u8], signatures: usize) -> Result<(), Refusal> {
    let others = signatures.saturating_sub(1).saturating_mul(SIGNATURE);
    let (len, max) = (raw.len(), MAX_MESSAGE.saturating_sub(others));
    if len > max { Err(Refusal::TooLong { len, max }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::rent;

    #[test]
    fn rent_is_what_the_published_crate_says() {
        let published = solana_rent::Rent::default();
        for space in [0, 80, 165, 200, 256] {
            let bytes = usize::try_from(space).unwrap();
            assert_eq!(rent(space), published.minimum_balance(bytes));
        }
    }
}
