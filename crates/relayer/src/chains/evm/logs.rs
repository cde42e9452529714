//! Reads event logs. Providers limit the blocks, contracts and results of a query in different
//! ways, so a refused query is split.

use std::time::Duration;

use alloy_primitives::{Address, B256, Bytes, U64};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::chains::rpc::{Endpoint, RpcError};

/// The blocks that are read again, in case a reorg has replaced them.
const OVERLAP: u64 = 128;
/// The number of successful queries after which a longer range is tried.
const GROWTH_INTERVAL: u8 = 8;
/// The most queries in a row that may time out or fail before a scan gives up.
const MAX_FAILURES: u8 = 3;
/// The pause after a failed query.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Log {
    pub(super) address: Address,
    pub(super) topics: Vec<B256>,
    pub(super) data: Bytes,
    pub(super) transaction_hash: B256,
    log_index: U64,
}

/// Returns these contracts' events in one block, in their order.
pub(super) async fn of_block(
    endpoint: &Endpoint,
    block: B256,
    contracts: &[Address],
    events: &[B256],
) -> Result<Vec<Log>, RpcError> {
    let (mut parts, mut all) = (vec![contracts], Vec::<Log>::new());
    // An empty list would match every contract.
    while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
        let filter = json!([{"blockHash": block, "address": part, "topics": [events]}]);
        match endpoint.call::<Vec<Log>>("eth_getLogs", filter).await {
            Ok(logs) => all.extend(logs),
            Err(RpcError::Rejected { .. }) if part.len() > 1 => {
                parts.extend(<[_; 2]>::from(part.split_at(part.len() / 2)));
            }
            Err(error) => return Err(error),
        }
    }
    all.sort_by_key(|log| log.log_index);
    Ok(all)
}

/// Returns all events of these transactions of a block, from their receipts.
pub(super) async fn of_transactions(
    endpoint: &Endpoint,
    block: B256,
    hashes: Vec<B256>,
) -> Result<Vec<Log>, RpcError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Receipt {
        block_hash: B256,
        logs: Vec<Log>,
    }
    let mut all = Vec::new();
    for hash in hashes {
        let receipt: Option<Receipt> =
            endpoint.call("eth_getTransactionReceipt", json!([hash])).await?;
        let receipt = receipt.filter(|receipt| receipt.block_hash == block);
        all.extend(receipt.ok_or_else(|| endpoint.invalid("a transaction has no receipt"))?.logs);
    }
    Ok(all)
}

/// A scan of one endpoint's logs, which later calls continue.
#[derive(Debug)]
pub(super) struct LogScan {
    endpoint: Endpoint,
    first: u64,
    next: u64,
    /// The number of blocks in a query.
    span: u64,
}

impl LogScan {
    pub(super) const fn new(endpoint: Endpoint, first: u64) -> Self {
        Self { endpoint, first, next: first, span: u64::MAX }
    }

    /// Passes the logs with these topics up to block `last` to `take`, with the last block read.
    /// Some are passed twice.
    pub(super) async fn advance(
        &mut self,
        topics: &Value,
        last: u64,
        take: &(dyn Fn(Vec<Log>, u64) + Sync),
    ) -> Result<(), RpcError> {
        self.endpoint.check_identity().await?;
        let (mut successes, mut failures) = (0_u8, 0_u8);
        while self.next <= last {
            let end = last.min(self.next.saturating_add(self.span.saturating_sub(1)));
            let (from, to) = (U64::from(self.next), U64::from(end));
            let filter = json!([{"fromBlock": from, "toBlock": to, "topics": topics}]);
            let half = end.saturating_sub(self.next).div_ceil(2);
            match self.endpoint.call("eth_getLogs", filter).await {
                Ok(logs) => {
                    take(logs, end);
                    (successes, failures) = (successes.wrapping_add(1), 0);
                    if successes % GROWTH_INTERVAL == 0 {
                        self.span = self.span.saturating_mul(2);
                    }
                    let Some(next) = end.checked_add(1) else { break };
                    self.next = next;
                }
                Err(RpcError::Rejected { .. }) if half > 0 => (self.span, successes) = (half, 0),
                // A range that is too long can also time out, or give too large a response.
                Err(RpcError::Unavailable(_)) if failures < MAX_FAILURES => {
                    (self.span, failures) = (half.div_ceil(8).max(1), failures.saturating_add(1));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        self.next = last.saturating_sub(OVERLAP).max(self.first);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use quorate_policy::chain::Address as ChainAddress;

    use super::*;
    use crate::chains::scripted_chain;

    fn log(index: u64) -> Value {
        json!({"address": Address::ZERO, "topics": [], "data": "0x", "transactionHash": B256::ZERO, "logIndex": U64::from(index)})
    }

    async fn endpoint(script: fn(&Value) -> Value) -> Endpoint {
        let wallet = (ChainAddress::Ethereum([1; 20]), [].as_slice());
        let account =
            scripted_chain::account("ethereum:1", wallet, move |_, it| script(&it[0])).await;
        account.endpoints.iter().next().unwrap().clone()
    }

    #[tokio::test]
    async fn a_refused_range_is_split_and_no_block_is_skipped() {
        let endpoint = endpoint(|filter| {
            let [from, to] = ["fromBlock", "toBlock"]
                .map(|key| U64::deserialize(&filter[key]).unwrap().to::<u64>());
            if (from..to).count() >= 100 {
                return json!({"code": -32005, "message": "query returned more than 10000 results"});
            }
            (from..=to).map(log).collect()
        });
        let found = Mutex::new(Vec::new());
        let take = |logs: Vec<Log>, _| {
            found.lock().unwrap().extend(logs.iter().map(|it| it.log_index.to::<u64>()));
        };
        LogScan::new(endpoint.await, 7).advance(&json!([]), 2_000, &take).await.unwrap();
        assert_eq!(*found.lock().unwrap(), Vec::from_iter(7..=2_000));
    }

    #[tokio::test]
    async fn a_refused_list_of_contracts_is_split() {
        let endpoint =
            endpoint(|filter| match Vec::<Address>::deserialize(&filter["address"]).unwrap()[..] {
                [only] => json!([log(only[0].into())]),
                _ => json!({"code": -32602, "message": "too many addresses"}),
            });
        let contracts = [1, 2, 3].map(Address::repeat_byte);
        let logs = of_block(&endpoint.await, B256::ZERO, &contracts, &[]).await.unwrap();
        assert_eq!(Vec::from_iter(logs.iter().map(|it| it.log_index.to::<u8>())), [1, 2, 3]);
    }
}
