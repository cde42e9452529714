//! Approvals of an earlier version of a request, where they hold for the request itself.
//!
//! A payment that got stuck is asked for again with a higher fee. Whom it pays how much was approved before, and the chain takes only one of
//! the two. So the approvals hold on if nothing else differs, up to the fee that the wallet names in the policy.

use std::collections::BTreeSet;

use super::Facts;
use super::reason::{Code, Reason};
use super::request::Request;
use crate::conflict::ConflictKey;
use crate::document::Document;
use crate::intent::SignedIntent;
use crate::ledger::Earlier;
use crate::reading::Lines;
use crate::statement::SignedStatement;
use crate::transaction::WalletKeys;

/// An earlier version whose approvals hold.
#[derive(Debug)]
pub(super) struct Ground {
    pub(super) signed: SignedIntent,
    pub(super) approvals: Vec<SignedStatement>,
    /// What its approvers saw, as this side renders it.
    pub(super) lines: Lines,
    pub(super) first_seen_ms: u64,
}

/// The earlier version that the ledger knows of, if approvals of it hold for this request; otherwise why not.
pub(super) fn find(
    document: &Document,
    request: &Request<'_>,
    signed: &SignedIntent,
    keys: &dyn WalletKeys,
    facts: &Facts<'_>,
) -> Result<Option<Ground>, Reason> {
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
    // Whatever could not be asked for today gives nothing on.
    let Ok(asked) = Request::check(document, keys, &earlier.signed, facts.now_ms) else {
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
        let message =
            format!("it replaces request {id}, whose approvals do not hold for another {term}");
        return Err(Reason::new(Code::ApprovalIgnored, message));
    }
    let (fee, wallet) = (request.transaction.fee_max, request.wallet);
    let why = match wallet.max_replacement_fee {
        Some(max) if fee <= max => None,
        Some(max) => Some(format!(
            "it replaces request {id}, whose approvals hold for a fee of at most {max}; this one can reach {fee}"
        )),
        None => Some(format!(
            "it replaces request {id}, whose approvals do not hold for it: wallet {} names no max_replacement_fee",
            wallet.id
        )),
    };
    match why {
        Some(message) => Err(Reason::new(Code::ApprovalIgnored, message)),
        None => Ok(Some(ground(document, earlier, &asked))),
    }
}

/// Whether whoever uses these things uses all that the earlier request does. Sharing one of them is not enough: of an approved payment of two
/// outputs, two others could each spend one, and both be confirmed.
fn covers(uses: &[ConflictKey], earlier: &[ConflictKey]) -> bool {
    let is_sure = |key: &ConflictKey| !matches!(key, ConflictKey::DurableNonce { .. });
    let uses: BTreeSet<&ConflictKey> = uses.iter().collect();
    !earlier.is_empty() && earlier.iter().all(|key| is_sure(key) && uses.contains(key))
}

fn ground(document: &Document, earlier: Earlier, asked: &Request<'_>) -> Ground {
    Ground {
        lines: Lines::new(document, earlier.signed.intent(), &asked.transaction),
        signed: earlier.signed,
        approvals: earlier.approvals,
        first_seen_ms: earlier.first_seen_ms,
    }
}
