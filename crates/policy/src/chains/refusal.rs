//! The error of all decoders.

use crate::{bitcoin, ethereum, message, solana};

/// The reason for refusing a transaction or message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "extension-chains", non_exhaustive)]
pub enum Refusal {
    /// Refused by the Bitcoin decoder.
    #[error(transparent)]
    Bitcoin(#[from] bitcoin::Refusal),
    /// Refused by the Ethereum decoder.
    #[error(transparent)]
    Ethereum(#[from] ethereum::Refusal),
    /// The chain does not use the scheme of the wallet's key, or there is no key at the wallet's
    /// path.
    #[error("the wallet's key does not fit this chain, or has no child at the wallet's path")]
    Key,
    /// Refused by a message decoder.
    #[error(transparent)]
    Message(#[from] message::Refusal),
    /// Refused by the Solana decoder.
    #[error(transparent)]
    Solana(#[from] solana::Refusal),
    /// Refused by the decoder of a family that is added through a cargo feature.
    #[cfg(feature = "extension-chains")]
    #[error("{0}")]
    Extension(String),
}
