//! Decoded transactions of any chain: transfers, fee, summary lines and signing tasks.
//!
//! No signer accepts a digest. [`decode`] computes the signing tasks from the raw bytes, in the
//! same pass as the transfers (attack A100). [`assemble`] then builds the signed transaction.

pub use crate::base::path::MAX_PATH;
pub use crate::chains::transaction::hash::{EcdsaHash, ecdsa_hash};
pub use crate::chains::transaction::{
    AssembleError, CachingKeys, DecodeError, Hash, Memory, RootKey, Scheme, Task, Transaction,
    Transfer, Tweak, WalletKeys,
};
pub use crate::rules::decode::{assemble, decode};
