//! Routes coordinator calls and peer messages to the components that handle them.
//!
//! A *link* is the connection to one coordinator. Peer messages arrive over it inside tunnel
//! frames, and their first byte selects the component.
//! An `Announce` with `parts` asks for a quota reservation.

use std::time::Instant;

use quorate_core::id::NodeId;
use quorate_node_state::governance::replication::RECORDS;
use quorate_node_state::id::CeremonyId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::sync::wire::{is_key_page, is_key_query};
use quorate_policy::intent::SignedIntent;
use quorate_policy::records::{Origin, Role};
use quorate_proto::frames::{Answer, Call, status_digest};
use quorate_proto::non_signing::NonSigningSubject;
use quorate_proto::v1::{
    CoordinatorFrame, NodeFrame, ReshareProgress, SigningCapacity, Tunnel, coordinator_frame,
    node_frame, node_query, node_reply, transfer_call,
};
use quorate_proto::versions::{GREETING, Versions};
use tonic::codegen::Bytes;

use crate::engine::audit::CallSummary;
use crate::engine::backup::statement;
use crate::engine::ceremony_table::wire::CEREMONY;
use crate::engine::clone_detection::wire::{MARKERS, MarkerMessage};
use crate::engine::metrics::calls::TimedCall;
use crate::engine::peers::Received;
use crate::engine::peers::versions::VERSIONS;
use crate::engine::pools::wire::{BOOT, BULK_RUN, Greeting, RUN};
use crate::engine::recovery::wire::HISTORY;
use crate::engine::revert::{CHECKPOINTS, Precondition};
use crate::engine::wiring::Components;

/// The data of a call that is needed once it has been handled.
struct OpenCall {
    call_id: u64,
    /// The version of the response.
    version: u32,
    begun: Option<(TimedCall, Instant)>,
    summary: CallSummary,
    /// The policy that a signing call names; empty if the call names none.
    policy_hash: Bytes,
    precondition: Precondition,
}

/// Returns what this node must know about a revert of its disk before it answers a call.
const fn precondition_of(call: &Call) -> Precondition {
    use coordinator_frame::Body;
    match call {
        Call::Query(node_query::Kind::Capacity(_) | node_query::Kind::Backups(_))
        | Call::Body(Body::StatusQuery(_) | Body::Action(_) | Body::Tunnel(_)) => {
            Precondition::None
        }
        Call::Transfer(_)
        | Call::Body(
            Body::Announce(_)
            | Body::Sign(_)
            | Body::EcdsaOpen(_)
            | Body::EcdsaFinish(_)
            | Body::NonSigning(_)
            | Body::StartReshare(_),
        ) => Precondition::PeersAnswered,
        Call::Query(_) | Call::Body(_) => Precondition::Running,
    }
}

impl OpenCall {
    /// Also returns the frame's content, unless the frame is refused.
    fn of(frame: CoordinatorFrame) -> (Self, Result<Call, NodeRefusal>) {
        let version = frame.version;
        let is_supported = Versions::OURS.include(frame.version);
        let summary = match frame.transfer_call.as_ref().and_then(|call| call.kind.as_ref()) {
            Some(transfer_call::Kind::Close(call)) => {
                CallSummary::of_transfer("close", &call.signed_transfer)
            }
            Some(transfer_call::Kind::NonSigningRound(call)) => {
                CallSummary::of_transfer("waive", &call.signed_transfer)
            }
            None => CallSummary::of(frame.body.as_ref()),
        };

        let mut call = Self {
            call_id: frame.call_id,
            version: if is_supported { version } else { GREETING },
            begun: TimedCall::begin(frame.body.as_ref()),
            summary,
            policy_hash: frame.policy_hash.clone(),
            precondition: Precondition::None,
        };

        let content = if is_supported {
            frame.into_call().ok_or_else(|| NodeRefusal::malformed("a frame without a body"))
        } else {
            Err(NodeRefusal::version(version))
        };
        if let Ok(content) = &content {
            call.precondition = precondition_of(content);
        }
        (call, content)
    }
}

impl Components {
    /// Handles one frame, and returns its response if one is expected.
    pub(super) async fn handle(&self, link: u32, frame: CoordinatorFrame) -> Option<NodeFrame> {
        let (call, content) = OpenCall::of(frame);
        let admitted = self.revert.admit(call.precondition).await;
        let outcome = match admitted.and_then(|()| self.check_policy(&call)).and(content) {
            Ok(Call::Query(query)) => Box::pin(self.dispatch_query(query)).await.map(Some),
            Ok(Call::Body(body)) => {
                self.dispatch(link, body).await.map(|body| body.map(Answer::Body))
            }
            Ok(Call::Transfer(call)) => Box::pin(self.dispatch_transfer(call)).await.map(Some),
            Err(refusal) => Err(refusal),
        };
        self.conclude(&call, outcome)
    }

    /// Handles signing calls as one batch. Returns the responses in the order of the calls.
    pub(super) async fn call_batch(&self, frames: Vec<CoordinatorFrame>) -> Vec<NodeFrame> {
        let (calls, contents): (Vec<_>, Vec<_>) = frames.into_iter().map(OpenCall::of).unzip();
        let admitted = self.revert.admit(Precondition::PeersAnswered).await;
        let contents = contents.into_iter().map(|content| admitted.clone().and(content));
        let bodies = calls.iter().zip(contents).map(|(call, content)| match content? {
            Call::Body(body) => self.check_policy(call).map(|()| body),
            _ => Err(NodeRefusal::malformed("only signing calls form a batch")),
        });
        let outcomes = self.answer_batch(bodies.collect()).await;

        let responses = calls.iter().zip(outcomes).filter_map(|(call, outcome)| {
            self.conclude(call, outcome.map(|body| Some(Answer::Body(body))))
        });
        responses.collect()
    }

    /// Returns one result for each call of a batch, in order. The reservations are queued first, so
    /// the commit of the shares stores them too.
    async fn answer_batch(
        &self,
        calls: Vec<Result<coordinator_frame::Body, NodeRefusal>>,
    ) -> Vec<Result<node_frame::Body, NodeRefusal>> {
        let mut reservations = Vec::new();
        let mut signing_calls = Vec::new();
        for (position, call) in calls.into_iter().enumerate() {
            match call {
                Ok(coordinator_frame::Body::Announce(call)) => {
                    reservations.push((position, self.reservations.reserve(&call)));
                }
                call => signing_calls.push(call),
            }
        }

        let mut answers = self.signer.answer(signing_calls).await;
        for (position, reservation) in reservations {
            let proof = async { self.reservations.prove(reservation?).await }.await;
            answers.insert(position.min(answers.len()), proof.map(node_frame::Body::Receipt));
        }
        answers
    }

    /// Refuses a call that names another policy than the one in force, because a receipt needs
    /// signers with the same one. A replaced policy never comes back into force, so a check before
    /// and after covers the call.
    fn check_policy(&self, call: &OpenCall) -> Result<(), NodeRefusal> {
        if call.policy_hash.is_empty() {
            return Ok(());
        }

        let mut state = self.state.lock();
        let now = state.now()?;
        if state.governance.active(&now)?.hash().as_bytes()[..] == call.policy_hash {
            return Ok(());
        }

        let message = "the call names another policy than this node has in force";
        Err(NodeRefusal::unavailable(
            message,
            "exchange governance records, or choose other signers",
        ))
    }

    /// Records the outcome of a call, and builds its response if one is expected.
    fn conclude(
        &self,
        call: &OpenCall,
        outcome: Result<Option<Answer>, NodeRefusal>,
    ) -> Option<NodeFrame> {
        let OpenCall { call_id, version, .. } = *call;
        let outcome = outcome.and_then(|answer| self.check_policy(call).map(|()| answer));
        // The proof of a revert may have arrived during the call.
        let outcome = self.revert.check(call.precondition).and(outcome);
        self.metrics.end_call(call.begun, outcome.as_ref().err());
        let answer = outcome.unwrap_or_else(|refusal| {
            tracing::info!(call_id, code = ?refusal.code(), reason = ?refusal.to_string(), "call refused");
            self.audit.note_refusal(&call.summary, &refusal);
            Some(refusal.into())
        });

        // The id 0 marks a frame that expects no response.
        if call_id == 0 {
            return None;
        }
        answer.map(|answer| NodeFrame::new(version, call_id, answer))
    }

    async fn dispatch_query(&self, query: node_query::Kind) -> Result<Answer, NodeRefusal> {
        let now = self.state.lock().now()?;
        Ok(Answer::Reply(match query {
            node_query::Kind::Ballot(query) => {
                node_reply::Kind::Ballot(self.governance.ballot(&query).await?)
            }
            node_query::Kind::Capacity(_) => {
                let status = self.status.status();
                let status_digest = status_digest(&status);
                let state = self.state.lock();
                node_reply::Kind::Capacity(SigningCapacity {
                    status_digest,
                    clock_ms: status.clock_ms,
                    free_bytes: status.free_bytes,
                    snapshot_check_timed_out: state.clones.has_check_timed_out(),
                    ..state.capacity(now)
                })
            }
            node_query::Kind::History(query) => {
                node_reply::Kind::History(self.state.lock().history(&query, now)?)
            }
            node_query::Kind::Copies(cursor) => {
                node_reply::Kind::Copies(self.state.lock().copies_after(cursor, now)?)
            }
            node_query::Kind::Backups(query) => node_reply::Kind::Backups(statement::sign(
                &query.challenge,
                &self.local,
                self.backup_source.as_deref(),
                &self.store_path,
                &self.state,
            )?),
        }))
    }

    async fn dispatch_transfer(&self, call: transfer_call::Kind) -> Result<Answer, NodeRefusal> {
        let reservations = &self.reservations;
        Ok(match call {
            transfer_call::Kind::Close(call) => Answer::Closing(reservations.close(&call).await?),
            transfer_call::Kind::NonSigningRound(call) => {
                let subject = NonSigningSubject::of_round(&call.signed_transfer, call.round)
                    .map_err(NodeRefusal::malformed)?;
                let commitment =
                    reservations.commit_not_to_sign(&subject, call.sharing.as_ref()).await?;
                Answer::Body(node_frame::Body::NonSigning(commitment))
            }
        })
    }

    async fn dispatch(
        &self,
        link: u32,
        body: coordinator_frame::Body,
    ) -> Result<Option<node_frame::Body>, NodeRefusal> {
        use coordinator_frame::Body as Call;
        use node_frame::Body as Answer;
        // Boxed, or every call's future would be as large as the largest one.
        Ok(Some(match body {
            Call::Announce(call) if !call.parts.is_empty() => {
                let reservation = self.reservations.reserve(&call)?;
                Answer::Receipt(Box::pin(self.reservations.prove(reservation)).await?)
            }
            Call::Announce(call) => {
                Answer::Receipt(Box::pin(self.announcements.announce(&call)).await?)
            }
            Call::Prepare(call) => Answer::Commitments(self.frost.prepare(&call)?),
            call @ (Call::Sign(_) | Call::EcdsaOpen(_) | Call::EcdsaFinish(_)) => {
                return Box::pin(self.signer.answer(vec![Ok(call)])).await.pop().transpose();
            }
            Call::StartDkg(call) => {
                Answer::DkgProgress(Box::pin(self.key_generator.start_dkg(call)).await?)
            }
            Call::DkgCertificate(call) => {
                Answer::DkgProgress(Box::pin(self.key_generator.certify(call)).await?)
            }
            Call::StartReshare(call) => {
                Answer::ReshareProgress(Box::pin(self.resharer.start_reshare(call)).await?)
            }
            Call::ImportMessage(call) => {
                self.key_generator.on_import(&call)?;
                return Ok(None);
            }
            Call::StopReshare(call) => {
                // In place of a key id, the call may have the request id of a key generation.
                let generation = CeremonyId::read(&call.key_id);
                if generation.is_ok_and(|generation| self.key_generator.stop(&generation)) {
                    Answer::ReshareProgress(ReshareProgress::default())
                } else {
                    Answer::ReshareProgress(self.resharer.stop_reshare(&call)?)
                }
            }
            Call::Activate(call) => {
                Answer::ReshareProgress(Box::pin(self.resharer.activate_sharing(call)).await?)
            }
            Call::ChainQuery(call) => Answer::Chain(self.resharer.chain_of(&call)?),
            Call::Retire(call) => Answer::KeyState(Box::pin(self.governance.retire(call)).await?),
            Call::AttestQuery(call) => Answer::Attestation(self.restorer.attest(&call)?),
            Call::CatchUp(call) => Answer::Status(Box::pin(self.restorer.catch_up(call)).await?),
            Call::InstallPolicy(call) => Answer::PolicyState(
                Box::pin(self.governance.install_policy(call, Origin::Coordinator)).await?,
            ),
            Call::Action(call) => Answer::FreezeState(
                Box::pin(self.governance.submit_action(call, Origin::Coordinator)).await?,
            ),
            Call::StatusQuery(_) => Answer::Status(self.status.status()),
            Call::Withdraw(call) => {
                Box::pin(self.announcements.withdraw(&call)).await?;
                Answer::Status(self.status.status())
            }
            Call::Tunnel(frame) => {
                self.on_tunnel(link, &frame);
                self.revert.stop_if_proven().await;
                return Ok(None);
            }
            Call::EcdsaExplain(call) => {
                Answer::EcdsaExplanation(Box::pin(self.ecdsa.ecdsa_explain(&call)).await?)
            }
            Call::Evidence(call) => {
                self.evidence.receive(&call);
                return Ok(None);
            }
            Call::NonSigning(call) => {
                let signed =
                    SignedIntent::decode(&call.signed_intent).map_err(NodeRefusal::malformed)?;
                let subject = NonSigningSubject { signed, round: None };
                let commitment =
                    Box::pin(self.reservations.commit_not_to_sign(&subject, call.sharing.as_ref()));
                Answer::NonSigning(commitment.await?)
            }
            Call::Refund(call) => Answer::Kept(Box::pin(self.reservations.refund(&call)).await?),
            Call::QuotaQuery(call) => Answer::Reservations(self.reservations.usage(&call)?),
            Call::RecordsQuery(call) => Answer::Records(self.replication.records_for(&call)?),
            Call::Records(call) => {
                Box::pin(self.replication.accept_records(&call, Role::Node)).await?;
                Answer::Status(self.status.status())
            }
            Call::FillPool(call) => Answer::PoolEntries(self.preprocessor.fill_pool(&call)?),
            Call::Export(call) => Answer::Exported(Box::pin(self.exporter.export(call)).await?),
            Call::Challenge(_) => {
                return Err(NodeRefusal::malformed("unexpected challenge after the handshake"));
            }
        }))
    }

    /// Feeds a frame of another node to its session, and dispatches the messages that it completes.
    fn on_tunnel(&self, link: u32, frame: &Tunnel) {
        if self.revert.awaits_restart() {
            return;
        }
        let Some(Received { from, is_new_session, messages }) = self.peers.receive(link, frame)
        else {
            return;
        };
        if is_new_session {
            self.dialer.resend_to(from);
        }
        for message in messages {
            if !self.peers.is_incompatible(&from) && !self.revert.awaits_restart() {
                self.dispatch_peer_message(from, &message);
            }
            quorate_tls::nested::discard(message);
        }
    }

    fn dispatch_peer_message(&self, from: NodeId, message: &[u8]) {
        match message.first() {
            Some(&CEREMONY) => self.sessions.on_message(from, message),
            Some(&(RUN | BULK_RUN)) => self.preprocessor.on_run_message(from, message),
            Some(&RECORDS) => match message {
                [_, kind, ..] if is_key_query(*kind) => self.idempotency.on_query(from, message),
                [_, kind, ..] if is_key_page(*kind) => self.idempotency.on_page(from, message),
                _ => self.replication.on_records(from, message),
            },
            Some(&HISTORY) => self.recovery.on_message(from, message),
            Some(&BOOT) => {
                if let Ok(greeting) = Greeting::decode(message) {
                    self.pairs.on_greeting(from, greeting);
                }
            }
            Some(&MARKERS) => match MarkerMessage::decode(message) {
                Ok(marker) => self.state.lock().on_marker(from, marker),
                Err(error) => {
                    tracing::debug!(peer = %from, %error, "a peer's message was dropped");
                }
            },
            Some(&CHECKPOINTS) => self.revert.on_message(from, message),
            Some(&VERSIONS) => self.dialer.on_versions(from, message),
            kind => {
                tracing::debug!(peer = %from, ?kind, "dropped a peer message of an unknown kind");
            }
        }
    }
}
