//! The contract ABI: a decoder that accepts only the canonical encoding, and the calls of functions
//! that a policy defines.
//!
//! Contracts disagree about non-canonical encodings: one masks a *dirty* address, whose padding is
//! not zero, and another reverts, and overlapping offsets let a few bytes stand for many values.
//! With one encoding for each list of values, approvers see the values that every contract reads.

mod arguments;
mod defined;
mod layout;

use alloy_dyn_abi::{DynSolType, DynSolValue};

pub use self::defined::DefinedCallError;
pub(crate) use self::defined::{CallSite, EmbeddedCall, decode_defined};
use crate::chains::calls::signature::{AbiType, Signature};

/// Error of decoding ABI-encoded arguments. Positions count bytes from the end of the selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AbiError {
    /// An address has non-zero bytes before its 20 bytes.
    #[error("dirty address word at byte {at}: its first 12 bytes must be zero")]
    DirtyAddress {
        /// The position of the word.
        at: usize,
    },
    /// A value is out of the range of its type, or is followed by non-zero padding.
    #[error("dirty padding at byte {at}: the word has bits that its type does not use")]
    DirtyPadding {
        /// The position of the word or of the padding.
        at: usize,
    },
    /// An array or byte string is longer than the remaining data.
    #[error("the length at byte {at} reaches outside the data")]
    LengthOutside {
        /// The position of the length.
        at: usize,
    },
    /// Encoding the decoded values gives other bytes.
    #[error("the arguments are not canonically encoded")]
    NotCanonical,
    /// A string is not UTF-8.
    #[error("the string at byte {at} is not UTF-8")]
    NotUtf8 {
        /// The position of the string's length.
        at: usize,
    },
    /// An offset points past the place of its value.
    #[error("the offset at byte {at} is out of order or skips bytes")]
    OffsetGap {
        /// The position of the offset.
        at: usize,
    },
    /// An offset points outside the data.
    #[error("the offset at byte {at} points outside the data")]
    OffsetOutside {
        /// The position of the offset.
        at: usize,
    },
    /// An offset points at bytes that belong to another value.
    #[error("the offset at byte {at} overlaps another value")]
    OffsetOverlaps {
        /// The position of the offset.
        at: usize,
    },
    /// Bytes follow the last argument.
    #[error("{len} trailing bytes follow the arguments")]
    TrailingBytes {
        /// Their number.
        len: usize,
    },
    /// The data ends inside a value.
    #[error("the data ends inside the value at byte {at}")]
    Truncated {
        /// The position of the value.
        at: usize,
    },
    /// A type is empty, too large, too deeply nested or not an ABI type.
    #[error("an argument type is unsupported or too large")]
    UnsupportedType,
}

/// Decodes the arguments of a call, without its selector. Time and memory are linear in the length
/// of `data`.
///
/// # Errors
/// [`AbiError`] unless `data` is exactly the canonical encoding of values of these types.
pub fn decode(types: &[DynSolType], data: &[u8]) -> Result<Vec<DynSolValue>, AbiError> {
    // alloy follows offsets wherever they point, so overlapping ones must not reach it.
    layout::check(types, data)?;
    if types.is_empty() {
        return Ok(Vec::new());
    }
    let decoded = DynSolType::Tuple(types.to_vec()).abi_decode_params(data).ok();
    match decoded.filter(|values| values.abi_encode_params() == data) {
        Some(DynSolValue::Tuple(values)) => Ok(values),
        _ => Err(AbiError::NotCanonical),
    }
}

impl Signature {
    /// Returns the types of the arguments.
    #[must_use]
    pub fn types(&self) -> Vec<DynSolType> {
        self.parameters().iter().map(|parameter| alloy_type(&parameter.kind)).collect()
    }
}

fn alloy_type(kind: &AbiType) -> DynSolType {
    match kind {
        AbiType::Address => DynSolType::Address,
        AbiType::Array(element, None) => DynSolType::Array(Box::new(alloy_type(element))),
        AbiType::Array(element, Some(len)) => {
            DynSolType::FixedArray(Box::new(alloy_type(element)), *len)
        }
        AbiType::Bool => DynSolType::Bool,
        AbiType::Bytes => DynSolType::Bytes,
        AbiType::FixedBytes(len) => DynSolType::FixedBytes(*len),
        AbiType::Int(bits) => DynSolType::Int(*bits),
        AbiType::String => DynSolType::String,
        AbiType::Tuple(members) => {
            DynSolType::Tuple(members.iter().map(|member| alloy_type(&member.kind)).collect())
        }
        AbiType::Uint(bits) => DynSolType::Uint(*bits),
    }
}
