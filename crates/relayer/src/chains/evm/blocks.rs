//! Reads the movements of watched addresses from one endpoint's blocks. The work depends on the
//! size of a block, not on the number of addresses.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

use alloy_consensus::TxEnvelope;
use alloy_primitives::{Address, B256, Bytes, U64, U256};
use alloy_rpc_types_eth::{BlockNumberOrTag, SignedAuthorization};
use alloy_sol_types::{SolEvent, sol};
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset, Chain},
};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{
    chain::{ChainReader, Receipt, header},
    logs::{self, Log},
    transaction::{Transfer, to_amount},
};
use crate::chains::{
    directory::Directory,
    movement::{Block, Head, Movement, MovementKind, fingerprint, transfer_fingerprint},
    rpc::{Endpoint, Endpoints, RpcError},
};

sol! {
    event TransferSingle(address indexed operator, address indexed from, address indexed to, uint256 id, uint256 value);
    event TransferBatch(address indexed operator, address indexed from, address indexed to, uint256[] ids, uint256[] values);
}

/// The failed queries for one block's logs after which its receipts are read instead.
const MAX_LOG_FAILURES: u8 = 3;
/// The transaction types that nodes can sign.
const SIGNED_TYPES: [u64; 4] = [0, 1, 2, 4];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullBlock {
    number: U64,
    hash: B256,
    parent_hash: B256,
    transactions: Vec<Box<RawValue>>,
}

/// The fields that the transactions of all EVM chains share.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Transaction {
    hash: B256,
    from: Address,
    to: Option<Address>,
    value: Option<U256>,
    #[serde(rename = "type")]
    kind: Option<U64>,
    r: Option<U256>,
    authorization_list: Option<Vec<Value>>,
}

/// A transfer that a known token reports.
struct TokenTransfer {
    from: ChainAddress,
    to: ChainAddress,
    value: (Asset, Amount),
}

fn account(address: Address) -> ChainAddress {
    ChainAddress::Ethereum(address.into_array())
}

impl TokenTransfer {
    /// Reads an event of ERC-20, ERC-721 or ERC-1155. Anybody can cause one of zero tokens.
    fn read(log: &Log) -> Option<Self> {
        let topics = || log.topics.iter().copied();
        let (from, to, amount) = match *log.topics.as_slice() {
            [Transfer::SIGNATURE_HASH, from, to] => (from, to, U256::try_from_be_slice(&log.data)?),
            [Transfer::SIGNATURE_HASH, from, to, _id] => (from, to, U256::ONE),
            [TransferSingle::SIGNATURE_HASH, _, from, to] => {
                (from, to, TransferSingle::decode_raw_log(topics(), &log.data).ok()?.value)
            }
            [TransferBatch::SIGNATURE_HASH, _, from, to] => {
                let values = TransferBatch::decode_raw_log(topics(), &log.data).ok()?.values;
                (from, to, values.into_iter().fold(U256::ZERO, U256::saturating_add))
            }
            _ => return None,
        };
        let [from, to] = [from, to].map(|word| account(Address::from_word(word)));
        let value = (Asset::Erc20(log.address.into_array()), to_amount(amount));
        (!amount.is_zero() && from != to).then_some(Self { from, to, value })
    }
}

/// Returns the account that signed an authorisation.
fn authority(authorization: &SignedAuthorization) -> Option<Address> {
    let compact = [authorization.r(), authorization.s()].map(|it| it.to_be_bytes::<32>()).concat();
    let id = RecoveryId::from_i32(authorization.y_parity().into()).ok()?;
    let signature = RecoverableSignature::from_compact(&compact, id).ok()?;
    let message = Message::from_digest(authorization.signature_hash().0);
    let key = Secp256k1::verification_only().recover_ecdsa(&message, &signature).ok()?;
    let [_, point @ ..] = key.serialize_uncompressed();
    Some(Address::from_raw_public_key(&point))
}

/// Describes a transaction that a watched address has sent.
fn own_transaction(
    chain: Chain,
    json: &RawValue,
    tx: &Transaction,
    tokens: &[TokenTransfer],
) -> Movement {
    let from = account(tx.from);
    let sent = || tokens.iter().filter(|it| it.from == from);
    let coins = (Asset::Native, to_amount(tx.value.unwrap_or_default()));
    let recipients = sent().map(|it| it.to).chain(tx.to.map(account));
    let parsed = serde_json::from_str::<TxEnvelope>(json.get()).ok();
    // Nodes sign no other types. Rollups add transactions that carry no signature.
    let is_unsignable_type = !SIGNED_TYPES.contains(&tx.kind.map_or(0, |kind| kind.to()))
        && tx.r.is_some_and(|r| !r.is_zero());
    let kind = if parsed.is_some() || is_unsignable_type {
        MovementKind::Transaction
    } else {
        MovementKind::Opaque
    };
    let value = sent().next().map_or(coins, |it| it.value);
    Movement {
        exact: parsed.map(|tx| fingerprint(chain, tx.signature_hash().as_slice())),
        ..Movement::new(kind, from, &tx.hash.to_string(), value, recipients)
    }
}

/// The blocks of an EVM chain at one endpoint.
pub(crate) struct EvmBlocks {
    endpoint: Endpoint,
    reader: ChainReader,
    /// The number of failed queries for logs, by height.
    log_failures: Mutex<HashMap<U64, u8>>,
}

impl EvmBlocks {
    pub(crate) fn new(endpoint: Endpoint, confirmations: Option<u64>) -> Self {
        let endpoints = Endpoints::only(endpoint.clone());
        Self {
            endpoint,
            log_failures: Mutex::default(),
            reader: ChainReader { endpoints, address: Address::ZERO, confirmations },
        }
    }

    pub(crate) async fn head(&self) -> Result<Head, RpcError> {
        // Outflows must be found on a chain without finality too.
        let final_height = self.reader.finality().await.map_or(0, |finality| finality.height);
        let header = header(&self.endpoint, BlockNumberOrTag::Latest).await?;
        Ok(Head { height: header.number.to(), hash: Some(header.hash.to_string()), final_height })
    }

    pub(crate) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, RpcError> {
        let params = json!([BlockNumberOrTag::Number(height), true]);
        let block: Option<FullBlock> = self.endpoint.call("eth_getBlockByNumber", params).await?;
        let block = block.filter(|block| block.number == U64::from(height));
        let block =
            block.ok_or_else(|| self.endpoint.invalid(format_args!("no block {height}")))?;
        let mut transfers = HashMap::<B256, Vec<TokenTransfer>>::new();
        if !block.transactions.is_empty() {
            for log in self.token_logs(&block, directory).await? {
                let transfer = TokenTransfer::read(&log).filter(|it| {
                    directory.tokens.contains(&it.value.0)
                        && (directory.has(it.from) || directory.has(it.to))
                });
                transfers.entry(log.transaction_hash).or_default().extend(transfer);
            }
        }
        let mut movements = Vec::new();
        for json in &block.transactions {
            let tx: Transaction = serde_json::from_str(json.get()).map_err(|_| {
                self.endpoint.invalid(format_args!("malformed transaction in block {height}"))
            })?;
            let tokens = transfers.remove(&tx.hash).unwrap_or_default();
            if directory.has(account(tx.from)) {
                movements.push(own_transaction(directory.chain, json, &tx, &tokens));
            }
            movements
                .extend(tokens.iter().flat_map(|it| token_movements(directory, &tx, it)).flatten());
            movements.extend(self.coin_deposit(&tx, block.hash, directory).await?);
            for authorization in tx.authorization_list.iter().flatten() {
                movements.extend(self.delegation(authorization, &tx, height, directory).await?);
            }
        }
        let (hash, parent) = (block.hash.to_string(), block.parent_hash.to_string());
        Ok(Block { height, hash, parent, parent_height: height.saturating_sub(1), movements })
    }

    async fn token_logs(
        &self,
        block: &FullBlock,
        directory: &Directory,
    ) -> Result<Vec<Log>, RpcError> {
        let contract = |asset: &Asset| match asset {
            Asset::Erc20(token) => Some(Address::from(*token)),
            _ => None,
        };
        let tokens: Vec<Address> = directory.tokens.iter().filter_map(contract).collect();
        let events = [
            Transfer::SIGNATURE_HASH,
            TransferSingle::SIGNATURE_HASH,
            TransferBatch::SIGNATURE_HASH,
        ];
        let failures = || self.log_failures.lock().unwrap_or_else(PoisonError::into_inner);
        let failed = failures().remove(&block.number).unwrap_or(0);
        if failed < MAX_LOG_FAILURES {
            match logs::of_block(&self.endpoint, block.hash, &tokens, &events).await {
                Err(RpcError::Rejected { .. }) => {}
                Err(error) => {
                    failures().insert(block.number, failed.saturating_add(1));
                    return Err(error);
                }
                logs => return logs,
            }
        }
        // Anybody can fill a block with more events of one token than a provider returns.
        let hash =
            |json: &RawValue| Some(serde_json::from_str::<Transaction>(json.get()).ok()?.hash);
        let hashes: Vec<B256> = block.transactions.iter().filter_map(|it| hash(it)).collect();
        logs::of_transactions(&self.endpoint, block.hash, hashes).await
    }

    async fn coin_deposit(
        &self,
        tx: &Transaction,
        block: B256,
        directory: &Directory,
    ) -> Result<Option<Movement>, RpcError> {
        let to = tx.to.filter(|to| *to != tx.from).map(account).filter(|to| directory.has(*to));
        let (Some(to), Some(value)) = (to, tx.value.filter(|value| !value.is_zero())) else {
            return Ok(None);
        };
        let receipt: Option<Receipt> =
            self.endpoint.call("eth_getTransactionReceipt", json!([tx.hash])).await?;
        let receipt = receipt.filter(|receipt| receipt.block_hash == block);
        let receipt = receipt.ok_or_else(|| self.endpoint.invalid("a deposit has no receipt"))?;
        let (hash, value) = (tx.hash.to_string(), (Asset::Native, to_amount(value)));
        let deposit = Movement::new(MovementKind::Deposit, to, &hash, value, [account(tx.from)]);
        Ok((!receipt.status.is_zero()).then_some(deposit))
    }

    /// Returns an authorisation of a watched address that took effect. Anybody can include an
    /// outdated one, which the chain skips.
    async fn delegation(
        &self,
        json: &Value,
        tx: &Transaction,
        height: u64,
        directory: &Directory,
    ) -> Result<Option<Movement>, RpcError> {
        let Ok(signed) = SignedAuthorization::deserialize(json) else { return Ok(None) };
        let is_for_chain = signed.chain_id.is_zero()
            || u64::try_from(signed.chain_id)
                .is_ok_and(|id| Chain::Ethereum(id) == directory.chain);
        let signer = authority(&signed).filter(|it| is_for_chain && directory.has(account(*it)));
        let Some(signer) = signer else { return Ok(None) };
        let nonce_at = |height: u64| {
            let params = json!([signer, BlockNumberOrTag::Number(height)]);
            self.endpoint.call::<U64>("eth_getTransactionCount", params)
        };
        let took_effect =
            match tokio::try_join!(nonce_at(height.saturating_sub(1)), nonce_at(height)) {
                Ok((before, after)) => (before..after).contains(&U64::from(signed.nonce)),
                // The endpoint has pruned the state of that block.
                Err(RpcError::Rejected { .. }) => {
                    let code: Bytes =
                        self.endpoint.call("eth_getCode", json!([signer, "latest"])).await?;
                    !code.is_empty()
                }
                Err(error) => return Err(error),
            };
        let (hash, nothing) = (tx.hash.to_string(), (Asset::Native, Amount::ZERO));
        let code = [account(signed.address)];
        Ok(took_effect.then(|| {
            Movement::new(MovementKind::Delegation, account(signer), &hash, nothing, code)
        }))
    }
}

/// Returns a token transfer as an outflow and as a deposit, where it is one. A watched
/// sender's transaction covers its own tokens and its direct calls, but not what a contract takes
/// from another wallet meanwhile.
fn token_movements(
    directory: &Directory,
    tx: &Transaction,
    transfer: &TokenTransfer,
) -> [Option<Movement>; 2] {
    let (&TokenTransfer { from, to, value }, hash) = (transfer, tx.hash.to_string());
    let is_direct = tx.to.is_some_and(|to| Asset::Erc20(to.into_array()) == value.0);
    let is_covered = account(tx.from) == from || (is_direct && directory.has(account(tx.from)));
    let is_taken = directory.has(from) && !is_covered;
    let outflow = is_taken.then(|| Movement {
        callers: vec![account(tx.from).to_string()],
        partial: Some(transfer_fingerprint(directory.chain, value, (from, to))),
        ..Movement::new(MovementKind::Allowance, from, &hash, value, [to])
    });
    let deposit = || Movement::new(MovementKind::Deposit, to, &hash, value, [from]);
    [outflow, directory.has(to).then(deposit)]
}
