//! Reads a transfer, and stores it after any change to it, its attempts or its retries.

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    intent::SignedIntent,
    internal::transfers::{Attempt, MAX_ROUNDS, Payload, TransferIntent},
};
use quorate_proto::v1;

use super::{
    Database, Record, RequestId, Row, StoreError, exists, hashes, params, requests, to_sql,
};
use crate::{
    state::State,
    store::{
        transfers::{Link, Progress, TransferRecord, TransferState},
        versions::SignatureStatus,
    },
};

pub(super) mod admission;
pub(in crate::store) mod balances;
pub(in crate::store) mod closing;
mod events;
pub(in crate::store) mod lists;
pub(in crate::store) mod reports;
pub(in crate::store) mod rounds;
pub(in crate::store) mod stopping;

/// Time for which relayers still get an `unknown` transfer that accepts no more attempts, in
/// milliseconds: one week.
const UNKNOWN_MS: u64 = 7 * 86_400_000;

const UNREADABLE: StoreError = StoreError::Damaged("a stored transfer cannot be decoded");

const LINKS: &str = "SELECT linked, is_retry, round, transaction_hash, state, initiator, detail, length(signed_intent), \
     (SELECT count(*) FROM spent WHERE spent.request = linked), CASE WHEN is_retry < ?2 THEN signed_intent END \
     FROM transfer_link JOIN request ON request.id = linked WHERE transfer = ?1 ORDER BY request.rowid";

/// Whether to read the signed intents of a transfer's attempts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intents {
    Include,
    Omit,
}

/// Returns a transfer; `None` for any other request and for an archived transfer.
fn find(db: &dyn Database, id: RequestId) -> Result<Option<TransferRecord>, StoreError> {
    read(db, id, Intents::Omit)
}

fn load(db: &dyn Database, id: RequestId) -> Result<TransferRecord, StoreError> {
    find(db, id)?.ok_or(StoreError::NotFound)
}

fn read(
    db: &dyn Database,
    id: RequestId,
    intents: Intents,
) -> Result<Option<TransferRecord>, StoreError> {
    let sql = format!(
        "SELECT {}, state, updated_ms, closes_ms, progress FROM transfer LEFT JOIN transfer_closing USING (id) WHERE id = ?",
        closing::COLUMNS
    );
    let Some(mut row) = db.row(&sql, params![id.as_bytes()])? else {
        return Ok(None);
    };
    let request = requests::load_shown(db, id)?;
    let signed = SignedIntent::decode(&request.status.signed_intent).map_err(|_| UNREADABLE)?;
    let mut transfer = TransferRecord {
        closing: closing::read(&mut row)?,
        request,
        state: TransferState::parse(&row.take::<String>(4)?).ok_or(UNREADABLE)?,
        payment: TransferIntent::decode(&signed.intent().raw_tx).map_err(|_| UNREADABLE)?,
        signed,
        updated_ms: row.count(5)?,
        closes_ms: row.take::<Option<i64>>(6)?.map(i64::unsigned_abs),
        progress: Progress::decode(row.take::<Bytes>(7)?).map_err(|_| UNREADABLE)?,
        attempts: Vec::new(),
        retries: Vec::new(),
    };
    for mut row in db.rows(LINKS, params![id.as_bytes(), intents == Intents::Include])? {
        let links = if row.take(1)? { &mut transfer.retries } else { &mut transfer.attempts };
        links.push(read_link(row)?);
    }
    Ok(Some(transfer))
}

fn read_link(mut row: Row) -> Result<Link, StoreError> {
    let id: RequestId = row.take(0)?;
    let state = State::parse(&row.take::<String>(4)?).ok_or(UNREADABLE)?;
    let mut status = v1::RequestStatus::decode(row.take::<Bytes>(6)?).map_err(|_| UNREADABLE)?;
    status.request_id = Bytes::copy_from_slice(id.as_bytes());
    status.signed_intent = row.take::<Option<Bytes>>(9)?.unwrap_or_default();
    Ok(Link {
        id,
        round: u8::try_from(row.count(2)?).map_err(|_| UNREADABLE)?,
        state,
        initiator: row.take(5)?,
        may_be_signed: SignatureStatus::of(state, row.take(8)?) >= SignatureStatus::PossiblySigned,
        transaction_hash: row.take(3)?,
        intent_bytes: usize::try_from(row.count(7)?).map_err(|_| UNREADABLE)?,
        status,
    })
}

/// Returns the counter of the latest change; above zero.
pub(in crate::store) fn change_counter(db: &dyn Database) -> Result<u64, StoreError> {
    let row = db.row("SELECT changed FROM transfer ORDER BY changed DESC LIMIT 1", params![])?;
    row.map_or(Ok(1), |mut row| row.count(0))
}

/// Returns whether an attempt of the transfer's current round counts against the limits.
pub(super) fn is_reserved(db: &dyn Database, id: RequestId) -> Result<bool, StoreError> {
    let has_links =
        exists(db, "SELECT 1 FROM transfer_link WHERE transfer = ?", params![id.as_bytes()])?;
    if !has_links {
        return Ok(false);
    }
    let transfer = load(db, id)?;
    Ok(transfer.possibly_signed().any(|attempt| attempt.round == transfer.round()))
}

pub(in crate::store) fn confirm_announcement(
    db: &dyn Database,
    id: RequestId,
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut transfer = load(db, id)?;
    if !core::mem::take(&mut transfer.progress.is_unannounced) {
        return Ok(());
    }
    save(db, &mut transfer, None, now_ms)
}

/// Returns the transfers that a request is, pays or retries.
fn related(id: RequestId, payload: &Payload) -> Vec<RequestId> {
    match payload {
        Payload::Transfer(_) => vec![id],
        Payload::Retry(retry) => vec![RequestId::from_bytes(retry.transfer.digest())],
        Payload::Attempt(attempt) => {
            let claims = attempt.claims.iter();
            claims.map(|claim| RequestId::from_bytes(claim.transfer.digest())).collect()
        }
    }
}

/// Updates the transfers that a request is, pays or retries. Call it after saving the request.
pub(super) fn on_request_changed(
    db: &dyn Database,
    record: &Record,
    payload: Option<&Payload>,
    now_ms: u64,
) -> Result<(), StoreError> {
    for id in payload.map(|payload| related(record.id, payload)).unwrap_or_default() {
        if let Some(mut transfer) = find(db, id)? {
            save(db, &mut transfer, None, now_ms)?;
        }
    }
    Ok(())
}

/// Records the transaction hash of an attempt that has just been released, and updates its
/// transfers.
pub(super) fn on_attempt_signed(
    db: &dyn Database,
    id: RequestId,
    attempt: &Attempt,
    hash: &str,
    now_ms: u64,
) -> Result<(), StoreError> {
    let sql = "UPDATE transfer_link SET transaction_hash = ? WHERE linked = ?";
    db.change(sql, params![hash, id.as_bytes()])?;
    for claim in &attempt.claims {
        let transfer = RequestId::from_bytes(claim.transfer.digest());
        hashes::record(db, transfer, hash)?;
        if let Some(mut transfer) = find(db, transfer)? {
            save(db, &mut transfer, Some(id), now_ms)?;
        }
    }
    Ok(())
}

/// Derives the state of a transfer, applies its consequences, logs its payment events and stores
/// it. `signed` is an attempt that has just been released.
fn save(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    signed: Option<RequestId>,
    now_ms: u64,
) -> Result<(), StoreError> {
    let before = transfer.state;
    if let Some(needs) = transfer.request.status.needs.as_ref().filter(|it| it.expires_ms > 0) {
        transfer.progress.expires_ms = needs.expires_ms;
    }
    // The nodes can contradict a `void` or `failed` of an earlier release.
    if !before.is_terminal() || transfer.closing_obstacle().is_some() {
        rounds::apply_retries(db, transfer, now_ms)?;
        let last_round = transfer.round_at(MAX_ROUNDS.saturating_sub(1));
        if last_round.is_some_and(|round| round.is_unpaid) && transfer.accepts_attempts() {
            stopping::stop_after_last_round(db, transfer, now_ms)?;
        }
        transfer.state = transfer.derive_state();
        stopping::follow_state(db, transfer, now_ms)?;
    }
    if !transfer.accepts_attempts() && transfer.state != TransferState::Final {
        closing::write(db, transfer, now_ms)?;
    }
    events::log_changes(db, transfer, before, signed, now_ms)?;

    // All writers hold one lock, so the counter follows the order of commits whatever their clocks.
    let changed = now_ms.max(change_counter(db)?.saturating_add(1));
    transfer.updated_ms = transfer.updated_ms.max(now_ms);
    transfer.closes_ms = match transfer.state {
        state if state.is_terminal() && state != before => Some(changed),
        state if state.is_terminal() => transfer.closes_ms,
        TransferState::Unknown if !transfer.accepts_attempts() => {
            let known = transfer.closes_ms.filter(|_| before == TransferState::Unknown);
            known.or_else(|| Some(now_ms.saturating_add(UNKNOWN_MS)))
        }
        _ => None,
    };
    db.change(
        "UPDATE transfer SET state = ?, updated_ms = ?, changed = ?, closes_ms = ?, transaction_hash = ?, \
         progress = ?, state_since_ms = coalesce(?, state_since_ms) WHERE id = ?",
        params![
            transfer.state.as_str(),
            to_sql(transfer.updated_ms)?,
            to_sql(changed)?,
            transfer.closes_ms.map(to_sql).transpose()?,
            transfer.transaction_hash(),
            transfer.progress.encode_to_vec(),
            (transfer.state != before).then(|| to_sql(now_ms)).transpose()?,
            transfer.request.id.as_bytes()
        ],
    )?;
    Ok(())
}
