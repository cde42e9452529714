//! Reads many balances from one endpoint, in one call where it runs creation code.
//!
//! A reading names the blocks whose state it shows. Some endpoints answer from their newest state
//! whichever block is asked for, so that block alone is no proof.

mod batch;
#[cfg(test)]
mod tests;

use std::{ops::RangeInclusive, time::Duration};

use alloy_primitives::{Address, B256, Bytes, U64, U256};
use alloy_sol_types::SolCall as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use self::batch::{BalanceQuery, BatchOutput};
use super::{
    fields,
    transaction::{balanceOfCall, to_amount},
};
use crate::{
    balances::{BlockRef, Reading},
    holdings::CONCURRENCY,
    rpc::{Endpoint, ErrorClass, RpcError},
};

/// The most balances in one call. Their code and output fit the limits of EIP-3860 and EIP-170.
pub const MAX_BALANCES: usize = 500;
/// The time after which an endpoint that refused a batch is asked for full ones again.
const LIMIT_LIFETIME: Duration = Duration::from_secs(600);
const BATCH_REPEATS: usize = 2;

#[derive(Deserialize)]
struct Quantity(#[serde(deserialize_with = "fields::quantity")] Option<U256>);

#[derive(Deserialize)]
struct Output(#[serde(deserialize_with = "fields::data")] Option<Bytes>);

/// The way in which an endpoint is asked for balances.
#[derive(Clone, Copy)]
enum Mode {
    /// Each call runs creation code that reads up to this many.
    Batches(usize),
    /// Each balance takes an ordinary call.
    Plain,
}

impl Mode {
    const fn half_of(batch: &[BalanceQuery]) -> Self {
        let size = batch.len() / 2;
        if size > 1 { Self::Batches(size) } else { Self::Plain }
    }
}

/// The balances of an EVM chain at one endpoint.
pub(crate) struct EvmBalances {
    endpoint: Endpoint,
    /// The time of the last refusal, and the mode that it left.
    fallback: Mutex<Option<(Instant, Mode)>>,
    /// The time of the last test of plain calls, and whether they ignored their block.
    ignores_blocks: Mutex<Option<(Instant, bool)>>,
}

impl EvmBalances {
    pub(crate) const fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, fallback: Mutex::new(None), ignores_blocks: Mutex::new(None) }
    }

    pub(crate) fn calls(&self, pairs: usize) -> usize {
        match self.mode() {
            Mode::Batches(size) => pairs.div_ceil(size),
            Mode::Plain => pairs,
        }
    }

    /// Reads balances. A failure resets the batch size: a load balancer with a lagging node refuses
    /// batches at random, and many small calls would hardly ever all succeed there.
    pub(crate) async fn read(
        &self,
        pairs: &[(ChainAddress, Asset)],
        at: &BlockRef,
    ) -> Result<Reading, RpcError> {
        let reading = self.read_in_parts(pairs, at).await;
        if matches!(&reading, Err(error) if error.class() == ErrorClass::Unavailable) {
            *self.fallback.lock() = None;
        }
        reading
    }

    async fn read_in_parts(
        &self,
        pairs: &[(ChainAddress, Asset)],
        at: &BlockRef,
    ) -> Result<Reading, RpcError> {
        let queries: Option<Vec<_>> = pairs.iter().copied().map(BalanceQuery::of).collect();
        let queries =
            queries.ok_or_else(|| self.endpoint.invalid("asked for another chain's balance"))?;
        // EIP-1898. A load balancer could answer a height from another branch.
        let by_hash = at.hash.as_ref().map(|hash| json!({"blockHash": hash}));
        let block = &by_hash.unwrap_or_else(|| json!(U64::from(at.height)));

        let mut amounts = Vec::with_capacity(queries.len());
        let mut heights = Vec::new();
        let mut mode = self.mode();
        while let Some(rest @ [first, ..]) = queries.get(amounts.len()..) {
            let Mode::Batches(size) = mode else {
                let (span, found) = self.read_plainly(rest, block, at.height).await?;
                heights.extend([*span.start(), *span.end()]);
                amounts.extend(found);
                break;
            };
            let batch = rest.get(..size).unwrap_or(rest);
            match self.read_despite_lag(batch, block).await? {
                BatchOutput::Amounts(height, found) => {
                    heights.push(height);
                    amounts.extend(found);
                }
                BatchOutput::Refused if !self.runs_batches(*first, block).await? => {
                    mode = self.fall_back(Mode::Plain);
                }
                BatchOutput::TooLarge | BatchOutput::Refused => {
                    mode = self.fall_back(Mode::half_of(batch));
                }
            }
        }

        let low = heights.iter().copied().min().unwrap_or(at.height);
        let high = heights.iter().copied().max().unwrap_or(at.height);
        let hash = if low == at.height && high == at.height { at.hash.clone() } else { None };
        Ok(Reading { heights: low..=high, hash, amounts })
    }

    /// Reads each balance with a call of its own. Also returns the heights between which they lie.
    async fn read_plainly(
        &self,
        queries: &[BalanceQuery],
        block: &Value,
        height: u64,
    ) -> Result<(RangeInclusive<u64>, Vec<Option<Amount>>), RpcError> {
        if !self.ignores_blocks().await? {
            return Ok((height..=height, self.read_each(queries, block).await?));
        }

        let before: U64 = self.endpoint.call("eth_blockNumber", json!([])).await?;
        let amounts = self.read_each(queries, &json!("latest")).await?;
        let after: U64 = self.endpoint.call("eth_blockNumber", json!([])).await?;
        Ok((before.min(after).to()..=before.max(after).to(), amounts))
    }

    async fn read_each(
        &self,
        queries: &[BalanceQuery],
        block: &Value,
    ) -> Result<Vec<Option<Amount>>, RpcError> {
        let reads = Vec::from_iter(queries.iter().map(|query| self.read_one(*query, block)));
        stream::iter(reads).buffered(CONCURRENCY).try_collect().await
    }

    /// Returns whether a plain call gets an answer for a block that does not exist.
    async fn ignores_blocks(&self) -> Result<bool, RpcError> {
        let known = *self.ignores_blocks.lock();
        if let Some((at, ignores)) = known
            && at.elapsed() < LIMIT_LIFETIME
        {
            return Ok(ignores);
        }

        let block = json!({"blockHash": B256::repeat_byte(1)});
        let calls =
            [("eth_getBalance", json!(Address::ZERO)), ("eth_call", json!({"to": Address::ZERO}))];
        let mut ignores = false;
        for (method, subject) in calls {
            match self.endpoint.call::<Value>(method, json!([subject, block])).await {
                Ok(answer) => ignores |= answer.is_string(),
                Err(error @ RpcError::Rejected { .. })
                    if error.class() != ErrorClass::RateLimited => {}
                Err(error) => return Err(error),
            }
        }
        *self.ignores_blocks.lock() = Some((Instant::now(), ignores));
        Ok(ignores)
    }

    fn mode(&self) -> Mode {
        match *self.fallback.lock() {
            Some((at, mode)) if at.elapsed() < LIMIT_LIFETIME => mode,
            _ => Mode::Batches(MAX_BALANCES),
        }
    }

    /// Keeps a mode for later reads too, and returns it.
    fn fall_back(&self, mode: Mode) -> Mode {
        *self.fallback.lock() = Some((Instant::now(), mode));
        mode
    }

    /// Returns whether the endpoint runs even the smallest batch. Nodes have no common error for a
    /// missing block or a refused creation call, so a plain call first rules out the former.
    async fn runs_batches(&self, query: BalanceQuery, block: &Value) -> Result<bool, RpcError> {
        self.read_one(query, block).await?;
        Ok(matches!(self.read_batch(&[query], block).await?, BatchOutput::Amounts(..)))
    }

    /// Repeats a refused batch, because a load balancer may have chosen a node without the block.
    async fn read_despite_lag(
        &self,
        queries: &[BalanceQuery],
        block: &Value,
    ) -> Result<BatchOutput, RpcError> {
        for _ in 0..BATCH_REPEATS {
            match self.read_batch(queries, block).await? {
                BatchOutput::Refused => {}
                output => return Ok(output),
            }
        }
        self.read_batch(queries, block).await
    }

    async fn read_batch(
        &self,
        queries: &[BalanceQuery],
        block: &Value,
    ) -> Result<BatchOutput, RpcError> {
        let params = json!([{"data": batch::code(queries)}, block]);
        match self.endpoint.call("eth_call", params).await {
            Ok(Output(output)) => Ok(batch::decode(queries, &output.unwrap_or_default())),
            Err(error) => match (error.class(), &error) {
                // The code itself can fail only for lack of gas.
                (ErrorClass::TooLarge | ErrorClass::Reverted, _) => Ok(BatchOutput::TooLarge),
                (ErrorClass::Pruned, _) => Err(error),
                (_, RpcError::Rejected { .. }) => Ok(BatchOutput::Refused),
                _ => Err(error),
            },
        }
    }

    async fn read_one(
        &self,
        BalanceQuery { owner, token }: BalanceQuery,
        block: &Value,
    ) -> Result<Option<Amount>, RpcError> {
        let malformed = || self.endpoint.invalid("a balance is malformed");
        let Some(token) = token else {
            let Quantity(wei) = self.endpoint.call("eth_getBalance", json!([owner, block])).await?;
            return Ok(Some(to_amount(wei.ok_or_else(malformed)?)));
        };
        let data = Bytes::from(balanceOfCall { owner }.abi_encode());
        match self.endpoint.call("eth_call", json!([{"to": token, "data": data}, block])).await {
            Ok(Output(output)) => {
                Ok(output.ok_or_else(malformed)?.first_chunk().copied().map(Amount::from_be_bytes))
            }
            Err(error) if error.class() == ErrorClass::Reverted => Ok(None),
            Err(error) => Err(error),
        }
    }
}
