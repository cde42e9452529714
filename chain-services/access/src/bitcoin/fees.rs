//! Reads the market's fee rate: the nodes' estimate, or else the rate of recent blocks.

use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;

use super::node::{BlockId, satoshi};
use crate::rpc::{Answers, Endpoint, Endpoints, RpcError, reached_by, too_few};

/// The number of blocks within which an attempt should confirm.
pub(super) const TARGET_BLOCKS: u64 = 3;
/// The number of blocks whose rates replace a missing estimate.
const RECENT_BLOCKS: usize = 6;

/// Fee rates in satoshi per 1,000 virtual bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct FeeRates {
    /// The rate to offer, which is at least the mempool's minimum.
    pub(super) market: u64,
    /// The rate that a replacement adds to the fee that it replaces.
    pub(super) incremental: u64,
    pub(super) has_estimate: bool,
}

/// The rates that a node's mempool demands.
struct MempoolRates {
    minimum: u64,
    incremental: u64,
}

/// Reads the fee rates of one chain.
#[derive(Default)]
pub(super) struct FeeReader {
    /// The rate of the blocks up to a tip, while there is no estimate.
    fallback: Mutex<Option<(BlockId, u64)>>,
}

impl FeeReader {
    pub(super) async fn read(
        &self,
        endpoints: &Endpoints,
        tip: BlockId,
    ) -> Result<FeeRates, RpcError> {
        let MempoolRates { minimum, incremental } = ranked_mempool_rates(endpoints).await?;
        let estimate = endpoints.ranked(estimate).await?;

        let mut fallback = self.fallback.lock().await;
        let rate = match (estimate, *fallback) {
            (Some(rate), _) => rate,
            (None, Some((known, rate))) if known == tip => rate,
            (None, _) => endpoints.ranked(|endpoint| recent_rate(endpoint, tip.height)).await?,
        };
        let market = rate.max(minimum);

        if estimate.is_none() && fallback.is_none() {
            tracing::warn!(
                satoshi_per_vbyte = market.div_ceil(1_000),
                "the Bitcoin endpoints have no fee estimate, so recent blocks set the rate; raise min_fee_rate if it is too low"
            );
        }
        *fallback = estimate.is_none().then_some((tip, rate));
        Ok(FeeRates { market, incremental, has_estimate: estimate.is_some() })
    }
}

/// Ranks each rate by itself, so that an endpoint cannot pair a plausible one with an extreme one.
async fn ranked_mempool_rates(endpoints: &Endpoints) -> Result<MempoolRates, RpcError> {
    let Answers { values, errors } = endpoints.answers(mempool_rates).await;
    let quorum = endpoints.quorum();
    let minimum = reached_by(quorum, values.iter().map(|rates| rates.minimum));
    let incremental = reached_by(quorum, values.iter().map(|rates| rates.incremental));
    match (minimum, incremental) {
        (Some(minimum), Some(incremental)) => Ok(MempoolRates { minimum, incremental }),
        _ => Err(too_few(values.len(), quorum, errors)),
    }
}

async fn mempool_rates(endpoint: Endpoint) -> Result<MempoolRates, RpcError> {
    #[derive(Deserialize)]
    struct Mempool {
        mempoolminfee: f64,
        /// Older nodes do not report it.
        incrementalrelayfee: Option<f64>,
    }
    let mempool: Mempool = endpoint.call("getmempoolinfo", json!([])).await?;
    let incremental = mempool.incrementalrelayfee.and_then(satoshi);
    Ok(MempoolRates {
        minimum: satoshi(mempool.mempoolminfee).unwrap_or(0),
        incremental: incremental.unwrap_or(0),
    })
}

pub(super) async fn estimate(endpoint: Endpoint) -> Result<Option<u64>, RpcError> {
    #[derive(Deserialize)]
    struct Estimate {
        feerate: Option<f64>,
    }
    // A new node has no estimate, and one without a mempool refuses the call.
    match endpoint.call("estimatesmartfee", json!([TARGET_BLOCKS])).await {
        Ok(Estimate { feerate }) => Ok(feerate.and_then(satoshi)),
        Err(RpcError::Rejected { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the 10th, 25th, 50th, 75th and 90th percentile of a block's rates per virtual byte (the
/// node's `help getblockstats`).
pub(super) async fn block_rates(endpoint: &Endpoint, height: u64) -> Result<[u64; 5], RpcError> {
    #[derive(Deserialize)]
    struct Stats {
        feerate_percentiles: [u64; 5],
    }
    let params = json!([height, ["feerate_percentiles"]]);
    Ok(endpoint.call::<Stats>("getblockstats", params).await?.feerate_percentiles)
}

/// Returns the median of the recent blocks' median rates, or zero if none is known.
async fn recent_rate(endpoint: Endpoint, tip: u64) -> Result<u64, RpcError> {
    let mut rates = Vec::new();
    for height in (1..=tip).rev().take(RECENT_BLOCKS) {
        match block_rates(&endpoint, height).await {
            // An empty block says nothing about the market.
            Ok([.., 0]) => {}
            Ok([_, _, median, ..]) => rates.push(median),
            // Payments must not depend on this method, which an endpoint may not allow.
            Err(_) => break,
        }
    }
    rates.sort_unstable();
    Ok(rates.get(rates.len().saturating_sub(1) / 2).map_or(0, |rate| rate.saturating_mul(1_000)))
}
