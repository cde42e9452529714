//! Lists the changes that collect signatures, and those that wait for their delay.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_coordinator_store::{
    failure::from_store,
    store::{
        StoreError,
        proposals::{Consent, Proposal},
    },
};
use quorate_policy::{
    cluster::ClusterFile,
    document::{
        Clause,
        address_book::record::{Addition, RecordKind},
    },
    governance::{Change, Installed},
    records::{GovernanceRecord, Moment, RecordId, addresses::AddressRecord},
};
use quorate_proto::v1::{self, Failure, FailureCode};
use sha2::{Digest as _, Sha256};

use super::{
    super::{
        Governance, now,
        policies::{has_started, off_runtime},
    },
    not_open,
};
use crate::{
    clock,
    collection::{
        Collection, MAX_NAMES, PendingVersion, Signers, Subject, describe_addition,
        describe_policy, describe_unfreeze,
    },
    error::malformed,
};

/// The base of a proposal for the first policy.
pub(super) const NO_POLICY: [u8; 32] = [0; 32];
/// The shortest prefix by which a proposal can be named, in hexadecimal digits.
const MIN_PREFIX: usize = 4;

/// Each stored proposal that is an addition, and `None` for each policy, so that a listing reads no
/// document twice. An id is the hash of the document, so no entry goes stale.
pub(in crate::engine::governance) type ProposedAdditions =
    Mutex<BTreeMap<[u8; 32], Option<Arc<Addition>>>>;

/// A proposal in the store. It may have been installed, or have lapsed.
pub(super) struct StoredProposal {
    pub(super) proposal: Proposal,
    /// `None` for a policy version.
    pub(super) addition: Option<Arc<Addition>>,
}

pub(super) fn policy_collection(
    cluster: &Arc<ClusterFile>,
    in_force: Option<&Arc<Installed>>,
    proposal: Proposal,
    replaces: Option<PendingVersion>,
    consents: &[Consent],
) -> Collection {
    if let Some(policy) = in_force {
        return Collection::of_successor(policy, proposal, replaces, consents);
    }
    let signers = Signers::Genesis(Arc::clone(cluster));
    let id = proposal.id;
    Collection::new(id, Subject::Policy { proposal, version: 1, replaces }, signers, consents)
}

/// Returns `None` if the policy has no such list.
pub(super) fn addition_collection(
    policy: &Arc<Installed>,
    proposal: Proposal,
    addition: Arc<Addition>,
    consents: &[Consent],
) -> Option<Collection> {
    let list = policy.document().address_lists().get(&addition.header.list)?;
    let clause = Clause { quorum: vec![list.add.clone()], delay: list.delay };
    let signers = Signers::List(Arc::clone(policy), clause);
    Some(Collection::new(proposal.id, Subject::Addition { proposal, addition }, signers, consents))
}

/// Returns the id under which the unfreeze of the standing freezes collects signatures, and those
/// freezes.
fn unfreeze_of(state: &v1::FreezeState) -> ([u8; 32], Vec<RecordId>) {
    let ids = state.standing.iter().filter_map(|freeze| freeze.record.as_ref().try_into().ok());
    let mut ids: Vec<[u8; 32]> = ids.collect();
    ids.sort_unstable();
    (Sha256::digest(ids.concat()).into(), ids.into_iter().map(RecordId::from_bytes).collect())
}

impl Governance {
    /// Returns the text of a proposal.
    pub(crate) async fn proposal_text(&self, id: [u8; 32]) -> Result<String, Failure> {
        self.store.proposed(id).await.map_err(|error| match error {
            StoreError::NotFound => not_open(),
            error => from_store(error),
        })
    }

    /// Returns the stored proposals, and all consents.
    pub(super) async fn stored_proposals(
        &self,
    ) -> Result<(Vec<StoredProposal>, Vec<Consent>), Failure> {
        let (proposals, consents) =
            self.store.proposals(clock::now_ms()).await.map_err(from_store)?;
        let ids: BTreeSet<_> = proposals.iter().map(|proposal| proposal.id).collect();
        self.proposed_additions.lock().retain(|id, _| ids.contains(id));

        let mut stored = Vec::new();
        for proposal in proposals {
            let known = self.proposed_additions.lock().get(&proposal.id).cloned();
            let addition = match known {
                Some(addition) => addition,
                None => match self.read_addition(proposal.id).await {
                    // It was deleted since it was listed.
                    Err(failure) if failure.code() == FailureCode::Unknown => continue,
                    addition => addition?,
                },
            };
            stored.push(StoredProposal { proposal, addition });
        }
        Ok((stored, consents))
    }

    async fn read_addition(&self, id: [u8; 32]) -> Result<Option<Arc<Addition>>, Failure> {
        let text = self.proposal_text(id).await?;
        let mut addition = None;
        if RecordKind::of(text.as_bytes()).is_some() {
            let record =
                off_runtime(move || Ok(AddressRecord::parse(text.as_bytes()).ok())).await?;
            let Some(AddressRecord::Addition(parsed)) = record else { return Err(not_open()) };
            addition = Some(Arc::new(parsed));
        }
        self.proposed_additions.lock().insert(id, addition.clone());
        Ok(addition)
    }

    /// Returns every change that is collecting signatures: the unfreeze, then the proposals, oldest
    /// first.
    pub(crate) async fn collections(&self) -> Result<Vec<Collection>, Failure> {
        let policy = self.policy().ok();
        let base = policy.as_ref().map_or(NO_POLICY, |policy| *policy.hash().as_bytes());
        let (proposals, consents) = self.stored_proposals().await?;
        let mut by_subject = BTreeMap::<[u8; 32], Vec<Consent>>::new();
        for consent in consents {
            by_subject.entry(consent.subject).or_default().push(consent);
        }

        let records = self.records();
        let freeze = self.freeze_state();
        let mut all = Vec::new();
        if let Some(policy) = &policy
            && freeze.frozen
            && freeze.lifts_ms == 0
        {
            let (id, freezes) = unfreeze_of(&freeze);
            let clause = policy.document().authority().unfreeze.clone();
            let signers = Signers::Clause(Arc::clone(policy), clause);
            let consents = by_subject.remove(&id).unwrap_or_default();
            let unfreeze = Collection::new(id, Subject::Unfreeze(freezes), signers, &consents);
            all.push(unfreeze.with_freezes(records.standing(&now())));
        }

        let pending = records.pending(&now()).map(PendingVersion::of);
        let is_open = |stored: &StoredProposal| {
            stored.proposal.base == base
                && !records.follows(&RecordId::from_bytes(stored.proposal.id))
                && stored.lapse(&records, &now()).is_none()
        };
        for StoredProposal { proposal, addition } in proposals.into_iter().filter(is_open) {
            let consents = by_subject.remove(&proposal.id).unwrap_or_default();
            match (addition, policy.as_ref()) {
                (None, policy) => {
                    let cluster = &self.cluster;
                    all.push(policy_collection(cluster, policy, proposal, pending, &consents));
                }
                (Some(addition), Some(policy)) => {
                    all.extend(addition_collection(policy, proposal, addition, &consents));
                }
                (Some(_), None) => {}
            }
        }
        Ok(all)
    }

    pub(super) async fn collection(&self, id: &[u8; 32]) -> Result<Option<Collection>, Failure> {
        Ok(self.collections().await?.into_iter().find(|collection| collection.id == *id))
    }

    /// Returns the open change whose id starts with these hexadecimal digits, with its text.
    ///
    /// # Errors
    /// `MALFORMED`, `UNKNOWN`, or `CONFLICT` if several match.
    pub(crate) async fn find_proposal(
        &self,
        prefix: &str,
    ) -> Result<v1::ProposalDocument, Failure> {
        let is_hex = prefix.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_hex || !(MIN_PREFIX..=64).contains(&prefix.len()) {
            let message = format!("a proposal's id has {MIN_PREFIX} to 64 hexadecimal digits");
            return Err(malformed(message));
        }

        let prefix = prefix.to_ascii_lowercase();
        let all = self.collections().await?;
        let mut matches =
            all.iter().filter(|collection| hex::encode(collection.id).starts_with(&prefix));
        let found = matches.next().ok_or_else(not_open)?;
        if matches.next().is_some() {
            let message = format!("several proposals have an id that starts with {prefix}");
            return Err(Failure::new(FailureCode::Conflict, message).hint("give more digits"));
        }

        let document = match found.proposal() {
            Some(proposal) => self.proposal_text(proposal.id).await?,
            None => String::new(),
        };
        Ok(v1::ProposalDocument {
            change: Some(found.describe_missing()),
            document: document.into(),
        })
    }

    /// Returns the changes that have their quorum and wait for their delay or their certificate.
    pub(crate) fn delayed_changes(&self) -> Vec<v1::WaitingItem> {
        let records = self.records();
        let now_ms = clock::now_ms();
        let now = Moment::of_wall(now_ms);
        let mut changes = Vec::new();

        let first = records.in_force(&now).filter(|policy| !has_started(policy, now_ms));
        for policy in first.into_iter().chain(records.pending(&now)) {
            let id = policy.hash().as_bytes();
            let loosens = policy.change() == Change::Loosen;
            let signatures = match records.accepted(&RecordId::from_bytes(*id)) {
                Some((GovernanceRecord::Policy(signed), _)) => signed.signatures.as_slice(),
                _ => &[],
            };
            let signers: BTreeSet<_> =
                signatures.iter().map(|signed| signed.person().to_owned()).collect();
            changes.push(v1::WaitingItem {
                signed: signers.into_iter().take(MAX_NAMES).collect(),
                missing: Vec::from_iter(self.missing_votes(id)),
                effective_ms: policy.effective_ms(),
                ..describe_policy(id, policy.document().version(), loosens)
            });
        }

        let freeze = self.freeze_state();
        if freeze.lifts_ms > 0 {
            let (id, _) = unfreeze_of(&freeze);
            changes
                .push(v1::WaitingItem { effective_ms: freeze.lifts_ms, ..describe_unfreeze(&id) });
        }

        for waiting in records.waiting_additions(&now) {
            changes.push(v1::WaitingItem {
                signed: waiting.signers.iter().take(MAX_NAMES).map(ToString::to_string).collect(),
                effective_ms: waiting.effective_ms,
                ..describe_addition(waiting.record.as_bytes(), &waiting.addition)
            });
        }
        changes
    }
}
