//! The two online rounds of an ECDSA signature. Each pool entry is spent once, on an approved
//! request.
//!
//! A *pool entry* is a single-use ECDSA presignature of one set of signers. In the first round,
//! each signer spends the same entry on the message and returns an *opening*. In the second, each
//! checks the others' openings and returns a *response*, from which the coordinator computes the
//! signature. A failed check can leak a bit of a pair setup's secrets, so it *poisons* the pair:
//! that setup is never used again. No answer leaves unless the entry's pair setups are still
//! *live*: neither poisoned nor replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::ecdsa::Responded;
use quorate_core::id::{NodeId, PairId, SessionId};
use quorate_node_state::authorize::SigningEvidence;
use quorate_node_state::id::key_id_of;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::intent::SignedIntent;
use quorate_proto::convert::array;
use quorate_proto::v1::node_frame::Body as Answer;
use quorate_proto::v1::{
    EcdsaExplain, EcdsaExplanation, EcdsaFinish, EcdsaOpen, EcdsaRound1, EcdsaRound2, FailureCode,
};
use rand_core::UnwrapErr;
use tonic::codegen::Bytes;

use super::explanations::ExplanationCounts;
use super::request::{
    AuthorizedRequest, DurableShares, PendingShares, PresentedRequest, SpentNonce, Verdict,
    common_signers,
};
use crate::engine::audit::AuditLog;
use crate::engine::audit::shares::ShareLabel;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::pools::Pools;
use crate::engine::pools::signers::signer_set;
use crate::engine::pools::table::{AnsweredSignature, OpenedSignature};
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;
use crate::release::{ApprovedTask, SpentEntry, ecdsa_request, opening_digest, spend};
use crate::store::Table;

/// A spent pool entry whose opening is held back.
pub(super) struct HeldOpening {
    entry_id: SessionId,
    spend: SpentEntry,
    pairs: BTreeMap<NodeId, PairId>,
}

/// An opened signature with the openings of all its signers.
pub(super) struct SecondRound {
    entry_id: SessionId,
    waiting: OpenedSignature,
    openings: Vec<Vec<u8>>,
}

/// A response that is held back until its whole batch has been checked.
pub(super) struct HeldResponse {
    entry_id: SessionId,
    envelope: Vec<u8>,
    responded: Responded,
    verdict: Verdict,
    pairs: BTreeMap<NodeId, PairId>,
    /// The boot-clock time of the first round.
    since_ms: u64,
}

/// The answer of either round, which leaves only while its pairs work.
pub(super) struct RoundAnswer {
    pub(super) answer: Box<Answer>,
    pairs: BTreeMap<NodeId, PairId>,
}

/// Runs the online rounds of ECDSA signatures.
pub(crate) struct EcdsaSigner {
    local: Arc<NodeIdentity>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    state: Arc<SharedState>,
    explanations: ExplanationCounts,
}

impl EcdsaSigner {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
        pools: &Arc<Pools>,
        pairs: &Arc<Pairs>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            pools: Arc::clone(pools),
            pairs: Arc::clone(pairs),
            state: Arc::clone(state),
            explanations: ExplanationCounts::default(),
        })
    }

    /// Decides the first-round calls of one request, which `first` presents.
    pub(super) fn decide(
        &self,
        first: &EcdsaOpen,
        others: &[EcdsaOpen],
        space: &Result<(), NodeRefusal>,
    ) -> Result<PendingShares<HeldOpening>, NodeRefusal> {
        let calls = [first].into_iter().chain(others).map(|call| {
            Ok((call, decode_entry_id(&call.entry)?, signer_set(&self.local, &call.signers)?))
        });
        let calls: Vec<Result<_, NodeRefusal>> = calls.collect();
        let signer_sets = calls.iter().flatten().map(|(_, _, signers)| signers.clone());

        let request = PresentedRequest {
            scheme: "ecdsa",
            signed: SignedIntent::decode(&first.signed_intent).map_err(NodeRefusal::malformed)?,
            evidence: SigningEvidence {
                approvals: &first.approvals,
                acknowledgements: &first.receipts,
                epoch: first.epoch,
                sharing: first.sharing.as_ref(),
                replaced: &first.replaced,
                turn: first.turn,
            },
            signers: common_signers(&self.local, signer_sets),
            proofs: &first.vouchers,
            space,
        };

        let spend = |request: &mut AuthorizedRequest<'_>, (call, entry_id, signers)| {
            self.spend_entry(request, call, entry_id, &signers)
        };
        Ok(PendingShares::decide(&self.state, &self.audit, &request, calls, spend))
    }

    /// Takes a pool entry for a call. The call is checked first, so that a bad call wastes no
    /// entry.
    fn spend_entry(
        &self,
        request: &mut AuthorizedRequest<'_>,
        call: &EcdsaOpen,
        entry_id: SessionId,
        signers: &BTreeSet<NodeId>,
    ) -> Result<SpentNonce<HeldOpening>, NodeRefusal> {
        if request.state.spent.contains(entry_id.as_bytes()) {
            return Err(entry_already_spent());
        }

        let share = &request.key.share;
        let approved = request.approved();
        let digest =
            opening_digest(&entry_id, &ecdsa_request(approved, call.task, share, signers)?);
        let label = ShareLabel {
            task: call.task,
            attempt: call.attempt,
            signers: signers.iter().copied().collect(),
        };
        request.check_signers(&label.signers)?;

        let pairs = self.pairs.read();
        let mut pools = self.pools.lock();
        let entry = pools.entry(&entry_id).ok_or_else(|| self.missing_entry(&entry_id))?;
        if entry.signers() != signers {
            return Err(NodeRefusal::malformed("the entry is for other signers"));
        }
        let setup_ids = entry.pairs().collect();
        if !pairs.are_live(&setup_ids) {
            return Err(NodeRefusal::stale("a pair has changed since the entry was made"));
        }

        // From here on the entry is spent, whatever happens.
        let entry = pools
            .take(&entry_id)
            .ok_or_else(|| NodeRefusal::stale("this node has no such entry"))?;
        request.state.spent.insert(*entry_id.as_bytes());
        drop(pools);
        drop(pairs);

        let task = ApprovedTask { approved, number: call.task };
        let spend = spend(&self.local.identity, task, entry, share)?;
        let spent_entry = Some((*entry_id.as_bytes(), spend.spent_marker()));
        Ok(SpentNonce {
            secret: HeldOpening { entry_id, spend, pairs: setup_ids },
            digest,
            spent_entry,
            label,
        })
    }

    /// Returns the openings of a request, and keeps its signatures for their second round.
    pub(super) fn open(
        &self,
        openings: DurableShares<HeldOpening>,
    ) -> Vec<Result<(RoundAnswer, Verdict), NodeRefusal>> {
        openings.compute(|verdict, commit_token, HeldOpening { entry_id, spend, pairs }| {
            let since_ms = self.time.boot_ms()?;
            let guard = self.pairs.read();
            if !guard.are_live(&pairs) {
                return Err(pair_changed());
            }

            let (opened, envelope) = spend.release(commit_token)?;
            let Verdict { approved, key, nonce_resets } = verdict.clone();
            let entry = entry_id.as_bytes().to_vec().into();
            let answer =
                Answer::EcdsaRound1(EcdsaRound1 { entry, envelope: envelope.into() }).into();
            let answer = RoundAnswer { answer, pairs: pairs.clone() };

            let waiting = OpenedSignature { opened, approved, key, pairs, since_ms, nonce_resets };
            self.pools.lock().keep_opened(entry_id, waiting);
            drop(guard);
            Ok(answer)
        })
    }

    /// Takes the signature that awaits its second round, and waits until the peers have confirmed
    /// that this node is not a clone from a VM snapshot. The signature is removed whatever the
    /// outcome.
    pub(super) async fn take_opened(&self, call: EcdsaFinish) -> Result<SecondRound, NodeRefusal> {
        let entry_id = decode_entry_id(&call.entry)?;
        let openings = to_vecs(&call.round1);
        let waiting = self.pools.lock().take_opened(&entry_id).ok_or_else(|| {
            NodeRefusal::stale("no signature awaits its second round for that entry")
        })?;

        // The confirmation covers the openings: two responses to different ones leak as much as two
        // responses for different requests.
        let mut context = vec![entry_id.as_bytes().as_slice()];
        context.extend(openings.iter().map(Vec::as_slice));
        let confirmation = self.state.lock().clones.request_confirmation(&context)?;
        self.state.await_confirmation(confirmation).await?;
        Ok(SecondRound { entry_id, waiting, openings })
    }

    /// Checks the other signers' openings and computes the response. A failed check has poisoned
    /// its pair when this returns, so no later call of the batch makes another.
    pub(super) async fn respond(&self, round: SecondRound) -> Result<HeldResponse, NodeRefusal> {
        let SecondRound { entry_id, waiting, openings } = round;
        let OpenedSignature { opened, approved, key, pairs, since_ms, nonce_resets } = waiting;
        let verdict = Verdict { approved, key, nonce_resets };
        verdict.recheck(&mut self.state.lock())?;
        if !self.pairs.read().are_live(&pairs) {
            return Err(pair_changed());
        }

        match opened.respond_accountably(&self.local.roster, &self.local.identity, &openings) {
            Ok((envelope, responded)) => {
                Ok(HeldResponse { entry_id, envelope, responded, verdict, pairs, since_ms })
            }
            Err(error) => Err(self
                .pairs
                .handle_failure(&error, *entry_id.as_bytes(), &pairs, Vec::new())
                .await),
        }
    }

    /// Returns a response if its pairs still work, and keeps the data to explain it.
    pub(super) fn finish(&self, held: HeldResponse) -> Result<(RoundAnswer, Verdict), NodeRefusal> {
        let guard = self.pairs.read();
        if !guard.are_live(&held.pairs) {
            return Err(pair_changed());
        }
        let HeldResponse { entry_id, envelope, responded, verdict, pairs, since_ms } = held;
        let key_id = key_id_of(verdict.approved.intent());
        let answered = AnsweredSignature { responded, key_id, pairs: pairs.clone(), since_ms };
        self.pools.lock().keep_answered(entry_id, answered);
        drop(guard);
        let entry = entry_id.as_bytes().to_vec().into();
        let answer = Answer::EcdsaRound2(EcdsaRound2 { entry, envelope: envelope.into() }).into();
        Ok((RoundAnswer { answer, pairs }, verdict))
    }

    /// Refuses an answer whose pair has been poisoned or replaced since it was computed.
    pub(super) fn check_pairs(&self, round: &RoundAnswer) -> Result<(), NodeRefusal> {
        if self.pairs.read().are_live(&round.pairs) { Ok(()) } else { Err(pair_changed()) }
    }

    /// Explains, once, this node's response in a signature that failed to verify. Explanations are
    /// bounded because they reveal more than a signature (specification, 7.3). Each requires
    /// the responses of all signers, which prove that the signature fails with this node's own.
    pub(crate) async fn ecdsa_explain(
        &self,
        call: &EcdsaExplain,
    ) -> Result<EcdsaExplanation, NodeRefusal> {
        let entry_id = decode_entry_id(&call.entry)?;
        let openings = to_vecs(&call.round1);
        let responses = to_vecs(&call.round2);

        let boot_ms = self.state.lock().read_clocks()?.boot_ms;
        let AnsweredSignature { responded, key_id, pairs, .. } = {
            let mut pools = self.pools.lock();
            let held = pools.take_answered(&entry_id).ok_or_else(|| {
                NodeRefusal::stale("this node has no response to explain for that entry")
            })?;
            if !pools.may_explain(boot_ms) {
                let hint = "find the node that causes invalid signatures; explanations resume within an hour";
                return Err(NodeRefusal::unavailable("too many explanations", hint));
            }
            held
        };

        let local = &self.local;
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let explained =
            responded.explain(&local.roster, &local.identity, &openings, &responses, rng);
        let envelope = explained.map_err(|error| self.no_explanation(&error))?;

        tracing::warn!(entry = %entry_id, "alert: a signature did not verify");
        self.explanations.add(&self.state, &key_id).await?;

        let guard = self.pairs.read();
        if !guard.are_live(&pairs) {
            return Err(pair_changed());
        }
        let reason = format!("the signature of entry {entry_id} did not verify");
        self.audit.note_evidence("explained", None, &reason);
        let answer = EcdsaExplanation { entry: call.entry.clone(), envelope: envelope.into() };
        drop(guard);
        Ok(answer)
    }

    fn no_explanation(&self, error: &Error) -> NodeRefusal {
        let culprits = self.local.indices(&error.culprits());
        let hint = "send both rounds of all signers, unmodified";
        NodeRefusal::new(FailureCode::Denied, error.to_string(), hint).with_culprits(culprits)
    }

    /// Returns the refusal for a missing pool entry, which may be spent or unknown.
    fn missing_entry(&self, entry_id: &SessionId) -> NodeRefusal {
        match self.state.store().lookup(Table::Entries, entry_id.as_bytes()) {
            Ok(None) => NodeRefusal::stale("this node has no such entry"),
            Ok(Some(_)) => entry_already_spent(),
            Err(error) => error.into(),
        }
    }
}

fn to_vecs(messages: &[Bytes]) -> Vec<Vec<u8>> {
    messages.iter().map(|bytes| bytes.to_vec()).collect()
}

fn decode_entry_id(bytes: &Bytes) -> Result<SessionId, NodeRefusal> {
    Ok(SessionId::from_bytes(array("entry", bytes).map_err(NodeRefusal::malformed)?))
}

fn pair_changed() -> NodeRefusal {
    NodeRefusal::stale("a pair has changed; the entry is spent")
}

fn entry_already_spent() -> NodeRefusal {
    let message = "this entry was spent before";
    NodeRefusal::new(FailureCode::Replayed, message, "use another entry")
}
