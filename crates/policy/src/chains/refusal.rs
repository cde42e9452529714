//! The error of all decoders.

use crate::{bitcoin, ethereum, message, solana};

/// Why a transaction is not signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "extension-chains", non_exhaustive)]
pub enum Refusal {
    /// By the decoder of Bitcoin transactions.
    #[error(transparent)]
    Bitcoin(#[from] bitcoin::Refusal),
    /// By the decoder of Ethereum transactions.
    #[error(transparent)]
    Ethereum(#[from] ethereum::Refusal),
    /// The wallet's key is of a scheme that the chain does not take, or there is no key at the wallet's path.
    #[error("the wallet's key is not one of this chain, or has no child at the wallet's path")]
    Key,
    /// By the decoder of messages.
    #[error(transparent)]
    Message(#[from] message::Refusal),
    /// By the decoder of Solana messages.
    #[error(transparent)]
    Solana(#[from] solana::Refusal),
    /// Refused by the decoder of a family that is added through a cargo feature.
    #[cfg(feature = "extension-chains")]
    #[error("{0}")]
    Extension(String),
}
