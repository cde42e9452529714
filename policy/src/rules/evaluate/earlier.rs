//! Carries approvals over from an earlier version of a request.
//!
//! A stuck payment is resubmitted with a higher fee. Its recipients and amounts are already
//! approved, and the chain confirms only one of the two. So the approvals stay valid if nothing
//! else differs, up to the wallet's `max_replacement_fee`.
//!
//! A *conflict key* is something that only one transaction can use, such as a nonce or a coin. The
//! decoder reports a transaction's *purpose*, which identifies its payments and is absent for a
//! cancellation, and its *terms*, the other details that approvers saw.

use std::collections::BTreeSet;

use super::conditions::Evaluation;
use super::reason::{Code, Reason};
use super::request::Request;
use crate::chains::conflict::ConflictKey;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::Transaction;
use crate::rules::ledger::EarlierRequest;
use crate::rules::statement::SignedStatement;

/// An earlier version whose approvals count for the current request.
#[derive(Debug)]
pub(super) struct Predecessor {
    pub(super) signed: SignedIntent,
    pub(super) approvals: Vec<SignedStatement>,
    pub(super) transaction: Transaction,
    pub(super) first_seen_ms: u64,
}

/// Returns the earlier version in the ledger whose approvals count for this request. The error
/// explains why those of a replaced request do not.
pub(super) fn find(
    evaluation: &Evaluation<'_>,
    request: &Request<'_>,
    signed: &SignedIntent,
) -> Result<Option<Predecessor>, Reason> {
    let Some((earlier, replaced)) = replaced_request(evaluation, request, signed) else {
        return Ok(None);
    };

    let id = hex::encode(earlier.signed.digest());
    let cancels = request.remarks.purpose.is_none() && replaced.remarks.purpose.is_some();
    let terms = &request.remarks.terms;
    let approved = &replaced.remarks.terms;
    if let Some(term) = terms.difference_from(approved, cancels) {
        let message = format!(
            "it replaces request {id}, whose approvals do not carry over to a different {term}"
        );
        return Err(Reason::new(Code::ApprovalIgnored, message));
    }

    // The approvers did not see the new fee, so the policy must bound it.
    let fee = request.transaction.fee_max;
    let wallet = request.wallet;
    let why = match wallet.max_replacement_fee {
        Some(max) if fee <= max => None,
        Some(max) => Some(format!(
            "it replaces request {id}, whose approvals carry over for a fee of at most {max}; this one can reach {fee}"
        )),
        None => Some(format!(
            "it replaces request {id}, whose approvals do not carry over: wallet {} sets no max_replacement_fee",
            wallet.id
        )),
    };

    match why {
        Some(message) => Err(Reason::new(Code::ApprovalIgnored, message)),
        None => Ok(Some(Predecessor {
            transaction: replaced.transaction,
            signed: earlier.signed,
            approvals: earlier.approvals,
            first_seen_ms: earlier.first_seen_ms,
        })),
    }
}

/// Returns the id of the earlier version, if it makes the same payments and this party has signed it.
pub(super) fn signed_version(
    evaluation: &Evaluation<'_>,
    request: &Request<'_>,
    signed: &SignedIntent,
) -> Option<[u8; 32]> {
    let conflict_keys = &request.transaction.conflicts;
    if request.remarks.purpose.is_none() || !evaluation.facts.ledger.has_signed(conflict_keys) {
        return None;
    }
    let (earlier, _) = replaced_request(evaluation, request, signed)?;
    Some(earlier.signed.digest())
}

/// Returns the live request that this one bumps or cancels, as stored and as decoded.
fn replaced_request<'a>(
    evaluation: &Evaluation<'a>,
    request: &Request<'_>,
    signed: &SignedIntent,
) -> Option<(EarlierRequest, Request<'a>)> {
    let facts = &evaluation.facts;
    let conflict_keys = &request.transaction.conflicts;
    let earlier = facts.ledger.earlier(conflict_keys, facts.now_ms)?;

    let before = earlier.signed.intent();
    let current = signed.intent();
    let same_origin = before.cluster_id == current.cluster_id
        && before.initiator == current.initiator
        && before.wallet == current.wallet
        && before.key_id == current.key_id
        && before.chain == current.chain;
    if !same_origin || earlier.signed.digest() == signed.digest() {
        return None;
    }

    // A request that would be invalid today passes on no approvals.
    let replaced = evaluation.request(&earlier.signed).ok()?;
    let purpose = request.remarks.purpose;
    let same_purpose = purpose.is_none() || purpose == replaced.remarks.purpose;
    if !covers(conflict_keys, &replaced.transaction.conflicts)
        || !same_purpose
        || facts.now_ms >= before.expires_ms
    {
        return None;
    }
    Some((earlier, replaced))
}

/// Returns whether `conflict_keys` includes all those of the earlier request. One shared key is not
/// enough: if an approved payment spends two outputs, two other payments could spend one each and
/// both be confirmed.
fn covers(conflict_keys: &[ConflictKey], earlier: &[ConflictKey]) -> bool {
    let is_exclusive = |key: &ConflictKey| !matches!(key, ConflictKey::DurableNonce { .. });
    let conflict_keys: BTreeSet<&ConflictKey> = conflict_keys.iter().collect();
    !earlier.is_empty()
        && earlier.iter().all(|key| is_exclusive(key) && conflict_keys.contains(key))
}
