//! The steps that both signature schemes take for the shares of one request: one evaluation, one
//! debit, and the wait until its rows and audit entries are durable.
//!
//! A request has one *call* for each signature that it needs. The calls become [`PendingShares`]
//! when their nonces are spent and the debit is queued, and [`DurableShares`] when it is on disk. A
//! share may also wait for a *confirmation* from peers that this node is not a clone of itself. A
//! *nonce reset* drops all nonces when the node may be a clone resumed from a VM snapshot.
//!
//! Each call keeps its own result. A refusal of the request is the result of all its calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_node_state::authorize::{Authorization, SigningEvidence};
use quorate_node_state::id::RequestDigest;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::FailureCode;
use quorate_service::record::Promise;
use tonic::codegen::Bytes;

use crate::engine::active_share::ActiveShare;
use crate::engine::audit::AuditLog;
use crate::engine::audit::shares::ShareLabel;
use crate::engine::clone_detection::confirmations::PendingConfirmation;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::{LockedState, SharedState};
use crate::store::{Change, CommitToken, Pending};

/// A request as a coordinator presents it to a signer.
pub(super) struct PresentedRequest<'a> {
    /// The signature scheme, as the audit log names it.
    pub(super) scheme: &'static str,
    pub(super) signed: SignedIntent,
    pub(super) evidence: SigningEvidence<'a>,
    /// The numbers of the nodes that sign in every call, from [`common_signers`].
    pub(super) signers: BTreeSet<u16>,
    /// Other nodes' proofs that they have reserved quota for this request.
    pub(super) proofs: &'a [Bytes],
    /// Whether the store has space, checked once for the batch.
    pub(super) space: &'a Result<(), NodeRefusal>,
}

/// Returns the numbers of the nodes that are in each of these sets. A request is debited once for
/// all its calls, so only they can be relied on to reserve it as they sign.
pub(super) fn common_signers(
    local: &NodeIdentity,
    sets: impl Iterator<Item = BTreeSet<NodeId>>,
) -> BTreeSet<u16> {
    let common = sets.reduce(|common, set| &common & &set).unwrap_or_default();
    common.iter().filter_map(|node| Some(local.roster.index(node)?.get())).collect()
}

/// A request that the policy has approved, while the state is still locked.
pub(super) struct AuthorizedRequest<'a> {
    pub(super) state: &'a mut LockedState,
    pub(super) key: &'a Arc<ActiveShare>,
    authorization: &'a Authorization,
    space: &'a Result<(), NodeRefusal>,
    /// The nodes whose acknowledgements came with the request, verified once for all its calls.
    acknowledgers: BTreeSet<u16>,
    /// The signer sets that have passed [`Self::check_signers`].
    checked: Vec<Vec<NodeId>>,
}

impl<'a> AuthorizedRequest<'a> {
    pub(super) fn approved(&self) -> &'a Approved {
        self.authorization.approved()
    }

    /// Makes the last checks before a nonce is spent on a share with these signers.
    pub(super) fn check_signers(&mut self, signers: &[NodeId]) -> Result<(), NodeRefusal> {
        if !self.checked.iter().any(|checked| checked == signers) {
            let acknowledgements = &self.acknowledgers;
            self.state.check_acknowledged(
                self.authorization,
                acknowledgements,
                signers.iter().copied(),
            )?;
            self.checked.push(signers.to_vec());
        }
        self.space.clone()
    }
}

/// A nonce that has been spent on one share.
pub(super) struct SpentNonce<T> {
    /// The scheme's state, from which the share is released.
    pub(super) secret: T,
    /// The share's id in the ledger.
    pub(super) digest: [u8; 32],
    /// For ECDSA, the id of the pool entry, and the row that marks the entry as spent.
    pub(super) spent_entry: Option<([u8; 32], Change)>,
    pub(super) label: ShareLabel,
}

/// The conditions under which a request's shares were authorised.
#[derive(Clone)]
pub(super) struct Verdict {
    pub(super) approved: Arc<Approved>,
    pub(super) key: Arc<ActiveShare>,
    /// The nonce reset count when the nonces were spent.
    pub(super) nonce_resets: u64,
}

impl Verdict {
    /// Checks that the verdict still holds. Nothing may be awaited between this and the release.
    pub(super) fn recheck(&self, state: &mut LockedState) -> Result<(), NodeRefusal> {
        state.still_allowed(&self.approved, &self.key, self.nonce_resets)?;
        if state.requests.intents().withdrawn(&RequestDigest::of_approved(&self.approved)) {
            return Err(NodeRefusal::denied("the request was withdrawn"));
        }
        Ok(())
    }
}

/// A share whose audit entry and confirmation are outstanding.
struct PendingShare<T> {
    secret: T,
    entry: Promise,
    confirmation: PendingConfirmation,
}

/// The shares of a request whose rows are queued at the store.
pub(super) struct PendingShares<T> {
    /// `None` if every call was refused.
    debit: Option<(Verdict, Pending)>,
    /// The pool entries that count as spent in memory until their rows are durable.
    entries: Vec<[u8; 32]>,
    calls: Vec<Result<PendingShare<T>, NodeRefusal>>,
}

/// The shares of a request after the wait for the disk.
pub(super) struct DurableShares<T> {
    /// `None` if every call was refused.
    debit: Option<(Verdict, CommitToken)>,
    calls: Vec<Result<T, NodeRefusal>>,
}

impl<T> PendingShares<T> {
    /// Refuses all calls of a request.
    pub(super) fn refused(calls: usize, refusal: &NodeRefusal) -> Self {
        Self::without_debit((0..calls).map(|_| refusal.clone()))
    }

    fn without_debit(refusals: impl Iterator<Item = NodeRefusal>) -> Self {
        Self { debit: None, entries: Vec::new(), calls: refusals.map(Err).collect() }
    }

    /// Evaluates a request, lets `spend` take a nonce for each call, and debits the request if any
    /// call got one. The rows are only queued: the caller flushes the store.
    pub(super) fn decide<C>(
        shared: &SharedState,
        audit: &AuditLog,
        request: &PresentedRequest<'_>,
        calls: Vec<Result<C, NodeRefusal>>,
        mut spend: impl FnMut(&mut AuthorizedRequest<'_>, C) -> Result<SpentNonce<T>, NodeRefusal>,
    ) -> Self {
        let mut state = shared.lock();
        let PresentedRequest { signed, evidence, signers, proofs, .. } = request;
        let (key, authorization) = match state.authorize_signer(signed, evidence, signers, proofs) {
            Ok(authorized) => authorized,
            Err(refusal) => {
                // An invalid call names no signers, which is then the cause of a refusal by a limit.
                let refuse = |call: Result<C, _>| match call {
                    Err(invalid) if refusal.code() == FailureCode::Limit => invalid,
                    _ => refusal.clone(),
                };
                return Self::without_debit(calls.into_iter().map(refuse));
            }
        };

        let nonce_resets = state.clones.nonce_resets();
        let digest = RequestDigest::of_approved(authorization.approved());
        let mut authorized = AuthorizedRequest {
            acknowledgers: state.requests.acknowledgers(&digest, request.evidence.acknowledgements),
            state: &mut state,
            key: &key,
            authorization: &authorization,
            space: request.space,
            checked: Vec::new(),
        };

        let spend_one = |call: Result<C, NodeRefusal>| {
            let spent = spend(&mut authorized, call?)?;
            let confirmation = authorized.state.clones.request_confirmation(&[&spent.digest])?;
            Ok((spent, confirmation))
        };
        let mut spent: Vec<Result<_, NodeRefusal>> = calls.into_iter().map(spend_one).collect();
        let digests: Vec<[u8; 32]> =
            spent.iter().flatten().map(|(nonce, _)| nonce.digest).collect();
        if digests.is_empty() {
            return Self::without_debit(spent.into_iter().filter_map(Result::err));
        }

        let (entry_ids, spent_markers) =
            spent.iter_mut().flatten().filter_map(|(nonce, _)| nonce.spent_entry.take()).unzip();
        let audit_context = authorization.audit_context();
        // Reserved under the lock that authorised it, so no other request takes the same quota.
        let (approved, effects) = state.reserve(authorization, &digests, None, spent_markers);
        let pending = shared.queue(&state, effects);
        drop(state);

        let labels: Vec<&ShareLabel> =
            spent.iter().flatten().map(|(nonce, _)| &nonce.label).collect();
        let entries =
            audit.attest_shares(request.scheme, &approved, audit_context, labels.into_iter());
        let mut entries = entries.into_iter();
        let calls = spent.into_iter().map(|call| {
            let (SpentNonce { secret, .. }, confirmation) = call?;
            let entry = entries.next().ok_or_else(|| NodeRefusal::internal("no audit entry"))?;
            Ok(PendingShare { secret, entry, confirmation })
        });
        let verdict = Verdict { approved: approved.into(), key, nonce_resets };
        Self { debit: Some((verdict, pending)), entries: entry_ids, calls: calls.collect() }
    }

    /// Waits for the store, the audit log and the peers' confirmations.
    pub(super) async fn settle(self, shared: &SharedState) -> DurableShares<T> {
        let stored = async {
            let (verdict, pending) = self.debit?;
            Some(match pending.durable().await {
                Ok(commit_token) => Ok((verdict, commit_token)),
                Err(error) => Err(NodeRefusal::from(error)),
            })
        };
        let calls = self.calls.into_iter().map(|call| async {
            let PendingShare { secret, entry, confirmation } = call?;
            AuditLog::wait_until_durable(entry).await?;
            shared.await_confirmation(confirmation).await?;
            Ok(secret)
        });
        let (stored, calls) = tokio::join!(stored, futures_util::future::join_all(calls));

        // The store now marks these entries as spent, so memory no longer has to.
        if matches!(stored, Some(Ok(_))) && !self.entries.is_empty() {
            let mut state = shared.lock();
            for entry_id in &self.entries {
                state.spent.remove(entry_id);
            }
        }

        match stored.transpose() {
            Ok(debit) => DurableShares { debit, calls },
            Err(refusal) => DurableShares::refused(calls, &refusal),
        }
    }
}

impl<T> DurableShares<T> {
    fn refused(calls: Vec<Result<T, NodeRefusal>>, refusal: &NodeRefusal) -> Self {
        let calls = calls.into_iter().map(|call| call.and(Err(refusal.clone())));
        Self { debit: None, calls: calls.collect() }
    }

    /// Returns the number of shares whose rows are durable.
    pub(super) fn count(&self) -> usize {
        self.calls.iter().flatten().count()
    }

    /// Passes each durable share to `compute`. Its result may leave only after
    /// [`Verdict::recheck`].
    pub(super) fn compute<A>(
        self,
        mut compute: impl FnMut(&Verdict, &CommitToken, T) -> Result<A, NodeRefusal>,
    ) -> Vec<Result<(A, Verdict), NodeRefusal>> {
        let compute_one = |call: Result<T, NodeRefusal>| {
            let secret = call?;
            let debit = self.debit.as_ref();
            let (verdict, commit_token) =
                debit.ok_or_else(|| NodeRefusal::internal("a share has no debit"))?;
            Ok((compute(verdict, commit_token, secret)?, verdict.clone()))
        };
        self.calls.into_iter().map(compute_one).collect()
    }
}
