//! FROST signature shares. Each request is evaluated again here and recorded before its share is
//! released.
//!
//! The node first issues *commitments* to single-use nonces. A signing call then lists one
//! commitment of each signer for one *task*, which is one signature of a request. The message and
//! that list form the *package*. Commitments and shares travel in *envelopes* that the node's
//! identity key signs; an envelope without that signature is a *draft*.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::envelope::sign_drafts;
use quorate_core::frost::{Commitment, Package, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, NodeId, PartyIndex};
use quorate_core::{Error, Rejection};
use quorate_node_state::authorize::SigningEvidence;
use quorate_node_state::id::{RequestDigest, read_key_id};
use quorate_node_state::keyring::known_key::sharing_of;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_policy::transaction;
use quorate_proto::v1::{Commitments, FailureCode, Prepare, Share, Sign};
use tonic::codegen::Bytes;

use super::request::{
    AuthorizedRequest, DurableShares, PendingShares, PresentedRequest, SpentNonce, Verdict,
    common_signers,
};
use crate::config::Limits;
use crate::engine::active_share::{ActiveShare, CommitmentRequest, EnvelopeForm};
use crate::engine::audit::AuditLog;
use crate::engine::audit::shares::ShareLabel;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;
use crate::release::{
    ApprovedTask, FrostRound, ShareSigner, package_digest, release_share, task_of,
};

/// Maximum number of commitments in one answer, to stay within the frame size limit.
const MAX_COUNT: usize = 256;

/// The commitments of all signers of one signature.
type CommitmentList = BTreeMap<PartyIndex, Commitment>;

/// The spent nonces of a share, with the package that they may sign.
pub(super) struct HeldShare {
    round: FrostRound,
    task: u32,
}

/// A share that leaves if its verdict still holds.
pub(super) struct ComputedShare {
    /// A draft in the batched form, until [`FrostSigner::sign_envelopes`].
    envelope: Vec<u8>,
    key: Arc<ActiveShare>,
    next_commitment: Option<Vec<u8>>,
}

impl From<ComputedShare> for Share {
    fn from(share: ComputedShare) -> Self {
        Self {
            envelope: share.envelope.into(),
            next_commitments: share.next_commitment.into_iter().map(Into::into).collect(),
        }
    }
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

    /// Decides the calls of one request, which `first` presents.
    pub(super) fn decide(
        &self,
        first: &Sign,
        others: &[Sign],
        space: &Result<(), NodeRefusal>,
    ) -> Result<PendingShares<HeldShare>, NodeRefusal> {
        let signed = SignedIntent::decode(&first.signed_intent).map_err(NodeRefusal::malformed)?;
        let evidence = SigningEvidence {
            approvals: &first.approvals,
            acknowledgements: &first.receipts,
            epoch: first.epoch,
            sharing: first.sharing.as_ref(),
            replaced: &first.replaced,
            turn: first.turn,
        };

        // Commitments are verified outside the lock.
        let key = self.state.lock().key_for(&signed, &evidence)?;
        let calls = [first].into_iter().chain(others);
        let calls = calls.map(|call| Ok((call, self.open_commitments(&key, &call.commitments)?)));
        let calls: Vec<Result<_, NodeRefusal>> = calls.collect();

        let members = key.share.public().nodes();
        let signer_sets = calls.iter().flatten().map(|(_, commitments)| {
            commitments.keys().filter_map(|index| members.get(index)).copied().collect()
        });
        let request = PresentedRequest {
            scheme: "frost",
            signed,
            evidence,
            signers: common_signers(&self.local, signer_sets),
            proofs: &first.vouchers,
            space,
        };

        let spend = |request: &mut AuthorizedRequest<'_>, (call, commitments)| {
            if !Arc::ptr_eq(request.key, &key) {
                return Err(NodeRefusal::stale("another sharing became active meanwhile"));
            }
            self.spend_nonces(request, call, commitments)
        };
        Ok(PendingShares::decide(&self.state, &self.audit, &request, calls, spend))
    }

    /// Takes the nonces of this node's commitment in a call. A second share from the same nonces
    /// could reveal the key share, so they are never put back.
    fn spend_nonces(
        &self,
        request: &mut AuthorizedRequest<'_>,
        call: &Sign,
        commitments: CommitmentList,
    ) -> Result<SpentNonce<HeldShare>, NodeRefusal> {
        let key = request.key;
        let approved = request.approved();
        let package = package(key, approved, call.task, commitments)?;
        let digest = package_digest(call.task, &package);
        if request.state.limits.ledger().released(&RequestDigest::of_approved(approved), &digest) {
            let message = "a share for exactly these commitments was released before";
            return Err(NodeRefusal::new(
                FailureCode::Replayed,
                message,
                "start another attempt with fresh commitments",
            ));
        }

        let signers: Vec<NodeId> = package.signers().values().copied().collect();
        request.check_signers(&signers)?;
        let boot_ms = self.time.boot_ms()?;
        let nonce_resets = request.state.clones.nonce_resets();

        // From here on these nonces are spent, whatever happens.
        let own = package
            .commitment(key.share.index())
            .and_then(|commitment| key.take(&commitment, boot_ms, nonce_resets));
        let nonces = own.ok_or_else(|| {
            NodeRefusal::stale("this node no longer has the nonces of its commitment")
        })?;

        let Sign { task, attempt, .. } = *call;
        let round = FrostRound { nonces, package, attempt: Attempt(attempt) };
        Ok(SpentNonce {
            secret: HeldShare { round, task },
            digest,
            spent_entry: None,
            label: ShareLabel { task, attempt, signers },
        })
    }

    /// Computes the shares of a request.
    pub(super) fn compute(
        &self,
        shares: DurableShares<HeldShare>,
        form: EnvelopeForm,
    ) -> Vec<Result<(ComputedShare, Verdict), NodeRefusal>> {
        shares.compute(|verdict, commit_token, held| {
            let signer =
                ShareSigner { key_share: &verdict.key.share, identity: &self.local.identity, form };
            let task = ApprovedTask { approved: &verdict.approved, number: held.task };
            let envelope = release_share(&signer, task, held.round, commit_token)?;
            Ok(ComputedShare { envelope, key: Arc::clone(&verdict.key), next_commitment: None })
        })
    }

    /// Signs the drafts among these shares.
    pub(super) fn sign_envelopes(&self, shares: Vec<&mut ComputedShare>) {
        sign_drafts(&self.local.identity, shares.into_iter().map(|share| &mut share.envelope));
    }

    /// Adds a fresh commitment to each share, which saves the next signature a round trip.
    pub(super) fn add_commitments(&self, mut shares: Vec<&mut ComputedShare>) {
        shares.sort_by_key(|share| Arc::as_ptr(&share.key));
        for of_key in shares.chunk_by_mut(|left, right| Arc::ptr_eq(&left.key, &right.key)) {
            let fresh = of_key.first().map(|first| self.commitments(&first.key, of_key.len()));
            // After a failure the coordinator asks for commitments separately.
            let fresh = fresh.and_then(Result::ok).unwrap_or_default();
            for (share, commitment) in of_key.iter_mut().zip(fresh) {
                share.next_commitment = Some(commitment);
            }
        }
    }

    /// Verifies the signers' commitment envelopes, which must be in ascending order of signer.
    fn open_commitments(
        &self,
        key: &ActiveShare,
        envelopes: &[Bytes],
    ) -> Result<CommitmentList, NodeRefusal> {
        let local = &self.local;
        let public = key.share.public();
        if envelopes.len() < usize::from(public.params().threshold()) {
            return Err(NodeRefusal::malformed("fewer commitments than the key's threshold"));
        }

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
                    NodeRefusal::stale("a commitment is for another key or epoch")
                }
                other => {
                    let culprits = self.local.indices(&other.culprits());
                    NodeRefusal::malformed(other).with_culprits(culprits)
                }
            })?;

            // Nonces are kept only in memory, so a restart has destroyed them.
            if opened.node == local.node && opened.boot_id != local.boot {
                return Err(NodeRefusal::stale(
                    "this node's commitment is from before its last start",
                ));
            }
            if commitments.last_key_value().is_some_and(|(last, _)| *last >= opened.index) {
                return Err(NodeRefusal::malformed(
                    "commitments are not in ascending order of their signers",
                ));
            }
            commitments.insert(opened.index, opened.commitment);
        }
        Ok(commitments)
    }

    fn nonce_limit(&self) -> usize {
        usize::try_from(self.limits.nonces_per_key).unwrap_or(usize::MAX)
    }

    /// Calls [`ActiveShare::commitments`] with hedged randomness, which differs in a clone that has
    /// detected a resume.
    fn commitments(&self, key: &ActiveShare, count: usize) -> Result<Vec<Vec<u8>>, NodeRefusal> {
        let mut state = self.state.lock();
        let boot_ms = state.read_clocks()?.boot_ms;
        let rng = state.clones.randomness(&[b"frost"])?;
        let nonce_resets = state.clones.nonce_resets();
        drop(state);

        let request = CommitmentRequest {
            count,
            limit: self.nonce_limit(),
            nonce_resets,
            form: EnvelopeForm::for_count(count),
        };
        key.commitments(&self.local.identity, &self.local.boot, boot_ms, request, rng)
    }

    /// Issues commitments that a coordinator can use in later signing calls.
    pub(crate) fn prepare(&self, call: &Prepare) -> Result<Commitments, NodeRefusal> {
        let key_id = read_key_id(&call.key_id)?;
        let key =
            self.state.lock().keyring.signing_share(&key_id, call.epoch, call.sharing.as_ref())?;
        let count = usize::try_from(call.count).unwrap_or(usize::MAX);
        if count == 0 || count > MAX_COUNT.min(self.nonce_limit()) {
            let message = format!("{count} commitments were asked for");
            return Err(NodeRefusal::new(
                FailureCode::Malformed,
                message,
                "ask for 1 to 256 at a time, within limits.nonces_per_key",
            ));
        }

        let local = &self.local;
        let envelopes = self.commitments(&key, count)?;
        Ok(Commitments {
            key_id: call.key_id.clone(),
            epoch: call.epoch,
            sharing: Some(sharing_of(key.share.public())),
            boot_id: local.boot.to_vec().into(),
            envelopes: envelopes.into_iter().map(Into::into).collect(),
        })
    }
}

/// Builds the signing package of an approved task.
fn package(
    key: &ActiveShare,
    approved: &Approved,
    task: u32,
    commitments: CommitmentList,
) -> Result<Package, NodeRefusal> {
    let public = key.share.public();
    let task = task_of(approved, task)?;
    if public.purpose().needs_pairs() {
        return Err(NodeRefusal::denied(
            "this call does not support the requested signature scheme",
        ));
    }

    let tweak = match task.tweak {
        transaction::Tweak::None => Tweak::None,
        transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
    };
    let request = SigningRequest::new(public.purpose(), task.message.clone(), tweak);
    let path = DerivationPath::new(task.path.clone()).map_err(NodeRefusal::malformed)?;
    let request = request.map_err(NodeRefusal::malformed)?.with_path(path);

    Package::new(public, commitments, &request).map_err(|error| {
        NodeRefusal::new(
            FailureCode::Malformed,
            error.to_string(),
            "fetch fresh commitments of enough signers",
        )
    })
}
