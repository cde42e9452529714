//! Evaluates a request without approving it, for dry runs and receipts.

use super::attempt::FirstSeen;
use super::conditions::Evaluation;
use super::request::Request;
use super::{Decision, Denied, Facts, Needs, Outline, decide};
use crate::base::record_id::PolicyHash;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::{Transaction, WalletKeys};
use crate::rules::decode::counting::Counting;
use crate::rules::document::Document;
use crate::rules::ledger::Debit;
use crate::rules::reading::TransactionSummary;
use crate::rules::reading::summary::lines_v2;
use crate::rules::statement::SignedStatement;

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

/// Returns the verdict that [`evaluate`](crate::evaluate::evaluate) would, for a document that need
/// not be installed or signed. It cannot authorise a signature.
#[must_use]
pub fn explain(
    document: &Document,
    hash: &PolicyHash,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Explanation {
    explain_timed((document, hash), keys, intent, approvals, facts, &FirstSeen::new())
}

/// Like [`explain`], with the first-seen times of approvals.
pub(crate) fn explain_timed(
    policy: (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
    first_seen: &FirstSeen,
) -> Explanation {
    let (document, hash) = policy;
    let evaluation = Evaluation::new(document, hash, keys, approvals, facts, first_seen);
    explanation(decide(&evaluation, intent))
}

/// Like [`explain_as`], with the first-seen times of approvals and of an attempt's transfers.
#[must_use]
pub fn explain_with(
    policy: (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
    first_seen: &FirstSeen,
) -> Explanation {
    let (document, hash) = policy;
    explain_signed(&Evaluation::new(document, hash, keys, approvals, facts, first_seen), intent)
}

/// Like [`explain`](crate::rules::evaluate::explain), for the receipt of a payment that an older
/// build may have signed, with the decoders of one summary version.
#[must_use]
pub fn explain_as(
    version: SummaryVersion,
    policy: (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Explanation {
    let (document, hash) = policy;
    let first_seen = FirstSeen::new();
    let current = Evaluation::new(document, hash, keys, approvals, facts, &first_seen);
    explain_signed(&Evaluation { version, ..current }, intent)
}

/// Accepts a request that any build which reads the policy would sign, because a receipt does not
/// name the build.
fn explain_signed(evaluation: &Evaluation<'_>, intent: &SignedIntent) -> Explanation {
    let mut decision = decide(evaluation, intent);

    let mut older_semantics = vec![evaluation.semantics, evaluation.document.oldest_semantics()];
    older_semantics.dedup();
    for semantics in older_semantics {
        if !matches!(decision, Decision::Pass(_)) {
            let older = Evaluation { semantics, counting: Counting::Superseded, ..*evaluation };
            decision = decide(&older, intent);
        }
    }
    explanation(decision)
}

fn explanation(decision: Decision) -> Explanation {
    match decision {
        Decision::Denied(reasons) => Explanation::Denied(Denied { reasons }),
        Decision::Needs(needs) => Explanation::Needs(needs),
        Decision::Pass(pass) => {
            Explanation::WouldSign { expires_ms: pass.expires_ms, outline: Box::new(pass.outline) }
        }
    }
}

/// A request's transaction and the amounts that limits count for it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outflow {
    /// The decoded transaction.
    pub transaction: Transaction,
    /// The counted transfers, then the highest possible fee plus rent.
    pub debits: Vec<Debit>,
    /// The indices of the transfers between the wallet's addresses. Limits count the top-ups.
    pub sweeps: Vec<usize>,
    /// The transaction summary.
    pub lines: TransactionSummary,
}

/// Returns the outflow of a request whatever the rules say, or `None` if the request is invalid.
#[must_use]
pub fn outflow_of(
    document: &Document,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
    now_ms: u64,
) -> Option<Outflow> {
    let Request { transaction, debits, .. } =
        Request::check(document, keys, signed, now_ms, SummaryVersion::V2, Counting::Current)
            .ok()?;
    let sweeps = transaction.caveats.deposit.sweeps.keys().copied().collect();
    let lines = lines_v2(document, signed.intent(), keys, &transaction);
    Some(Outflow { transaction, debits, sweeps, lines })
}
