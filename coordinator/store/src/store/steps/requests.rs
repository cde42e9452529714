//! Stores requests, decides them against the live ledger and applies state transitions.

use std::collections::BTreeMap;

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    evaluate::{Approved, Code},
    intent::SignedIntent,
    payload::Payload,
};
use quorate_proto::v1;
use serde_json::{Value, json};

use self::loading::load_row;
pub(super) use self::loading::{
    COLUMNS, ask_receipts, ask_shown, live, load, load_shown, read_shown,
};
use super::{
    Database, Decided, Deferred, Divided, Judge, Judgement, Move, NewApproval, NewRequest, Reach,
    Record, RequestId, StoreError, approval_arrivals, conflicts, debit_versions, event_table,
    hashes,
    ledger::{self, Findings, NewDebits, View},
    ownership, params, refunds,
    reservations::{self, Reservation},
    to_sql,
    transfers::{self, admission, stopping},
};
use crate::{
    ids::{IdempotencyKey, TransferId},
    state::{Event, State},
    store::{
        Case, Decision,
        bookings::{Books, Plan},
    },
    transfer_machine::{describe_needs, is_being_closed, payload_of},
};

mod loading;

/// Maximum number of votes per request: far above any quorum, but a bound on flooding.
const APPROVALS_BOUND: usize = 64;
/// Maximum number of equal votes by one person. Approvers sign again after a vote expires or the
/// policy changes, and space must remain for a rejection.
const REPEATS_BOUND: usize = 16;

/// A request with the column that only this module needs.
struct Row {
    record: Record,
    raw_hash: [u8; 32],
}

/// `amount_text` is a transfer's amount with its unit.
pub(in crate::store) fn submit(
    db: &dyn Database,
    new: &NewRequest,
    amount_text: &str,
    judge: &Judge,
    reach: Reach,
    now_ms: u64,
) -> Result<Decided, StoreError> {
    let payload = payload_of(&new.signed_intent);
    let payload = payload.as_ref();

    // All reads that admit the request share one round trip.
    event_table::prefetch(db)?;
    let is_full = ask_is_full(db, new.live_bound)?;
    let mut linked = admission::ask_linked(db, new.id, payload)?;
    let view = View::of_new(db, new)?;
    if let Some(existing) = holder_of_key(db, &idempotency_key_of(new))? {
        let record = load(db, existing).map_err(|error| match error {
            StoreError::Archived { state } => StoreError::Used { existing, state },
            other => other,
        })?;
        if was_frozen_out(&record) {
            // No node has seen it, and the event table keeps a record of the submission.
            delete(db, existing)?;
            return submit(db, new, amount_text, judge, reach, now_ms);
        }
        if existing == new.id {
            return Ok(Decided { record, changed: false, token: None, plan: None });
        }
        return Err(StoreError::Conflict { existing });
    }

    let mut row = Row { record: blank(new, now_ms), raw_hash: new.transaction };
    if let Some(payload) = payload {
        let reasons = admission::check(&mut linked, payload, new.signed_intent.len())?;
        if !reasons.is_empty() {
            return Ok(refused(row.record, reasons));
        }
    }

    if is_full.wait()? {
        let what = match payload {
            Some(Payload::Transfer(_)) => "the number of open transfers",
            _ => "the number of live requests",
        };
        return Err(StoreError::Full { what, bound: new.live_bound });
    }

    // Most requests go straight to signing. Inserted in that state, they enter each index once.
    let expected =
        if payload.is_none() && reach == Reach::Sign { State::Signing } else { State::Announced };
    insert(db, &row, expected)?;
    let verdict = evaluate(view, judge, (now_ms, now_ms), &[], false)?;
    if let Some(reasons) = payload.and_then(|it| admission::refusal(it, &verdict.0.decision)) {
        delete(db, new.id)?;
        return Ok(refused(row.record, reasons.to_vec()));
    }

    let detail = submission_detail(new, payload, &verdict.0.decision);
    event_table::append(db, "submit", Some(new.id), &detail, now_ms)?;
    if let Some(payload) = payload {
        admission::insert(db, linked, &row.record, payload, amount_text)?;
    }

    let (changed, token, plan) = settle(db, &mut row, payload, verdict, reach, now_ms)?;
    if row.record.state != expected {
        save(db, &mut row.record, now_ms)?;
    } else if changed {
        save_detail(db, &mut row.record)?;
    }
    transfers::on_request_changed(db, &row.record, payload, now_ms)?;
    Ok(Decided { record: row.record, changed: true, token, plan })
}

/// Stores a request that has failed, unless it is stored.
pub(super) fn insert_failed(
    db: &dyn Database,
    new: &NewRequest,
    failure: v1::Failure,
    now_ms: u64,
) -> Result<(), StoreError> {
    match holder_of_key(db, &idempotency_key_of(new))? {
        Some(existing) if existing == new.id => return Ok(()),
        Some(existing) => return Err(StoreError::Conflict { existing }),
        None => {}
    }
    let mut record = Record { state: State::Failed, ..blank(new, now_ms) };
    (record.status.state, record.status.failure) = (record.state.wire().into(), Some(failure));
    insert(db, &Row { record, raw_hash: new.transaction }, State::Failed)
}

/// Returns the answer for a request that is denied without being stored.
fn refused(mut record: Record, reasons: Vec<v1::Reason>) -> Decided {
    record.state = State::Denied;
    record.status.state = record.state.wire().into();
    record.status.reasons = reasons;
    Decided { record, changed: false, token: None, plan: None }
}

/// Returns the details of the event `submit`.
fn submission_detail(new: &NewRequest, payload: Option<&Payload>, decision: &Decision) -> Value {
    let mut detail =
        json!({ "initiator": new.initiator, "wallet": new.wallet, "key": new.idempotency_key });
    match (payload, decision) {
        (Some(Payload::Transfer(_)), _) => note(&mut detail, "payload", json!("transfer")),
        (Some(Payload::Attempt(_)), _) => note(&mut detail, "payload", json!("attempt")),
        (Some(Payload::Retry(_)), _) => note(&mut detail, "payload", json!("retry")),
        (None, Decision::Wait(_, needs)) if !needs.groups.is_empty() => {
            note(&mut detail, "groups", json!(describe_needs(needs)));
        }
        (None, _) => {}
    }
    detail
}

pub(super) fn decide(
    db: &dyn Database,
    id: RequestId,
    approval: Option<&NewApproval>,
    judge: &Judge,
    reach: Reach,
    now_ms: u64,
) -> Result<Decided, StoreError> {
    event_table::prefetch(db)?;
    let mut row = load_row(db, id)?;
    if row.record.state != State::Announced {
        return Err(StoreError::WrongState { found: row.record.state });
    }
    if is_being_closed(&row.record) {
        return Ok(Decided { record: row.record, changed: false, token: None, plan: None });
    }

    let added = match approval {
        Some(approval) => add_approval(db, &mut row.record, approval, now_ms)?,
        None => false,
    };

    let payload = payload_of(&row.record.status.signed_intent);
    let payload = payload.as_ref();
    let is_reserved = matches!(payload, Some(Payload::Transfer(_)))
        && transfers::is_reserved(db, TransferId::from_request(id))?;
    let times = (row.record.status.created_ms, now_ms);
    let verdict = evaluate(View::new(db, id), judge, times, &row.record.approvals, is_reserved)?;

    let (settled, token, plan) = settle(db, &mut row, payload, verdict, reach, now_ms)?;
    let changed = added || settled;
    if changed {
        save(db, &mut row.record, now_ms)?;
        transfers::on_request_changed(db, &row.record, payload, now_ms)?;
    }
    Ok(Decided { record: row.record, changed, token, plan })
}

pub(super) fn advance(db: &dyn Database, id: RequestId, step: Move) -> Result<Record, StoreError> {
    event_table::prefetch(db)?;
    let ownership = ownership::take_if_reserved(db, id)?;
    let mut record = load(db, id)?;
    let Some(next) = record.state.after(step.event) else {
        return Err(StoreError::WrongState { found: record.state });
    };

    let signed = SignedIntent::decode(&record.status.signed_intent).ok();
    let payload = signed.as_ref().and_then(|it| Payload::decode(&it.intent().raw_tx).ok()?);
    let payload = payload.as_ref();
    if matches!(record.state, State::Reserved | State::Signing) {
        ownership.wait()?;
    } else if stopping::intercept(db, &mut record, payload, step.event, step.now_ms)? {
        save(db, &mut record, step.now_ms)?;
        transfers::on_request_changed(db, &record, payload, step.now_ms)?;
        return Ok(record);
    }

    let mut detail = json!({ "from": record.state.as_str() });
    let before = core::mem::replace(&mut record.state, next);
    refunds::on_move(db, &mut record, before, step.now_ms)?;
    if let Some(failure) = step.failure {
        note(&mut detail, "code", json!(failure.code));
        note(&mut detail, "why", json!(failure.message));
        record.status.failure = Some(failure);
    }
    if next.is_final() {
        record.status.needs = None;
    }

    if let Some(release) = step.release {
        note(&mut detail, "signers", json!(release.signers));
        record.status.signature = release.signatures.first().cloned().unwrap_or_default();
        record.status.signatures = release.signatures;
        record.status.signed_tx = release.signed_tx;
        record.status.signers = release.signers;
        record.status.timings_us.extend(release.timings_us);
    }

    save(db, &mut record, step.now_ms)?;
    event_table::append(db, step.event.as_str(), Some(id), &detail, step.now_ms)?;

    // The payment index adds the hashes of raw requests, so that their release does not wait.
    let released = signed.filter(|_| next == State::Released && payload.is_some());
    match (released.and_then(|it| hashes::of(it.intent(), &record.status.signed_tx)), payload) {
        (Some(hash), Some(Payload::Attempt(attempt))) => {
            transfers::on_attempt_signed(db, id, attempt, &hash, step.now_ms)?;
        }
        _ => transfers::on_request_changed(db, &record, payload, step.now_ms)?,
    }
    Ok(record)
}

fn note(detail: &mut Value, key: &str, value: Value) {
    if let Some(map) = detail.as_object_mut() {
        map.insert(key.to_owned(), value);
    }
}

/// Deletes a request, which frees its idempotency key. It must have no debits.
pub(super) fn delete(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    for sql in
        ["DELETE FROM request_conflict WHERE request = ?", "DELETE FROM request WHERE id = ?"]
    {
        db.change(sql, params![id.as_bytes()])?;
    }
    Ok(())
}

/// Runs a judge against the current ledger and reservations. A transfer that `is_reserved` through
/// its attempt sees no reservations.
fn evaluate(
    view: View<'_>,
    judge: &Judge,
    (first_seen_ms, now_ms): (u64, u64),
    approvals: &[Bytes],
    is_reserved: bool,
) -> Result<(Judgement, Findings), StoreError> {
    let no_reservations = reservations::NoReservations(&view);
    let books: &dyn Books = if is_reserved { &no_reservations } else { &view };
    let judgement = judge(&Case { now_ms, first_seen_ms, approvals, ledger: &view, books });
    Ok((judgement, view.finish()?))
}

pub(super) fn weigh(
    db: &dyn Database,
    id: RequestId,
    judge: &Judge,
    now_ms: u64,
) -> Result<Judgement, StoreError> {
    let (first_seen_ms, approvals) = match load(db, id) {
        Ok(record) => (record.status.created_ms, record.approvals),
        Err(StoreError::NotFound) => (now_ms, Vec::new()),
        Err(error) => return Err(error),
    };
    let (judgement, ..) =
        evaluate(View::new(db, id), judge, (first_seen_ms, now_ms), &approvals, false)?;
    Ok(judgement)
}

pub(super) fn divide(
    db: &dyn Database,
    id: RequestId,
    judge: &Judge,
    now_ms: u64,
) -> Result<Divided, StoreError> {
    let ownership = ownership::take_if_reserved(db, id)?;
    let mut record = load(db, id)?;
    let found = record.state;
    if !matches!(found, State::Reserved | State::Signing) {
        return Err(StoreError::WrongState { found });
    }
    ownership.wait()?;

    let times = (record.status.created_ms, now_ms);
    let (judgement, Findings { plan, .. }) =
        evaluate(View::new(db, id), judge, times, &record.approvals, false)?;
    let approved = matches!(judgement.decision, Decision::Approve(..));
    let plan = plan.filter(|_| approved).unwrap_or_default();

    if approved {
        if found == State::Reserved {
            // No node has been asked yet, so none holds the reservations of the earlier plan.
            reservations::unreserve(db, id, None)?;
        }
        Reservation::begin(db, id, &plan, now_ms)?.finish()?;
        let until_ms = plan.until_ms(now_ms);
        if until_ms > record.status.booked_until_ms {
            record.status.booked_until_ms = until_ms;
            save(db, &mut record, now_ms)?;
        }
    }
    Ok(Divided { judgement, plan })
}

/// The outcome of a decision: whether the row changed and, for a reserved request, the approval
/// token and the split.
type Settled = (bool, Option<Box<Approved>>, Option<Plan>);

/// Applies a judge's decision to the row. The caller saves the row.
fn settle(
    db: &dyn Database,
    row: &mut Row,
    payload: Option<&Payload>,
    (judgement, found): (Judgement, Findings),
    reach: Reach,
    now_ms: u64,
) -> Result<Settled, StoreError> {
    let record = &mut row.record;
    if !found.conflict_keys.is_empty() && (found.is_new || conflicts::count(db, record.id)? == 0) {
        conflicts::record(db, record.id, &found.conflict_keys)?;
    }
    if let Some(replaces) = found.replaces {
        record.status.replaces = Bytes::copy_from_slice(replaces.as_bytes());
    }

    match judgement.decision {
        Decision::Deny(reasons) => {
            let detail = json!({ "reasons": codes(&reasons) });
            record.status.reasons = reasons;
            record.status.needs = None;
            if !stopping::intercept(db, record, payload, Event::Deny, now_ms)? {
                step(db, record, Event::Deny, &detail, now_ms)?;
            }
            Ok((true, None, None))
        }
        Decision::Wait(reasons, needs) => {
            let changed =
                record.status.reasons != reasons || record.status.needs.as_ref() != Some(&needs);
            record.status.reasons = reasons;
            record.status.needs = Some(needs);
            Ok((changed, None, None))
        }
        Decision::Approve(debits, conflicts) => {
            let plan = found.plan.unwrap_or_default();
            let ownership = ownership::take(db, record.id)?;
            let new_debits = NewDebits::prepare(db, record.id, &debits)?;
            let reservation = Reservation::begin(db, record.id, &plan, now_ms)?;
            ownership.wait()?;
            step(
                db,
                record,
                Event::Approve,
                &json!({ "approvals": record.approvals.len() }),
                now_ms,
            )?;

            // With a late blockhash, the signed message differs from the intent's.
            let token = judgement.token.as_deref();
            let raw_hash = token.map_or(&row.raw_hash, |token| token.raw_digest());
            let uses = token.map(Approved::conflicts).unwrap_or_default();
            new_debits.write(raw_hash, uses, now_ms)?;
            if let Some(version) = &plan.version {
                debit_versions::record(db, record.id, version, now_ms)?;
            }
            ledger::hold(db, record.id, &conflicts, plan.version, record.expires_ms)?;

            reservation.finish()?;
            record.status.booked_until_ms = plan.until_ms(now_ms);
            step(db, record, Event::Reserve, &json!({ "debits": debits.len() }), now_ms)?;

            if reach == Reach::Sign {
                step(db, record, Event::Sign, &json!({}), now_ms)?;
            }
            record.status.reasons.clear();
            record.status.needs = None;
            Ok((true, judgement.token, Some(plan)))
        }
    }
}

pub(super) fn codes(reasons: &[v1::Reason]) -> Vec<&str> {
    reasons.iter().map(|reason| reason.code.as_str()).collect()
}

fn step(
    db: &dyn Database,
    record: &mut Record,
    event: Event,
    detail: &Value,
    now_ms: u64,
) -> Result<(), StoreError> {
    let found = record.state;
    record.state = found.after(event).ok_or(StoreError::WrongState { found })?;
    event_table::append(db, event.as_str(), Some(record.id), detail, now_ms)
}

fn blank(new: &NewRequest, now_ms: u64) -> Record {
    Record {
        id: new.id,
        state: State::Announced,
        initiator: new.initiator.clone(),
        expires_ms: new.expires_ms,
        status: v1::RequestStatus {
            request_id: Bytes::copy_from_slice(new.id.as_bytes()),
            state: State::Announced.wire().into(),
            wallet: new.wallet.clone(),
            idempotency_key: new.idempotency_key.clone(),
            signed_intent: new.signed_intent.clone(),
            created_ms: now_ms,
            updated_ms: now_ms,
            intent_lines: new.lines.clone(),
            policy_hash: new.policy_hash.clone(),
            ..Default::default()
        },
        approvals: Vec::new(),
        receipts: BTreeMap::new(),
    }
}

fn idempotency_key_of(new: &NewRequest) -> IdempotencyKey {
    IdempotencyKey { initiator: new.initiator.clone(), key: new.idempotency_key.clone() }
}

pub(super) fn holder_of_key(
    db: &dyn Database,
    key: &IdempotencyKey,
) -> Result<Option<RequestId>, StoreError> {
    let row = db.row(
        "SELECT id FROM request WHERE initiator = ? AND idempotency_key = ?",
        params![key.initiator, key.key],
    )?;
    row.map(|mut row| row.take(0)).transpose()
}

/// Returns whether a request was refused solely because of a freeze.
pub(super) fn was_frozen_out(record: &Record) -> bool {
    let reasons = &record.status.reasons;
    let frozen = |reason: &v1::Reason| reason.code == Code::Frozen.as_str();
    record.state == State::Denied && !reasons.is_empty() && reasons.iter().all(frozen)
}

/// Asks whether the number of live requests has reached its bound.
fn ask_is_full(db: &dyn Database, bound: usize) -> Result<Deferred<'_, bool>, StoreError> {
    if bound == usize::MAX {
        return Ok(Deferred::ready(false));
    }
    let row = db.ask_row(
        "SELECT count(*) FROM request WHERE state IN ('announced', 'approved', 'reserved', 'signing')",
        params![],
    )?;
    Ok(row.and_then(move |row| Ok(row.ok_or(StoreError::NotFound)?.count(0)? >= bound as u64)))
}

/// Encodes the `detail` column: the status without the fields that are stored elsewhere.
fn detail(status: &v1::RequestStatus) -> Vec<u8> {
    let mut slim = status.clone();
    slim.request_id.clear();
    slim.signed_intent.clear();
    slim.approvals.clear();
    slim.wallet.clear();
    slim.idempotency_key.clear();
    slim.encode_to_vec()
}

fn insert(db: &dyn Database, row: &Row, state: State) -> Result<(), StoreError> {
    let record = &row.record;
    db.change(
        "INSERT INTO request (id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, signed_intent, detail, raw_hash) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        params![
            record.id.as_bytes(),
            record.initiator,
            record.status.idempotency_key,
            record.status.wallet,
            state.as_str(),
            to_sql(record.status.created_ms)?,
            to_sql(record.status.updated_ms)?,
            to_sql(record.expires_ms)?,
            record.status.signed_intent.as_ref(),
            detail(&record.status),
            row.raw_hash
        ],
    )?;
    Ok(())
}

/// Like [`save`], for a row that already has the record's state and time.
fn save_detail(db: &dyn Database, record: &mut Record) -> Result<(), StoreError> {
    record.status.state = record.state.wire().into();
    let sql = "UPDATE request SET detail = ? WHERE id = ?";
    db.change(sql, params![detail(&record.status), record.id.as_bytes()])?;
    Ok(())
}

pub(super) fn save(db: &dyn Database, record: &mut Record, now_ms: u64) -> Result<(), StoreError> {
    record.status.state = record.state.wire().into();
    record.status.updated_ms = now_ms.max(record.status.updated_ms);
    db.change(
        "UPDATE request SET state = ?, updated_ms = ?, detail = ? WHERE id = ?",
        params![
            record.state.as_str(),
            to_sql(record.status.updated_ms)?,
            detail(&record.status),
            record.id.as_bytes()
        ],
    )?;
    Ok(())
}

/// Adds a vote unless exactly this statement is there already.
fn add_approval(
    db: &dyn Database,
    record: &mut Record,
    approval: &NewApproval,
    now_ms: u64,
) -> Result<bool, StoreError> {
    if record.approvals.contains(&approval.statement) {
        return Ok(false);
    }

    let new = &approval.info;
    let repeats = record
        .status
        .approvals
        .iter()
        .filter(|old| old.person == new.person && old.decision == new.decision);
    if repeats.count() >= REPEATS_BOUND {
        return Err(StoreError::Full {
            what: "the number of like votes of one person on one request",
            bound: REPEATS_BOUND,
        });
    }
    if record.approvals.len() >= APPROVALS_BOUND {
        return Err(StoreError::Full {
            what: "the number of votes on one request",
            bound: APPROVALS_BOUND,
        });
    }

    db.change(
        "INSERT INTO approval (request, statement, info) VALUES (?, ?, ?)",
        params![
            record.id.as_bytes(),
            approval.statement.as_ref(),
            approval_arrivals::info_column(approval, now_ms)
        ],
    )?;
    record.approvals.push(approval.statement.clone());
    record.status.approvals.push(approval.info.clone());

    let detail = json!({ "person": approval.info.person, "decision": approval.info.decision });
    event_table::append(db, "vote", Some(record.id), &detail, now_ms)?;
    Ok(true)
}

pub(super) fn add_receipt(
    db: &dyn Database,
    id: RequestId,
    node: u16,
    receipt: &Bytes,
    now_ms: u64,
) -> Result<(), StoreError> {
    event_table::prefetch(db)?;
    let request = db.ask_row(
        "SELECT 1 FROM request WHERE id = ? AND archived_ms IS NULL",
        params![id.as_bytes()],
    )?;
    let added = db.change_counted(
        "INSERT INTO receipt (request, node, receipt) SELECT id, ?, ? FROM request WHERE id = ? ON CONFLICT DO NOTHING",
        params![node, receipt.as_ref(), id.as_bytes()],
    )?;

    request.wait()?.ok_or(StoreError::NotFound)?;
    if added.wait()? == 1 {
        event_table::append(db, "receipt", Some(id), &json!({ "node": node }), now_ms)?;
    }
    Ok(())
}
