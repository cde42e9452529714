//! Collects the evidence that a round or a whole transfer can never pay.
//!
//! A *round* is a transfer's *attempts* (transactions to sign) that share a *conflict key*, such as
//! a nonce. The relayer may choose another key only once the round has ended, or both could pay.
//! There are two kinds of evidence:
//!
//! - An *observation* is an independent observer's signed statement that the chain can no longer
//!   confirm the round.
//! - A *non-signing commitment* is a node's signed promise that it has released no signature share
//!   for it, and never will. To *waive* a round is to end it with these.

use std::sync::Arc;

use quorate_coordinator_store::{
    failure::from_store,
    ids::request_id_of,
    store::RequestId,
    transfer_machine::{RoundSigning, TransferRecord, closing_run::NonSigningOutcome},
};
use quorate_core::id::NodeId;
use quorate_policy::{
    document::{
        hours::next_closing,
        relayer::{observer_key, relayer_of},
    },
    evaluate::strict::may_be_strict,
    governance::Installed,
    intent::SignedIntent,
    payload::SignedObservation,
    transfers::rounds::observations_end_round,
};
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    link::NonSigningCommitment,
    non_signing::NonSigningSubject,
    v1::{self, Failure, FailureCode},
};

use super::relearning::histories::has_complete_history;
use crate::{
    clock,
    engine::{
        deadlines::{AT_ONCE, Wake},
        requests::{Requests, refunds::NODE_TIMEOUT},
    },
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// The nodes that must all give a non-signing commitment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequiredNodes {
    /// The nodes that hold a share of the signing key now.
    KeyMembers,
    /// Every node that is not retired, since a former member may have kept its share.
    All,
}

fn is_by_observer(policy: &Installed, signed: &SignedObservation) -> bool {
    let key = observer_key(policy.document(), &signed.observation.observer);
    key.is_some_and(|key| signed.is_signed_by(&key))
}

fn may_be_signed() -> Failure {
    Failure::new(FailureCode::Conflict, "a node may have released a share in this round")
        .hint("keep the round's conflict key; only a retry or observers can end the round")
}

fn member_unavailable() -> Failure {
    Failure::new(
        FailureCode::Unavailable,
        "not every node that may hold the key gave its commitment",
    )
    .hint("ask again when all nodes are connected")
}

impl Requests {
    /// Stores an observation, and returns the id of its transfer.
    ///
    /// # Errors
    /// `MALFORMED`; `NOT_AUTHORISED` unless an observer of the policy signed it; `UNKNOWN`;
    /// `DENIED` if the wallet's relayer has no observers; `CONFLICT` if the transfer has ended or
    /// the round does not have that conflict key.
    pub(crate) async fn observe(&self, bytes: &[u8]) -> Result<RequestId, Failure> {
        let signed = SignedObservation::decode(bytes).map_err(|error| {
            Failure::new(FailureCode::Malformed, error.to_string()).hint("check its encoding")
        })?;

        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;
        if !is_by_observer(&policy, &signed) {
            let message = "the observation is not signed by an observer of the policy";
            let hint = "check the observer's id and key, and that it is not suspended";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
        }

        let id = RequestId::from_bytes(signed.observation.transfer);
        let round = signed.observation.round;
        let transfer = self.transfers.transfer(id).await.map_err(from_store)?.signed;
        let relayer = relayer_of(policy.document(), &transfer.intent().wallet);
        if relayer.is_none_or(|relayer| relayer.observers.is_none()) {
            let message = "the policy accepts no observations for this wallet";
            let hint = "set `observers` in the wallet's [[relayer]]";
            return Err(Failure::new(FailureCode::Denied, message).hint(hint));
        }

        let has_hours = next_closing(policy.document(), now_ms).is_some();

        // The store applies the policy's rules to all observations of the round, in one
        // transaction.
        let policy_copy = Arc::clone(&policy);
        let is_valid = move |signed: &SignedObservation| is_by_observer(&policy_copy, signed);
        let is_enough = move |all: &[SignedObservation]| {
            observations_end_round(policy.document(), &transfer, round, all).is_some()
        };
        let stored = self.transfers.observe(signed, is_valid, is_enough, now_ms);
        let is_accepted = stored.await.map_err(from_store)?;
        if !is_accepted {
            let message = "the transfer has ended, or that round does not have this conflict key";
            return Err(Failure::new(FailureCode::Conflict, message).hint("read its status again"));
        }

        // Only the signed round was exempt from the hours, and it may have ended now.
        if has_hours {
            self.deadlines.add(AT_ONCE, Wake::Request(id));
        }
        self.feed.notify();
        Ok(id)
    }

    /// Ends a round in which nothing was signed. `id` is that of the transfer or of a retry.
    ///
    /// # Errors
    /// Those of [`Self::verify_report`]; `NOT_AUTHORISED` unless the report is recent and says that
    /// this round is blocked; `UNKNOWN`; `CONFLICT` if a share may have been released;
    /// `UNAVAILABLE` unless all members answer.
    pub(crate) async fn waive_round(
        &self,
        id: RequestId,
        request: v1::WaiveRoundRequest,
    ) -> Result<(), Failure> {
        let now_ms = clock::now_ms();
        let report = self.verify_report(&request.authorization.unwrap_or_default(), now_ms)?;
        let transfer = self.transfers.transfer(id).await.map_err(from_store)?;
        if !report.permits_ending_round(&transfer, request.round, now_ms) {
            let message = "the wallet's relayer has not recently reported this round as blocked";
            let hint = "sign a new report with outcome `blocked` for this transfer and round";
            return Err(Failure::new(FailureCode::NotAuthorised, message).hint(hint));
        }

        let round = transfer.round();
        if request.round < u32::from(round) || !transfer.accepts_attempts() {
            // The round has already ended, or no further one can begin.
            return Ok(());
        }
        if request.round > u32::from(round) {
            let message = format!("the transfer is in round {round}");
            return Err(Failure::new(FailureCode::Conflict, message).hint("read its status again"));
        }

        // A member that commits refuses the round for good. So none is asked until every failed
        // attempt is known to be unsigned.
        self.check_round_unsigned(&transfer, round).await?;

        let transfer_id = transfer.id();
        let is_strict = self.may_be_strict(&transfer.signed);
        let required = if is_strict { RequiredNodes::All } else { RequiredNodes::KeyMembers };
        let subject = NonSigningSubject { signed: transfer.signed, round: Some(round) };
        self.check_restored_nodes_commit(&subject, required).await?;

        let commitments = match self.prove_unsigned(&subject, required).await {
            NonSigningOutcome::Committed(commitments) => commitments,
            NonSigningOutcome::MayBeSigned { .. } => {
                // A node has signed an attempt that the store lacks, as after a restore. Announcing
                // the transfer copies the nodes' attempts first.
                self.announce_again(transfer_id.request());
                return Err(may_be_signed());
            }
            NonSigningOutcome::Unknown => return Err(member_unavailable()),
        };

        let stored = self.transfers.waive_round(transfer_id, round, commitments, clock::now_ms());
        stored.await.map_err(from_store)?;
        self.feed.notify();
        Ok(())
    }

    /// Checks that the store knows of no share released in a round.
    ///
    /// A failed attempt counts as possibly signed until its amount is refunded to the limits. That
    /// takes every member's non-signing commitment for it, so a refund proves it unsigned.
    async fn check_round_unsigned(
        &self,
        transfer: &TransferRecord,
        round: u8,
    ) -> Result<(), Failure> {
        let mut signing = transfer.round_signing(round);
        if let RoundSigning::AwaitingRefunds(attempts) = &signing {
            self.refund_outstanding().await;
            let unrefunded = self.store.owed(clock::now_ms()).await.map_err(from_store)?;
            if attempts.iter().any(|attempt| unrefunded.contains(attempt)) {
                return Err(member_unavailable());
            }

            let reloaded =
                self.transfers.transfer(transfer.request.id).await.map_err(from_store)?;
            signing = reloaded.round_signing(round);
        }

        if signing == RoundSigning::Unsigned { Ok(()) } else { Err(may_be_signed()) }
    }

    /// Checks that the required nodes which may lack records of a transfer, as after a restore,
    /// give their commitments.
    ///
    /// They are asked before the others, because they usually refuse. The others' commitments would
    /// then leave a round that can neither end nor be signed.
    async fn check_restored_nodes_commit(
        &self,
        subject: &NonSigningSubject,
        required: RequiredNodes,
    ) -> Result<(), Failure> {
        let keys = self.key_lifecycle.keys();
        let key = keys.of_intent(&subject.signed).ok_or_else(member_unavailable)?;
        let mut links = self.required_links(&key, required).ok_or_else(member_unavailable)?;

        // Only a quota holder ever reports a complete history, so the others are less likely to
        // lack records, and come last.
        let holders = self.current_holders();
        links.sort_by_key(|link| !holders.contains(&link.index()));

        let asked = links.iter().map(|link| has_complete_history(link, &subject.signed));
        let answers: Option<Vec<bool>> = join_all(asked).await.into_iter().collect();
        let answers = answers.ok_or_else(member_unavailable)?;

        for (link, is_complete) in links.iter().zip(answers) {
            if is_complete {
                continue;
            }
            let sharing = sharing_to_wire(sharing_of(&key.package));
            match link.request_non_signing_commitment(subject, sharing, NODE_TIMEOUT).await {
                // The collection that follows asks again, and verifies the commitment.
                Ok(_) => {}
                Err(CallError::Refused(failure, _)) if failure.code() == FailureCode::Conflict => {
                    // It may also have signed an attempt that the store lacks.
                    self.announce_again(request_id_of(&subject.signed));
                    return Err(may_be_signed());
                }
                Err(_) => return Err(member_unavailable()),
            }
        }
        Ok(())
    }

    /// Returns the links to the required nodes; `None` if one of them cannot be asked.
    fn required_links(&self, key: &Key, required: RequiredNodes) -> Option<Vec<Arc<Link>>> {
        let members = key.package.nodes().values().map(|node| self.links.by_node(node));
        let mut links = members.collect::<Option<Vec<_>>>()?;
        if required == RequiredNodes::KeyMembers {
            return Some(links);
        }

        for index in self.links.members() {
            let link = self.links.get(index.get())?;
            if key.package.index_of(&link.node()).is_none() {
                links.push(link);
            }
        }
        Some(links)
    }

    /// Returns whether the policy may make a transfer *strict*. A second payment must then
    /// take a threshold of dishonest nodes, so more nodes must commit.
    pub(super) fn may_be_strict(&self, transfer: &SignedIntent) -> bool {
        let Ok(policy) = self.governance.policy() else { return true };
        may_be_strict(policy.document(), transfer)
    }

    /// Collects the commitments of the required nodes and of any other that gives one. A node that
    /// commits refuses the subject for good, so none is asked while a required one is disconnected.
    pub(super) async fn prove_unsigned(
        &self,
        subject: &NonSigningSubject,
        required: RequiredNodes,
    ) -> NonSigningOutcome {
        let Some(key) = self.key_lifecycle.keys().of_intent(&subject.signed) else {
            return NonSigningOutcome::Unknown;
        };
        let Some(links) = self.required_links(&key, required) else {
            return NonSigningOutcome::Unknown;
        };

        // The collection itself insists only on the key's members.
        let outcome = self.collect_non_signing_commitments(&key, subject).await;
        if let NonSigningOutcome::Committed(commitments) = &outcome {
            let commitments =
                commitments.iter().filter_map(|bytes| NonSigningCommitment::decode(bytes));
            let signers: Vec<NodeId> =
                commitments.map(|commitment| NodeId::from_bytes(commitment.node_id)).collect();
            if !links.iter().all(|link| signers.contains(&link.node())) {
                return NonSigningOutcome::Unknown;
            }
        }
        outcome
    }
}
