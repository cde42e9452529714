//! Reads the movements of watched addresses from one endpoint's blocks.
//!
//! A block counts only if the endpoint has a receipt from that very block for each transaction,
//! because token transfers appear nowhere else. The JSON is that of java-tron's
//! `services/http/Util.java` and `GetTransactionInfoByBlockNumServlet.java`.

use std::collections::HashMap;

use alloy_primitives::B256;
use parking_lot::Mutex;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};

use super::{
    node::{self, LATEST, SOLID, post},
    receipt::{InnerPayment, Receipt, TokenTransfer},
    transaction::{TRANSFER_CONTRACT, TRIGGER_SMART_CONTRACT, TronAddress, id_of},
};
use crate::{
    changes::{ChangeLog, InnerTransfer},
    directory::Directory,
    driver::Digest,
    mentions::{AddressCodec, FilterCache, MentionScanner, MentionSet, is_token_transfer},
    movement::{Block, FinalityBasis, Head, Movement, MovementKind, fingerprint},
    rpc::{Endpoint, ErrorClass, RpcError},
    unreadable::{UnreadableTransaction, check_present, field, unless_wholly_unreadable},
};

/// The number of new blocks after which the solidified height is read again.
const FINALITY_INTERVAL: u64 = 8;
/// The most movements, changes or inner transfers in one block. It bounds memory across calls.
const MAX_RESULTS: usize = 500_000;
const SHIELDED_TRANSFER_CONTRACT: &str = "ShieldedTransferContract";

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
    transactions: Vec<Box<RawValue>>,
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

/// A transaction of a block with its receipt, as the endpoint gave them.
struct Entry<'a> {
    position: usize,
    json: &'a RawValue,
    receipt_json: Option<&'a RawValue>,
    /// `None` if either is malformed or too large.
    parsed: Option<(Transaction, Receipt)>,
}

/// The field by which a receipt names its transaction.
#[derive(Deserialize)]
struct ReceiptId {
    id: String,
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
pub struct TronBlocks {
    endpoint: Endpoint,
    cache: Mutex<HeadCache>,
    filter: FilterCache,
}

impl TronBlocks {
    /// Prepares to read an endpoint. Nothing is called yet.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, cache: Mutex::default(), filter: FilterCache::new(CODEC) }
    }

    /// Downloads the whole newest block, which saves [`Self::block`] a call.
    pub async fn head(&self) -> Result<Head, RpcError> {
        let HeadCache { height, mut final_height, mut final_id, finality_read_at, .. } =
            *self.cache.lock();
        let recent = finality_read_at.filter(|at| at.abs_diff(height) < FINALITY_INTERVAL);
        if recent.is_none() {
            let solid = node::block(&self.endpoint, SOLID, None).await?;
            final_height = solid.number;
            final_id = solid.id;
        }

        let block = self.download(json!({"detail": true})).await?;
        let height = block.header().number;
        let hash = Some(hex::encode(block.id));
        let finality_read_at = recent.or(Some(height));
        *self.cache.lock() =
            HeadCache { height, final_height, final_id, finality_read_at, newest: Some(block) };
        let finality = FinalityBasis::Hash(hex::encode(final_id));
        Ok(Head { height, hash, final_height, finality })
    }

    /// Reads the movements and changes of a block.
    pub async fn block(&self, height: u64, directory: &Directory) -> Result<Block, RpcError> {
        let block = self.block_at(height).await?;
        let scanner = &self.filter.scanner(directory).await?;
        let contracts = directory.tokens.iter().copied().filter_map(TronAddress::of_token);
        let tokens = Vec::from_iter(contracts.map(|contract| hex::encode(contract.0)));

        let mut found = Block {
            height,
            hash: hex::encode(block.id),
            parent: hex::encode(block.header().parent_hash),
            parent_height: height.saturating_sub(1),
            time_ms: block.header().timestamp,
            ..Block::default()
        };

        let mut mentions = MentionSet::default();
        let add = |entry: Entry<'_>| {
            let added = entry.parsed.as_ref().and_then(|(transaction, receipt)| {
                let id = receipt.id.as_str();
                let log = &mut ChangeLog { directory, transaction: id.into(), block: &mut found };
                transaction.add_changes(receipt, log)?;
                let is_own = transaction.sender().is_some_and(|sender| directory.has(sender));
                mentions.add(transaction.mentions(&tokens, scanner), is_own.then_some(id));
                mentions.add(receipt.mentions(&tokens, scanner), None);
                Some(())
            });
            if added.is_none() {
                entry.add_unreadable(scanner, &mut found);
            }
            found.movements.len().max(found.changes.len())
        };
        self.for_each_entry(&block, add).await?;
        found.mentions = mentions.into_sorted();
        unless_wholly_unreadable(found, block.transactions.len(), &self.endpoint)
    }

    /// Returns `None` for a block without internal transactions, since a node that does not save
    /// them gives the same receipts.
    pub async fn inner_transfers(
        &self,
        height: u64,
        hash: &str,
        directory: &Directory,
    ) -> Result<Option<Vec<InnerTransfer>>, RpcError> {
        let block = self.block_at(height).await?;
        if hex::encode(block.id) != hash {
            return Err(self.endpoint.invalid(format_args!("block {height} is of another branch")));
        }

        let mut all = Vec::new();
        let mut is_saved = false;
        let add = |entry: Entry<'_>| {
            let Some((transaction, receipt)) = entry.parsed else { return all.len() };
            let Some(origin) = transaction.sender() else { return all.len() };
            is_saved |= receipt.has_internal_transactions();
            for InnerPayment { from, to, amount } in receipt.inner_payments() {
                if directory.has(from) || directory.has(to) {
                    let transaction = receipt.id.clone();
                    all.push(InnerTransfer { transaction, origin, from, to, amount });
                }
            }
            all.len()
        };
        self.for_each_entry(&block, add).await?;
        Ok(is_saved.then_some(all))
    }

    async fn block_at(&self, height: u64) -> Result<FullBlock, RpcError> {
        let cached = self.cache.lock().newest.take_if(|block| block.header().number == height);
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

    /// Visits each transaction with its receipt. `visit` returns the number of results that it
    /// holds, and a block that gives more than [`MAX_RESULTS`] is refused.
    async fn for_each_entry(
        &self,
        block: &FullBlock,
        mut visit: impl FnMut(Entry<'_>) -> usize,
    ) -> Result<(), RpcError> {
        let header = block.header();
        check_present(&block.transactions, header.number, &self.endpoint)?;
        let mut receipts = self.receipts(block).await?;
        let mut without_id = 0_usize;

        for (position, json) in block.transactions.iter().enumerate() {
            let transaction = serde_json::from_str::<Transaction>(json.get()).ok();
            let id = transaction.as_ref().map(|tx| tx.id).or_else(|| field(json, "/txID"));
            let id = id.map(hex::encode);
            let receipt_json = match (&id, &mut receipts) {
                (Some(id), Some(all)) => {
                    Some(all.remove(id).ok_or_else(|| self.mismatch(header.number))?)
                }
                (Some(id), None) => self.receipt(id, header.number).await?,
                (None, _) => {
                    without_id = without_id.saturating_add(1);
                    None
                }
            };

            let receipt: Option<Receipt> =
                receipt_json.as_ref().and_then(|json| serde_json::from_str(json.get()).ok());
            if receipt.as_ref().is_some_and(|receipt| !header.matches(receipt)) {
                return Err(self.mismatch(header.number));
            }

            let parsed = transaction.zip(receipt);
            let entry = Entry { position, json, receipt_json: receipt_json.as_deref(), parsed };
            if visit(entry) > MAX_RESULTS {
                return Err(self.malformed(header.number));
            }
        }

        // Any further receipt is of a transaction that the block omits.
        if receipts.is_some_and(|rest| rest.len() > without_id) {
            return Err(self.mismatch(header.number));
        }
        Ok(())
    }

    fn mismatch(&self, height: u64) -> RpcError {
        self.endpoint.invalid(format_args!(
            "the receipts of block {height} do not match its transactions; if this persists, check storage.transHistory.switch"
        ))
    }

    fn malformed(&self, height: u64) -> RpcError {
        self.endpoint.invalid(format_args!("block {height} is malformed"))
    }

    async fn download(&self, query: Value) -> Result<FullBlock, RpcError> {
        post(&self.endpoint, LATEST, "getblock", query).await
    }

    /// Downloads a block's receipts. Those of an empty block are an empty object or an empty list.
    pub(super) async fn receipts_at<T: DeserializeOwned>(
        &self,
        height: u64,
    ) -> Result<T, RpcError> {
        post(&self.endpoint, LATEST, "gettransactioninfobyblocknum", json!({"num": height})).await
    }

    /// Returns a block's receipts by their transactions' ids, or `None` if they must be read singly.
    async fn receipts(
        &self,
        block: &FullBlock,
    ) -> Result<Option<HashMap<String, Box<RawValue>>>, RpcError> {
        if block.transactions.is_empty() {
            return Ok(Some(HashMap::new()));
        }
        match self.receipts_at::<Vec<Box<RawValue>>>(block.header().number).await {
            // Anybody can fill a block with more events and return data than one reply may hold.
            Err(error) if error.class() == ErrorClass::TooLarge => Ok(None),
            all => Ok(Some(all?.into_iter().filter_map(with_id).collect())),
        }
    }

    /// Returns `None` if the receipt is larger than one reply may be.
    async fn receipt(&self, id: &str, height: u64) -> Result<Option<Box<RawValue>>, RpcError> {
        match post(&self.endpoint, LATEST, "gettransactioninfobyid", json!({"value": id})).await {
            Err(error) if error.class() == ErrorClass::TooLarge => Ok(None),
            json => match with_id(json?) {
                Some((named, json)) if named == id => Ok(Some(json)),
                _ => Err(self.mismatch(height)),
            },
        }
    }
}

fn with_id(receipt: Box<RawValue>) -> Option<(String, Box<RawValue>)> {
    let ReceiptId { id } = serde_json::from_str(receipt.get()).ok()?;
    Some((id, receipt))
}

/// Returns the fingerprint of a transaction's signed bytes, if they match its id.
fn fingerprint_of(raw_data_hex: &str, id: B256, directory: &Directory) -> Option<Digest> {
    let raw = hex::decode(raw_data_hex).ok().filter(|raw| id_of(raw) == id.0)?;
    Some(fingerprint(directory.chain, &raw))
}

impl Entry<'_> {
    /// Lists it as unreadable, and adds its outflow if a watched address has sent it.
    fn add_unreadable(&self, scanner: &MentionScanner<'_>, block: &mut Block) {
        let directory = scanner.directory;
        let id = field::<B256>(self.json, "/txID");
        let owner =
            field::<String>(self.json, "/raw_data/contract/0/parameter/value/owner_address");
        let sender = owner.and_then(|text| TronAddress::from_hex(&text)?.to_address());
        if let Some(id) = id
            && let Some(sender) = sender
            && directory.has(sender)
        {
            let raw = field::<String>(self.json, "/raw_data_hex");
            let exact = raw.and_then(|raw| fingerprint_of(&raw, id, directory));
            block.movements.push(Movement::unreadable(sender, &hex::encode(id), exact));
        }

        let parts = self.receipt_json.into_iter().chain([self.json]);
        block.unreadable.push(UnreadableTransaction {
            position: self.position,
            id: id.map(hex::encode),
            addresses: parts.flat_map(|json| scanner.find_in_json(json)).collect(),
        });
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

    fn kind(&self) -> &str {
        let [contract] = &self.raw_data.contract;
        &contract.kind
    }

    fn sender(&self) -> Option<Address> {
        TronAddress::from_hex(&self.arguments().owner_address)?.to_address()
    }

    /// Returns whether `amount` is TRX that it sends. In other contract types, it can be that of a
    /// TRC-10 token.
    fn has_coins(&self) -> bool {
        [TRANSFER_CONTRACT.name, TRIGGER_SMART_CONTRACT.name].contains(&self.kind())
    }

    /// Adds its movements and changes. Adds nothing and returns `None` if no valid block can hold
    /// this transaction and receipt.
    fn add_changes(&self, receipt: &Receipt, log: &mut ChangeLog<'_>) -> Option<()> {
        let directory = log.directory;
        let arguments = self.arguments();
        let Some(sender) = self.sender() else {
            // Shielded transfers have no owner.
            return (self.kind() == SHIELDED_TRANSFER_CONTRACT).then_some(());
        };

        let destination =
            TronAddress::from_hex(&arguments.to_address).and_then(TronAddress::to_address);
        let sun = if self.has_coins() { u64::try_from(arguments.amount).ok()? } else { 0 };
        let lacks_amount = sun == 0 && self.kind() == TRANSFER_CONTRACT.name;
        if lacks_amount || (sun > 0 && destination.is_none()) || !receipt.has_known_result() {
            return None;
        }

        let coins = (Asset::Native, Amount::from_u64(sun));
        let tokens = receipt.token_transfers(&directory.tokens)?;

        if directory.has(sender) {
            let exact = Some(fingerprint_of(&self.raw_data_hex, self.id, directory)?);
            let sent = || tokens.iter().filter(|transfer| transfer.from == sender);
            let value = sent().next().map_or(coins, |transfer| transfer.value);
            let recipients = sent().map(|transfer| transfer.to).chain(destination);
            log.add_movement(Movement {
                exact,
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
            log.add_transfer((sender, destination), coins);
        }
        log.add_fee(sender, receipt.fee.into());
        Some(())
    }

    /// Returns the watched addresses in its call data. `tokens` are the known tokens' contracts, as
    /// events name them.
    fn mentions(&self, tokens: &[String], scanner: &MentionScanner<'_>) -> Vec<Address> {
        // Other contract types, such as staking, move their sender's TRX without a change.
        if !self.has_coins() {
            return Vec::from_iter(self.sender().filter(|sender| scanner.directory.has(*sender)));
        }
        let Arguments { to_address, data, .. } = self.arguments();
        let input = alloy_primitives::hex::decode(data).unwrap_or_default();
        if is_token_transfer(&input) && tokens.iter().any(|token| to_address.ends_with(token)) {
            return Vec::new();
        }
        scanner.find(&input).collect()
    }
}
