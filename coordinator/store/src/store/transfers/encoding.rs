//! Converts a transfer's progress and closing to and from their stored forms.
//!
//! Releases share these bytes during an upgrade, so no tag may change. The messages have an empty
//! or zero field for an absent value; the state machine sees only the converted types.

use prost::{Message as _, bytes::Bytes};
use quorate_proto::v1;
use serde::Deserialize;

use crate::{
    state::Event,
    store::{RequestId, StoreError},
    transfer_machine::{
        Closing, ClosingProof, EndedBy, PublishedObstacle, ReportOrigin, Round, Stop,
        TransferProgress, UnknownReason, non_signing_detail,
    },
};

#[cfg(test)]
mod tests;

pub(in crate::store) const UNREADABLE: StoreError =
    StoreError::Damaged("a stored transfer cannot be decoded");

/// The column `transfer.progress`.
#[derive(prost::Message)]
struct StoredProgress {
    #[prost(string, tag = "1")]
    amount_text: String,
    #[prost(uint64, tag = "2")]
    expires_ms: u64,
    #[prost(message, repeated, tag = "3")]
    rounds: Vec<StoredRound>,
    #[prost(message, optional, tag = "4")]
    report: Option<v1::ChainReport>,
    #[prost(string, tag = "5")]
    reported_by: String,
    #[prost(uint64, tag = "6")]
    reported_ms: u64,
    #[prost(message, optional, tag = "7")]
    chain_report: Option<v1::ChainReport>,
    #[prost(bytes = "bytes", tag = "8")]
    awaiting_approval: Bytes,
    #[prost(bool, tag = "9")]
    has_non_signing_commitments: bool,
    // Earlier releases use tag 10.
    #[prost(uint32, tag = "11")]
    report_events: u32,
    #[prost(uint32, tag = "12")]
    reported_payment_events: u32,
    /// Negated, so that a transfer of a release without this field counts as announced.
    #[prost(bool, tag = "13")]
    is_unannounced: bool,
    #[prost(message, optional, tag = "14")]
    received: Option<v1::ReceivedAmount>,
    #[prost(uint64, tag = "15")]
    relearnt_ms: u64,
    #[prost(bool, tag = "16")]
    is_unrepeated: bool,
    #[prost(bool, tag = "17")]
    is_wait_logged: bool,
}

#[derive(prost::Message)]
struct StoredRound {
    #[prost(bytes = "bytes", tag = "1")]
    conflict_key: Bytes,
    /// The evidence of [`EndedBy`].
    #[prost(bytes = "bytes", tag = "2")]
    end: Bytes,
    /// The request id of the retry in `end`, if it is one.
    #[prost(bytes = "bytes", tag = "3")]
    retry: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    observations: Vec<Bytes>,
    #[prost(bool, tag = "5")]
    is_unpaid: bool,
    #[prost(bool, tag = "6")]
    has_lost_signature: bool,
    #[prost(bool, tag = "7")]
    is_relearnt: bool,
}

/// The column `transfer_closing.detail`.
#[derive(prost::Message)]
struct StoredClosing {
    #[prost(string, tag = "1")]
    stop_cause: String,
    #[prost(message, repeated, tag = "2")]
    stop_reasons: Vec<v1::Reason>,
    #[prost(uint64, tag = "3")]
    since_ms: u64,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    commitments: Vec<Bytes>,
    #[prost(bool, tag = "5")]
    is_observed: bool,
    #[prost(string, tag = "6")]
    obstacle: String,
    #[prost(bytes = "bytes", tag = "7")]
    key_holder: Bytes,
    #[prost(bool, tag = "8")]
    is_abandoned: bool,
    #[prost(bool, tag = "9")]
    is_ended_by_approvers: bool,
}

/// The column `transfer_closing.waivers`: non-signing commitments in hexadecimal, as JSON.
#[derive(Deserialize)]
struct StoredWaivers {
    waivers: Vec<String>,
}

fn encode_id(id: Option<RequestId>) -> Bytes {
    id.map(|id| Bytes::copy_from_slice(id.as_bytes())).unwrap_or_default()
}

fn decode_digest(field: &[u8]) -> Result<Option<[u8; 32]>, StoreError> {
    if field.is_empty() {
        return Ok(None);
    }
    field.try_into().map(Some).or(Err(UNREADABLE))
}

fn decode_id(field: &[u8]) -> Result<Option<RequestId>, StoreError> {
    Ok(decode_digest(field)?.map(RequestId::from_bytes))
}

const fn decode_time(field: u64) -> Option<u64> {
    if field == 0 { None } else { Some(field) }
}

pub(crate) fn encode_progress(progress: &TransferProgress) -> Vec<u8> {
    let origin = progress.report_origin.as_ref();
    let stored = StoredProgress {
        amount_text: progress.amount_text.clone(),
        expires_ms: progress.expires_ms,
        rounds: progress.rounds.iter().map(encode_round).collect(),
        report: progress.report.clone(),
        reported_by: origin.map(|origin| origin.relayer.clone()).unwrap_or_default(),
        reported_ms: origin.map_or(0, |origin| origin.issued_ms),
        chain_report: progress.chain_report.clone(),
        awaiting_approval: encode_id(progress.awaiting_approval),
        has_non_signing_commitments: progress.has_non_signing_commitments,
        report_events: progress.report_events,
        reported_payment_events: progress.reported_payment_events,
        is_unannounced: !progress.is_announced,
        received: progress.received.clone(),
        relearnt_ms: progress.relearnt_ms.unwrap_or(0),
        is_unrepeated: progress.is_unrepeated,
        is_wait_logged: progress.is_wait_logged,
    };
    stored.encode_to_vec()
}

pub(crate) fn decode_progress(column: Bytes) -> Result<TransferProgress, StoreError> {
    let stored = StoredProgress::decode(column).or(Err(UNREADABLE))?;
    let was_reported =
        stored.report.is_some() || !stored.reported_by.is_empty() || stored.reported_ms > 0;
    let origin = ReportOrigin { relayer: stored.reported_by, issued_ms: stored.reported_ms };

    Ok(TransferProgress {
        amount_text: stored.amount_text,
        expires_ms: stored.expires_ms,
        is_announced: !stored.is_unannounced,
        rounds: stored.rounds.into_iter().map(decode_round).collect::<Result<_, _>>()?,
        has_non_signing_commitments: stored.has_non_signing_commitments,
        report: stored.report,
        chain_report: stored.chain_report,
        report_origin: if was_reported { Some(origin) } else { None },
        received: stored.received,
        relearnt_ms: decode_time(stored.relearnt_ms),
        is_unrepeated: stored.is_unrepeated,
        awaiting_approval: decode_id(&stored.awaiting_approval)?,
        is_wait_logged: stored.is_wait_logged,
        report_events: stored.report_events,
        reported_payment_events: stored.reported_payment_events,
    })
}

fn encode_round(round: &Round) -> StoredRound {
    StoredRound {
        conflict_key: round.conflict_key.map(Bytes::from_owner).unwrap_or_default(),
        end: round.evidence().cloned().unwrap_or_default(),
        retry: encode_id(round.retry()),
        observations: round.observations.clone(),
        is_unpaid: round.is_unpaid,
        has_lost_signature: round.has_lost_signature,
        is_relearnt: round.is_relearnt,
    }
}

fn decode_round(stored: StoredRound) -> Result<Round, StoreError> {
    let ended_by = match decode_id(&stored.retry)? {
        None if stored.end.is_empty() => None,
        None => Some(EndedBy::Proof(stored.end)),
        Some(_) if stored.end.is_empty() => return Err(UNREADABLE),
        Some(id) => Some(EndedBy::Retry { id, evidence: stored.end }),
    };

    Ok(Round {
        conflict_key: decode_digest(&stored.conflict_key)?,
        ended_by,
        observations: stored.observations,
        is_unpaid: stored.is_unpaid,
        has_lost_signature: stored.has_lost_signature,
        is_relearnt: stored.is_relearnt,
    })
}

/// A row of `transfer_closing`. The default stands for a transfer that has no row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClosingRow {
    pub(crate) due_ms: Option<u64>,
    pub(crate) tries: u32,
    pub(crate) detail: Vec<u8>,
    pub(crate) waivers: Option<String>,
}

impl ClosingRow {
    pub(crate) fn encode(closing: &Closing) -> Self {
        let mut stored = StoredClosing {
            since_ms: closing.since_ms.unwrap_or(0),
            is_abandoned: closing.is_abandoned,
            ..StoredClosing::default()
        };
        if let Some(stop) = &closing.stop {
            stored.stop_cause = stop.cause.as_str().to_owned();
            stored.stop_reasons = stop.reasons.clone();
        }
        if let Some(obstacle) = closing.obstacle {
            stored.obstacle = obstacle.reason.as_str().to_owned();
            stored.key_holder = encode_id(obstacle.key_holder);
        }
        if let Some(proof) = &closing.proof {
            stored.commitments = proof.commitments.clone();
            stored.is_observed = proof.is_observed;
            stored.is_ended_by_approvers = proof.is_ended_by_approvers;
        }

        let waivers = match closing.non_signing_commitments.as_slice() {
            [] => None,
            commitments => Some(non_signing_detail(commitments).to_string()),
        };
        Self {
            due_ms: closing.due_ms,
            tries: closing.tries,
            detail: stored.encode_to_vec(),
            waivers,
        }
    }

    pub(crate) fn decode(self) -> Result<Closing, StoreError> {
        let stored = StoredClosing::decode(Bytes::from(self.detail)).or(Err(UNREADABLE))?;
        let mut closing = Closing {
            since_ms: decode_time(stored.since_ms),
            due_ms: self.due_ms,
            tries: self.tries,
            is_abandoned: stored.is_abandoned,
            ..Closing::default()
        };

        // An unknown cause is an error, since ignoring it would let a stopped transfer be signed.
        if !stored.stop_cause.is_empty() {
            let cause = Event::parse(&stored.stop_cause).ok_or(UNREADABLE)?;
            closing.stop = Some(Stop { cause, reasons: stored.stop_reasons });
        }
        if let Some(reason) = UnknownReason::parse(&stored.obstacle) {
            let key_holder = decode_id(&stored.key_holder)?;
            closing.obstacle = Some(PublishedObstacle { reason, key_holder });
        }
        if !stored.commitments.is_empty() {
            closing.proof = Some(ClosingProof {
                commitments: stored.commitments,
                is_observed: stored.is_observed,
                is_ended_by_approvers: stored.is_ended_by_approvers,
            });
        }
        if let Some(json) = &self.waivers {
            let stored: StoredWaivers = serde_json::from_str(json).or(Err(UNREADABLE))?;
            for commitment in stored.waivers {
                let bytes = hex::decode(commitment).or(Err(UNREADABLE))?;
                closing.non_signing_commitments.push(bytes.into());
            }
        }
        Ok(closing)
    }
}
