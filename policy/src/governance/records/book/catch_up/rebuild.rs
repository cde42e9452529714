//! Rebuilds the governance history of a restored or joining node from its *base*, the records that
//! it had applied itself, and the hash of the policy in force.
//!
//! Nodes *list* the records that they have applied, with their times: in live *reports*, in signed
//! *attestations*, and in the records *files* of their backups, which the operator supplies. A
//! *stop* is a record that can only block signing, such as a freeze. An *addition* extends an
//! address list. A record's [`Basis`] says whether it is evaluated as of a past time (`Attested`,
//! `Mirrored`) or as of now (`Unconfirmed`). The result's `book` has the records accepted so far.
//!
//! The hash authenticates that version and its ancestors. Every other record needs grounds of its
//! own:
//!
//! | listed as applied by | stop | unfreeze or addition |
//! |---|---|---|
//! | a threshold of nodes, or this node's own file | as of that time | as of that time |
//! | another node, in a file of the operator | as of that time | as below |
//! | another node's report | if its signer counts now | for an operator, if its signers count now; it waits in full |
//! | no node | if its signer counts now | never: it may have been waiting or vetoed |
//!
//! A key retirement is final, so it needs the first row, or another node's file and signers that
//! count now. A tightening that a peer holds is held here too, as if it were submitted now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::report::is_reversible_stop;
use super::{CatchUp, CaughtUp, Obstacle, RecordClass};
use crate::base::record_id::RecordId;
use crate::governance::records::acceptance::Effect;
use crate::governance::records::addresses::{AddressBookError, AddressRecord};
use crate::governance::records::book::evaluate::{Basis, suspended_key};
use crate::governance::records::book::{RecordSet, parse_address_record};
use crate::governance::records::chain::id_of;
use crate::governance::records::{
    Acceptance, GovernanceAttestation, GovernanceRecord, RecordError,
};
use crate::rules::document::Document;
use crate::rules::statement::{Statement, StatementKind};

/// The party that has named the policy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Authority {
    /// The node's own records file.
    Backup,
    Peers,
    Operator,
}

/// The acceptance times that attestations give, by record and node.
type Listings = BTreeMap<RecordId, BTreeMap<u16, u64>>;

fn listings(attestations: &[Arc<GovernanceAttestation>]) -> Listings {
    let mut all = Listings::new();
    for attestation in attestations {
        for (id, at_ms) in &attestation.entries {
            all.entry(*id).or_default().insert(attestation.node, *at_ms);
        }
    }
    all
}

/// The date of a record's earliest statement. Unlike the latest, a peer cannot raise it by adding
/// one.
fn first_signed_ms(record: &GovernanceRecord) -> u64 {
    let issued = record.statements().iter().map(|signed| signed.statement().common().issued_ms);
    issued.min().unwrap_or_default()
}

/// The sort key of a record, compared field by field.
///
/// Stops come first, so that no suspended key loosens anything. Those with better grounds lead,
/// because a signer chooses its own date. Otherwise they are in the order of time, so that no stop
/// fails on the later suspension of its signer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EvaluationOrder {
    loosens: bool,
    is_unconfirmed_stop: bool,
    is_unlisted: bool,
    at_ms: u64,
}

/// The state of one attempt to rebuild the history.
pub(super) struct Rebuild<'a> {
    known: CatchUp<'a>,
    authority: Authority,
    /// Every distinct copy of each record. An id does not cover signatures, so a bad copy must not
    /// hide a good one.
    copies: BTreeMap<RecordId, Vec<&'a Arc<GovernanceRecord>>>,
    files: Listings,
    attestations: Listings,
    /// The nodes that the named policy has retired. Not even their files count.
    retired: BTreeSet<u16>,
    result: CaughtUp,
}

impl<'a> Rebuild<'a> {
    pub(super) fn new(known: CatchUp<'a>, authority: Authority) -> Self {
        let mut copies: BTreeMap<RecordId, Vec<&Arc<GovernanceRecord>>> = BTreeMap::new();
        let own = known.provisional.entries.iter().map(|(id, entry)| (*id, &entry.record));
        for (id, record) in own.chain(known.records.iter().map(|record| (record.id(), record))) {
            let copies = copies.entry(id).or_default();
            if !copies.contains(&record) {
                copies.push(record);
            }
        }
        Self {
            known,
            authority,
            copies,
            files: listings(known.files),
            attestations: listings(known.attestations),
            retired: BTreeSet::new(),
            result: known.unchanged(BTreeSet::new()),
        }
    }

    /// Builds the history in which `policy` is in force.
    pub(super) fn run(mut self, policy: RecordId) -> Result<CaughtUp, Obstacle> {
        let base = self.known.base;
        self.check_not_outdated(&policy)?;
        let named = self.document(&policy).ok_or(Obstacle::MissingVersion(policy))?;
        self.retired.extend(named.retired_nodes());

        let (mut parent, versions) = self.versions_up_to(policy)?;

        // If the policy does not continue the base, the history starts again from its first
        // version.
        if parent.is_none() && base.newest().is_some() {
            self.result.book = RecordSet::new(base.cluster.clone());
            self.result.book.needs_certificates = base.needs_certificates;
            self.result.replaces_base = true;
        }
        for id in versions {
            self.accept_version(parent, id)?;
            parent = Some(id);
        }
        if let Some(obstacle) = self.successor_in_files(policy) {
            return Err(obstacle);
        }

        self.accept_other_records();
        self.hold_tightenings(policy);
        self.result.book.index();
        Ok(self.result)
    }

    /// Accepts the records other than policy versions, on the grounds in the module's table.
    fn accept_other_records(&mut self) {
        let now = self.known.now;
        let mut rest = Vec::new();
        for (id, copies) in self.copies.iter().filter(|(id, _)| !self.result.book.has_accepted(id))
        {
            let Some(record) = copies.first().filter(|copy| copy.version().is_none()) else {
                continue;
            };
            let is_retirement = record.kind() == StatementKind::Retire;
            let is_stop = is_retirement || is_reversible_stop(record);
            let listed_ms = self.times(id).first().copied();
            let basis = match self.confirmed_time(id, record) {
                Some(at_ms) => Basis::Attested(now.earlier(at_ms)),
                None if self.authority == Authority::Backup => continue,
                None if is_retirement && self.filed_time(id).is_none() => continue,
                None if is_stop => Basis::Unconfirmed,
                None if self.authority == Authority::Operator && listed_ms.is_some() => {
                    Basis::Unconfirmed
                }
                None => continue,
            };

            let order = EvaluationOrder {
                loosens: !is_stop,
                is_unconfirmed_stop: is_stop && basis == Basis::Unconfirmed,
                is_unlisted: listed_ms.is_none(),
                at_ms: listed_ms.unwrap_or_else(|| record.signed_ms()),
            };
            rest.push((order, *id, basis));
        }

        rest.sort_by_key(|(order, ..)| *order);
        for (_, id, basis) in rest {
            if let Err(error) = self.accept(id, |this, record| this.evaluate(id, record, basis)) {
                self.result.refused.push((id, error));
            }
        }
    }

    /// Accepts the tightenings that await their votes at peers. Each may be a veto that this node
    /// had accepted before it lost its store.
    fn hold_tightenings(&mut self, policy: RecordId) {
        let CatchUp { reports, now, .. } = self.known;
        let held: BTreeSet<RecordId> =
            reports.values().filter_map(|report| report.held_tightening(policy)).collect();
        for id in held {
            let evaluate = |this: &Self, record: &GovernanceRecord| {
                this.result.book.evaluate_held(id, &Arc::new(record.clone()), now)
            };
            if let Err(error) = self.accept(id, evaluate) {
                self.result.refused.push((id, error));
            }
        }
    }

    /// Refuses a policy that this node knows to have been vetoed or replaced.
    fn check_not_outdated(&self, policy: &RecordId) -> Result<(), Obstacle> {
        let CatchUp { base, provisional, now, .. } = self.known;
        if base.vetoed().contains(policy) {
            return Err(Obstacle::Vetoed);
        }
        for book in [base, provisional] {
            let Some(in_force) = book.in_force(&now) else { continue };
            let mut earlier = book.chain.ids().take_while(|id| *id != id_of(in_force.hash()));
            if earlier.any(|id| id == *policy) {
                return Err(Obstacle::Superseded(in_force.document().version()));
            }
        }
        Ok(())
    }

    /// Refuses a policy if a node's file shows a valid successor of it as applied.
    fn successor_in_files(&self, policy: RecordId) -> Option<Obstacle> {
        let book = &self.result.book;
        let now = self.known.now;
        let files = self.known.files.iter().filter(|file| file.is_applied_only());
        for file in files.filter(|file| !self.retired.contains(&file.node)) {
            for (id, at_ms) in &file.entries {
                let Some(next) = self.document(id) else { continue };
                if next.prev_hash().map(id_of) != Some(policy) {
                    continue;
                }

                let basis = Basis::Mirrored(now.earlier(*at_ms));
                let mut copies = self.copies.get(id).into_iter().flatten();
                if copies.any(|copy| book.evaluate_after(&policy, *id, copy, basis, now).is_ok()) {
                    return Some(Obstacle::LaterInFile {
                        node: file.node,
                        version: next.version(),
                    });
                }
            }
        }
        None
    }

    fn document(&self, id: &RecordId) -> Option<Document> {
        Document::parse(&self.copies.get(id)?.first()?.version()?.document).ok()
    }

    /// Returns the highest version below `number` that this node, or a threshold, had applied.
    pub(super) fn applied_version_below(&self, number: u64) -> Option<RecordId> {
        let CatchUp { base, files, node, now, .. } = self.known;
        // Attestations of the first releases also list waiting and vetoed versions.
        let own = files.iter().filter(|file| file.node == node && file.is_applied_only());
        let mut ids: BTreeSet<RecordId> =
            own.flat_map(|file| file.entries.keys().copied()).collect();
        ids.extend(base.in_force(&now).map(|policy| id_of(policy.hash())));
        let threshold = usize::from(base.cluster.threshold);
        ids.extend(self.copies.keys().filter(|id| self.times(id).len() >= threshold));

        let versions = ids.into_iter().filter_map(|id| Some((self.document(&id)?.version(), id)));
        versions.filter(|(version, _)| *version < number).max().map(|(_, id)| id)
    }

    /// Returns the base's policy if `policy` continues it, and the versions to add, oldest first.
    fn versions_up_to(
        &self,
        policy: RecordId,
    ) -> Result<(Option<RecordId>, Vec<RecordId>), Obstacle> {
        let own =
            self.known.base.in_force(&self.known.now).map(|installed| id_of(installed.hash()));
        let mut next = Some(policy);
        let mut versions = Vec::new();
        let mut above = u64::MAX;
        while let Some(id) = next
            && next != own
        {
            let document = self.document(&id).filter(|document| document.version() < above);
            let document = document.ok_or(Obstacle::MissingVersion(id))?;
            above = document.version();
            versions.push(id);

            // A version that ends a fork can have a parent that no remaining node has applied. It
            // then needs the loosening quorum of the last version that is known to have been in
            // force.
            next = document.prev_hash().map(id_of).map(|parent| {
                let is_lost = !self.copies.contains_key(&parent) && self.times(&parent).is_empty();
                if is_lost { self.applied_version_below(above).unwrap_or(parent) } else { parent }
            });
        }
        versions.reverse();
        Ok((next, versions))
    }

    /// Applies a version at once. It keeps its attested time, because other parties compute its
    /// delay from the time that this node will attest.
    fn accept_version(&mut self, parent: Option<RecordId>, id: RecordId) -> Result<(), Obstacle> {
        let now = self.known.now;
        let mut until_ms = None;
        let outcome = self.accept(id, |this, record| {
            let book = &this.result.book;
            let listed_ms = this.confirmed_time(&id, record).or_else(|| this.times(&id).pop());
            // One node's time must not keep a version waiting that the signatures show to be due.
            for at_ms in listed_ms.into_iter().chain([record.signed_ms(), first_signed_ms(record)])
            {
                let basis = Basis::Mirrored(now.earlier(at_ms));
                let mut acceptance = match &parent {
                    Some(parent) => book.evaluate_after(parent, id, record, basis, now)?,
                    None => return book.evaluate(id, record, basis, now),
                };

                // A wait in the base may have ended while this node could not learn of its veto.
                if let Effect::Version { vetoes, effective_ms, .. } = &mut acceptance.effect
                    && let Some((listed_ms, next)) = listed_ms.zip(this.document(&id))
                {
                    let accepted_ms = listed_ms.max(first_signed_ms(record));
                    vetoes.extend(book.missed_vetoes(&next, accepted_ms, *effective_ms, now));
                    vetoes.sort_unstable();
                    vetoes.dedup();
                }

                match acceptance.effect {
                    Effect::Version { effective_ms, .. } if effective_ms > now.wall_ms => {
                        until_ms = Some(effective_ms);
                    }
                    _ => return Ok(acceptance),
                }
            }
            Err(RecordError::WaitsHere { effective_ms: until_ms.unwrap_or_default() })
        });

        outcome.map_err(|error| match until_ms {
            Some(until_ms) => Obstacle::StillWaiting { policy: id, until_ms },
            None => Obstacle::InvalidVersion(id, error),
        })
    }

    /// Applies the first copy of a record that `evaluate` accepts.
    fn accept(
        &mut self,
        id: RecordId,
        mut evaluate: impl FnMut(&Self, &GovernanceRecord) -> Result<Acceptance, RecordError>,
    ) -> Result<(), RecordError> {
        // This placeholder is returned only if the record has no copy.
        let mut refusal = RecordError::NoPolicy;
        for record in self.copies.get(&id).cloned().unwrap_or_default() {
            match evaluate(self, record)
                .and_then(|acceptance| self.result.book.apply(id, record, acceptance))
            {
                Ok(()) => {
                    self.result.accepted.push(id);
                    return Ok(());
                }
                Err(error) => refusal = error,
            }
        }
        Err(refusal)
    }

    /// Evaluates a record that is not a policy version.
    fn evaluate(
        &self,
        id: RecordId,
        record: &GovernanceRecord,
        basis: Basis,
    ) -> Result<Acceptance, RecordError> {
        let book = &self.result.book;
        let now = self.known.now;

        // A suspension that was signed for a present key must not end up on a replaced one.
        if let Some(signed_for) = self.key_when_signed(record).filter(|key| self.is_present(key)) {
            let mut acceptance = book.evaluate(id, record, basis, now)?;
            if let Effect::Suspension { key } = &mut acceptance.effect
                && !self.is_present(key)
            {
                *key = signed_for;
            }
            return Ok(acceptance);
        }

        if basis != Basis::Unconfirmed {
            return book.evaluate(id, record, basis, now);
        }
        if let Ok(AddressRecord::Addition(addition)) = parse_address_record(record) {
            // Any change of the list since the addition was drafted may have vetoed it.
            let drafted = id_of(&addition.policy);
            if book.chain.ids().all(|version| version != drafted)
                || book.chain.next_list_change(&drafted, &addition.header.list).is_some()
            {
                return Err(AddressBookError::Vetoed.into());
            }
        }

        // A suspension stays with the key that had the name when it was signed and applied. Only if
        // it cannot apply to a present key is an earlier time trusted.
        let times = self.times(&id);
        let as_of = |at_ms| self.suspension_of_removed_key(id, record, at_ms);
        if let Some(acceptance) =
            times.last().and_then(|latest_ms| as_of(record.signed_ms().max(*latest_ms)))
        {
            return Ok(acceptance);
        }
        book.evaluate(id, record, basis, now)
            .or_else(|error| times.first().copied().and_then(as_of).ok_or(error))
    }

    /// Accepts the suspension of a key that the policy no longer has, whoever signed it at the
    /// time. It is the usual trace of a removal, and cannot harm any present signer.
    fn suspension_of_removed_key(
        &self,
        id: RecordId,
        record: &GovernanceRecord,
        at_ms: u64,
    ) -> Option<Acceptance> {
        if record.kind() != StatementKind::Suspend {
            return None;
        }
        let book = &self.result.book;
        let now = self.known.now;
        let at = now.earlier(at_ms);
        let acceptance = book.evaluate(id, record, Basis::Attested(at), now).ok()?;
        let Effect::Suspension { key } = &acceptance.effect else { return None };
        (!self.is_present(key)).then_some(acceptance)
    }

    /// Returns whether the policy in force has a credential with this key.
    fn is_present(&self, key: &str) -> bool {
        self.result
            .book
            .in_force(&self.known.now)
            .is_some_and(|policy| policy.document().has_key(key))
    }

    /// Returns the key that a suspension named when it was signed. Each version counts from the
    /// earliest time that a node gives, so that none can move the suspension to a replaced key by
    /// dating the replacement later.
    fn key_when_signed(&self, record: &GovernanceRecord) -> Option<String> {
        let Statement::Suspend(suspend) = record.statements().first()?.statement() else {
            return None;
        };
        let book = &self.result.book;
        // The signer's clock may be ahead.
        let signed_ms = record.signed_ms().min(self.trusted_time(&record.id()).unwrap_or(u64::MAX));
        let was_active = |id: &RecordId| self.may_be_active(id, signed_ms);
        let policy = book.chain.installed(&book.chain.ids().rfind(was_active)?).ok()?;
        suspended_key(policy.document(), suspend).ok()
    }

    /// Returns whether an accepted version was in force at a time, by the base or else by any node.
    fn may_be_active(&self, id: &RecordId, at_ms: u64) -> bool {
        let Some((version, Acceptance { at, effect, .. })) = self.result.book.accepted(id) else {
            return false;
        };
        let Effect::Version { effective_ms, .. } = effect else { return false };

        // The activation moves back by as much as the earliest listed acceptance precedes this one.
        let listed_ms =
            if self.known.base.has_accepted(id) { None } else { self.times(id).first().copied() };
        let earliest_ms =
            listed_ms.map_or(at.wall_ms, |listed_ms| listed_ms.max(first_signed_ms(version)));
        let from_ms = effective_ms.saturating_sub(at.wall_ms.saturating_sub(earliest_ms));
        from_ms <= at_ms
            && self.document(id).is_some_and(|document| document.not_before_ms() <= at_ms)
    }

    /// The times at which the nodes that count have applied a record, ascending.
    fn times(&self, id: &RecordId) -> Vec<u64> {
        let mut by_node = self.attestations.get(id).cloned().unwrap_or_default();
        for (node, report) in self.known.reports {
            if report.policy.pending == Some(*id) {
                continue;
            }
            let listed =
                report.records.get(id).filter(|listed| listed.class != RecordClass::Provisional);
            by_node.extend(listed.map(|listed| (*node, listed.at_ms)));
        }

        // The operator vouches for a file, also for that of a lost node.
        by_node.retain(|node, _| !self.known.lost.contains(node));
        for (node, at_ms) in self.files.get(id).into_iter().flatten() {
            by_node.entry(*node).or_insert(*at_ms);
        }
        by_node.retain(|node, _| !self.retired.contains(node));

        let mut times: Vec<u64> = by_node.into_values().collect();
        times.sort_unstable();
        times
    }

    /// The time by which a threshold of nodes, or else this one, had applied a record.
    fn trusted_time(&self, id: &RecordId) -> Option<u64> {
        let rank = usize::from(self.known.base.cluster.threshold).saturating_sub(1);
        let own = self.files.get(id).and_then(|by_node| by_node.get(&self.known.node));
        self.times(id).get(rank).or(own).copied()
    }

    /// The time as of which a record is evaluated, if there are grounds to trust one.
    fn confirmed_time(&self, id: &RecordId, record: &GovernanceRecord) -> Option<u64> {
        let CatchUp { base, provisional, .. } = self.known;
        let confirmed = self.trusted_time(id);
        let is_stop = is_reversible_stop(record) || record.kind() == StatementKind::Retire;
        if confirmed.is_some() || !is_stop {
            return confirmed;
        }

        // A key retirement takes no time from another node's file. With a past time, one hostile
        // node and removed governors could retire a key for good.
        if is_reversible_stop(record)
            && let Some(filed_ms) = self.filed_time(id)
        {
            return Some(filed_ms);
        }

        // A history with another first version is the work of other signers than the cluster's.
        let is_related =
            |book: &RecordSet| book.chain.ids().next() == self.result.book.chain.ids().next();
        if is_related(base)
            && let Some((_, acceptance)) = base.accepted(id)
        {
            return Some(acceptance.at.wall_ms);
        }
        if is_related(provisional) { provisional.attested_stop(id) } else { None }
    }

    /// The latest time that the operator's files give for a record.
    fn filed_time(&self, id: &RecordId) -> Option<u64> {
        let filed = self.files.get(id)?.iter().filter(|(node, _)| !self.retired.contains(node));
        filed.map(|(_, at_ms)| *at_ms).max()
    }
}
