//! Reads the movements of watched addresses from one endpoint's blocks.

mod changes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};

use ::bitcoin::{
    BlockHash, OutPoint, PublicKey, Script, ScriptBuf, Transaction, TxIn, TxOut,
    script::Instruction, secp256k1::constants::SCHNORR_SIGNATURE_SIZE,
};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, BitcoinAddress, BitcoinScript, Chain},
};

use self::changes::{Payment, add_spend};
use super::{DEFAULT_CONFIRMATIONS, node::Node, script_of};
use crate::{
    changes::{Cause, ChangeLog},
    directory::Directory,
    movement::{Block, FinalityBasis, Head, Movement, MovementKind, fingerprint},
    rpc::{Endpoint, Endpoints, RpcError},
};

/// The most senders or recipients that are kept of one transaction.
const MAX_COUNTERPARTIES: usize = 256;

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
    let last = input.witness.last().filter(|_| input.witness.len() > 1)?;
    // A control block starts with its leaf version, and an annex with 0x50.
    if last.first().is_some_and(|byte| byte & 0xfe == 0xc0 || *byte == 0x50) {
        return None;
    }
    Some(match PublicKey::from_slice(last).ok().and_then(|key| key.wpubkey_hash().ok()) {
        Some(hash) => ScriptBuf::new_p2wpkh(&hash),
        None => Script::from_bytes(last).to_p2wsh(),
    })
}

fn distinct(addresses: impl Iterator<Item = Address>) -> Vec<Address> {
    let mut seen = HashSet::new();
    addresses.filter(|address| seen.insert(*address)).take(MAX_COUNTERPARTIES).collect()
}

/// Adds one outflow for each wallet whose coins a transaction spends, its deposits and its changes.
/// Within a wallet, only an output to a deposit address that is not among the inputs is a deposit.
fn add_transaction(
    directory: &Directory,
    tx: &Transaction,
    spent: &HashMap<String, WatchedCoin>,
    block: &mut Block,
) {
    let chain = directory.chain;
    let coin_of = |input: &TxIn| spent.get(&input.previous_output.to_string());
    let outputs = || {
        tx.output
            .iter()
            .filter_map(|it| Some((address_of(chain, &it.script_pubkey)?, it.value.to_sat())))
    };

    let (mut senders, mut inputs) = (BTreeMap::<&str, (Address, u64)>::new(), Vec::new());
    for coin in tx.input.iter().filter(|_| !spent.is_empty()).filter_map(coin_of) {
        if let Some(wallet) = directory.wallet(coin.address) {
            let (_, total) = senders.entry(wallet).or_insert((coin.address, 0));
            *total = total.saturating_add(coin.value);
            inputs.push(coin);
        }
    }
    if senders.is_empty() && !outputs().any(|(to, _)| directory.has(to)) {
        return;
    }

    let txid = tx.compute_txid().to_string();
    let log = &mut ChangeLog { directory, transaction: txid.clone(), block };
    for (wallet, (address, total)) in &senders {
        let (own, paid): (Vec<_>, Vec<_>) =
            outputs().partition(|(to, _)| directory.wallet(*to) == Some(wallet));
        let amount = own.iter().fold(*total, |left, (_, value)| left.saturating_sub(*value));
        let (value, recipients) =
            ((Asset::Native, amount.into()), distinct(paid.into_iter().map(|(to, _)| to)));
        log.add_movement(Movement {
            exact: Some(fingerprint(chain, txid.as_bytes())),
            ..Movement::new(MovementKind::Transaction, *address, &txid, value, recipients)
        });
    }

    let sender = |input| {
        coin_of(input).map(|it| it.address).or_else(|| address_of(chain, &spent_script(input)?))
    };
    let from = distinct(tx.input.iter().filter(|_| !tx.is_coinbase()).filter_map(sender));
    // The watched senders mark a deposit as internal, so the bound must not cut them off.
    let own_first = distinct(inputs.iter().map(|it| it.address).chain(from.iter().copied()));
    let spenders: HashSet<Address> = inputs.iter().map(|it| it.address).collect();
    let senders_of = |to: Address| match senders.get(directory.wallet(to)?) {
        None => Some(&from),
        Some(_) => {
            (directory.is_deposit_address(to) && !spenders.contains(&to)).then_some(&own_first)
        }
    };

    let payment = |output: &TxOut| {
        let (to, value) = (address_of(chain, &output.script_pubkey), output.value.to_sat());
        let deposit = to.zip(to.and_then(senders_of)).map(|(to, from)| {
            let (value, from) = ((Asset::Native, value.into()), from.iter().copied());
            log.add_movement(Movement::new(MovementKind::Deposit, to, &txid, value, from))
        });
        Payment { to, value, deposit }
    };
    let payments = Vec::from_iter(tx.output.iter().filter(|it| it.value.to_sat() > 0).map(payment));

    if !inputs.is_empty() {
        return add_spend(log, (&inputs, inputs.len() == tx.input.len()), &payments);
    }
    let cause = if tx.is_coinbase() { Cause::Immature } else { Cause::Transfer };
    for Payment { to, value, deposit } in payments {
        if let Some(to) = to {
            let gain = (Asset::Native, Amount::from(value).into());
            log.add(to, gain, cause, from.first().copied(), deposit);
        }
    }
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
        Ok(Head {
            height: tip.height,
            hash: Some(tip.hash.to_string()),
            final_height,
            finality: FinalityBasis::Depth,
        })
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
            found.extend(coins.iter().map(|it| WatchedCoin {
                outpoint: it.outpoint.to_string(),
                address,
                value: it.value,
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
                let Some(address) = address.filter(|it| directory.has(*it)) else { continue };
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
                address_of(directory.chain, &script).is_some_and(|it| directory.has(it))
            }
            // A Taproot key spend starts with its signature.
            None => input.witness.nth(0).is_some_and(|it| it.len() >= SCHNORR_SIGNATURE_SIZE),
        };
        let mut candidates = self.inputs().filter(may_be_watched);
        candidates.any(|input| !known.contains_key(&input.previous_output.to_string()))
    }

    /// Returns the watched P2WPKH coins that its witnesses name. Their values are unknown and count
    /// as zero. Other scripts are left out, because anybody can imitate a `scriptSig`.
    pub fn revealed_coins(&self, directory: &Directory) -> Vec<WatchedCoin> {
        let coin = |input: &TxIn| {
            let script = spent_script(input).filter(|it| it.is_p2wpkh())?;
            let address = address_of(directory.chain, &script).filter(|it| directory.has(*it))?;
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
        self.content.txdata.iter().for_each(|tx| add_transaction(directory, tx, spent, &mut block));
        block
    }
}
