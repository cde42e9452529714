//! Replication: accepts the governance records that other nodes have accepted.
//!
//! A *record* is a signed decision, such as a policy version or a freeze. An *attestation* is a
//! node's signed list of its records, each with the time at which the node accepted it. A record is
//! *attested* if a threshold of nodes list it. One of them is honest, so the record's delay may run
//! from the *attested time*, by which that many had accepted it. With fewer attestations a record
//! is *unconfirmed*.
//!
//! A version's *parent* is the version whose hash it names. A version is *held* while it lacks its
//! *certificate*, the votes of a quorum of nodes. The `book` is this party's accepted records.

mod activation;
mod attestations;
mod deferral;
mod disagreement;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::attestations::Attestations;
pub use self::disagreement::Disagreement;
use super::RecordSet;
use super::evaluate::Basis;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::acceptance::{Activation, Effect};
use crate::governance::records::certificate::Certificate;
use crate::governance::records::chain::id_of;
use crate::governance::records::{
    Acceptance, GovernanceAttestation, GovernanceRecord, RecordError,
};
use crate::rules::document::Document;

/// The party that replicates records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// A signer node.
    Node,
    /// A signer node whose operator vouches for the records. A record without a threshold of
    /// attestations is evaluated as if it came from the host now, even if it has expired.
    Operator,
    /// A coordinator. It is trusted for liveness only, so it follows the nodes: it ignores its own
    /// suspensions, learns the nodes' pending records, and abandons versions that they do not
    /// attest for one that they do.
    Coordinator,
}

/// The result of [`RecordSet::replicate`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Replication {
    /// The book afterwards.
    pub book: RecordSet,
    /// The records to store with their [`accepted`](RecordSet::accepted) decisions, in this order.
    /// A pending record is listed again when attestations end its delay.
    pub accepted: Vec<RecordId>,
    /// The records that were evaluated and refused.
    pub refused: Vec<(RecordId, RecordError)>,
    /// The attested policy versions that cannot be evaluated yet. They may depend on records that
    /// were refused before, so those must be shown again.
    pub deferred: Vec<RecordId>,
    /// The records that another node has applied and this party has not.
    pub disagreements: Vec<Disagreement>,
}

/// The place that a policy version claims in the chain of versions.
#[derive(Clone, Copy, PartialEq, Eq)]
struct VersionPosition {
    number: u64,
    parent: Option<RecordId>,
}

/// A record that may be accepted.
struct Candidate {
    id: RecordId,
    record: Arc<GovernanceRecord>,
    /// The number and the parent of a policy version.
    version: Option<VersionPosition>,
    /// Whether it came with this call, and is not only a known record that is unsettled.
    is_shown: bool,
}

impl Candidate {
    fn number(&self) -> Option<u64> {
        self.version.map(|version| version.number)
    }

    /// The version that a policy version continues.
    fn parent(&self) -> Option<RecordId> {
        self.version.and_then(|version| version.parent)
    }
}

/// The state of one call of [`RecordSet::replicate`].
struct Replicator<'a> {
    result: Replication,
    /// Sorted by id.
    candidates: &'a [Candidate],
    attestations: Attestations<'a>,
    certificates: &'a [Certificate],
    role: Role,
    now: Moment,
    /// The records that are known or shown, with the numbers of policy versions.
    visible: BTreeMap<RecordId, Option<u64>>,
}

impl RecordSet {
    /// Accepts the records that a threshold of nodes attest, and freezes, suspensions and removals
    /// that any node attests if their signer's key counts here now.
    ///
    /// The caller has verified the signatures of `attestations`. Several may be by one node.
    /// Nothing that a node has applied is undone.
    #[must_use]
    pub fn replicate<'a>(
        &self,
        shown: impl IntoIterator<Item = GovernanceRecord>,
        attestations: impl IntoIterator<Item = &'a GovernanceAttestation>,
        role: Role,
        now: Moment,
    ) -> Replication {
        self.replicate_certified(shown, attestations, &[], role, now)
    }

    /// Like [`Self::replicate`], with unverified certificates of policy versions.
    #[must_use]
    pub fn replicate_certified<'a>(
        &self,
        shown: impl IntoIterator<Item = GovernanceRecord>,
        attestations: impl IntoIterator<Item = &'a GovernanceAttestation>,
        certificates: &[Certificate],
        role: Role,
        now: Moment,
    ) -> Replication {
        let threshold = usize::from(self.cluster.threshold);
        // No attestation of a retired node counts, however old: whoever has its key chooses the
        // date.
        let retired = self.retired_nodes(&now);

        // Attestations never expire. Those from before the first version are of another history,
        // which must not displace one that was started anew after all records were lost.
        let founded_ms =
            self.versions().first().and_then(|first| first.signed_ms).unwrap_or_default();
        let attestations = attestations.into_iter().filter(|attestation| {
            !retired.contains(&attestation.node)
                && attestation.said_ms.saturating_add(MAX_SKEW_MS) >= founded_ms
        });
        let attestations = Attestations::new(attestations, threshold, role, now);

        let mut records = self.unsettled(&now);
        let mut shown_ids = BTreeSet::new();
        for record in shown {
            let id = record.id();
            shown_ids.insert(id);
            if !self.has_accepted(&id) {
                records.insert(id, Arc::new(record));
            }
        }

        let mut visible: BTreeMap<_, _> = self.entries.keys().map(|id| (*id, None)).collect();
        visible
            .extend(self.versions().iter().map(|known| (id_of(&known.hash), Some(known.version))));
        let voted_for: BTreeSet<RecordId> =
            certificates.iter().map(|certificate| certificate.version).collect();
        let mut candidates = Vec::new();
        for (id, record) in records {
            // Parse only records that some node attests or may have voted for.
            let is_named = attestations.earliest(&id).is_some() || voted_for.contains(&id);
            if role == Role::Operator || is_named {
                let document =
                    record.version().and_then(|signed| Document::parse(&signed.document).ok());
                let version = document.map(|document| VersionPosition {
                    number: document.version(),
                    parent: document.prev_hash().map(id_of),
                });
                visible.insert(id, version.map(|version| version.number));
                let is_shown = shown_ids.contains(&id);
                candidates.push(Candidate { id, record, version, is_shown });
            }
        }

        let replicator = Replicator {
            result: Replication {
                book: self.clone(),
                accepted: Vec::new(),
                refused: Vec::new(),
                deferred: Vec::new(),
                disagreements: Vec::new(),
            },
            candidates: &candidates,
            attestations,
            certificates,
            role,
            now,
            visible,
        };
        replicator.run()
    }

    /// The known records on which attestations can still have an effect or raise a disagreement.
    fn unsettled(&self, now: &Moment) -> BTreeMap<RecordId, Arc<GovernanceRecord>> {
        let in_force = self.in_force(now).map_or(0, |policy| policy.document().version());
        let vetoed = self.vetoed();
        let recent = self.versions().iter().filter(|version| version.version >= in_force);
        let vetoed = recent.map(|version| id_of(&version.hash)).filter(|id| vetoed.contains(id));

        let mut ids: BTreeSet<RecordId> = self.waiting(now);
        ids.extend(vetoed.chain(self.left_out().map(|(id, _)| *id)));
        ids.extend(self.freezes.unlifted().map(|freeze| freeze.record));
        ids.extend(self.addresses.vetoed());
        let record = |id| Some((id, Arc::clone(&self.entries.get(&id)?.record)));
        ids.into_iter().filter_map(record).collect()
    }
}

impl Replicator<'_> {
    /// Decides on all candidates: certified versions first, then attested records, then the rest.
    fn run(mut self) -> Replication {
        self.activate_decided();

        // `attested` and `known` have a threshold of attestations; `known` are accepted already.
        let mut attested = Vec::new();
        let mut unconfirmed = Vec::new();
        let mut known = Vec::new();
        for candidate in self.candidates {
            match self.attestations.attested_time(&candidate.id) {
                Some(at) if self.result.book.has_accepted(&candidate.id) => {
                    known.push((candidate, at));
                }
                Some(at) => attested.push((candidate, at)),
                None if self.result.book.has_accepted(&candidate.id)
                    && !self.is_vouched(candidate) => {}
                None => unconfirmed.push(candidate),
            }
        }

        // A locally pending version may have a successor among the attested ones.
        for (candidate, at) in known.iter().filter(|(candidate, _)| candidate.version.is_some()) {
            self.end_wait(candidate, *at);
        }

        // Versions come first, because every other record is evaluated under one.
        attested.sort_by_key(|(candidate, at)| (candidate.number().unwrap_or(u64::MAX), *at));
        for (candidate, at) in attested {
            // The version before it may have led to its activation.
            if self.result.book.has_accepted(&candidate.id) {
                continue;
            }
            match self.evaluate_attested(candidate, at).transpose() {
                Some(outcome) => self.conclude(candidate, outcome),
                None => {
                    self.result.deferred.push(candidate.id);
                    unconfirmed.push(candidate);
                }
            }
            if candidate.version.is_some() {
                self.activate_decided();
            }
        }

        for (candidate, at) in known.iter().filter(|(candidate, _)| candidate.version.is_none()) {
            self.end_wait(candidate, *at);
        }
        self.accept_unconfirmed(unconfirmed);
        self.finish()
    }

    /// Returns whether the operator vouches for a version that would otherwise need a certificate.
    fn is_vouched(&self, candidate: &Candidate) -> bool {
        let is_held = self.result.book.needs_certificates && candidate.version.is_some();
        self.role == Role::Operator && candidate.is_shown && is_held
    }

    /// Evaluates a record whose attested time is `at`.
    fn evaluate(&self, candidate: &Candidate, at: Moment) -> Result<Acceptance, RecordError> {
        let book = &self.result.book;
        let Candidate { id, record, .. } = candidate;
        if self.role != Role::Coordinator {
            let own = book.in_force(&self.now).map(|policy| id_of(policy.hash()));
            // A fork counts as a loosening here. The attesters may have applied it as a tightening,
            // long before the quorum shown now existed, so their time is ignored.
            let is_fork =
                own.is_some() && candidate.version.is_some_and(|version| version.parent != own);
            let basis = if is_fork { Basis::Unconfirmed } else { Basis::Attested(at) };
            return book.evaluate(*id, record, basis, self.now);
        }

        let basis = Basis::Mirrored(at);
        match self.abandoned_base(candidate) {
            Some(base) => book.evaluate_after(&base, *id, record, basis, self.now),
            None => book.evaluate(*id, record, basis, self.now),
        }
    }

    /// The parent of a version that the nodes have applied, if a coordinator has continued that
    /// parent with versions that the nodes do not attest. This happens when nodes get a veto on
    /// their hosts while the coordinator is down.
    fn abandoned_base(&self, candidate: &Candidate) -> Option<RecordId> {
        let chain = &self.result.book.chain;
        let parent = candidate.parent()?;
        let mut own = chain.ids().rev();
        let last_shared = own.find(|id| *id == parent || self.attestations.is_applied(id));
        let is_applied = self.attestations.is_applied(&candidate.id);
        last_shared.filter(|id| *id == parent && is_applied)
    }

    /// `None` if a version must wait for an ancestor, or too few attestations confirm it.
    fn evaluate_attested(
        &self,
        candidate: &Candidate,
        at: Moment,
    ) -> Result<Option<Acceptance>, RecordError> {
        if self.awaits_ancestor(candidate) {
            return Ok(None);
        }
        let mut acceptance = self.evaluate(candidate, at)?;
        match self.confirmed_time(candidate, &acceptance) {
            Some(confirmed) if confirmed == at => {}
            Some(later) => acceptance = self.evaluate(candidate, later)?,
            None => return Ok(None),
        }
        self.hold_unless_applied(&candidate.id, &mut acceptance);
        Ok(Some(acceptance))
    }

    /// Backdates a known record to its attested time, if that ends its local delay or lets an
    /// unfreeze that names no freezes lift it.
    fn end_wait(&mut self, candidate: &Candidate, at: Moment) {
        let book = &self.result.book;
        let now = self.now;
        let Some((_, before)) = book.accepted(&candidate.id) else {
            return;
        };

        let backdated = |ms: u64| {
            let wait_ms = ms.saturating_sub(before.at.wall_ms);
            at.wall_ms.saturating_add(wait_ms)
        };
        let effect = match before.effect.clone() {
            Effect::Freeze { .. } if book.freezes.lifts_date(at.wall_ms) => {
                Effect::Freeze { dated_ms: at.wall_ms }
            }
            _ if !book.waiting(&now).contains(&candidate.id) => return,
            Effect::Unfreeze { before_ms, resumes_ms } if backdated(resumes_ms) <= now.wall_ms => {
                Effect::Unfreeze { before_ms, resumes_ms: backdated(resumes_ms) }
            }
            Effect::Addition { effective_ms, signers, accounts }
                if backdated(effective_ms) <= now.wall_ms =>
            {
                Effect::Addition { effective_ms: backdated(effective_ms), signers, accounts }
            }
            // A held version that a threshold have applied is on another branch, or it would be
            // active by now. Their attestations replace its certificate, but its wait continues.
            Effect::Version { activation: Activation::Held | Activation::Voted, .. } => {
                let parent = candidate.parent();
                if parent.is_some_and(|parent| {
                    self.attestations.is_applied_after(&candidate.id, &parent)
                }) {
                    let mut acceptance = before.clone();
                    self.hold_unless_applied(&candidate.id, &mut acceptance);
                    self.conclude(candidate, Ok(acceptance));
                }
                return;
            }
            Effect::Version { base, change, effective_ms, mut vetoes, activation }
                if candidate.version.is_some_and(|version| version.parent == base) =>
            {
                let floor_ms = book.pending(&now).map(|policy| policy.document().not_before_ms());
                let floor_ms =
                    floor_ms.max(book.in_force(&now).map(|policy| policy.effective_ms()));
                let effective_ms = backdated(effective_ms).max(floor_ms.unwrap_or_default());
                if effective_ms > now.wall_ms {
                    return;
                }
                // Vetoes are computed again, because address list additions were accepted on the
                // assumption that the version takes effect later.
                let activated = Some(Moment::of_wall(effective_ms));
                let pending = book.pending(&now).into_iter();
                vetoes.extend(
                    pending.flat_map(|policy| book.vetoed_ids(policy.document(), activated, now)),
                );
                Effect::Version { base, change, effective_ms, vetoes, activation }
            }
            _ => return,
        };

        let acceptance = Acceptance { at, decided: now, effect };
        if self.confirmed_time(candidate, &acceptance) == Some(at) {
            self.conclude(candidate, Ok(acceptance));
        }
    }

    /// Accepts the records that need no threshold of attestations: freezes, suspensions, removals,
    /// those that the operator vouches for and, at a coordinator, versions that await their votes.
    fn accept_unconfirmed(&mut self, mut candidates: Vec<&Candidate>) {
        // One node's report suffices for a coordinator, which has to get the version certified.
        let learns_held = self.role == Role::Coordinator && self.result.book.needs_certificates;
        candidates.retain(|candidate| {
            let is_held = learns_held && candidate.version.is_some();
            self.role == Role::Operator || candidate.record.only_stops() || is_held
        });

        // Use the order in which an honest peer accepted them, so that each signer's key is still
        // valid.
        candidates.sort_by_key(|candidate| {
            let at_ms = self.attestations.earliest(&candidate.id);
            let number = candidate.number().unwrap_or(u64::MAX);
            (number, at_ms.unwrap_or_else(|| candidate.record.signed_ms()))
        });

        for candidate in candidates {
            let book = &self.result.book;
            let Candidate { id, record, .. } = candidate;
            if self.is_vouched(candidate)
                && let Some(base) = book.in_force_id(&self.now)
            {
                self.apply_vouched(base, candidate);
                continue;
            }
            let outcome = match candidate.version {
                Some(_) if learns_held => book.evaluate_held(*id, record, self.now),
                _ => book.evaluate(*id, record, Basis::Unconfirmed, self.now),
            };
            // More attestations may follow, so only an operator's request is refused for good.
            if outcome.is_ok() || self.role == Role::Operator {
                self.conclude(candidate, outcome);
            }
        }
    }

    /// Applies an accepted candidate, or records its refusal.
    fn conclude(&mut self, candidate: &Candidate, outcome: Result<Acceptance, RecordError>) {
        let Candidate { id, record, .. } = candidate;
        let outcome = outcome.map(|mut acceptance| {
            // An operator's record is dated no earlier than its attested time, or now if it has
            // none. This node's attestation must not turn the time of a single node into that of a
            // threshold.
            let threshold = usize::from(self.result.book.cluster.threshold);
            if self.role == Role::Operator {
                let same_branch = |attestation: &GovernanceAttestation, _| {
                    deferral::lists_parent(attestation, candidate)
                };
                let attested = self.attestations.time_by(threshold, id, same_branch);
                acceptance.at = acceptance.at.max(attested.unwrap_or(self.now));
            }
            acceptance
        });

        match outcome.and_then(|acceptance| self.result.book.apply(*id, record, acceptance)) {
            Ok(()) => {
                // A version can be held and then activated in one call, and is stored once.
                if candidate.version.is_some() {
                    self.result.accepted.retain(|known| known != id);
                }
                self.result.accepted.push(*id);
            }
            Err(error) => self.result.refused.push((*id, error)),
        }
    }

    /// Adds the disagreements that remain, and returns the result.
    fn finish(mut self) -> Replication {
        let result = &mut self.result;
        result.deferred.retain(|id| !result.book.has_accepted(id));
        if !result.accepted.is_empty() {
            result.book.index();
        }

        for candidate in self.candidates {
            let Some(node) = self.attestations.applied_by(&candidate.id).next() else {
                continue;
            };
            let disagreement =
                Disagreement::new(candidate.id, &candidate.record, candidate.number(), node);
            if !result.book.has_settled(&disagreement, &self.now) {
                result.disagreements.push(disagreement);
            }
        }
        self.result
    }
}
