//! Lists the changes that collect signatures, and those that wait for their delay.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_coordinator_store::{
    failure::from_store,
    store::{
        StoreError,
        proposals::{Consent, Proposal},
    },
};
use quorate_policy::{
    cluster::ClusterFile,
    document::{Clause, address_book::record::RecordKind},
    governance::{Change, Installed},
    records::{GovernanceRecord, Moment, RecordId, RecordSet, addresses::AddressRecord},
};
use quorate_proto::v1::{self, Failure, FailureCode};
use sha2::{Digest as _, Sha256};

use super::{
    super::{
        Governance,
        policies::{has_started, off_runtime},
    },
    malformed, not_open,
};
use crate::{
    clock,
    collection::{
        AdditionSize, Collection, MAX_NAMES, Signers, Subject, describe_policy, describe_unfreeze,
    },
};

/// The base of a proposal for the first policy.
pub(super) const NO_POLICY: [u8; 32] = [0; 32];
/// The shortest prefix by which a proposal can be named, in hexadecimal digits.
const MIN_PREFIX: usize = 4;

/// The size of each open proposal that is an addition, and `None` for each policy, so that a
/// listing reads no document twice. An id is the hash of the document, so no entry goes stale.
#[derive(Debug, Default)]
pub(in crate::engine::governance) struct AdditionSizes(Mutex<SizesById>);

type SizesById = BTreeMap<[u8; 32], Option<AdditionSize>>;

impl AdditionSizes {
    fn lock(&self) -> MutexGuard<'_, SizesById> {
        self.0.lock()
    }
}

pub(super) fn policy_collection(
    cluster: &Arc<ClusterFile>,
    in_force: Option<&Arc<Installed>>,
    proposal: Proposal,
    replaces_pending: bool,
    consents: &[Consent],
) -> Collection {
    let (version, signers) = match in_force {
        None => (1, Signers::Genesis(Arc::clone(cluster))),
        Some(policy) => {
            let (document, authority) = (policy.document(), policy.document().authority());
            let clause = if proposal.loosens { &authority.loosen } else { &authority.tighten };
            let signers = Signers::Clause(Arc::clone(policy), clause.clone());
            (document.version().saturating_add(1), signers)
        }
    };
    let id = proposal.id;
    Collection::new(id, Subject::Policy { proposal, version, replaces_pending }, signers, consents)
}

/// Returns `None` if the policy has no such list.
pub(super) fn addition_collection(
    policy: &Arc<Installed>,
    proposal: Proposal,
    size: AdditionSize,
    consents: &[Consent],
) -> Option<Collection> {
    let mut lists = policy.document().address_lists().values();
    let list = lists.find(|list| list.id.as_str() == size.list)?;
    let clause = Clause { quorum: vec![list.add.clone()], delay: list.delay };
    let signers = Signers::List(Arc::clone(policy), clause);
    Some(Collection::new(proposal.id, Subject::Addition { proposal, size }, signers, consents))
}

/// Returns the id under which the unfreeze of the standing freezes collects signatures, and those
/// freezes.
fn unfreeze_of(state: &v1::FreezeState) -> ([u8; 32], Vec<RecordId>) {
    let names = state.standing.iter().filter_map(|one| one.record.as_ref().try_into().ok());
    let mut names: Vec<[u8; 32]> = names.collect();
    names.sort_unstable();
    (Sha256::digest(names.concat()).into(), names.into_iter().map(RecordId::from_bytes).collect())
}

/// Returns whether a stored proposal can no longer be installed: it was installed by other means,
/// or it is a loosening of a policy whose successor is already pending.
fn is_obsolete(book: &RecordSet, proposal: &Proposal, size: Option<&AdditionSize>) -> bool {
    let has_pending = book.pending(&Moment::of_wall(clock::now_ms())).is_some();
    book.follows(&RecordId::from_bytes(proposal.id))
        || size.is_none() && proposal.loosens && has_pending
}

impl Governance {
    /// Returns the text of a proposal.
    ///
    /// # Errors
    /// `UNKNOWN`, `UNAVAILABLE`.
    pub(crate) async fn proposal_text(&self, id: [u8; 32]) -> Result<String, Failure> {
        self.store.proposed(id).await.map_err(|error| match error {
            StoreError::NotFound => not_open(),
            error => from_store(error),
        })
    }

    /// Returns the stored proposals based on a policy, each with its size if it is an addition, and
    /// all consents.
    async fn stored_proposals(
        &self,
        base: &[u8; 32],
    ) -> Result<(Vec<(Proposal, Option<AdditionSize>)>, Vec<Consent>), Failure> {
        let stored = self.store.proposals(*base, clock::now_ms()).await;
        let (proposals, consents) = stored.map_err(from_store)?;
        let open: BTreeSet<_> = proposals.iter().map(|proposal| proposal.id).collect();
        self.addition_sizes.lock().retain(|id, _| open.contains(id));
        let mut sized = Vec::new();
        for proposal in proposals {
            let known = self.addition_sizes.lock().get(&proposal.id).cloned();
            let size = match known {
                Some(size) => size,
                None => match self.read_addition_size(proposal.id).await {
                    // It was deleted since it was listed.
                    Err(failure) if failure.code() == FailureCode::Unknown => continue,
                    size => size?,
                },
            };
            sized.push((proposal, size));
        }
        Ok((sized, consents))
    }

    async fn read_addition_size(&self, id: [u8; 32]) -> Result<Option<AdditionSize>, Failure> {
        let text = self.proposal_text(id).await?;
        let mut size = None;
        if RecordKind::of(text.as_bytes()).is_some() {
            let record =
                off_runtime(move || Ok(AddressRecord::parse(text.as_bytes()).ok())).await?;
            size = AdditionSize::of(&record.ok_or_else(not_open)?);
        }
        self.addition_sizes.lock().insert(id, size.clone());
        Ok(size)
    }

    pub(super) async fn obsolete_proposals(
        &self,
        base: &[u8; 32],
    ) -> Result<Vec<[u8; 32]>, Failure> {
        let (proposals, _) = self.stored_proposals(base).await?;
        let book = self.policies.records();
        let obsolete = proposals.iter().filter(|(it, size)| is_obsolete(&book, it, size.as_ref()));
        Ok(obsolete.map(|(proposal, _)| proposal.id).collect())
    }

    /// Returns every change that is collecting signatures: the unfreeze, then the proposals, oldest
    /// first.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(crate) async fn collections(&self) -> Result<Vec<Collection>, Failure> {
        let policy = self.policy().ok();
        let base = policy.as_ref().map_or(NO_POLICY, |policy| *policy.hash().as_bytes());
        let (proposals, consents) = self.stored_proposals(&base).await?;
        let mut by_subject = BTreeMap::<[u8; 32], Vec<Consent>>::new();
        for consent in consents {
            by_subject.entry(consent.subject).or_default().push(consent);
        }

        let (book, freeze) = (self.policies.records(), self.freeze_state());
        let now = Moment::of_wall(clock::now_ms());
        let has_pending = book.pending(&now).is_some();
        let mut all = Vec::new();
        if let Some(policy) = policy.as_ref().filter(|_| freeze.frozen && freeze.lifts_ms == 0) {
            let (id, freezes) = unfreeze_of(&freeze);
            let clause = policy.document().authority().unfreeze.clone();
            let signers = Signers::Clause(Arc::clone(policy), clause);
            let own = by_subject.remove(&id).unwrap_or_default();
            let unfreeze = Collection::new(id, Subject::Unfreeze(freezes), signers, &own);
            all.push(unfreeze.with_freezes(book.standing(&now)));
        }

        for (proposal, size) in proposals {
            if is_obsolete(&book, &proposal, size.as_ref()) {
                continue;
            }
            let (policy, own) =
                (policy.as_ref(), by_subject.remove(&proposal.id).unwrap_or_default());
            all.extend(match size {
                Some(size) => policy.and_then(|it| addition_collection(it, proposal, size, &own)),
                None => Some(policy_collection(&self.cluster, policy, proposal, has_pending, &own)),
            });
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
        let (prefix, all) = (prefix.to_ascii_lowercase(), self.collections().await?);
        let mut matches = all.iter().filter(|it| hex::encode(it.id).starts_with(&prefix));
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
        let (book, now_ms) = (self.policies.records(), clock::now_ms());
        let now = Moment::of_wall(now_ms);
        let first = book.in_force(&now).filter(|policy| !has_started(policy, now_ms));
        let versions = first.into_iter().chain(book.pending(&now)).map(|policy| {
            let (id, loosens) = (policy.hash().as_bytes(), policy.change() == Change::Loosen);
            let signatures = match book.accepted(&RecordId::from_bytes(*id)) {
                Some((GovernanceRecord::Policy(signed), _)) => signed.signatures.as_slice(),
                _ => &[],
            };
            let signers: BTreeSet<_> = signatures.iter().map(|it| it.person().to_owned()).collect();
            v1::WaitingItem {
                signed: signers.into_iter().take(MAX_NAMES).collect(),
                missing: Vec::from_iter(self.missing_votes(id)),
                effective_ms: policy.effective_ms(),
                ..describe_policy(id, policy.document().version(), loosens)
            }
        });

        let freeze = Some(self.freeze_state()).filter(|state| state.lifts_ms > 0);
        let unfreeze = freeze.map(|state| v1::WaitingItem {
            effective_ms: state.lifts_ms,
            ..describe_unfreeze(&unfreeze_of(&state).0)
        });

        let additions = book.waiting_additions(&now).into_iter().map(|it| v1::WaitingItem {
            signed: it.signers.iter().take(MAX_NAMES).map(ToString::to_string).collect(),
            effective_ms: it.effective_ms,
            ..AdditionSize::of_addition(&it.addition).describe(it.record.as_bytes())
        });

        versions.chain(unfreeze).chain(additions).collect()
    }
}
