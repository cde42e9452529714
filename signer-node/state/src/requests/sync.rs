//! Copies earlier idempotency keys to a node that is a new quota holder or has lost its store.
//!
//! An idempotency key must serve only one request. The *quota holders*, the nodes that enforce the
//! rolling limits, ensure this by storing each key with its request in `Table::Names`. A *bucket*
//! is a hash partition of that table. *Witnessed time* is a node's clock that never goes back and
//! never runs faster than real time.
//!
//! The copying node has seen every request since some witnessed time, the *cutoff*. It copies the
//! keys from before the cutoff, page by page, from its *sources*: the other quota holders of that
//! time. Its acknowledgements do not count until the sync is complete.
//!
//! # Invariants
//!
//! 1. **No page is skipped.** A page counts only if it answers the open query to its source, for
//!    the current cutoff, and only once it is durable (`Requests::expects_page`).
//! 2. **Copying never frees a key or gives it to another request.** A key on which two nodes
//!    disagree is blocked for all requests ([`merge_keys`], [`Requests::set_incoming`]).
//! 3. **A source's copy is *full* only if the source knew all keys when it sent each page.** A
//!    source may itself have lost its store (`KeySource::advance`).
//! 4. **The sync completes only if it has the key of every signed request, or if every source that
//!    is not permanently lost has finished** (`KeySyncProgress::is_complete`).

pub mod wire;

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_core::id::NodeId;

use self::wire::{KeyPage, KeyQuery};
use super::Requests;
use super::idempotency::{COPIED, NO_REQUEST, decode_binding, encode_binding};
use crate::effects::Effects;
use crate::governance::Governance;
use crate::id::{IdempotencyKey, RequestDigest};
use crate::limits::LimitState;
use crate::refusal::NodeRefusal;
use crate::rows::{Change, Lookup, Table};
use crate::time::{NowExt as _, TimeSpan, WitnessedTime};

/// The progress of copying one source's idempotency keys.
#[derive(Clone, Copy, Debug, Default)]
struct KeySource {
    /// The bucket at which the next page starts.
    next_bucket: u16,
    /// Set once the last page is durable.
    is_finished: bool,
    /// Set if the source knew all keys when it sent each page so far.
    knew_all_keys: bool,
    /// Set once the source has been asked again from the first page.
    is_restarted: bool,
}

impl KeySource {
    const fn has_sent_full_copy(&self) -> bool {
        self.is_finished && self.knew_all_keys
    }

    fn next_query(&self, cutoff: WitnessedTime) -> Option<KeyQuery> {
        if self.is_finished {
            return None;
        }
        Some(KeyQuery { bucket: self.next_bucket, cutoff_ms: cutoff.as_ms() })
    }

    /// Moves past a durable page (invariant 3).
    ///
    /// If the source completed its own sync between two pages, the earlier pages lack the keys that
    /// it copied. It can now send a full copy, so it is asked again from the first page, once.
    fn advance(&mut self, page: &KeyPage<'_>) {
        let earlier_pages_lack_keys = self.next_bucket > 0 && !self.knew_all_keys;
        if page.knows_all_keys && earlier_pages_lack_keys && !self.is_restarted {
            *self = Self { is_restarted: true, ..Self::default() };
        } else {
            self.next_bucket = page.next_bucket;
            self.is_finished = page.is_last();
            self.knew_all_keys = page.knows_all_keys && !earlier_pages_lack_keys;
        }
    }
}

/// The progress of copying earlier idempotency keys from all sources.
#[derive(Debug, Default)]
pub(crate) struct KeySyncProgress {
    /// The keys to copy are those from before this time; `None` until a sync has started.
    cutoff: Option<WitnessedTime>,
    /// The sources, by node index.
    sources: BTreeMap<u16, KeySource>,
}

impl KeySyncProgress {
    /// Returns whether enough sources have finished (invariant 4).
    ///
    /// Silence does not show that a source is lost: the coordinator can delay its pages. Governors
    /// declare a loss by removing the node from the current quota `holders`, and this node's
    /// operator by naming it in `declared_lost`.
    fn is_complete(&self, holders: Option<&BTreeSet<u16>>, declared_lost: &BTreeSet<u16>) -> bool {
        let is_majority = |count: usize| count.saturating_mul(2) > self.sources.len();
        let is_removed = |index: &u16| holders.is_some_and(|holders| !holders.contains(index));

        // A majority of the quota holders recorded the key of every signed request, so any majority
        // of the sources includes one that recorded it.
        let full_copies =
            self.sources.values().filter(|source| source.has_sent_full_copy()).count();
        if is_majority(full_copies) {
            return true;
        }

        // Otherwise any source may be the only one that still has a key, so all must finish except
        // those that are lost. Removal alone proves no loss, because governors also replace healthy
        // nodes. The operator must confirm it, unless the cluster as a whole has lost its stores:
        // most sources are still quota holders, and yet none has sent a full copy.
        let remaining = self.sources.keys().filter(|index| !is_removed(index)).count();
        let is_total_loss = full_copies == 0 && is_majority(remaining);
        let is_lost =
            |index: &u16| is_removed(index) && (declared_lost.contains(index) || is_total_loss);
        self.sources.iter().all(|(index, source)| source.is_finished || is_lost(index))
    }
}

/// Idempotency keys, each with the digest of its request.
pub type KeyBindings = BTreeMap<IdempotencyKey, RequestDigest>;

/// Decodes the entries of a [`KeyPage`].
pub fn decode_bindings(entries: &[&[u8]]) -> Result<KeyBindings, NodeRefusal> {
    let decode = |entry: &&[u8]| {
        let (key, request) = entry.split_first_chunk()?;
        let request = RequestDigest::from_bytes(request.try_into().ok()?);
        Some((IdempotencyKey::from_bytes(*key), request))
    };
    let bindings: Option<KeyBindings> = entries.iter().map(decode).collect();
    bindings.ok_or_else(|| NodeRefusal::malformed("an idempotency key digest is not 32 bytes"))
}

/// Returns the rows that add a source's idempotency keys to this node's (invariant 2). A key that
/// the two bind to different requests is bound to `NO_REQUEST`, which blocks it.
///
/// Call [`Requests::set_incoming`] first, and wait until all rows queued before it are durable.
pub fn merge_keys(bindings: &KeyBindings, disk: &dyn Lookup) -> Result<Effects, NodeRefusal> {
    let mut rows = Vec::new();
    for (key, &copied) in bindings {
        let stored = disk.lookup(Table::Names, key.as_bytes())?;
        let stored = stored.map(|body| decode_binding(&body)).transpose();
        let request = match stored.map_err(NodeRefusal::internal)? {
            None => copied,
            Some((own, _)) if own == copied || own == NO_REQUEST => continue,
            Some(_) => NO_REQUEST,
        };
        // This node may have released a share for the request before it lost its store.
        let may_be_signed = true;
        let body = encode_binding(&request, may_be_signed);
        rows.push(Change::Put { table: Table::Names, key: key.as_bytes().to_vec(), body });
    }
    Ok(rows.into())
}

impl Requests {
    /// Starts or continues the sync. Returns the unfinished sources, each with its next query;
    /// `None` if no sync is due.
    pub(crate) fn plan_sync(
        &mut self,
        governance: &Governance,
        limits: &LimitState,
        now: Now,
    ) -> Option<Vec<(NodeId, KeyQuery)>> {
        let cutoff = limits.informed_since(now)?;
        // A restored node has no cutoff until peers confirm the restore. A sync that completed for
        // this placeholder would cover every later cutoff too.
        let is_unconfirmed = cutoff == WitnessedTime::MAX;
        if is_unconfirmed || self.knows_all_keys(governance, limits, now) {
            return None;
        }

        if self.sync.cutoff != Some(cutoff) {
            self.sync = KeySyncProgress { cutoff: Some(cutoff), sources: BTreeMap::new() };
        }
        let nodes = self.source_nodes(limits, limits.listed_since(now)?);
        let sources = &mut self.sync.sources;
        // A node that has left the cluster will not answer.
        sources.retain(|index, _| nodes.contains_key(index));

        let queries = nodes.into_iter().filter_map(|(index, node)| {
            let source = sources.entry(index).or_default();
            Some((node, source.next_query(cutoff)?))
        });
        Some(queries.collect())
    }

    /// Returns the other nodes of the cluster that were quota holders just before this one was
    /// listed or restored. The cutoff is later if their list stayed open.
    fn source_nodes(&self, limits: &LimitState, listed_at: WitnessedTime) -> BTreeMap<u16, NodeId> {
        let Some(holders) = limits.holders_at(listed_at - TimeSpan::from_ms(1)) else {
            return BTreeMap::new();
        };
        let nodes = self.local.roster.by_index().map(|(index, node)| (index.get(), node));
        nodes.filter(|(index, node)| holders.contains(index) && *node != self.local.node).collect()
    }

    /// Returns the sources that have not finished.
    pub fn awaited_sources(&self) -> BTreeSet<u16> {
        let awaited = self.sync.sources.iter().filter(|(_, source)| !source.is_finished);
        awaited.map(|(index, _)| *index).collect()
    }

    /// Returns the open query to a node; `None` if it is not a source or has finished.
    pub fn next_query(&self, node: u16) -> Option<KeyQuery> {
        self.sync.sources.get(&node)?.next_query(self.sync.cutoff?)
    }

    /// Returns whether a node's page is the next one (invariant 1). A delayed page of another query
    /// would skip buckets, or lack the keys bound since an earlier cutoff.
    pub(crate) fn expects_page(
        &self,
        limits: &LimitState,
        node: u16,
        page: &KeyPage<'_>,
        now: Now,
    ) -> bool {
        let Some(open_query) = self.next_query(node) else {
            return false;
        };
        let is_cutoff_current = limits.informed_since(now) == self.sync.cutoff;
        let makes_progress = page.is_last() || page.next_bucket > open_query.bucket;
        is_cutoff_current && page.query == open_query && makes_progress
    }

    /// Sets the bindings that are being copied (invariant 2). Until they are replaced, no request
    /// may contradict them, because its row and the copied one would overwrite each other.
    pub fn set_incoming(&mut self, bindings: KeyBindings) {
        self.incoming = bindings;
    }

    /// Records that an expected page of a node is durable.
    pub fn note_page(&mut self, node: u16, page: &KeyPage<'_>) {
        if let Some(source) = self.sync.sources.get_mut(&node) {
            source.advance(page);
        }
    }

    /// Returns the row that marks the sync as complete, or no effects if it is not complete yet.
    /// `declared_lost` has the nodes that this node's operator has declared permanently lost.
    pub fn finish_sync(
        &self,
        limits: &LimitState,
        declared_lost: &BTreeSet<NodeId>,
        now: Now,
    ) -> Effects {
        let holders = limits.holders_at(now.witnessed_time());
        let indices = declared_lost.iter().filter_map(|node| self.local.roster.index(node));
        let declared_lost = indices.map(|index| index.get()).collect();
        if !self.sync.is_complete(holders, &declared_lost) {
            return Effects::default();
        }

        let body = self.sync.cutoff.map_or(0, WitnessedTime::as_ms).to_be_bytes().to_vec();
        vec![Change::Put { table: Table::Names, key: COPIED.to_vec(), body }].into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: KeySource =
        KeySource { next_bucket: 0, is_finished: false, knew_all_keys: false, is_restarted: false };
    const PARTIAL: KeySource = KeySource { is_finished: true, ..SILENT };
    const FULL: KeySource = KeySource { knew_all_keys: true, ..PARTIAL };

    fn is_complete(sources: [KeySource; 3], holders: &[u16], declared_lost: &[u16]) -> bool {
        let set = |indices: &[u16]| indices.iter().copied().collect::<BTreeSet<u16>>();
        let progress = KeySyncProgress {
            cutoff: Some(WitnessedTime::from_ms(1)),
            sources: (1..).zip(sources).collect(),
        };
        progress.is_complete(Some(&set(holders)), &set(declared_lost))
    }

    #[test]
    fn key_sync_needs_a_majority_or_all_remaining_nodes() {
        assert!(is_complete([FULL, FULL, SILENT], &[1, 2, 3], &[]));
        assert!(!is_complete([FULL, SILENT, SILENT], &[1, 2, 3], &[]));
        assert!(is_complete([PARTIAL, PARTIAL, PARTIAL], &[1, 2, 3], &[]));
        assert!(!is_complete([PARTIAL, PARTIAL, SILENT], &[1, 2, 3], &[]));
        assert!(is_complete([PARTIAL, PARTIAL, SILENT], &[1, 2], &[]), "the third is lost");
        assert!(!is_complete([PARTIAL, SILENT, SILENT], &[1, 2], &[]));
        assert!(!is_complete([PARTIAL, SILENT, SILENT], &[1], &[]), "the others may be late");
        assert!(!is_complete([FULL, SILENT, SILENT], &[1, 4], &[]), "the others are only late");
        assert!(!is_complete([SILENT, SILENT, SILENT], &[4], &[]));
    }

    #[test]
    fn key_sync_skips_a_source_that_governors_and_the_operator_declared_lost() {
        assert!(is_complete([FULL, PARTIAL, SILENT], &[1, 2], &[3]));
        assert!(!is_complete([FULL, PARTIAL, SILENT], &[1, 2], &[]));
        assert!(!is_complete([FULL, PARTIAL, SILENT], &[1, 2, 3], &[3]));
    }
}
