//! Accepts the certificates of new sharings by the same rules as the nodes, and stores them.
//!
//! Anyone who knows the previous sharing can verify a certificate, so its source does not matter.

use std::{sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    store::SharingRow,
};
use quorate_core::{
    id::KeyId,
    known::Known,
    lineage::{Learned, LineageRefusal},
    reshare::Certificate,
};
use quorate_proto::v1::{Failure, FailureCode};

use super::{EpochAndAttempt, delivery::reported_sharing};
use crate::{clock, engine::key_lifecycle::KeyLifecycle, error::malformed};

/// Timeout for a node to store a certificate or return a key's history.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(10);

fn invalid_certificate(error: impl core::fmt::Display) -> Failure {
    malformed(format!("the certificate is invalid: {error}"))
}

fn refused_certificate(refusal: &LineageRefusal) -> Failure {
    let hint = match refusal {
        LineageRefusal::Gap { .. } => "send the intermediate certificates first",
        _ => "follow docs/runbooks/key-fork.md",
    };
    Failure::new(FailureCode::Stale, refusal.to_string()).hint(hint)
}

impl KeyLifecycle {
    /// Processes a certificate. One that is already known, or older, changes nothing.
    ///
    /// # Errors
    /// `MALFORMED` if it is invalid, `STALE` if it does not continue the key's known lineage.
    pub(super) async fn accept_certificate(self: &Arc<Self>, bytes: &Bytes) -> Result<(), Failure> {
        let key_id = Certificate::key_of(bytes).map_err(invalid_certificate)?;
        let key = self.keys.get(&key_id).ok_or_else(unknown)?;
        // Every holder sends the certificate, so duplicates are common.
        let last = key.lineage.chain().last();
        if last.is_some_and(|last| last.encode() == *bytes) {
            return Ok(());
        }

        let known = Known::NOTHING.roster(self.links.roster()).package(&key.package);
        let certificate = Certificate::decode_known(bytes, &known).map_err(invalid_certificate)?;
        let sharing = certificate.sharing();

        let key_lock =
            Arc::clone(self.operations.certificate_locks.lock().entry(key_id).or_default());
        let _one_at_a_time = key_lock.lock().await;
        // Another certificate may have changed the key during the wait.
        let key = self.keys.get(&key_id).ok_or_else(unknown)?;

        let since_ms = self.held_since(&key_id, Some(sharing.epoch_and_attempt()));
        let (key, learned) = match key.learn(certificate, since_ms) {
            Ok(learned) => learned,
            Err(refusal) => {
                self.report_refusal(&key, bytes, &refusal).await;
                return Err(refused_certificate(&refusal));
            }
        };
        if matches!(learned, Learned::Known | Learned::Behind) {
            return Ok(());
        }

        let row = SharingRow {
            key_id: *key_id.as_bytes(),
            epoch: sharing.epoch.0,
            attempt: sharing.attempt.0,
            certificate: bytes.clone(),
            at_ms: since_ms,
        };
        self.store.add_sharing(row).await.map_err(from_store)?;

        if matches!(learned, Learned::Activated(_)) {
            tracing::warn!(key = %key.row.name, sharing = %sharing, "the shares of a key have been replaced");
            let key = Arc::new(key);
            self.keys.insert(Arc::clone(&key));
            self.distribute_sharing(&key);
        } else {
            // Certified on a side branch, which a later certificate may continue.
            self.keys.insert(Arc::new(key));
        }
        Ok(())
    }

    /// Returns the median of the times since which nodes report holding a sharing (any sharing, for
    /// `None`), or now. The next refresh is scheduled from it, even if the coordinator has lost its
    /// store.
    pub(super) fn held_since(&self, key_id: &KeyId, sharing: Option<EpochAndAttempt>) -> u64 {
        let links = self.links.all();
        let mut times_ms: Vec<u64> = links
            .iter()
            .filter(|link| sharing.is_none() || reported_sharing(link, key_id) == sharing)
            .filter_map(|link| link.of_key(key_id, |state| Some(state.since_ms)))
            .filter(|since_ms| *since_ms != 0)
            .collect();
        times_ms.sort_unstable();

        let now_ms = clock::now_ms();
        let median_ms = times_ms.get(times_ms.len() / 2);
        median_ms.map_or(now_ms, |median_ms| now_ms.min(*median_ms))
    }
}
