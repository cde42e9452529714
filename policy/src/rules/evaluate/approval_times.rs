//! Identifies the approvals whose first-seen times a party must record.
//!
//! Under a delay from approval, an approval counts once the evaluating party has held it for the
//! delay. The party passes these times in [`FirstSeen`](super::attempt::FirstSeen).

use std::collections::BTreeSet;

use super::request::Request;
use super::votes::{Subject, Votes};
use crate::base::digest::{self, Tag};
use crate::base::sshsig;
use crate::base::time::Period;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::WalletKeys;
use crate::rules::decode::counting::Counting;
use crate::rules::document::Document;
use crate::rules::installed::Installed;
use crate::rules::statement::approval::{Approval, Decision};
use crate::rules::statement::{Signature, SignedStatement, Statement};

/// Returns the key of the time at which a party first held an approval. `request` and `policy` are
/// those that the approval names. Signing the same approval again keeps its key, and so its time.
#[must_use]
pub fn approval_time_key(
    request: &[u8; 32],
    policy: &[u8; 32],
    person: &str,
    credential: &str,
) -> [u8; 32] {
    digest::hash(Tag::APPROVAL_TIME, &[request, policy, person.as_bytes(), credential.as_bytes()])
}

/// Returns the time key of a statement that claims to approve a request, without verifying it.
#[must_use]
pub fn time_key_of(signed: &SignedStatement) -> Option<[u8; 32]> {
    let Statement::Approval(approval) = signed.statement() else { return None };
    (approval.decision == Decision::Approve).then(|| signed_time_key(approval, signed.signature()))
}

/// Returns the time key of an approval with this signature. A security key's signatures without
/// its PIN have their own, so that they cannot start the delay in a group that requires the PIN.
pub(super) fn signed_time_key(approval: &Approval, signature: &Signature) -> [u8; 32] {
    let Approval { request, policy, common, .. } = approval;
    let key = approval_time_key(request, policy, &common.person, &common.credential);
    match signature {
        Signature::Ssh(pem) if sshsig::lacks_user_verification(pem) => {
            digest::hash(Tag::APPROVAL_TIME, &[key.as_slice()])
        }
        Signature::Ed25519(_) | Signature::Passkey(_) | Signature::Ssh(_) => key,
    }
}

/// Returns whether the times of approvals can affect a decision under this policy.
#[must_use]
pub fn has_approval_delay(document: &Document) -> bool {
    approval_delays(document).next().is_some()
}

/// Returns every delay of a policy and its restrictions that can run from approval.
pub fn approval_delays(document: &Document) -> impl Iterator<Item = Period> {
    let escalations = document.budgets().iter().filter_map(|budget| budget.above.as_ref());
    let rules = document.rules().iter().chain(escalations).chain(document.bounds());
    rules.filter_map(|rule| {
        if document.has_safe_meanings() {
            Some(rule.delay).filter(|delay| *delay > Period::ZERO)
        } else {
            rule.approval_delay()
        }
    })
}

/// Returns the time keys of those statements that are valid approvals of a request now. Only these
/// may be timed: otherwise an invalid statement would start the delay of a later approval.
#[must_use]
pub fn verified_approval_keys(
    installed: &Installed,
    keys: &dyn WalletKeys,
    signed: &SignedIntent,
    statements: &[SignedStatement],
    now_ms: u64,
) -> BTreeSet<[u8; 32]> {
    let document = installed.document();
    let hash = installed.hash();
    let checked =
        Request::check(document, keys, signed, now_ms, SummaryVersion::V2, Counting::Current);
    let Ok(Request { transaction, .. }) = checked else {
        return BTreeSet::new();
    };

    let subject =
        Subject { intent: signed.intent(), transaction: &transaction, keys, predecessor: None };
    let votes = Votes::verify(document, hash, &subject, statements, now_ms);
    votes.approvals().map(|approval| approval.time_key).collect()
}
