//! The interface between the relayer's core and a chain family.
//!
//! The core owns the journal, signing, broadcasting and reports. A driver reads the chain and
//! builds unsigned transactions. It keeps only caches, so a restart loses nothing.
//!
//! An *attempt* is one transaction that the nodes are asked to sign. A *round* is a transfer's
//! attempts that share a *conflict key*, such as a nonce or a coin, so that at most one of them can
//! pay. In each *step*, the core has a driver inspect an account's open rounds and then plan.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_client::{admin::Wallet, transfer::sweeps::consolidation_threshold};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    intent::{Intent, SignedIntent},
    payload::TransferIntent,
};

use crate::{
    rpc::{Endpoint, Endpoints, IdentityCheck, RpcError},
    settings::ChainSettings,
    time::MonotonicTime,
    tracker::{ChainTracker, HeadSource},
};

/// The longest time for which an account with unmined work makes no poll.
pub const MAX_POLL_PAUSE: Duration = Duration::from_secs(60);

/// The id of a transfer or attempt, or the digest of a conflict key.
pub type Digest = [u8; 32];

/// Sends a signed transaction to one endpoint. One that the endpoint already has is a success.
pub type Broadcast = fn(Endpoint, Vec<u8>) -> BoxFuture<'static, Result<(), RpcError>>;

/// The entry points of one chain family.
#[derive(Clone, Copy, Debug)]
pub struct DriverFactory {
    /// Checks that an endpoint serves the chain.
    pub identify: IdentityCheck,
    /// Sends a signed transaction.
    pub broadcast: Broadcast,
    /// Follows the chain's newest block.
    pub head: HeadSource,
    /// Whether a transaction that is never sent expires. Otherwise it holds up a nonce or coin.
    pub has_expiring_attempts: bool,
    /// Creates the driver of one account. The error says why the account is unusable.
    pub create: fn(Account) -> Result<Box<dyn Driver>, String>,
}

/// One sending address: a wallet's main address or one of its deposit addresses.
#[derive(Clone, Debug)]
pub struct Account {
    /// The selector, key, path and address of the sender.
    pub wallet: Wallet,
    /// The wallet's main address, which differs from `wallet` for a deposit address.
    pub main: Wallet,
    /// Its chain.
    pub chain: Chain,
    /// The chain's endpoints, at this account's priority.
    pub endpoints: Endpoints,
    /// The chain's settings.
    pub settings: Arc<ChainSettings>,
    /// The state that all accounts of the chain share.
    pub tracker: Arc<ChainTracker>,
}

impl Account {
    /// Returns whether an intent is for this account's chain and key. A wallet id can come to name
    /// others, and their chain says nothing about the intent.
    pub fn matches(&self, intent: &Intent) -> bool {
        intent.chain == self.wallet.chain && intent.key_id == self.wallet.key_id
    }

    /// Returns the balance above which a job sweeps the wallet's deposit addresses, if it is a
    /// consolidation.
    pub fn consolidation_threshold(&self, job: &Job) -> Option<Amount> {
        let intent = job.transfer.intent();
        let threshold = consolidation_threshold(&intent.idempotency_key)?;
        let pays_itself =
            intent.wallet == self.main.id && job.payment.recipient.to_string() == self.main.address;
        pays_itself.then_some(threshold)
    }

    /// Returns the pause up to which the intervals between its polls double.
    pub fn longest_pause(&self) -> Duration {
        self.settings.replace_after.min(MAX_POLL_PAUSE).max(self.settings.poll_interval)
    }
}

/// The terms on which an account can send an asset now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quote {
    /// The account's balance of the asset.
    pub balance: Amount,
    /// The lowest fee cap with which a transfer of the balance to the main address starts at the
    /// market's price.
    pub fee: Amount,
    /// The coins that a transfer must leave or deposit besides its fee.
    pub reserve: Amount,
    /// The height at which the balance was read.
    pub block: u64,
}

/// Reads amounts for reports and fee caps. No decision about a round depends on them.
pub trait AmountReader {
    /// Returns the terms on which the account can send an asset now.
    fn quote<'a>(&'a mut self, asset: &'a Asset) -> BoxFuture<'a, Result<Quote, RpcError>>;

    /// Returns the fee of a top-up of this deposit address, on a chain where it can exceed the fee
    /// in the main address's quote.
    fn top_up_fee(&mut self) -> BoxFuture<'_, Result<Option<Amount>, RpcError>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the lowest fee cap with which a usual token transfer starts at the market's price, on
    /// a chain where that is known without naming a token.
    fn token_transfer_fee(&mut self) -> BoxFuture<'_, Result<Option<Amount>, RpcError>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns the amount of a token that a job's recipient got in the transaction with this hash,
    /// if the chain shows it. It follows the [`Driver::inspect`] that found the job final.
    fn received<'a>(
        &'a self,
        job: &'a Job,
        hash: &'a str,
    ) -> BoxFuture<'a, Result<Option<Amount>, RpcError>>;
}

/// Reads the chain and builds transactions for one [`Account`].
pub trait Driver: AmountReader + Send {
    /// Returns the progress of each job, in order. Every job has an attempt in its own round or in
    /// an earlier one.
    ///
    /// Between an account's polls, the core passes only the [included](Progress::Included) jobs,
    /// once per poll interval. Those must cost no calls of their own until they can be final.
    fn inspect<'a>(&'a mut self, jobs: &'a [Job])
    -> BoxFuture<'a, Result<Vec<Progress>, RpcError>>;

    /// Decides which attempts to sign next. It follows a successful [`Self::inspect`] of all jobs.
    fn plan<'a>(&'a mut self, work: &'a Workload) -> BoxFuture<'a, Result<Plan, RpcError>>;

    /// Returns the height of a final block at which the job's conflict key is used up or expired
    /// and the transfer is unpaid, if the chain proves that.
    ///
    /// An observer signs the result, and a wrong one pays twice. The job's attempts come from the
    /// coordinator, so some may be missing and their signed bytes are only hints.
    fn observe<'a>(&'a mut self, job: &'a Job) -> BoxFuture<'a, Result<Option<u64>, RpcError>>;

    /// Returns the account's balance and the height at which it was read.
    fn balance<'a>(
        &'a mut self,
        asset: &'a Asset,
    ) -> BoxFuture<'a, Result<(Amount, u64), RpcError>>;
}

/// One round of one transfer.
#[derive(Clone, Debug)]
pub struct Job {
    /// The transfer id.
    pub id: Digest,
    /// The number of the round, from zero.
    pub round: u8,
    /// The transfer, as its initiator signed it.
    pub transfer: Arc<SignedIntent>,
    /// Its decoded payload.
    pub payment: Arc<TransferIntent>,
    /// The time at which the initiator created the transfer.
    pub created_ms: u64,
    /// The time at which the transfer expires.
    pub expires_ms: u64,
    /// The highest fee of one attempt.
    pub fee_cap: Amount,
    /// The name and the decimals of its asset, if the policy has them.
    pub unit: Option<(String, u8)>,
    /// Whether the core accepts a new attempt now: the policy allows one, none is being signed, and
    /// the pause after a refusal has passed.
    pub may_attempt: bool,
    /// Whether this round will get no further attempt: the transfer has expired or is stopped, or a
    /// later round is waiting.
    pub is_abandoned: bool,
    /// Whether the transfer was stopped before its expiry, so that its attempts should not pay.
    pub is_stopped: bool,
    /// Whether the nodes neither sign this round nor waive it.
    pub is_unsignable: bool,
    /// Whether the nodes may have signed attempts for which a restored coordinator has no signature.
    pub has_lost_signature: bool,
    /// Whether it is relearnt, that is, recovered from the nodes after the coordinator's restore,
    /// and keeps its conflict key while it waits for its repetition or for lost approvals.
    pub is_on_hold: bool,
    /// The conflict key that the first attempt has fixed.
    pub conflict_key: Option<Digest>,
    /// The attempts of this round, oldest first. The jobs of a batch share them.
    pub attempts: Vec<Arc<AttemptRecord>>,
    /// The attempts that the coordinator lists for earlier rounds, without their signatures.
    pub earlier_attempts: Vec<Arc<AttemptRecord>>,
    /// A hint for observers: the transaction that the relayer names as having used the conflict key.
    pub reported_hash: Option<String>,
    /// The result of the latest [`Driver::inspect`].
    pub progress: Progress,
}

impl Job {
    /// Returns whether an attempt waits for its signature.
    pub fn is_signing(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.state == AttemptState::Signing)
    }

    pub(crate) fn has_signed_attempt(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.signed().is_some())
    }

    pub(crate) const fn round_key(&self) -> RoundKey {
        RoundKey { transfer: self.id, round: self.round }
    }

    /// Returns the newest signed attempt and its rejection, if it has one.
    pub fn rejection(&self) -> Option<(&AttemptRecord, &RpcError)> {
        let newest = self.attempts.iter().rfind(|attempt| attempt.signed().is_some())?;
        Some((newest, newest.rejection.as_ref()?))
    }
}

/// Identifies a job in a driver's caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RoundKey {
    transfer: Digest,
    round: u8,
}

/// An attempt in the journal.
#[derive(Clone, Debug)]
pub struct AttemptRecord {
    /// The request id.
    pub id: Digest,
    /// The unsigned transaction.
    pub transaction: Vec<u8>,
    /// Its number in the round, on a chain that numbers attempts; otherwise zero.
    pub number: u8,
    /// The transfer id and conflict key of each payment, in order.
    pub claims: Vec<(Digest, Digest)>,
    /// The time at which the relayer created it.
    pub created_ms: u64,
    /// Whether it is signed.
    pub state: AttemptState,
    /// Whether the endpoints have accepted it, and not rejected it since.
    pub is_accepted: bool,
    /// The error with which a quorum rejected its latest broadcast. The attempt can still be paid.
    pub rejection: Option<RpcError>,
}

/// The signing state of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptState {
    /// The coordinator has yet to answer.
    Signing,
    /// The coordinator reports no signature. It may be lying, so the attempt can still be paid.
    Refused {
        /// Whether another request holds the conflict key.
        is_conflict: bool,
    },
    /// The nodes have signed it.
    Signed(SignedTransaction),
}

/// A signed transaction and its hash in the chain's notation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedTransaction {
    /// The bytes to broadcast.
    pub bytes: Vec<u8>,
    /// The hash, or on Solana the signature.
    pub hash: String,
}

impl AttemptRecord {
    /// Returns the attempt's age by the wall clock. A date in the future counts like one in the
    /// past, so that an attempt made while the clock was ahead does not stay new.
    pub const fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.abs_diff(self.created_ms)
    }

    /// Returns whether it pays no transfer, and only uses up a conflict key.
    pub(crate) const fn is_cancellation(&self) -> bool {
        self.claims.is_empty()
    }

    /// Returns its transaction, once it is signed.
    pub const fn signed(&self) -> Option<&SignedTransaction> {
        match &self.state {
            AttemptState::Signed(signed) => Some(signed),
            AttemptState::Signing | AttemptState::Refused { .. } => None,
        }
    }
}

/// The state of a round on the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The conflict key is unused.
    Pending,
    /// The conflict key is used and no payment is known, but that is not final.
    Used,
    /// Paid in a block that is not final.
    Included(Inclusion),
    /// Paid in a final block, by agreement of the endpoints.
    Final(Inclusion),
    /// Unpaid with the conflict key used up or expired at a final block, by agreement of the
    /// endpoints. After an expiry, the hash is empty.
    Unpaid(Problem, Inclusion),
}

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    /// The transaction's hash.
    pub hash: String,
    /// The block's height.
    pub block: u64,
    /// The fee paid; in a batch, this transfer's share.
    pub fee: Amount,
}

impl Inclusion {
    /// Names only the final block that proves an expiry. Reports state that with an empty hash.
    pub(crate) const fn without_transaction(block: u64) -> Self {
        Self { hash: String::new(), block, fee: Amount::ZERO }
    }
}

/// The kind of cause for which a transfer is blocked or unpaid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// The sender cannot pay the fee.
    NoGas,
    /// The sender cannot pay the amount.
    NoFunds,
    /// The market's fee exceeds the transfer's cap.
    FeeAboveCap,
    /// A rolling limit has no room for the fee of the next attempt.
    LimitSpent,
    /// The transaction would fail.
    WouldRevert,
    /// The token has other decimals on the chain than in the policy.
    WrongDecimals,
    /// An earlier nonce is unused.
    NonceGap,
    /// A relearnt transfer that is on hold has an earlier nonce, its batch or the coins.
    BehindRelearnt,
    /// Too few endpoints answer.
    RpcUnavailable,
    /// No answer has a quorum.
    RpcDisagree,
    /// The transaction was mined, and failed.
    Reverted,
    /// The transaction succeeded, but the token reported no transfer.
    NoTokenTransfer,
    /// Another transaction has used the conflict key.
    ConflictKeyUsed,
    /// The wallet's own cancellation has used the conflict key.
    Cancelled,
    /// The transfer or its transaction has expired.
    Expired,
    /// The round can get no further attempt.
    AttemptsExhausted,
    /// The nodes neither sign the round nor end it.
    Unsignable,
    /// The endpoints refuse the signed transaction.
    Rejected,
    /// The sender's coins are too recent to spend.
    AwaitingConfirmations,
    /// The offered fee is a guess, and a block has left the transaction out.
    NoFeeEstimate,
    /// The endpoints limit the relayer's calls.
    RateLimited,
    /// The chain has no new blocks.
    ChainStalled,
    /// It waits for other work of the account.
    Queued,
    /// The deposit address did not get its gas.
    TopUpFailed,
}

impl Problem {
    /// Returns the problem of a job whose chain cannot be read.
    pub const fn of_rpc_error(error: &RpcError) -> Self {
        match error {
            RpcError::Disagreement(_) => Self::RpcDisagree,
            RpcError::RateLimited(_) => Self::RateLimited,
            _ => Self::RpcUnavailable,
        }
    }

    /// Returns the name in reports and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoGas => "no_gas",
            Self::NoFunds => "no_funds",
            Self::FeeAboveCap => "fee_above_cap",
            Self::LimitSpent => "limit_spent",
            Self::WouldRevert => "would_revert",
            Self::WrongDecimals => "wrong_decimals",
            Self::NonceGap => "nonce_gap",
            Self::BehindRelearnt => "behind_relearnt",
            Self::RpcUnavailable => "rpc_unavailable",
            Self::RpcDisagree => "rpc_disagree",
            Self::Reverted => "reverted",
            Self::NoTokenTransfer => "no_token_transfer",
            Self::ConflictKeyUsed => "conflict_key_used",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::AttemptsExhausted => "attempts_exhausted",
            Self::Unsignable => "unsignable",
            Self::Rejected => "rejected",
            Self::AwaitingConfirmations => "awaiting_confirmations",
            Self::NoFeeEstimate => "no_fee_estimate",
            Self::RateLimited => "rate_limited",
            Self::ChainStalled => "chain_stalled",
            Self::Queued => "queued",
            Self::TopUpFailed => "top_up_failed",
        }
    }
}

/// The open work of one account.
#[derive(Debug)]
pub struct Workload {
    /// The jobs that have an attempt or may get one, oldest transfer first and top-ups last. None is
    /// final or unpaid.
    pub jobs: Vec<Job>,
    /// The attempts without claims, oldest first.
    pub cancellations: Vec<Arc<AttemptRecord>>,
    /// The highest fee of a cancellation; `None` if the policy allows none.
    pub cancellation_fee_cap: Option<Amount>,
    /// The wallet's highest fee for any transaction.
    pub max_fee: Amount,
    /// Whether one attempt may pay several transfers. Nodes refuse that under a `count` limit.
    pub may_batch: bool,
    /// Some of the [cleanups](Plan::cleanups) that are due, oldest first.
    pub due_cleanups: Vec<Vec<u8>>,
    /// The sources of the next consolidation, once they are read.
    pub deposit_sources: Option<Arc<DepositSources>>,
    /// The wall time, for expiries and the dates of attempts.
    pub now_ms: u64,
    /// The time for pauses, and for everything else that a driver remembers.
    pub monotonic_now: MonotonicTime,
}

/// The deposit addresses whose coins a consolidation may spend.
#[derive(Debug)]
pub struct DepositSources {
    /// The consolidation's transfer id.
    pub transfer: Digest,
    /// Each address, with the height through which the watcher has screened its deposits.
    pub addresses: Vec<(Wallet, u64)>,
}

/// A driver's decisions for one step.
#[derive(Debug, Default)]
pub struct Plan {
    /// The attempts to sign.
    pub drafts: Vec<Draft>,
    /// The jobs that cannot proceed. The list replaces that of the previous step.
    pub blocked: Vec<Blocked>,
    /// The amount of the native coin that the account should receive to pay its fees.
    pub top_up: Option<Amount>,
    /// The blocked jobs that wait for that amount.
    pub unfunded: Vec<Digest>,
    /// The ids of cancellations whose nonce is used at a final block.
    pub finished_cancellations: Vec<Digest>,
    /// Work that outlasts its job, such as reclaiming a deposit: the time at which it is due, and
    /// the driver's own description. The journal keeps each once.
    pub cleanups: Vec<(u64, Vec<u8>)>,
    /// The due cleanups that the journal can forget.
    pub finished_cleanups: Vec<Vec<u8>>,
    /// The ids of attempts that need no rebroadcast before the next plan.
    pub skipped_broadcasts: Vec<Digest>,
    /// The latest time of the next plan. Otherwise the intervals double while nothing changes.
    pub next_plan_at: Option<MonotonicTime>,
}

/// An attempt to sign.
#[derive(Debug)]
pub struct Draft {
    /// The unsigned transaction, in the form of a raw request.
    pub transaction: Vec<u8>,
    /// As in [`AttemptRecord::number`].
    pub number: u8,
    /// The transfer id and conflict key of each payment, in order; empty for a cancellation. The
    /// core drops a draft that would give a round a second conflict key.
    pub claims: Vec<(Digest, Digest)>,
}

/// A job that cannot proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The transfer id.
    pub id: Digest,
    /// The kind of cause.
    pub problem: Problem,
    /// The cause and the next step.
    pub detail: String,
}
