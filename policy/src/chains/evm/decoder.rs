//! Decodes an unsigned EVM transaction into its effects, and assembles the signed transaction.
//!
//! Legacy (EIP-155), EIP-2930, EIP-1559 and EIP-7702 transactions are accepted, if they re-encode
//! to the same bytes. This file checks the chain id and computes the highest fee. The `CallReader`
//! collects the effects of calls: the transfers that rules match, and the summary that approvers
//! read.
//!
//! The *summary* is the text that approvers read and sign. Version 1 (`is_v1`) supports neither
//! contract creation nor EIP-7702. A transaction's *purpose* is a hash that stays equal when only
//! its fee is raised.

mod access_list;
pub mod attempt;
mod delegation;
mod error;
mod render;
pub(crate) mod replacement;
#[cfg(not(quorate_node_only))]
pub mod revocation;
#[cfg(not(quorate_node_only))]
pub(crate) mod suffix;

use alloy_consensus::transaction::{RlpEcdsaDecodableTx, RlpEcdsaEncodableTx};
use alloy_consensus::{SignableTransaction, TxEip1559, TxEip2930, TxEip7702, TxLegacy};
use alloy_primitives::{Signature, TxKind, U256};
use alloy_rlp::{Decodable, Encodable as _, Header};

pub use self::error::EvmRefusal;
use super::calls::{self, Call, CallReader, Effects, MAX_CALLDATA, token};
use crate::base::amount::Amount;
use crate::base::digest::{self, Tag, keccak256};
use crate::chains::calls::Decoding;
use crate::chains::conflict::ConflictKey;
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{AssembleError, Hash, Scheme, Task, Transaction, Transfer, Tweak};
use crate::chains::types::{Address, Asset, Chain, Kind, Selector};

/// The type of EIP-7702 transactions.
const DELEGATING_TYPE: u8 = 4;

/// An unsigned transaction of a supported type.
#[derive(Clone, Debug)]
enum Unsigned {
    Eip1559(TxEip1559),
    Eip2930(TxEip2930),
    Eip7702(TxEip7702),
    Legacy(TxLegacy),
}

impl Unsigned {
    fn parse(raw: &[u8]) -> Result<Self, DecodeError> {
        // A first byte below 0x80 is a transaction type (EIP-2718). From 0xc0 on it starts an RLP
        // list, which is a legacy transaction.
        let parsed = match raw.split_first() {
            Some((1, body)) => Self::Eip2930(decode_exact(body)?),
            Some((2, body)) => Self::Eip1559(decode_exact(body)?),
            Some((&DELEGATING_TYPE, body)) => Self::Eip7702(decode_exact(body)?),
            Some((0xc0.., _)) => Self::Legacy(legacy(raw)?),
            Some((number @ ..0x80, _)) => return Err(error::unsupported_type(*number)),
            Some(_) | None => return Err(EvmRefusal::Malformed.into()),
        };
        if parsed.encode() == raw { Ok(parsed) } else { Err(EvmRefusal::Malformed.into()) }
    }

    /// The signing payload.
    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Eip1559(tx) => tx.encoded_for_signing(),
            Self::Eip2930(tx) => tx.encoded_for_signing(),
            Self::Eip7702(tx) => tx.encoded_for_signing(),
            Self::Legacy(tx) => tx.encoded_for_signing(),
        }
    }

    fn fields(&self) -> &dyn alloy_consensus::Transaction {
        match self {
            Self::Eip1559(tx) => tx,
            Self::Eip2930(tx) => tx,
            Self::Eip7702(tx) => tx,
            Self::Legacy(tx) => tx,
        }
    }

    /// The signed transaction.
    fn sign(&self, signature: &Signature) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Eip1559(tx) => tx.eip2718_encode(signature, &mut out),
            Self::Eip2930(tx) => tx.eip2718_encode(signature, &mut out),
            Self::Eip7702(tx) => tx.eip2718_encode(signature, &mut out),
            Self::Legacy(tx) => tx.eip2718_encode(signature, &mut out),
        }
        out
    }
}

/// Decodes a value that must span all of `bytes`.
fn decode_exact<T: Decodable>(mut bytes: &[u8]) -> Result<T, EvmRefusal> {
    let value = T::decode(&mut bytes).map_err(|_| EvmRefusal::Malformed)?;
    if bytes.is_empty() { Ok(value) } else { Err(EvmRefusal::Malformed) }
}

/// Decodes the nine fields of EIP-155: six of the transaction, the chain id, and two zeros.
fn legacy(mut bytes: &[u8]) -> Result<TxLegacy, EvmRefusal> {
    let malformed = |_| EvmRefusal::Malformed;
    let header = Header::decode(&mut bytes).map_err(malformed)?;
    if !header.list || header.payload_length != bytes.len() {
        return Err(EvmRefusal::Malformed);
    }

    let mut tx = TxLegacy::rlp_decode_fields(&mut bytes).map_err(malformed)?;
    if bytes.is_empty() {
        return Err(EvmRefusal::NoChainId);
    }
    let chain_id = u64::decode(&mut bytes).map_err(malformed)?;
    if chain_id == 0 {
        return Err(EvmRefusal::NoChainId);
    }
    tx.chain_id = Some(chain_id);
    // The caller checks the two zeros by re-encoding.
    Ok(tx)
}

/// Decodes the signing payload of a transaction from the wallet.
pub(crate) fn decode_for(wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
    let mut reader = CallReader::new(wallet)?;
    let chain_id = reader.chain_id;
    let from = reader.wallet;
    if reader.is_v1() && raw.first() == Some(&DELEGATING_TYPE) {
        return Err(error::DELEGATION.into());
    }

    let unsigned = Unsigned::parse(raw)?;
    let tx = unsigned.fields();
    let got = tx.chain_id().ok_or(EvmRefusal::NoChainId)?;
    if got != chain_id {
        return Err(EvmRefusal::ChainId { expected: chain_id, got }.into());
    }
    if tx.is_create() && (reader.is_v1() || tx.input().is_empty()) {
        return Err(EvmRefusal::Creation.into());
    }
    if tx.max_priority_fee_per_gas().is_some_and(|priority| priority > tx.max_fee_per_gas()) {
        return Err(EvmRefusal::Priority.into());
    }

    let delegates = matches!(unsigned, Unsigned::Eip7702(_));
    if let Unsigned::Eip7702(tx) = &unsigned {
        delegation::read(&mut reader, wallet, tx)?;
    }

    let value = amount(tx.value());
    let data = tx.input().as_ref();
    match tx.kind() {
        TxKind::Call(to) => reader.read(&Call { from, to: to.into_array(), value, data })?,
        TxKind::Create => {
            let to = alloy_primitives::Address::from(from).create(tx.nonce()).into_array();
            read_creation(&mut reader, &Call { from, to, value, data })?;
        }
    }

    // 64 bits times 128 bits fit 256.
    let fee = U256::from(tx.gas_limit()).saturating_mul(U256::from(tx.max_fee_per_gas()));
    let fee_max = amount(fee);
    let trailer = render::trailer(&reader, tx, fee_max);
    let Effects { transfers, lines, caveats, mut remarks } = reader.finish(trailer);

    let is_plain = !delegates && !tx.is_create();
    remarks.is_plain_transfer = is_plain && (data.is_empty() || token::is_transfer(data));
    // A zero transfer to oneself cancels the pending transaction with the same nonce.
    let cancels = is_plain && data.is_empty() && transfers.iter().all(Transfer::is_empty);
    remarks.purpose = (!cancels).then(|| purpose(&unsigned));
    // On a rollup, an access list raises the L1 data fee, which `fee_max` does not cover.
    remarks.uncounted_fee = access_list::violation(chain_id, tx, &remarks.calls);

    let account = Address::Ethereum(from);
    let transaction = Transaction {
        transfers,
        fee_max,
        rent: Amount::ZERO,
        conflicts: vec![ConflictKey::Nonce { chain: wallet.chain, account, nonce: tx.nonce() }],
        rendering: lines,
        caveats,
        tasks: vec![task(wallet.path, raw)],
    };
    Ok(Decoded { transaction, remarks })
}

fn task(path: &[u32], raw: &[u8]) -> Task {
    let path = path.to_vec();
    let message = raw.to_vec();
    Task { scheme: Scheme::Ecdsa, path, hash: Hash::Keccak256, message, tweak: Tweak::None }
}

/// Records a contract creation, given as a call of the future address with the init code as data.
fn read_creation(reader: &mut CallReader<'_>, creation: &Call<'_>) -> Result<(), DecodeError> {
    let Call { from, to, value, data: code } = *creation;
    if code.len() > MAX_CALLDATA {
        return Err(EvmRefusal::DataTooLong { len: code.len(), max: MAX_CALLDATA }.into());
    }

    let hash = keccak256(code);
    let contract = Address::Ethereum(to);
    let line = format!(
        "create contract {contract} with {} from {} and {} bytes of init code, whose Keccak-256 hash is 0x{}",
        reader.coins(value),
        Address::Ethereum(from),
        code.len(),
        hex::encode(hash),
    );

    reader.caveats.requires_v2 = true;
    reader.mention("the init code".to_owned(), code);
    // Init code has no selector.
    reader.within(&Call { data: &[], ..*creation }, |reader| {
        reader.classify(Decoding::Creation(hash), None);
        let transfer = creation.transfer(Kind::ContractCall, Asset::Native, to, value);
        let wording = Wording::new(format!("creation of contract {contract} with {{amount}}"));
        reader.push_worded(transfer, vec![line], wording)
    })
}

/// Hashes the effect of a transaction, leaving out its fee and nonce.
fn purpose(unsigned: &Unsigned) -> [u8; 32] {
    let tx = unsigned.fields();
    // The gas limit of a call is part of its effect, because it can run out of gas midway.
    let gas = if tx.input().is_empty() { 0 } else { tx.gas_limit() };
    let mut listed = Vec::new();
    if let Some(list) = tx.access_list() {
        list.encode(&mut listed);
    }
    if let Unsigned::Eip7702(tx) = unsigned {
        tx.authorization_list.encode(&mut listed);
    }

    let to = tx.to();
    digest::hash(
        Tag::PURPOSE,
        &[
            b"ethereum",
            &tx.chain_id().unwrap_or_default().to_be_bytes(),
            // Empty for a creation, which differs from a call of the zero address.
            to.as_ref().map_or(&[], |to| to.as_slice()),
            &tx.value().to_be_bytes::<32>(),
            tx.input(),
            &gas.to_be_bytes(),
            &listed,
        ],
    )
}

/// Returns the name of a function that is decoded although a rule may name its selector.
pub(crate) fn built_in_function(
    chain: Chain,
    contract: &Address,
    selector: Selector,
) -> Option<&'static str> {
    let (Chain::Ethereum(chain_id), Address::Ethereum(contract)) = (chain, contract) else {
        return None;
    };
    calls::built_in_function(chain_id, *contract, selector.0)
}

/// Returns whether this is the contract of EIP-7002, whose calls have no selector.
pub(crate) fn is_withdrawal_request_contract(contract: &Address) -> bool {
    *contract == Address::Ethereum(calls::WITHDRAWAL_REQUESTS)
}

fn amount(value: U256) -> Amount {
    Amount::from_be_bytes(value.to_be_bytes())
}

/// Builds the signed transaction. `signature` has 65 bytes: r, s and the recovery id.
///
/// # Errors
/// [`AssembleError`].
pub(crate) fn assemble(raw: &[u8], signature: &[u8]) -> Result<Vec<u8>, AssembleError> {
    let unsigned = Unsigned::parse(raw)?;
    Ok(unsigned.sign(&self::signature(signature)?))
}

/// Parses 65 bytes: the ECDSA scalars r and s, and the recovery id, which is the parity of the
/// nonce point's y. The chain accepts only an s of at most half the group order (EIP-2).
pub(crate) fn signature(signature: &[u8]) -> Result<Signature, AssembleError> {
    let wrong = |why| AssembleError::Signature { index: 0, why };
    let (r_and_s, odd) = match (signature.get(..64), signature.get(64..)) {
        (Some(r_and_s), Some([odd @ (0 | 1)])) => (r_and_s, *odd == 1),
        _ => return Err(wrong("it is not r, s and a recovery id of 0 or 1")),
    };
    let signature = Signature::from_bytes_and_parity(r_and_s, odd);
    if signature.normalize_s().is_some() {
        return Err(wrong("s is above half the order"));
    }
    Ok(signature)
}
