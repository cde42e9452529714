//! Loads a transfer, applies an event with [`transfer_machine`], and stores the result.
//!
//! A function named `ask` issues its queries and returns a [`Deferred`] result, so that several
//! reads share one round trip.
//!
//! An *attempt* is the relayer's request to sign a transaction, with one *claim* for each transfer
//! that it pays. A *retry* is a request to pay an unpaid transfer again. A *link* is a row that
//! ties either to a transfer.

use std::collections::BTreeMap;

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    intent::SignedIntent,
    payload::{Attempt, Payload, TransferIntent},
};
use quorate_proto::v1;

use super::{
    Database, Deferred, Record, RequestId, Row, StoreError, event_table, exists, hashes, params,
    requests, to_sql,
};
use crate::{
    ids::TransferId,
    state::State,
    store::{
        transfers::encoding::{UNREADABLE, decode_progress, encode_progress},
        versions::SignatureStatus,
    },
    transfer_machine::{
        self, LinkedRequest, TransferEvent, TransferRecord, TransferState, TransitionError,
    },
};

pub(super) mod admission;
pub(in crate::store) mod balances;
pub(in crate::store) mod catch_up;
pub(in crate::store) mod closing;
pub(in crate::store) mod lists;
pub(in crate::store) mod quotes;
pub(in crate::store) mod relearning;
pub(in crate::store) mod reports;
pub(super) mod stopping;
mod writes;

/// Selects one transfer. The first four columns are those that [`closing::read`] decodes.
const TRANSFER: &str = "SELECT due_ms, coalesce(tries, 0), detail, waivers, \
     state, updated_ms, closes_ms, progress \
     FROM transfer LEFT JOIN transfer_closing USING (id) WHERE id = ?";

/// Selects the attempts and retries of transfer `?1`, oldest first. Signed intents are large, so it
/// includes those of attempts only if `?2` is 1, and that of a retry only while it is open.
const LINKS: &str = "SELECT linked, is_retry, round, transaction_hash, state, initiator, detail, \
     length(signed_intent) AS intent_bytes, \
     (SELECT count(*) FROM spent WHERE spent.request = linked) AS reservations, \
     CASE WHEN is_retry = 0 AND ?2 = 1 THEN signed_intent END AS signed_attempt, \
     CASE WHEN is_retry = 1 AND state = 'announced' THEN signed_intent END AS signed_retry \
     FROM transfer_link JOIN request ON request.id = linked \
     WHERE transfer = ?1 ORDER BY request.rowid";

/// Selects the change counter, which rises with every change of a transfer.
const LAST_CHANGE: &str = "SELECT changed FROM transfer ORDER BY changed DESC LIMIT 1";

/// The most transfers that share a round trip. The attempts of each may take over a megabyte.
const TRANSFERS_PER_READ: usize = 16;

/// Whether to read the signed intents of a transfer's attempts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intents {
    Include,
    Omit,
}

/// Returns a transfer; `None` for any other request and for an archived transfer.
pub(in crate::store) fn find(
    db: &dyn Database,
    id: RequestId,
) -> Result<Option<TransferRecord>, StoreError> {
    ask(db, id, Intents::Omit)?.wait()
}

fn load(db: &dyn Database, id: TransferId) -> Result<TransferRecord, StoreError> {
    find(db, id.request())?.ok_or(StoreError::NotFound)
}

/// The transfers that a step may change, read in one round trip. A change of one transfer writes no
/// row of another.
pub(super) struct TransferBatch<'db> {
    db: &'db dyn Database,
    unchanged: BTreeMap<TransferId, Deferred<'db, Option<TransferRecord>>>,
}

impl<'db> TransferBatch<'db> {
    fn ask(db: &'db dyn Database, ids: &[TransferId]) -> Result<Self, StoreError> {
        // Storing a change needs the last event and the change counter, so they are asked for now.
        if !ids.is_empty() {
            event_table::prefetch(db)?;
            db.prefetch_last_row(LAST_CHANGE)?;
        }
        let mut unchanged = BTreeMap::new();
        for id in ids {
            unchanged.insert(*id, ask(db, id.request(), Intents::Omit)?);
        }
        Ok(Self { db, unchanged })
    }

    /// Like [`find`]. A transfer that was taken before may have changed, so it is read again.
    fn take(&mut self, id: TransferId) -> Result<Option<TransferRecord>, StoreError> {
        match self.unchanged.remove(&id) {
            Some(transfer) => transfer.wait(),
            None => find(self.db, id.request()),
        }
    }

    /// Puts back a transfer that was only read.
    fn put_back(&mut self, id: TransferId, transfer: Option<TransferRecord>) {
        self.unchanged.insert(id, Deferred::ready(transfer));
    }
}

fn ask(
    db: &dyn Database,
    id: RequestId,
    intents: Intents,
) -> Result<Deferred<'_, Option<TransferRecord>>, StoreError> {
    let row = db.ask_row(TRANSFER, params![id.as_bytes()])?;
    let request = requests::ask_without_receipts(db, id)?;
    let links = db.ask(LINKS, params![id.as_bytes(), intents == Intents::Include])?;

    Ok(row.and_then(|row| match row {
        Some(row) => decode(row, request.wait()?, links.wait()?).map(Some),
        None => Ok(None),
    }))
}

/// Decodes a row of [`TRANSFER`], and adds the transfer's request and links.
fn decode(
    mut row: Row,
    request: Record,
    link_rows: Vec<Row>,
) -> Result<TransferRecord, StoreError> {
    let signed = SignedIntent::decode(&request.status.signed_intent).map_err(|_| UNREADABLE)?;
    let mut transfer = TransferRecord {
        closing: closing::read(&mut row)?,
        request,
        state: TransferState::parse(&row.take::<String>(4)?).ok_or(UNREADABLE)?,
        payment: TransferIntent::decode(&signed.intent().raw_tx).map_err(|_| UNREADABLE)?,
        signed,
        updated_ms: row.take_u64(5)?,
        closes_ms: row.take::<Option<i64>>(6)?.map(i64::unsigned_abs),
        progress: decode_progress(row.take(7)?)?,
        attempts: Vec::new(),
        retries: Vec::new(),
    };

    for mut row in link_rows {
        let is_retry: bool = row.take(1)?;
        let link = read_link(row)?;
        if is_retry {
            transfer.retries.push(link);
        } else {
            transfer.attempts.push(link);
        }
    }
    Ok(transfer)
}

/// Decodes a row of [`LINKS`].
fn read_link(mut row: Row) -> Result<LinkedRequest, StoreError> {
    let id: RequestId = row.take(0)?;
    let state = State::parse(&row.take::<String>(4)?).ok_or(UNREADABLE)?;
    let mut status = v1::RequestStatus::decode(row.take::<Bytes>(6)?).map_err(|_| UNREADABLE)?;
    status.request_id = Bytes::copy_from_slice(id.as_bytes());
    status.signed_intent = row.take::<Option<Bytes>>(9)?.unwrap_or_default();
    let signed_retry: Option<Bytes> = row.take(10)?;

    // A failed attempt may be signed for as long as its amount counts against the limits.
    let is_reserved = row.take(8)?;
    let signature = SignatureStatus::of(state, is_reserved);

    Ok(LinkedRequest {
        id,
        round: u8::try_from(row.take_u64(2)?).map_err(|_| UNREADABLE)?,
        state,
        initiator: row.take(5)?,
        may_be_signed: signature >= SignatureStatus::PossiblySigned,
        transaction_hash: row.take(3)?,
        intent_bytes: usize::try_from(row.take_u64(7)?).map_err(|_| UNREADABLE)?,
        status,
        signed_retry: signed_retry.and_then(|bytes| SignedIntent::decode(&bytes).ok()),
    })
}

/// Returns the counter of the latest change; above zero.
pub(in crate::store) fn change_counter(db: &dyn Database) -> Result<u64, StoreError> {
    match db.last_row(LAST_CHANGE)? {
        Some(mut row) => row.take_u64(0),
        None => Ok(1),
    }
}

/// Returns whether an attempt of the transfer's current round counts against the limits.
pub(super) fn is_reserved(db: &dyn Database, id: TransferId) -> Result<bool, StoreError> {
    // Most transfers that are evaluated have no attempt, and need not be loaded.
    let has_links =
        exists(db, "SELECT 1 FROM transfer_link WHERE transfer = ?", params![id.as_bytes()])?;
    Ok(has_links && load(db, id)?.is_reserved())
}

/// Applies an event and stores the result. Returns the transfer, or `None` if it refuses the event.
fn apply(
    db: &dyn Database,
    transfer: TransferRecord,
    event: TransferEvent<'_>,
    now_ms: u64,
) -> Result<Option<TransferRecord>, StoreError> {
    match transfer_machine::apply(transfer, event, now_ms) {
        Ok(transition) => writes::store(db, transition).map(Some),
        Err(TransitionError::UnreadableRetry) => Err(UNREADABLE),
        Err(_) => Ok(None),
    }
}

/// Applies an event to a stored transfer. Returns false if the transfer refuses it.
pub(in crate::store) fn on_event(
    db: &dyn Database,
    id: TransferId,
    event: TransferEvent<'_>,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let mut batch = TransferBatch::ask(db, &[id])?;
    let transfer = batch.take(id)?.ok_or(StoreError::NotFound)?;
    Ok(apply(db, transfer, event, now_ms)?.is_some())
}

/// Returns the transfers that a request is, pays or retries.
fn related(id: RequestId, payload: &Payload) -> Vec<TransferId> {
    match payload {
        Payload::Transfer(_) => vec![TransferId::from_request(id)],
        Payload::Retry(retry) => vec![TransferId::of(&retry.transfer)],
        Payload::Attempt(attempt) => paid_by(attempt),
    }
}

fn paid_by(attempt: &Attempt) -> Vec<TransferId> {
    attempt.claims.iter().map(|claim| TransferId::of(&claim.transfer)).collect()
}

/// Updates the transfers that a request is, pays or retries. Call it after saving the request.
pub(super) fn on_request_changed(
    db: &dyn Database,
    record: &Record,
    payload: Option<&Payload>,
    now_ms: u64,
) -> Result<(), StoreError> {
    let Some(payload) = payload else { return Ok(()) };

    let ids = related(record.id, payload);
    let mut batch = TransferBatch::ask(db, &ids)?;
    for id in ids {
        if let Some(transfer) = batch.take(id)? {
            apply(db, transfer, TransferEvent::RequestChanged, now_ms)?;
        }
    }
    Ok(())
}

/// Records the transaction hash of an attempt that has just been signed, and updates its transfers.
pub(super) fn on_attempt_signed(
    db: &dyn Database,
    attempt_id: RequestId,
    attempt: &Attempt,
    hash: &str,
    now_ms: u64,
) -> Result<(), StoreError> {
    let sql = "UPDATE transfer_link SET transaction_hash = ? WHERE linked = ?";
    db.change(sql, params![hash, attempt_id.as_bytes()])?;

    let ids = paid_by(attempt);
    let mut batch = TransferBatch::ask(db, &ids)?;
    for id in ids {
        hashes::record(db, id.request(), hash)?;
        if let Some(transfer) = batch.take(id)? {
            apply(db, transfer, TransferEvent::AttemptSigned(attempt_id), now_ms)?;
        }
    }
    Ok(())
}
