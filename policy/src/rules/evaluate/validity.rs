//! Checks a transaction's own expiration against the evaluating party's clock.

use super::reason::{Code, Reason};
use super::request::Request;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::time::format_utc;
use crate::chains::payload::transaction_of;

/// Returns the time at which the transaction expires, or `u64::MAX`. Denies one that is dated ahead
/// of `signing_ms`, the earliest time of signing: whoever holds it could execute it much later,
/// after the limits have refilled or the policy has changed.
pub(super) fn check(
    request: &Request<'_>,
    raw: &[u8],
    signing_ms: u64,
    denials: &mut Vec<Reason>,
) -> u64 {
    let Some(validity) = request.wallet.chain.implementation().validity(transaction_of(raw)) else {
        return u64::MAX;
    };
    if validity.from_ms > signing_ms.saturating_add(MAX_SKEW_MS) {
        let message = format!(
            "the transaction is dated ahead: it expires at {}, and the chain accepts it only from {}",
            format_utc(validity.until_ms),
            format_utc(validity.from_ms)
        );
        let remedy = "set an earlier expiration, and check the clock of the machine that built it";
        denials.push(Reason::new(Code::FromTheFuture, message).remedy(remedy));
    }
    validity.until_ms
}
