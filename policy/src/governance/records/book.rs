//! The accepted governance records of one party and the state that follows from them: the policy in
//! force, freezes, suspensions, restrictions and the address book.
//!
//! `evaluate` decides whether a record is accepted. This file applies the decision and never
//! revisits it.
//!
//! A *party* is a node or the coordinator, and a *governance record* is a signed decision such as a
//! policy version or a freeze. An accepted record is *pending* (or *waiting*) until it takes
//! effect, and *applied* afterwards. A node *attests* its applied records by signing a list of
//! their ids. A [`Moment`] is a time on the wall clock and on the *witnessed* clock, which cannot
//! be set forward.

pub mod catch_up;
pub mod closing_terms;
mod evaluate;
mod legacy;
mod replicate;
mod restricting;
mod retirement;
pub mod stops;
pub mod voting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

pub use self::evaluate::Origin;
use self::evaluate::basis::Basis;
pub use self::replicate::{Disagreement, Replication, Role};
use super::acceptance::Effect;
use super::addresses::AddressRecord;
use super::chain::{VersionChain, VersionDecision, VersionLink, id_of};
use super::freezes::{AcceptedUnfreeze, Freeze, Freezes, Lifted};
use super::{
    Acceptance, AcceptedRestriction, ActiveFreeze, GovernanceRecord, RecordError, Version,
    attestation,
};
use crate::base::cluster::ClusterFile;
use crate::base::digest::{self, Tag};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::freeze::Phase;
use crate::governance::key_operation::KeyOperationError;
use crate::rules::document::address_book::index::{
    AcceptedAddition, AcceptedRemoval, AddressIndex, RemovalUsage,
};
use crate::rules::document::restriction::InForce;
use crate::rules::installed::Installed;
use crate::rules::statement::{SignedStatement, Statement, StatementKind};

/// A suspended credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspension {
    /// The record's id, which a policy lists to reinstate the credential.
    pub record: RecordId,
    /// The credential's holder.
    pub holder: String,
    /// The credential's name at the time of suspension.
    pub credential: String,
    /// The signer of the suspension.
    pub by: String,
    /// The time from which it applies at this party, in Unix milliseconds.
    pub since_ms: u64,
    /// [`CredentialKey::material`](crate::credential::CredentialKey::material) of the key: it stays
    /// suspended under any name.
    key: String,
    /// The time at which this party applied it, in Unix milliseconds.
    applied_ms: u64,
}

/// A stored record and this party's decision on it.
#[derive(Clone, Debug)]
struct AcceptedRecord {
    /// Shared, because the set is copied for every change and a block list is large.
    record: Arc<GovernanceRecord>,
    at: Moment,
    /// An error only for a stored record that the storing release did not apply either, or that
    /// this build cannot parse.
    outcome: Result<Acceptance, RecordError>,
}

/// A [digest](RecordSet::digest), and the records that were waiting when it was computed.
#[derive(Debug)]
struct CachedDigest {
    waiting: BTreeSet<RecordId>,
    digest: [u8; 32],
}

/// The governance records of one party. Copies share the large parts until one of them changes.
#[derive(Clone, Debug)]
pub struct RecordSet {
    cluster: ClusterFile,
    /// Whether new policy versions need a *certificate*, the votes of a quorum of nodes; see
    /// [`voting`].
    needs_certificates: bool,
    entries: Arc<BTreeMap<RecordId, AcceptedRecord>>,
    /// The cached digest, which `insert` resets. Every status needs the digest, and there may be
    /// very many records.
    digest: Arc<Mutex<Option<CachedDigest>>>,
    addresses: Arc<AddressIndex>,
    /// The hash chain of policy versions.
    chain: VersionChain,
    freezes: Freezes,
    /// All suspensions, including reinstated ones.
    suspended: Vec<Suspension>,
    /// All restrictions, including lifted ones.
    restricted: BTreeMap<RecordId, AcceptedRestriction>,
    /// Cached restriction indexes of the active and the pending version, which are slow to build.
    indexed: Vec<Arc<InForce>>,
}

impl RecordSet {
    /// Creates an empty set.
    #[must_use]
    pub fn new(cluster: ClusterFile) -> Self {
        Self {
            cluster,
            needs_certificates: false,
            entries: Arc::default(),
            digest: Arc::default(),
            addresses: Arc::default(),
            chain: VersionChain::default(),
            freezes: Freezes::default(),
            suspended: Vec::new(),
            restricted: BTreeMap::new(),
            indexed: Vec::new(),
        }
    }

    /// Restores a set from stored records. Policies and restrictions must come in the order in
    /// which they were stored, and so must the other records.
    ///
    /// A record with an [`Acceptance`] is applied as it was decided. Records of earlier releases
    /// have none and give the state that those releases had.
    #[must_use]
    pub fn restore(
        cluster: ClusterFile,
        rows: impl IntoIterator<Item = (GovernanceRecord, Moment, Option<Acceptance>)>,
    ) -> Self {
        // Documents and actions are two sequences. In each, the rows before the first one with an
        // acceptance were stored by an earlier release, and are replayed under its rules.
        let mut legacy = Vec::new();
        let mut later = Vec::new();
        let mut has_decided_document = false;
        let mut has_decided_action = false;
        for (record, at, acceptance) in rows {
            let has_decided = match record {
                GovernanceRecord::Policy(_) => &mut has_decided_document,
                GovernanceRecord::Action(_) => &mut has_decided_action,
            };
            *has_decided |= acceptance.is_some();
            if *has_decided || record.kind() == StatementKind::Retire {
                later.push((Arc::new(record), at, acceptance));
            } else {
                legacy.push((record, at));
            }
        }

        let mut records = Self::new(cluster);
        records.replay_legacy(legacy);
        for (record, at, acceptance) in later {
            let id = record.id();
            let outcome = match acceptance {
                Some(acceptance) => records.apply(id, &record, acceptance),
                None if records.has_accepted(&id) => Ok(()),
                // A node keeps a retirement with its key, and only after it has authorised it.
                None if record.kind() == StatementKind::Retire => {
                    records.note_retirement(GovernanceRecord::clone(&record), at);
                    Ok(())
                }
                // A coordinator of an earlier release shares the database during an upgrade, and
                // stores no acceptance. Its record is evaluated as of its stored time.
                None => records.accept(id, &record, Basis::Attested(at), at),
            };
            if let Err(error) = outcome {
                records.record_refusal(id, record, at, error);
            }
        }

        records.index();
        records
    }

    /// Adds a key retirement that the caller has [authorised](crate::governance::authorise) and
    /// stored itself. Any other record is ignored.
    pub fn note_retirement(&mut self, record: GovernanceRecord, at: Moment) {
        let id = record.id();
        if record.kind() == StatementKind::Retire && !self.has_accepted(&id) {
            let decided = at;
            let effect = Effect::Retirement;
            let record = Arc::new(record);
            let outcome = Ok(Acceptance { at, decided, effect });
            self.insert(id, AcceptedRecord { record, at, outcome });
        }
    }

    fn insert(&mut self, id: RecordId, entry: AcceptedRecord) {
        Arc::make_mut(&mut self.entries).insert(id, entry);
        self.digest = Arc::default();
    }

    /// The cluster file.
    #[must_use]
    pub const fn cluster(&self) -> &ClusterFile {
        &self.cluster
    }

    pub(super) fn address_index(&self) -> &AddressIndex {
        &self.addresses
    }

    /// Applies a decision. If it fails, nothing has changed. Restrictions and address book records
    /// take effect at the next [`Self::index`].
    fn apply(
        &mut self,
        id: RecordId,
        record: &Arc<GovernanceRecord>,
        acceptance: Acceptance,
    ) -> Result<(), RecordError> {
        let Acceptance { at, decided, .. } = acceptance;
        let first = record.statements().first();
        let by = || first.map(SignedStatement::person).unwrap_or_default().to_owned();

        // `KeyOperationError::Empty` stands for a record whose kind does not fit its effect.
        match (acceptance.effect.clone(), first.map(SignedStatement::statement)) {
            (Effect::Version { base, change, effective_ms, vetoes, activation }, _) => {
                let is_held = activation.is_held();
                let decision = VersionDecision { base, change, effective_ms, is_held, decided };
                self.chain.push(id, record, decision)?;
                self.mark_suspended();
                if !vetoes.is_empty() {
                    Arc::make_mut(&mut self.addresses).veto(&vetoes);
                }
            }
            (Effect::Addition { effective_ms, signers, accounts }, _) => {
                let AddressRecord::Addition(addition) = parse_address_record(record)? else {
                    return Err(KeyOperationError::Empty.into());
                };
                let new = AcceptedAddition { record: id, addition, signers, effective_ms, decided };
                Arc::make_mut(&mut self.addresses).add(new, &accounts);
            }
            (Effect::Removal { unmatched }, _) => {
                let AddressRecord::Removal(removal) = parse_address_record(record)? else {
                    return Err(KeyOperationError::Empty.into());
                };
                let signer = by();
                let since_ms = at.wall_ms;
                let usage = RemovalUsage::of(&removal, unmatched);
                let new = AcceptedRemoval { record: id, signer, since_ms, usage };
                Arc::make_mut(&mut self.addresses).remove(new, removal);
            }
            (Effect::Restriction { guardian }, _) => self.restrict(record, guardian, at)?,
            (Effect::Freeze { dated_ms }, _) => {
                let by_passkey = first.is_some_and(|signed| signed.assertion().is_some());
                self.freezes.freeze(Freeze { record: id, by: by(), by_passkey, dated_ms, at });
            }
            (Effect::Suspension { key }, Some(Statement::Suspend(suspend))) => {
                self.suspended.push(Suspension {
                    record: id,
                    holder: suspend.holder.clone(),
                    credential: suspend.suspended.clone(),
                    by: by(),
                    since_ms: at.wall_ms,
                    key,
                    applied_ms: decided.wall_ms,
                });
                self.mark_suspended();
            }
            (Effect::Suspension { .. }, _) => return Err(KeyOperationError::Empty.into()),
            (Effect::Unfreeze { before_ms, resumes_ms }, statement) => {
                self.freezes.lift(AcceptedUnfreeze {
                    record: id,
                    lifted: Lifted::of(statement, before_ms),
                    at,
                    resumes_ms,
                });
            }
            (Effect::Retirement, _) => {}
        }

        let record = Arc::clone(record);
        let outcome = Ok(acceptance);
        self.insert(id, AcceptedRecord { record, at, outcome });
        Ok(())
    }

    fn record_refusal(
        &mut self,
        id: RecordId,
        record: Arc<GovernanceRecord>,
        at: Moment,
        error: RecordError,
    ) {
        let outcome = Err(error);
        self.insert(id, AcceptedRecord { record, at, outcome });
    }

    /// Updates the suspended keys of the active and the pending version.
    fn mark_suspended(&mut self) {
        for installed in self.chain.parsed_mut() {
            let keys = suspended_keys(&self.suspended, installed, u64::MAX);
            installed.document.suspend(keys);
        }
    }

    /// Returns whether a record is known, accepted or not.
    #[must_use]
    pub fn contains(&self, id: &RecordId) -> bool {
        self.entries.contains_key(id)
    }

    /// Returns whether a record was accepted. It may still be pending, or have been vetoed since.
    #[must_use]
    pub fn follows(&self, id: &RecordId) -> bool {
        self.has_accepted(id)
    }

    /// The implementation of [`Self::follows`], under the name that this crate uses.
    pub(super) fn has_accepted(&self, id: &RecordId) -> bool {
        self.accepted(id).is_some()
    }

    /// An accepted record and the decision to store with it.
    #[must_use]
    pub fn accepted(&self, id: &RecordId) -> Option<(&GovernanceRecord, &Acceptance)> {
        let entry = self.entries.get(id)?;
        Some((&entry.record, entry.outcome.as_ref().ok()?))
    }

    /// All records, each with the time from which it applies at this party.
    pub fn records(&self) -> impl Iterator<Item = (&RecordId, &GovernanceRecord, &Moment)> {
        let entries = self.entries.iter();
        entries.map(|(id, entry)| (id, &*entry.record, &entry.at))
    }

    /// The policy versions that were accepted and then replaced while pending, and the additions to
    /// address lists that a version vetoed while they waited.
    #[must_use]
    pub fn vetoed(&self) -> BTreeSet<RecordId> {
        let kept: BTreeSet<RecordId> = self.chain.ids().collect();
        let all = self.versions().iter().map(|version| id_of(&version.hash));
        all.filter(|id| !kept.contains(id)).chain(self.addresses.vetoed().iter().copied()).collect()
    }

    /// The policy version, the unfreezes and the additions that are accepted and not applied yet.
    #[must_use]
    pub fn waiting(&self, now: &Moment) -> BTreeSet<RecordId> {
        let pending = self.pending(now).map(|pending| id_of(pending.hash()));
        let additions = self.addresses.waiting(*now).map(|addition| addition.record);
        self.freezes.waiting(now).chain(pending).chain(additions).collect()
    }

    /// The freezes that no unfreeze covers, not even a pending one.
    pub fn unlifted_freezes(&self) -> impl Iterator<Item = RecordId> {
        self.freezes.unlifted().map(|freeze| freeze.record)
    }

    /// The versions that were not vetoed, oldest first.
    pub(super) fn version_links(&self) -> impl Iterator<Item = VersionLink> {
        self.chain.version_links()
    }

    /// Returns the attestation entries of the selected records: each id with its acceptance time.
    /// Vetoed records are omitted, and pending ones appear under a derived id.
    pub(super) fn reported(
        &self,
        now: &Moment,
        include: fn(&GovernanceRecord) -> bool,
    ) -> BTreeMap<RecordId, u64> {
        let waiting = self.waiting(now);
        let vetoed = self.vetoed();
        let entries = self.entries.iter().filter(|(_, entry)| include(&entry.record));
        let entries = entries.filter(|(id, entry)| entry.outcome.is_ok() && !vetoed.contains(id));
        let reported_id =
            |id: &RecordId| if waiting.contains(id) { attestation::waiting(id) } else { *id };
        entries.map(|(id, entry)| (reported_id(id), entry.at.wall_ms)).collect()
    }

    /// A hash over the applied and pending records. Parties with the same hash have nothing to
    /// replicate.
    #[must_use]
    pub fn digest(&self, now: &Moment) -> [u8; 32] {
        let waiting = self.waiting(now);
        let mut cached = self.digest.lock().unwrap_or_else(PoisonError::into_inner);
        // The digest changes without a new record when a wait ends.
        cached.take_if(|cached| cached.waiting != waiting);
        let compute =
            || CachedDigest { waiting, digest: hash_ids(self.reported(now, |_| true).keys()) };
        cached.get_or_insert_with(compute).digest
    }

    /// A hash over the ids of all records, including vetoed ones.
    #[must_use]
    pub fn summary(&self) -> [u8; 32] {
        hash_ids(self.entries.keys())
    }

    /// The active policy, if any.
    #[must_use]
    pub fn in_force(&self, now: &Moment) -> Option<&Installed> {
        self.chain.in_force(self.reached(now)).map(Arc::as_ref)
    }

    /// The time that has certainly been reached since the newest document was accepted, in Unix
    /// milliseconds; see [`Moment::reached`].
    #[must_use]
    pub fn reached(&self, now: &Moment) -> u64 {
        // An activated version stays in force. A coordinator has no witnessed clock, so setting its
        // wall clock back would otherwise bring the old policy back.
        let activated =
            self.newest().filter(|newest| self.needs_certificates && newest.is_activated);
        self.chain.reached(now).max(activated.map_or(0, Installed::effective_ms))
    }

    /// The nodes that the active policy has retired.
    #[must_use]
    pub fn retired_nodes(&self, now: &Moment) -> BTreeSet<u16> {
        let policy = self.in_force(now);
        policy.map(|policy| policy.document().retired_nodes().clone()).unwrap_or_default()
    }

    /// The pending policy version.
    #[must_use]
    pub fn pending(&self, now: &Moment) -> Option<&Installed> {
        self.chain.pending(self.reached(now)).map(Arc::as_ref)
    }

    /// The newest version, active or pending.
    #[must_use]
    pub fn newest(&self) -> Option<&Installed> {
        self.chain.newest().map(Arc::as_ref)
    }

    /// All accepted versions, in acceptance order.
    #[must_use]
    pub fn versions(&self) -> &[Version] {
        self.chain.versions()
    }

    /// The freeze status.
    #[must_use]
    pub fn phase(&self, now: &Moment) -> Phase {
        self.freezes.phase(now)
    }

    /// The active freezes, oldest first.
    #[must_use]
    pub fn standing(&self, now: &Moment) -> Vec<ActiveFreeze> {
        let standing = self.freezes.standing(now);
        let mut standing: Vec<ActiveFreeze> = standing
            .map(|freeze| ActiveFreeze {
                record: freeze.record,
                by: freeze.by.clone(),
                by_passkey: freeze.by_passkey,
                since_ms: freeze.at.wall_ms,
            })
            .collect();
        standing.sort_by_key(|freeze| freeze.since_ms);
        standing
    }

    /// The credentials that are suspended under the policy in force.
    pub fn suspended(&self, now: &Moment) -> impl Iterator<Item = &Suspension> {
        let installed = self.in_force(now);
        let all = self.suspended.iter();
        all.filter(move |suspension| {
            installed.is_none_or(|installed| !installed.has_reinstated(&suspension.record))
        })
    }

    /// The stored records that were not accepted, each with the reason.
    pub fn left_out(&self) -> impl Iterator<Item = (&RecordId, &RecordError)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, entry)| Some((id, entry.outcome.as_ref().err()?)))
    }
}

/// Returns the suspensions whose key the active or the pending policy has. Only these need an
/// operator's attention; the others apply again if a later policy lists their key.
#[must_use]
pub fn suspended_in_policy<'a>(records: &'a RecordSet, now: &Moment) -> Vec<&'a Suspension> {
    let policies = [records.in_force(now), records.pending(now)];
    let is_listed = |suspension: &&Suspension| {
        policies.iter().flatten().any(|policy| policy.document().has_key(&suspension.key))
    };
    records.suspended(now).filter(is_listed).collect()
}

fn parse_address_record(record: &GovernanceRecord) -> Result<AddressRecord, RecordError> {
    match record {
        GovernanceRecord::Policy(signed) => Ok(AddressRecord::parse(&signed.document)?),
        GovernanceRecord::Action(_) => Err(KeyOperationError::Empty.into()),
    }
}

fn hash_ids<'a>(ids: impl Iterator<Item = &'a RecordId>) -> [u8; 32] {
    let ids: Vec<&[u8; 32]> = ids.map(RecordId::as_bytes).collect();
    digest::hash_list(Tag::RECORDS, &ids)
}

/// Returns the keys that are suspended under a version, counting suspensions applied up to `by_ms`.
fn suspended_keys(all: &[Suspension], under: &Installed, by_ms: u64) -> BTreeSet<String> {
    let all = all.iter();
    let all = all.filter(|suspension| {
        suspension.applied_ms <= by_ms && !under.has_reinstated(&suspension.record)
    });
    all.map(|suspension| suspension.key.clone()).collect()
}
