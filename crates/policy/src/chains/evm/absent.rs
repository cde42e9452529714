//! Without the feature `ethereum` every Ethereum transaction is refused.

use crate::transaction::{AssembleError, Transaction};

/// Why a transaction is not signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this program was built without the feature `ethereum`")]
#[non_exhaustive]
pub struct Refusal;

pub(crate) fn decode(_: &[u8], _: u64, _: &[u8], _: &[u32]) -> Result<Transaction, Refusal> {
    Err(Refusal)
}

pub(crate) fn assemble(_: &[u8], _: &[u8]) -> Result<Vec<u8>, AssembleError> {
    Err(AssembleError::Refused(Refusal.into()))
}

pub(crate) fn purpose(_: &[u8]) -> Option<[u8; 32]> {
    None
}

/// Any function could be one that the decoder knows, so no policy may call it unknown.
pub(crate) fn is_understood(_: [u8; 20], _: [u8; 4]) -> bool {
    true
}
