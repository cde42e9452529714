//! Reads the movements of watched addresses from one endpoint's blocks.

use std::collections::{BTreeMap, HashMap};

use ::bitcoin::{OutPoint, PublicKey, Script, ScriptBuf, Transaction, TxIn, script::Instruction};
use quorate_policy::chain::{Address, Asset, BitcoinAddress, BitcoinScript, Chain};

use super::{DEFAULT_CONFIRMATIONS, node::Node, scan::MAX_SCRIPTS};
use crate::{
    chains::{
        directory::Directory,
        movement::{Block, Head, Movement, MovementKind, fingerprint},
        rpc::{Endpoint, Endpoints, RpcError},
    },
    programs::{
        journal::Database,
        watcher::{
            StepError,
            store::coins::{self, WatchedCoin},
        },
    },
};

const LOG_TARGET: &str = "quorate_relayer::bitcoin::blocks";

/// The most senders or recipients that are kept of one transaction.
const MAX_COUNTERPARTIES: usize = 256;

pub(super) fn address_of(chain: Chain, script: &Script) -> Option<Address> {
    let Chain::Bitcoin(network) = chain else { return None };
    Some(Address::Bitcoin(BitcoinAddress::new(network, BitcoinScript::read(script)?)))
}

pub(super) fn script_of(address: &Address) -> Option<ScriptBuf> {
    match address {
        Address::Bitcoin(address) => Some(address.script().to_script()),
        _ => None,
    }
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
    let mut seen = std::collections::HashSet::new();
    addresses.filter(|address| seen.insert(*address)).take(MAX_COUNTERPARTIES).collect()
}

/// Returns one outflow for each wallet whose coins a transaction spends, and its deposits. Change
/// and sweeps within a wallet are no deposits.
fn movements_of(
    directory: &Directory,
    tx: &Transaction,
    spent: &HashMap<String, WatchedCoin>,
) -> Vec<Movement> {
    let chain = directory.chain;
    let coin_of = |input: &TxIn| spent.get(&input.previous_output.to_string());
    let outputs = || {
        tx.output
            .iter()
            .filter_map(|it| Some((address_of(chain, &it.script_pubkey)?, it.value.to_sat())))
    };
    let mut senders = BTreeMap::<&str, (Address, u64)>::new();
    for coin in tx.input.iter().filter(|_| !spent.is_empty()).filter_map(coin_of) {
        if let Some(wallet) = directory.wallet(coin.address) {
            let (_, total) = senders.entry(wallet).or_insert((coin.address, 0));
            *total = total.saturating_add(coin.value);
        }
    }
    let is_deposit = |&(to, value): &(Address, u64)| {
        value > 0 && directory.wallet(to).is_some_and(|wallet| !senders.contains_key(wallet))
    };
    let deposits: Vec<_> = outputs().filter(is_deposit).collect();
    if senders.is_empty() && deposits.is_empty() {
        return Vec::new();
    }
    let (txid, mut movements) = (tx.compute_txid().to_string(), Vec::new());
    for (wallet, (address, total)) in &senders {
        let (own, paid): (Vec<_>, Vec<_>) =
            outputs().partition(|(to, _)| directory.wallet(*to) == Some(wallet));
        let amount = own.iter().fold(*total, |left, (_, value)| left.saturating_sub(*value));
        let (value, recipients) =
            ((Asset::Native, amount.into()), distinct(paid.into_iter().map(|(to, _)| to)));
        movements.push(Movement {
            exact: Some(fingerprint(chain, txid.as_bytes())),
            ..Movement::new(MovementKind::Transaction, *address, &txid, value, recipients)
        });
    }
    let sender = |input| {
        coin_of(input).map(|it| it.address).or_else(|| address_of(chain, &spent_script(input)?))
    };
    let from = distinct(tx.input.iter().filter(|_| !tx.is_coinbase()).filter_map(sender));
    let deposit = |(to, value): (Address, u64)| {
        Movement::new(
            MovementKind::Deposit,
            to,
            &txid,
            (Asset::Native, value.into()),
            from.iter().copied(),
        )
    };
    movements.into_iter().chain(deposits.into_iter().map(deposit)).collect()
}

/// The blocks of a Bitcoin network at one endpoint.
pub(crate) struct BitcoinBlocks {
    node: Node,
    confirmations: u64,
    database: Database,
    follower: i64,
}

impl BitcoinBlocks {
    pub(crate) fn new(
        endpoint: Endpoint,
        confirmations: Option<u64>,
        database: Database,
        follower: i64,
    ) -> Self {
        let confirmations = confirmations.unwrap_or(DEFAULT_CONFIRMATIONS);
        Self { node: Node::new(Endpoints::only(endpoint)), confirmations, database, follower }
    }

    pub(crate) async fn head(&self) -> Result<Head, RpcError> {
        let tip = self.node.tip().await?;
        let final_height = tip.height.saturating_add(1).saturating_sub(self.confirmations);
        Ok(Head { height: tip.height, hash: Some(tip.hash.to_string()), final_height })
    }

    /// Looks up the coins that the addresses had before they were watched.
    pub(crate) async fn find_existing_coins(&self, directory: &Directory) -> Result<(), StepError> {
        let (follower, chain, last) = (self.follower, directory.chain, directory.last_scan);
        let new =
            self.database.transact(move |tx| coins::unscanned(tx, chain, follower, last)).await?;
        if new.is_empty() {
            return Ok(());
        }
        let scripts: Vec<ScriptBuf> = new.iter().filter_map(script_of).collect();
        tracing::info!(
            target: LOG_TARGET,
            %chain,
            addresses = scripts.len(),
            "looking up existing coins"
        );
        for part in scripts.chunks(MAX_SCRIPTS) {
            let part: Vec<&Script> = part.iter().map(ScriptBuf::as_script).collect();
            let mut found = Vec::new();
            for (script, own) in self.node.scan(&part).await?.1 {
                let Some(address) = address_of(chain, &script) else { continue };
                found.extend(own.iter().map(|it| WatchedCoin {
                    outpoint: it.outpoint.to_string(),
                    address,
                    value: it.value,
                }));
            }
            self.database.transact(move |tx| coins::add(tx, chain, follower, &found, true)).await?;
        }
        Ok(self.database.transact(move |tx| coins::set_scanned(tx, follower, last)).await?)
    }

    /// Reads a block. Blocks must be read in order, because each adds the coins that later ones spend.
    pub(crate) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, StepError> {
        let hash = self.node.hash_at(height).await?;
        let block = self.node.block(hash).await?;
        let (follower, chain) = (self.follower, directory.chain);
        let (mut created, mut inputs) = (Vec::new(), Vec::new());
        for tx in &block.txdata {
            let mut txid = None;
            for (vout, output) in (0..=u32::MAX).zip(&tx.output) {
                if let Some(address) =
                    address_of(chain, &output.script_pubkey).filter(|it| directory.has(*it))
                {
                    let outpoint =
                        OutPoint::new(*txid.get_or_insert_with(|| tx.compute_txid()), vout);
                    created.push(WatchedCoin {
                        outpoint: outpoint.to_string(),
                        address,
                        value: output.value.to_sat(),
                    });
                }
            }
            inputs.extend(tx.input.iter().map(|input| input.previous_output.to_string()));
        }
        let update = self.database.transact(move |tx| {
            coins::add(tx, chain, follower, &created, false)?;
            coins::spend(tx, follower, height, inputs)
        });
        let spent = update.await?;
        let movements =
            block.txdata.iter().flat_map(|tx| movements_of(directory, tx, &spent)).collect();
        Ok(Block {
            height,
            hash: hash.to_string(),
            parent: block.header.prev_blockhash.to_string(),
            parent_height: height.saturating_sub(1),
            movements,
        })
    }
}
