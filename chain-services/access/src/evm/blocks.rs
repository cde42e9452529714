//! Reads the movements of watched addresses from one endpoint's blocks. The work depends on the
//! size of a block, not on the number of addresses.

mod receipts;
#[cfg(test)]
mod tests;
mod unreadable;

use std::{collections::BTreeSet, time::Duration};

use alloy_consensus::TxEnvelope;
use alloy_primitives::{Address, B256, Bloom, Bytes, U64, U256};
use alloy_rpc_types_eth::{BlockNumberOrTag, SignedAuthorization};
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use parking_lot::Mutex;
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset, Chain},
};
use serde::Deserialize;
use serde_json::{json, value::RawValue};

pub(super) use self::receipts::block_receipts;
use self::{
    receipts::{BlockResults, Execution, ReceiptReader},
    unreadable::add_unreadable,
};
use super::{
    chain::header,
    fields,
    logs::{TokenTransfer, account, token_at},
    transaction::to_amount,
};
use crate::{
    changes::{Cause, ChangeLog, InnerTransfer},
    directory::Directory,
    driver::Digest,
    mentions::{AddressCodec, FilterCache, MentionScanner, MentionSet, is_token_transfer},
    movement::{
        Block, FinalityBasis, Head, Movement, MovementKind, fingerprint, transfer_fingerprint,
    },
    rpc::{Endpoint, ErrorClass, RpcError},
    settings::ChainSettings,
    unreadable::{UnreadableTransaction, check_present, field, unless_wholly_unreadable},
};

/// The most polls between two reads of the final block, and the longest time that they may take.
const FINALITY_POLLS: u32 = 3;
const FINALITY_INTERVAL: Duration = Duration::from_secs(36);
/// The transaction types that nodes can sign.
const SIGNED_TYPES: [u64; 4] = [0, 1, 2, 4];
/// The types of unsigned transactions that bring coins from L1, where their gas is paid.
const OP_DEPOSIT_TYPE: u64 = 0x7e;
const ARBITRUM_DEPOSIT_TYPE: u64 = 0x64;

const WEI_PER_GWEI: u64 = 1_000_000_000;
/// The decimals of the coin. A token that mirrors it may have fewer.
const MAX_DECIMALS: u32 = 18;

const CODEC: AddressCodec = AddressCodec {
    encode: |address| match address {
        ChainAddress::Ethereum(bytes) => Some(bytes),
        _ => None,
    },
    decode: |bytes| Some(ChainAddress::Ethereum(bytes)),
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullBlock {
    number: U64,
    hash: B256,
    parent_hash: B256,
    logs_bloom: Option<Bytes>,
    timestamp: U64,
    transactions: Vec<Box<RawValue>>,
    withdrawals: Option<Vec<Withdrawal>>,
}

/// A payment of the consensus layer (EIP-4895).
#[derive(Deserialize)]
struct Withdrawal {
    #[serde(default, deserialize_with = "fields::address")]
    address: Option<Address>,
    /// In gwei.
    #[serde(default, deserialize_with = "fields::quantity")]
    amount: Option<U256>,
}

impl Withdrawal {
    fn payout(&self) -> Option<InnerTransfer> {
        let wei = self.amount.unwrap_or_default().saturating_mul(U256::from(WEI_PER_GWEI));
        let nobody = account(Address::ZERO);
        Some(InnerTransfer {
            transaction: String::new(),
            origin: nobody,
            from: nobody,
            to: account(self.address?),
            amount: to_amount(wei),
        })
    }
}

impl FullBlock {
    /// Returns the bloom filter of its logs. A missing one rules nothing out.
    fn bloom(&self) -> Bloom {
        let bloom = self.logs_bloom.as_ref().and_then(|bytes| Bloom::try_from(bytes.as_ref()).ok());
        bloom.unwrap_or(Bloom::repeat_byte(0xff))
    }
}

/// The fields that the transactions of all EVM chains share.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Transaction<'a> {
    hash: B256,
    from: Address,
    to: Option<Address>,
    value: Option<U256>,
    #[serde(rename = "type")]
    kind: Option<U64>,
    #[serde(default, deserialize_with = "fields::quantity")]
    r: Option<U256>,
    authorization_list: Option<Vec<Box<RawValue>>>,
    #[serde(borrow)]
    input: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "fields::quantity")]
    gas_price: Option<U256>,
    /// The coins that a deposit on the OP Stack gives its sender, even if it fails.
    #[serde(default, deserialize_with = "fields::quantity")]
    mint: Option<U256>,
}

impl Transaction<'_> {
    fn coins(&self) -> Amount {
        to_amount(self.value.unwrap_or_default())
    }

    /// Returns whether it can change the coins of a watched address without a contract.
    fn concerns(&self, directory: &Directory) -> bool {
        directory.has(account(self.from))
            || (!self.coins().is_zero() && self.to.is_some_and(|to| directory.has(account(to))))
    }

    /// Returns whether it lacks the value that a watched address may have sent or received.
    fn lacks_value(&self, directory: &Directory) -> bool {
        let mut parties = self.to.into_iter().chain([self.from]);
        self.value.is_none() && parties.any(|party| directory.has(account(party)))
    }

    fn add_coin_changes(&self, execution: Execution, log: &mut ChangeLog<'_>) {
        let from = account(self.from);
        let kind = self.kind.map_or(0, |kind| kind.to());
        let (minted, fee) = match kind {
            OP_DEPOSIT_TYPE => (self.mint, U256::ZERO),
            ARBITRUM_DEPOSIT_TYPE => (self.value, U256::ZERO),
            _ => (None, execution.fee.total(kind, self.gas_price)),
        };

        let minted = (Asset::Native, to_amount(minted.unwrap_or_default()).into());
        log.add(from, minted, Cause::Transfer, None, None);
        if execution.has_succeeded && self.to != Some(self.from) {
            log.add_transfer((from, self.to.map(account)), (Asset::Native, self.coins()));
        }
        if let Some((token, change)) = execution.wrapped {
            log.add(from, (token_at(token), change), Cause::Transfer, Some(account(token)), None);
        }
        log.add_fee(from, to_amount(fee));
    }

    /// Returns whether a token's event only repeats this payment of coins to a watched address. Such
    /// an address has no code, so the chain itself has emitted the event.
    fn is_repeated_by(&self, event: &TokenTransfer, directory: &Directory) -> bool {
        let parties = self.to.map(|to| (account(self.from), account(to)));
        let mut scales = (0..=MAX_DECIMALS).filter_map(|power| 10_u64.checked_pow(power));
        parties == Some((event.from, event.to))
            && directory.has(event.to)
            && scales.any(|scale| self.coins().scaled_floor(1, scale) == Some(event.amount))
    }

    /// Returns the watched addresses in its input.
    fn mentions(&self, scanner: &MentionScanner<'_>) -> Vec<ChainAddress> {
        let digits = self.input.map_or("", |json| json.get().trim_matches('"'));
        let input = alloy_primitives::hex::decode(digits).unwrap_or_default();
        let is_token = |to: Address| scanner.directory.tokens.contains(&token_at(to));
        if is_token_transfer(&input) && self.to.is_some_and(is_token) {
            return Vec::new();
        }
        scanner.find(&input).collect()
    }
}

/// Returns the account that signed an authorisation.
fn authority(authorization: &SignedAuthorization) -> Option<Address> {
    let compact =
        [authorization.r(), authorization.s()].map(|part| part.to_be_bytes::<32>()).concat();
    let id = RecoveryId::from_i32(authorization.y_parity().into()).ok()?;
    let signature = RecoverableSignature::from_compact(&compact, id).ok()?;
    let message = Message::from_digest(authorization.signature_hash().0);
    let key = Secp256k1::verification_only().recover_ecdsa(&message, &signature).ok()?;
    let [_, point @ ..] = key.serialize_uncompressed();
    Some(Address::from_raw_public_key(&point))
}

/// Returns the fingerprint of the hash that a transaction's sender has signed.
fn signed_fingerprint(chain: Chain, json: &RawValue) -> Option<Digest> {
    let signed = serde_json::from_str::<TxEnvelope>(json.get()).ok()?;
    Some(fingerprint(chain, signed.signature_hash().as_slice()))
}

/// Describes a transaction that a watched address has sent.
fn own_transaction(
    chain: Chain,
    json: &RawValue,
    tx: &Transaction<'_>,
    tokens: &[TokenTransfer],
) -> Movement {
    let from = account(tx.from);
    let sent = || tokens.iter().filter(|transfer| transfer.from == from);
    let coins = (Asset::Native, tx.coins());
    let recipients = sent().map(|transfer| transfer.to).chain(tx.to.map(account));

    let exact = signed_fingerprint(chain, json);
    // Nodes sign no other types. Rollups add transactions that carry no signature.
    let is_unsignable_type = !SIGNED_TYPES.contains(&tx.kind.map_or(0, |kind| kind.to()))
        && tx.r.is_some_and(|r| !r.is_zero());
    let kind = if exact.is_some() || is_unsignable_type {
        MovementKind::Transaction
    } else {
        MovementKind::Opaque
    };
    let value = sent().next().map_or(coins, |transfer| (transfer.asset, transfer.amount));
    Movement { exact, ..Movement::new(kind, from, &tx.hash.to_string(), value, recipients) }
}

/// The blocks of an EVM chain at one endpoint.
pub struct EvmBlocks {
    endpoint: Endpoint,
    receipts: ReceiptReader,
    filter: FilterCache,
    confirmations: Option<u64>,
    /// The number of polls that skip the final block after one has read it.
    finality_skips: u32,
    finality: Mutex<LastFinal>,
}

/// The last final block that was read.
#[derive(Clone, Copy, Default)]
struct LastFinal {
    height: u64,
    hash: B256,
    /// The polls that still use it.
    skips_left: u32,
}

impl EvmBlocks {
    /// Prepares to read an endpoint. Nothing is called yet.
    pub fn new(endpoint: Endpoint, settings: &ChainSettings) -> Self {
        let fits = |polls: &u32| settings.poll_interval.saturating_mul(*polls) <= FINALITY_INTERVAL;
        Self {
            receipts: ReceiptReader::new(endpoint.clone(), settings.block_receipts),
            endpoint,
            filter: FilterCache::new(CODEC),
            confirmations: settings.confirmations,
            finality_skips: (1..=FINALITY_POLLS).rfind(fits).unwrap_or(1).saturating_sub(1),
            finality: Mutex::default(),
        }
    }

    /// Reads only the header, which nodes keep for longer than the receipts.
    pub async fn hash(&self, height: u64) -> Result<String, RpcError> {
        Ok(header(&self.endpoint, height.into()).await?.hash.to_string())
    }

    /// Reads the newest block, and at intervals the final one.
    pub async fn head(&self) -> Result<Head, RpcError> {
        let (finalized, finality) = if self.confirmations.is_none() {
            let LastFinal { height, hash, .. } = self.finalized().await;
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
    async fn finalized(&self) -> LastFinal {
        let mut last = *self.finality.lock();
        if last.skips_left == 0
            && let Ok(header) = header(&self.endpoint, BlockNumberOrTag::Finalized).await
        {
            last.height = header.number.to();
            last.hash = header.hash;
        }
        last.skips_left = last.skips_left.checked_sub(1).unwrap_or(self.finality_skips);
        *self.finality.lock() = last;
        last
    }

    /// Reads the movements and changes of a block.
    pub async fn block(&self, height: u64, directory: &Directory) -> Result<Block, RpcError> {
        let block = self.download(height).await?;
        let transactions: Vec<Option<Transaction<'_>>> =
            block.transactions.iter().map(|json| serde_json::from_str(json.get()).ok()).collect();
        let listed = || block.transactions.iter().zip(&transactions);
        let hashes: Vec<B256> = listed()
            .filter_map(|(json, tx)| tx.as_ref().map(|tx| tx.hash).or_else(|| field(json, "/hash")))
            .collect();

        let scanner = &self.filter.scanner(directory).await?;
        let mut results = self.receipts.read(&block, &hashes, scanner).await?;
        // The order is part of an outflow's id, so it must not depend on the source.
        for transfers in results.transfers.values_mut() {
            transfers.sort_by_key(|transfer| transfer.log_index);
        }

        let mut found = Block {
            height,
            hash: block.hash.to_string(),
            parent: block.parent_hash.to_string(),
            parent_height: height.saturating_sub(1),
            time_ms: block.timestamp.to::<u64>().saturating_mul(1_000),
            ..Block::default()
        };
        let mut mentions = MentionSet::default();
        for (position, (json, tx)) in listed().enumerate() {
            let Some(tx) = tx else {
                add_unreadable(position, json, None, &mut results, scanner, &mut found);
                continue;
            };
            if tx.to.is_none() {
                results.check_creation(tx.hash);
            }
            let execution = if tx.concerns(directory) {
                self.receipts.execution(&mut results, &block, tx.hash, scanner).await?
            } else {
                None
            };

            let id = tx.hash.to_string();
            let is_readable = !tx.lacks_value(directory) && results.is_readable(tx.hash);
            if is_readable {
                let tokens = results.transfers.remove(&tx.hash).unwrap_or_default();
                let log = &mut ChangeLog { directory, transaction: id.clone(), block: &mut found };
                add_transaction(json, tx, tokens, execution, log);
            } else {
                add_unreadable(position, json, Some(tx), &mut results, scanner, &mut found);
            }

            let is_own = directory.has(account(tx.from));
            mentions.add(tx.mentions(scanner), is_own.then_some(id.as_str()));
            if !self.add_delegations(tx, directory, &mut found).await? && is_readable {
                let addresses = scanner.find_in_json(json);
                found.unreadable.push(UnreadableTransaction { position, id: Some(id), addresses });
            }
        }

        add_unlisted(&mut results, transactions.len(), hashes.len(), directory, &mut found);
        mentions.add(results.mentions, None);

        let payouts = block.withdrawals.iter().flatten().filter_map(Withdrawal::payout);
        found.payouts.extend(payouts.filter(|payout| directory.has(payout.to)));
        mentions.add(found.payouts.iter().map(|payout| payout.to), None);
        found.mentions = mentions.into_sorted();
        unless_wholly_unreadable(found, transactions.len(), &self.endpoint)
    }

    async fn download(&self, height: u64) -> Result<FullBlock, RpcError> {
        let params = json!([BlockNumberOrTag::Number(height), true]);
        let block: Option<FullBlock> = self.endpoint.call("eth_getBlockByNumber", params).await?;
        let Some(block) = block.filter(|block| block.number == U64::from(height)) else {
            return Err(self.endpoint.invalid(format_args!("no block {height}")));
        };
        check_present(&block.transactions, height, &self.endpoint)?;
        Ok(block)
    }

    /// Adds a transaction's delegations. Returns whether all its authorisations are readable.
    async fn add_delegations(
        &self,
        tx: &Transaction<'_>,
        directory: &Directory,
        block: &mut Block,
    ) -> Result<bool, RpcError> {
        let mut are_readable = true;
        for json in tx.authorization_list.iter().flatten() {
            let Ok(signed) = serde_json::from_str::<SignedAuthorization>(json.get()) else {
                are_readable = false;
                continue;
            };
            let delegation = self.delegation(&signed, tx, block.height, directory).await?;
            block.movements.extend(delegation);
        }
        Ok(are_readable)
    }

    /// Returns an authorisation of a watched address that took effect. Anybody can include an
    /// outdated one, which the chain skips.
    async fn delegation(
        &self,
        signed: &SignedAuthorization,
        tx: &Transaction<'_>,
        height: u64,
        directory: &Directory,
    ) -> Result<Option<Movement>, RpcError> {
        let is_for_chain = signed.chain_id.is_zero()
            || u64::try_from(signed.chain_id)
                .is_ok_and(|id| Chain::Ethereum(id) == directory.chain);
        let Some(signer) = authority(signed) else { return Ok(None) };
        if !is_for_chain || !directory.has(account(signer)) {
            return Ok(None);
        }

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

        let hash = tx.hash.to_string();
        let nothing = (Asset::Native, Amount::ZERO);
        let code = [account(signed.address)];
        Ok(took_effect.then(|| {
            Movement::new(MovementKind::Delegation, account(signer), &hash, nothing, code)
        }))
    }
}

/// Adds the results that belong to none of a block's `listed` transactions. A system transaction,
/// such as a bridge's, may have logs without being listed.
fn add_unlisted(
    results: &mut BlockResults,
    listed: usize,
    readable_hashes: usize,
    directory: &Directory,
    block: &mut Block,
) {
    let mut unreadable = BTreeSet::from_iter(results.unreadable.keys().copied());
    // Its logs cannot be told from those of a listed transaction whose hash is unreadable.
    if readable_hashes < listed {
        unreadable.extend(results.transfers.keys());
    }
    for hash in unreadable {
        block.unreadable.push(UnreadableTransaction {
            position: listed,
            id: Some(hash.to_string()),
            addresses: results.discard(hash, directory),
        });
    }

    for (hash, transfers) in &results.transfers {
        let log = &mut ChangeLog { directory, transaction: hash.to_string(), block };
        for transfer in transfers {
            add_token_transfer(None, transfer, log);
        }
    }
}

/// Adds a transaction's outflow, its token transfers and the changes of coins in its `execution`.
fn add_transaction(
    json: &RawValue,
    tx: &Transaction<'_>,
    mut tokens: Vec<TokenTransfer>,
    execution: Option<Execution>,
    log: &mut ChangeLog<'_>,
) {
    let directory = log.directory;
    tokens.retain(|transfer| !tx.is_repeated_by(transfer, directory));
    if directory.has(account(tx.from)) {
        log.add_movement(own_transaction(directory.chain, json, tx, &tokens));
    }
    for transfer in &tokens {
        add_token_transfer(Some(tx), transfer, log);
    }
    if let Some(execution) = execution {
        tx.add_coin_changes(execution, log);
    }
}

/// Adds a token transfer, which can be both an outflow and a deposit. A watched sender's transaction
/// covers its own tokens and its direct calls, but not what a contract takes from another wallet
/// meanwhile.
fn add_token_transfer(
    tx: Option<&Transaction<'_>>,
    transfer: &TokenTransfer,
    log: &mut ChangeLog<'_>,
) {
    let &TokenTransfer { from, to, asset, amount, .. } = transfer;
    let value = (asset, amount);
    let directory = log.directory;

    let sender = tx.map(|tx| account(tx.from));
    let is_direct = tx.and_then(|tx| tx.to).map(token_at) == Some(asset);
    let is_covered =
        sender.is_some_and(|sender| sender == from || (is_direct && directory.has(sender)));
    if directory.has(from) && !is_covered {
        log.add_movement(Movement {
            callers: sender.iter().map(ToString::to_string).collect(),
            partial: Some(transfer_fingerprint(directory.chain, value, (from, to))),
            ..Movement::new(MovementKind::Allowance, from, &log.transaction, value, [to])
        });
    }
    log.add_transfer((from, Some(to)), value);
}
