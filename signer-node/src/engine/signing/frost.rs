//! FROST signature shares. Each request is evaluated again here and recorded before its share is
//! released.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::frost::{Nonces, Package, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Attempt;
use quorate_core::{Error, Rejection};
use quorate_policy::evaluate::Approved;
use quorate_policy::transaction;
use quorate_proto::convert::array;
use quorate_proto::v1::{Commitments, FailureCode, Prepare, Share, Sign};
use tonic::codegen::Bytes;

use crate::config::Limits;
use crate::engine::active_share::ActiveShare;
use crate::engine::audit::AuditLog;
use crate::engine::clone_detection::confirmations::PendingConfirmation;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::SharedState;
use crate::engine::state::authorize::{AuditContext, SigningEvidence};
use crate::engine::state::keyring::known_key::sharing_of;
use crate::engine::time::HostTime;
use crate::failure::Refusal;
use crate::release::{package_digest, release_share, task_of};
use crate::store::Pending;

/// Maximum number of commitments in one answer, to stay within the frame size limit.
const MAX_COUNT: usize = 256;

/// An authorised and debited share whose rows are being written to disk.
struct PendingShare {
    approved: Box<Approved>,
    audit_context: AuditContext,
    nonces: Nonces,
    key: Arc<ActiveShare>,
    package: Package,
    attempt: Attempt,
    task: u32,
    pending: Pending,
    confirmation: PendingConfirmation,
    /// The nonce reset count when the nonces were spent.
    losses: u64,
}

/// Makes FROST commitments and signature shares.
pub(crate) struct FrostSigner {
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    state: Arc<SharedState>,
}

impl FrostSigner {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            state: Arc::clone(state),
        })
    }

    pub(crate) async fn sign(&self, call: &Sign) -> Result<Share, Refusal> {
        self.audit.ensure_writable().await?;
        let ready = self.decide(call)?;
        let signers = ready.package.signers().keys();
        let signers = signers.filter_map(|index| ready.key.share.public().node(*index));
        let entry = self.audit.attest_share(
            "frost",
            (&ready.approved, ready.audit_context),
            (call.task, call.attempt),
            &signers.collect::<Vec<_>>(),
        );
        let (receipt, attested) =
            tokio::join!(ready.pending.durable(), AuditLog::wait_until_durable(entry));
        let receipt = receipt?;
        attested?;
        self.state.await_confirmation(ready.confirmation).await?;
        self.state.lock().still_allowed(&ready.approved, &ready.key, ready.losses)?;
        let local = &self.local;
        let (key, package) = (&ready.key, &ready.package);
        let envelope = release_share(
            &local.identity,
            (&ready.approved, ready.task),
            ready.nonces,
            &key.share,
            package,
            ready.attempt,
            &receipt,
        )?;
        tracing::info!(
            request = %hex::encode(ready.approved.digest()),
            policy = %ready.approved.policy(),
            attempt = ready.attempt.0,
            signers = package.signers().len(),
            "share released"
        );
        let limit = usize::try_from(self.limits.nonces_per_key).unwrap_or(usize::MAX);
        let next_commitments = self.commitments(key, (1, limit))?;
        Ok(Share {
            envelope: envelope.into(),
            next_commitments: next_commitments.into_iter().map(Into::into).collect(),
        })
    }

    fn decide(&self, call: &Sign) -> Result<PendingShare, Refusal> {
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
        let (key, authorization) = state.authorize_signer(&evidence, &call.vouchers)?;
        let approved = &authorization.approved;
        let package = self.package(&key, approved, call.task, &call.commitments)?;
        let digest = package_digest(call.task, &package);
        if state.limits.ledger().released(approved.digest(), &digest) {
            let message = "a share for exactly these commitments was released before";
            return Err(Refusal::new(
                FailureCode::Replayed,
                message,
                "start another attempt with fresh commitments",
            ));
        }
        let signers = package.signers().keys();
        let signers = signers.filter_map(|index| key.share.public().node(*index));
        state.check_acknowledged(&authorization, &call.receipts, signers)?;
        self.state.check_space()?;
        let (boot_ms, losses) = (self.time.boot_ms()?, state.clones.losses());
        // From here on these nonces are spent, whatever happens.
        let own = package
            .commitment(key.share.index())
            .and_then(|commitment| key.take(&commitment, boot_ms, losses));
        let nonces = own.ok_or_else(|| {
            Refusal::stale("this node no longer has the nonces of its commitment")
        })?;
        let confirmation = state.clones.request_confirmation(&[&digest])?;
        let audit_context = authorization.audit_context;
        let (approved, effects) = state.reserve(authorization, Some(digest), None, Vec::new());
        let pending = self.state.commit(&state, effects);
        Ok(PendingShare {
            audit_context,
            confirmation,
            losses,
            approved,
            nonces,
            key,
            package,
            attempt: Attempt(call.attempt),
            task: call.task,
            pending,
        })
    }

    fn package(
        &self,
        key: &ActiveShare,
        approved: &Approved,
        task: u32,
        envelopes: &[Bytes],
    ) -> Result<Package, Refusal> {
        let (local, public) = (&self.local, key.share.public());
        let mut commitments = BTreeMap::new();
        for bytes in envelopes {
            let own = key.own_commitment(bytes).map(|commitment| wire::Published {
                node: local.node,
                index: key.share.index(),
                boot_id: local.boot,
                commitment,
            });
            let opened =
                own.map_or_else(|| wire::open_commitment(&local.roster, public, bytes), Ok);
            let opened = opened.map_err(|error| match error {
                Error::Rejected(Rejection::WrongSession) => {
                    Refusal::stale("a commitment is for another key or epoch")
                }
                other => {
                    let culprits = self.local.indices(&other.culprits());
                    Refusal::malformed(other).with_culprits(culprits)
                }
            })?;
            if opened.node == local.node && opened.boot_id != local.boot {
                return Err(Refusal::stale("this node's commitment is from before its last start"));
            }
            if commitments.last_key_value().is_some_and(|(last, _)| *last >= opened.index) {
                return Err(Refusal::malformed(
                    "commitments are not in ascending order of their signers",
                ));
            }
            commitments.insert(opened.index, opened.commitment);
        }
        let task = task_of(approved, task)?;
        if public.purpose().needs_pairs() {
            return Err(Refusal::denied(
                "this call does not support the requested signature scheme",
            ));
        }
        let tweak = match task.tweak {
            transaction::Tweak::None => Tweak::None,
            transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
        };
        let request = SigningRequest::new(public.purpose(), task.message.clone(), tweak);
        let path = DerivationPath::new(task.path.clone()).map_err(Refusal::malformed)?;
        let request = request.map_err(Refusal::malformed)?.with_path(path);
        Package::new(public, commitments, &request).map_err(|error| {
            Refusal::new(
                FailureCode::Malformed,
                error.to_string(),
                "fetch fresh commitments of enough signers",
            )
        })
    }

    /// Calls [`ActiveShare::commitments`] with hedged randomness, which differs in a clone that has
    /// detected a resume.
    fn commitments(
        &self,
        key: &ActiveShare,
        amount: (usize, usize),
    ) -> Result<Vec<Vec<u8>>, Refusal> {
        let mut state = self.state.lock();
        let boot_ms = state.read_clocks()?.boot_ms;
        let rng = (state.clones.randomness(&[b"frost"])?, state.clones.losses());
        drop(state);
        key.commitments(&self.local.identity, &self.local.boot, boot_ms, amount, rng)
    }

    pub(crate) fn prepare(&self, call: &Prepare) -> Result<Commitments, Refusal> {
        let key_id = array("key id", &call.key_id).map_err(Refusal::malformed)?;
        let key =
            self.state.lock().keyring.signing_share(&key_id, call.epoch, call.sharing.as_ref())?;
        let count = usize::try_from(call.count).unwrap_or(usize::MAX);
        let limit = usize::try_from(self.limits.nonces_per_key).unwrap_or(usize::MAX);
        if count == 0 || count > MAX_COUNT.min(limit) {
            let message = format!("{count} commitments were asked for");
            return Err(Refusal::new(
                FailureCode::Malformed,
                message,
                "ask for 1 to 256 at a time, within limits.nonces_per_key",
            ));
        }
        let local = &self.local;
        let envelopes = self.commitments(&key, (count, limit))?;
        Ok(Commitments {
            key_id: call.key_id.clone(),
            epoch: call.epoch,
            sharing: Some(sharing_of(key.share.public())),
            boot_id: local.boot.to_vec().into(),
            envelopes: envelopes.into_iter().map(Into::into).collect(),
        })
    }
}
