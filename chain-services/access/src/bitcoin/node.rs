//! Calls to Bitcoin Core's JSON-RPC API.

use std::time::Duration;

use ::bitcoin::{
    Amount, Block, BlockHash, OutPoint, ScriptBuf, Transaction, TxOut, Txid,
    consensus::encode::deserialize_hex, constants::genesis_block,
};
use quorate_policy::chain::{Chain, Network};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::coins::{COINBASE_MATURITY, Coin};
use crate::rpc::{Endpoint, Endpoints, ErrorClass, Priority, RpcError};

/// The timeout for a block with its spent outputs, which is several times as large as the block.
const VERBOSE_BLOCK_TIMEOUT: Duration = Duration::from_secs(120);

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

/// The transactions that count as spending an output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spends {
    Confirmed,
    WithMempool,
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

/// A block at verbosity 3, as in the node's `help getblock`.
#[derive(Deserialize)]
struct VerboseBlock {
    tx: Vec<VerboseTransaction>,
}

#[derive(Deserialize)]
struct VerboseTransaction {
    vin: Vec<VerboseInput>,
}

#[derive(Deserialize)]
struct VerboseInput {
    /// Older nodes do not report it. The box keeps a flood of empty inputs small.
    prevout: Option<Box<VerboseOutput>>,
}

#[derive(Deserialize)]
struct VerboseOutput {
    value: f64,
    #[serde(rename = "scriptPubKey")]
    script: VerboseScript,
}

#[derive(Deserialize)]
struct VerboseScript {
    hex: String,
}

impl VerboseBlock {
    fn spent_outputs(self) -> Option<Vec<TxOut>> {
        let output = |input: VerboseInput| {
            let VerboseOutput { value, script } = *input.prevout?;
            let script_pubkey = ScriptBuf::from_hex(&script.hex).ok()?;
            Some(TxOut { value: Amount::from_sat(satoshi(value)?), script_pubkey })
        };
        self.tx.into_iter().skip(1).flat_map(|tx| tx.vin).map(output).collect()
    }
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
        Err(error) if error.class() != ErrorClass::Duplicate => Err(error),
        Ok(IgnoredAny) | Err(_) => Ok(()),
    }
}

impl Node {
    pub(super) const fn new(endpoints: Endpoints) -> Self {
        Self(endpoints)
    }

    pub(super) const fn endpoints(&self) -> &Endpoints {
        &self.0
    }

    pub(super) async fn height(&self) -> Result<u64, RpcError> {
        let ask =
            |endpoint: Endpoint| async move { endpoint.call("getblockcount", json!([])).await };
        self.0.ranked(ask).await
    }

    /// Returns the highest block that a quorum of endpoints has.
    pub(super) async fn tip(&self) -> Result<BlockId, RpcError> {
        let height = self.height().await?;
        Ok(BlockId { height, hash: self.hash_at(height).await? })
    }

    pub(super) async fn hash_at(&self, height: u64) -> Result<BlockHash, RpcError> {
        self.0.agreed(|endpoint| async move { block_hash(&endpoint, height).await }).await
    }

    /// Downloads a block and verifies it against its hash.
    pub(super) async fn block(&self, hash: BlockHash) -> Result<Block, RpcError> {
        let download = |endpoint: Endpoint| async move {
            let text = endpoint.call::<String>("getblock", json!([hash.to_string(), 0])).await;
            let block = deserialize_hex::<Block>(&text.map_err(fail_over)?).ok();
            let block =
                block.filter(|block| block.block_hash() == hash && block.check_merkle_root());
            block.ok_or_else(|| endpoint.invalid("a block does not match its hash"))
        };
        self.0.with_priority(Priority::Blocks).first(download).await
    }

    /// Downloads a transaction of the block at this height, without its witnesses.
    pub(super) async fn transaction(
        &self,
        txid: Txid,
        height: u64,
    ) -> Result<Transaction, RpcError> {
        let download = |endpoint: Endpoint| async move {
            let block = block_hash(&endpoint, height).await.map_err(fail_over)?;
            let params = json!([txid.to_string(), false, block.to_string()]);
            let text =
                endpoint.call::<String>("getrawtransaction", params).await.map_err(fail_over)?;
            let found = deserialize_hex::<Transaction>(&text).ok();
            let found = found.filter(|tx| tx.compute_txid() == txid);
            found.ok_or_else(|| endpoint.invalid("a transaction does not match its txid"))
        };
        let mut transaction = self.0.first(download).await?;
        transaction.input.iter_mut().for_each(|input| input.witness.clear());
        Ok(transaction)
    }

    /// Returns whether a quorum lacks an output.
    pub(super) async fn is_spent(
        &self,
        outpoint: OutPoint,
        spends: Spends,
    ) -> Result<bool, RpcError> {
        let check = |endpoint: Endpoint| async move {
            Ok(unspent(&endpoint, outpoint, spends).await?.is_none())
        };
        self.0.ranked(check).await
    }

    /// Returns whether a quorum has the coin at this depth, mature and unspent in the mempool.
    pub(super) async fn is_spendable(&self, coin: Coin, depth: u64) -> Result<bool, RpcError> {
        let check = |endpoint: Endpoint| async move {
            let output = unspent(&endpoint, coin.outpoint, Spends::WithMempool).await?;
            let Some(output) = output else { return Ok(false) };
            let depth = if output.coinbase { COINBASE_MATURITY } else { depth };
            Ok(output.confirmations >= depth && satoshi(output.value) == Some(coin.value))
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
        let read = |endpoint: Endpoint| async move {
            match endpoint.call::<Entry>("getmempoolentry", json!([txid.to_string()])).await {
                Ok(entry) => Ok(satoshi(entry.fees.descendant)),
                Err(error) if error.class() == ErrorClass::NotFound => Ok(None),
                Err(error) => Err(error),
            }
        };
        self.0.ranked(read).await
    }

    /// Returns the outputs that a block spends, in the order of its inputs and without the
    /// coinbase's. Returns `None` if the endpoint cannot tell.
    pub(super) async fn spent_outputs(
        &self,
        hash: BlockHash,
    ) -> Result<Option<Vec<TxOut>>, RpcError> {
        let read = |endpoint: Endpoint| async move {
            let params = json!([hash.to_string(), 3]);
            match endpoint.call_within(VERBOSE_BLOCK_TIMEOUT, "getblock", &params).await {
                Ok(block) => Ok(VerboseBlock::spent_outputs(block)),
                // Another node behind a load balancer may have the block.
                Err(error) if error.class() == ErrorClass::NotFound => Err(error),
                Err(RpcError::Rejected { .. } | RpcError::TooLarge(_) | RpcError::Invalid(_)) => {
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        };
        self.0.with_priority(Priority::Blocks).first(read).await
    }
}

pub(super) async fn block_hash(endpoint: &Endpoint, height: u64) -> Result<BlockHash, RpcError> {
    let text: String = endpoint.call("getblockhash", json!([height])).await?;
    text.parse().map_err(|_| endpoint.invalid("malformed block hash"))
}

async fn unspent(
    endpoint: &Endpoint,
    outpoint: OutPoint,
    spends: Spends,
) -> Result<Option<UnspentOutput>, RpcError> {
    let mempool = spends == Spends::WithMempool;
    endpoint.call("gettxout", json!([outpoint.txid.to_string(), outpoint.vout, mempool])).await
}

pub(super) fn satoshi(btc: f64) -> Option<u64> {
    Amount::from_btc(btc).ok().filter(|amount| *amount <= Amount::MAX_MONEY).map(Amount::to_sat)
}

/// Lets another endpoint answer whatever reason one gives, because it may be lying.
pub(super) fn fail_over(error: RpcError) -> RpcError {
    if error.class().is_endpoint_fault() { error } else { RpcError::Unavailable(error.to_string()) }
}
