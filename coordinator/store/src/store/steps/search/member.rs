//! One request with the facts that decide how it relates to other versions of its payment,
//! such as fee bumps and cancellations.

use std::collections::{BTreeMap, BTreeSet};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Kind, implementation},
    intent::SignedIntent,
    payload::PayloadKind,
    transaction_hash::transaction_hash,
};
use quorate_proto::v1;

use super::shown::for_each_row;
use crate::store::{
    RequestId, StoreError,
    lists::ListCursor,
    search::Payment,
    sql::{Database, Param},
    steps::UNDECODABLE,
    versions::SignatureStatus,
};

/// After a request's own columns, selects three counts that are read as flags: whether it is debited,
/// shares a conflict key with another request, and has any conflict key. Then come a transfer's hash
/// and the signed intent.
const DETAILS: &str = "SELECT id, rowid, detail, (SELECT count(*) FROM spent WHERE spent.request = request.id), \
     (SELECT count(*) FROM request_conflict AS own WHERE own.request = request.id AND \
     (SELECT 1 FROM request_conflict AS other WHERE other.name = own.name AND other.request <> own.request LIMIT 1) IS NOT NULL), \
     (SELECT count(*) FROM request_conflict AS own WHERE own.request = request.id), \
     (SELECT transaction_hash FROM transfer WHERE transfer.id = request.id), signed_intent FROM request WHERE id";

const VOTES: &str = "SELECT request, info FROM approval WHERE request";

/// A request as a member of a group of conflicting requests.
pub(super) struct Member {
    pub(super) payment: Payment,
    pub(super) place: ListCursor,
    pub(super) signature: SignatureStatus,
    pub(super) has_conflicts: bool,
    /// Whether it is a relayer's attempt for no transfer, such as a cancellation.
    pub(super) is_attempt: bool,
    pub(super) replaces: Option<RequestId>,
    pub(super) transaction_hash: Option<String>,
    /// People who approved this very request and did not reject it.
    pub(super) approvers: BTreeSet<String>,
    /// The total that each recipient gets; empty for a cancellation.
    pub(super) totals: BTreeMap<(Kind, Asset, Address), Amount>,
}

impl Member {
    pub(super) fn may_be_signed(&self) -> bool {
        self.signature >= SignatureStatus::PossiblySigned
    }

    /// Returns whether listing `self` in place of `other` hides no recipient and no signed amount.
    fn covers(&self, other: &Self) -> bool {
        other.totals.iter().all(|(recipient, amount)| {
            let own = self.totals.get(recipient);
            own.is_some_and(|own| own >= amount || !other.may_be_signed())
        })
    }

    /// Returns whether `self` is listed in place of `other`. Among equals the oldest is listed, so
    /// a fee bump changes neither the id nor the date of a payment.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.covers(other)
            && self.signature >= other.signature
            && (self.signature > other.signature || !other.covers(self) || self.place < other.place)
    }
}

/// Reads the remaining facts about indexed requests.
pub(super) fn load(db: &dyn Database, payments: Vec<Payment>) -> Result<Vec<Member>, StoreError> {
    let ids: Vec<RequestId> = payments.iter().map(|payment| payment.id).collect();
    let ids: Vec<_> = ids.iter().map(|id| Param::Bytes(id.as_bytes())).collect();
    let mut approvers = approvers(db, &ids)?;
    let mut payments: BTreeMap<_, _> =
        payments.into_iter().map(|payment| (payment.id, payment)).collect();

    let mut members = Vec::new();
    for_each_row(db, DETAILS, &ids, |mut row| {
        let payment = payments.remove(&row.take(0)?).ok_or(UNDECODABLE)?;
        let status = v1::RequestStatus::decode(row.take::<Bytes>(2)?).map_err(|_| UNDECODABLE)?;
        let replaces = <[u8; 32]>::try_from(status.replaces.as_ref()).ok();
        let transfer_hash: Option<String> = row.take(6)?;
        let signed = SignedIntent::decode(&row.take::<Bytes>(7)?).ok();
        let kind = signed.and_then(|signed| PayloadKind::of(&signed.intent().raw_tx));
        members.push(Member {
            place: ListCursor { created_ms: payment.created_ms, number: row.take_u64(1)? },
            signature: SignatureStatus::of(payment.state, row.take(3)?),
            has_conflicts: row.take(4)?,
            is_attempt: kind == Some(PayloadKind::Attempt),
            replaces: replaces.map(RequestId::from_bytes),
            transaction_hash: hash(&payment, &status, row.take(5)?).or(transfer_hash),
            approvers: approvers.remove(&payment.id).unwrap_or_default(),
            totals: totals(&payment),
            payment,
        });
        Ok(())
    })?;
    Ok(members)
}

fn approvers(
    db: &dyn Database,
    ids: &[Param<'_>],
) -> Result<BTreeMap<RequestId, BTreeSet<String>>, StoreError> {
    let mut votes: BTreeMap<(RequestId, String), bool> = BTreeMap::new();
    for_each_row(db, VOTES, ids, |mut row| {
        let vote = v1::ApprovalInfo::decode(row.take::<Bytes>(1)?).map_err(|_| UNDECODABLE)?;
        if matches!(vote.decision.as_str(), "approve" | "reject") {
            let approves = votes.entry((row.take(0)?, vote.person)).or_insert(true);
            *approves &= vote.decision == "approve";
        }
        Ok(())
    })?;

    let mut approvers: BTreeMap<RequestId, BTreeSet<String>> = BTreeMap::new();
    for ((id, person), approves) in votes {
        if approves {
            approvers.entry(id).or_default().insert(person);
        }
    }
    Ok(approvers)
}

/// Returns the transaction hash of a released request. A signed message has none.
fn hash(payment: &Payment, status: &v1::RequestStatus, has_conflict_keys: bool) -> Option<String> {
    let chain = payment.chain?;
    // Typed data can be listed as a transfer, but unlike a transaction it uses no nonce.
    let is_transaction = if implementation(chain.family()).info().always_has_conflict_key {
        has_conflict_keys
    } else {
        payment.transfers.iter().any(|transfer| transfer.kind != Kind::Message)
    };
    if is_transaction { transaction_hash(chain, &status.signed_tx) } else { None }
}

fn totals(payment: &Payment) -> BTreeMap<(Kind, Asset, Address), Amount> {
    let mut totals = BTreeMap::new();
    for transfer in payment.transfers.iter().filter(|transfer| !transfer.is_empty()) {
        let recipient = (transfer.kind, transfer.asset, transfer.to);
        let total = totals.entry(recipient).or_insert(Amount::ZERO);
        *total = total.saturating_add(transfer.amount);
    }
    totals
}
