//! The interface between the relayer's core and a chain family.
//!
//! The core owns the journal, signing, broadcasting and reports. A driver reads the chain and
//! builds unsigned transactions. It keeps only caches, so a restart loses nothing.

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
    chains::{
        rpc::{Endpoint, Endpoints, IdentityCheck, RpcError},
        settings::ChainSettings,
        tracker::{ChainTracker, HeadSource},
    },
    time::MonotonicTime,
};

/// The longest time for which an account with unmined work makes no poll.
pub(crate) const MAX_POLL_PAUSE: Duration = Duration::from_secs(60);

/// The id of a transfer or attempt, or the digest of a conflict key.
pub(crate) type Digest = [u8; 32];

/// Sends a signed transaction to one endpoint. One that the endpoint already has is a success.
pub(crate) type Broadcast = fn(Endpoint, Vec<u8>) -> BoxFuture<'static, Result<(), RpcError>>;

/// The entry points of one chain family.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriverFactory {
    pub(crate) identify: IdentityCheck,
    pub(crate) broadcast: Broadcast,
    pub(crate) head: HeadSource,
    /// Whether a transaction that is never sent expires. Otherwise it holds up a nonce or coin.
    pub(crate) has_expiring_attempts: bool,
    /// Creates the driver of one account. The error says why the account is unusable.
    pub(crate) create: fn(Account) -> Result<Box<dyn Driver>, String>,
}

/// One sending address: a wallet's main address or one of its deposit addresses.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    /// The selector, key, path and address of the sender.
    pub(crate) wallet: Wallet,
    /// The wallet's main address, which differs from `wallet` for a deposit address.
    pub(crate) main: Wallet,
    pub(crate) chain: Chain,
    pub(crate) endpoints: Endpoints,
    pub(crate) settings: Arc<ChainSettings>,
    pub(crate) tracker: Arc<ChainTracker>,
}

impl Account {
    /// Returns whether an intent is for this account's chain and key. A wallet id can come to name
    /// others, and their chain says nothing about the intent.
    pub(crate) fn matches(&self, intent: &Intent) -> bool {
        intent.chain == self.wallet.chain && intent.key_id == self.wallet.key_id
    }

    /// Returns the balance above which a job sweeps the wallet's deposit addresses, if it is a
    /// consolidation.
    pub(crate) fn consolidation_threshold(&self, job: &Job) -> Option<Amount> {
        let intent = job.transfer.intent();
        let threshold = consolidation_threshold(&intent.idempotency_key)?;
        let pays_itself =
            intent.wallet == self.main.id && job.payment.recipient.to_string() == self.main.address;
        pays_itself.then_some(threshold)
    }

    /// Returns the pause up to which the intervals between its polls double.
    pub(crate) fn longest_pause(&self) -> Duration {
        self.settings.replace_after.min(MAX_POLL_PAUSE).max(self.settings.poll_interval)
    }
}

/// The terms on which an account can send an asset now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quote {
    pub(crate) balance: Amount,
    /// The lowest fee cap with which a transfer of the balance to the main address starts at the
    /// market's price.
    pub(crate) fee: Amount,
    /// The coins that a transfer must leave or deposit besides its fee.
    pub(crate) reserve: Amount,
    pub(crate) block: u64,
}

/// Reads amounts for reports and fee caps. No decision about a round depends on them.
pub(crate) trait AmountReader {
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
pub(crate) trait Driver: AmountReader + Send {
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
pub(crate) struct Job {
    /// The transfer id.
    pub(crate) id: Digest,
    pub(crate) round: u8,
    pub(crate) transfer: Arc<SignedIntent>,
    pub(crate) payment: Arc<TransferIntent>,
    /// The time at which the initiator created the transfer.
    pub(crate) created_ms: u64,
    pub(crate) expires_ms: u64,
    /// The highest fee of one attempt.
    pub(crate) fee_cap: Amount,
    /// Whether the core accepts a new attempt now: the policy allows one, none is being signed, and
    /// the pause after a refusal has passed.
    pub(crate) may_attempt: bool,
    /// Whether this round will get no further attempt: the transfer has expired or is stopped, or a
    /// later round is waiting.
    pub(crate) is_abandoned: bool,
    /// Whether the transfer was stopped before its expiry, so that its attempts should not pay.
    pub(crate) is_stopped: bool,
    /// Whether the nodes neither sign this round nor waive it.
    pub(crate) is_unsignable: bool,
    /// Whether the nodes may have signed attempts for which a restored coordinator has no signature.
    pub(crate) has_lost_signature: bool,
    /// Whether it was relearnt after a restore, and keeps its conflict key while it waits for its
    /// repetition or for lost approvals.
    pub(crate) is_on_hold: bool,
    /// The conflict key that the first attempt has fixed.
    pub(crate) conflict_key: Option<Digest>,
    /// The attempts of this round, oldest first. The jobs of a batch share them.
    pub(crate) attempts: Vec<Arc<AttemptRecord>>,
    /// The attempts that the coordinator lists for earlier rounds, without their signatures.
    pub(crate) earlier_attempts: Vec<Arc<AttemptRecord>>,
    /// A hint for observers: the transaction that the relayer names as having used the conflict key.
    pub(crate) reported_hash: Option<String>,
    /// The result of the latest [`Driver::inspect`].
    pub(crate) progress: Progress,
}

impl Job {
    pub(crate) fn is_signing(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.state == AttemptState::Signing)
    }

    /// Returns the newest signed attempt and its rejection, if it has one.
    pub(crate) fn rejection(&self) -> Option<(&AttemptRecord, &RpcError)> {
        let newest = self.attempts.iter().rfind(|attempt| attempt.signed().is_some())?;
        Some((newest, newest.rejection.as_ref()?))
    }
}

/// An attempt in the journal.
#[derive(Clone, Debug)]
pub(crate) struct AttemptRecord {
    /// The request id.
    pub(crate) id: Digest,
    /// The unsigned transaction.
    pub(crate) transaction: Vec<u8>,
    pub(crate) number: u8,
    /// The transfer id and conflict key of each payment, in order.
    pub(crate) claims: Vec<(Digest, Digest)>,
    pub(crate) created_ms: u64,
    pub(crate) state: AttemptState,
    /// Whether the endpoints have accepted it, and not rejected it since.
    pub(crate) is_accepted: bool,
    /// The error with which a quorum rejected its latest broadcast. The attempt can still be paid.
    pub(crate) rejection: Option<RpcError>,
}

/// The signing state of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AttemptState {
    Signing,
    /// The coordinator reports no signature. It may be lying, so the attempt can still be paid.
    Refused {
        /// Whether another request holds the conflict key.
        is_conflict: bool,
    },
    Signed(SignedTransaction),
}

/// A signed transaction and its hash in the chain's notation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SignedTransaction {
    pub(crate) bytes: Vec<u8>,
    pub(crate) hash: String,
}

impl AttemptRecord {
    /// Returns the attempt's age by the wall clock. A date in the future counts like one in the
    /// past, so that an attempt made while the clock was ahead does not stay new.
    pub(crate) const fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.abs_diff(self.created_ms)
    }

    pub(crate) const fn signed(&self) -> Option<&SignedTransaction> {
        match &self.state {
            AttemptState::Signed(signed) => Some(signed),
            AttemptState::Signing | AttemptState::Refused { .. } => None,
        }
    }
}

/// The state of a round on the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The conflict key is unused.
    Pending,
    /// The conflict key is used and no payment is known, but that is not final.
    Used,
    /// Paid in a block that is not final.
    Included(Inclusion),
    /// Paid in a final block, by agreement of the endpoints.
    Final(Inclusion),
    /// Unpaid with the conflict key used up or expired at a final block, by agreement of the
    /// endpoints. The hash may be empty.
    Unpaid(Problem, Inclusion),
}

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Inclusion {
    pub(crate) hash: String,
    pub(crate) block: u64,
    /// The fee paid; in a batch, this transfer's share.
    pub(crate) fee: Amount,
}

/// The reason that a transfer is blocked or unpaid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    NoGas,
    NoFunds,
    FeeAboveCap,
    /// A rolling limit has no room for the fee of the next attempt.
    LimitSpent,
    WouldRevert,
    NonceGap,
    /// A relearnt transfer that is on hold has an earlier nonce, its batch or the coins.
    BehindRelearnt,
    RpcUnavailable,
    RpcDisagree,
    Reverted,
    NoTokenTransfer,
    ConflictKeyUsed,
    /// The wallet's own cancellation has used the conflict key.
    Cancelled,
    Expired,
    AttemptsExhausted,
    Rejected,
    AwaitingConfirmations,
    NoFeeEstimate,
    RateLimited,
    ChainStalled,
    Queued,
    TopUpFailed,
}

impl Problem {
    /// Returns the problem of a job whose chain cannot be read.
    pub(crate) const fn of_rpc_error(error: &RpcError) -> Self {
        match error {
            RpcError::Disagreement(_) => Self::RpcDisagree,
            RpcError::RateLimited(_) => Self::RateLimited,
            _ => Self::RpcUnavailable,
        }
    }

    /// Returns the name in reports and metrics.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::NoGas => "no_gas",
            Self::NoFunds => "no_funds",
            Self::FeeAboveCap => "fee_above_cap",
            Self::LimitSpent => "limit_spent",
            Self::WouldRevert => "would_revert",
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
pub(crate) struct Workload {
    /// The jobs that have an attempt or may get one, oldest transfer first and top-ups last. None is
    /// final or unpaid.
    pub(crate) jobs: Vec<Job>,
    /// The attempts without claims, oldest first.
    pub(crate) cancellations: Vec<Arc<AttemptRecord>>,
    /// The highest fee of a cancellation; `None` if the policy allows none.
    pub(crate) cancellation_fee_cap: Option<Amount>,
    /// The wallet's highest fee for any transaction.
    pub(crate) max_fee: Amount,
    /// Whether one attempt may pay several transfers. Nodes refuse that under a `count` limit.
    pub(crate) may_batch: bool,
    /// Some of the [cleanups](Plan::cleanups) that are due, oldest first.
    pub(crate) due_cleanups: Vec<Vec<u8>>,
    /// The sources of the next consolidation, once they are read.
    pub(crate) deposit_sources: Option<Arc<DepositSources>>,
    /// The wall time, for expiries and the dates of attempts.
    pub(crate) now_ms: u64,
    /// The time for pauses, and for everything else that a driver remembers.
    pub(crate) monotonic_now: MonotonicTime,
}

/// The deposit addresses whose coins a consolidation may spend.
#[derive(Debug)]
pub(crate) struct DepositSources {
    /// The consolidation's transfer id.
    pub(crate) transfer: Digest,
    /// Each address, with the height through which the watcher has screened its deposits.
    pub(crate) addresses: Vec<(Wallet, u64)>,
}

/// A driver's decisions for one step.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) drafts: Vec<Draft>,
    /// The jobs that cannot proceed. The list replaces that of the previous step.
    pub(crate) blocked: Vec<Blocked>,
    /// The amount of the native coin that the account should receive to pay its fees.
    pub(crate) top_up: Option<Amount>,
    /// The blocked jobs that wait for that amount.
    pub(crate) unfunded: Vec<Digest>,
    /// The ids of cancellations whose nonce is used at a final block.
    pub(crate) finished_cancellations: Vec<Digest>,
    /// Work that outlasts its job, such as reclaiming a deposit: the time at which it is due, and
    /// the driver's own description. The journal keeps each once.
    pub(crate) cleanups: Vec<(u64, Vec<u8>)>,
    pub(crate) finished_cleanups: Vec<Vec<u8>>,
    /// The ids of attempts that need no rebroadcast before the next plan.
    pub(crate) skipped_broadcasts: Vec<Digest>,
    /// The latest time of the next plan. Otherwise the intervals double while nothing changes.
    pub(crate) next_plan_at: Option<MonotonicTime>,
}

/// An attempt to sign.
#[derive(Debug)]
pub(crate) struct Draft {
    /// The unsigned transaction, in the form of a raw request.
    pub(crate) transaction: Vec<u8>,
    pub(crate) number: u8,
    /// The transfer id and conflict key of each payment, in order; empty for a cancellation. The
    /// core drops a draft that would give a round a second conflict key.
    pub(crate) claims: Vec<(Digest, Digest)>,
}

/// A job that cannot proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocked {
    pub(crate) id: Digest,
    pub(crate) problem: Problem,
    /// The cause and the next step.
    pub(crate) detail: String,
}
