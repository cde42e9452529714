//! Passes the payload of a request to its decoder: that of a transaction, a message or a transfer.
//!
//! A *summary* is the text of a request that approvers sign. A *task* is one signature that a
//! transaction needs.

pub mod context;
pub(crate) mod counting;
mod payload;
pub mod request;

use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::family::{Decoded, WalletRef, single_signature};
use crate::chains::message;
use crate::chains::payload::transaction_of;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{AssembleError, Remarks, Transaction, WalletKeys, memory};
use crate::chains::types::Chain;

/// Decodes a transaction or message for the wallet at `path` of a key.
///
/// | chain | raw bytes |
/// |---|---|
/// | Solana | the serialised message |
/// | Ethereum | the signing payload: `0x02 ‖ rlp`, `0x01 ‖ rlp`, or the nine fields of EIP-155 |
/// | Bitcoin | a PSBT, version 0 or 2, without signatures |
/// | all | a message, see [`message`] |
///
/// Does not panic on any input.
///
/// # Errors
/// [`DecodeError`], the first reason found.
pub fn decode(
    chain: Chain,
    raw: &[u8],
    keys: &dyn WalletKeys,
    path: &[u32],
) -> Result<Transaction, DecodeError> {
    decode_any_version(chain, raw, keys, path).map(|(_, transaction)| transaction)
}

/// Decodes as summary version 2 does. A payload that only version 1 accepts is decoded too, because
/// an earlier release may have signed it, and its signature must still verify.
fn decode_any_version<'a>(
    chain: Chain,
    raw: &[u8],
    keys: &'a dyn WalletKeys,
    path: &'a [u32],
) -> Result<(WalletRef<'a>, Transaction), DecodeError> {
    let decode = |version| decode_without_policy(chain, raw, keys, path, version);
    decode(SummaryVersion::V2).or_else(|error| decode(SummaryVersion::V1).or(Err(error)))
}

pub(crate) fn decode_without_policy<'a>(
    chain: Chain,
    raw: &[u8],
    keys: &'a dyn WalletKeys,
    path: &'a [u32],
    version: SummaryVersion,
) -> Result<(WalletRef<'a>, Transaction), DecodeError> {
    let wallet = WalletRef { chain, keys, path, context: DecodeContext::without_policy(version) };
    let (transaction, _) = decode_with_remarks(&wallet, raw)?;
    Ok((wallet, transaction))
}

/// Decodes a transaction or message, and also returns the facts that only evaluation needs.
pub(crate) fn decode_with_remarks(
    wallet: &WalletRef<'_>,
    raw: &[u8],
) -> Result<(Transaction, Remarks), DecodeError> {
    if let Some(Decoded { transaction, remarks }) = payload::decode(wallet, raw)? {
        return Ok((transaction, remarks));
    }

    memory::cached(wallet, raw, || {
        let family = wallet.chain.implementation();
        let Decoded { transaction, remarks } = match message::format_of(family, raw) {
            Some(format) => format.decode(wallet, raw)?,
            None => family.decode(wallet, raw)?,
        };
        Ok((transaction, remarks))
    })
}

/// Builds the signed transaction, ready to broadcast. On Solana the slots of other signers stay
/// empty. For a message, returns the signature in the format of its verifiers.
///
/// `signatures` are in task order: 64 bytes each, or 65 with a final recovery id for Ethereum. They
/// are not verified here.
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
    let (wallet, transaction) = decode_any_version(chain, raw, keys, path)?;
    if transaction.tasks.is_empty() {
        let why = "a transfer is never signed itself; its attempts are";
        return Err(AssembleError::Signature { index: 0, why });
    }

    let family = chain.implementation();
    let raw = transaction_of(raw);
    match message::format_of(family, raw) {
        Some(format) => format.encode_signature(&wallet, raw, single_signature(signatures)?),
        None => family.assemble(&wallet, raw, signatures),
    }
}
