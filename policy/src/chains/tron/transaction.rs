//! The messages `Transaction` and `Transaction.raw` (java-tron, `core/Tron.proto`).
//!
//! `Transaction.raw` is the unsigned transaction, and `Transaction` adds the signatures. The former
//! holds one operation, called its *contract*. Each schema lists protobuf fields by number, name
//! and type.

use sha2::{Digest as _, Sha256};

use super::error::TronError;
use super::protobuf::FieldType::{Bytes, Integer, Repeated, Unsupported};
use super::protobuf::{Message, Schema, write_bytes};
use crate::chains::transaction::AssembleError;

/// The largest unsigned transaction, in bytes.
const MAX_TRANSACTION: usize = 32 * 1024;
/// The longest memo, in bytes.
const MAX_MEMO: usize = 512;
/// The length of r, s and the recovery byte.
pub(super) const SIGNATURE_LENGTH: usize = 65;

const UNUSED: &str = "the protocol does not use it";

const TRANSACTION: Schema =
    Schema { name: "Transaction", fields: &[(1, "raw_data", Bytes), (2, "signature", Repeated)] };

const RAW: Schema = Schema {
    name: "Transaction.raw",
    fields: &[
        (1, "ref_block_bytes", Bytes),
        (3, "ref_block_num", Unsupported(UNUSED)),
        (4, "ref_block_hash", Bytes),
        (8, "expiration", Integer),
        (9, "auths", Unsupported(UNUSED)),
        (10, "data", Bytes),
        // A list in the protocol, but the chain accepts exactly one element.
        (11, "contract", Bytes),
        (12, "scripts", Unsupported(UNUSED)),
        (14, "timestamp", Integer),
        (18, "fee_limit", Integer),
    ],
};

const CONTRACT: Schema = Schema {
    name: "Transaction.Contract",
    fields: &[
        (1, "type", Integer),
        (2, "parameter", Bytes),
        (3, "provider", Unsupported(UNUSED)),
        (4, "ContractName", Unsupported(UNUSED)),
        (5, "Permission_id", Unsupported("only the owner permission signs; omit it")),
    ],
};

const ANY: Schema = Schema { name: "Any", fields: &[(1, "type_url", Bytes), (2, "value", Bytes)] };

/// An unsigned transaction whose contract is not decoded yet.
pub(super) struct RawTransaction<'a> {
    pub(super) ref_block_bytes: [u8; 2],
    pub(super) ref_block_hash: [u8; 8],
    pub(super) expiration_ms: u64,
    pub(super) memo: Option<&'a str>,
    pub(super) contract_type: u64,
    pub(super) type_url: &'a [u8],
    pub(super) parameter: &'a [u8],
    pub(super) fee_limit: u64,
}

impl<'a> RawTransaction<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, TronError> {
        if bytes.len() > MAX_TRANSACTION {
            return Err(TronError::TooLarge { len: bytes.len(), max: MAX_TRANSACTION });
        }

        let raw = Message::parse(RAW, bytes)?;
        let ref_block_bytes =
            raw.required("ref_block_bytes", "2 bytes", |bytes| bytes.try_into().ok())?;
        let ref_block_hash =
            raw.required("ref_block_hash", "8 bytes", |bytes| bytes.try_into().ok())?;
        let contract = Message::parse(CONTRACT, raw.required("contract", "a message", Some)?)?;
        let any = Message::parse(ANY, contract.required("parameter", "a message", Some)?)?;

        let memo = str::from_utf8(raw.bytes("data"))
            .ok()
            .filter(|memo| memo.len() <= MAX_MEMO && !memo.contains(char::is_control));
        let memo = memo.ok_or_else(|| {
            raw.invalid("data", "a memo of one line and at most 512 bytes of UTF-8")
        })?;

        Ok(Self {
            ref_block_bytes,
            ref_block_hash,
            expiration_ms: raw.positive("expiration")?,
            memo: Some(memo).filter(|memo| !memo.is_empty()),
            contract_type: contract.integer("type"),
            type_url: any.bytes("type_url"),
            parameter: any.bytes("value"),
            fee_limit: raw.integer("fee_limit"),
        })
    }
}

/// Returns the id of an unsigned transaction in hexadecimal.
pub(super) fn id(raw: &[u8]) -> String {
    hex::encode(Sha256::digest(raw))
}

/// Returns whether bytes start like an unsigned transaction: with the two fields of its reference
/// block. 0x0a and 0x22 are the tags of fields 1 and 4, and 2 and 8 are their lengths.
pub(super) const fn is_raw(bytes: &[u8]) -> bool {
    matches!(bytes, [0x0a, 2, _, _, 0x22, 8, ..])
}

/// Returns the unsigned transaction in a `Transaction`, and whether that has a signature.
pub(super) fn split(transaction: &[u8]) -> Option<(&[u8], bool)> {
    let message = Message::parse(TRANSACTION, transaction).ok()?;
    let raw = message.bytes("raw_data");
    is_raw(raw).then(|| (raw, !message.bytes("signature").is_empty()))
}

/// Builds a `Transaction`.
pub(super) fn signed(raw: &[u8], signature: &[u8; SIGNATURE_LENGTH]) -> Vec<u8> {
    let mut transaction = Vec::new();
    write_bytes(&mut transaction, 1, raw);
    write_bytes(&mut transaction, 2, signature);
    transaction
}

/// Replaces the recovery id by 27 or 28, as tronweb writes it.
pub(super) fn encode_signature(signature: &[u8]) -> Result<[u8; SIGNATURE_LENGTH], AssembleError> {
    let wrong = |why| AssembleError::Signature { index: 0, why };
    let mut encoded: [u8; SIGNATURE_LENGTH] =
        signature.try_into().map_err(|_| wrong("it does not have 65 bytes"))?;
    let [.., recovery] = &mut encoded;
    *recovery = match *recovery {
        0 => 27,
        1 => 28,
        _ => return Err(wrong("its recovery id is neither 0 nor 1")),
    };
    Ok(encoded)
}
