//! Finds coins with `scantxoutset`. A node runs one scan at a time, and each takes minutes on the
//! main network, whatever the number of scripts.
//!
//! Fields and actions are those in the node's `help scantxoutset`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ::bitcoin::{OutPoint, Script, ScriptBuf, Txid};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::{
    coins::{COINBASE_MATURITY, Coin},
    node::{BlockId, Node, block_hash, fail_over, satoshi},
};
use crate::rpc::{Endpoint, ErrorClass, Priority, RpcError, too_few};

/// The most scripts in one call. They take 15 MB, and a node accepts 32 MiB (bitcoin/bitcoin,
/// `MAX_SIZE` in `src/httpserver.cpp`).
pub const MAX_SCRIPTS: usize = 200_000;
/// Just below the longest timeout of a call, so that it can be told from other failures.
const SCAN_TIMEOUT: Duration = Duration::from_secs(15 * 60 - 5);
const BUSY_PAUSE: Duration = Duration::from_secs(2);
/// The longest wait for other clients' scans.
const MAX_BUSY_WAIT: Duration = Duration::from_secs(15 * 60);

/// The block at which a scan read the confirmed coins, and those of each script.
pub(super) type ScannedCoins = (BlockId, BTreeMap<ScriptBuf, Vec<Coin>>);

#[derive(Deserialize)]
struct ScanReply {
    success: bool,
    height: u64,
    bestblock: String,
    unspents: Vec<Unspent>,
}

#[derive(Deserialize)]
struct Unspent {
    txid: String,
    vout: u32,
    #[serde(rename = "scriptPubKey")]
    script: String,
    amount: f64,
    height: u64,
    /// Older nodes do not report it.
    coinbase: Option<bool>,
}

impl Node {
    /// Returns the coins according to one endpoint.
    pub(super) async fn scan(&self, scripts: &[&Script]) -> Result<ScannedCoins, RpcError> {
        self.scan_from(0, scripts).await
    }

    /// Tries the endpoints in their configured order, from the one at `index` modulo their number.
    pub(super) async fn scan_from(
        &self,
        index: usize,
        scripts: &[&Script],
    ) -> Result<ScannedCoins, RpcError> {
        let descriptors = scripts.iter().map(|script| format!("raw({})", script.to_hex_string()));
        let params = &Value::from(vec![Value::from("start"), descriptors.collect()]);
        let scan = |endpoint: Endpoint| async move {
            endpoint.check_identity().await?;
            let reply = scan_when_idle(&endpoint, params).await.map_err(fail_over)?;
            reply.into_coins(&endpoint).await.map_err(fail_over)
        };

        let mut order = Vec::from_iter(self.endpoints().iter());
        let start = index.checked_rem(order.len()).unwrap_or(0);
        order.rotate_left(start);

        let mut errors = Vec::new();
        for endpoint in order {
            match scan(endpoint.with_priority(Priority::Search)).await {
                Ok(coins) => return Ok(coins),
                Err(error) => errors.push(error),
            }
        }
        Err(too_few(0, 1, errors))
    }
}

/// Waits for other clients' scans. Asking for their status saves sending the scripts each time.
async fn scan_when_idle(endpoint: &Endpoint, params: &Value) -> Result<ScanReply, RpcError> {
    let started = Instant::now();
    loop {
        let busy = match scan_or_abort(endpoint, params, SCAN_TIMEOUT).await {
            Err(error) if error.class() == ErrorClass::Busy => error,
            result => return result,
        };
        loop {
            if started.elapsed() >= MAX_BUSY_WAIT {
                return Err(busy);
            }
            sleep(BUSY_PAUSE).await;
            if !is_scanning(endpoint).await? {
                break;
            }
        }
    }
}

pub(super) async fn is_scanning(endpoint: &Endpoint) -> Result<bool, RpcError> {
    Ok(endpoint.call::<Option<IgnoredAny>>("scantxoutset", json!(["status"])).await?.is_some())
}

/// Aborts a scan that exceeds the limit, because the node would continue it and refuse all others.
async fn scan_or_abort(
    endpoint: &Endpoint,
    params: &Value,
    limit: Duration,
) -> Result<ScanReply, RpcError> {
    let scan = endpoint.call_within(SCAN_TIMEOUT.saturating_mul(2), "scantxoutset", params);
    if let Ok(result) = timeout(limit, scan).await {
        return result;
    }
    endpoint.call::<IgnoredAny>("scantxoutset", json!(["abort"])).await?;
    let name = endpoint.name();
    Err(RpcError::Unavailable(format!("{name}: scantxoutset timed out; use a faster node")))
}

impl ScanReply {
    async fn into_coins(self, endpoint: &Endpoint) -> Result<ScannedCoins, RpcError> {
        let coinbases = self.unmarked_coinbases(endpoint).await?;
        let malformed = || endpoint.invalid("scantxoutset was aborted or is malformed");
        if !self.success {
            return Err(malformed());
        }
        let hash = self.bestblock.parse().map_err(|_| malformed())?;

        let mut coins: BTreeMap<ScriptBuf, Vec<Coin>> = BTreeMap::new();
        for unspent in self.unspents {
            let txid = unspent.txid.parse().map_err(|_| malformed())?;
            let script = ScriptBuf::from_hex(&unspent.script).map_err(|_| malformed())?;
            coins.entry(script).or_default().push(Coin {
                outpoint: OutPoint { txid, vout: unspent.vout },
                value: satoshi(unspent.amount).ok_or_else(malformed)?,
                height: unspent.height,
                is_coinbase: unspent.coinbase.unwrap_or_else(|| coinbases.contains(&txid)),
            });
        }
        Ok((BlockId { height: self.height, hash }, coins))
    }

    /// Returns the coinbase txid of each block with a coin that may be immature without a mark.
    async fn unmarked_coinbases(&self, endpoint: &Endpoint) -> Result<BTreeSet<Txid>, RpcError> {
        #[derive(Deserialize)]
        struct Txids {
            tx: Vec<String>,
        }
        let recent = self.height.saturating_sub(COINBASE_MATURITY)..=self.height;
        let unmarked =
            self.unspents.iter().filter(|coin| coin.coinbase.is_none()).map(|coin| coin.height);
        let heights: BTreeSet<u64> = unmarked.filter(|height| recent.contains(height)).collect();

        let mut coinbases = BTreeSet::new();
        for height in heights {
            let hash = block_hash(endpoint, height).await?;
            let Txids { tx } = endpoint.call("getblock", json!([hash.to_string(), 1])).await?;
            coinbases.extend(tx.first().and_then(|txid| txid.parse::<Txid>().ok()));
        }
        Ok(coinbases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{bitcoin::test_node::TestNode, rpc::scripted};

    #[tokio::test(start_paused = true)]
    async fn slow_refusals_do_not_prolong_the_wait() {
        let (_, endpoints) = scripted::chain("bitcoin:regtest", &[10_000], |_, _, params| {
            let busy = r#"{"error": {"code": -8, "message": "Scan already in progress"}}"#;
            scripted::reply(200, if params[0] == "start" { busy } else { r#"{"result": null}"# })
        });
        let params = json!(["start", []]);
        let mut scan = Box::pin(scan_when_idle(endpoints.iter().next().unwrap(), &params));
        for _ in 0..20 {
            if let Some(result) = futures_util::FutureExt::now_or_never(&mut scan) {
                assert!(result.is_err_and(|error| error.class() == ErrorClass::Busy));
                return;
            }
            sleep(Duration::from_secs(300)).await;
        }
        panic!("the scan still waits after 100 minutes");
    }

    #[tokio::test]
    async fn a_scan_waits_for_that_of_another_client() {
        let node = TestNode::with_coin(6);
        node.state().is_scanning = true;
        Node::new(node.account().await.endpoints).scan(&[]).await.unwrap();
        assert_eq!(["start", "status", "abort"].map(|action| node.calls(action)), [2, 1, 0]);
    }

    #[tokio::test]
    async fn a_scan_that_times_out_is_aborted() {
        let node = TestNode::with_coin(6);
        let (endpoints, params) = (node.account().await.endpoints, json!(["start", []]));
        let limit = Duration::from_secs(1);
        let mut scan = Box::pin(scan_or_abort(endpoints.iter().next().unwrap(), &params, limit));
        assert!(futures_util::FutureExt::now_or_never(&mut scan).is_none());
        tokio::time::pause();
        tokio::time::advance(limit.saturating_mul(2)).await;
        tokio::time::resume();
        assert!(scan.await.is_err());
        assert_eq!(node.calls("abort"), 1);
    }
}
