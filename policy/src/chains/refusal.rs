//! The errors of all decoders.

use super::{bitcoin, evm, message, solana};

/// The reason for refusing a transaction or message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// Refused by the Bitcoin decoder.
    #[error(transparent)]
    Bitcoin(#[from] bitcoin::BitcoinRefusal),
    /// Refused by the Ethereum decoder.
    #[error(transparent)]
    Ethereum(#[from] evm::EvmRefusal),
    /// The chain does not use the scheme of the wallet's key, or there is no key at the wallet's
    /// path.
    #[error("the wallet's key does not fit this chain, or has no child at the wallet's path")]
    Key,
    /// Refused by a message decoder.
    #[error(transparent)]
    Message(#[from] message::MessageRefusal),
    /// Refused by the Solana decoder.
    #[error(transparent)]
    Solana(#[from] solana::SolanaRefusal),
    /// Refused by the decoder of another family.
    #[error("{0}")]
    Extension(String),
    /// The request names no sender of the policy, or has a malformed transfer, retry or attempt.
    #[error("{0}")]
    Request(String),
}
