//! Reads the movements of watched addresses from one endpoint's blocks. The work depends on the
//! size of a block, not on the number of addresses.

mod receipts;
#[cfg(test)]
mod tests;

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use alloy_consensus::TxEnvelope;
use alloy_primitives::{Address, B256, Bloom, Bytes, U64, U256};
use alloy_rpc_types_eth::{BlockNumberOrTag, SignedAuthorization};
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
};
use serde::Deserialize;
use serde_json::{json, value::RawValue};

use self::receipts::{BlockResults, ReceiptReader};
use super::{
    chain::header,
    logs::{TokenTransfer, account},
    transaction::to_amount,
};
use crate::chains::{
    directory::Directory,
    movement::{
        Block, FinalityBasis, Head, Movement, MovementKind, fingerprint, transfer_fingerprint,
    },
    rpc::{Endpoint, ErrorClass, RpcError},
    settings::ChainSettings,
};

/// The most polls between two reads of the final block, and the longest time that they may take.
const FINALITY_POLLS: u32 = 3;
const FINALITY_INTERVAL: Duration = Duration::from_secs(36);
/// The transaction types that nodes can sign.
const SIGNED_TYPES: [u64; 4] = [0, 1, 2, 4];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullBlock {
    number: U64,
    hash: B256,
    parent_hash: B256,
    logs_bloom: Option<Bytes>,
    transactions: Vec<Box<RawValue>>,
}

impl FullBlock {
    /// Returns the bloom filter of its logs. A missing one rules nothing out.
    fn bloom(&self) -> Bloom {
        let bloom = self.logs_bloom.as_ref().and_then(|it| Bloom::try_from(it.as_ref()).ok());
        bloom.unwrap_or(Bloom::repeat_byte(0xff))
    }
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
    authorization_list: Option<Vec<Box<RawValue>>>,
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
    receipts: ReceiptReader,
    confirmations: Option<u64>,
    /// The number of polls that skip the final block after one has read it.
    finality_skips: u32,
    /// The height and hash of the last final block that was read, and the remaining skips.
    finality: Mutex<((u64, B256), u32)>,
}

impl EvmBlocks {
    pub(crate) fn new(endpoint: Endpoint, settings: &ChainSettings) -> Self {
        let fits = |polls: &u32| settings.poll_interval.saturating_mul(*polls) <= FINALITY_INTERVAL;
        Self {
            receipts: ReceiptReader::new(endpoint.clone(), settings.block_receipts),
            endpoint,
            confirmations: settings.confirmations,
            finality_skips: (1..=FINALITY_POLLS).rfind(fits).unwrap_or(1).saturating_sub(1),
            finality: Mutex::default(),
        }
    }

    pub(crate) async fn head(&self) -> Result<Head, RpcError> {
        let (finalized, finality) = if self.confirmations.is_none() {
            let (height, hash) = self.finalized().await;
            (height, FinalityBasis::Hash(hash.to_string()))
        } else {
            (0, FinalityBasis::Depth)
        };
        let header = header(&self.endpoint, BlockNumberOrTag::Latest).await?;
        let height: u64 = header.number.to();
        let at_depth = |depth| height.saturating_add(1).saturating_sub(depth);
        let final_height = self.confirmations.map_or(finalized, at_depth);
        Ok(Head { height, hash: Some(header.hash.to_string()), final_height, finality })
    }

    /// Returns a recent final block. A failure is ignored, because outflows must be found on a
    /// chain without finality too.
    async fn finalized(&self) -> (u64, B256) {
        let state = || self.finality.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut block, skips) = *state();
        if skips == 0
            && let Ok(it) = header(&self.endpoint, BlockNumberOrTag::Finalized).await
        {
            block = (it.number.to(), it.hash);
        }
        *state() = (block, skips.checked_sub(1).unwrap_or(self.finality_skips));
        block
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
        let transactions: Result<Vec<Transaction>, _> =
            block.transactions.iter().map(|json| serde_json::from_str(json.get())).collect();
        let transactions = transactions.map_err(|_| {
            self.endpoint.invalid(format_args!("malformed transaction in block {height}"))
        })?;
        let hashes: Vec<B256> = transactions.iter().map(|tx| tx.hash).collect();
        let mut results = self.receipts.read(&block, &hashes, directory).await?;
        // The order is part of an outflow's id, so it must not depend on the source.
        results.transfers.values_mut().for_each(|all| all.sort_by_key(|it| it.log_index));
        let mut movements = Vec::new();
        for (json, tx) in block.transactions.iter().zip(&transactions) {
            let tokens = results.transfers.remove(&tx.hash).unwrap_or_default();
            if directory.has(account(tx.from)) {
                movements.push(own_transaction(directory.chain, json, tx, &tokens));
            }
            movements.extend(
                tokens.iter().flat_map(|it| token_movements(directory, tx.hash, Some(tx), it)),
            );
            movements.extend(self.coin_deposit(tx, block.hash, &results, directory).await?);
            for authorization in tx.authorization_list.iter().flatten() {
                movements.extend(self.delegation(authorization, tx, height, directory).await?);
            }
        }
        // A system transaction, such as a bridge's, may have logs without being listed in the block.
        for (hash, tokens) in results.transfers {
            movements
                .extend(tokens.iter().flat_map(|it| token_movements(directory, hash, None, it)));
        }
        let (hash, parent) = (block.hash.to_string(), block.parent_hash.to_string());
        Ok(Block {
            height,
            hash,
            parent,
            parent_height: height.saturating_sub(1),
            movements,
            ..Block::default()
        })
    }

    async fn coin_deposit(
        &self,
        tx: &Transaction,
        block: B256,
        results: &BlockResults,
        directory: &Directory,
    ) -> Result<Option<Movement>, RpcError> {
        let to = tx.to.filter(|to| *to != tx.from).map(account).filter(|to| directory.has(*to));
        let (Some(to), Some(value)) = (to, tx.value.filter(|value| !value.is_zero())) else {
            return Ok(None);
        };
        let (hash, value) = (tx.hash.to_string(), (Asset::Native, to_amount(value)));
        let deposit = Movement::new(MovementKind::Deposit, to, &hash, value, [account(tx.from)]);
        Ok(self.receipts.has_succeeded(results, block, tx.hash).await?.then_some(deposit))
    }

    /// Returns an authorisation of a watched address that took effect. Anybody can include an
    /// outdated one, which the chain skips.
    async fn delegation(
        &self,
        json: &RawValue,
        tx: &Transaction,
        height: u64,
        directory: &Directory,
    ) -> Result<Option<Movement>, RpcError> {
        let Ok(signed) = serde_json::from_str::<SignedAuthorization>(json.get()) else {
            return Ok(None);
        };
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
                Err(error)
                    if matches!(error.class(), ErrorClass::Pruned | ErrorClass::Unsupported) =>
                {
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
    hash: B256,
    tx: Option<&Transaction>,
    transfer: &TokenTransfer,
) -> impl Iterator<Item = Movement> {
    let (&TokenTransfer { from, to, value, .. }, hash) = (transfer, hash.to_string());
    let (sender, callee) = (tx.map(|tx| account(tx.from)), tx.and_then(|tx| tx.to));
    let is_direct = callee.is_some_and(|to| Asset::Erc20(to.into_array()) == value.0);
    let is_covered = sender.is_some_and(|it| it == from || (is_direct && directory.has(it)));
    let is_taken = directory.has(from) && !is_covered;
    let outflow = is_taken.then(|| Movement {
        callers: sender.iter().map(ToString::to_string).collect(),
        partial: Some(transfer_fingerprint(directory.chain, value, (from, to))),
        ..Movement::new(MovementKind::Allowance, from, &hash, value, [to])
    });
    let deposit = || Movement::new(MovementKind::Deposit, to, &hash, value, [from]);
    outflow.into_iter().chain(directory.has(to).then(deposit))
}
