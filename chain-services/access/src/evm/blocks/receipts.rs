//! Reads the results of a block's transactions. An answer that the block shows to be incomplete is
//! never used, because a block is read only once. A receipt that is present but malformed makes
//! only its transaction unreadable.
//!
//! Each source is used if the endpoint refuses the ones above it. A rate limit is no refusal.
//!
//! | source | must cover |
//! |---|---|
//! | the block's receipts | every transaction, and the header's bloom filter |
//! | the known tokens' logs | the bloom filter, if the answer is empty |
//! | all logs of the block | the bloom filter |
//! | each transaction's receipt | every transaction, and the bloom filter |

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, hash_map::Entry},
    time::{Duration, Instant},
};

use alloy_primitives::{Address, B256, Bloom, BloomInput, U64, U256};
use parking_lot::Mutex;
use quorate_policy::chain::Address as ChainAddress;
use quorate_proto::books::SignedAmount;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::FullBlock;
use crate::{
    directory::Directory,
    evm::{
        fields,
        logs::{
            Log, TRANSFER_EVENTS, TokenTransfer, account, contracts_of, token_at, wrapped_coins,
        },
        receipt_fee::FeeFields,
    },
    mentions::{MAX_MENTIONS, MentionScanner},
    rpc::{Endpoint, ErrorClass, RpcError},
    unreadable::field,
};

/// The pause before an endpoint that lacks `eth_getBlockReceipts` is asked again.
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(3_600);
/// The same after two failures for one block, whose receipts may be too large to arrive in time.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// The most token transfers of watched addresses in one block. It bounds memory across calls.
const MAX_TRANSFERS: usize = 500_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    transaction_hash: B256,
    block_hash: B256,
    from: Option<Address>,
    #[serde(default, deserialize_with = "fields::address")]
    to: Option<Address>,
    #[serde(default, deserialize_with = "fields::quantity")]
    status: Option<U256>,
    logs: Vec<Log>,
    #[serde(flatten)]
    fee: FeeFields,
}

/// The result of one transaction.
#[derive(Clone, Copy)]
pub(super) struct Execution {
    pub(super) has_succeeded: bool,
    pub(super) fee: FeeFields,
    /// A known token, and the change of the sender's balance by wrapping or unwrapping coins.
    pub(super) wrapped: Option<(Address, SignedAmount)>,
}

impl Receipt {
    fn execution(&self, directory: &Directory) -> Option<Execution> {
        let status = self.status.filter(|status| *status <= U256::ONE)?;
        let sender = self.from.filter(|from| directory.has(account(*from)));
        let wrapped = sender.and_then(|sender| wrapped_coins(&self.logs, sender, directory));
        Some(Execution { has_succeeded: !status.is_zero(), fee: self.fee, wrapped })
    }
}

/// The results of a block's transactions, as far as they concern watched addresses.
#[derive(Default)]
pub(super) struct BlockResults {
    /// The transfers of known tokens, by transaction.
    pub(super) transfers: BTreeMap<B256, Vec<TokenTransfer>>,
    transfer_count: usize,
    /// The watched addresses in all other logs.
    pub(super) mentions: BTreeSet<ChainAddress>,
    /// The result in each receipt that was read; `None` if it has no status.
    executions: HashMap<B256, Option<Execution>>,
    /// The watched senders in those receipts.
    senders: HashMap<B256, Address>,
    /// The watched recipients in those receipts.
    recipients: HashMap<B256, ChainAddress>,
    /// The transactions whose receipt is malformed or too large, with the watched addresses in it.
    pub(super) unreadable: BTreeMap<B256, BTreeSet<ChainAddress>>,
    /// The bloom filter of all logs that were read.
    bloom: Bloom,
}

impl BlockResults {
    pub(super) fn is_readable(&self, transaction: B256) -> bool {
        !self.unreadable.contains_key(&transaction)
    }

    pub(super) fn watched_sender(&self, transaction: B256) -> Option<Address> {
        self.senders.get(&transaction).copied()
    }

    /// Lists a transaction without a recipient as unreadable if its receipt names a watched one.
    pub(super) fn check_creation(&mut self, transaction: B256) {
        if let Some(recipient) = self.recipients.get(&transaction) {
            self.unreadable.entry(transaction).or_default().insert(*recipient);
        }
    }

    /// Removes the results of an unreadable transaction, and returns the watched addresses in them.
    pub(super) fn discard(
        &mut self,
        transaction: B256,
        directory: &Directory,
    ) -> BTreeSet<ChainAddress> {
        let transfers = self.transfers.remove(&transaction).unwrap_or_default();
        let parties = transfers.iter().flat_map(|transfer| [transfer.from, transfer.to]);
        let mut addresses = self.unreadable.remove(&transaction).unwrap_or_default();
        addresses.extend(parties.filter(|party| directory.has(*party)));
        addresses
    }

    /// Parses a receipt of this block, or lists its transaction as unreadable. One that does not
    /// name the block and a transaction counts as missing.
    fn parse(
        &mut self,
        json: &RawValue,
        block: B256,
        scanner: &MentionScanner<'_>,
    ) -> Option<Receipt> {
        let receipt = serde_json::from_str::<Receipt>(json.get()).ok();
        if receipt.is_none() && field::<B256>(json, "/blockHash") == Some(block) {
            let transaction = field(json, "/transactionHash")?;
            self.unreadable.entry(transaction).or_default().extend(scanner.find_in_json(json));
        }
        receipt.filter(|receipt| receipt.block_hash == block)
    }

    fn add_logs(&mut self, logs: Vec<Log>, scanner: &MentionScanner<'_>) {
        for log in logs {
            self.bloom.accrue_raw_log(log.address, &log.topics);
            self.add_mentions(&log, scanner);
            let token = token_at(log.address);
            if log.has_malformed_amount() && scanner.directory.tokens.contains(&token) {
                for party in log.topics.iter().flat_map(|topic| scanner.find(topic.as_slice())) {
                    self.unreadable.entry(log.transaction_hash).or_default().insert(party);
                }
                continue;
            }
            let transfer =
                TokenTransfer::read(&log).filter(|transfer| transfer.concerns(scanner.directory));
            if let Some(transfer) = transfer {
                self.transfers.entry(log.transaction_hash).or_default().push(transfer);
                self.transfer_count = self.transfer_count.saturating_add(1);
            }
        }
    }

    fn add_mentions(&mut self, log: &Log, scanner: &MentionScanner<'_>) {
        let is_transfer = log.topics.first().is_some_and(|event| TRANSFER_EVENTS.contains(event));
        if is_transfer && scanner.directory.tokens.contains(&token_at(log.address)) {
            return;
        }
        let parts = log.topics.iter().map(B256::as_slice).chain([log.data.as_ref()]);
        for address in parts.flat_map(|part| scanner.find(part)) {
            if self.mentions.len() < MAX_MENTIONS {
                self.mentions.insert(address);
            }
        }
    }

    fn add_receipt(&mut self, receipt: Receipt, scanner: &MentionScanner<'_>) {
        let directory = scanner.directory;
        // A repeated receipt would be a second deposit.
        let Entry::Vacant(entry) = self.executions.entry(receipt.transaction_hash) else { return };
        entry.insert(receipt.execution(directory));

        if let Some(sender) = receipt.from
            && directory.has(account(sender))
        {
            self.senders.insert(receipt.transaction_hash, sender);
        }
        if let Some(to) = receipt.to.map(account)
            && directory.has(to)
        {
            self.recipients.insert(receipt.transaction_hash, to);
        }
        self.add_logs(receipt.logs, scanner);
    }

    /// Returns false if the header shows that a transfer of these tokens may be missing. A full
    /// filter shows nothing. Further logs are allowed, since a header may omit system transactions.
    fn covers(&self, header: &Bloom, tokens: &[Address]) -> bool {
        self.bloom.contains(header)
            || !may_have_transfers(header, tokens)
            || *header == Bloom::repeat_byte(0xff)
    }
}

fn may_have_transfers(bloom: &Bloom, tokens: &[Address]) -> bool {
    let has = |bytes: &[u8]| bloom.contains_input(BloomInput::Raw(bytes));
    TRANSFER_EVENTS.iter().any(|event| has(event.as_slice()))
        && tokens.iter().any(|token| has(token.as_slice()))
}

/// Returns whether each log is of this block and occurs once. A repeated log would be a second
/// deposit, and a signed payment in another block would pass for a theft.
fn are_distinct_in(logs: &[Log], block: B256) -> bool {
    let mut seen = HashSet::new();
    logs.iter().all(|log| log.block_hash.is_none_or(|named| named == block) && seen.insert(log))
}

pub(crate) async fn block_receipts(
    endpoint: &Endpoint,
    height: U64,
) -> Result<Option<Vec<Box<RawValue>>>, RpcError> {
    endpoint.call("eth_getBlockReceipts", json!([height])).await
}

/// Turns a refusal of this particular query into `None`.
fn unless_refused<T>(answer: Result<T, RpcError>) -> Result<Option<T>, RpcError> {
    match answer {
        Err(RpcError::Rejected { .. } | RpcError::TooLarge(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// The state of `eth_getBlockReceipts` at an endpoint.
#[derive(Clone, Copy)]
enum MethodState {
    Working,
    /// It has failed once for this block.
    Failed(U64),
    Paused(Instant, Duration),
}

impl MethodState {
    fn is_paused(self) -> bool {
        matches!(self, Self::Paused(at, length) if at.elapsed() < length)
    }

    fn after(self, block: U64, error: Option<&RpcError>) -> Self {
        match (self, error) {
            (_, Some(error)) if error.class() == ErrorClass::Unsupported => {
                Self::Paused(Instant::now(), UNSUPPORTED_PAUSE)
            }
            _ if self.is_paused() => self,
            // The lowest block that fails holds up the others.
            (Self::Failed(lowest), _) if lowest < block => self,
            (Self::Failed(same), Some(RpcError::Unavailable(_))) if same == block => {
                Self::Paused(Instant::now(), FAILURE_PAUSE)
            }
            (_, Some(RpcError::Unavailable(_))) => Self::Failed(block),
            _ => Self::Working,
        }
    }
}

/// The receipts and logs of one endpoint.
pub(super) struct ReceiptReader {
    endpoint: Endpoint,
    uses_block_receipts: bool,
    state: Mutex<MethodState>,
}

impl ReceiptReader {
    pub(super) const fn new(endpoint: Endpoint, uses_block_receipts: bool) -> Self {
        Self { endpoint, uses_block_receipts, state: Mutex::new(MethodState::Working) }
    }

    /// Reads the results of a block. `transactions` are the readable hashes that it lists.
    pub(super) async fn read(
        &self,
        block: &FullBlock,
        transactions: &[B256],
        scanner: &MentionScanner<'_>,
    ) -> Result<BlockResults, RpcError> {
        let tokens = contracts_of(&scanner.directory.tokens);
        let mut results = BlockResults::default();
        let has_all_hashes = transactions.len() == block.transactions.len();
        if let Some(receipts) = self.block_receipts(block).await? {
            for json in receipts {
                if let Some(receipt) = results.parse(&json, block.hash, scanner) {
                    results.add_receipt(receipt, scanner);
                }
            }
            // Without its transaction, a signed token payment would pass for a theft.
            let listed: HashSet<&B256> = transactions.iter().collect();
            if has_all_hashes && !results.senders.keys().all(|hash| listed.contains(hash)) {
                let cause = format_args!("block {} lacks a transaction", block.number);
                return Err(self.endpoint.invalid(cause));
            }
            let is_missing =
                |hash: &B256| !results.executions.contains_key(hash) && results.is_readable(*hash);
            if transactions.iter().any(is_missing) {
                return Err(self.incomplete(block));
            }
        } else if let Some(results) = self.token_logs(block, &tokens, scanner).await? {
            return Ok(results);
        } else if let Some(results) = self.all_logs(block, &tokens, scanner).await? {
            return Ok(results);
        } else {
            // Anybody can fill a block with more events of one token than a provider returns.
            for hash in transactions {
                if let Some(receipt) = self.receipt(&mut results, block, *hash, scanner).await? {
                    results.add_receipt(receipt, scanner);
                }
                self.check_count(results.transfer_count)?;
            }
        }

        // The header's filter also has the logs that could not be read.
        let has_all_logs = has_all_hashes && results.unreadable.is_empty();
        if has_all_logs && !results.covers(&block.bloom(), &tokens) {
            return Err(self.incomplete(block));
        }
        Ok(results)
    }

    /// Returns the result of a transaction of a block, with a call if its receipt was not read.
    /// Without a result, the transaction is unreadable.
    pub(super) async fn execution(
        &self,
        results: &mut BlockResults,
        block: &FullBlock,
        transaction: B256,
        scanner: &MentionScanner<'_>,
    ) -> Result<Option<Execution>, RpcError> {
        let execution = match results.executions.get(&transaction) {
            Some(known) => *known,
            None if !results.is_readable(transaction) => None,
            None => self.receipt(results, block, transaction, scanner).await?.and_then(|receipt| {
                receipt.logs.iter().for_each(|log| results.add_mentions(log, scanner));
                receipt.execution(scanner.directory)
            }),
        };
        if execution.is_none() {
            results.unreadable.entry(transaction).or_default();
        }
        Ok(execution)
    }

    fn incomplete(&self, block: &FullBlock) -> RpcError {
        self.endpoint.invalid(format_args!("the receipts of block {} are incomplete", block.number))
    }

    /// Returns `None` if the method is switched off, paused or refused.
    async fn block_receipts(
        &self,
        block: &FullBlock,
    ) -> Result<Option<Vec<Box<RawValue>>>, RpcError> {
        if self.state.lock().is_paused() || !self.uses_block_receipts {
            return Ok(None);
        }
        let answer = block_receipts(&self.endpoint, block.number).await;
        let mut state = self.state.lock();
        *state = state.after(block.number, answer.as_ref().err());
        match unless_refused(answer)? {
            // The node does not have the block yet.
            Some(None) if !block.transactions.is_empty() => Err(self.incomplete(block)),
            receipts => Ok(receipts.map(Option::unwrap_or_default)),
        }
    }

    /// Returns `None` if the query is refused or a log is malformed. The receipts then show which
    /// transaction has that log.
    async fn logs(&self, filter: Value) -> Result<Option<Vec<Log>>, RpcError> {
        match self.endpoint.call("eth_getLogs", filter).await {
            Err(RpcError::Invalid(_)) => Ok(None),
            answer => unless_refused(answer),
        }
    }

    /// Reads the known tokens' logs. Returns `None` if they are refused or may be missing.
    async fn token_logs(
        &self,
        block: &FullBlock,
        tokens: &[Address],
        scanner: &MentionScanner<'_>,
    ) -> Result<Option<BlockResults>, RpcError> {
        let mut parts = vec![tokens];
        let mut results = BlockResults::default();
        // An empty list would match every contract.
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let filter =
                json!([{"blockHash": block.hash, "address": part, "topics": [TRANSFER_EVENTS]}]);
            match self.logs(filter).await? {
                Some(logs) if !are_distinct_in(&logs, block.hash) => return Ok(None),
                Some(logs) if !logs.is_empty() || !may_have_transfers(&block.bloom(), part) => {
                    results.add_logs(logs, scanner);
                    self.check_count(results.transfer_count)?;
                }
                None if part.len() > 1 => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.push(first);
                    parts.push(second);
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(results))
    }

    /// Reads every contract's logs, which settles a false match of the bloom filter in one call.
    async fn all_logs(
        &self,
        block: &FullBlock,
        tokens: &[Address],
        scanner: &MentionScanner<'_>,
    ) -> Result<Option<BlockResults>, RpcError> {
        let logs = self.logs(json!([{"blockHash": block.hash}])).await?;
        let mut results = BlockResults::default();
        let logs = logs.filter(|logs| are_distinct_in(logs, block.hash));
        results.add_logs(logs.unwrap_or_default(), scanner);
        let is_complete = !results.bloom.is_zero() && results.covers(&block.bloom(), tokens);
        Ok(is_complete.then_some(results))
    }

    /// Returns `None` if the transaction is unreadable.
    async fn receipt(
        &self,
        results: &mut BlockResults,
        block: &FullBlock,
        transaction: B256,
        scanner: &MentionScanner<'_>,
    ) -> Result<Option<Receipt>, RpcError> {
        let answer = self.endpoint.call("eth_getTransactionReceipt", json!([transaction])).await;
        let json: Option<Box<RawValue>> = match answer {
            // Anybody can send a transaction with more logs than one reply may hold.
            Err(RpcError::TooLarge(_)) => {
                results.unreadable.entry(transaction).or_default();
                None
            }
            answer => answer?,
        };
        let receipt = json
            .and_then(|json| results.parse(&json, block.hash, scanner))
            .filter(|receipt| receipt.transaction_hash == transaction);
        if receipt.is_none() && results.is_readable(transaction) {
            return Err(self.incomplete(block));
        }
        Ok(receipt)
    }

    fn check_count(&self, transfers: usize) -> Result<(), RpcError> {
        if transfers > MAX_TRANSFERS {
            return Err(self.endpoint.invalid("a block has too many token transfers"));
        }
        Ok(())
    }
}
