//! An earlier request that spends the same nonce or coins as the request being evaluated.
//!
//! The ledger supplies it, and the evaluator decides whether its approvals carry over.

use crate::chains::intent::SignedIntent;
use crate::rules::statement::SignedStatement;

/// A request that the current one may replace, with its approvals; see
/// [`version`](crate::conflict::version).
#[derive(Clone, Debug)]
pub struct EarlierRequest {
    /// The earlier request.
    pub signed: SignedIntent,
    /// The statements about it. May be empty if the caller passes them with those of the current
    /// request.
    pub approvals: Vec<SignedStatement>,
    /// The time at which it was first seen, in Unix milliseconds.
    pub first_seen_ms: u64,
}
