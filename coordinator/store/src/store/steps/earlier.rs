//! Finds the request that a new one replaces, and the approvals that it may inherit.
//!
//! The *versions* of a payment, such as its fee bumps, share a conflict key. Each names the one that
//! it replaces, its *predecessor*.

use quorate_policy::{
    conflict::ConflictKey, intent::SignedIntent, ledger::EarlierRequest, statement::SignedStatement,
};

use super::{RequestId, StoreError, ledger::View, requests};
use crate::store::Record;

/// Maximum number of versions that are searched for approvals.
const MAX_VERSIONS: usize = 16;

/// Maximum size in bytes of an intent that is sent to nodes with its replacement. Both intents and
/// their approvals must fit one message.
const MAX_INTENT_BYTES: usize = 512 * 1024;

/// The newest earlier version of a request, and the one that has most approvals.
struct Predecessors {
    newest: RequestId,
    most_approved: Option<Record>,
}

fn predecessor_of(record: &Record) -> Option<RequestId> {
    let id = <[u8; 32]>::try_from(record.status.replaces.as_ref()).ok()?;
    Some(RequestId::from_bytes(id))
}

impl View<'_> {
    /// Returns the most approved earlier request that shares a conflict key, and records the newest
    /// as the one replaced.
    pub(super) fn replaced(&self, uses: &[ConflictKey], now_ms: u64) -> Option<EarlierRequest> {
        let digests = Vec::from_iter(uses.iter().map(ConflictKey::digest));
        let found = self.or_on_error(self.find(&digests, now_ms), None)?;
        self.findings.borrow_mut().replaces = Some(found.newest);
        let record = found.most_approved?;
        let signed = SignedIntent::decode(&record.status.signed_intent).ok()?;
        let approvals = record.approvals.iter();
        let approvals = approvals.filter_map(|bytes| SignedStatement::decode(bytes).ok());
        Some(EarlierRequest {
            signed,
            approvals: approvals.collect(),
            first_seen_ms: record.status.created_ms,
        })
    }

    /// Returns the request whose approvals [`Self::replaced`] offers for the reported conflict keys.
    pub(super) fn most_approved_predecessor(
        &self,
        now_ms: u64,
    ) -> Result<Option<RequestId>, StoreError> {
        let found = self.find(&self.findings.borrow().conflict_keys, now_ms)?;
        Ok(found.and_then(|found| found.most_approved).map(|record| record.id))
    }

    fn find(&self, keys: &[[u8; 32]], now_ms: u64) -> Result<Option<Predecessors>, StoreError> {
        let Some(newest) = self.newest_predecessor(keys, now_ms)? else { return Ok(None) };

        let mut most_approved: Option<Record> = None;
        let mut next = Some(newest);
        for _ in 0..MAX_VERSIONS {
            let Some(id) = next else { break };
            let record = match requests::load(self.db, id) {
                // It expired long ago.
                Err(StoreError::Archived { .. }) => break,
                record => record?,
            };
            next = predecessor_of(&record);

            let fits = record.status.signed_intent.len() <= MAX_INTENT_BYTES;
            let has_most = most_approved
                .as_ref()
                .is_none_or(|best| record.approvals.len() > best.approvals.len());
            if fits && has_most {
                most_approved = Some(record);
            }
        }
        Ok(Some(Predecessors { newest, most_approved }))
    }

    fn newest_predecessor(
        &self,
        keys: &[[u8; 32]],
        now_ms: u64,
    ) -> Result<Option<RequestId>, StoreError> {
        for key in keys {
            if let Some(holder) = self.held(key, now_ms)? {
                return Ok(Some(holder.id));
            }
        }
        if keys.is_empty() || self.is_new {
            return Ok(None);
        }

        // Once this request holds the conflict keys itself, only its own record names its
        // predecessor.
        match requests::load(self.db, self.own) {
            Ok(own) => Ok(predecessor_of(&own)),
            Err(StoreError::NotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
