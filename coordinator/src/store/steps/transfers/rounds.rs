//! Ends rounds with retries, observations and non-signing commitments.

use prost::bytes::Bytes;
use quorate_policy::{
    intent::SignedIntent,
    internal::transfers::{MAX_ROUNDS, RoundEnd, SignedObservation},
};
use serde_json::json;

use super::{Database, RequestId, StoreError, UNREADABLE, load, requests, save, stopping};
use crate::{
    state::State,
    store::{
        steps::trail,
        transfers::{Outcome, TransferRecord, is_ready},
    },
};

fn log_round(
    db: &dyn Database,
    transfer: &TransferRecord,
    cause: &str,
    now_ms: u64,
) -> Result<(), StoreError> {
    let detail = json!({ "round": transfer.round(), "cause": cause });
    trail::append(db, "transfer-round", Some(transfer.request.id), &detail, now_ms)
}

/// Ends the current round if its retry is approved. Reopens the previous round if its retry was
/// withdrawn before any attempt relied on it.
pub(super) fn apply_retries(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    if !transfer.accepts_attempts() {
        return Ok(());
    }
    let round = transfer.round();
    let withdrawn = transfer.used_retries().find(|retry| retry.state.is_final());
    let withdrawn = withdrawn.map(|retry| retry.round).filter(|it| it.saturating_add(1) == round);
    if let Some(previous) =
        withdrawn.filter(|_| transfer.possibly_signed().all(|it| it.round < round))
    {
        transfer.update_round(previous, |round| (round.end, round.retry) = Default::default());
        log_round(db, transfer, "retry-withdrawn", now_ms)?;
        // Observers may have confirmed that round since, and they do not repeat it.
        let Some(observed) = transfer.round_at(previous).filter(|round| round.is_unpaid) else {
            return Ok(());
        };
        let all = observed.observations.iter().filter_map(|it| SignedObservation::decode(it).ok());
        let evidence = RoundEnd::Observed(all.collect());
        return end_unpaid(db, transfer, (previous, &evidence), now_ms);
    }
    let mut retries = transfer.retries.iter();
    let approved = retries.find(|retry| retry.round == round && is_ready(&retry.status));
    // A reorg or a late inclusion holds the retry back.
    let is_unpaid = transfer.chain_outcome() == Some(Outcome::Unpaid);
    let Some(id) = approved.map(|retry| retry.id).filter(|_| is_unpaid) else {
        return Ok(());
    };
    let retry = requests::load_shown(db, id)?.status;
    let signed = SignedIntent::decode(&retry.signed_intent).map_err(|_| UNREADABLE)?;
    transfer.update_round(round, |round| {
        round.end = RoundEnd::Retry(signed).encode().into();
        round.retry = retry.request_id;
    });
    log_round(db, transfer, "retry", now_ms)
}

/// Records that a round can never pay. If it is the current one and not the last, the next begins.
fn end_unpaid(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    (round, evidence): (u8, &RoundEnd),
    now_ms: u64,
) -> Result<(), StoreError> {
    transfer.update_round(round, |round| {
        round.is_unpaid = true;
        if !round.end.is_empty() && round.retry.is_empty() {
            round.end = evidence.encode().into();
        }
    });
    // With this evidence, the closing of a stopped transfer is scheduled anew.
    transfer.closing.due_ms = None;
    transfer.progress.chain_state.take_if(|report| report.round == u32::from(round));
    if round != transfer.round() || round.saturating_add(1) >= MAX_ROUNDS {
        return Ok(());
    }
    let waiting =
        transfer.retries.iter().find(|it| it.round == round && it.state == State::Announced);
    if let Some(retry) = waiting.map(|retry| retry.id) {
        stopping::end_retry(db, transfer, retry, now_ms)?;
    }
    transfer.update_round(round, |round| round.end = evidence.encode().into());
    let cause = if matches!(evidence, RoundEnd::Waived(_)) { "waivers" } else { "observations" };
    log_round(db, transfer, cause, now_ms)
}

pub(in crate::store) fn observe(
    db: &dyn Database,
    signed: &SignedObservation,
    is_valid: &dyn Fn(&SignedObservation) -> bool,
    is_enough: &dyn Fn(&[SignedObservation]) -> bool,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let new = &signed.observation;
    let mut transfer = load(db, RequestId::from_bytes(new.transfer))?;
    let round = transfer.round_at(new.round);
    let Some(round) = round.filter(|round| round.conflict_key == new.conflict_key[..]) else {
        return Ok(false);
    };
    let stored = round.observations.iter().filter_map(|it| SignedObservation::decode(it).ok());
    let mut all: Vec<SignedObservation> = stored.filter(is_valid).collect();
    // Nodes close a transfer only on observations that their current policy accepts.
    let needs_renewal =
        transfer.needs_closing() && !round.observations.is_empty() && !is_enough(&all);
    if (round.is_unpaid && !needs_renewal) || transfer.state.is_terminal() {
        return Ok(round.is_unpaid);
    }
    let is_new = all.iter().all(|known| known.observation.observer != new.observer);
    if is_new {
        all.push(signed.clone());
        let detail = json!({ "observer": new.observer, "round": new.round, "block": new.block });
        trail::append(db, "transfer-observation", Some(transfer.request.id), &detail, now_ms)?;
    }
    let encoded = all.iter().map(|observation| observation.encode().into()).collect();
    transfer.update_round(new.round, |round| round.observations = encoded);
    // A repeated observation can be enough, if a new policy asks for fewer.
    if is_enough(&all) {
        end_unpaid(db, &mut transfer, (new.round, &RoundEnd::Observed(all)), now_ms)?;
    } else if !is_new {
        return Ok(true);
    }
    save(db, &mut transfer, None, now_ms)?;
    Ok(true)
}

pub(in crate::store) fn waive(
    db: &dyn Database,
    id: RequestId,
    round: u8,
    waivers: &[Bytes],
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut transfer = load(db, id)?;
    if round != transfer.round() || transfer.state.is_terminal() {
        return Ok(());
    }
    let evidence = RoundEnd::Waived(waivers.iter().map(|waiver| waiver.to_vec()).collect());
    end_unpaid(db, &mut transfer, (round, &evidence), now_ms)?;
    save(db, &mut transfer, None, now_ms)
}
