//! Runs a [`Judge`] against the live ledger, and applies its decision in the same transaction.
//!
//! To *reserve* an approved request is to debit the ledger, hold its conflict keys and reserve the
//! nodes' quota shares. Its [`Plan`] says which node reserves which share.

use prost::bytes::Bytes;
use quorate_policy::{evaluate::Approved, ledger::Debit, payload::Payload};
use serde_json::{Value, json};

use super::{RequestRow, load, save};
use crate::{
    state::{Event, State},
    store::{
        Case, Decided, Decision, Divided, Judge, Judgement, NewRequest, Reach, Record, RequestId,
        StoreError,
        bookings::{Books, Plan},
        sql::{Database, Kind},
        steps::{
            conflicts, debit_versions, event_table,
            ledger::{self, Findings, NewDebits, View},
            ownership,
            reservations::{self, NoReservations, Reservation},
            transfers::stopping,
        },
    },
    transfer_machine::reason_codes,
};

/// A judgement, with the facts that its judge has reported on the way.
pub(super) struct Verdict {
    pub(super) judgement: Judgement,
    findings: Findings,
}

/// The size of the largest signed intent that is rehearsed. Evaluating a larger one twice could take
/// longer than the round trips that it saves.
const MAX_REHEARSED_BYTES: usize = 16 << 10;

/// Queues the reads that evaluating and reserving a new request will probably make. Nothing may be
/// debited or refunded between this and the request's own reservation.
pub(super) fn rehearse(
    view: &View<'_>,
    new: &NewRequest,
    judge: &Judge,
    now_ms: u64,
) -> Result<(), StoreError> {
    if view.db.kind() == Kind::Sqlite || new.signed_intent.len() > MAX_REHEARSED_BYTES {
        return Ok(());
    }

    view.reads.is_rehearsal.set(true);
    let Verdict { judgement, findings } = evaluate(view, judge, None, now_ms)?;
    if let Decision::Approve(debits, _) = judgement.decision {
        drop(NewDebits::prepare(view, &debits)?);
        drop(Reservation::prepare(view, &findings.plan.unwrap_or_default(), now_ms)?);
    }
    view.reads.is_rehearsal.set(false);
    Ok(())
}

/// Runs a judge on a request. `record` is `None` for a request that is not stored.
pub(super) fn evaluate(
    view: &View<'_>,
    judge: &Judge,
    record: Option<&Record>,
    now_ms: u64,
) -> Result<Verdict, StoreError> {
    let no_reservations = NoReservations(view);
    let books: &dyn Books = if view.has_reserved_attempt { &no_reservations } else { view };
    let judgement = judge(&Case {
        now_ms,
        first_seen_ms: record.map_or(now_ms, |record| record.status.created_ms),
        approvals: record.map_or(&[], |record| &record.approvals),
        reasons: record.map_or(&[], |record| &record.status.reasons),
        ledger: view,
        books,
    });
    Ok(Verdict { judgement, findings: view.finish()? })
}

/// Evaluates a request, stored or not, and changes nothing.
pub(in crate::store::steps) fn weigh(
    db: &dyn Database,
    id: RequestId,
    judge: &Judge,
    now_ms: u64,
) -> Result<Judgement, StoreError> {
    let record = match load(db, id) {
        Ok(record) => Some(record),
        Err(StoreError::NotFound) => None,
        Err(error) => return Err(error),
    };
    Ok(evaluate(&View::new(db, id), judge, record.as_ref(), now_ms)?.judgement)
}

/// Evaluates a reserved request again, and reserves the quota shares of its new plan.
pub(in crate::store::steps) fn divide(
    db: &dyn Database,
    id: RequestId,
    judge: &Judge,
    now_ms: u64,
) -> Result<Divided, StoreError> {
    let ownership = ownership::take_if_reserved(db, id)?;
    let mut record = load(db, id)?;
    if !matches!(record.state, State::Reserved | State::Signing) {
        return Err(StoreError::WrongState { found: record.state });
    }
    ownership.wait()?;

    let Verdict { judgement, findings } =
        evaluate(&View::new(db, id), judge, Some(&record), now_ms)?;
    if !matches!(judgement.decision, Decision::Approve(..)) {
        return Ok(Divided { judgement, plan: Plan::default() });
    }

    if record.state == State::Reserved {
        // No node has been asked yet, so none holds the reservations of the earlier plan.
        reservations::unreserve(db, id, None)?;
    }
    let plan = findings.plan.unwrap_or_default();
    // The reads of the evaluation may be outdated by now.
    Reservation::prepare(&View::new(db, id), &plan, now_ms)?.write(now_ms)?;

    let until_ms = plan.until_ms(now_ms);
    if until_ms > record.status.booked_until_ms {
        record.status.booked_until_ms = until_ms;
        save(db, &mut record, now_ms)?;
    }
    Ok(Divided { judgement, plan })
}

/// Applies a verdict to an announced request. The caller saves the record if it has changed.
pub(super) fn apply(
    view: &View<'_>,
    row: RequestRow,
    payload: Option<&Payload>,
    verdict: Verdict,
    reach: Reach,
    now_ms: u64,
) -> Result<Decided, StoreError> {
    let RequestRow { mut record, raw_hash } = row;
    let Verdict { judgement: Judgement { decision, token }, findings } = verdict;
    let db = view.db;

    // The conflict keys are recorded once, whatever the decision.
    if !findings.conflict_keys.is_empty() && (view.is_new || conflicts::count(db, record.id)? == 0)
    {
        conflicts::record(db, record.id, &findings.conflict_keys)?;
    }
    if let Some(replaces) = findings.replaces {
        record.status.replaces = Bytes::copy_from_slice(replaces.as_bytes());
    }

    match decision {
        Decision::Deny(reasons) => {
            let detail = json!({ "reasons": reason_codes(&reasons) });
            record.status.reasons = reasons;
            record.status.needs = None;
            if !stopping::intercept(db, &mut record, payload, Event::Deny, now_ms)? {
                change_state(db, &mut record, Event::Deny, &detail, now_ms)?;
            }
            Ok(Decided { record, changed: true, token: None, plan: None })
        }
        Decision::Wait(reasons, needs) => {
            let changed =
                record.status.reasons != reasons || record.status.needs.as_ref() != Some(&needs);
            record.status.reasons = reasons;
            record.status.needs = Some(needs);
            Ok(Decided { record, changed, token: None, plan: None })
        }
        Decision::Approve(debits, conflict_keys) => {
            let plan = findings.plan.unwrap_or_default();
            let spending = Spending { debits, conflict_keys, raw_hash };
            reserve(view, &mut record, &spending, token.as_deref(), &plan, now_ms)?;
            if reach == Reach::Sign {
                change_state(db, &mut record, Event::Sign, &json!({}), now_ms)?;
            }

            record.status.reasons.clear();
            record.status.needs = None;
            Ok(Decided { record, changed: true, token, plan: Some(plan) })
        }
    }
}

/// The entries that an approved request makes in the ledger.
struct Spending {
    debits: Vec<Debit>,
    conflict_keys: Vec<[u8; 32]>,
    /// The hash of the intent's transaction.
    raw_hash: [u8; 32],
}

/// Takes an approved request from `Announced` to `Reserved`.
fn reserve(
    view: &View<'_>,
    record: &mut Record,
    spending: &Spending,
    token: Option<&Approved>,
    plan: &Plan,
    now_ms: u64,
) -> Result<(), StoreError> {
    // These share one round trip, unless a rehearsal has saved it.
    let db = view.db;
    let ownership = ownership::take(db, record.id)?;
    let new_debits = NewDebits::prepare(view, &spending.debits)?;
    let reservation = Reservation::prepare(view, plan, now_ms)?;
    // No other coordinator can own a request that this transaction has inserted.
    if !view.is_new {
        ownership.wait()?;
    }

    let detail = json!({ "approvals": record.approvals.len() });
    change_state(db, record, Event::Approve, &detail, now_ms)?;

    // With a late blockhash, the signed message differs from the intent's.
    let raw_hash = token.map_or(&spending.raw_hash, Approved::raw_digest);
    let uses = token.map(Approved::conflicts).unwrap_or_default();
    new_debits.write(raw_hash, uses, now_ms)?;
    if let Some(version) = &plan.version {
        debit_versions::record(db, record.id, version, now_ms)?;
    }
    ledger::hold(db, record.id, &spending.conflict_keys, plan.version, record.expires_ms)?;

    reservation.write(now_ms)?;
    record.status.booked_until_ms = plan.until_ms(now_ms);
    change_state(db, record, Event::Reserve, &json!({ "debits": spending.debits.len() }), now_ms)
}

/// Applies an event to the record, and logs it.
fn change_state(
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
