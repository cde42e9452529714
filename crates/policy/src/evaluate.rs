//! Policy evaluation: decides whether a request may be signed now, given a policy and approvals.
//!
//! [`evaluate`] is a pure function and the only constructor of [`Approved`]. Signer nodes, the
//! coordinator and the CLI each call it with their own facts and trust no other party's result. It
//!
//! 1. checks the request against the policy: cluster, wallet, key, chain, times and the initiator's
//!    signature;
//! 2. decodes the raw transaction and checks its kinds and fee against the wallet;
//! 3. matches each transfer against the rules, and denies on a deny rule, a missing allow rule or a
//!    block-listed address;
//! 4. checks the outflow against every limit of every matching rule;
//! 5. applies or awaits the risk gate's answer, then verifies the approvals and counts distinct
//!    approvers other than the initiator; one rejection denies;
//! 6. applies the longest delay and the shortest expiry.
//!
//! A fee bump inherits the approvals and first-seen time of the request that it replaces, up to the
//! wallet's `max_replacement_fee`. A Solana message with an open blockhash is asked for it last.
//!
//! A denial lists every reason found, with the smallest change that would pass.

mod blocked;
mod calls;
mod earlier;
mod gate;
mod late;
mod limits;
mod lists;
mod mentions;
mod messages;
pub(crate) mod reach;
mod reason;
mod remedies;
pub(crate) mod replay;
pub(crate) mod request;
mod rules;
mod validity;
mod votes;
mod wrapped;

use std::collections::BTreeSet;

use crate::amount::Amount;
use crate::chain::Chain;
use crate::chains::context::SummaryVersion;
use crate::conflict::ConflictKey;
use crate::document::{Document, PolicyHash};
use crate::governance::Installed;
use crate::id::{GroupId, PrincipalId, RuleId};
use crate::intent::{self, Intent, SignedIntent};
use crate::ledger::{Debit, LedgerView};
use crate::meter::Metered;
use crate::reading::summary::details;
use crate::records::Moment;
use crate::statement::SignedStatement;
use crate::time::{Period, format_utc};
use crate::transaction::{self, AssembleError, Task, Transaction, WalletKeys};

use self::gate::GateOutcome;
use self::late::Payload;
pub use self::late::late_blockhash;
pub use self::reason::{Code, Reason};
use self::request::Request;
use self::rules::Matched;

/// The most that another party's clock may be ahead of this one, in milliseconds: five minutes.
pub const MAX_SKEW_MS: u64 = 5 * 60 * 1000;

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
    /// [`FreezeState::is_frozen`](crate::governance::FreezeState::is_frozen).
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

/// A request that may be signed now. Only [`evaluate`] constructs one, and it cannot be cloned.
#[derive(Debug)]
pub struct Approved {
    signed: SignedIntent,
    digest: [u8; 32],
    raw_digest: [u8; 32],
    outline: Outline,
    chain: Chain,
    path: Vec<u32>,
    policy: PolicyHash,
    expires_ms: u64,
    metered: Vec<Metered>,
    /// The transaction with its late blockhash, if it differs from the intent's.
    completed: Option<Vec<u8>>,
    replaced: Option<[u8; 32]>,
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
    /// The end of the longest delay, in Unix milliseconds.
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
        &self.raw_digest
    }

    /// The outflow. It must be recorded before any signature share is released.
    #[must_use]
    pub fn debits(&self) -> &[Debit] {
        &self.outline.debits
    }

    /// Its demands on windowed limits, with the strictest limit for each counter.
    #[must_use]
    pub fn metered(&self) -> &[Metered] {
        &self.metered
    }

    /// The transaction's conflict keys. They must be recorded with the debits.
    #[must_use]
    pub fn conflicts(&self) -> &[ConflictKey] {
        &self.outline.transaction.conflicts
    }

    /// The signing tasks in order, computed only from the decoded raw transaction.
    #[must_use]
    pub fn tasks(&self) -> &[Task] {
        &self.outline.transaction.tasks
    }

    /// The wallet's chain.
    #[must_use]
    pub const fn chain(&self) -> Chain {
        self.chain
    }

    /// The path below the key of the wallet, or of the deposit address that sends.
    #[must_use]
    pub fn path(&self) -> &[u32] {
        &self.path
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
        let raw = self.completed.as_ref();
        let raw = raw.unwrap_or_else(|| &self.signed.intent().raw_tx);
        transaction::assemble(self.chain, raw, keys, &self.path, signatures)
    }

    /// The earlier request whose approvals were counted for this one. Other parties need them to
    /// reach the same verdict.
    #[must_use]
    pub const fn replaced(&self) -> Option<&[u8; 32]> {
        self.replaced.as_ref()
    }

    /// The decoded transaction, the rules that applied, the approvers, the lines they saw.
    #[must_use]
    pub const fn outline(&self) -> &Outline {
        &self.outline
    }

    /// The policy under which it was approved.
    #[must_use]
    pub const fn policy(&self) -> &PolicyHash {
        &self.policy
    }

    /// The time from which nothing may be signed, in Unix milliseconds.
    #[must_use]
    pub const fn expires_ms(&self) -> u64 {
        self.expires_ms
    }
}

/// The result of [`explain`]: a verdict that does not authorise signing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    /// It could not be signed; see the reasons.
    Denied(Denied),
    /// It would wait.
    Needs(Needs),
    /// It would be signed.
    WouldSign {
        /// The findings.
        outline: Box<Outline>,
        /// The expiry, in Unix milliseconds.
        expires_ms: u64,
    },
}

/// Evaluates a request.
///
/// `keys` is the evaluating party's own record of the wallet's key. `approvals` may be unverified;
/// those that do not count are listed in the verdict and have no other effect.
#[must_use]
pub fn evaluate(
    installed: &Installed,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Verdict {
    let (document, hash) = (installed.document(), installed.hash());
    if facts.now_ms < installed.effective_ms() {
        let from = format_utc(installed.effective_ms());
        let reason = Reason::new(
            Code::PolicyNotInForce,
            format!("policy version {} is not in force yet", document.version()),
        )
        .remedy(format!("in force from {from}"));
        return Verdict::Denied(Denied { reasons: vec![reason] });
    }
    match decide(SummaryVersion::V2, document, hash, keys, intent, approvals, facts) {
        Decision::Denied(reasons) => Verdict::Denied(Denied { reasons }),
        Decision::Needs(needs) => Verdict::Needs(needs),
        Decision::Pass {
            outline,
            chain,
            path,
            expires_ms,
            metered,
            raw_digest,
            completed,
            replaced,
        } => Verdict::Approved(Box::new(Approved {
            chain,
            path,
            digest: intent.digest(),
            raw_digest,
            completed,
            replaced,
            signed: intent.clone(),
            outline: *outline,
            policy: *hash,
            expires_ms,
            metered,
        })),
    }
}

/// Returns the verdict that [`evaluate`] would, for a document that need not be installed or
/// signed. It cannot authorise a signature.
#[must_use]
pub fn explain(
    document: &Document,
    hash: &PolicyHash,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Explanation {
    replay::explain_as(SummaryVersion::V2, (document, hash), keys, intent, approvals, facts)
}

enum Decision {
    Denied(Vec<Reason>),
    Needs(Needs),
    Pass {
        outline: Box<Outline>,
        chain: Chain,
        path: Vec<u32>,
        expires_ms: u64,
        metered: Vec<Metered>,
        raw_digest: [u8; 32],
        completed: Option<Vec<u8>>,
        replaced: Option<[u8; 32]>,
    },
}

fn decide(
    version: SummaryVersion,
    document: &Document,
    hash: &PolicyHash,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Decision {
    let intent = signed.intent();
    let mut request = match Request::check(document, keys, signed, facts.now_ms, version) {
        Ok(request) => request,
        Err(reasons) => return Decision::Denied(reasons),
    };
    let mut denials = Vec::new();
    if facts.frozen {
        denials.push(
            Reason::new(Code::Frozen, "signing is stopped")
                .remedy("resume with an unfreeze quorum of the policy"),
        );
    }
    let bytes = late::complete(document, &mut request, signed, approvals, facts, &mut denials);
    let raw_digest = match &bytes {
        Payload::Completed(message) => intent::raw_digest(&intent.chain, message),
        Payload::Unchanged | Payload::Open => intent.raw_digest(),
    };
    // Two messages without a blockhash may or may not end up equal, so they are not compared.
    let uses = &request.transaction.conflicts;
    let same = (bytes != Payload::Open).then(|| facts.ledger.duplicate(&raw_digest, uses));
    if let Some(other) = same.flatten() {
        let other = hex::encode(other);
        denials.push(
            Reason::new(
                Code::Conflict,
                format!("the same transaction was already submitted as request {other}"),
            )
            .remedy("follow that request; a second one for the same bytes is never signed"),
        );
    } else {
        request.check_conflicts(facts, &mut denials);
    }
    request.check_wallet_bounds(&mut denials);
    let reached_ms = facts.ledger.reached(facts.now_ms);
    let now = Moment { wall_ms: facts.now_ms, witnessed_ms: facts.ledger.witnessed(facts.now_ms) };
    let mut matched = Matched::find(document, &request, reached_ms, &now);
    matched.check(&request, &mut denials);
    blocked::check(document, &request, &mut denials);
    // Bounds are added after the check, so that they add conditions but allow nothing.
    for bound in document.bounds() {
        matched.add(bound, &request);
    }
    let metered = limits::check(&matched, &request, facts, &mut denials);
    let gated =
        gate::check(document, (intent, &request), approvals, facts, &mut matched, &mut denials);

    let (predecessor, not_inherited) = match earlier::find(document, &request, signed, keys, facts)
    {
        Ok(predecessor) => (predecessor, None),
        Err(why) => (None, Some(why)),
    };
    // An expired request passes on no approvals.
    let predecessor = predecessor.filter(|predecessor| {
        let lasts = |period: Period| predecessor.first_seen_ms.saturating_add(period.as_ms());
        matched.expires().is_none_or(|period| facts.now_ms < lasts(period))
    });
    let votes = votes::Votes::count(
        document,
        hash,
        &matched,
        &votes::Subject {
            intent,
            transaction: &request.transaction,
            keys,
            predecessor: predecessor.as_ref(),
        },
        approvals,
        facts.now_ms,
    );
    votes.check_rejections(&mut denials);
    let groups = votes.missing(document, &matched, intent, &mut denials);

    let seen_ms = facts.first_seen_ms.unwrap_or(facts.now_ms);
    let seen_ms =
        predecessor.as_ref().map_or(seen_ms, |predecessor| predecessor.first_seen_ms.min(seen_ms));
    let not_before_ms = seen_ms.saturating_add(matched.delay().as_ms());
    let rule_expiry =
        matched.expires().map_or(u64::MAX, |period| seen_ms.saturating_add(period.as_ms()));
    let signing_ms = not_before_ms.max(facts.now_ms);
    let own_expiry = validity::check(&request, &intent.raw_tx, signing_ms, &mut denials);
    let expires_ms = rule_expiry.min(intent.expires_ms).min(own_expiry);
    if facts.now_ms >= expires_ms {
        denials.push(
            Reason::new(
                Code::Expired,
                format!("the request expired at {}", format_utc(expires_ms)),
            )
            .remedy("check whether this or another request has signed the payment"),
        );
    } else if not_before_ms >= expires_ms {
        let message = format!(
            "its delay ends at {}, but it expires at {}",
            format_utc(not_before_ms),
            format_utc(expires_ms)
        );
        let remedy = if intent.expires_ms <= not_before_ms {
            "a request's lifetime must be longer than the delay"
        } else if own_expiry <= not_before_ms {
            "the transaction's expiration must be later than the end of the delay"
        } else {
            "no request can pass: one matching rule expires before the delay of another has ended"
        };
        denials.push(Reason {
            rule: matched.delay_reason(not_before_ms).rule,
            ..Reason::new(Code::Expired, message).remedy(remedy)
        });
    }
    if !denials.is_empty() {
        return Decision::Denied(denials);
    }

    let mut reasons: Vec<Reason> = groups.iter().map(Missing::reason).collect();
    if facts.now_ms < not_before_ms {
        reasons.push(matched.delay_reason(not_before_ms));
    }
    let not_before_ms = match gated {
        GateOutcome::Until(until_ms, reason) => {
            reasons.push(reason);
            not_before_ms.max(until_ms)
        }
        GateOutcome::Asks(reason) if !groups.is_empty() => {
            reasons.push(reason);
            not_before_ms
        }
        GateOutcome::Asks(_) | GateOutcome::No => not_before_ms,
    };
    if reasons.is_empty() && bytes == Payload::Open {
        reasons.push(late::missing());
    }
    if !reasons.is_empty() {
        reasons.extend(not_inherited.filter(|_| !groups.is_empty()));
        reasons.extend(votes.ignored);
        return Decision::Needs(Needs { reasons, groups, not_before_ms, expires_ms });
    }
    let rules = matched.allows().map(|rule| rule.id.clone()).collect();
    let lines = details(intent, &request.transaction, version);
    let outline = Outline {
        transaction: request.transaction,
        debits: request.debits,
        rules,
        approvers: votes.approvers,
        lines: lines.into_details(),
    };
    Decision::Pass {
        outline: Box::new(outline),
        chain: request.wallet.chain,
        path: request.path,
        expires_ms,
        metered,
        raw_digest,
        completed: match bytes {
            Payload::Completed(message) => Some(message),
            Payload::Unchanged | Payload::Open => None,
        },
        replaced: predecessor.map(|predecessor| predecessor.signed.digest()),
    }
}
