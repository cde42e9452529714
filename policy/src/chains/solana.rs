//! Solana: decodes a serialised message into transfers, or refuses it. A *message* is a transaction
//! without its signatures. A *transfer* here is one effect that rules match and limits count.
//!
//! The decoder accepts legacy, version 0 and version 1 messages that the wallet signs, with these
//! instructions:
//!
//! | program | instructions |
//! |---|---|
//! | System | `Transfer`; `AdvanceNonceAccount` as the first; creation of nonce, stake and wrapped SOL accounts for the wallet (`CreateAccount`, `CreateAccountWithSeed`, `InitializeNonceAccount`); `WithdrawNonceAccount`; `Allocate`, `AllocateWithSeed` and `Assign` for the destination of a stake split; `CreateAccountWithSeed` and `TransferWithSeed` for a relayer's markers |
//! | Token, Token-2022 | `TransferChecked`, `TransferCheckedWithFee`, `SyncNative`, `UnwrapLamports`, `CloseAccount` towards the wallet or, from a deposit address, the main address, `InitializeAccount` for wrapped SOL |
//! | Associated Token Account | `Create`, `CreateIdempotent` |
//! | Stake | `Initialize` of an account that the message creates, `DelegateStake`, `Deactivate`, `Withdraw`, `Split`, `Merge` |
//! | Memo (versions 1, 2 and 4) | text |
//! | ComputeBudget | `SetComputeUnitLimit`, `SetComputeUnitPrice`, `RequestHeapFrame`, `SetLoadedAccountsDataSizeLimit` |
//!
//! Everything else is refused with a reason that names the instruction and the program.
//!
//! The decoder is stricter than the chain:
//! * SPL Token `Transfer` is refused. It does not name the mint, so no asset limit could apply to
//!   it. Use `TransferChecked`, whose mint the chain verifies.
//! * A Token-2022 transfer has exactly the four accounts of a plain one. This excludes transfer
//!   hooks, which need more, so no unknown program is ever called. A transfer fee of the mint comes
//!   out of the amount.
//! * Nonce and stake accounts have the wallet as their only authority, and no lockup. A nonce
//!   account with its own key decodes with any balance, so that old payments stay readable, but
//!   [`evaluate`](crate::evaluate::evaluate) allows only its rent.
//! * Address lookup tables are refused, because their contents are not in the signed bytes (attack
//!   A103).
//! * Unused accounts and needlessly writable accounts are refused, and the message must fit one
//!   transaction. Surplus instruction accounts are accepted only as read-only references, which
//!   approvers see. So every byte has a checked meaning.
//!
//! A separate fee payer and new accounts with their own key may also sign. [`assemble_for`] leaves
//! their signature slots empty.
//!
//! A message may leave its recent blockhash open; see [`OPEN`].
//!
//! The destination of an SPL transfer is a *token account*, not its owner. A policy may name
//! either; see [`associated_token_account`].
//!
//! *Rent* is the deposit that an account must hold to exist. A *marker* is an empty account that
//! each of a relayer's transactions for one transfer creates, so that only one can succeed.

pub mod attempt;
pub mod build;
mod derive;
mod draft;
pub(super) mod family;
mod known;
pub mod marker;
mod message;
mod names;
#[cfg(not(quorate_node_only))]
mod nonce;
mod open;
#[cfg(feature = "ethereum")]
#[cfg(not(quorate_node_only))]
pub(crate) mod plain_text;
mod program;
mod refusal;
mod render;
pub mod signed;
mod wire;

use std::collections::BTreeSet;

pub use self::derive::{TokenProgram, associated_token_account};
use self::draft::MessageEffects;
pub use self::names::InstructionName;
#[cfg(not(quorate_node_only))]
pub use self::nonce::{NonceAccount, NonceAccountError};
pub use self::open::{OPEN, blockhash_of, is_open, with_blockhash};
pub use self::refusal::SolanaRefusal;
use self::wire::{Message, VERSION_BIT, v1};
use super::transaction::Transfer;
use super::types::{Address, Asset};
use crate::base::amount::Amount;
use crate::base::bounds::MAX_BODY;

/// The longest legacy or version 0 message: a packet of 1232 bytes, less 1 + 64 for one signature.
pub const MAX_MESSAGE: usize = 1167;
/// The most transfers in a legacy or version 0 message, so that an approver can read them.
pub const MAX_TRANSFERS: usize = 32;
/// The base fee for each signature, in lamports.
pub const LAMPORTS_PER_SIGNATURE: u64 = 5_000;
/// The most compute units one transaction may have.
pub const MAX_COMPUTE_UNITS: u32 = 1_400_000;
/// The most compute units one instruction gets where the transaction sets no limit.
pub const DEFAULT_COMPUTE_UNITS: u32 = 200_000;

/// The length of a signature in bytes.
const SIGNATURE: usize = 64;
/// The most bytes of summary lines, which leaves room for the rest of an approval.
const MAX_SUMMARY: usize = MAX_BODY.saturating_sub(2048);

/// Returns the rent-exempt balance of an account of this size, in lamports. Clusters may require
/// less.
const fn rent(space: u64) -> u64 {
    /// The bytes that the chain adds to the size of each account.
    const OVERHEAD: u64 = 128;
    const LAMPORTS_PER_BYTE: u64 = 6_960;
    space.saturating_add(OVERHEAD).saturating_mul(LAMPORTS_PER_BYTE)
}

/// The encoding of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Without a version byte.
    Legacy,
    /// With the prefix 0x80 and an empty list of lookup tables at the end.
    V0,
}

/// A decoded message. Only [`decode`] constructs one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction {
    /// The encoding.
    pub version: Version,
    /// The transfers in instruction order; at least one.
    pub transfers: Vec<Transfer>,
    /// The highest fee that the wallet can be charged, in lamports; zero if another account pays.
    /// It is 5000 for each signature plus the priority fee, rounded up. Without an explicit limit,
    /// each instruction counts 200 000 compute units, up to 1 400 000 in total.
    pub fee_max: Amount,
    /// The most rent that the wallet deposits in new token accounts of its recipients and in the
    /// destinations of stake splits, in lamports.
    pub rent: Amount,
    /// The memo, if there is one.
    pub memo: Option<String>,
    /// The fee payer: the wallet, or an account whose signature is still missing.
    pub fee_payer: Address,
    /// The recent blockhash, the value of the durable nonce, or [`OPEN`]. A blockhash expires after
    /// 150 blocks, which leaves a backend little more than half a minute.
    pub blockhash: [u8; 32],
    /// The durable nonce account. The transaction stays valid until its nonce changes.
    pub nonce_account: Option<Address>,
    /// The transaction summary, in lines of printable ASCII.
    pub rendering: Vec<String>,
    /// The decimals that its transfers state for their tokens.
    pub(crate) decimals: BTreeSet<(Asset, u8)>,
    /// A new nonce account that has a key of its own and gets more than its rent.
    pub(crate) overfunded_nonce: Option<Address>,
}

/// Decodes a legacy or version 0 message for the wallet with this public key. [`Version`] cannot
/// express version 1; use [`transaction::decode`](crate::transaction::decode) for all formats.
///
/// Does not panic on any input. An accepted message re-encodes to exactly the same bytes, and those
/// bytes are signed, so no second parser is involved (attack A100 in `docs/internals/attacks.md`).
///
/// # Errors
/// [`SolanaRefusal`], the first reason found.
pub fn decode(raw: &[u8], wallet: &[u8; 32]) -> Result<Transaction, SolanaRefusal> {
    let version = match raw.first() {
        Some(&v1::PREFIX) => return Err(SolanaRefusal::UnknownVersion { version: 1 }),
        Some(&VERSION_BIT) => Version::V0,
        _ => Version::Legacy,
    };

    let DecodedMessage { effects, fee_payer, fee_max, blockhash } =
        decode_message(raw, wallet, &|_| false)?;
    // Only a relayer's transactions may use markers, so this function refuses them.
    if let Some(instruction) = effects.marker {
        return Err(SolanaRefusal::ReservedSeed { instruction });
    }

    Ok(Transaction {
        version,
        transfers: effects.transfers,
        fee_max,
        rent: Amount::from_u64(effects.rent),
        memo: effects.memo,
        fee_payer,
        blockhash,
        nonce_account: effects.nonce_account,
        rendering: effects.lines,
        decimals: effects.decimals,
        overfunded_nonce: effects.overfunded_nonce,
    })
}

/// A decoded message of any format.
struct DecodedMessage {
    effects: MessageEffects,
    fee_payer: Address,
    /// The highest fee that the wallet can be charged.
    fee_max: Amount,
    blockhash: [u8; 32],
}

/// Returns whether an address is the wallet's main address, when one of its deposit addresses
/// sends.
type MainAddressCheck<'a> = &'a dyn Fn(&Address) -> bool;

fn decode_message(
    raw: &[u8],
    wallet: &[u8; 32],
    is_main_address: MainAddressCheck<'_>,
) -> Result<DecodedMessage, SolanaRefusal> {
    check_length(raw, 1)?;
    let message = Message::parse(raw)?;
    let wallet = Address::from_bytes(*wallet);
    message.check(&wallet)?;
    message.check_counts()?;
    check_length(raw, message.signers().len())?;
    if message.encode() != raw {
        return Err(SolanaRefusal::NotCanonical);
    }

    let mut effects = draft::effects(&message, wallet, is_main_address)?;
    let fee_payer = message.signers().first().copied().unwrap_or(wallet);
    effects.lines.push(render::fee(effects.fee, &fee_payer));
    effects.lines.push(render::envelope(&message.format, raw.len(), &message.blockhash));

    let sizes = effects.lines.iter().map(|line| line.len().saturating_add("line: \n".len()));
    let len = sizes.fold(0, usize::saturating_add);
    if len > MAX_SUMMARY {
        return Err(SolanaRefusal::SummaryTooLong { len, max: MAX_SUMMARY });
    }

    let fee_max = Amount::from_u64(if fee_payer == wallet { effects.fee } else { 0 });
    Ok(DecodedMessage { effects, fee_payer, fee_max, blockhash: message.blockhash })
}

/// Builds the signed transaction of a message that only the wallet signs. Use [`assemble_for`] for
/// all others.
#[must_use]
pub fn assemble(raw: &[u8], signature: &[u8; 64]) -> Vec<u8> {
    signed::join(raw, &[*signature])
}

/// Builds the transaction with the wallet's signature in its slot. The slots of other signers are
/// filled with zeros, as in Solana's own libraries.
///
/// # Errors
/// [`SolanaRefusal`] if the bytes are not a message that the wallet signs.
pub fn assemble_for(
    raw: &[u8],
    wallet: &[u8; 32],
    signature: &[u8; 64],
) -> Result<Vec<u8>, SolanaRefusal> {
    let message = Message::parse(raw)?;
    let wallet = Address::from_bytes(*wallet);
    message.check(&wallet)?;
    let slot = |signer: &Address| if *signer == wallet { *signature } else { [0; SIGNATURE] };
    Ok(signed::join(raw, &message.signers().iter().map(slot).collect::<Vec<_>>()))
}

/// Checks that the message and this many signatures fit one transaction.
fn check_length(raw: &[u8], signatures: usize) -> Result<(), SolanaRefusal> {
    let others = signatures.saturating_sub(1).saturating_mul(SIGNATURE);
    let with_one_signature = match raw {
        [v1::PREFIX, ..] => v1::MAX_TRANSACTION.saturating_sub(SIGNATURE),
        _ => MAX_MESSAGE,
    };
    let len = raw.len();
    let max = with_one_signature.saturating_sub(others);
    if len > max { Err(SolanaRefusal::TooLong { len, max }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::rent;

    #[test]
    fn rent_matches_the_solana_crate() {
        let published = solana_rent::Rent::default();
        for space in [0, 80, 165, 200, 256] {
            let bytes = usize::try_from(space).unwrap();
            assert_eq!(rent(space), published.minimum_balance(bytes));
        }
    }
}
