//! The transfers and attempts that this node has seen, in the order of their arrival. A restored
//! coordinator pages through this index to fetch the node's stored copies of them.
//!
//! **A cursor skips only entries that its reader has been given.** It names one entry by position
//! and request id. An index that lacks this entry, because the node was restored or the entry has
//! expired, is read from its start.
//!
//! The index has no rows of its own: it is rebuilt from the announcements at startup.

use std::collections::VecDeque;

use quorate_proto::v1::CopyCursor;

use super::intents::SeenIntent;
use crate::id::{IdempotencyKey, RequestDigest};
use crate::retention::INTENT_RETENTION;

/// An announced transfer, attempt or retry.
#[derive(Clone, Debug)]
pub(super) struct IndexedIntent {
    /// The witnessed time of its arrival in milliseconds, raised to exceed that of the entry
    /// before.
    position: u64,
    pub(super) id: RequestDigest,
    pub(super) key: IdempotencyKey,
}

impl IndexedIntent {
    pub(super) fn cursor(&self) -> CopyCursor {
        let prefix = self.id.as_bytes().first_chunk().copied().unwrap_or_default();
        CopyCursor { position: self.position, id_prefix: i64::from_be_bytes(prefix) }
    }
}

/// The entries whose copies are still kept, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct CopyIndex(VecDeque<IndexedIntent>);

impl CopyIndex {
    /// Appends an entry, and drops those whose copies have expired.
    pub(super) fn push(&mut self, seen: &SeenIntent) {
        let next = self.0.back().map_or(0, |last| last.position.saturating_add(1));
        let position = seen.witnessed_at.as_ms().max(next);
        self.0.push_back(IndexedIntent { position, id: seen.intent, key: seen.key });

        let kept_from = seen.witnessed_at - INTENT_RETENTION;
        let expired = self.0.partition_point(|entry| entry.position < kept_from.as_ms());
        self.0.drain(..expired);
    }

    pub(super) fn contains(&self, cursor: CopyCursor) -> bool {
        self.find(cursor).is_some()
    }

    /// Returns the entries after a cursor, or all of them if the index does not have it.
    pub(super) fn after(&self, cursor: CopyCursor) -> impl Iterator<Item = &IndexedIntent> {
        let skipped = self.find(cursor).map_or(0, |offset| offset.saturating_add(1));
        self.0.iter().skip(skipped)
    }

    fn find(&self, cursor: CopyCursor) -> Option<usize> {
        let offset = self.0.partition_point(|entry| entry.position < cursor.position);
        (self.0.get(offset)?.cursor() == cursor).then_some(offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::{WallTime, WitnessedTime};

    /// Builds an index from request ids and their times of arrival.
    fn index(arrivals: &[(u8, u64)]) -> CopyIndex {
        let mut index = CopyIndex::default();
        for &(id, witnessed_ms) in arrivals {
            index.push(&SeenIntent {
                intent: RequestDigest::from_bytes([id; 32]),
                first_seen: WallTime::ZERO,
                witnessed_at: WitnessedTime::from_ms(witnessed_ms),
                expires_at: WallTime::ZERO,
                key: IdempotencyKey::from_bytes([id; 32]),
                is_raw: false,
            });
        }
        index
    }

    #[test]
    fn a_cursor_skips_only_the_entries_that_its_reader_has() {
        let read = index(&[(1, 10), (9, 20)]);
        let cursor = read.after(CopyCursor::default()).last().unwrap().cursor();
        let after_expiry = 32 * 86_400_000;

        for (case, arrivals, expected) in [
            ("restarted", &[(1, 10), (9, 20), (3, 30)][..], &[3][..]),
            ("same time, and back-dated", &[(1, 10), (9, 20), (3, 20), (2, 5)], &[3, 2]),
            ("rolled back", &[(1, 10), (4, 15), (5, 20)], &[1, 4, 5]),
            ("rebuilt", &[(4, 1), (9, 2)], &[4, 9]),
            ("expired", &[(1, 10), (9, 20), (3, after_expiry)], &[3]),
        ] {
            let listed: Vec<u8> =
                index(arrivals).after(cursor).map(|entry| entry.id.as_bytes()[0]).collect();
            assert_eq!(listed, expected, "{case}");
        }
    }
}
