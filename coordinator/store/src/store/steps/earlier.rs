//! Finds the request that a new one replaces, and the approvals that it may inherit.

use quorate_policy::{
    conflict::ConflictKey, intent::SignedIntent, ledger::EarlierRequest, statement::SignedStatement,
};

use super::{RequestId, StoreError, ledger::View, requests};
use crate::store::Record;

/// Maximum number of versions that are searched for approvals.
const VERSIONS: usize = 16;

/// Maximum size in bytes of an intent that is sent to nodes with its replacement. Both intents and
/// their approvals must fit one message.
const MAX_INTENT: usize = 512 * 1024;

/// The newest earlier version of a request, and the one that has most approvals.
struct Predecessors {
    newest: RequestId,
    approved: Option<Record>,
}

fn replaced_by(record: &Record) -> Option<RequestId> {
    let id = <[u8; 32]>::try_from(record.status.replaces.as_ref()).ok()?;
    Some(RequestId::from_bytes(id))
}

impl View<'_> {
    /// Returns the most approved earlier request that shares a conflict key, and records the newest
    /// as the one replaced.
    pub(super) fn replaced(&self, uses: &[ConflictKey], now_ms: u64) -> Option<EarlierRequest> {
        let digests = Vec::from_iter(uses.iter().map(ConflictKey::digest));
        let found = self.or_full(self.find(&digests, now_ms), None)?;
        self.replaces.replace(Some(found.newest));
        let record = found.approved?;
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
        let found = self.find(&self.conflict_keys.borrow(), now_ms)?;
        Ok(found.and_then(|found| found.approved).map(|record| record.id))
    }

    fn find(&self, uses: &[[u8; 32]], now_ms: u64) -> Result<Option<Predecessors>, StoreError> {
        if uses.is_empty() {
            return Ok(None);
        }

        let mut newest = None;
        for key in uses {
            newest = self.held(key, now_ms)?;
            if newest.is_some() {
                break;
            }
        }

        // Once this request holds the conflict keys itself, only its own record names its
        // predecessor.
        let newest = match newest {
            Some((id, _)) => Some(id),
            None if self.is_new => None,
            None => match requests::load(self.db, self.own) {
                Ok(own) => replaced_by(&own),
                Err(StoreError::NotFound) => None,
                Err(error) => return Err(error),
            },
        };
        let Some(newest) = newest else {
            return Ok(None);
        };

        let (mut next, mut approved) = (Some(newest), None::<Record>);
        for _ in 0..VERSIONS {
            let Some(id) = next else { break };
            let record = match requests::load(self.db, id) {
                // It expired long ago.
                Err(StoreError::Archived { .. }) => break,
                record => record?,
            };
            next = replaced_by(&record);
            let best = approved.as_ref().map_or(0, |best| best.approvals.len());
            let fits = record.status.signed_intent.len() <= MAX_INTENT;
            if fits && (approved.is_none() || record.approvals.len() > best) {
                approved = Some(record);
            }
        }

        Ok(Some(Predecessors { newest, approved }))
    }
}
