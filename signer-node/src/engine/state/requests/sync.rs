//! Copying the idempotency keys of earlier requests from other nodes.

pub(crate) mod wire;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::NodeId;

use self::wire::{KeyPage, KeyQuery};
use super::Requests;
use super::idempotency::{COPIED, NO_REQUEST, decode_binding, encode_binding};
use crate::clock::Now;
use crate::engine::state::effects::{Effects, Lookup};
use crate::engine::state::governance::Governance;
use crate::engine::state::limits::LimitState;
use crate::failure::Refusal;
use crate::store::{Change, Table};

/// The progress of copying one peer's idempotency keys.
#[derive(Clone, Copy, Debug, Default)]
struct KeySource {
    /// The next bucket to request.
    next: u16,
    is_complete: bool,
    /// Set if the peer knows all keys itself.
    knows: bool,
    /// Set once the peer has been asked again from the start.
    is_restarted: bool,
}

impl KeySource {
    fn next_query(&self, before_ms: u64) -> Option<KeyQuery> {
        (!self.is_complete).then_some(KeyQuery { bucket: self.next, before_ms: Some(before_ms) })
    }
}

/// The progress of copying earlier idempotency keys.
#[derive(Debug, Default)]
pub(crate) struct KeySyncProgress {
    /// The keys to copy are those from before this witnessed time, in milliseconds.
    before_ms: u64,
    /// The quota holders at that time.
    sources: BTreeMap<u16, KeySource>,
}

/// Returns whether enough nodes have sent all their keys.
///
/// More than half suffice if they know all keys. If too few do, because their stores were lost as
/// well, all nodes together know whatever is left. Permanently lost nodes cannot answer: once the
/// policy no longer lists them as `keepers`, the others suffice, unless one of them knows all keys
/// and the rest are merely late.
fn is_sync_complete(sources: &BTreeMap<u16, KeySource>, keepers: Option<&BTreeSet<u16>>) -> bool {
    let sure = sources.values().filter(|source| source.is_complete && source.knows).count();
    if sure.saturating_mul(2) > sources.len() || sources.values().all(|source| source.is_complete) {
        return true;
    }
    let is_left = |index: &u16| keepers.is_some_and(|keepers| keepers.contains(index));
    let left = sources.iter().filter(|(index, _)| is_left(index));
    // Require more than half of all sources; otherwise quota holders that are merely late could be
    // skipped.
    let are_most = left.clone().count().saturating_mul(2) > sources.len();
    let mut left = left.map(|(_, source)| source);
    sure == 0 && are_most && left.all(|source| source.is_complete)
}

/// Idempotency key digests, each with the digest of its request.
pub(crate) type KeyBindings = BTreeMap<[u8; 32], [u8; 32]>;

/// Decodes the entries of a [`KeyPage`].
pub(crate) fn decode_bindings(names: &[&[u8]]) -> Result<KeyBindings, Refusal> {
    let bindings = names.iter().map(|pair| {
        pair.split_first_chunk::<32>()
            .and_then(|(name, request)| Some((*name, <[u8; 32]>::try_from(request).ok()?)))
            .ok_or_else(|| Refusal::malformed("an idempotency key digest is not 32 bytes"))
    });
    bindings.collect()
}

/// Returns the rows that add a peer's idempotency keys to this node's. A key that the two bind to
/// different requests is bound to none.
///
/// Call [`Requests::set_incoming`] first, and wait until all rows queued before it are durable.
pub(crate) fn merge_keys(bindings: &KeyBindings, disk: &dyn Lookup) -> Result<Effects, Refusal> {
    let mut new = Vec::new();
    for (name, &request) in bindings {
        let known = disk.lookup(Table::Names, name)?;
        let known = known.map(|body| decode_binding(&body)).transpose();
        let request = match known.map_err(Refusal::internal)? {
            None => request,
            Some((known, _)) if known == request || known == NO_REQUEST => continue,
            Some(_) => NO_REQUEST,
        };
        new.push(Change::Put {
            table: Table::Names,
            key: name.to_vec(),
            body: encode_binding(&request, true),
        });
    }
    Ok(new.into())
}

impl Requests {
    /// Returns the peers to ask for keys, each with its next query; `None` if no sync is due.
    pub(crate) fn plan_sync(
        &mut self,
        governance: &Governance,
        limits: &LimitState,
        now: Now,
    ) -> Option<Vec<(NodeId, KeyQuery)>> {
        // A restored node does not know the cutoff time until it is confirmed; keys copied earlier
        // would count as complete forever.
        let missing = self.informed_since(limits, now).filter(|since_ms| *since_ms < u64::MAX);
        let before_ms = missing.filter(|_| !self.knows_all_keys(governance, limits, now))?;
        if self.sync.before_ms != before_ms {
            self.sync = KeySyncProgress { before_ms, sources: BTreeMap::new() };
        }
        let keepers = limits.quota_holders().at(before_ms.saturating_sub(1)).cloned();
        let keepers = keepers.unwrap_or_default();
        let local = &self.local;
        let others = local.roster.by_index();
        let others: BTreeMap<u16, NodeId> = others
            .filter(|(index, node)| keepers.contains(&index.get()) && *node != local.node)
            .map(|(index, node)| (index.get(), node))
            .collect();
        let sources = &mut self.sync.sources;
        // A node that has left the cluster will not answer.
        sources.retain(|index, _| others.contains_key(index));
        let asked = others.into_iter().filter_map(|(index, node)| {
            let source = sources.entry(index).or_default();
            Some((node, source.next_query(before_ms)?))
        });
        Some(asked.collect())
    }

    /// Returns the nodes that have not sent all their keys.
    pub(crate) fn awaited_sources(&self) -> BTreeSet<u16> {
        let awaited = self.sync.sources.iter().filter(|(_, source)| !source.is_complete);
        awaited.map(|(node, _)| *node).collect()
    }

    /// Returns the next query for a node, unless it is no source or has sent all its keys.
    pub(crate) fn next_query(&self, node: u16) -> Option<KeyQuery> {
        self.sync.sources.get(&node)?.next_query(self.sync.before_ms)
    }

    /// Returns whether a page answers the open query to a node and makes progress. A delayed page of
    /// another query would skip buckets, or lack the keys bound since an earlier cutoff.
    pub(crate) fn expects_page(
        &self,
        limits: &LimitState,
        node: u16,
        page: &KeyPage<'_>,
        now: Now,
    ) -> bool {
        self.informed_since(limits, now) == Some(self.sync.before_ms)
            && self.next_query(node).is_some_and(|asked| {
                page.query.is_none_or(|answered| answered == asked)
                    && (page.next == 0 || page.next > asked.bucket)
            })
    }

    /// Sets the bindings that are being copied. Until they are replaced, no request may contradict
    /// them, because its row and the copied one would overwrite each other.
    pub(crate) fn set_incoming(&mut self, bindings: KeyBindings) {
        self.incoming = bindings;
    }

    /// Notes that a node's page is durable.
    pub(crate) fn note_page(&mut self, node: u16, page: &KeyPage<'_>) {
        if let Some(source) = self.sync.sources.get_mut(&node) {
            // A peer that completes its own sync between two pages sent the earlier ones without
            // the keys that it copied, so it is asked once more from the start. Not so an older
            // peer: a duplicate of its last page would pass for the whole answer.
            let knows = page.knows && (source.next == 0 || source.knows);
            *source = if page.knows && !knows && page.query.is_some() && !source.is_restarted {
                KeySource { is_restarted: true, ..KeySource::default() }
            } else {
                KeySource { next: page.next, is_complete: page.next == 0, knows, ..*source }
            };
        }
    }

    /// Returns the row that completes the sync; no effects until enough nodes have sent all their
    /// keys.
    pub(crate) fn finish_sync(
        &self,
        limits: &LimitState,
        lost: &BTreeSet<NodeId>,
        now: Now,
    ) -> Effects {
        let keepers = limits.quota_holders().at(now.witnessed_ms);
        // A quota holder counts as lost only if both this node's operator and the policy say so.
        // All others must then answer.
        let lost = lost.iter().filter_map(|node| self.local.roster.index(node));
        let mut gone: BTreeSet<u16> = lost.map(|index| index.get()).collect();
        gone.retain(|index| keepers.is_some_and(|keepers| !keepers.contains(index)));
        let mut sources = self.sync.sources.iter();
        let rest_is_complete =
            sources.all(|(index, source)| source.is_complete || gone.contains(index));
        if !rest_is_complete && !is_sync_complete(&self.sync.sources, keepers) {
            return Effects::default();
        }
        let body = self.sync.before_ms.to_be_bytes().to_vec();
        vec![Change::Put { table: Table::Names, key: COPIED.to_vec(), body }].into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_sync_needs_a_majority_or_all_remaining_nodes() {
        let source = |is_complete, knows| KeySource { is_complete, knows, ..KeySource::default() };
        let (knows, lost, silent) = (source(true, true), source(true, false), source(false, false));
        let told = |sources: [KeySource; 3], keepers: &[u16]| {
            let keepers = keepers.iter().copied().collect();
            is_sync_complete(&(1..).zip(sources).collect(), Some(&keepers))
        };
        assert!(told([knows, knows, silent], &[1, 2, 3]));
        assert!(!told([knows, silent, silent], &[1, 2, 3]));
        assert!(told([lost, lost, lost], &[1, 2, 3]));
        assert!(!told([lost, lost, silent], &[1, 2, 3]));
        assert!(told([lost, lost, silent], &[1, 2]), "the third is lost for good");
        assert!(!told([lost, silent, silent], &[1, 2]));
        assert!(!told([lost, silent, silent], &[1]), "the others may be late");
        assert!(!told([knows, silent, silent], &[1, 4]), "the others are only late");
        assert!(!told([silent, silent, silent], &[4]));
    }
}
