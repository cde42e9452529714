//! Attestation and replication of the *history*: all records outside the address book.
//!
//! A *record* is a signed governance decision: here a policy version, or an *action* such as a
//! freeze. An *attestation* is a node's signed map from record ids to acceptance times. Each node
//! has one *main* attestation, and may have further ones, its *pages*. A *query* is the set of ids
//! with which a party asks a node for records. Both carry other data under *markers*, ids that name
//! no record.
//!
//! A short history is listed in the main attestation, which is all that older builds read. A long
//! one is listed in pages. The main attestation then lists only what is urgent or changes with
//! time: unlifted freezes, active suspensions and pending records.
//!
//! Each page is true by itself, whatever its age and whichever other pages come with it. A page of
//! versions therefore repeats their parents, and states the version number from which it is
//! complete.
//!
//! `marker()` says that a record's own id is listed only once it is applied. A pending record is
//! listed as `waiting(id)`, and a query asks for a record with `wanted_id(id)`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    AttestationSet, MAX_WANTED, PAGE_RECORDS, PageKind, count_marker, derived_id, held_page_id,
    number_marker, wanted_id,
};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::attestation::{marker, waiting};
use crate::governance::records::chain::id_of;
use crate::governance::records::{GovernanceAttestation, GovernanceRecord, MAX_ENTRIES, RecordSet};

/// The maximum number of entries in the main attestations of all nodes, which share one message.
const MAX_CLUSTER_ENTRIES: usize = 8 * MAX_ENTRIES;

/// The entry whose value is the lowest version number from which an attestation is complete.
pub(super) fn floor_marker() -> RecordId {
    derived_id("floor", PageKind::Versions)
}

/// The entry that makes older builds discard a page of the history, as an address page with an
/// invalid number. They would otherwise take it for a node's whole history.
fn guard() -> (RecordId, u64) {
    (number_marker(PageKind::ADDITIONS), u64::MAX)
}

/// The id by which a query shows that its sender can read pages of the history.
fn support_marker() -> RecordId {
    derived_id("supported", PageKind::Versions)
}

/// Returns the id by which an export query shows that its sender has a record and the whole
/// history before it.
#[must_use]
pub fn export_cursor(id: &RecordId) -> RecordId {
    wanted_id(id)
}

impl GovernanceAttestation {
    /// Returns whether the attestation would list a version with this number if its node had it.
    pub(in crate::governance::records) fn covers_version(&self, number: u64) -> bool {
        self.entries.get(&floor_marker()).is_none_or(|floor| *floor <= number)
    }
}

/// The part of its history that a node sends in answer to a query, in the order of sending.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct HistoryAnswer {
    /// The unlifted freezes, which nothing may delay.
    pub freezes: Vec<RecordId>,
    /// The entries of the pages that the sender does not hold.
    pub pages: Vec<BTreeMap<RecordId, u64>>,
    /// The other records. Later ones depend on earlier ones.
    pub records: Vec<RecordId>,
}

impl RecordSet {
    /// The most records that a main attestation lists. Three entries are left for markers.
    fn main_capacity(&self) -> usize {
        let share = MAX_CLUSTER_ENTRIES.checked_div(self.cluster().nodes.len());
        share.map_or(MAX_ENTRIES, |share| share.min(MAX_ENTRIES)).saturating_sub(3)
    }

    /// The accepted records of the history, including vetoed ones.
    fn history(&self) -> impl Iterator<Item = (RecordId, &GovernanceRecord, &Moment)> {
        let all = self
            .records()
            .filter(|(id, record, _)| record.address_kind().is_none() && self.has_accepted(id));
        all.map(|(id, record, at)| (*id, record, at))
    }

    /// Returns the history by time, because later records depend on earlier ones.
    pub(super) fn history_order(&self) -> Vec<RecordId> {
        let numbers = self.versions().iter().map(|version| (id_of(&version.hash), version.version));
        let numbers: BTreeMap<RecordId, u64> = numbers.collect();
        let number = |id| numbers.get(&id).copied().unwrap_or(u64::MAX);
        let mut all =
            Vec::from_iter(self.history().map(|(id, _, at)| (at.wall_ms, number(id), id)));
        all.sort_unstable();
        all.into_iter().map(|(.., id)| id).collect()
    }

    /// Returns the entries of this party's [`GovernanceAttestation`]. They attest
    /// applied records, report pending ones, and omit vetoed ones. Address book records are
    /// attested separately, in pages, and so are most other records if there are too many for one
    /// attestation.
    #[must_use]
    pub fn attestation(&self, now: &Moment) -> BTreeMap<RecordId, u64> {
        let mut entries = self.reported(now, |record| record.address_kind().is_none());
        if entries.len() > self.main_capacity() {
            let versions = self.version_links().count();
            let actions = entries.len().saturating_sub(versions);

            let urgent =
                self.unlifted_freezes().chain(self.waiting(now).into_iter().map(|id| waiting(&id)));
            let mut suspensions =
                Vec::from_iter(self.suspended(now).map(|suspension| suspension.record));
            suspensions.reverse();
            let urgent = urgent.chain(suspensions).filter_map(|id| Some((id, *entries.get(&id)?)));
            entries = urgent.take(PAGE_RECORDS).collect();

            entries.extend([
                (count_marker(PageKind::Versions), super::pages_for(versions)),
                (count_marker(PageKind::Actions), super::pages_for(actions)),
                (floor_marker(), u64::MAX),
            ]);
        }

        entries.extend(self.address_page_counts());
        entries.insert(marker(), 0);
        entries
    }

    /// Returns the entries of the pages of versions, then of actions. A short history has none.
    pub(super) fn history_pages(&self, now: &Moment) -> [Vec<BTreeMap<RecordId, u64>>; 2] {
        let reported = self.reported(now, |record| record.address_kind().is_none());
        if reported.len() <= self.main_capacity() {
            return Default::default();
        }

        let page = |kind, number, ids: Vec<RecordId>| -> BTreeMap<RecordId, u64> {
            let applied = ids.into_iter().filter_map(|id| Some((id, *reported.get(&id)?)));
            applied.chain([(marker(), 0), (number_marker(kind), number), guard()]).collect()
        };

        let links = Vec::from_iter(self.version_links());
        let mut versions = Vec::new();
        // The last version of the page before.
        let mut before: Option<(RecordId, u64)> = None;
        for (number, links) in (0..u64::MAX).zip(links.chunks(PAGE_RECORDS)) {
            let ids = links.iter().flat_map(|link| [Some(link.id), link.parent]).flatten();
            let ids = ids.chain(before.map(|(id, _)| id)).collect();
            let mut entries = page(PageKind::Versions, number, ids);
            entries.insert(floor_marker(), before.map_or(0, |(_, version)| version));
            versions.push(entries);
            before = links.last().map(|link| (link.id, link.number));
        }

        // The time of the decision keeps a backdated record from shifting the older pages.
        let actions = self.history().filter(|(_, record, _)| record.version().is_none());
        let actions = actions.filter_map(|(id, _, at)| {
            Some((self.accepted(&id)?.1.decided.wall_ms, at.wall_ms, id))
        });
        let mut actions = Vec::from_iter(actions);
        actions.sort_unstable();
        let actions = (0..u64::MAX).zip(actions.chunks(PAGE_RECORDS)).map(|(number, chunk)| {
            page(PageKind::Actions, number, chunk.iter().map(|(.., id)| *id).collect())
        });
        [versions, actions.collect()]
    }

    /// Returns the part of a query to `node` that concerns the history: the records that it need
    /// not send, and those from the pages that this party wants.
    pub(super) fn history_query(
        &self,
        node: u16,
        attestations: &AttestationSet,
        refused: &BTreeSet<RecordId>,
        is_disputed: impl Fn(&RecordId) -> bool,
    ) -> BTreeSet<RecordId> {
        let main = attestations.main().find(|attestation| attestation.node == node);
        let known = self.records().filter(|(_, record, _)| record.address_kind().is_none());
        let mut query: BTreeSet<RecordId> = known.map(|(id, ..)| *id).collect();
        // Unasked, a node sends only records of its main attestation.
        if query.len() > MAX_ENTRIES {
            let listed = query.iter().filter(|id| main.is_some_and(|main| main.mentions(id)));
            query = listed.copied().collect();
        }
        query.extend(refused);
        query.insert(support_marker());

        let lacks = |id: &RecordId| !self.contains(id) && !refused.contains(id);

        // A main attestation that is not complete from version 0 lists only the urgent records.
        if let Some(main) = main.filter(|main| !main.covers_version(0)) {
            let urgent = main.entries.keys().filter(|id| lacks(id)).take(2 * PAGE_RECORDS);
            query.extend(urgent.map(wanted_id));
        }

        // From the pages, ask for the records that a threshold list, and for this node's first
        // others.
        let attestations = attestations.plausible(self);
        let mut of_node = attestations.clone();
        of_node.retain(|attestation| attestation.node == node);
        for kind in PageKind::HISTORY {
            let confirmed = attestations.confirmed(kind, self.cluster().threshold, lacks);
            query.extend(confirmed.iter().take(MAX_WANTED).map(wanted_id));
            let unknown = of_node.first_listed(kind, |id| lacks(id) && !is_disputed(id));
            query.extend(unknown.iter().map(wanted_id));
        }
        query
    }

    /// Returns what the node with this index owes the sender of a query from its history.
    #[must_use]
    pub fn history_answer(
        &self,
        node: u16,
        query: &BTreeSet<RecordId>,
        now: &Moment,
    ) -> HistoryAnswer {
        let vetoed = self.vetoed();
        let pending = self.waiting(now);
        let freezes = BTreeSet::from_iter(self.unlifted_freezes());
        let mut records = self.history_order();
        records.retain(|id| !vetoed.contains(id) && !query.contains(id));
        let (freezes, mut records): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|id| freezes.contains(id));

        let [mut versions, mut actions] = self.history_pages(now);
        if versions.is_empty() && actions.is_empty() {
            return HistoryAnswer { freezes, pages: Vec::new(), records };
        }

        let is_owed = |page: &BTreeMap<RecordId, u64>| {
            query.contains(&support_marker()) && !query.contains(&held_page_id(node, page))
        };
        versions.retain(is_owed);
        actions.retain(is_owed);

        // An action is evaluated under the versions before it. The sender can ask for those only
        // after it has their pages.
        let is_action =
            |id: &RecordId| self.accepted(id).is_some_and(|(record, _)| record.version().is_none());
        records.retain(|id| query.contains(&wanted_id(id)) || pending.contains(id));
        records.retain(|id| versions.is_empty() || !is_action(id));
        records.sort_by_key(is_action);
        versions.append(&mut actions);
        HistoryAnswer { freezes, pages: versions, records }
    }
}
