//! Checks a new transfer, attempt or retry against the stored transfers, and adds its rows.
//!
//! An *attempt* is the relayer's request to sign a transaction, with one *claim* for each transfer
//! that it pays. A *retry* asks for a new *round*: a set of attempts that share a *conflict key*,
//! such as a nonce.

use quorate_policy::{intent::SignedIntent, payload::Payload};
use quorate_proto::v1;

use super::{
    Database, LAST_CHANGE, Record, RequestId, StoreError, TransferBatch, UNREADABLE, apply,
    encode_progress, params, related,
};
pub(in crate::store::steps) use crate::transfer_machine::admission::refusal;
use crate::{
    ids::TransferId,
    store::versions::SignatureStatus,
    transfer_machine::{
        Closing, LinkedRequest, TransferEvent, TransferRecord,
        admission::{self, NewLink},
    },
};

/// The role of a request that is linked to a transfer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkKind {
    Attempt,
    Retry,
}

/// Asks for the transfers that a new request pays or retries.
pub(in crate::store::steps) fn ask_linked<'db>(
    db: &'db dyn Database,
    id: RequestId,
    payload: Option<&Payload>,
) -> Result<TransferBatch<'db>, StoreError> {
    let ids = match payload {
        None => Vec::new(),
        Some(Payload::Transfer(_)) => {
            db.prefetch_last_row(LAST_CHANGE)?;
            Vec::new()
        }
        Some(payload) => related(id, payload),
    };
    TransferBatch::ask(db, &ids)
}

/// Returns the reasons for which the stored transfers do not accept an attempt or retry of this
/// size.
pub(in crate::store::steps) fn check(
    linked: &mut TransferBatch<'_>,
    payload: &Payload,
    bytes: usize,
) -> Result<Vec<v1::Reason>, StoreError> {
    let links = match payload {
        Payload::Transfer(_) => Vec::new(),
        Payload::Retry(retry) => vec![NewLink::Retry(retry)],
        Payload::Attempt(attempt) => {
            attempt.claims.iter().map(|claim| NewLink::Attempt { claim, bytes }).collect()
        }
    };

    let mut reasons = Vec::new();
    for link in links {
        let id = link.transfer_id();
        let stored = linked.take(id)?;
        if let Err(refusal) = admission::check(stored.as_ref(), link) {
            reasons.push(refusal.reason(id));
        }
        linked.put_back(id, stored);
    }
    Ok(reasons)
}

/// Links an attempt or retry to a transfer.
pub(super) fn link(
    db: &dyn Database,
    transfer: TransferId,
    linked: RequestId,
    kind: LinkKind,
    round: u8,
) -> Result<(), StoreError> {
    let sql = "INSERT INTO transfer_link (transfer, linked, is_retry, round) VALUES (?, ?, ?, ?)";
    let is_retry = kind == LinkKind::Retry;
    db.change(sql, params![transfer.as_bytes(), linked.as_bytes(), is_retry, u16::from(round)])
}

/// Adds the rows of a new transfer, attempt or retry. An attempt fixes its rounds' conflict keys.
/// Returns the transfers that it has written, for [`on_decided`].
pub(in crate::store::steps) fn insert(
    db: &dyn Database,
    mut linked: TransferBatch<'_>,
    record: &Record,
    payload: &Payload,
    amount_text: &str,
) -> Result<Vec<TransferRecord>, StoreError> {
    let now_ms = record.status.created_ms;
    let mut written = Vec::new();
    match payload {
        Payload::Transfer(payment) => {
            let (state, progress) = admission::initial(record, amount_text);
            // The other columns come from its request. The change counter is set by the first
            // event.
            db.change(
                "INSERT INTO transfer (id, number, wallet, state, state_since_ms, updated_ms, changed, progress) \
                 SELECT id, rowid, wallet, ?, created_ms, created_ms, 1, ? FROM request WHERE id = ?",
                params![state.as_str(), encode_progress(&progress), record.id.as_bytes()],
            )?;
            written.push(TransferRecord {
                request: record.clone(),
                state,
                signed: SignedIntent::decode(&record.status.signed_intent).or(Err(UNREADABLE))?,
                payment: payment.clone(),
                updated_ms: now_ms,
                closes_ms: None,
                progress,
                closing: Closing::default(),
                attempts: Vec::new(),
                retries: Vec::new(),
            });
        }
        Payload::Retry(retry) => {
            link(db, TransferId::of(&retry.transfer), record.id, LinkKind::Retry, retry.round)?;
        }
        Payload::Attempt(attempt) => {
            for claim in &attempt.claims {
                let id = TransferId::of(&claim.transfer);
                let transfer = linked.take(id)?.ok_or(StoreError::NotFound)?;
                written.extend(apply(db, transfer, TransferEvent::AttemptAdmitted(claim), now_ms)?);
                link(db, id, record.id, LinkKind::Attempt, claim.round())?;
            }
        }
    }
    Ok(written)
}

/// Updates the transfers of [`insert`] once their new request is decided and saved. Reading them
/// again would take a round trip.
pub(in crate::store::steps) fn on_decided(
    db: &dyn Database,
    written: Vec<TransferRecord>,
    record: &Record,
    now_ms: u64,
) -> Result<(), StoreError> {
    for mut transfer in written {
        if transfer.request.id == record.id {
            transfer.request = record.clone();
        } else {
            // An attempt is stored only if it is debited, and only in the current round.
            let signature = SignatureStatus::of(record.state, true);
            transfer.attempts.push(LinkedRequest {
                id: record.id,
                round: transfer.round(),
                state: record.state,
                initiator: record.initiator.clone(),
                may_be_signed: signature >= SignatureStatus::PossiblySigned,
                transaction_hash: None,
                intent_bytes: record.status.signed_intent.len(),
                status: record.status.clone(),
                signed_retry: None,
            });
        }
        apply(db, transfer, TransferEvent::RequestChanged, now_ms)?;
    }
    Ok(())
}
