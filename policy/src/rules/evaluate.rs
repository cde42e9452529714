//! Policy evaluation: decides whether a request may be signed now, given a policy and approvals.
//!
//! [`evaluate`] is a pure function. Only it and its variant `evaluate_with` construct [`Approved`].
//! Signer nodes, the coordinator and the CLI each call it with their own facts and trust no other
//! party's result. It
//!
//! 1. checks the request against the policy: cluster, wallet, key, chain, times and the initiator's
//!    signature;
//! 2. decodes the raw transaction and checks its kinds and fee against the wallet;
//! 3. matches each transfer against the rules, and denies on a deny rule, a missing allow rule or a
//!    block-listed address;
//! 4. checks the outflow against every limit of every matching rule, and against every budget whose
//!    `above` the approvals do not meet;
//! 5. applies or awaits the risk gate's answer, then verifies the approvals and counts distinct
//!    approvers other than the initiator; one rejection denies;
//! 6. applies the longest delay, the hours of every matching rule and the shortest expiry.
//!
//! A fee bump inherits the approvals and first-seen time of the request that it replaces, up to the
//! wallet's `max_replacement_fee`. If a Solana message was submitted without a blockhash, that is
//! filled in last.
//!
//! In step 3, a transfer is one movement of an asset. A transfer *request* states a payment without
//! a transaction: it passes the same steps, but has nothing to sign and never yields `Approved`.
//! The relayer submits its transaction as an *attempt*, which only `evaluate_with` approves, if it
//! matches transfer requests that pass these steps.
//!
//! A denial lists every reason found, with the smallest change that would pass.
//!
//! The *risk gate* is an external service that screens requests. A *conflict key* is something that
//! only one transaction can use, such as a nonce or a coin.

pub mod approval_times;
pub mod approved_cancellation;
pub mod attempt;
mod authorizations;
mod blocked;
mod budgets;
mod calls;
mod change;
mod charges;
mod conditions;
#[cfg(not(quorate_node_only))]
pub mod destinations;
mod earlier;
pub mod endings;
pub mod entry;
#[cfg(not(quorate_node_only))]
pub mod explanation;
pub(crate) mod explicit;
mod gate;
mod hours;
mod late;
mod limits;
mod lists;
#[cfg(not(quorate_node_only))]
pub mod lookups;
mod mentions;
mod messages;
mod quorums;
mod raw;
mod reason;
pub(super) mod recipients;
mod remedies;
pub(crate) mod request;
mod rules;
pub mod strict;
pub mod transfers;
mod validity;
mod votes;
pub(crate) mod wrapped;

use std::collections::{BTreeMap, BTreeSet};

use self::attempt::FirstSeen;
use self::conditions::Evaluation;
#[cfg(not(quorate_node_only))]
pub use self::explanation::{Explanation, explain};
pub use self::late::late_blockhash;
pub use self::reason::{Code, Reason};
use self::request::Request;
use crate::base::amount::Amount;
pub use crate::base::bounds::MAX_SKEW_MS;
use crate::base::id::{GroupId, PrincipalId, RuleId};
use crate::base::record_id::PolicyHash;
use crate::chains::conflict::ConflictKey;
use crate::chains::intent::{Intent, SignedIntent};
use crate::chains::payload::{Payload, PayloadKind};
use crate::chains::transaction::{AssembleError, Task, Transaction, WalletKeys};
use crate::chains::types::Chain;
use crate::rules::decode;
use crate::rules::installed::Installed;
use crate::rules::ledger::{Debit, LedgerView};
use crate::rules::limit_counter::{LimitCounter, LimitDemand};
use crate::rules::reading::summary::details;
use crate::rules::statement::SignedStatement;
use crate::rules::transfers::rounds::Obligations;

/// The fraction of each windowed limit that this party may spend; at most one.
///
/// A node that does not see all spending uses `threshold / parties`. A request needs `threshold`
/// nodes, so the total stays within the limit whichever subsets sign, as long as all nodes follow
/// the policy. If `threshold - 1` nodes do not, one honest node suffices for a request, and the
/// honest nodes together allow at most `parties - threshold + 1` times this fraction. The
/// coordinator sees everything and uses the whole limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fraction {
    numerator: u64,
    denominator: u64,
}

impl Fraction {
    /// The whole limit.
    pub const WHOLE: Self = Self { numerator: 1, denominator: 1 };

    /// `numerator / denominator`; `None` above one or with a denominator of zero.
    #[must_use]
    pub const fn new(numerator: u64, denominator: u64) -> Option<Self> {
        if denominator == 0 || numerator > denominator {
            None
        } else {
            Some(Self { numerator, denominator })
        }
    }

    /// Returns this fraction of a limit, rounded down.
    #[must_use]
    pub fn of(self, limit: Amount) -> Amount {
        limit.scaled_floor(self.numerator, self.denominator).unwrap_or(Amount::ZERO)
    }
}

/// The evaluating party's own knowledge.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// Its own clock, Unix milliseconds.
    pub now_ms: u64,
    /// The time at which it first saw this request, in Unix milliseconds; `None` the first time.
    pub first_seen_ms: Option<u64>,
    /// Whether signing is stopped, see
    /// [`RecordSet::phase`](crate::records::RecordSet::phase).
    pub frozen: bool,
    /// Earlier spending, without the request being evaluated.
    pub ledger: &'a dyn LedgerView,
    /// Its fraction of each windowed limit.
    pub share_of_limit: Fraction,
}

impl core::fmt::Debug for Facts<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Facts")
            .field("now_ms", &self.now_ms)
            .field("first_seen_ms", &self.first_seen_ms)
            .field("frozen", &self.frozen)
            .field("share_of_limit", &self.share_of_limit)
            .finish_non_exhaustive()
    }
}

/// The result of an evaluation.
#[derive(Debug)]
pub enum Verdict {
    /// It may be signed now.
    Approved(Box<Approved>),
    /// It may not be signed; more approvals would not help.
    Denied(Denied),
    /// It may be signed once more people approve or time has passed.
    Needs(Needs),
}

/// A request that may be signed now. Only an evaluation constructs one, and it cannot be cloned.
#[derive(Debug)]
pub struct Approved {
    signed: SignedIntent,
    digest: [u8; 32],
    policy: PolicyHash,
    pass: Pass,
    counted: BTreeMap<LimitCounter, Amount>,
}

/// The reasons for a denial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denied {
    /// Every reason that was found; never empty.
    pub reasons: Vec<Reason>,
}

/// The conditions that a request still has to meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needs {
    /// Every reason found, and every submitted approval that does not count.
    pub reasons: Vec<Reason>,
    /// The groups that still lack approvals.
    pub groups: Vec<Missing>,
    /// The end of the longest delay, or the next opening of its hours, in Unix milliseconds.
    pub not_before_ms: u64,
    /// The expiry, in Unix milliseconds.
    pub expires_ms: u64,
}

/// A group whose approvals are not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The group.
    pub group: GroupId,
    /// The rule that requires the most approvals from it.
    pub rule: RuleId,
    /// The number of approvals required.
    pub min: u32,
    /// The number of approvals given.
    pub have: u32,
    /// The members who could still approve.
    pub candidates: Vec<PrincipalId>,
}

/// The findings of an evaluation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The decoded transaction.
    pub transaction: Transaction,
    /// The outflow: each transfer, and the highest possible fee plus rent.
    pub debits: Vec<Debit>,
    /// The allow rules that apply.
    pub rules: Vec<RuleId>,
    /// Everyone who submitted a valid approval, whether or not a rule requires their group.
    pub approvers: BTreeSet<PrincipalId>,
    /// The lines that approvers see and sign, without the headlines.
    pub lines: Vec<String>,
}

impl Denied {
    /// Returns whether the unchanged request could pass later, because a limit frees up, a cool-off
    /// ends or a freeze is lifted.
    #[must_use]
    pub fn may_pass_later(&self) -> bool {
        self.reasons.iter().all(|reason| reason.code.may_pass_later())
    }
}

impl Approved {
    /// The request.
    #[must_use]
    pub const fn intent(&self) -> &Intent {
        self.signed.intent()
    }

    /// The request with its initiator's signature.
    #[must_use]
    pub const fn signed_intent(&self) -> &SignedIntent {
        &self.signed
    }

    /// The request id, 32 bytes.
    #[must_use]
    pub const fn digest(&self) -> &[u8; 32] {
        &self.digest
    }

    /// The digest of the raw transaction, by which the ledger detects two requests for the same
    /// one.
    #[must_use]
    pub const fn raw_digest(&self) -> &[u8; 32] {
        &self.pass.raw_digest
    }

    /// The outflow. It must be recorded before any signature share is released.
    #[must_use]
    pub fn debits(&self) -> &[Debit] {
        &self.pass.outline.debits
    }

    /// Its demands on windowed limits and budgets, with the strictest limit for each counter.
    #[must_use]
    pub fn metered(&self) -> &[LimitDemand] {
        &self.pass.demands
    }

    /// Its amounts on the counters of other rules' limits, which count it but do not bound it.
    #[must_use]
    pub const fn counted(&self) -> &BTreeMap<LimitCounter, Amount> {
        &self.counted
    }

    /// The transaction's conflict keys. They must be recorded with the debits.
    #[must_use]
    pub fn conflicts(&self) -> &[ConflictKey] {
        &self.pass.outline.transaction.conflicts
    }

    /// The signing tasks in order, computed only from the decoded raw transaction.
    #[must_use]
    pub fn tasks(&self) -> &[Task] {
        &self.pass.outline.transaction.tasks
    }

    /// The wallet's chain.
    #[must_use]
    pub const fn chain(&self) -> Chain {
        self.pass.chain
    }

    /// The path below the key of the wallet, or of the deposit address that sends.
    #[must_use]
    pub fn path(&self) -> &[u32] {
        &self.pass.path
    }

    /// Builds the signed transaction from signatures in task order.
    ///
    /// # Errors
    /// [`AssembleError`].
    pub fn assemble(
        &self,
        keys: &dyn WalletKeys,
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        let raw = self.pass.completed.as_ref();
        let raw = raw.unwrap_or_else(|| &self.signed.intent().raw_tx);
        decode::assemble(self.pass.chain, raw, keys, &self.pass.path, signatures)
    }

    /// The earlier request whose approvals were counted for this one, or whose signature exempts it
    /// from the hours. Other parties need that request to reach the same verdict.
    #[must_use]
    pub const fn replaced(&self) -> Option<&[u8; 32]> {
        self.pass.replaced.as_ref()
    }

    /// The decoded transaction, the rules that applied, the approvers, the lines they saw.
    #[must_use]
    pub const fn outline(&self) -> &Outline {
        &self.pass.outline
    }

    /// The policy under which it was approved.
    #[must_use]
    pub const fn policy(&self) -> &PolicyHash {
        &self.policy
    }

    /// The time from which nothing may be signed, in Unix milliseconds.
    #[must_use]
    pub const fn expires_ms(&self) -> u64 {
        self.pass.expires_ms
    }

    /// The end of the hours in which it was approved, in Unix milliseconds; `None` if no hours
    /// apply to it.
    #[must_use]
    pub const fn closes_ms(&self) -> Option<u64> {
        self.pass.closes_ms
    }
}

/// Evaluates a request.
///
/// `keys` is the evaluating party's own record of the wallet's key. `approvals` may be unverified;
/// those that do not count are listed in the verdict and have no other effect.
///
/// A relayer's attempt is always denied, because signing one takes further checks by the nodes.
/// They call `evaluate_with`.
#[must_use]
pub fn evaluate(
    installed: &Installed,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Verdict {
    if PayloadKind::of(&intent.intent().raw_tx) == Some(PayloadKind::Attempt) {
        let reason = Reason::new(Code::Undecodable, "this program cannot evaluate attempts");
        return Verdict::Denied(Denied { reasons: vec![reason] });
    }
    entry::evaluate_with(installed, keys, intent, approvals, facts, &FirstSeen::new())
}

/// The result of an evaluation. Unlike a [`Verdict`], it cannot authorise a signature, so dry runs
/// use it too.
enum Decision {
    Denied(Vec<Reason>),
    Needs(Needs),
    Pass(Box<Pass>),
}

/// The findings about a request that may be signed.
#[derive(Debug)]
struct Pass {
    outline: Outline,
    chain: Chain,
    path: Vec<u32>,
    expires_ms: u64,
    closes_ms: Option<u64>,
    demands: Vec<LimitDemand>,
    raw_digest: [u8; 32],
    /// The transaction with its late blockhash, if it differs from the intent's.
    completed: Option<Vec<u8>>,
    /// The id of the earlier request whose approvals count for this one.
    replaced: Option<[u8; 32]>,
    /// The checks that a node must still make, for an attempt that pays transfers.
    obligations: Option<Obligations>,
}

impl Pass {
    fn new(
        signed: &SignedIntent,
        request: Request<'_>,
        rules: Vec<RuleId>,
        approvers: BTreeSet<PrincipalId>,
        expires_ms: u64,
    ) -> Self {
        let Request { wallet, path, version, transaction, debits, .. } = request;
        let lines = details(signed.intent(), &transaction, version).into_details();
        Self {
            outline: Outline { transaction, debits, rules, approvers, lines },
            chain: wallet.chain,
            path,
            expires_ms,
            closes_ms: None,
            demands: Vec::new(),
            raw_digest: signed.intent().raw_digest(),
            completed: None,
            replaced: None,
            obligations: None,
        }
    }
}

/// Authenticates and decodes a request, and evaluates it according to the kind of its payload.
fn decide(evaluation: &Evaluation<'_>, signed: &SignedIntent) -> Decision {
    match evaluation.request(signed) {
        Ok(request) => decide_request(evaluation, signed, request),
        Err(reasons) => Decision::Denied(reasons),
    }
}

fn decide_request<'a>(
    evaluation: &Evaluation<'a>,
    signed: &SignedIntent,
    request: Request<'a>,
) -> Decision {
    let mut denials = Vec::new();
    if evaluation.facts.frozen {
        denials.push(
            Reason::new(Code::Frozen, "signing is stopped")
                .remedy("resume with an unfreeze quorum of the policy"),
        );
    }

    match Payload::decode(&signed.intent().raw_tx) {
        Ok(None) if approved_cancellation::is_requested(signed.intent(), &request) => {
            approved_cancellation::decide(evaluation, signed, request, denials)
        }
        Ok(None) => raw::decide(evaluation, signed, request, denials),
        Ok(Some(Payload::Transfer(_))) => {
            transfers::decide_transfer(evaluation, signed, request, denials)
        }
        Ok(Some(Payload::Retry(retry))) => {
            transfers::decide_retry(evaluation, signed, &retry, &request, denials)
        }
        Ok(Some(Payload::Attempt(attempt))) => {
            attempt::decide(evaluation, signed, &attempt, request, denials)
        }
        Err(error) => Decision::Denied(vec![Reason::new(Code::Undecodable, error.to_string())]),
    }
}
