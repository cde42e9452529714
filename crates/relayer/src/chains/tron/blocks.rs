//! Reads the movements of watched addresses from one endpoint's blocks.
//!
//! A block counts only if the endpoint has a receipt from that very block for each transaction,
//! because token transfers appear nowhere else. The JSON is that of java-tron's
//! `services/http/Util.java` and `GetTransactionInfoByBlockNumServlet.java`.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use alloy_primitives::B256;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    node::{self, LATEST, SOLID, post},
    receipt::{Receipt, TokenTransfer},
    transaction::{TRANSFER_CONTRACT, TRIGGER_SMART_CONTRACT, TronAddress, id_of},
};
use crate::chains::{
    changes::{ChangeLog, InnerTransfer},
    directory::Directory,
    mentions::{AddressCodec, FilterCache, MentionScanner, MentionSet, is_token_transfer},
    movement::{Block, FinalityBasis, Head, Movement, MovementKind, fingerprint},
    rpc::{Endpoint, ErrorClass, RpcError},
};

/// The number of new blocks after which the solidified height is read again.
const FINALITY_INTERVAL: u64 = 8;
/// The most movements, changes or inner transfers in one block. It bounds memory across calls.
const MAX_ENTRIES: usize = 500_000;

const CODEC: AddressCodec = AddressCodec {
    encode: |address| Some(TronAddress::of(address)?.0.into_array()),
    decode: |bytes| TronAddress(bytes.into()).to_address(),
};

#[derive(Deserialize)]
struct FullBlock {
    #[serde(rename = "blockID")]
    id: B256,
    block_header: SignedHeader,
    #[serde(default)]
    transactions: Vec<Transaction>,
}

#[derive(Deserialize)]
struct SignedHeader {
    raw_data: Header,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    number: u64,
    timestamp: u64,
    parent_hash: B256,
    /// Zero for a block without transactions (java-tron, `BlockCapsule.calcMerkleRoot`).
    tx_trie_root: B256,
}

#[derive(Deserialize)]
struct Transaction {
    #[serde(rename = "txID")]
    id: B256,
    raw_data: RawData,
    raw_data_hex: String,
}

#[derive(Deserialize)]
struct RawData {
    contract: [Contract; 1],
}

#[derive(Deserialize)]
struct Contract {
    #[serde(rename = "type")]
    kind: String,
    parameter: Parameter,
}

#[derive(Deserialize)]
struct Parameter {
    #[serde(default)]
    value: Arguments,
}

/// The fields of any contract type that name its parties and its value.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Arguments {
    owner_address: String,
    #[serde(alias = "contract_address", alias = "receiver_address")]
    to_address: String,
    #[serde(alias = "call_value")]
    amount: i64,
    data: String,
}

/// The results of earlier polls.
#[derive(Default)]
struct HeadCache {
    height: u64,
    final_height: u64,
    final_id: [u8; 32],
    /// The height of the head when `final_height` was read.
    finality_read_at: Option<u64>,
    newest: Option<FullBlock>,
}

/// The blocks of a Tron network at one endpoint.
pub(crate) struct TronBlocks {
    endpoint: Endpoint,
    cache: Mutex<HeadCache>,
    filter: FilterCache,
}

impl TronBlocks {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, cache: Mutex::default(), filter: FilterCache::new(CODEC) }
    }

    /// Downloads the whole newest block, which saves [`Self::block`] a call.
    pub(crate) async fn head(&self) -> Result<Head, RpcError> {
        let HeadCache { height, mut final_height, mut final_id, finality_read_at, .. } =
            *self.cache();
        let recent = finality_read_at.filter(|at| at.abs_diff(height) < FINALITY_INTERVAL);
        if recent.is_none() {
            let solid = node::block(&self.endpoint, SOLID, None).await?;
            (final_height, final_id) = (solid.number, solid.id);
        }
        let block = self.download(json!({"detail": true})).await?;
        let (height, hash) = (block.header().number, Some(hex::encode(block.id)));
        let finality_read_at = recent.or(Some(height));
        *self.cache() =
            HeadCache { height, final_height, final_id, finality_read_at, newest: Some(block) };
        Ok(Head {
            height,
            hash,
            final_height,
            finality: FinalityBasis::Hash(hex::encode(final_id)),
        })
    }

    pub(crate) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, RpcError> {
        let block = self.block_at(height).await?;
        let scanner = &self.filter.scanner(directory).await?;
        let contracts = directory.tokens.iter().copied().filter_map(TronAddress::of_token);
        let tokens = Vec::from_iter(contracts.map(|it| hex::encode(it.0)));

        let mut found = Block {
            height,
            hash: hex::encode(block.id),
            parent: hex::encode(block.header().parent_hash),
            parent_height: height.saturating_sub(1),
            time_ms: block.header().timestamp,
            ..Block::default()
        };

        let mut mentions = MentionSet::default();
        let add = |transaction: &Transaction, receipt: &Receipt| {
            let log =
                &mut ChangeLog { directory, transaction: receipt.id.clone(), block: &mut found };
            let is_own = transaction.add_changes(receipt, log)?;
            mentions
                .add(transaction.mentions(&tokens, scanner), is_own.then_some(receipt.id.as_str()));
            mentions.add(receipt.mentions(&tokens, scanner), None);
            (found.movements.len().max(found.changes.len()) <= MAX_ENTRIES).then_some(())
        };
        self.for_each_receipt(&block, add).await?;
        Ok(Block { mentions: mentions.into_sorted(), ..found })
    }

    /// Returns `None` for a block without internal transactions, since a node that does not save
    /// them gives the same receipts.
    pub(crate) async fn inner_transfers(
        &self,
        height: u64,
        hash: &str,
        directory: &Directory,
    ) -> Result<Option<Vec<InnerTransfer>>, RpcError> {
        let block = self.block_at(height).await?;
        if hex::encode(block.id) != hash {
            return Err(self.endpoint.invalid(format_args!("block {height} is of another branch")));
        }
        let (mut all, mut is_saved) = (Vec::new(), false);
        let add = |transaction: &Transaction, receipt: &Receipt| {
            is_saved |= receipt.has_internal_transactions();
            for (from, to, amount) in receipt.inner_payments() {
                if directory.has(from) || directory.has(to) {
                    let (origin, transaction) = (transaction.sender()?, receipt.id.clone());
                    all.push(InnerTransfer { transaction, origin, from, to, amount });
                }
            }
            (all.len() <= MAX_ENTRIES).then_some(())
        };
        self.for_each_receipt(&block, add).await?;
        Ok(is_saved.then_some(all))
    }

    async fn block_at(&self, height: u64) -> Result<FullBlock, RpcError> {
        let cached = self.cache().newest.take_if(|it| it.header().number == height);
        let block = match cached {
            Some(block) => block,
            None => self.download(json!({"id_or_num": height.to_string(), "detail": true})).await?,
        };
        let header = block.header();
        if header.number != height || header.tx_trie_root.is_zero() != block.transactions.is_empty()
        {
            return Err(self.malformed(height));
        }
        Ok(block)
    }

    /// Visits each transaction with its receipt. A result of `None` means that they are malformed.
    async fn for_each_receipt(
        &self,
        block: &FullBlock,
        mut visit: impl FnMut(&Transaction, &Receipt) -> Option<()>,
    ) -> Result<(), RpcError> {
        let mut receipts = match self.receipts(block).await {
            // Anybody can fill a block with more events and return data than one reply may hold.
            Err(error) if error.class() == ErrorClass::TooLarge => Vec::new().into_iter(),
            all => all?.into_iter(),
        };
        for transaction in &block.transactions {
            let receipt = match receipts.next() {
                Some(receipt) => receipt,
                None => self.receipt(block.header(), transaction.id).await?,
            };
            visit(transaction, &receipt).ok_or_else(|| self.malformed(block.header().number))?;
        }
        Ok(())
    }

    fn malformed(&self, height: u64) -> RpcError {
        self.endpoint.invalid(format_args!("block {height} is malformed"))
    }

    async fn download(&self, query: Value) -> Result<FullBlock, RpcError> {
        post(&self.endpoint, (LATEST, "getblock"), query).await
    }

    /// Downloads a block's receipts. Those of an empty block are an empty object or an empty list.
    pub(super) async fn receipts_at<T: DeserializeOwned>(
        &self,
        height: u64,
    ) -> Result<T, RpcError> {
        post(&self.endpoint, (LATEST, "gettransactioninfobyblocknum"), json!({"num": height})).await
    }

    /// Returns the receipt of each transaction, in order.
    async fn receipts(&self, block: &FullBlock) -> Result<Vec<Receipt>, RpcError> {
        if block.transactions.is_empty() {
            return Ok(Vec::new());
        }
        let number = block.header().number;
        let all: Vec<Receipt> = self.receipts_at(number).await?;
        let mut by_id: HashMap<_, _> = all.into_iter().map(|it| (it.id.clone(), it)).collect();
        let is_of_block = |it: &Receipt| block.header().matches(it);
        let receipt = |it: &Transaction| by_id.remove(&hex::encode(it.id)).filter(is_of_block);
        let ordered: Option<_> = block.transactions.iter().map(receipt).collect();
        ordered.filter(|_| by_id.is_empty()).ok_or_else(|| {
            self.endpoint.invalid(format_args!(
                "the receipts of block {number} do not match its transactions; if this persists, check storage.transHistory.switch"
            ))
        })
    }

    async fn receipt(&self, header: &Header, transaction: B256) -> Result<Receipt, RpcError> {
        let (path, id) = ((LATEST, "gettransactioninfobyid"), hex::encode(transaction));
        let receipt: Receipt = post(&self.endpoint, path, json!({"value": id})).await?;
        if receipt.id == id && header.matches(&receipt) {
            return Ok(receipt);
        }
        Err(self.endpoint.invalid(format_args!("block {} lacks a receipt", header.number)))
    }

    fn cache(&self) -> MutexGuard<'_, HeadCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Header {
    /// A receipt names no block id, but the blocks of two branches are from different slots.
    fn matches(&self, receipt: &Receipt) -> bool {
        (receipt.block_number, receipt.block_time_stamp) == (self.number, self.timestamp)
    }
}

impl FullBlock {
    const fn header(&self) -> &Header {
        &self.block_header.raw_data
    }
}

impl Transaction {
    const fn arguments(&self) -> &Arguments {
        let [contract] = &self.raw_data.contract;
        &contract.parameter.value
    }

    fn sender(&self) -> Option<Address> {
        TronAddress::from_hex(&self.arguments().owner_address)?.to_address()
    }

    /// Returns whether `amount` is TRX that it sends. In other contract types, it can be that of a
    /// TRC-10 token.
    fn has_coins(&self) -> bool {
        let [contract] = &self.raw_data.contract;
        [TRANSFER_CONTRACT.1, TRIGGER_SMART_CONTRACT.1].contains(&contract.kind.as_str())
    }

    /// Adds its movements and changes. Returns whether a watched address has sent it, or
    /// `None` if no valid block can hold this transaction and receipt.
    fn add_changes(&self, receipt: &Receipt, log: &mut ChangeLog<'_>) -> Option<bool> {
        let (arguments, directory) = (self.arguments(), log.directory);
        let Some(sender) = self.sender() else { return (!self.has_coins()).then_some(false) };
        let destination =
            TronAddress::from_hex(&arguments.to_address).and_then(TronAddress::to_address);
        let sun = if self.has_coins() { u64::try_from(arguments.amount).unwrap_or(0) } else { 0 };
        let coins = (Asset::Native, Amount::from_u64(sun));
        let tokens = receipt.token_transfers(&directory.tokens)?;

        if directory.has(sender) {
            let raw = hex::decode(&self.raw_data_hex).ok().filter(|it| id_of(it) == self.id.0)?;
            let sent = || tokens.iter().filter(|it| it.from == sender);
            let value = sent().next().map_or(coins, |it| it.value);
            let recipients = sent().map(|it| it.to).chain(destination);
            log.add_movement(Movement {
                exact: Some(fingerprint(directory.chain, &raw)),
                ..Movement::new(MovementKind::Transaction, sender, &receipt.id, value, recipients)
            });
        }

        for TokenTransfer { token, from, to, value } in tokens {
            // A watched sender's transaction covers its own tokens and its direct calls.
            let is_covered =
                from == sender || (destination == Some(token) && directory.has(sender));
            if directory.has(from) && !is_covered {
                log.add_movement(Movement {
                    callers: vec![sender.to_string()],
                    ..Movement::new(MovementKind::Allowance, from, &receipt.id, value, [to])
                });
            }
            log.add_transfer((from, Some(to)), value);
        }

        if sun > 0 && !receipt.has_failed() {
            log.add_transfer((sender, Some(destination?)), coins);
        }
        log.add_fee(sender, receipt.fee.into());
        Some(directory.has(sender))
    }

    /// Returns the watched addresses in its call data. `tokens` are the known tokens' contracts, as
    /// events name them.
    fn mentions(&self, tokens: &[String], scanner: &MentionScanner<'_>) -> Vec<Address> {
        // Other contract types, such as staking, move their sender's TRX without a change.
        if !self.has_coins() {
            return Vec::from_iter(self.sender().filter(|it| scanner.directory.has(*it)));
        }
        let Arguments { to_address, data, .. } = self.arguments();
        let input = alloy_primitives::hex::decode(data).unwrap_or_default();
        if is_token_transfer(&input) && tokens.iter().any(|it| to_address.ends_with(it)) {
            return Vec::new();
        }
        scanner.find(&input).collect()
    }
}
