//! The two online rounds of an ECDSA signature. Each pool entry is spent once, on an approved
//! request.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::id::{NodeId, PairId, SessionId};
use quorate_policy::evaluate::Approved;
use quorate_proto::convert::array;
use quorate_proto::v1::{
    EcdsaExplain, EcdsaExplanation, EcdsaFinish, EcdsaOpen, EcdsaRound1, EcdsaRound2, FailureCode,
};
use rand_core::UnwrapErr;
use tonic::codegen::Bytes;

use crate::engine::active_share::ActiveShare;
use crate::engine::audit::AuditLog;
use crate::engine::clone_detection::confirmations::PendingConfirmation;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::pools::Pools;
use crate::engine::pools::signers::signer_set;
use crate::engine::pools::table::OpenedSignature;
use crate::engine::shared::SharedState;
use crate::engine::state::authorize::{AuditContext, SigningEvidence};
use crate::engine::time::HostTime;
use crate::failure::Refusal;
use crate::release::{Spend, ecdsa_request, opening_digest, spend};
use crate::store::{Pending, Table};

/// A spent pool entry whose debit is being written to disk.
struct SpentEntry {
    spend: Spend,
    pending: Pending,
    approved: Box<Approved>,
    audit_context: AuditContext,
    signers: Vec<NodeId>,
    key: Arc<ActiveShare>,
    pairs: BTreeMap<NodeId, PairId>,
    confirmation: PendingConfirmation,
    /// The nonce reset count when the entry was spent.
    losses: u64,
}

/// Runs the online rounds of ECDSA signatures.
pub(crate) struct EcdsaSigner {
    local: Arc<NodeIdentity>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    state: Arc<SharedState>,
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
        })
    }

    pub(crate) async fn ecdsa_open(&self, call: &EcdsaOpen) -> Result<EcdsaRound1, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        self.audit.ensure_writable().await?;
        let spent = self.spend_entry(call, name)?;
        let entry = self.audit.attest_share(
            "ecdsa",
            (&spent.approved, spent.audit_context),
            (call.task, call.attempt),
            &spent.signers,
        );
        let (receipt, attested) =
            tokio::join!(spent.pending.durable(), AuditLog::wait_until_durable(entry));
        self.pools.announce();
        let receipt = receipt?;
        self.state.lock().spent.remove(name.as_bytes());
        attested?;
        self.state.await_confirmation(spent.confirmation).await?;
        self.state.lock().still_allowed(&spent.approved, &spent.key, spent.losses)?;
        let intent = *spent.approved.digest();
        let since_ms = self.time.boot_ms()?;
        let guard = self.pairs.read();
        if !guard.are_live(&spent.pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        let (opened, envelope) = spent.spend.release(&receipt)?;
        let waiting = OpenedSignature {
            opened,
            approved: spent.approved,
            key: spent.key,
            pairs: spent.pairs,
            since_ms,
            losses: spent.losses,
        };
        self.pools.lock().keep_opened(name, waiting);
        drop(guard);
        tracing::info!(
            request = %hex::encode(intent), entry = %name, task = call.task, attempt = call.attempt, "entry opened"
        );
        Ok(EcdsaRound1 { entry: call.entry.clone(), envelope: envelope.into() })
    }

    fn spend_entry(&self, call: &EcdsaOpen, name: SessionId) -> Result<SpentEntry, Refusal> {
        let signers = signer_set(&self.local, &call.signers)?;
        let evidence = SigningEvidence {
            signed_intent: &call.signed_intent,
            approvals: &call.approvals,
            receipts: &call.receipts,
            epoch: call.epoch,
            sharing: call.sharing.as_ref(),
            replaced: &call.replaced,
            turn: call.turn,
        };
        let mut state = self.state.lock();
        if state.spent.contains(name.as_bytes()) {
            return Err(entry_already_spent());
        }
        let (key, authorization) = state.authorize_signer(&evidence, &call.vouchers)?;
        let share = &key.share;
        let request = ecdsa_request(&authorization.approved, call.task, share, &signers)?;
        state.check_acknowledged(&authorization, &call.receipts, signers.iter().copied())?;
        self.state.check_space()?;
        let pairs = self.pairs.read();
        let mut pools = self.pools.lock();
        let entry = pools.entry(&name).ok_or_else(|| self.missing_entry(&name))?;
        if *entry.signers() != signers {
            return Err(Refusal::malformed("the entry is for other signers"));
        }
        let names = entry.pairs().collect();
        if !pairs.are_live(&names) {
            return Err(Refusal::stale("a pair has changed since the entry was made"));
        }
        // From here on the entry is spent, whatever happens.
        let entry =
            pools.take(&name).ok_or_else(|| Refusal::stale("this node has no such entry"))?;
        state.spent.insert(*name.as_bytes());
        drop(pools);
        drop(pairs);
        let local = &self.local;
        let spend = spend(&local.identity, (&authorization.approved, call.task), entry, share)?;
        let digest = opening_digest(&name, &request);
        let burn = vec![spend.burn()];
        let losses = state.clones.losses();
        let confirmation = state.clones.request_confirmation(&[&digest])?;
        let audit_context = authorization.audit_context;
        let (approved, effects) = state.reserve(authorization, Some(digest), None, burn);
        let pending = self.state.commit(&state, effects);
        Ok(SpentEntry {
            audit_context,
            signers: signers.into_iter().collect(),
            confirmation,
            losses,
            spend,
            pending,
            approved,
            key,
            pairs: names,
        })
    }

    pub(crate) async fn ecdsa_finish(&self, call: &EcdsaFinish) -> Result<EcdsaRound2, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        let openings: Vec<Vec<u8>> = call.round1.iter().map(|bytes| bytes.to_vec()).collect();
        let waiting = self.take_opened(&name, &openings).await?;
        let local = &self.local;
        let response =
            waiting.opened.respond_accountably(&local.roster, &local.identity, &openings);
        let (envelope, responded) = match response {
            Ok(answered) => answered,
            Err(error) => {
                return Err(self
                    .pairs
                    .handle_failure(&error, *name.as_bytes(), &waiting.pairs, Vec::new())
                    .await);
            }
        };
        let guard = self.pairs.read();
        if !guard.are_live(&waiting.pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        tracing::info!(request = %hex::encode(waiting.approved.digest()), entry = %name, "entry answered");
        let answer = EcdsaRound2 { entry: call.entry.clone(), envelope: envelope.into() };
        self.pools.lock().keep_answered(name, responded, waiting.pairs, waiting.since_ms);
        drop(guard);
        Ok(answer)
    }

    /// Explains, once, this node's response in a signature that failed to verify. The explanation
    /// reveals only group elements of a spent session. It requires the responses of all signers,
    /// which prove that the signature fails with this node's response.
    pub(crate) fn ecdsa_explain(&self, call: &EcdsaExplain) -> Result<EcdsaExplanation, Refusal> {
        let name = SessionId::from_bytes(array("entry", &call.entry).map_err(Refusal::malformed)?);
        let plain =
            |list: &[Bytes]| -> Vec<Vec<u8>> { list.iter().map(|bytes| bytes.to_vec()).collect() };
        let (openings, responses) = (plain(&call.round1), plain(&call.round2));
        let now_ms = self.state.lock().read_clocks()?.boot_ms;
        let (responded, pairs) = {
            let mut pools = self.pools.lock();
            let held = pools.take_answered(&name).ok_or_else(|| {
                Refusal::stale("this node has no response to explain for that entry")
            })?;
            if !pools.may_explain(now_ms) {
                let hint = "find the node that causes invalid signatures; explanations resume within an hour";
                return Err(Refusal::unavailable("too many explanations", hint));
            }
            held
        };
        let local = &self.local;
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let explained =
            responded.explain(&local.roster, &local.identity, &openings, &responses, rng);
        let envelope = explained.map_err(|error| self.no_explanation(&error))?;
        let guard = self.pairs.read();
        if !guard.are_live(&pairs) {
            return Err(Refusal::stale("a pair has changed; the entry is spent"));
        }
        tracing::warn!(entry = %name, "alert: a signature did not verify; this node has explained its part");
        let reason = format!("the signature of entry {name} did not verify");
        self.audit.note_evidence("explained", None, &reason);
        let answer = EcdsaExplanation { entry: call.entry.clone(), envelope: envelope.into() };
        drop(guard);
        Ok(answer)
    }

    fn no_explanation(&self, error: &Error) -> Refusal {
        let culprits = self.local.indices(&error.culprits());
        let hint = "send both rounds of all signers, unmodified";
        Refusal::new(FailureCode::Denied, error.to_string(), hint).with_culprits(culprits)
    }

    /// Takes the signature that awaits its second round, if it may still be answered. It is removed
    /// in either case.
    async fn take_opened(
        &self,
        name: &SessionId,
        openings: &[Vec<u8>],
    ) -> Result<OpenedSignature, Refusal> {
        let waiting =
            self.pools.lock().take_opened(name).ok_or_else(|| {
                Refusal::stale("no signature awaits its second round for that entry")
            })?;
        // Two responses to different openings leak as much as two responses for different requests.
        let mut about = vec![name.as_bytes().as_slice()];
        about.extend(openings.iter().map(Vec::as_slice));
        let confirmation = self.state.lock().clones.request_confirmation(&about)?;
        self.state.await_confirmation(confirmation).await?;
        self.state.lock().still_allowed(&waiting.approved, &waiting.key, waiting.losses)?;
        if self.state.lock().requests.intents().withdrawn(waiting.approved.digest()) {
            return Err(Refusal::denied("the request was withdrawn"));
        }
        Ok(waiting)
    }

    /// Returns the refusal for a missing pool entry, which may be spent or unknown.
    fn missing_entry(&self, name: &SessionId) -> Refusal {
        match self.state.store().lookup(Table::Entries, name.as_bytes()) {
            Ok(None) => Refusal::stale("this node has no such entry"),
            Ok(Some(_)) => entry_already_spent(),
            Err(error) => error.into(),
        }
    }
}

fn entry_already_spent() -> Refusal {
    let message = "this entry was spent before";
    Refusal::new(FailureCode::Replayed, message, "use another entry")
}
