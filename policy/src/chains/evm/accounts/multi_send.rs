//! Decodes the batches of a Safe, a multisig contract wallet, into their individual calls.
//!
//! A batch is a delegate call (`operation` 1) of `MultiSendCallOnly`, which only makes the listed
//! calls in order. Its addresses are known. A delegate call of any other code could do anything,
//! and is refused.

use alloy_dyn_abi::{DynSolType, DynSolValue};

use super::{AccountError, ZERO_ADDRESS};
use crate::base::amount::Amount;
use crate::chains::evm::abi;
use crate::chains::evm::calls::{Call, CallReader};
use crate::chains::message::MessageRefusal;
use crate::chains::refusal::DecodeError;

/// `MultiSendCallOnly` of the versions 1.3.0 (two addresses), 1.4.1 and 1.5.0
/// (safe-global/safe-deployments, `src/assets`).
const BATCHES: [[u8; 20]; 4] = [
    [
        0x40, 0xa2, 0xac, 0xcb, 0xd9, 0x2b, 0xca, 0x93, 0x8b, 0x02, 0x01, 0x0e, 0x17, 0xa5, 0xb8,
        0x92, 0x9b, 0x49, 0x13, 0x0d,
    ],
    [
        0xa1, 0xda, 0xbe, 0xf3, 0x3b, 0x3b, 0x82, 0xc7, 0x81, 0x4b, 0x6d, 0x82, 0xa7, 0x9e, 0x50,
        0xf4, 0xac, 0x44, 0x10, 0x2b,
    ],
    [
        0x96, 0x41, 0xd7, 0x64, 0xfc, 0x13, 0xc8, 0xb6, 0x24, 0xc0, 0x44, 0x30, 0xc7, 0x35, 0x6c,
        0x1c, 0x7c, 0x81, 0x02, 0xe2,
    ],
    [
        0xa8, 0x3c, 0x33, 0x6b, 0x20, 0x40, 0x1a, 0xf7, 0x73, 0xb6, 0x21, 0x9b, 0xa5, 0x02, 0x71,
        0x74, 0x33, 0x8d, 0x18, 0x36,
    ],
];
/// `MultiSendCallOnly` 1.3.0 and 1.4.1 for the zkSync virtual machine, with the chain ids that the
/// same source lists. On any other chain these addresses could hold other code.
const ZKSYNC_BATCHES: [([u8; 20], &[u64]); 2] = [
    (
        [
            0xf2, 0x20, 0xd3, 0xb4, 0xdf, 0xb2, 0x3c, 0x4a, 0xde, 0x8c, 0x88, 0xe5, 0x26, 0xc1,
            0x35, 0x3a, 0xba, 0xcb, 0xc3, 0x8f,
        ],
        &[
            232,
            240,
            280,
            282,
            300,
            324,
            388,
            2741,
            11_124,
            37_111,
            50_104,
            61_166,
            543_210,
            810_180,
            4_457_845,
            531_050_104,
        ],
    ),
    (
        [
            0x04, 0x08, 0xef, 0x01, 0x19, 0x60, 0xd0, 0x23, 0x49, 0xd5, 0x02, 0x86, 0xd2, 0x05,
            0x31, 0x22, 0x9b, 0xce, 0xf7, 0x73,
        ],
        &[232, 300, 324, 2741, 11_124, 50_104, 531_050_104],
    ),
];
/// `multiSend(bytes)`.
const MULTI_SEND: [u8; 4] = [0x8d, 0x80, 0xff, 0x0a];

/// Returns whether a contract is a release of `MultiSendCallOnly` on this chain.
pub(super) fn is_deployed_at(contract: [u8; 20], chain_id: u64) -> bool {
    BATCHES.contains(&contract)
        || ZKSYNC_BATCHES
            .iter()
            .any(|(address, chains)| *address == contract && chains.contains(&chain_id))
}

/// Reads the calls that `safe` makes in a batch with this calldata.
pub(super) fn read(
    reader: &mut CallReader<'_>,
    safe: [u8; 20],
    data: &[u8],
) -> Result<(), DecodeError> {
    let arguments = data.strip_prefix(&MULTI_SEND).ok_or(MessageRefusal::Batch)?;
    let values =
        abi::decode(&[DynSolType::Bytes], arguments).map_err(AccountError::BatchEncoding)?;
    let mut packed = match values.as_slice() {
        // Refuse an empty batch: rules are checked only against effects, and it has none.
        [DynSolValue::Bytes(packed)] if !packed.is_empty() => packed.as_slice(),
        _ => return Err(MessageRefusal::Batch.into()),
    };

    let mut number = 0_usize;
    while !packed.is_empty() {
        number = number.saturating_add(1);
        let refuse = |problem| DecodeError::from(AccountError::BatchEntry { number, problem });
        let (operation, call) =
            take_entry(safe, &mut packed).ok_or_else(|| refuse("is truncated"))?;
        match operation {
            // Operation 0 is a plain call. The zero address is ambiguous as its target: version
            // 1.5.0 replaces it with the Safe's address, earlier versions do not.
            0 if call.to == ZERO_ADDRESS => {
                return Err(refuse("goes to the zero address, which may mean the Safe itself"));
            }
            0 => reader.read(&call)?,
            1 => return Err(refuse("is a delegate call")),
            _ => return Err(refuse("has an unknown operation")),
        }
    }
    Ok(())
}

/// Removes the first entry from a packed batch, and returns its operation and its call.
fn take_entry<'d>(from: [u8; 20], packed: &mut &'d [u8]) -> Option<(u8, Call<'d>)> {
    let (operation, rest) = packed.split_first()?;
    let (to, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_first_chunk()?;
    let (len, rest) = rest.split_first_chunk()?;
    let len = usize::try_from(Amount::from_be_bytes(*len).to_u64()?).ok()?;
    let (data, rest) = rest.split_at_checked(len)?;
    *packed = rest;
    Some((*operation, Call { from, to: *to, value: Amount::from_be_bytes(*value), data }))
}
