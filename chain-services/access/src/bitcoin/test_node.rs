//! A node for unit tests. It has real blocks, checks no rules, and counts its calls.
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is a failed test"
)]
#![expect(missing_docs, clippy::missing_panics_doc, reason = "test support")]

use std::{collections::BTreeMap, sync::Arc};

use ::bitcoin::{
    Amount, Block, Network, OutPoint, Transaction, TxIn, TxOut, Witness,
    absolute::LockTime,
    consensus::encode::serialize_hex,
    constants::genesis_block,
    secp256k1::{PublicKey, Secp256k1, SecretKey},
    transaction::Version,
};
use parking_lot::{Mutex, MutexGuard};
use quorate_policy::chain::Address;
use serde_json::{Value, json};

use super::script_of;
use crate::{driver::Account, scripted_chain};

/// Returns a Taproot address and its key. Number 1 is the wallet's.
pub fn key(number: u8) -> (Address, [u8; 33]) {
    let secp = Secp256k1::new();
    let key = PublicKey::from_secret_key(&secp, &SecretKey::from_slice(&[number; 32]).unwrap());
    let address = ::bitcoin::Address::p2tr(&secp, key.into(), None, Network::Regtest);
    (Address::parse(&address.to_string()).unwrap(), key.serialize())
}

/// Returns a Taproot key spend. With the null outpoint it is a coinbase.
pub fn spend(previous_output: OutPoint, outputs: &[(Address, u64)]) -> Transaction {
    let output = |(to, value): &(Address, u64)| TxOut {
        value: Amount::from_sat(*value),
        script_pubkey: script_of(to).unwrap(),
    };
    let witness = Witness::from_slice(&[[1; 64]]);
    Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input: vec![TxIn { previous_output, witness, ..TxIn::default() }],
        output: outputs.iter().map(output).collect(),
    }
}

#[derive(Clone, Default)]
pub struct TestNode(Arc<Mutex<NodeState>>);

#[derive(Default)]
pub struct NodeState {
    /// Whether it marks no coinbase outputs and lists no spent outputs, like litecoind 0.21.
    pub is_old: bool,
    pub is_spent_in_mempool: bool,
    /// Whether another client's scan runs, until its status is asked for.
    pub is_scanning: bool,
    /// Whether the next scan gets an oversized reply.
    pub is_scan_too_large: bool,
    /// The rate in every block, in satoshi per virtual byte.
    pub block_rate: u64,
    pub blocks: Vec<Block>,
    outputs: BTreeMap<OutPoint, Output>,
    calls: Vec<String>,
}

struct Output {
    content: TxOut,
    height: usize,
    is_coinbase: bool,
    is_spent: bool,
}

impl TestNode {
    /// Returns a node on which the wallet has a coin of 50,000 satoshi.
    pub fn with_coin(confirmations: usize) -> Self {
        let node = Self::default();
        node.pay(&[(key(1).0, 50_000)]);
        node.mine_empty(confirmations.saturating_sub(1));
        node
    }

    pub fn state(&self) -> MutexGuard<'_, NodeState> {
        self.0.lock()
    }

    /// Counts the calls of a method or an action of `scantxoutset`; for `""`, all calls.
    pub fn calls(&self, name: &str) -> usize {
        self.state().calls.iter().filter(|it| name.is_empty() || *it == name).count()
    }

    /// Mines a payment from a third party, and returns its first output.
    pub fn pay(&self, outputs: &[(Address, u64)]) -> OutPoint {
        let mut payment = spend(OutPoint { vout: 0, ..OutPoint::null() }, outputs);
        payment.input[0].witness.clear();
        let txid = payment.compute_txid();
        self.mine(&[], vec![payment]);
        OutPoint::new(txid, 0)
    }

    pub fn mine_empty(&self, blocks: usize) {
        (0..blocks).for_each(|_| self.mine(&[], Vec::new()));
    }

    pub fn mine(&self, rewards: &[(Address, u64)], mut txdata: Vec<Transaction>) {
        let state = &mut *self.state();
        txdata.insert(0, spend(OutPoint::null(), rewards));
        for tx in &txdata {
            for input in &tx.input {
                state.outputs.entry(input.previous_output).and_modify(|it| it.is_spent = true);
            }
            let (txid, height) = (tx.compute_txid(), state.blocks.len());
            for (vout, content) in (0..).zip(tx.output.iter().cloned()) {
                let output =
                    Output { content, height, is_coinbase: tx.is_coinbase(), is_spent: false };
                state.outputs.insert(OutPoint::new(txid, vout), output);
            }
        }
        let mut block = Block { txdata, ..genesis_block(Network::Regtest) };
        block.header.time = u32::MAX;
        block.header.merkle_root = block.compute_merkle_root().unwrap();
        if let Some(parent) = state.blocks.last() {
            block.header.prev_blockhash = parent.block_hash();
        }
        state.blocks.push(block);
    }

    pub async fn account(&self) -> Account {
        let (node, (address, public_key)) = (self.clone(), key(1));
        let script = move |method: &str, params: &Value| node.state().answer(method, params);
        scripted_chain::account("bitcoin:regtest", (address, &public_key), script).await
    }
}

impl NodeState {
    pub(super) fn answer(&mut self, method: &str, params: &Value) -> Value {
        let text = params[0].as_str().unwrap_or_default();
        let name = if method == "scantxoutset" { text } else { method };
        self.calls.push(name.to_owned());
        match name {
            "getblockcount" => json!(self.blocks.len().saturating_sub(1)),
            "getblockhash" => {
                let height = usize::try_from(params[0].as_u64().unwrap()).unwrap();
                json!(self.blocks[height].block_hash().to_string())
            }
            "getblock" => self.block(text, &params[1]),
            "getblockstats" => json!({"feerate_percentiles": vec![self.block_rate; 5]}),
            "getrawtransaction" => {
                let mut all = self.blocks.iter().flat_map(|block| &block.txdata);
                json!(all.find(|tx| tx.compute_txid().to_string() == text).map(serialize_hex))
            }
            "getmempoolinfo" => json!({"mempoolminfee": 0.00001}),
            "getmempoolentry" => json!({"code": -5}),
            "estimatesmartfee" => json!({}),
            "gettxout" if self.is_spent_in_mempool && params[2] == true => Value::Null,
            "gettxout" => {
                let outpoint: OutPoint = format!("{text}:{}", params[1]).parse().unwrap();
                let Output { content, height, is_coinbase, is_spent } = &self.outputs[&outpoint];
                let (depth, value) =
                    (self.blocks.len().saturating_sub(*height), content.value.to_btc());
                let output =
                    json!({"confirmations": depth, "value": value, "coinbase": is_coinbase});
                if *is_spent { Value::Null } else { output }
            }
            "start" if self.is_scanning => {
                json!({"code": -8, "message": "Scan already in progress"})
            }
            "start" if std::mem::take(&mut self.is_scan_too_large) => {
                Value::Array(vec![json!({}); 400_000])
            }
            "start" => self.scan(params[1].as_array().unwrap()),
            "status" | "abort" => {
                self.is_scanning = false;
                Value::Null
            }
            _ => panic!("unexpected call of {name}"),
        }
    }

    fn block(&self, hash: &str, verbosity: &Value) -> Value {
        let block = self.blocks.iter().find(|it| it.block_hash().to_string() == hash).unwrap();
        if verbosity == 0 {
            return json!(serialize_hex(block));
        }
        let input = |input: &TxIn| match self.outputs.get(&input.previous_output) {
            Some(Output { content, .. }) if !self.is_old => {
                let script = json!({"hex": content.script_pubkey.to_hex_string()});
                json!({"prevout": {"value": content.value.to_btc(), "scriptPubKey": script}})
            }
            _ => json!({}),
        };
        let transaction = |tx: &Transaction| match verbosity.as_u64() {
            Some(1) => json!(tx.compute_txid().to_string()),
            _ => json!({"vin": Vec::from_iter(tx.input.iter().map(input))}),
        };
        json!({"tx": Vec::from_iter(block.txdata.iter().map(transaction))})
    }

    fn scan(&self, descriptors: &[Value]) -> Value {
        let unspent = |(outpoint, it): (&OutPoint, &Output)| {
            let script = it.content.script_pubkey.to_hex_string();
            (!it.is_spent && descriptors.contains(&json!(format!("raw({script})")))).then(|| {
                json!({
                    "txid": outpoint.txid.to_string(), "vout": outpoint.vout, "height": it.height,
                    "scriptPubKey": script, "amount": it.content.value.to_btc(),
                    "coinbase": (!self.is_old).then_some(it.is_coinbase),
                })
            })
        };
        let unspents: Value = self.outputs.iter().filter_map(unspent).collect();
        let height = self.blocks.len().saturating_sub(1);
        let hash = self.blocks[height].block_hash().to_string();
        json!({"success": true, "height": height, "bestblock": hash, "unspents": unspents})
    }
}
