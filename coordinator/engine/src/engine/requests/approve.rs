//! Votes, late blockhashes and cancellations: the statements that approvers and initiators sign
//! about a request.
//!
//! A *late blockhash* completes a Solana transaction after its approval, which may take longer than
//! a blockhash is valid.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    state::{Event, State},
    store::{
        self, Case, Judge, Judgement, Move, NewApproval, Reach, Record, RequestId, StoreError,
    },
    transfer_machine::kind_of,
};
use quorate_policy::{
    approval::{Approval, Decision, Mismatch},
    evaluate::{Code, MAX_SKEW_MS, late_blockhash},
    governance::Installed,
    payload::PayloadKind,
    statement::{SignedStatement, Statement, StatementHeader},
};
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    non_signing::NonSigningSubject,
    v1::{self, Failure, FailureCode},
};

use super::{Requests, decode_stored_intent, refunds::NODE_TIMEOUT, summaries};
use crate::{
    clock,
    engine::governance::{decode_statement, verify_statement},
    tasks::join_all,
};

/// The `decision` under which a blockhash is stored among a request's statements.
const BLOCKHASH: &str = "blockhash";
const REVIEW_AGAIN: &str = "fetch the request again, review it and sign again";
const FOLLOW_TRANSFER: &str = "follow the transfer; do not refund it or pay again";
const UPGRADE_CLIENT: &str = "only version 2 of the transaction summary describes this request; approve it with a current client";

/// Checks that a statement is neither expired nor dated ahead.
fn check_current(header: &StatementHeader, now_ms: u64) -> Result<(), Failure> {
    header
        .check_time(now_ms, MAX_SKEW_MS)
        .map_err(|error| Failure::new(FailureCode::Stale, error.to_string()).hint("sign again"))
}

/// Returns an evaluator that denies a request because this person has rejected it.
fn deny_as_rejected(person: &str) -> Judge {
    let reason = v1::Reason {
        code: Code::Rejected.as_str().to_owned(),
        message: format!("{person} rejected the request"),
        ..Default::default()
    };
    Arc::new(move |_: &Case<'_>| Judgement {
        decision: store::Decision::Deny(vec![reason.clone()]),
        token: None,
    })
}

impl Requests {
    /// Adds a vote or a late blockhash to a request.
    ///
    /// # Errors
    /// `UNKNOWN` for an unknown request; `MALFORMED` if the bytes are not a vote on it;
    /// `NOT_AUTHORISED` for an unauthorised credential or an invalid signature; `STALE` for a
    /// different policy or summary; `CONFLICT` if the request is no longer waiting;
    /// `SECURITY_ABORT` for an approval if a node signed a different transaction summary.
    pub(crate) async fn approve(
        self: &Arc<Self>,
        id: RequestId,
        bytes: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let statement = decode_statement(&bytes)?;
        let record = self.record(id).await?;
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;

        let vote = match statement.statement() {
            Statement::Approval(vote) => {
                self.check_vote(&policy, &record, &statement, vote, now_ms)?;
                Some(vote.decision)
            }
            Statement::LateBlockhash(_) => {
                self.check_blockhash(&policy, &record, &statement, now_ms)?;
                None
            }
            _ => {
                return Err(Failure::new(
                    FailureCode::Malformed,
                    "the statement is neither a vote nor a blockhash",
                )
                .hint("sign an approval"));
            }
        };

        if record.approvals.contains(&bytes) {
            // A node may have been away the first time.
            if vote == Some(Decision::Reject) {
                self.enforce_rejection(&record).await;
            }
            return Ok(record.status.clone());
        }
        if record.state != State::Announced {
            return Err(from_store(StoreError::WrongState { found: record.state }));
        }
        if vote == Some(Decision::Approve) {
            summaries::check_agreement(&self.summaries(id).await?)?;
        }

        let decision = vote.map_or(BLOCKHASH, |vote| vote.as_str());
        let approval = NewApproval {
            info: v1::ApprovalInfo {
                person: statement.person().to_owned(),
                decision: decision.to_owned(),
                credential: statement.credential().to_owned(),
                issued_ms: statement.statement().common().issued_ms,
            },
            statement: bytes,
        };
        self.governance.record_sign_counts(core::slice::from_ref(&statement)).await?;

        let voter = policy.document().voter(statement.person());
        let is_person = voter.is_some_and(|voter| voter.is_person());
        let (evaluator, reach) = match self.evaluator_for_waiting(&record) {
            Ok(prepared) => prepared,
            // The policy no longer accepts the initiator or the wallet, so no rule applies. A
            // person needs none to reject.
            Err(_) if is_person && vote == Some(Decision::Reject) => {
                (deny_as_rejected(statement.person()), Reach::Reserve)
            }
            Err(failure) => return Err(failure),
        };
        let decided = self
            .store
            .decide(id, Some(approval), evaluator, reach, clock::now_ms())
            .await
            .map_err(from_store)?;
        tracing::info!(request = %id, person = statement.person(), decision, "statement accepted");
        let record = self.apply_decision(decided, None);
        if vote == Some(Decision::Reject) {
            self.enforce_rejection(&record).await;
        }
        self.status_after_closing(&record).await
    }

    /// Has the connected nodes commit never to sign a rejected raw request. The rejection then no
    /// longer depends on the coordinator, and the nodes can confirm it. A transfer is closed instead.
    async fn enforce_rejection(&self, record: &Record) {
        if record.state != State::Denied || kind_of(record).is_some() {
            return;
        }
        let Ok(signed) = decode_stored_intent(record) else { return };
        let Some(key) = self.key_lifecycle.keys().of_intent(&signed) else { return };

        let subject = &NonSigningSubject { signed, round: None };
        let package = &key.package;
        let links = self.links.all();
        let asked = links.iter().map(|link| async move {
            let sharing = sharing_to_wire(sharing_of(package));
            let answer = link.request_non_signing_commitment(subject, sharing, NODE_TIMEOUT);
            if let Err(error) = answer.await {
                tracing::warn!(request = %record.id, node = link.index(), %error, "the node has not stored the rejection");
            }
        });
        join_all(asked).await;
    }

    /// Checks that a vote is authorised, current and about this request. An approval may cover
    /// either version of the summary, as nodes accept either.
    fn check_vote(
        &self,
        policy: &Installed,
        record: &Record,
        statement: &SignedStatement,
        vote: &Approval,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let signed = decode_stored_intent(record).map_err(from_store)?;
        let intent = signed.intent();
        let hash = policy.hash().as_bytes();
        let stale = |mismatch: Mismatch, hint: &str| {
            let message =
                format!("the vote does not match this request: {} differs", mismatch.field);
            Failure::new(FailureCode::Stale, message).hint(hint)
        };

        // A rejection counts whatever lines its signer saw.
        vote.check(intent, hash, &vote.lines).map_err(|mismatch| stale(mismatch, REVIEW_AGAIN))?;
        if vote.decision == Decision::Approve {
            let (intake, _) = self.parse_stored(record)?;
            let summaries = intake.accepted_summaries(policy)?;
            let hint = if summaries.v1.is_some() { REVIEW_AGAIN } else { UPGRADE_CLIENT };
            summaries.check(vote, intent, hash).map_err(|mismatch| stale(mismatch, hint))?;
        }

        verify_statement(policy, statement)?;
        check_current(&vote.common, now_ms)
    }

    /// Checks that a blockhash is signed by the initiator, is the request's first, and is not
    /// early. A request accepts only one.
    fn check_blockhash(
        &self,
        policy: &Installed,
        record: &Record,
        statement: &SignedStatement,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let intent = decode_stored_intent(record).map_err(from_store)?;
        let Some(late) = late_blockhash(policy.document(), &intent, statement) else {
            return Err(Failure::new(
                FailureCode::NotAuthorised,
                "the blockhash is for another request, or not signed by the initiator of this one",
            )
            .hint("sign it as the request's initiator"));
        };
        check_current(&late.common, now_ms)?;

        if record.status.approvals.iter().any(|info| info.decision == BLOCKHASH) {
            if record.approvals.contains(&Bytes::from(statement.encode())) {
                return Ok(());
            }
            return Err(Failure::new(
                FailureCode::Conflict,
                "the request already has a blockhash and accepts no other",
            )
            .hint("wait for this request; it may be signed with the first blockhash"));
        }

        let lacks_blockhash = |reason: &v1::Reason| reason.code == Code::BlockhashMissing.as_str();
        if record.state == State::Announced && !record.status.reasons.iter().any(lacks_blockhash) {
            let message = "the request is not waiting for a blockhash";
            let hint = "watch the request until it reports blockhash_missing; a blockhash sent earlier would expire";
            return Err(Failure::new(FailureCode::NotYet, message).hint(hint));
        }
        Ok(())
    }

    /// Cancels a request on behalf of its initiator.
    ///
    /// # Errors
    /// `UNKNOWN`; `MALFORMED` if the bytes are not a cancellation of it; `NOT_AUTHORISED` for
    /// anyone but its initiator; `CONFLICT` once a node may have released a signature share. A
    /// transfer stops in any case, but callers take success for "unpaid", so the answer is
    /// `CONFLICT` unless the nodes have closed it.
    pub(crate) async fn cancel(
        &self,
        id: RequestId,
        bytes: Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let statement = decode_statement(&bytes)?;
        let record = self.record(id).await?;
        let now_ms = clock::now_ms();
        self.check_cancellation(&record, &statement, now_ms)?;
        if record.state == State::Cancelled {
            return Ok(record.status.clone());
        }

        let moved = self.store.advance(id, Move::plain(Event::Cancel, now_ms)).await;
        let moved = moved.map_err(|error| match error {
            StoreError::WrongState { found: State::Signing } if kind_of(&record).is_some() => {
                Failure::new(
                    FailureCode::Conflict,
                    "an attempt that relies on this retry may be signed, so it cannot be cancelled",
                )
                .hint(FOLLOW_TRANSFER)
            }
            error => from_store(error),
        })?;

        let record = self.update(moved);
        tracing::info!(request = %id, "request cancelled");
        self.withdraw(&record, "cancelled");

        let status = self.status_after_closing(&record).await?;
        if kind_of(&record) == Some(PayloadKind::Transfer)
            && !self.transfers.transfer(id).await.map_err(from_store)?.is_closed()
        {
            let message = "the transfer has stopped, but an earlier attempt is or may be signed";
            return Err(Failure::new(FailureCode::Conflict, message).hint(FOLLOW_TRANSFER));
        }
        Ok(status)
    }

    /// Checks that a statement is a current cancellation of this request by its initiator.
    fn check_cancellation(
        &self,
        record: &Record,
        statement: &SignedStatement,
        now_ms: u64,
    ) -> Result<(), Failure> {
        let Statement::Cancel(cancel) = statement.statement() else {
            return Err(Failure::new(
                FailureCode::Malformed,
                "the statement is not a cancellation",
            )
            .hint("sign a cancellation"));
        };

        if cancel.request != *record.id.as_bytes()
            || cancel.common.cluster != self.cluster.cluster_id.as_str()
        {
            return Err(Failure::new(
                FailureCode::Malformed,
                "the cancellation is for another request",
            )
            .hint("check the id"));
        }
        if statement.person() != record.initiator {
            let message = "only the initiator may cancel";
            return Err(Failure::new(FailureCode::NotAuthorised, message)
                .hint("approvers can reject the request instead"));
        }

        verify_statement(&*self.governance.policy_at(now_ms)?, statement)?;
        check_current(&cancel.common, now_ms)
    }
}
