//! Identifies the approvals whose first-seen times a party must record.
//!
//! Under a delay from approval, an approval counts once the evaluating party has held it for the
//! delay. The party passes these times in [`FirstSeen`](super::attempt::FirstSeen).

use std::collections::BTreeSet;

use super::request::Request;
use super::votes::{Subject, Votes};
use crate::base::digest::{self, Tag};
use crate::base::time::Period;
use crate::chains::context::SummaryVersion;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::WalletKeys;
use crate::rules::decode::counting::Counting;
use crate::rules::document::{Document, PolicyRule};
use crate::rules::installed::Installed;
use crate::rules::statement::approval::Decision;
use crate::rules::statement::{SignedStatement, Statement};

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
    (approval.decision == Decision::Approve).then(|| {
        approval_time_key(&approval.request, &approval.policy, signed.person(), signed.credential())
    })
}

/// Returns whether the times of approvals can affect a decision under this policy.
#[must_use]
pub fn has_approval_delay(document: &Document) -> bool {
    approval_delays(document).next().is_some()
}

/// Returns every delay of a policy that runs from approval.
pub fn approval_delays(document: &Document) -> impl Iterator<Item = Period> {
    delayed_rules(document).filter_map(PolicyRule::approval_delay)
}

/// Returns each rule, and each `above` of a budget, whose delay runs from approval.
fn delayed_rules(document: &Document) -> impl Iterator<Item = &PolicyRule> {
    let escalations = document.budgets().iter().filter_map(|budget| budget.above.as_ref());
    let rules = document.policy_rules().iter().chain(escalations);
    rules.filter(|rule| rule.approval_delay().is_some())
}

/// Like [`time_key_of`], but returns `None` for a signature that lacks the PIN that its signer's
/// groups require. It shares its key with a later signature with the PIN, and must not start that
/// one's delay.
#[must_use]
pub fn usable_time_key(document: &Document, signed: &SignedStatement) -> Option<[u8; 32]> {
    let time_key = time_key_of(signed)?;
    let (voter, credential) = document.credential(signed.person(), signed.credential())?;

    let delayed = delayed_rules(document).flat_map(PolicyRule::approver_groups);
    let groups: BTreeSet<_> = delayed.filter(|group| voter.groups().contains(*group)).collect();
    // Most policies need no PIN, and are spared the check of the signature.
    if !groups.iter().any(|group| document.group_options(group).user_verification) {
        return Some(time_key);
    }

    let assurance = signed.authenticate(&credential).ok()?;
    document.objection_of_all(groups.into_iter(), assurance).is_none().then_some(time_key)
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
    let is_usable = |statement: &&SignedStatement| usable_time_key(document, statement).is_some();
    let usable: Vec<SignedStatement> = statements.iter().filter(is_usable).cloned().collect();
    let votes = Votes::verify(document, hash, &subject, &usable, now_ms);
    votes.approvals().map(|approval| approval.time_key(hash)).collect()
}
