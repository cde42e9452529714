//! The variants of [`evaluate`](super::evaluate) and [`explain`](super::explain) for other crates
//! of this workspace.

use super::attempt::FirstSeen;
use super::conditions::Evaluation;
use super::reason::{Code, Reason};
use super::{Approved, Decision, Denied, Explanation, Facts, Verdict, decide};
use crate::chains::context::SummaryVersion;
use crate::document::{Document, PolicyHash};
use crate::governance::Installed;
use crate::intent::SignedIntent;
use crate::statement::SignedStatement;
use crate::time::format_utc;
use crate::transaction::WalletKeys;
use crate::transfers::Obligations;

/// Like [`evaluate`](super::evaluate), but also approves attempts. Before it signs one, the caller
/// must check its [`obligations`] and store its [`bindings`](crate::transfers::bindings).
#[must_use]
pub fn evaluate_with(
    installed: &Installed,
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
    first_seen: &FirstSeen,
) -> Verdict {
    let (document, hash) = (installed.document(), installed.hash());
    if facts.now_ms < installed.effective_ms() {
        let message = format!("policy version {} is not in force yet", document.version());
        let remedy = format!("in force from {}", format_utc(installed.effective_ms()));
        let reason = Reason::new(Code::PolicyNotInForce, message).remedy(remedy);
        return Verdict::Denied(Denied { reasons: vec![reason] });
    }
    let evaluation = evaluation(SummaryVersion::V2, (document, hash), keys, approvals, facts);
    match decide(&evaluation, intent, first_seen) {
        Decision::Denied(reasons) => Verdict::Denied(Denied { reasons }),
        Decision::Needs(needs) => Verdict::Needs(needs),
        Decision::Pass(pass) => Verdict::Approved(Box::new(Approved {
            signed: intent.clone(),
            digest: intent.digest(),
            policy: *hash,
            pass: *pass,
        })),
    }
}

/// Returns the checks that remain for an attempt that pays transfers, or `None` for any other
/// request.
#[must_use]
pub const fn obligations(approved: &Approved) -> Option<&Obligations> {
    approved.pass.obligations.as_ref()
}

/// Like [`explain`](super::explain), with the first-seen times of an attempt's transfers.
#[must_use]
pub fn explain_with(
    policy: (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
    first_seen: &FirstSeen,
) -> Explanation {
    let evaluation = evaluation(SummaryVersion::V2, policy, keys, approvals, facts);
    explanation(decide(&evaluation, intent, first_seen))
}

/// Like [`explain`](super::explain), with the decoders of one summary version, for the receipts of
/// payments that an older build signed.
#[must_use]
pub fn explain_as(
    version: SummaryVersion,
    policy: (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Explanation {
    let evaluation = evaluation(version, policy, keys, approvals, facts);
    explanation(decide(&evaluation, intent, &FirstSeen::new()))
}

const fn evaluation<'a>(
    version: SummaryVersion,
    (document, hash): (&'a Document, &'a PolicyHash),
    keys: &'a dyn WalletKeys,
    statements: &'a [SignedStatement],
    facts: &Facts<'a>,
) -> Evaluation<'a> {
    Evaluation { version, document, hash, keys, statements, facts: *facts }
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
