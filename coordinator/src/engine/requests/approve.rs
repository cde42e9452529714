//! Votes and cancellations: what people and initiators sign about a request.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_policy::{
    approval::{Approval, Decision},
    evaluate::{Code, late_blockhash},
    governance::Installed,
    intent::SignedIntent,
    statement::{SignedStatement, Statement},
};
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{Requests, summaries};
use crate::{
    clock,
    engine::governance::{decode_statement, verify_statement},
    error::from_store,
    state::{Event, State},
    store::{Move, NewApproval, Record, RequestId, StoreError},
};

/// How far the clock of a signer may be ahead, in milliseconds; the same as the policy allows initiators.
const SKEW_MS: u64 = quorate_policy::evaluate::MAX_SKEW_MS;
/// What a blockhash is called among the statements about a request.
const BLOCKHASH: &str = "blockhash";

fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Failure {
    Failure::new(code, message).hint(hint)
}

impl Requests {
    /// Adds a vote, or the blockhash that was left open, to a request.
    ///
    /// # Errors
    /// `UNKNOWN` for a request that is not here; `MALFORMED` for bytes that are no vote on it; `NOT_AUTHORISED` for a
    /// credential that does not count or a signature that does not verify; `STALE` for another policy or rendering;
    /// `CONFLICT` if the request no longer waits; `SECURITY_ABORT` for an approval where a node reads something else.
    pub(crate) async fn approve(
        self: &Arc<Self>,
        id: RequestId,
        bytes: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let statement = decode_statement(&bytes)?;
        let record = self.record(id).await?;
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;
        let decision = match statement.statement() {
            Statement::Approval(vote) => {
                self.check_vote(&policy, &record, &statement, vote, now_ms)?;
                vote.decision.as_str()
            }
            Statement::LateBlockhash(_) => {
                self.check_blockhash(&policy, &record, &statement, now_ms)?;
                BLOCKHASH
            }
            _ => {
                return Err(refuse(
                    FailureCode::Malformed,
                    "the statement is neither a vote nor a blockhash",
                    "sign an approval",
                ));
            }
        };
        if record.approvals.contains(&bytes) {
            return Ok(record.status.clone());
        }
        if record.state != State::Announced {
            return Err(from_store(StoreError::WrongState { found: record.state }));
        }
        if decision == Decision::Approve.as_str() {
            summaries::check_agreement(&self.readings(id).await?)?;
        }
        let approval = NewApproval {
            info: v1::ApprovalInfo {
                person: statement.person().to_owned(),
                decision: decision.to_owned(),
                credential: statement.credential().to_owned(),
                issued_ms: statement.statement().common().issued_ms,
            },
            statement: bytes,
        };
        self.governance.note_sign_counts(core::slice::from_ref(&statement)).await?;
        let (intake, judge) = self.rejudge(&record)?;
        let reach = self.reach(&intake.key);
        let decided = self
            .store
            .decide(id, Some(approval), judge, reach, clock::now_ms())
            .await
            .map_err(from_store)?;
        tracing::info!(request = %id, person = statement.person(), decision, "statement taken in");
        Ok(self.settle(decided, None).status.clone())
    }

    fn check_vote(
        &self,
        policy: &Installed,
        record: &Record,
        statement: &SignedStatement,
        vote: &Approval,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let intent = SignedIntent::decode(&record.status.signed_intent)
            .map_err(|_| from_store(StoreError::Damaged("a stored intent does not decode")))?;
        let (intent, hash) = (intent.intent(), policy.hash().as_bytes());
        let details = &record.status.intent_lines;
        let fits = if vote.lines.len() > details.len() {
            let (intake, _) = self.reread(record)?;
            summaries::render(&intake, policy)?.check(vote, intent, hash)
        } else {
            vote.check(intent, hash, details)
        };
        fits.map_err(|mismatch| {
            let message = format!("the vote does not fit this request: {} differs", mismatch.field);
            refuse(FailureCode::Stale, message, "fetch the request again, look at it and sign anew")
        })?;
        verify_statement(policy, statement)?;
        vote.common
            .check_time(now_ms, SKEW_MS)
            .map_err(|error| refuse(FailureCode::Stale, error.to_string(), "sign anew"))
    }

    /// Whether a blockhash is by the initiator, the first for its request, and not put in before it is wanted: there is no second one.
    fn check_blockhash(
        &self,
        policy: &Installed,
        record: &Record,
        statement: &SignedStatement,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let intent = SignedIntent::decode(&record.status.signed_intent)
            .map_err(|_| from_store(StoreError::Damaged("a stored intent does not decode")))?;
        let Some(late) = late_blockhash(policy.document(), &intent, statement) else {
            return Err(refuse(
                FailureCode::NotAuthorised,
                "the blockhash is for another request, or not signed by the initiator of this one",
                "have it signed by the one who submitted the request",
            ));
        };
        late.common
            .check_time(now_ms, SKEW_MS)
            .map_err(|error| refuse(FailureCode::Stale, error.to_string(), "sign anew"))?;
        let mut known = record.status.approvals.iter();
        if known.any(|info| info.decision == BLOCKHASH) {
            let statement = Bytes::from(statement.encode());
            return if record.approvals.contains(&statement) {
                Ok(())
            } else {
                Err(refuse(
                    FailureCode::Conflict,
                    "the request has its blockhash already, and takes no other",
                    "wait for this request; it may be signed with the first blockhash",
                ))
            };
        }
        let wanted = Code::BlockhashMissing.as_str();
        if record.state == State::Announced
            && !record.status.reasons.iter().any(|reason| reason.code == wanted)
        {
            return Err(refuse(
                FailureCode::NotYet,
                "the request does not wait for a blockhash now",
                "follow it until it says blockhash_missing: a blockhash put in earlier would be too old by then",
            ));
        }
        Ok(())
    }

    /// Takes a request back for its initiator.
    ///
    /// # Errors
    /// `UNKNOWN`; `MALFORMED` for bytes that are no cancellation of it; `NOT_AUTHORISED` for anybody but its initiator;
    /// `CONFLICT` once a share may have left.
    pub(crate) async fn cancel(
        &self,
        id: RequestId,
        bytes: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let statement = decode_statement(&bytes)?;
        let record = self.record(id).await?;
        let Statement::Cancel(cancel) = statement.statement() else {
            return Err(refuse(
                FailureCode::Malformed,
                "the statement is not a cancellation",
                "sign one",
            ));
        };
        if cancel.request != *id.as_bytes()
            || cancel.common.cluster != self.cluster.cluster_id.as_str()
        {
            return Err(refuse(
                FailureCode::Malformed,
                "the cancellation is for another request",
                "check the id",
            ));
        }
        if statement.person() != record.initiator {
            let message = "only the initiator may cancel";
            return Err(refuse(
                FailureCode::NotAuthorised,
                message,
                "approvers can vote no instead",
            ));
        }
        let now_ms = clock::now_ms();
        verify_statement(&*self.governance.policy_at(now_ms)?, &statement)?;
        cancel
            .common
            .check_time(now_ms, SKEW_MS)
            .map_err(|error| refuse(FailureCode::Stale, error.to_string(), "sign anew"))?;
        if record.state == State::Cancelled {
            return Ok(record.status.clone());
        }
        let moved =
            self.store.advance(id, Move::plain(Event::Cancel, now_ms)).await.map_err(from_store)?;
        let record = self.put(moved);
        tracing::info!(request = %id, "request cancelled");
        self.withdraw(&record, "cancelled");
        Ok(record.status.clone())
    }
}
