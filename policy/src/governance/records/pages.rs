//! Attestation and replication of governance records in pages.
//!
//! A *record* is a signed decision, such as a policy version or a freeze. A *party* (a node or the
//! coordinator) replicates them by sending queries to nodes.
//!
//! An *attestation* (`GovernanceAttestation`) is a node's signed map from record ids to acceptance
//! times. A *query* is a list of ids. Both carry other data under derived ids that name no record.
//! A *marker* is such an id with a fixed meaning. `marker()` says that a record's own id is listed
//! only once it is applied; a pending record is listed as `waiting(id)`. An attestation's `said_ms`
//! is its signing time.
//!
//! Address book additions and removals are not listed in a node's *main* attestation, and neither
//! is a long `history` (all other records). They are listed in further attestations, *pages*, in
//! the order in which the node accepted them, so that old pages do not change. Marker entries give
//! each page its number, and the main attestation the number of pages.
//!
//! A query cannot list every record that its sender has. It lists the pages that the sender holds,
//! and the records from them that it wants; see [`RecordSet::query`].

#[cfg(not(quorate_node_only))]
mod batch;
mod history;

use core::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[cfg(not(quorate_node_only))]
pub use self::batch::AttestedBatch;
pub use self::history::{HistoryAnswer, export_cursor};
use super::attestation::{marker, waiting};
use super::{GovernanceAttestation, RecordSet};
use crate::base::digest::{self, Hasher, Tag};
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::rules::document::address_book::record::RecordKind;

/// The number of records in a page, and the most that a party reads from one message.
const PAGE_RECORDS: usize = 1_024;

/// The maximum number of address pages of each kind for one node, and the most pages of the history
/// that a party keeps beyond the size of its own.
const MAX_PAGES: u64 = 512;

/// The maximum number of records of one kind with a threshold of attestations in one query.
const MAX_WANTED: usize = 4 * PAGE_RECORDS;

/// The number of pages that a party reads beyond those that an honest node certainly has.
const PAGES_AHEAD: u64 = 2;

/// The kind of records in a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PageKind {
    /// Policy versions.
    Versions,
    /// Governance actions and restrictions.
    Actions,
    Address(RecordKind),
}

impl PageKind {
    const HISTORY: [Self; 2] = [Self::Versions, Self::Actions];
    const REMOVALS: Self = Self::Address(RecordKind::Removal);
    const ADDITIONS: Self = Self::Address(RecordKind::Addition);
    /// The order in which a page's kind is tested. The history must come first: its pages also have
    /// the number marker of additions, with an invalid number, so that older builds discard them.
    const ALL: [Self; 4] = [Self::Versions, Self::Actions, Self::REMOVALS, Self::ADDITIONS];

    const fn name(self) -> &'static str {
        match self {
            Self::Versions => "versions",
            Self::Actions => "actions",
            Self::Address(kind) => kind.first_line(),
        }
    }

    /// The entries of a page that name no record.
    fn markers(self) -> [RecordId; 4] {
        [marker(), number_marker(self), number_marker(Self::ADDITIONS), history::floor_marker()]
    }

    /// Checks a page's number and size. The small constants leave space for markers.
    const fn is_valid(self, number: u64, entries: usize) -> bool {
        match self {
            // Each version may come with its parent.
            Self::Versions => entries <= 2 * PAGE_RECORDS + 5,
            Self::Actions => entries <= PAGE_RECORDS + 3,
            Self::Address(_) => number < MAX_PAGES && entries <= PAGE_RECORDS + 2,
        }
    }
}

/// The kind and number of a page; `None` for a main attestation.
type AttestationPageId = Option<(PageKind, u64)>;

/// The number of pages that list this many records.
fn pages_for(records: usize) -> u64 {
    u64::try_from(records.div_ceil(PAGE_RECORDS)).unwrap_or(u64::MAX)
}

fn derived_id(purpose: &str, kind: PageKind) -> RecordId {
    let fields = [purpose.as_bytes(), kind.name().as_bytes()];
    RecordId::from_bytes(digest::hash(Tag::ATTESTATION_PAGE, &fields))
}

/// The entry whose value is a page's number.
fn number_marker(kind: PageKind) -> RecordId {
    derived_id("number", kind)
}

/// The entry of a main attestation whose value is the number of pages.
fn count_marker(kind: PageKind) -> RecordId {
    derived_id("count", kind)
}

/// The id by which a query shows that its sender can read address pages.
fn support_marker() -> RecordId {
    derived_id("supported", PageKind::ADDITIONS)
}

/// The id by which a query shows that its sender holds a node's page.
fn held_page_id(node: u16, entries: &BTreeMap<RecordId, u64>) -> RecordId {
    let hasher = Hasher::new(Tag::ATTESTATION_PAGE).number(node.into()).count(entries.len());
    let add =
        |hasher: Hasher, (id, at_ms): (&RecordId, &u64)| hasher.field(id.as_bytes()).number(*at_ms);
    RecordId::from_bytes(entries.iter().fold(hasher, add).finish())
}

/// The id by which a query asks for a record: its bitwise complement.
fn wanted_id(id: &RecordId) -> RecordId {
    RecordId::from_bytes(id.as_bytes().map(|byte| !byte))
}

impl GovernanceAttestation {
    fn page(&self) -> AttestationPageId {
        let number = |kind| Some((kind, *self.entries.get(&number_marker(kind))?));
        PageKind::ALL.into_iter().find_map(number)
    }

    /// Returns whether this is a page, not a node's main attestation.
    #[must_use]
    pub fn is_page(&self) -> bool {
        self.page().is_some()
    }

    /// Returns whether this main attestation shows that its node no longer has an older page,
    /// because it has lost its store.
    fn outdates(&self, kind: PageKind, number: u64, page: &Self) -> bool {
        page.said_ms < self.said_ms
            && self.entries.get(&count_marker(kind)).is_none_or(|count| *count <= number)
    }
}

#[derive(Clone, Debug)]
struct HeldAttestation {
    attestation: Arc<GovernanceAttestation>,
    /// The result of [`held_page_id`].
    id: RecordId,
}

/// The newest main attestation and the newest pages of each node. It checks no signatures.
#[derive(Clone, Debug, Default)]
pub struct AttestationSet(BTreeMap<(AttestationPageId, u16), HeldAttestation>);

impl Extend<GovernanceAttestation> for AttestationSet {
    fn extend<I: IntoIterator<Item = GovernanceAttestation>>(&mut self, all: I) {
        for attestation in all {
            let key = (attestation.page(), attestation.node);
            let is_valid =
                |(kind, number)| PageKind::is_valid(kind, number, attestation.entries.len());
            if key.0.is_none_or(is_valid) {
                let id = held_page_id(attestation.node, &attestation.entries);
                self.insert(key, HeldAttestation { attestation: Arc::new(attestation), id });
            }
        }
    }
}

impl FromIterator<GovernanceAttestation> for AttestationSet {
    fn from_iter<I: IntoIterator<Item = GovernanceAttestation>>(all: I) -> Self {
        let mut set = Self::default();
        set.extend(all);
        set
    }
}

impl AttestationSet {
    fn insert(&mut self, key: (AttestationPageId, u16), new: HeldAttestation) {
        let said_ms = new.attestation.said_ms;
        if self.0.get(&key).is_none_or(|known| known.attestation.said_ms <= said_ms) {
            self.0.insert(key, new);
        }
    }

    /// Adds the attestations that are at least as new as the known ones, and drops outdated pages.
    pub fn merge(&mut self, other: &Self) {
        for (key, new) in &other.0 {
            self.insert(*key, new.clone());
        }

        let main: BTreeMap<u16, _> =
            self.main().map(|main| (main.node, Arc::clone(main))).collect();
        self.0.retain(|(page, node), held| match (*page, main.get(node)) {
            (Some((kind, number)), Some(main)) => !main.outdates(kind, number, &held.attestation),
            _ => true,
        });
    }

    /// Drops the pages that are far beyond this party's own, which bounds the memory that a
    /// malicious node can fill. Real pages come into range as the party accepts the earlier ones.
    pub fn drop_distant_pages(&mut self, records: &RecordSet) {
        let limit = records.page_count(PageKind::Versions).saturating_add(MAX_PAGES);
        self.0.retain(|(page, _), _| page.is_none_or(|(_, number)| number < limit));
    }

    /// Keeps only the attestations that satisfy a predicate.
    pub fn retain(&mut self, keep: impl Fn(&GovernanceAttestation) -> bool) {
        self.0.retain(|_, held| keep(&held.attestation));
    }

    /// All attestations: the main ones, then the pages of the history, of removals and of
    /// additions.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<GovernanceAttestation>> {
        self.0.values().map(|held| &held.attestation)
    }

    /// Returns the pages that the sender of a query does not hold.
    pub fn unheld_pages<'a>(
        &'a self,
        query: &'a BTreeSet<RecordId>,
    ) -> impl Iterator<Item = &'a Arc<GovernanceAttestation>> {
        let pages = self.0.iter().filter(|((page, _), _)| page.is_some());
        let owed = pages
            .filter(|(_, held)| query.contains(&support_marker()) && !query.contains(&held.id));
        owed.map(|(_, held)| &held.attestation)
    }

    /// Returns ids that change whenever a node attests other records.
    #[must_use]
    pub fn contents(&self) -> Vec<RecordId> {
        self.0.values().map(|held| held.id).collect()
    }

    /// The main attestations.
    pub fn main(&self) -> impl Iterator<Item = &Arc<GovernanceAttestation>> {
        self.0.iter().take_while(|((page, _), _)| page.is_none()).map(|(_, held)| &held.attestation)
    }

    fn pages(&self, kind: PageKind) -> impl Iterator<Item = &GovernanceAttestation> {
        let all = self
            .0
            .iter()
            .filter(move |((page, _), _)| page.is_some_and(|(page_kind, _)| page_kind == kind));
        all.map(|(_, held)| &*held.attestation)
    }

    /// Returns a copy without the pages that are far beyond both this party's own and those of a
    /// threshold of nodes. A malicious node can make up a million entries, which must not cost time
    /// in every query. Real pages come into range as the party accepts the earlier ones.
    #[must_use]
    pub fn plausible(&self, records: &RecordSet) -> Self {
        let limits =
            BTreeMap::from(PageKind::ALL.map(|kind| (kind, self.page_limit(kind, records))));
        let mut kept = self.clone();
        kept.0.retain(|(page, _), _| {
            page.is_none_or(|(kind, number)| limits.get(&kind).is_some_and(|limit| number < *limit))
        });
        kept
    }

    /// Returns the number of pages of a kind that [`Self::plausible`] keeps for each node.
    fn page_limit(&self, kind: PageKind, records: &RecordSet) -> u64 {
        // The keys ascend, so each node's highest page number is inserted last.
        let mut counts = BTreeMap::new();
        for (page, node) in self.0.keys() {
            if let Some((page_kind, number)) = page
                && *page_kind == kind
            {
                counts.insert(*node, number.saturating_add(1));
            }
        }
        let mut counts: Vec<u64> = counts.into_values().collect();
        counts.sort_unstable();

        // At least one of the `threshold` nodes with the most pages is honest.
        let rank = usize::from(records.cluster().threshold).saturating_sub(1);
        let honest = counts.into_iter().nth_back(rank).unwrap_or_default();
        honest.max(records.page_count(kind)).saturating_add(PAGES_AHEAD)
    }

    /// Returns the first records of a kind that each node lists. Each node has its own allowance,
    /// so that made-up records cannot crowd out real ones.
    fn first_listed(&self, kind: PageKind, include: impl Fn(&RecordId) -> bool) -> Vec<RecordId> {
        let markers = kind.markers();
        let mut by_node: BTreeMap<u16, Vec<RecordId>> = BTreeMap::new();
        for page in self.pages(kind) {
            let listed = by_node.entry(page.node).or_default();
            let left = PAGE_RECORDS.saturating_sub(listed.len());
            let ids = page.entries.keys().filter(|id| !markers.contains(id) && include(id));
            listed.extend(ids.take(left));
        }
        by_node.into_values().flatten().collect()
    }

    /// Returns the additions that at least `threshold` nodes list, in the order of one node's
    /// pages.
    #[must_use]
    pub fn confirmed_additions(
        &self,
        threshold: u16,
        include: impl Fn(&RecordId) -> bool,
    ) -> Vec<RecordId> {
        self.confirmed(PageKind::ADDITIONS, threshold, include)
    }

    /// Returns the records of a kind that at least `threshold` nodes list.
    fn confirmed(
        &self,
        kind: PageKind,
        threshold: u16,
        include: impl Fn(&RecordId) -> bool,
    ) -> Vec<RecordId> {
        let markers = kind.markers();
        let mut nodes = BTreeMap::<_, BTreeSet<u16>>::new();
        let mut confirmed = Vec::new();
        for page in self.pages(kind) {
            for id in page.entries.keys().filter(|id| !markers.contains(id) && include(id)) {
                let nodes = nodes.entry(id).or_default();
                if nodes.insert(page.node) && nodes.len() == usize::from(threshold) {
                    confirmed.push(*id);
                }
            }
        }
        confirmed
    }
}

impl RecordSet {
    /// The entries of the main attestation that count this party's address pages.
    fn address_page_counts(&self) -> impl Iterator<Item = (RecordId, u64)> {
        let kinds = RecordKind::ALL.map(PageKind::Address);
        let counts = kinds.map(|kind| (count_marker(kind), self.page_count(kind)));
        counts.into_iter().filter(|(_, pages)| *pages > 0)
    }

    /// The number of this party's pages; for the history, an upper bound.
    fn page_count(&self, kind: PageKind) -> u64 {
        pages_for(match kind {
            PageKind::Versions | PageKind::Actions => self.records().count(),
            PageKind::Address(RecordKind::Addition) => self.address_index().additions().len(),
            PageKind::Address(RecordKind::Removal) => self.address_index().removals().len(),
        })
    }

    /// Returns the entries of this party's main attestation, then those of all its pages.
    #[must_use]
    pub fn attestations(&self, now: &Moment) -> Vec<BTreeMap<RecordId, u64>> {
        let pages = RecordKind::ALL.into_iter().flat_map(|kind| self.attestation_pages(kind, now));
        let history = self.history_pages(now).into_iter().flatten();
        core::iter::once(self.attestation(now)).chain(history).chain(pages).collect()
    }

    /// Returns the entries of this party's attestation pages for one kind of record.
    #[must_use]
    pub fn attestation_pages(
        &self,
        kind: RecordKind,
        now: &Moment,
    ) -> Vec<BTreeMap<RecordId, u64>> {
        let index = self.address_index();
        let report = |id: &RecordId| {
            if index.vetoed().contains(id) {
                return None;
            }
            let (_, acceptance) = self.accepted(id)?;
            let is_waiting = index.addition(id).is_some_and(|addition| addition.is_waiting(now));
            Some((if is_waiting { waiting(id) } else { *id }, acceptance.at().wall_ms))
        };

        let page = |(number, ids): (u64, &[RecordId])| {
            let markers = [(marker(), 0), (number_marker(PageKind::Address(kind)), number)];
            ids.iter().filter_map(report).chain(markers).collect()
        };
        (0..MAX_PAGES).zip(index.ids(kind).chunks(PAGE_RECORDS)).map(page).collect()
    }

    /// Returns the ids of all accepted records in the order of replication: other records by time,
    /// because later ones depend on earlier ones, then removals, then additions.
    #[must_use]
    pub fn replication_order(&self) -> Vec<RecordId> {
        let addresses = RecordKind::ALL.into_iter().flat_map(|kind| self.address_index().ids(kind));
        self.history_order().into_iter().chain(addresses).collect()
    }

    /// Returns the ids of a query to a node. They change as long as replication makes progress.
    /// The arguments are those of [`Self::address_query`].
    #[must_use]
    pub fn query(
        &self,
        node: u16,
        attestations: &AttestationSet,
        refused: &BTreeSet<RecordId>,
        is_disputed: impl Fn(&RecordId) -> bool,
    ) -> Vec<RecordId> {
        let mut query = self.history_query(node, attestations, refused, &is_disputed);
        query.extend(self.address_query(attestations, refused, is_disputed));
        query.into_iter().collect()
    }

    /// Returns the part of a query that concerns the address book: all pages that this party
    /// holds, and the address records in them that it lacks and has not `refused`.
    ///
    /// An addition with too few attestations cannot be accepted. It is requested only until it
    /// `is_disputed`: its text is needed to raise a [`Disagreement`](super::Disagreement).
    #[must_use]
    pub fn address_query(
        &self,
        attestations: &AttestationSet,
        refused: &BTreeSet<RecordId>,
        is_disputed: impl Fn(&RecordId) -> bool,
    ) -> Vec<RecordId> {
        let pages = attestations.0.iter().filter(|((page, _), _)| page.is_some());
        let mut query: BTreeSet<RecordId> = pages.map(|(_, page)| page.id).collect();
        query.insert(support_marker());

        // A removal can only block, so it is requested even if only one node lists it.
        let attestations = attestations.plausible(self);
        let index = self.address_index();
        let lacks = |id: &RecordId| !self.contains(id) && !refused.contains(id);
        query.extend(attestations.first_listed(PageKind::REMOVALS, lacks).iter().map(wanted_id));

        // A page lists a waiting addition under a derived id.
        let derived = LazyCell::new(|| {
            BTreeSet::from_iter(index.additions().iter().map(|addition| waiting(&addition.record)))
        });
        let lacks = |id: &RecordId| lacks(id) && !derived.contains(id);
        let confirmed = attestations.confirmed_additions(self.cluster().threshold, lacks);
        query.extend(confirmed.iter().take(MAX_WANTED).map(wanted_id));

        let is_unknown =
            |id: &RecordId| lacks(id) && !is_disputed(id) && !index.is_named_by_removal(id);
        let unknown = attestations.first_listed(PageKind::ADDITIONS, is_unknown);
        query.extend(unknown.iter().map(wanted_id));
        query.into_iter().collect()
    }

    /// Returns what the node with this index owes the sender of a query, for one kind of record:
    /// the entries of the pages that the sender does not hold, and the records that it wants,
    /// waiting ones last.
    #[must_use]
    pub fn address_answer(
        &self,
        (node, kind): (u16, RecordKind),
        query: &BTreeSet<RecordId>,
        now: &Moment,
    ) -> (Vec<BTreeMap<RecordId, u64>>, Vec<RecordId>) {
        if !query.contains(&support_marker()) {
            return (Vec::new(), Vec::new());
        }

        let mut pages = self.attestation_pages(kind, now);
        pages.retain(|page| !query.contains(&held_page_id(node, page)));

        let index = self.address_index();
        let mut records = index.ids(kind);
        records.retain(|id| query.contains(&wanted_id(id)) && !index.vetoed().contains(id));
        if kind == RecordKind::Addition {
            let pending = index.waiting(*now).map(|addition| addition.record);
            records.extend(pending.filter(|id| query.contains(&wanted_id(&waiting(id)))));
        }
        (pages, records)
    }
}
