//! Chooses the idempotency key of a sweep.
//!
//! Unchanged books lead to at most one paid sweep a day, in any number of passes and processes. A
//! key is `BASE/TRY`. The base follows from the address, the asset, its latest entry in the books
//! (a *row*) and the day. The next try is used only after the previous one has stopped without
//! paying.

use quorate_client::{Client, Error, Fix, TransferState, TransferStatus};
use quorate_formats::payouts::derived_key;

use super::summary::SkipReason;

const DAY_MS: u64 = 86_400_000;
/// The most tries with one base. Their pauses add up to most of a day.
const MAX_TRIES: u32 = 11;
const MINUTE_MS: u64 = 60_000;

/// The result of the search for a sweep's idempotency key.
pub(super) enum NextKey {
    Unused(String),
    /// An earlier sweep rules out another one.
    Skip(SkipReason),
}

/// Returns today's base for an asset. `version` identifies the balance, as its latest row does.
/// Later releases must derive the same, or an upgrade repeats the day's sweeps.
pub(super) fn base_key(account: &str, asset: &str, version: &str, now_ms: u64) -> String {
    let day = (now_ms / DAY_MS).to_string();
    derived_key("sweep", &[account, asset, version, &day])
}

/// Returns the first unused key with this base, or the reason against another sweep.
pub(super) async fn next_key(
    client: &Client,
    initiator: &str,
    base: &str,
    now_ms: u64,
) -> Result<NextKey, Error> {
    for number in 0..MAX_TRIES {
        let key = format!("{base}/{number}");
        let earlier = match client.transfer_by_key(initiator, &key).await {
            Ok(status) => status,
            Err(Error::Fix(Fix::Unknown { .. })) => return Ok(NextKey::Unused(key)),
            Err(error) => return Err(error),
        };

        if earlier.state == TransferState::Final {
            return Ok(NextKey::Skip(SkipReason::AlreadySwept));
        }
        if is_open(&earlier) {
            return Ok(NextKey::Skip(SkipReason::OpenTransfer));
        }
        let retry_ms = earlier.updated_ms.saturating_add(pause_ms(number));
        if has_failed_on_chain(&earlier) || now_ms < retry_ms {
            return Ok(NextKey::Skip(SkipReason::FailedEarlier));
        }
    }
    Ok(NextKey::Skip(SkipReason::FailedEarlier))
}

/// Returns the pause after the try with this number: none, then 1, 3, 7 minutes and so on.
const fn pause_ms(number: u32) -> u64 {
    let minutes = 2_u64.saturating_pow(number).saturating_sub(1);
    minutes.saturating_mul(MINUTE_MS)
}

/// Returns whether a transfer is on its way. One in the state `unknown` does not count: that state
/// can last a week, and a second sweep would only move the same funds to the same address.
pub(super) const fn is_open(status: &TransferStatus) -> bool {
    !status.state.has_ended() && !matches!(status.state, TransferState::Unknown)
}

/// Returns whether a sweep was mined and moved nothing. Another would probably waste its fee too.
fn has_failed_on_chain(status: &TransferStatus) -> bool {
    matches!(status.problem.as_deref(), Some("reverted" | "no_token_transfer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_changes_with_the_address_the_asset_the_row_and_the_day_only() {
        let first = base_key("deposits/7", "native", "row", 0);
        assert_eq!(first, "sweep/a4d6180990c882c53d28b9fac29a55f8");
        assert_eq!(first, base_key("deposits/7", "native", "row", DAY_MS - 1));
        for other in [
            base_key("deposits/8", "native", "row", 0),
            base_key("deposits/7", "token", "row", 0),
            base_key("deposits/7", "native", "next", 0),
            base_key("deposits/7", "native", "row", DAY_MS),
        ] {
            assert_ne!(first, other);
        }
    }
}
