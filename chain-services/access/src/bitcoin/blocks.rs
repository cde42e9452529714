//! Reads the movements of watched addresses from one endpoint's blocks.

mod changes;
mod movements;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use ::bitcoin::{
    BlockHash, OutPoint, PublicKey, Script, ScriptBuf, TxIn, TxOut, script::Instruction,
    secp256k1::constants::SCHNORR_SIGNATURE_SIZE,
};
use quorate_policy::chain::{Address, BitcoinAddress, BitcoinScript, Chain};

use self::movements::add_transaction;
use super::{DEFAULT_CONFIRMATIONS, node::Node, script_of};
use crate::{
    directory::Directory,
    movement::{Block, FinalityBasis, Head},
    rpc::{Endpoint, Endpoints, RpcError},
};

/// An output of a watched address.
#[derive(Clone, Debug)]
pub struct WatchedCoin {
    /// Its transaction and index, as `TXID:INDEX`.
    pub outpoint: String,
    /// Its owner.
    pub address: Address,
    /// In satoshi.
    pub value: u64,
}

pub(super) fn address_of(chain: Chain, script: &Script) -> Option<Address> {
    let Chain::Bitcoin(network) = chain else { return None };
    Some(Address::Bitcoin(BitcoinAddress::new(network, BitcoinScript::read(script)?)))
}

/// Returns the script that an input spends, where the input reveals it. A Taproot input does not.
fn spent_script(input: &TxIn) -> Option<ScriptBuf> {
    if let Some(Ok(Instruction::PushBytes(last))) = input.script_sig.instructions().last() {
        return Some(match PublicKey::from_slice(last.as_bytes()) {
            Ok(key) => ScriptBuf::new_p2pkh(&key.pubkey_hash()),
            Err(_) => Script::from_bytes(last.as_bytes()).to_p2sh(),
        });
    }

    if input.witness.len() < 2 {
        return None;
    }
    let last = input.witness.last()?;
    // A control block starts with its leaf version, and an annex with 0x50.
    if last.first().is_some_and(|byte| byte & 0xfe == 0xc0 || *byte == 0x50) {
        return None;
    }
    Some(match PublicKey::from_slice(last).ok().and_then(|key| key.wpubkey_hash().ok()) {
        Some(hash) => ScriptBuf::new_p2wpkh(&hash),
        None => Script::from_bytes(last).to_p2wsh(),
    })
}

/// The blocks of a Bitcoin network at one endpoint.
#[derive(Clone)]
pub struct BitcoinBlocks {
    node: Node,
    confirmations: u64,
}

impl BitcoinBlocks {
    /// A block is final at this depth, or by default at six.
    pub fn new(endpoint: Endpoint, confirmations: Option<u64>) -> Self {
        let confirmations = confirmations.unwrap_or(DEFAULT_CONFIRMATIONS);
        Self { node: Node::new(Endpoints::only(endpoint)), confirmations }
    }

    /// Reads the newest block.
    pub async fn head(&self) -> Result<Head, RpcError> {
        let tip = self.node.tip().await?;
        let final_height = tip.height.saturating_add(1).saturating_sub(self.confirmations);
        let hash = Some(tip.hash.to_string());
        Ok(Head { height: tip.height, hash, final_height, finality: FinalityBasis::Depth })
    }

    /// Looks up the unspent coins of addresses in one call. Also returns the height of the scan.
    pub async fn scan(
        &self,
        chain: Chain,
        addresses: &[Address],
    ) -> Result<(u64, Vec<WatchedCoin>), RpcError> {
        let scripts: Vec<ScriptBuf> = addresses.iter().filter_map(script_of).collect();
        let scripts: Vec<&Script> = scripts.iter().map(ScriptBuf::as_script).collect();
        let (block, by_script) = self.node.scan(&scripts).await?;
        let mut found = Vec::new();
        for (script, coins) in by_script {
            let Some(address) = address_of(chain, &script) else { continue };
            found.extend(coins.iter().map(|coin| WatchedCoin {
                outpoint: coin.outpoint.to_string(),
                address,
                value: coin.value,
            }));
        }
        Ok((block.height, found))
    }

    /// Looks up the watched coins that a block spends. Returns `None` if the endpoint cannot tell.
    pub async fn spent_coins(
        &self,
        block: &BitcoinBlock,
        directory: &Directory,
    ) -> Result<Option<Vec<WatchedCoin>>, RpcError> {
        let outputs = self.node.spent_outputs(block.hash).await?;
        let coin = |(input, output): (&TxIn, TxOut)| {
            let address = address_of(directory.chain, &output.script_pubkey)?;
            directory.has(address).then(|| WatchedCoin {
                outpoint: input.previous_output.to_string(),
                address,
                value: output.value.to_sat(),
            })
        };
        let complete = outputs.filter(|outputs| outputs.len() == block.inputs().count());
        Ok(complete.map(|outputs| block.inputs().zip(outputs).filter_map(coin).collect()))
    }

    /// Downloads a block, and verifies it against its hash.
    pub async fn block(&self, height: u64) -> Result<BitcoinBlock, RpcError> {
        let hash = self.node.hash_at(height).await?;
        Ok(BitcoinBlock { height, hash, content: self.node.block(hash).await? })
    }
}

/// A downloaded block. An input names only an outpoint, so the caller must track the watched coins
/// to learn the block's movements.
pub struct BitcoinBlock {
    height: u64,
    hash: BlockHash,
    content: ::bitcoin::Block,
}

impl BitcoinBlock {
    /// Returns its outputs to watched addresses.
    pub fn created_coins(&self, directory: &Directory) -> Vec<WatchedCoin> {
        let mut created = Vec::new();
        for tx in &self.content.txdata {
            let mut txid = None;
            for (vout, output) in (0..=u32::MAX).zip(&tx.output) {
                let address = address_of(directory.chain, &output.script_pubkey);
                let Some(address) = address.filter(|owner| directory.has(*owner)) else { continue };
                let txid = *txid.get_or_insert_with(|| tx.compute_txid());
                let outpoint = OutPoint::new(txid, vout).to_string();
                created.push(WatchedCoin { outpoint, address, value: output.value.to_sat() });
            }
        }
        created
    }

    /// Returns its inputs other than the coinbase's.
    fn inputs(&self) -> impl Iterator<Item = &TxIn> {
        self.content.txdata.iter().skip(1).flat_map(|tx| &tx.input)
    }

    /// Returns all coins that it spends, watched or not.
    pub fn spent_outpoints(&self) -> Vec<String> {
        self.inputs().map(|input| input.previous_output.to_string()).collect()
    }

    /// Returns whether it may spend a watched coin that is not among the known ones.
    pub fn may_spend_other_coins(
        &self,
        directory: &Directory,
        known: &HashMap<String, WatchedCoin>,
    ) -> bool {
        let may_be_watched = |input: &&TxIn| match spent_script(input) {
            Some(script) => {
                address_of(directory.chain, &script).is_some_and(|owner| directory.has(owner))
            }
            // A Taproot key spend starts with its signature.
            None => input.witness.nth(0).is_some_and(|item| item.len() >= SCHNORR_SIGNATURE_SIZE),
        };
        let mut candidates = self.inputs().filter(may_be_watched);
        candidates.any(|input| !known.contains_key(&input.previous_output.to_string()))
    }

    /// Returns the watched P2WPKH coins that its witnesses name. Their values are unknown and count
    /// as zero. Other scripts are left out, because anybody can imitate a `scriptSig`.
    pub fn revealed_coins(&self, directory: &Directory) -> Vec<WatchedCoin> {
        let coin = |input: &TxIn| {
            let script = spent_script(input).filter(|script| script.is_p2wpkh())?;
            let address =
                address_of(directory.chain, &script).filter(|owner| directory.has(*owner))?;
            Some(WatchedCoin { outpoint: input.previous_output.to_string(), address, value: 0 })
        };
        self.inputs().filter(|input| input.witness.len() == 2).filter_map(coin).collect()
    }

    /// Finds its movements and changes. `spent` holds the watched coins that it spends, by outpoint.
    pub fn with_movements(
        &self,
        directory: &Directory,
        spent: &HashMap<String, WatchedCoin>,
    ) -> Block {
        let mut block = Block {
            height: self.height,
            hash: self.hash.to_string(),
            parent: self.content.header.prev_blockhash.to_string(),
            parent_height: self.height.saturating_sub(1),
            time_ms: u64::from(self.content.header.time).saturating_mul(1_000),
            ..Block::default()
        };
        for tx in &self.content.txdata {
            add_transaction(directory, tx, spent, &mut block);
        }
        block
    }
}
