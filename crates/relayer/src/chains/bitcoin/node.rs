//! Calls to Bitcoin Core's JSON-RPC API.

use std::{collections::BTreeMap, time::Duration};

use ::bitcoin::{
    Amount, Block, BlockHash, OutPoint, Script, ScriptBuf, Transaction, Txid,
    consensus::encode::deserialize_hex, constants::genesis_block,
};
use quorate_policy::chain::{Chain, Network};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::coins::Coin;
use crate::chains::rpc::{Endpoint, Endpoints, RpcError};

/// The number of blocks within which an attempt should confirm.
pub(super) const TARGET_BLOCKS: u64 = 3;
/// The depth from which a coinbase output can be spent.
const COINBASE_MATURITY: u64 = ::bitcoin::constants::COINBASE_MATURITY as u64;
const SCAN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// `RPC_INVALID_ADDRESS_OR_KEY`, which also means "not in the mempool".
const NOT_FOUND: i64 = -5;
/// `RPC_VERIFY_ALREADY_IN_UTXO_SET`.
const ALREADY_CONFIRMED: i64 = -27;

/// A block's position and hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockId {
    pub(super) height: u64,
    pub(super) hash: BlockHash,
}

impl BlockId {
    /// Returns the confirmations of a block at this height, if this block is the tip.
    pub(super) const fn confirmations_of(self, height: u64) -> u64 {
        self.height.saturating_add(1).saturating_sub(height)
    }
}

/// Fee rates in satoshi per 1,000 virtual bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct FeeRates {
    /// The estimate or the mempool's minimum, whichever is higher.
    pub(super) market: u64,
    /// The rate that a replacement adds to the fee that it replaces.
    pub(super) incremental: u64,
}

/// The endpoints of a Bitcoin network.
#[derive(Clone, Debug)]
pub(super) struct Node(Endpoints);

#[derive(Deserialize)]
struct UnspentOutput {
    confirmations: u64,
    value: f64,
    coinbase: bool,
}

pub(super) async fn identify(endpoint: Endpoint, chain: Chain) -> Result<bool, RpcError> {
    use ::bitcoin::Network as Known;
    #[derive(Deserialize)]
    struct Info {
        chain: String,
        initialblockdownload: bool,
    }
    let info: Info = endpoint.call("getblockchaininfo", json!([])).await?;
    let networks: &[Known] = match chain {
        Chain::Bitcoin(Network::Mainnet) => &[Known::Bitcoin],
        Chain::Bitcoin(Network::Signet) => &[Known::Signet],
        Chain::Bitcoin(Network::Testnet) => &[Known::Testnet, Known::Testnet4],
        // A private chain may have any genesis block, and may be idle for days.
        _ => return Ok(info.chain == "regtest"),
    };
    let genesis = block_hash(&endpoint, 0).await?;
    let is_known = networks.iter().any(|network| genesis_block(*network).block_hash() == genesis);
    if is_known && info.initialblockdownload {
        return Err(RpcError::Invalid("the node is still downloading blocks".to_owned()));
    }
    Ok(is_known)
}

pub(super) async fn broadcast(endpoint: Endpoint, signed: Vec<u8>) -> Result<(), RpcError> {
    match endpoint.call("sendrawtransaction", json!([hex::encode(signed)])).await {
        Ok(IgnoredAny) | Err(RpcError::Rejected { code: ALREADY_CONFIRMED, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

impl Node {
    pub(super) const fn new(endpoints: Endpoints) -> Self {
        Self(endpoints)
    }

    /// Returns the highest block that a quorum of endpoints has.
    pub(super) async fn tip(&self) -> Result<BlockId, RpcError> {
        let count = |it: Endpoint| async move { it.call("getblockcount", json!([])).await };
        let height = self.0.ranked(count).await?;
        Ok(BlockId { height, hash: self.hash_at(height).await? })
    }

    pub(super) async fn hash_at(&self, height: u64) -> Result<BlockHash, RpcError> {
        self.0.agreed(|it| async move { block_hash(&it, height).await }).await
    }

    /// Downloads a block and verifies it against its hash.
    pub(super) async fn block(&self, hash: BlockHash) -> Result<Block, RpcError> {
        let download = |it: Endpoint| async move {
            let text = it.call::<String>("getblock", json!([hash.to_string(), 0])).await;
            let block = deserialize_hex::<Block>(&text.map_err(fail_over)?).ok();
            let block = block.filter(|it| it.block_hash() == hash && it.check_merkle_root());
            block.ok_or_else(|| it.invalid("a block does not match its hash"))
        };
        self.0.first(download).await
    }

    /// Downloads the transaction that created a coin, without its witnesses.
    pub(super) async fn funding_transaction(&self, coin: Coin) -> Result<Transaction, RpcError> {
        let txid = coin.outpoint.txid;
        let download = |it: Endpoint| async move {
            let block = block_hash(&it, coin.height).await.map_err(fail_over)?;
            let params = json!([txid.to_string(), false, block.to_string()]);
            let text = it.call::<String>("getrawtransaction", params).await.map_err(fail_over)?;
            let found = deserialize_hex::<Transaction>(&text).ok();
            let found = found.filter(|it| it.compute_txid() == txid);
            found.ok_or_else(|| it.invalid("a transaction does not match its txid"))
        };
        let mut transaction = self.0.first(download).await?;
        transaction.input.iter_mut().for_each(|input| input.witness.clear());
        Ok(transaction)
    }

    /// Returns whether a quorum lacks an output. With `mempool`, unconfirmed spends count.
    pub(super) async fn is_spent(
        &self,
        outpoint: OutPoint,
        mempool: bool,
    ) -> Result<bool, RpcError> {
        self.0
            .ranked(|it| async move { Ok(unspent(&it, outpoint, mempool).await?.is_none()) })
            .await
    }

    /// Returns whether a quorum has the coin at this depth, mature and unspent in the mempool.
    pub(super) async fn is_spendable(&self, coin: Coin, depth: u64) -> Result<bool, RpcError> {
        let check = |it: Endpoint| async move {
            Ok(unspent(&it, coin.outpoint, true).await?.is_some_and(|output| {
                let depth = if output.coinbase { COINBASE_MATURITY } else { depth };
                output.confirmations >= depth && satoshi(output.value) == Some(coin.value)
            }))
        };
        self.0.ranked(check).await
    }

    /// Returns the fees that a replacement of a transaction evicts from the mempool: its own and
    /// those of its descendants. Returns `None` if it is not there.
    pub(super) async fn evicted_fees(&self, txid: Txid) -> Result<Option<u64>, RpcError> {
        #[derive(Deserialize)]
        struct Entry {
            fees: Fees,
        }
        #[derive(Deserialize)]
        struct Fees {
            descendant: f64,
        }
        let read = |it: Endpoint| async move {
            match it.call::<Entry>("getmempoolentry", json!([txid.to_string()])).await {
                Ok(entry) => Ok(satoshi(entry.fees.descendant)),
                Err(RpcError::Rejected { code: NOT_FOUND, .. }) => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.0.ranked(read).await
    }

    pub(super) async fn fee_rates(&self) -> Result<FeeRates, RpcError> {
        #[derive(Deserialize)]
        struct Estimate {
            feerate: Option<f64>,
        }
        #[derive(Deserialize)]
        struct Mempool {
            mempoolminfee: f64,
            /// Older nodes do not report it.
            incrementalrelayfee: Option<f64>,
        }
        let read = |it: Endpoint| async move {
            let mempool: Mempool = it.call("getmempoolinfo", json!([])).await?;
            // A new node has no estimate, and one without a mempool refuses the call.
            let estimate = match it.call("estimatesmartfee", json!([TARGET_BLOCKS])).await {
                Ok(Estimate { feerate }) => feerate,
                Err(RpcError::Rejected { .. }) => None,
                Err(error) => return Err(error),
            };
            let market = estimate.and_then(satoshi).max(satoshi(mempool.mempoolminfee));
            Ok((market.unwrap_or(0), mempool.incrementalrelayfee.and_then(satoshi).unwrap_or(0)))
        };
        let (market, incremental) = self.0.ranked(read).await?;
        Ok(FeeRates { market, incremental })
    }

    /// Returns the confirmed coins of each script according to one endpoint, and the block at which
    /// it read them.
    pub(super) async fn scan(
        &self,
        scripts: &[&Script],
    ) -> Result<(BlockId, BTreeMap<ScriptBuf, Vec<Coin>>), RpcError> {
        #[derive(Deserialize)]
        struct Scan {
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
        }
        let add = |mut all: BTreeMap<ScriptBuf, Vec<Coin>>, it: Unspent| {
            let outpoint = OutPoint { txid: it.txid.parse().ok()?, vout: it.vout };
            let coin = Coin { outpoint, value: satoshi(it.amount)?, height: it.height };
            all.entry(ScriptBuf::from_hex(&it.script).ok()?).or_default().push(coin);
            Some(all)
        };
        let descriptors = scripts.iter().map(|script| format!("raw({})", script.to_hex_string()));
        let params = &json!(["start", Vec::from_iter(descriptors)]);
        let scan = |it: Endpoint| async move {
            let scan = it.call_within(SCAN_TIMEOUT, "scantxoutset", params.clone()).await;
            let Scan { success, height, bestblock, unspents } = scan.map_err(fail_over)?;
            let coins = unspents.into_iter().try_fold(BTreeMap::new(), add);
            match (success, bestblock.parse(), coins) {
                (true, Ok(hash), Some(coins)) => Ok((BlockId { height, hash }, coins)),
                _ => Err(it.invalid("scantxoutset was aborted or is malformed")),
            }
        };
        self.0.first(scan).await
    }
}

async fn block_hash(endpoint: &Endpoint, height: u64) -> Result<BlockHash, RpcError> {
    let text: String = endpoint.call("getblockhash", json!([height])).await?;
    text.parse().map_err(|_| endpoint.invalid("malformed block hash"))
}

async fn unspent(
    endpoint: &Endpoint,
    outpoint: OutPoint,
    mempool: bool,
) -> Result<Option<UnspentOutput>, RpcError> {
    endpoint.call("gettxout", json!([outpoint.txid.to_string(), outpoint.vout, mempool])).await
}

fn satoshi(btc: f64) -> Option<u64> {
    Amount::from_btc(btc).ok().filter(|it| *it <= Amount::MAX_MONEY).map(Amount::to_sat)
}

/// Lets another endpoint answer if one is behind, pruned or busy.
fn fail_over(error: RpcError) -> RpcError {
    match error {
        RpcError::Rejected { .. } => RpcError::Unavailable(error.to_string()),
        other => other,
    }
}
