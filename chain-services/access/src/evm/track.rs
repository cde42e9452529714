//! Finds the transaction that used a round's nonce, and decides whether it paid the transfer.
//!
//! A receipt is fetched once. After that the round makes no calls: it waits for the outcome of its
//! block, which the [chain](SharedChain) checks for all accounts.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use alloy_primitives::{Address, B256, U256};
use alloy_sol_types::SolEvent as _;
use futures_util::future::join_all;
use quorate_policy::{
    chain::{Address as ChainAddress, Asset},
    payload::TransferIntent,
};

use super::{
    chain::{AccountHead, ChainReader, MinedTransaction, Receipt},
    shared::{BlockOutcome, SharedChain, TrackedBlock},
    transaction::{Call, Sender, Transfer, UnsignedTransaction, to_amount},
};
use crate::{
    driver::{Blocked, Inclusion, Job, Problem, Progress, RoundKey, Workload},
    rpc::{ErrorClass, RpcError},
};

/// The most searches in one step for transactions whose signature a restore has lost. Each takes
/// dozens of calls, and an empty store relearns a month of transfers.
const MAX_LOST_SEARCHES: usize = 16;

/// The effect of the transaction that used a round's nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Paid,
    Unpaid(Problem),
    /// It may have paid. Either it makes the same payment and is no known attempt, such as one that
    /// the coordinator has hidden, or the endpoints' answers are incomplete.
    Ambiguous,
}

#[derive(Debug)]
struct Mined {
    receipt: Receipt,
    effect: Effect,
    /// The number of the job's signed attempts at the time.
    known_attempts: usize,
}

/// The facts that decide the result of a search for a round's receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SearchInput {
    height: u64,
    attempts: usize,
    signed_attempts: usize,
    has_lost_signature: bool,
}

impl SearchInput {
    fn of(job: &Job, height: u64) -> Self {
        Self {
            height,
            attempts: job.attempts.len(),
            signed_attempts: hashes(job).len(),
            has_lost_signature: job.has_lost_signature,
        }
    }
}

/// The receipts of an account's open rounds.
#[derive(Debug)]
pub(super) struct RoundReceipts {
    sender: Sender,
    mined: HashMap<RoundKey, (Mined, Arc<TrackedBlock>)>,
    /// The nonces and hashes of cancellations. Finding one by its hash needs no old state.
    cancellations: BTreeSet<(u64, B256)>,
    /// The rounds whose nonce is used by an unknown transaction, and the input of the last search.
    unresolved: HashMap<RoundKey, (SearchInput, Blocked)>,
    /// The height at which the endpoints first disagreed about a round's receipt.
    disputed: HashMap<RoundKey, u64>,
}

/// Returns the hashes of a job's signed attempts, newest first.
fn hashes(job: &Job) -> Vec<B256> {
    job.attempts.iter().rev().filter_map(|attempt| attempt.signed()?.hash.parse().ok()).collect()
}

impl RoundReceipts {
    pub(super) fn new(sender: Sender) -> Self {
        Self {
            sender,
            mined: HashMap::new(),
            cancellations: BTreeSet::new(),
            unresolved: HashMap::new(),
            disputed: HashMap::new(),
        }
    }

    pub(super) fn unresolved(&self) -> impl Iterator<Item = &Blocked> {
        self.unresolved.values().map(|(_, blocked)| blocked)
    }

    /// Notes the cancellations, and forgets the rounds that have ended.
    pub(super) fn note_work(&mut self, work: &Workload) {
        let rounds: HashSet<_> = work.jobs.iter().map(|job| job.round_key()).collect();
        self.mined.retain(|round, _| rounds.contains(round));
        self.unresolved.retain(|round, _| rounds.contains(round));
        self.disputed.retain(|round, _| rounds.contains(round));

        self.cancellations.extend(work.cancellations.iter().filter_map(|record| {
            let nonce = UnsignedTransaction::decode(&record.transaction)?.nonce;
            Some((nonce, record.signed()?.hash.parse::<B256>().ok()?))
        }));

        let nonces: HashSet<_> =
            work.jobs.iter().filter_map(|job| self.sender.nonce_of(job)).collect();
        self.cancellations.retain(|(nonce, _)| nonces.contains(nonce));
    }

    /// Checks the receipts' blocks, and forgets those that are replaced. Returns whether any is.
    pub(super) async fn check_blocks(&mut self, chain: &SharedChain) -> Result<bool, RpcError> {
        if self.mined.values().any(|(_, block)| block.outcome().is_none()) {
            chain.check_blocks().await?;
        }
        let count = self.mined.len();
        self.mined.retain(|_, (_, block)| block.outcome() != Some(BlockOutcome::Replaced));
        Ok(self.mined.len() < count)
    }

    /// Returns the progress of a job whose receipt is known.
    pub(super) fn progress(&self, job: &Job) -> Option<Progress> {
        let (mined, block) = self.mined.get(&job.round_key())?;
        let is_final = block.outcome() == Some(BlockOutcome::Final);
        (hashes(job).len() == mined.known_attempts).then(|| mined.progress(is_final))
    }

    /// Returns the rise of an account's token balance according to the events of a job's receipt. A
    /// token may withhold its fee, or take it back from the recipient.
    pub(super) fn token_gain(&self, job: &Job, token: Address, account: Address) -> Option<U256> {
        let (mined, _) = self.mined.get(&job.round_key())?;
        let logs = mined.receipt.logs.iter().filter(|log| log.address == token);
        let events = logs.filter_map(|log| Transfer::decode_raw_log(&log.topics, &log.data).ok());
        let sum = |party: fn(&Transfer) -> Address| {
            let own = events.clone().filter(|event| party(event) == account);
            own.fold(U256::ZERO, |sum, event| sum.saturating_add(event.amount))
        };
        sum(|event| event.to).checked_sub(sum(|event| event.from))
    }

    /// Fetches the missing receipts of the jobs whose nonce is used.
    pub(super) async fn fetch(
        &mut self,
        reader: &ChainReader,
        chain: &SharedChain,
        AccountHead { height, next_nonce }: AccountHead,
        jobs: &[Job],
    ) {
        // Jobs whose search has failed come after the others.
        let mut jobs = Vec::from_iter(jobs);
        jobs.sort_by_key(|job| {
            self.unresolved.get(&job.round_key()).map(|(input, _)| input.height)
        });

        let mut lost_searches = 0_usize;
        let mut searches = Vec::new();
        for job in jobs {
            let round = job.round_key();
            let Some(nonce) = self.sender.nonce_of(job).filter(|nonce| *nonce < next_nonce) else {
                self.unresolved.remove(&round);
                self.disputed.remove(&round);
                continue;
            };

            // A failed search is repeated at the same height, because an idle chain may stay there.
            // So is one that has found an unknown transaction, once the job knows more attempts.
            let input = SearchInput::of(job, height);
            let is_searched = self.unresolved.get(&round).is_some_and(|(last, blocked)| {
                *last == input && blocked.problem == Problem::ConflictKeyUsed
            });
            if self.progress(job).is_none() && !is_searched {
                if job.has_lost_signature {
                    lost_searches = lost_searches.saturating_add(1);
                    if lost_searches > MAX_LOST_SEARCHES {
                        continue;
                    }
                }
                let cancellations = self.cancellations.iter().filter(|(used, _)| *used == nonce);
                let hints: Vec<B256> = cancellations.map(|(_, hash)| *hash).collect();
                searches.push(async move {
                    (job, input, find_receipt(reader, job, nonce, &hints, height).await)
                });
            }
        }

        for (job, input, found) in join_all(searches).await {
            self.note_search(job, input, found, chain);
        }
    }

    /// Keeps a receipt that explains the job's nonce, or else the reason that the job is blocked.
    fn note_search(
        &mut self,
        job: &Job,
        input: SearchInput,
        found: Result<Option<Mined>, RpcError>,
        chain: &SharedChain,
    ) {
        let round = job.round_key();
        self.unresolved.remove(&round);
        let (problem, detail) = match found {
            Ok(Some(mined)) if mined.effect != Effect::Ambiguous => {
                let block = chain.track(mined.receipt.block_number.to(), mined.receipt.block_hash);
                self.mined.insert(round, (mined, block));
                return;
            }
            Ok(Some(Mined { receipt, .. })) => (
                Problem::ConflictKeyUsed,
                format!(
                    "{} used the nonce and may have paid, but it is no known attempt or its receipt is malformed; look it up, and do not pay again",
                    receipt.transaction_hash
                ),
            ),
            // Most likely an attempt has paid, and the endpoints have not indexed it.
            Ok(None) => (
                Problem::RpcUnavailable,
                "the nonce is used, and the endpoints have no receipt for it".to_owned(),
            ),
            Err(RpcError::Disagreement(detail)) => {
                // Honest endpoints may be a moment apart.
                if *self.disputed.entry(round).or_insert(input.height) == input.height {
                    return;
                }
                (Problem::RpcDisagree, detail)
            }
            Err(error) if error.class() == ErrorClass::Pruned => (
                Problem::RpcUnavailable,
                format!("cannot find what used the nonce; add an archive node: {error}"),
            ),
            Err(error) => {
                (Problem::of_rpc_error(&error), format!("cannot find what used the nonce: {error}"))
            }
        };
        self.unresolved.insert(round, (input, Blocked { id: job.id, problem, detail }));
    }

    /// Proves from the chain alone that a round is unpaid. The job's hashes only shorten the search.
    pub(super) async fn observe(
        &self,
        reader: &ChainReader,
        job: &Job,
    ) -> Result<Option<u64>, RpcError> {
        let head = reader.head().await?;
        let nonce = self.sender.nonce_of(job).filter(|nonce| *nonce < head.next_nonce);
        let Some(nonce) = nonce else { return Ok(None) };

        let reported = job.reported_hash.as_ref().and_then(|hash| hash.parse().ok());
        let hints: Vec<B256> = reported.into_iter().chain(hashes(job)).collect();
        let found = find_transaction(reader, nonce, &hints, head.height).await?;
        let Some((transaction, receipt)) = found else { return Ok(None) };

        let finality = reader.finality().await?;
        let height = receipt.block_number.to();
        let is_unpaid = height <= finality.height
            && is_provably_unpaid(reader, job, &transaction, &receipt).await?
            && reader.final_hash(&finality, height).await? == receipt.block_hash;
        Ok(is_unpaid.then_some(height))
    }
}

impl Mined {
    fn progress(&self, is_final: bool) -> Progress {
        let inclusion = Inclusion {
            hash: self.receipt.transaction_hash.to_string(),
            block: self.receipt.block_number.to(),
            fee: to_amount(self.receipt.fee()),
        };
        match (self.effect, is_final) {
            (Effect::Paid, true) => Progress::Final(inclusion),
            (Effect::Paid, false) => Progress::Included(inclusion),
            (Effect::Unpaid(problem), true) => Progress::Unpaid(problem, inclusion),
            (Effect::Unpaid(_), false) | (Effect::Ambiguous, _) => Progress::Used,
        }
    }
}

/// Finds the receipt for a used nonce: that of an attempt, or else of whatever used it.
async fn find_receipt(
    reader: &ChainReader,
    job: &Job,
    nonce: u64,
    cancellations: &[B256],
    height: u64,
) -> Result<Option<Mined>, RpcError> {
    let hashes = hashes(job);
    let mined = |receipt, effect| Some(Mined { receipt, effect, known_attempts: hashes.len() });

    for hash in &hashes {
        if let Some(mut receipt) = reader.receipt(*hash).await? {
            receipt.legacy_price = legacy_price(job, *hash);
            let effect = effect_of(reader.address, &job.payment, &receipt);
            return Ok(mined(receipt, effect));
        }
    }

    let found = find_transaction(reader, nonce, cancellations, height).await?;
    let Some((transaction, receipt)) = found else { return Ok(None) };
    // After a restart with an empty journal, only its call identifies a cancellation.
    let is_cancellation = cancellations.contains(&transaction.hash)
        || transaction.makes(&Call::cancelling(reader.address)) == Some(true);

    let effect = if hashes.contains(&transaction.hash) || is_lost_attempt(job, &transaction) {
        effect_of(reader.address, &job.payment, &receipt)
    } else if may_be_attempt(job, &transaction) && !receipt.status.is_zero() {
        Effect::Ambiguous
    } else if is_cancellation {
        Effect::Unpaid(Problem::Cancelled)
    } else {
        Effect::Unpaid(Problem::ConflictKeyUsed)
    };
    Ok(mined(receipt, effect))
}

/// Returns whether a transaction is an attempt of the job with a signature that a restore has lost.
/// The nodes sign the same bytes for no other request.
fn is_lost_attempt(job: &Job, transaction: &MinedTransaction) -> bool {
    let mut attempts =
        job.attempts.iter().filter_map(|attempt| UnsignedTransaction::decode(&attempt.transaction));
    job.has_lost_signature && attempts.any(|attempt| transaction.is(&attempt))
}

/// Returns the gas price of the attempt with this hash, if it is a legacy transaction.
fn legacy_price(job: &Job, hash: B256) -> Option<U256> {
    let hash = hash.to_string();
    let mut attempts = job.attempts.iter();
    let attempt = attempts.find(|attempt| attempt.signed().is_some_and(|tx| tx.hash == hash))?;
    let fees = UnsignedTransaction::decode(&attempt.transaction)?.fees;
    fees.tip.is_none().then(|| U256::from(fees.max))
}

/// Finds the transaction that used a nonce. Unless a hint is its hash, this needs old state.
async fn find_transaction(
    reader: &ChainReader,
    nonce: u64,
    hints: &[B256],
    height: u64,
) -> Result<Option<(MinedTransaction, Receipt)>, RpcError> {
    for hash in hints {
        if let Some(receipt) = reader.receipt(*hash).await?
            && let Some(transaction) = reader.transaction(*hash).await?
            && transaction.uses_nonce(reader.address, nonce)
        {
            return Ok(Some((transaction, receipt)));
        }
    }
    let Some(transaction) = reader.find_by_nonce(nonce, height).await? else { return Ok(None) };
    Ok(reader.receipt(transaction.hash).await?.map(|receipt| (transaction, receipt)))
}

/// Returns `false` only if a transaction provably makes another call than the job's attempts.
fn may_be_attempt(job: &Job, transaction: &MinedTransaction) -> bool {
    hashes(job).contains(&transaction.hash)
        || Call::paying(&job.payment).and_then(|call| transaction.makes(&call)) != Some(false)
}

/// Returns the effect of an attempt. A token pays only if it emits `Transfer` to the recipient; the
/// amount may be lower, because some tokens take a fee.
pub(super) fn effect_of(sender: Address, payment: &TransferIntent, receipt: &Receipt) -> Effect {
    if receipt.status.is_zero() {
        return Effect::Unpaid(Problem::Reverted);
    }
    let (Asset::Erc20(token), ChainAddress::Ethereum(to)) = (payment.asset, payment.recipient)
    else {
        return Effect::Paid;
    };

    let logs = receipt.logs.iter().filter(|log| log.address == Address::from(token));
    let logs = logs
        .filter(|log| log.topics.first().is_none_or(|topic| *topic == Transfer::SIGNATURE_HASH));
    let events: Vec<_> =
        logs.map(|log| Transfer::decode_raw_log(&log.topics, &log.data).ok()).collect();
    let pays = |event: &Transfer| {
        event.from == sender && event.to == Address::from(to) && !event.amount.is_zero()
    };
    if events.iter().flatten().any(pays) {
        Effect::Paid
    } else if events.iter().any(Option::is_none) {
        Effect::Ambiguous
    } else {
        Effect::Unpaid(Problem::NoTokenTransfer)
    }
}

/// Returns whether the transaction that used the nonce cannot have paid.
async fn is_provably_unpaid(
    reader: &ChainReader,
    job: &Job,
    transaction: &MinedTransaction,
    receipt: &Receipt,
) -> Result<bool, RpcError> {
    let payment = &job.payment;
    let ChainAddress::Ethereum(recipient) = payment.recipient else { return Ok(false) };
    if receipt.status.is_zero() || !may_be_attempt(job, transaction) {
        return Ok(true);
    }

    // A receipt does not show that a token returned false. One that emitted any event may have paid
    // in a way of its own, and one that emitted none may break the standard.
    let Asset::Erc20(token) = payment.asset else { return Ok(false) };
    if receipt.logs.iter().any(|log| log.address == Address::from(token)) {
        return Ok(false);
    }

    let height: u64 = receipt.block_number.to();
    let balance = |height| reader.balance_of(recipient.into(), payment.asset, height);
    let (before, after) = tokio::try_join!(balance(height.saturating_sub(1)), balance(height))?;
    Ok(before.is_some() && before == after)
}
