//! The errors of the sweeper.

use quorate_clock::ClockFault;

use super::{spending::MAX_LISTED, targets::Purpose};

/// An error that stops a pass, or the sweep of one wallet or address.
#[derive(Debug, thiserror::Error)]
pub enum SweepError {
    /// A threshold is not an amount with a unit of its own.
    #[error("invalid {} {text:?}: {problem}", .purpose.flag())]
    MalformedThreshold {
        /// The list that has it.
        purpose: Purpose,
        /// The threshold as it was written.
        text: String,
        /// The problem with it.
        problem: String,
    },
    /// The thresholds apply to no wallet, or not to a named one.
    #[error("the policy has no {wallet} with {} and a relayer", .purpose.needed_addresses())]
    NoWallet {
        /// The thresholds that do not apply.
        purpose: Purpose,
        /// The word `wallet`, and the name if one was given.
        wallet: String,
    },
    /// A threshold's symbol names no asset of the selected wallets.
    #[error("no wallet that is swept has the asset {symbol}")]
    UnknownAsset {
        /// The list that has it.
        purpose: Purpose,
        /// The symbol.
        symbol: String,
    },
    /// An amount, an id or the policy does not allow the transfer.
    #[error("{0}")]
    Invalid(String),
    /// A wallet has too many transfers in this state to list them all.
    #[error(
        "the wallet has more than {MAX_LISTED} {0} transfers; \
         check that the relayer and the watcher are running, and sweep again later"
    )]
    TooManyTransfers(&'static str),
    /// The host's clock cannot be read.
    #[error("{0}")]
    Clock(ClockFault),
    /// A call to the coordinator failed.
    #[error(transparent)]
    Cluster(#[from] quorate_client::Error),
}

impl SweepError {
    pub(super) fn invalid(cause: impl std::fmt::Display) -> Self {
        Self::Invalid(cause.to_string())
    }
}
