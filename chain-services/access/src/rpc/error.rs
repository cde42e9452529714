//! The errors of RPC calls, and the classes on which callers decide.

/// A failed call. Its text holds no URL or credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// The endpoint is down, slow or on another chain, or too few have answered.
    #[error("{0}")]
    Unavailable(String),
    /// The endpoint limits the calls.
    #[error("{0}")]
    RateLimited(String),
    /// The request or the response exceeds a size limit.
    #[error("{0}")]
    TooLarge(String),
    /// The answer cannot be right.
    #[error("invalid RPC response: {0}")]
    Invalid(String),
    /// An error that the node returned.
    #[error("RPC error {code}: {message}")]
    Rejected {
        /// The cause, from the family's table of errors.
        class: ErrorClass,
        /// The node's code; zero on Tron.
        code: i64,
        /// The node's message, safe to log.
        message: String,
        /// Further data, such as a contract's reason.
        data: Option<serde_json::Value>,
    },
    /// No answer has a quorum.
    #[error("{0}")]
    Disagreement(String),
}

/// The cause of a failed call. No class proves that a transaction will never be mined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ErrorClass {
    /// The same query will work later; a smaller one does not help.
    RateLimited,
    /// A smaller query may work.
    TooLarge,
    /// The endpoint is down or behind, or its error is not recognised.
    Unavailable,
    /// The node has no capacity for this query now.
    Busy,
    /// The node has deleted the block or its state.
    Pruned,
    /// The method is missing or switched off.
    Unsupported,
    /// The transaction or block does not exist.
    NotFound,
    /// The tip or fee rate is below the pool's minimum.
    Underpriced,
    /// The fee cap is below the base fee, which a higher tip does not fix.
    BelowBaseFee,
    /// The fee is too low to replace a pending transaction.
    ReplacementUnderpriced,
    /// The gas limit is below the transaction's minimum.
    GasTooLow,
    /// The pool takes no more transactions, or none from this sender until earlier ones are mined.
    PoolLimit,
    /// The sender cannot pay the amount and the fee.
    InsufficientFunds,
    /// Execution failed.
    Reverted,
    /// The node has seen this transaction before.
    Duplicate,
    /// The nonce or an input is used, by this transaction or another.
    Conflict,
    /// The transaction breaks another rule of the chain or the node.
    InvalidTransaction,
}

impl ErrorClass {
    /// Returns whether the cause lies with the endpoint, so that another one may succeed.
    pub(crate) const fn is_endpoint_fault(self) -> bool {
        matches!(
            self,
            Self::RateLimited
                | Self::TooLarge
                | Self::Unavailable
                | Self::Busy
                | Self::Pruned
                | Self::Unsupported
        )
    }
}

impl RpcError {
    /// Returns its cause.
    pub const fn class(&self) -> ErrorClass {
        match self {
            Self::RateLimited(_) => ErrorClass::RateLimited,
            Self::TooLarge(_) => ErrorClass::TooLarge,
            Self::Rejected { class, .. } => *class,
            Self::Unavailable(_) | Self::Invalid(_) | Self::Disagreement(_) => {
                ErrorClass::Unavailable
            }
        }
    }
}

/// Returns the error of a call with too few answers. It is a rejection only if `needed` endpoints
/// rejected the call, and has a rejection's class only if that many gave the same one.
pub fn too_few(answers: usize, needed: usize, errors: Vec<RpcError>) -> RpcError {
    let causes = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
    let summary = format!("{answers} of {needed} required endpoints answered: {causes}");
    let classes = Vec::from_iter(errors.iter().map(RpcError::class));
    let count = |class| classes.iter().filter(|other| **other == class).count();
    let is_agreed = |class| class != ErrorClass::Unavailable && count(class) >= needed;

    let mut rejections = errors;
    rejections.retain(|error| matches!(error, RpcError::Rejected { .. }));
    let rejected = rejections.len();
    let best = rejections.into_iter().max_by_key(|error| is_agreed(error.class()));
    if let Some(RpcError::Rejected { class, code, message, data }) = best
        && rejected >= needed
    {
        let class = if is_agreed(class) { class } else { ErrorClass::Unavailable };
        return RpcError::Rejected { class, code, message, data };
    }

    let prevents_quorum = |class| count(class) >= needed.saturating_sub(answers).max(1);
    if prevents_quorum(ErrorClass::RateLimited) {
        RpcError::RateLimited(summary)
    } else if prevents_quorum(ErrorClass::TooLarge) {
        RpcError::TooLarge(summary)
    } else {
        RpcError::Unavailable(summary)
    }
}
