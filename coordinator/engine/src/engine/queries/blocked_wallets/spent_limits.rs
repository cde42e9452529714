//! Finds the wallets whose rolling limit is spent.
//!
//! A counter alone does not show that: several rules may bound it, each for other payments. So a
//! request that a limit has denied or holds up is evaluated again, for as long as it would not pass.
//!
//! A *suspect* is such a request. It shows a spent limit only if [`is_spent`] holds for it.

use std::collections::BTreeMap;

use quorate_coordinator_store::{
    failure::from_store,
    state::State,
    store::{Record, RequestId, StoreError, lists::Query},
    transfer_machine::{TransferState, is_being_closed, is_ready},
};
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, Wallet, units::format::format_amount},
    id::WalletId,
    limit_counter::{CountedQuantity, LimitCounter},
};
use quorate_proto::{convert::protocol, v1::Failure};

use super::{BlockedWallets, Cause, Queries};
use crate::{clock, intake};

/// The most denied requests that one check reads, newest first.
const MAX_DENIALS: u32 = 32;
/// The age up to which they are read, in milliseconds. It covers the closing of a transfer.
const RECENT_MS: u64 = 30_000;
/// The stall from which a limit may be denying the attempts of a transfer, in milliseconds.
const STALL_MS: u64 = 5_000;

/// The denied request that shows each spent limit, by wallet; `None` before the first check.
#[derive(Default)]
pub(super) struct Denials(Option<BTreeMap<WalletId, RequestId>>);

/// Returns whether spending has used up a limit, rather than a request being too large for it. The
/// tenth is that of the alert `QuorateLimitNearlySpent`.
fn is_spent(limit: Amount, left: Amount, asked: Amount) -> bool {
    let is_nearly_spent = limit.scaled_floor(1, 10).is_some_and(|tenth| left <= tenth);
    // A transfer of tokens may ask nothing of the coin's limit until its fee is known.
    let asked = asked.max(Amount::from_u64(1));
    is_nearly_spent && left < asked && asked <= limit
}

/// Returns the asset whose amounts a counter sums; `None` if it counts requests.
fn summed_asset(counter: &LimitCounter) -> Option<Asset> {
    match counter.counted() {
        CountedQuantity::Amounts => Asset::parse(counter.scope().splitn(3, '/').nth(2)?).ok(),
        CountedQuantity::Requests => None,
    }
}

impl Queries {
    /// Returns the requests that may show a spent limit: denied ones, those in `waiting`, and
    /// stalled transfers.
    async fn suspects(
        &self,
        denials: &Denials,
        waiting: Vec<RequestId>,
    ) -> Result<Vec<RequestId>, Failure> {
        // The first check also finds the denials from before this coordinator's start.
        let from_ms =
            if denials.0.is_some() { clock::now_ms().saturating_sub(RECENT_MS) } else { 0 };
        let state = Some(State::Denied);
        let query = Query { state, from_ms, limit: MAX_DENIALS, ..Query::default() };

        let mut suspects = Vec::new();
        for status in self.page(query).await?.requests {
            if status.reasons.iter().any(intake::is_limit) {
                suspects.push(protocol::request_id("request_id", &status.request_id)?);
            }
        }
        suspects.extend(denials.0.iter().flat_map(BTreeMap::values));
        suspects.extend(waiting);

        // A denied attempt is not stored, so only the stall of its transfer shows it. A signed
        // transfer may only be waiting for a block.
        for id in self.requests.heads_stalled_for(STALL_MS) {
            let head = self.transfers.find(id).await.map_err(from_store)?;
            if head.is_some_and(|transfer| transfer.state == TransferState::Approved) {
                suspects.push(id);
            }
        }
        Ok(suspects)
    }

    /// Returns the wallets that a spent limit blocks. `waiting` has transfers that wait for a limit.
    pub(super) async fn spent_limits(
        &self,
        document: &Document,
        denials: &mut Denials,
        waiting: Vec<RequestId>,
    ) -> Result<BlockedWallets, Failure> {
        let suspects = self.suspects(denials, waiting).await?;

        let mut blocked = BlockedWallets::new();
        let mut denied = BTreeMap::new();
        for id in suspects {
            let record = match self.store.request(id).await {
                Err(StoreError::NotFound | StoreError::Archived { .. }) => continue,
                record => record.map_err(from_store)?,
            };
            let Some(wallet) = intake::wallet(document, &record.status.wallet) else { continue };
            let key = (wallet.id.clone(), Cause::LimitSpent);
            if !blocked.contains_key(&key)
                && let Some(message) = self.spent_limit(document, wallet, &record).await?
            {
                blocked.insert(key, message);
                if record.state == State::Denied || is_being_closed(&record) {
                    denied.insert(wallet.id.clone(), id);
                }
            }
        }
        denials.0 = Some(denied);
        Ok(blocked)
    }

    /// Describes a spent limit that a request would exceed now.
    async fn spent_limit(
        &self,
        document: &Document,
        wallet: &Wallet,
        record: &Record,
    ) -> Result<Option<String>, Failure> {
        let key = self.key_lifecycle.keys().of_wallet(wallet);
        let nodes = self.requests.reachable_nodes(key.as_deref());
        let has_quorum = nodes.up.len() >= usize::from(nodes.threshold);

        for (demand, usage) in self.limits_used(record).await? {
            // Payments to other recipients go on.
            if demand.meter.scope().starts_with("destination/") {
                continue;
            }

            // Without a quorum no limit has anything left, which is reported by itself.
            let unspent = demand.limit.saturating_sub(usage.used());
            let left = if has_quorum { usage.left(demand.limit) } else { unspent };

            let asset = summed_asset(&demand.meter);
            let mut asked = demand.asked;
            // The transfer fits, but the fee of its attempt may not.
            if is_ready(&record.status) && asset == Some(Asset::Native) {
                asked = asked.saturating_add(wallet.max_fee).min(demand.limit);
            }

            if is_spent(demand.limit, left, asked) {
                let left = match asset {
                    Some(asset) => format_amount(document, wallet.chain, asset, left),
                    None => format!("{left} transactions"),
                };
                return Ok(Some(format!("the {} is spent: it has {left} left", demand.name)));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_spent_only_if_little_is_left_and_the_request_could_ever_fit() {
        for (limit, left, asked, expected) in [
            (100, 10, 11, true),
            (100, 10, 10, false),
            (100, 11, 12, false),
            (100, 0, 101, false),
            (100, 0, 0, true),
            (5, 0, 1, true),
            (0, 0, 1, false),
        ] {
            let [limit, left, asked] = [limit, left, asked].map(Amount::from_u64);
            assert_eq!(is_spent(limit, left, asked), expected, "{limit} {left} {asked}");
        }
    }
}
