//! Finds the transaction that used a round's nonce, and decides whether it paid the transfer.
//!
//! A receipt is fetched once. After that, one call per step detects a reorg and one call per block
//! confirms finality, however many transfers wait.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use alloy_primitives::{Address, B256, U256};
use alloy_sol_types::SolEvent as _;
use futures_util::future::join_all;
use quorate_policy::{
    chain::{Address as ChainAddress, Asset},
    internal::transfers::TransferIntent,
};

use super::{
    chain::{AccountHead, ChainReader, MinedTransaction, Receipt},
    transaction::{Call, Sender, Transfer, to_amount},
};
use crate::chains::{
    driver::{Blocked, Digest, Inclusion, Job, Problem, Progress},
    rpc::RpcError,
};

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

/// The receipts of an account's open rounds.
#[derive(Debug)]
pub(super) struct Tracker {
    sender: Sender,
    mined: HashMap<(Digest, u8), Mined>,
    /// The rounds whose nonce is used by an unknown transaction, and the height of the last search.
    unresolved: HashMap<(Digest, u8), (u64, Blocked)>,
    /// The height at which the endpoints first disagreed about a round's receipt.
    disputed: HashMap<(Digest, u8), u64>,
}

fn hashes(job: &Job) -> Vec<B256> {
    job.attempts.iter().rev().filter_map(|attempt| attempt.signed()?.hash.parse().ok()).collect()
}

impl Tracker {
    pub(super) fn new(sender: Sender) -> Self {
        Self { sender, mined: HashMap::new(), unresolved: HashMap::new(), disputed: HashMap::new() }
    }

    pub(super) fn unresolved(&self) -> impl Iterator<Item = &Blocked> {
        self.unresolved.values().map(|(_, blocked)| blocked)
    }

    pub(super) async fn inspect(
        &mut self,
        reader: &ChainReader,
        head: AccountHead,
        jobs: &[Job],
    ) -> Result<Vec<Progress>, RpcError> {
        let sender = self.sender;
        let used = jobs.iter().filter_map(|job| {
            let nonce = sender.nonce_of(job).filter(|nonce| *nonce < head.mined)?;
            Some(((job.id, job.round), (job, nonce)))
        });
        let used: HashMap<(Digest, u8), (&Job, u64)> = used.collect();
        self.unresolved.retain(|round, _| used.contains_key(round));
        self.disputed.retain(|round, _| used.contains_key(round));
        self.mined.retain(|round, mined| {
            let job =
                used.get(round).filter(|_| mined.receipt.block_number.to::<u64>() <= head.height);
            job.is_some_and(|(job, _)| hashes(job).len() == mined.known_attempts)
        });
        // A block's hash covers its ancestors, so the newest receipt stands for all.
        let newest = self.mined.values().map(|it| (it.receipt.block_number, it.receipt.block_hash));
        if let Some((height, hash)) = newest.max()
            && reader.block_hash(height.to()).await? != hash
        {
            self.mined.clear();
        }
        self.find_receipts(reader, head.height, &used).await;
        let final_blocks = self.final_blocks(reader).await?;
        let progress = |job: &Job| match self.mined.get(&(job.id, job.round)) {
            Some(mined) => mined.progress(final_blocks.contains(&mined.receipt.block_hash)),
            None if used.contains_key(&(job.id, job.round)) => Progress::Used,
            None => Progress::Pending,
        };
        Ok(jobs.iter().map(progress).collect())
    }

    async fn find_receipts(
        &mut self,
        reader: &ChainReader,
        height: u64,
        used: &HashMap<(Digest, u8), (&Job, u64)>,
    ) {
        let mut searches = Vec::new();
        for (round, (job, nonce)) in used {
            let is_searched = self.unresolved.get(round).is_some_and(|(at, _)| *at == height);
            if !self.mined.contains_key(round) && !is_searched {
                searches.push(async move { (*round, find(reader, job, *nonce, height).await) });
            }
        }
        for (round, found) in join_all(searches).await {
            self.unresolved.remove(&round);
            let (problem, detail) = match found {
                Ok(Some(mined)) if mined.effect != Effect::Ambiguous => {
                    self.mined.insert(round, mined);
                    continue;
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
                    if *self.disputed.entry(round).or_insert(height) == height {
                        continue;
                    }
                    (Problem::RpcDisagree, detail)
                }
                Err(error) => (
                    Problem::RpcUnavailable,
                    format!(
                        "cannot find what used the nonce; it may need an archive node: {error}"
                    ),
                ),
            };
            self.unresolved.insert(round, (height, Blocked { id: round.0, problem, detail }));
        }
    }

    /// Returns the hashes of the receipts' blocks that are final, and forgets the receipts in blocks
    /// that turn out to be replaced.
    async fn final_blocks(&mut self, reader: &ChainReader) -> Result<BTreeSet<B256>, RpcError> {
        if self.mined.is_empty() {
            return Ok(BTreeSet::new());
        }
        let finality = &reader.finality().await?;
        let heights = self.mined.values().map(|mined| mined.receipt.block_number.to::<u64>());
        let heights: BTreeSet<u64> = heights.filter(|height| *height <= finality.height).collect();
        let mut calls = Vec::new();
        for height in heights {
            calls.push(async move { Ok((height, reader.final_hash(finality, height).await?)) });
        }
        let hashes: BTreeMap<u64, B256> =
            join_all(calls).await.into_iter().collect::<Result<_, RpcError>>()?;
        self.mined.retain(|_, Mined { receipt, .. }| {
            hashes.get(&receipt.block_number.to()).is_none_or(|hash| *hash == receipt.block_hash)
        });
        Ok(hashes.into_values().collect())
    }

    /// Proves from the chain alone that a round is unpaid. The job's hashes only shorten the search.
    pub(super) async fn observe(
        &self,
        reader: &ChainReader,
        job: &Job,
    ) -> Result<Option<u64>, RpcError> {
        let head = reader.head().await?;
        let nonce = self.sender.nonce_of(job).filter(|nonce| *nonce < head.mined);
        let Some(nonce) = nonce else { return Ok(None) };
        let mut found = None;
        for hash in hashes(job) {
            let transaction = reader.transaction(hash).await?;
            let is_own = |it: &MinedTransaction| {
                it.from == reader.address && it.nonce == Some(U256::from(nonce))
            };
            if let Some(transaction) = transaction.filter(is_own) {
                found = reader.receipt(hash).await?.map(|receipt| (transaction, receipt));
            }
            if found.is_some() {
                break;
            }
        }
        if found.is_none() {
            found = search(reader, nonce, head.height).await?;
        }
        let Some((transaction, receipt)) = found else { return Ok(None) };
        let (finality, height) = (reader.finality().await?, receipt.block_number.to());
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
async fn find(
    reader: &ChainReader,
    job: &Job,
    nonce: u64,
    height: u64,
) -> Result<Option<Mined>, RpcError> {
    let hashes = hashes(job);
    let mined = |receipt: Receipt, may_be_attempt: bool| {
        let is_attempt = hashes.contains(&receipt.transaction_hash);
        let effect = match effect_of(reader.address, &job.payment, &receipt) {
            effect if is_attempt => effect,
            _ if may_be_attempt && !receipt.status.is_zero() => Effect::Ambiguous,
            _ => Effect::Unpaid(Problem::ConflictKeyUsed),
        };
        Mined { receipt, effect, known_attempts: hashes.len() }
    };
    for hash in &hashes {
        if let Some(receipt) = reader.receipt(*hash).await? {
            return Ok(Some(mined(receipt, true)));
        }
    }
    let found = search(reader, nonce, height).await?;
    Ok(found.map(|(transaction, receipt)| mined(receipt, may_be_attempt(job, &transaction))))
}

async fn search(
    reader: &ChainReader,
    nonce: u64,
    height: u64,
) -> Result<Option<(MinedTransaction, Receipt)>, RpcError> {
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
    let logs =
        logs.filter(|log| log.topics.first().is_none_or(|it| *it == Transfer::SIGNATURE_HASH));
    let events: Vec<_> =
        logs.map(|log| Transfer::decode_raw_log(&log.topics, &log.data).ok()).collect();
    let pays =
        |it: &Transfer| it.from == sender && it.to == Address::from(to) && !it.amount.is_zero();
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
