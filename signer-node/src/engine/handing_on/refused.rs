//! The cache of refused governance records.

use std::collections::BTreeSet;

use policy::records::RecordId;

use super::MAX_RECORDS;

/// The records that one peer has shown and this node has refused. They are not requested again.
#[derive(Debug, Default)]
pub(super) struct RefusedRecords(BTreeSet<RecordId>);

impl RefusedRecords {
    pub(super) fn ids(&self) -> impl Iterator<Item = &RecordId> {
        self.0.iter()
    }

    /// Notes the refusals of one answer. A deferred version may need records that the cache kept
    /// out of that answer, so the cache is emptied and the next answer has them all at once. If
    /// the version stays deferred, every second answer still has room for other records.
    pub(super) fn note(&mut self, refused: impl Iterator<Item = RecordId>, has_deferred: bool) {
        if has_deferred && !self.0.is_empty() {
            self.0.clear();
        } else {
            let room = MAX_RECORDS.saturating_sub(self.0.len());
            self.0.extend(refused.take(room));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deferred_version_has_refused_records_requested_again() {
        let mut cache = RefusedRecords::default();
        let mut cached_after = |refused: u8, has_deferred| {
            let id = RecordId::from_bytes([refused; 32]);
            cache.note([id].into_iter(), has_deferred);
            cache.ids().count()
        };
        assert_eq!(cached_after(1, false), 1);
        assert_eq!(cached_after(2, false), 2);
        assert_eq!(cached_after(3, true), 0);
        assert_eq!(cached_after(1, true), 1);
    }
}
