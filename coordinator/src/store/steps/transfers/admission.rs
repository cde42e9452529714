//! Decides whether a new transfer, attempt or retry is stored, and links it to its transfers.

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    evaluate::Code,
    internal::transfers::{Claim, Payload, RetryIntent, RoundEnd},
};
use quorate_proto::v1;

use super::{Database, Record, RequestId, StoreError, find, load, params};
use crate::{
    state::State,
    store::{
        Decision,
        transfers::{Outcome, Progress, TRANSFER_CLOSED, TransferRecord, TransferState},
    },
};

/// The most attempts in one round, and the most retries of one transfer.
const MAX_LINKS: usize = 64;
/// The most bytes of all attempts of one transfer. Its status must fit one response.
const MAX_ATTEMPT_BYTES: usize = 1_536 << 10;

/// Reason code for a transfer that has reached a bound on its attempts, retries or rounds.
pub(super) const EXHAUSTED: &str = "attempts_exhausted";
const WRONG_ROUND: &str = "wrong_round";

const READ_AGAIN: &str = "read the transfer's status again";

fn reason(code: &str, message: String, remedy: &str) -> Option<v1::Reason> {
    Some(v1::Reason { code: code.to_owned(), rule: String::new(), message, remedy: remedy.into() })
}

/// Returns the reasons for which the stored transfers do not accept an attempt or retry of this
/// size.
pub(in crate::store::steps) fn check(
    db: &dyn Database,
    payload: &Payload,
    bytes: usize,
) -> Result<Vec<v1::Reason>, StoreError> {
    let check_one = |digest, check: &dyn Fn(&TransferRecord) -> Option<v1::Reason>| {
        let id = RequestId::from_bytes(digest);
        let message = match find(db, id)? {
            Some(transfer) if transfer.accepts_attempts() => return Ok(check(&transfer)),
            Some(transfer) => {
                let state = transfer.state.as_str();
                format!("transfer {id} is {state} and accepts no more attempts")
            }
            None => format!("transfer {id} was not submitted, or is archived"),
        };
        Ok(reason(TRANSFER_CLOSED, message, READ_AGAIN))
    };
    match payload {
        Payload::Transfer(_) => Ok(Vec::new()),
        Payload::Retry(retry) => {
            check_one(retry.transfer.digest(), &|it| check_retry(it, retry)).map(Vec::from_iter)
        }
        Payload::Attempt(attempt) => {
            let check = |claim: &Claim| {
                check_one(claim.transfer.digest(), &|it| check_claim(it, claim, bytes)).transpose()
            };
            attempt.claims.iter().filter_map(check).collect()
        }
    }
}

fn check_claim(transfer: &TransferRecord, claim: &Claim, bytes: usize) -> Option<v1::Reason> {
    let (id, round) = (transfer.request.id, transfer.round());
    let ends = transfer.round_ends().map(|end| end.to_vec());
    if !ends.eq(claim.ended.iter().map(RoundEnd::encode)) {
        let message =
            format!("transfer {id} is in round {round}, with other evidence than claimed");
        return reason(WRONG_ROUND, message, READ_AGAIN);
    }
    if transfer.inclusion().is_some_and(|report| report.round != u32::from(round)) {
        let message = format!("transfer {id} is reported as paid in an earlier round");
        return reason(TRANSFER_CLOSED, message, READ_AGAIN);
    }
    if transfer.used_retries().any(|retry| retry.state.is_final()) {
        let message = format!("the retry that opened a round of transfer {id} has ended");
        return reason(TRANSFER_CLOSED, message, READ_AGAIN);
    }
    let fixed = transfer.round_at(round).map(|it| &it.conflict_key).filter(|key| !key.is_empty());
    if fixed.is_some_and(|key| *key != claim.conflict_key[..]) {
        let message = format!("round {round} of transfer {id} already has another conflict key");
        return reason("conflict_key_fixed", message, "use the key of the round's first attempt");
    }
    let in_round = transfer.attempts.iter().filter(|attempt| attempt.round == round).count();
    let sizes = transfer.attempts.iter().map(|attempt| attempt.intent_bytes);
    if in_round >= MAX_LINKS || sizes.fold(bytes, usize::saturating_add) > MAX_ATTEMPT_BYTES {
        let message = format!(
            "transfer {id} has reached {MAX_LINKS} attempts in this round or {MAX_ATTEMPT_BYTES} bytes of attempts"
        );
        return reason(EXHAUSTED, message, "wait for the attempts that are signed");
    }
    None
}

fn check_retry(transfer: &TransferRecord, retry: &RetryIntent) -> Option<v1::Reason> {
    let (id, round) = (transfer.request.id, transfer.round());
    if retry.round != round {
        let message = format!("transfer {id} is in round {round}, not {}", retry.round);
        return reason(WRONG_ROUND, message, READ_AGAIN);
    }
    let fixed = transfer.round_at(round).map(|it| &it.conflict_key).filter(|key| !key.is_empty());
    if fixed.zip(retry.conflict_digest()).is_some_and(|(fixed, named)| *fixed != named[..]) {
        let message =
            format!("round {round} of transfer {id} has another conflict key than the retry names");
        return reason("conflict_key_fixed", message, READ_AGAIN);
    }
    if transfer.chain_outcome() != Some(Outcome::Unpaid) {
        let state = transfer.state.as_str();
        let message =
            format!("transfer {id} is {state}; only one reported as unpaid can be retried");
        return reason(WRONG_ROUND, message, "wait for this transfer; it can still be paid");
    }
    let mut retries = transfer.retries.iter();
    if let Some(other) = retries.find(|it| it.round == round && it.state == State::Announced) {
        let message = format!("retry {} of transfer {id} is already waiting", other.id);
        return reason(WRONG_ROUND, message, "have that retry approved");
    }
    if transfer.retries.len() >= MAX_LINKS {
        let message = format!("transfer {id} has reached its bound of {MAX_LINKS} retries");
        return reason(EXHAUSTED, message, "check its transactions on the chain");
    }
    None
}

/// Returns the reasons of a first decision after which nothing is stored.
///
/// A stored attempt fixes the conflict key of its round, so it must not wait. A void transfer is
/// void for good, so a freeze must not end one.
pub(in crate::store::steps) fn refusal<'a>(
    payload: &Payload,
    decision: &'a Decision,
) -> Option<&'a [v1::Reason]> {
    let is_freeze = |reason: &v1::Reason| reason.code == Code::Frozen.as_str();
    match (payload, decision) {
        (Payload::Attempt(_), Decision::Wait(reasons, _))
        | (Payload::Attempt(_) | Payload::Retry(_), Decision::Deny(reasons)) => Some(reasons),
        (Payload::Transfer(_), Decision::Deny(reasons)) if reasons.iter().all(is_freeze) => {
            Some(reasons)
        }
        _ => None,
    }
}

/// Adds the rows of a new transfer, attempt or retry. An attempt fixes its rounds' conflict keys.
pub(in crate::store::steps) fn insert(
    db: &dyn Database,
    record: &Record,
    payload: &Payload,
    amount_text: &str,
) -> Result<(), StoreError> {
    let link = |transfer: [u8; 32], is_retry: bool, round: u8| {
        db.change(
            "INSERT INTO transfer_link (transfer, linked, is_retry, round) VALUES (?, ?, ?, ?)",
            params![transfer, record.id.as_bytes(), is_retry, u16::from(round)],
        )
    };
    match payload {
        Payload::Transfer(_) => {
            let progress = Progress {
                amount_text: amount_text.to_owned(),
                expires_ms: record.expires_ms,
                is_unannounced: true,
                ..Progress::default()
            };
            db.change(
                "INSERT INTO transfer (id, number, wallet, state, state_since_ms, updated_ms, changed, progress) \
                 SELECT id, rowid, wallet, ?, created_ms, created_ms, 1, ? FROM request WHERE id = ?",
                params![
                    TransferState::Waiting.as_str(),
                    progress.encode_to_vec(),
                    record.id.as_bytes()
                ],
            )?;
        }
        Payload::Retry(retry) => {
            link(retry.transfer.digest(), true, retry.round)?;
        }
        Payload::Attempt(attempt) => {
            for claim in &attempt.claims {
                let mut transfer = load(db, RequestId::from_bytes(claim.transfer.digest()))?;
                transfer.update_round(claim.round(), |round| {
                    round.conflict_key = Bytes::copy_from_slice(&claim.conflict_key);
                });
                db.change(
                    "UPDATE transfer SET progress = ? WHERE id = ?",
                    params![transfer.progress.encode_to_vec(), claim.transfer.digest()],
                )?;
                link(claim.transfer.digest(), false, claim.round())?;
            }
        }
    }
    Ok(())
}
