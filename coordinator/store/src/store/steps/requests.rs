//! Admits requests, has them decided, and applies their state transitions.
//!
//! The *payload* of a request says that it is a transfer, attempt or retry. A raw request has none.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::{evaluate::Code, intent::SignedIntent, payload::Payload};
use quorate_proto::v1;
use serde_json::{Value, json};

pub(super) use self::{
    judging::{divide, weigh},
    loading::{COLUMNS, ask_approvals, ask_without_receipts, live, load},
    saving::{delete, save},
};
use super::{
    Database, Decided, Deferred, Judge, Move, NewApproval, NewRequest, Reach, Record, RequestId,
    StoreError, event_table, hashes,
    ledger::View,
    ownership, params, refunds,
    transfers::{self, admission, stopping},
};
use crate::{
    ids::{IdempotencyKey, TransferId},
    state::State,
    store::Decision,
    transfer_machine::{delay_end, describe_needs, is_being_closed, payload_of},
};

mod judging;
mod loading;
mod saving;
mod votes;

/// A request with the hash of its transaction, by which duplicates are detected.
struct RequestRow {
    record: Record,
    raw_hash: [u8; 32],
}

/// See [`Store::submit`](super::Store::submit). `amount_text` is a transfer's amount with its unit.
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

    // The reads that admit, evaluate and reserve the request share one round trip.
    event_table::prefetch(db)?;
    let is_full = ask_is_full(db, new.live_bound)?;
    let mut linked = admission::ask_linked(db, new.id, payload)?;
    let view = View::of_new(db, new.id);
    judging::rehearse(&view, new, judge, now_ms)?;
    if let Some(existing) = holder_of_key(db, &idempotency_key_of(new))? {
        let record = load(db, existing).map_err(|error| match error {
            StoreError::Archived { state } => StoreError::Used { existing, state },
            other => other,
        })?;
        if is_denied_only_by_freeze(&record) {
            // No node has seen it, and the event table keeps a record of the submission.
            delete(db, existing)?;
            return submit(db, new, amount_text, judge, reach, now_ms);
        }
        if existing == new.id {
            return Ok(unchanged(record));
        }
        return Err(StoreError::Conflict { existing });
    }

    let row = RequestRow { record: new_record(new, now_ms), raw_hash: new.transaction };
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
    let inserted_state =
        if payload.is_none() && reach == Reach::Sign { State::Signing } else { State::Announced };
    saving::insert(db, &row, inserted_state)?;

    let verdict = judging::evaluate(&view, judge, None, now_ms)?;
    let decision = &verdict.judgement.decision;
    if let Some(reasons) = payload.and_then(|payload| admission::refusal(payload, decision)) {
        delete(db, new.id)?;
        return Ok(refused(row.record, reasons.to_vec()));
    }

    let detail = submission_detail(new, payload, decision, now_ms);
    event_table::append(db, "submit", Some(new.id), &detail, now_ms)?;
    let mut written = match payload {
        Some(payload) => admission::insert(db, linked, &row.record, payload, amount_text)?,
        None => Vec::new(),
    };
    // Applying a denial changes the stored transfer.
    if matches!(decision, Decision::Deny(_)) {
        written.clear();
    }

    let mut decided = judging::apply(&view, row, payload, verdict, reach, now_ms)?;
    if decided.record.state != inserted_state {
        save(db, &mut decided.record, now_ms)?;
    } else if decided.changed {
        saving::save_detail(db, &mut decided.record)?;
    }
    if written.is_empty() {
        transfers::on_request_changed(db, &decided.record, payload, now_ms)?;
    } else {
        admission::on_decided(db, written, &decided.record, now_ms)?;
    }
    Ok(Decided { changed: true, ..decided })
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

    let mut record = Record { state: State::Failed, ..new_record(new, now_ms) };
    record.status.state = record.state.wire().into();
    record.status.failure = Some(failure);
    saving::insert(db, &RequestRow { record, raw_hash: new.transaction }, State::Failed)
}

/// Returns the answer for a request that is denied without being stored.
fn refused(mut record: Record, reasons: Vec<v1::Reason>) -> Decided {
    record.state = State::Denied;
    record.status.state = record.state.wire().into();
    record.status.reasons = reasons;
    unchanged(record)
}

const fn unchanged(record: Record) -> Decided {
    Decided { record, changed: false, token: None, plan: None }
}

/// Returns the details of the event `submit`.
fn submission_detail(
    new: &NewRequest,
    payload: Option<&Payload>,
    decision: &Decision,
    now_ms: u64,
) -> Value {
    let mut detail =
        json!({ "initiator": new.initiator, "wallet": new.wallet, "key": new.idempotency_key });
    match (payload, decision) {
        (Some(Payload::Transfer(_)), _) => add_detail(&mut detail, "payload", json!("transfer")),
        (Some(Payload::Attempt(_)), _) => add_detail(&mut detail, "payload", json!("attempt")),
        (Some(Payload::Retry(_)), _) => add_detail(&mut detail, "payload", json!("retry")),
        (None, Decision::Wait(reasons, needs)) => add_wait(&mut detail, reasons, needs, now_ms),
        (None, _) => {}
    }
    detail
}

/// Adds the approvals and the delay for which a raw request waits. Sinks tell people of either.
fn add_wait(detail: &mut Value, reasons: &[v1::Reason], needs: &v1::Needs, now_ms: u64) {
    if !needs.groups.is_empty() {
        add_detail(detail, "groups", json!(describe_needs(needs)));
    }
    if let Some(end) = delay_end(reasons, needs, now_ms) {
        add_detail(detail, "not_before", json!(end));
    }
}

/// Logs the event `wait` if a stored raw request begins to wait for approvals or a delay, for example
/// after the risk gate's answer or a policy change. `record` does not have the decision yet.
fn log_new_wait(
    db: &dyn Database,
    record: &Record,
    decision: &Decision,
    now_ms: u64,
) -> Result<(), StoreError> {
    let Decision::Wait(reasons, needs) = decision else { return Ok(()) };
    let status = &record.status;
    let earlier = status.needs.as_ref();
    let lacked_approvals = earlier.is_some_and(|needs| !needs.groups.is_empty());
    // The earlier delay counts even if it has just ended, as when closed hours follow it.
    let was_delayed = earlier.is_some_and(|needs| delay_end(&status.reasons, needs, 0).is_some());
    let is_newly_delayed = !was_delayed && delay_end(reasons, needs, now_ms).is_some();
    if lacked_approvals || (needs.groups.is_empty() && !is_newly_delayed) {
        return Ok(());
    }

    let mut detail = json!({ "key": status.idempotency_key });
    add_wait(&mut detail, reasons, needs, now_ms);
    event_table::append(db, "wait", Some(record.id), &detail, now_ms)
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
    let mut row = loading::load_row(db, id)?;
    if row.record.state != State::Announced {
        return Err(StoreError::WrongState { found: row.record.state });
    }
    if is_being_closed(&row.record) {
        return Ok(unchanged(row.record));
    }

    let has_new_vote = match approval {
        Some(approval) => votes::add(db, &mut row.record, approval, now_ms)?,
        None => false,
    };

    let payload = payload_of(&row.record.status.signed_intent);
    let payload = payload.as_ref();
    let mut view = View::new(db, id);
    if let Some(Payload::Transfer(_)) = payload {
        view.has_reserved_attempt = transfers::is_reserved(db, TransferId::from_request(id))?;
    }
    let verdict = judging::evaluate(&view, judge, Some(&row.record), now_ms)?;
    if payload.is_none() {
        log_new_wait(db, &row.record, &verdict.judgement.decision, now_ms)?;
    }

    let mut decided = judging::apply(&view, row, payload, verdict, reach, now_ms)?;
    decided.changed |= has_new_vote;
    if decided.changed {
        save(db, &mut decided.record, now_ms)?;
        transfers::on_request_changed(db, &decided.record, payload, now_ms)?;
    }
    Ok(decided)
}

pub(super) fn advance(db: &dyn Database, id: RequestId, step: Move) -> Result<Record, StoreError> {
    event_table::prefetch(db)?;
    let ownership = ownership::take_if_reserved(db, id)?;
    let mut record = load(db, id)?;
    let Some(next) = record.state.after(step.event) else {
        return Err(StoreError::WrongState { found: record.state });
    };

    let payload = payload_of(&record.status.signed_intent);
    let payload = payload.as_ref();
    if matches!(record.state, State::Reserved | State::Signing) {
        ownership.wait()?;
    } else if stopping::intercept(db, &mut record, payload, step.event, step.now_ms)? {
        // The rules of transfers have handled the event, in place of the usual transition.
        save(db, &mut record, step.now_ms)?;
        transfers::on_request_changed(db, &record, payload, step.now_ms)?;
        return Ok(record);
    }

    let mut detail = json!({ "from": record.state.as_str() });
    let before = core::mem::replace(&mut record.state, next);
    refunds::on_move(db, &mut record, before, step.now_ms)?;
    if let Some(failure) = step.failure {
        add_detail(&mut detail, "code", json!(failure.code));
        add_detail(&mut detail, "why", json!(failure.message));
        record.status.failure = Some(failure);
    }
    if next.is_final() {
        record.status.needs = None;
    }

    if let Some(release) = step.release {
        add_detail(&mut detail, "signers", json!(release.signers));
        record.status.signature = release.signatures.first().cloned().unwrap_or_default();
        record.status.signatures = release.signatures;
        record.status.signed_tx = release.signed_tx;
        record.status.signers = release.signers;
        record.status.timings_us.extend(release.timings_us);
    }

    save(db, &mut record, step.now_ms)?;
    event_table::append(db, step.event.as_str(), Some(id), &detail, step.now_ms)?;

    // The payment index adds the hashes of raw requests, so that their release does not wait.
    if next == State::Released
        && let Some(Payload::Attempt(attempt)) = payload
        && let Ok(signed) = SignedIntent::decode(&record.status.signed_intent)
        && let Some(hash) = hashes::of(signed.intent(), &record.status.signed_tx)
    {
        transfers::on_attempt_signed(db, id, attempt, &hash, step.now_ms)?;
    } else {
        transfers::on_request_changed(db, &record, payload, step.now_ms)?;
    }
    Ok(record)
}

fn add_detail(detail: &mut Value, key: &str, value: Value) {
    if let Some(map) = detail.as_object_mut() {
        map.insert(key.to_owned(), value);
    }
}

/// Returns the record of a request that has just arrived.
fn new_record(new: &NewRequest, now_ms: u64) -> Record {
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
    let sql = "SELECT id FROM request WHERE initiator = ? AND idempotency_key = ?";
    db.row(sql, params![key.initiator, key.key])?.map(|mut row| row.take(0)).transpose()
}

pub(super) fn is_denied_only_by_freeze(record: &Record) -> bool {
    let reasons = &record.status.reasons;
    let frozen = |reason: &v1::Reason| reason.code == Code::Frozen.as_str();
    record.state == State::Denied && !reasons.is_empty() && reasons.iter().all(frozen)
}

/// Asks whether the number of live requests has reached its bound; `usize::MAX` is no bound.
fn ask_is_full(db: &dyn Database, bound: usize) -> Result<Deferred<'_, bool>, StoreError> {
    if bound == usize::MAX {
        return Ok(Deferred::ready(false));
    }
    let row = db.ask_row(
        "SELECT count(*) FROM request WHERE state IN ('announced', 'approved', 'reserved', 'signing')",
        params![],
    )?;
    Ok(row.and_then(move |row| Ok(row.ok_or(StoreError::NotFound)?.take_u64(0)? >= bound as u64)))
}

pub(in crate::store) fn add_receipt(
    db: &dyn Database,
    id: RequestId,
    node: u16,
    receipt: &Bytes,
    now_ms: u64,
) -> Result<(), StoreError> {
    event_table::prefetch(db)?;
    let request = db.ask_row(
        "SELECT 1 FROM request WHERE id = ? AND (archived_ms IS NULL) IS TRUE",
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
