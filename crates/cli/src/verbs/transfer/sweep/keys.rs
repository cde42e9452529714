//! Chooses the idempotency key of a sweep.
//!
//! Unchanged books lead to at most one paid sweep a day, in any number of passes and processes. The
//! key follows from the address, the asset, its latest row and the day, and only a sweep that has
//! stopped without paying gets a successor.

use quorate_client::{Client, Error, Fix, TransferState, TransferStatus};

use super::summary::SkipReason;
use crate::payouts::derived_key;

const DAY_MS: u64 = 86_400_000;
/// The most sweeps under one key. Their pauses add up to most of a day.
const MAX_TRIES: u32 = 11;
const MINUTE_MS: u64 = 60_000;

/// Returns the start of the keys of today's sweeps of an asset from these rows.
pub(super) fn base_key(account: &str, asset: &str, rows: &str, now_ms: u64) -> String {
    derived_key("sweep", &[account, asset, rows, &(now_ms / DAY_MS).to_string()])
}

/// Returns the first unused key with this start, or the reason against another sweep.
pub(super) async fn next_key(
    client: &Client,
    initiator: &str,
    base: &str,
    now_ms: u64,
) -> Result<Result<String, SkipReason>, Error> {
    for number in 0..MAX_TRIES {
        let key = format!("{base}/{number}");
        let status = match client.transfer_by_key(initiator, &key).await {
            Err(Error::Fix(Fix::Unknown { .. })) => return Ok(Ok(key)),
            found => found?,
        };
        let pause_ms = 2_u64.saturating_pow(number).saturating_sub(1).saturating_mul(MINUTE_MS);
        match status.state {
            TransferState::Final => return Ok(Err(SkipReason::AlreadySwept)),
            _ if is_open(&status) => return Ok(Err(SkipReason::OpenTransfer)),
            _ if has_failed_on_chain(&status)
                || now_ms < status.updated_ms.saturating_add(pause_ms) =>
            {
                break;
            }
            _ => {}
        }
    }
    Ok(Err(SkipReason::FailedEarlier))
}

/// Returns whether a transfer is on its way. An unknown one may stay so for a week, and a second
/// sweep beside it would only move the same funds to the same address.
pub(super) const fn is_open(status: &TransferStatus) -> bool {
    !status.state.has_ended() && !matches!(status.state, TransferState::Unknown)
}

/// Returns whether another try would probably waste its fee too.
fn has_failed_on_chain(status: &TransferStatus) -> bool {
    matches!(status.problem.as_deref(), Some("reverted" | "no_token_transfer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_changes_with_the_address_the_asset_the_row_and_the_day_only() {
        let first = base_key("deposits/7", "native", "row", 0);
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
