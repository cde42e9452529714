//! Reads the results of a block's transactions. An answer that the block shows to be incomplete is
//! never used, because a block is read only once.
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
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use alloy_primitives::{Address, B256, Bloom, BloomInput, U64, U256};
use quorate_policy::chain::{Address as ChainAddress, Asset};
use quorate_proto::books::SignedAmount;
use serde::Deserialize;
use serde_json::json;

use super::{FullBlock, fee::FeeFields};
use crate::chains::{
    directory::Directory,
    evm::{
        fields,
        logs::{Log, TRANSFER_EVENTS, TokenTransfer, account, wrapped_coins},
    },
    mentions::{MAX_MENTIONS, MentionScanner},
    rpc::{Endpoint, ErrorClass, RpcError},
};

/// The pause before an endpoint that lacks `eth_getBlockReceipts` is asked again.
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(3_600);
/// The same after two failures for one block, whose receipts may be too large to arrive in time.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// The most token transfers of watched addresses in one block. It bounds memory across calls.
const MAX_TRANSFERS: usize = 500_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Receipt {
    transaction_hash: B256,
    block_hash: B256,
    from: Option<Address>,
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
        let sender = self.from.filter(|it| directory.has(account(*it)));
        let wrapped = sender.and_then(|it| wrapped_coins(&self.logs, it, directory));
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
    statuses: HashMap<B256, Option<Execution>>,
    /// The bloom filter of all logs that were read.
    bloom: Bloom,
}

impl BlockResults {
    fn add_logs(&mut self, logs: Vec<Log>, scanner: &MentionScanner<'_>) {
        for log in logs {
            self.bloom.accrue_raw_log(log.address, &log.topics);
            self.add_mentions(&log, scanner);
            let transfer = TokenTransfer::read(&log).filter(|it| it.concerns(scanner.directory));
            if let Some(transfer) = transfer {
                self.transfers.entry(log.transaction_hash).or_default().push(transfer);
                self.transfer_count = self.transfer_count.saturating_add(1);
            }
        }
    }

    fn add_mentions(&mut self, log: &Log, scanner: &MentionScanner<'_>) {
        let is_transfer = log.topics.first().is_some_and(|it| TRANSFER_EVENTS.contains(it));
        if is_transfer && scanner.directory.tokens.contains(&Asset::Erc20(log.address.into_array()))
        {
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
        // A repeated receipt would be a second deposit.
        if let Entry::Vacant(entry) = self.statuses.entry(receipt.transaction_hash) {
            entry.insert(receipt.execution(scanner.directory));
            self.add_logs(receipt.logs, scanner);
        }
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
    TRANSFER_EVENTS.iter().any(|it| has(it.as_slice()))
        && tokens.iter().any(|it| has(it.as_slice()))
}

/// Returns whether each log is of this block and occurs once. A repeated log would be a second
/// deposit, and a signed payment in another block would pass for a theft.
fn are_distinct_in(logs: &[Log], block: B256) -> bool {
    let mut seen = HashSet::new();
    logs.iter().all(|log| log.block_hash.is_none_or(|it| it == block) && seen.insert(log))
}

pub(crate) async fn block_receipts(
    endpoint: &Endpoint,
    height: U64,
) -> Result<Option<Vec<Receipt>>, RpcError> {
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
            (_, Some(it)) if it.class() == ErrorClass::Unsupported => {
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

    /// Reads the results of a block that lists these transactions.
    pub(super) async fn read(
        &self,
        block: &FullBlock,
        transactions: &[B256],
        scanner: &MentionScanner<'_>,
    ) -> Result<BlockResults, RpcError> {
        let directory = scanner.directory;
        let contract = |asset: &Asset| match asset {
            Asset::Erc20(token) => Some(Address::from(*token)),
            _ => None,
        };
        let tokens: Vec<Address> = directory.tokens.iter().filter_map(contract).collect();

        let mut results = BlockResults::default();
        if let Some(receipts) = self.block_receipts(block).await? {
            let listed: HashSet<&B256> = transactions.iter().collect();
            for receipt in receipts.into_iter().filter(|it| it.block_hash == block.hash) {
                // Without its transaction, a signed token payment would pass for a theft.
                if receipt.from.is_some_and(|it| directory.has(account(it)))
                    && !listed.contains(&receipt.transaction_hash)
                {
                    let cause = format_args!("block {} lacks a transaction", block.number);
                    return Err(self.endpoint.invalid(cause));
                }
                results.add_receipt(receipt, scanner);
            }
        } else if let Some(results) = self.token_logs(block, &tokens, scanner).await? {
            return Ok(results);
        } else if let Some(results) = self.all_logs(block, &tokens, scanner).await? {
            return Ok(results);
        } else {
            // Anybody can fill a block with more events of one token than a provider returns.
            for hash in transactions {
                results.add_receipt(self.receipt(block.hash, *hash).await?, scanner);
                self.check_count(results.transfer_count)?;
            }
        }

        let has_all = transactions.iter().all(|hash| results.statuses.contains_key(hash));
        if has_all && results.covers(&block.bloom(), &tokens) {
            return Ok(results);
        }
        let height = block.number;
        Err(self.endpoint.invalid(format_args!("the receipts of block {height} are incomplete")))
    }

    /// Returns the result of a transaction of a block, with a call if its receipt was not read.
    pub(super) async fn execution(
        &self,
        results: &mut BlockResults,
        (block, transaction): (B256, B256),
        scanner: &MentionScanner<'_>,
    ) -> Result<Execution, RpcError> {
        let execution = match results.statuses.get(&transaction) {
            Some(known) => *known,
            None => {
                let receipt = self.receipt(block, transaction).await?;
                receipt.logs.iter().for_each(|log| results.add_mentions(log, scanner));
                receipt.execution(scanner.directory)
            }
        };
        execution.ok_or_else(|| self.endpoint.invalid("a receipt has no status"))
    }

    async fn block_receipts(&self, block: &FullBlock) -> Result<Option<Vec<Receipt>>, RpcError> {
        let lock = || self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if lock().is_paused() || !self.uses_block_receipts {
            return Ok(None);
        }
        let answer = block_receipts(&self.endpoint, block.number).await;
        let mut state = lock();
        *state = state.after(block.number, answer.as_ref().err());
        unless_refused(answer.map(Option::unwrap_or_default))
    }

    /// Reads the known tokens' logs. Returns `None` if they are refused or may be missing.
    async fn token_logs(
        &self,
        block: &FullBlock,
        tokens: &[Address],
        scanner: &MentionScanner<'_>,
    ) -> Result<Option<BlockResults>, RpcError> {
        let (mut parts, mut results) = (vec![tokens], BlockResults::default());
        // An empty list would match every contract.
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let filter =
                json!([{"blockHash": block.hash, "address": part, "topics": [TRANSFER_EVENTS]}]);
            match unless_refused(self.endpoint.call::<Vec<Log>>("eth_getLogs", filter).await)? {
                Some(logs) if !are_distinct_in(&logs, block.hash) => return Ok(None),
                Some(logs) if !logs.is_empty() || !may_have_transfers(&block.bloom(), part) => {
                    results.add_logs(logs, scanner);
                    self.check_count(results.transfer_count)?;
                }
                None if part.len() > 1 => {
                    parts.extend(<[_; 2]>::from(part.split_at(part.len() / 2)));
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
        let answer = self.endpoint.call("eth_getLogs", json!([{"blockHash": block.hash}])).await;
        let mut results = BlockResults::default();
        let logs = unless_refused::<Vec<Log>>(answer)?.filter(|it| are_distinct_in(it, block.hash));
        results.add_logs(logs.unwrap_or_default(), scanner);
        Ok(Some(results).filter(|it| !it.bloom.is_zero() && it.covers(&block.bloom(), tokens)))
    }

    async fn receipt(&self, block: B256, transaction: B256) -> Result<Receipt, RpcError> {
        let receipt: Option<Receipt> =
            self.endpoint.call("eth_getTransactionReceipt", json!([transaction])).await?;
        receipt
            .filter(|it| (it.block_hash, it.transaction_hash) == (block, transaction))
            .ok_or_else(|| self.endpoint.invalid("a transaction has no receipt"))
    }

    fn check_count(&self, transfers: usize) -> Result<(), RpcError> {
        if transfers > MAX_TRANSFERS {
            return Err(self.endpoint.invalid("a block has too many token transfers"));
        }
        Ok(())
    }
}
