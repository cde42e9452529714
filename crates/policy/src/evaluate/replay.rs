//! Evaluation with the decoders of an older build, for the receipts of payments that it signed.

use super::{Decision, Denied, Explanation, Facts, decide};
use crate::chains::context::SummaryVersion;
use crate::document::{Document, PolicyHash};
use crate::intent::SignedIntent;
use crate::statement::SignedStatement;
use crate::transaction::WalletKeys;

/// Like [`explain`](super::explain), with the decoders of one summary version. It cannot authorise
/// a signature.
#[must_use]
pub fn explain_as(
    version: SummaryVersion,
    (document, hash): (&Document, &PolicyHash),
    keys: &dyn WalletKeys,
    intent: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Explanation {
    match decide(version, document, hash, keys, intent, approvals, facts) {
        Decision::Denied(reasons) => Explanation::Denied(Denied { reasons }),
        Decision::Needs(needs) => Explanation::Needs(needs),
        Decision::Pass { outline, expires_ms, .. } => {
            Explanation::WouldSign { outline, expires_ms }
        }
    }
}
