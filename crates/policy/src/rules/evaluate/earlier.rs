//! Carries approvals over from an earlier version of a request.
//!
//! A stuck payment is resubmitted with a higher fee. Its recipients and amounts are already
//! approved, and the chain confirms only one of the two. So the approvals stay valid if nothing
//! else differs, up to the wallet's `max_replacement_fee`.

use std::collections::BTreeSet;

use super::conditions::Evaluation;
use super::reason::{Code, Reason};
use super::request::Request;
use crate::chains::conflict::ConflictKey;
use crate::chains::intent::SignedIntent;
use crate::chains::transaction::Transaction;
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
    let facts = &evaluation.facts;
    let uses = &request.transaction.conflicts;
    let Some(earlier) = facts.ledger.earlier(uses, facts.now_ms) else {
        return Ok(None);
    };

    let (before, now) = (earlier.signed.intent(), signed.intent());
    let same_order = before.cluster_id == now.cluster_id
        && before.initiator == now.initiator
        && before.wallet == now.wallet
        && before.key_id == now.key_id
        && before.chain == now.chain;
    if !same_order || earlier.signed.digest() == signed.digest() {
        return Ok(None);
    }

    // A request that would be invalid today passes on no approvals.
    let Ok(asked) = evaluation.request(&earlier.signed) else {
        return Ok(None);
    };
    let purpose = request.remarks.purpose;
    let same_purpose = purpose.is_none() || purpose == asked.remarks.purpose;
    if !covers(uses, &asked.transaction.conflicts)
        || !same_purpose
        || facts.now_ms >= before.expires_ms
    {
        return Ok(None);
    }

    let id = hex::encode(earlier.signed.digest());
    let cancels = purpose.is_none() && asked.remarks.purpose.is_some();
    let (terms, approved) = (&request.remarks.terms, &asked.remarks.terms);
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
            transaction: asked.transaction,
            signed: earlier.signed,
            approvals: earlier.approvals,
            first_seen_ms: earlier.first_seen_ms,
        })),
    }
}

/// Returns whether `uses` includes all conflict keys of the earlier request. One shared key is not
/// enough: if an approved payment spends two outputs, two other payments could spend one each and
/// both be confirmed.
fn covers(uses: &[ConflictKey], earlier: &[ConflictKey]) -> bool {
    let is_sure = |key: &ConflictKey| !matches!(key, ConflictKey::DurableNonce { .. });
    let uses: BTreeSet<&ConflictKey> = uses.iter().collect();
    !earlier.is_empty() && earlier.iter().all(|key| is_sure(key) && uses.contains(key))
}
