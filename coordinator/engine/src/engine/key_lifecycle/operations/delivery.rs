//! Delivers the certificates of sharings to the nodes, and tracks their acknowledgements.
//!
//! A node erases an old share only when it has the certificate, so delivery is retried.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_core::{
    id::{Attempt, Epoch, KeyId},
    reshare::Certificate,
};
use quorate_proto::v1::{self, FailureCode, coordinator_frame, node_frame};
use tokio::sync::{Notify, futures::Notified};

use super::{EpochAndAttempt, sharings::NODE_TIMEOUT};
use crate::{engine::key_lifecycle::KeyLifecycle, keys::Key, links::Link};

/// Time that a node resharing many keys gets to acknowledge its own certificate, before it is sent
/// another node's copy.
const OWN_CERTIFICATE_GRACE: Duration = Duration::from_secs(1);

/// The state of delivery, by key and node.
#[derive(Debug)]
pub(super) struct Deliveries {
    in_progress: Mutex<BTreeSet<(KeyId, u16)>>,
    /// The latest sharing whose certificate the node has acknowledged as durable.
    acks: Mutex<BTreeMap<(KeyId, u16), EpochAndAttempt>>,
    /// Indexed by the first byte of the key id, to limit spurious wakeups.
    ack_signals: Box<[Notify; 256]>,
}

impl Deliveries {
    pub(super) fn new() -> Self {
        Self {
            in_progress: Mutex::default(),
            acks: Mutex::default(),
            ack_signals: Box::new(core::array::from_fn(|_| Notify::new())),
        }
    }

    /// Resolves when a node may have acknowledged a certificate of this key.
    pub(super) fn next_ack(&self, key_id: &KeyId) -> Notified<'_> {
        self.ack_signal(key_id).notified()
    }

    #[expect(clippy::indexing_slicing, reason = "the array has an entry for every byte value")]
    fn ack_signal(&self, key_id: &KeyId) -> &Notify {
        let [first, ..] = key_id.as_bytes();
        &self.ack_signals[usize::from(*first)]
    }
}

/// The outcome of sending certificates to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    Complete,
    /// Another task is sending them.
    InProgress,
    /// The node refused one because it lacks the certificate before it.
    PredecessorMissing,
    /// Reconciliation will try again.
    Failed,
}

/// Returns the sharing that a node's status reports for a key.
pub(super) fn reported_sharing(link: &Link, key_id: &KeyId) -> Option<EpochAndAttempt> {
    link.of_key(key_id, |state| {
        let sharing = state.sharing.as_ref()?;
        Some((Epoch(sharing.epoch), Attempt(sharing.attempt)))
    })
}

impl KeyLifecycle {
    /// Sends the certificate of a key's new sharing to every node, in the background.
    pub(super) fn distribute_sharing(self: &Arc<Self>, key: &Arc<Key>) {
        for link in self.links.all() {
            let builds_own_certificate = self.is_in_batch_attempt(key, link.index());
            let lifecycle = Arc::clone(self);
            let key = Arc::clone(key);
            self.tasks.spawn(async move {
                if builds_own_certificate {
                    let acked = lifecycle.await_ack(&key, link.index());
                    let _timed_out = tokio::time::timeout(OWN_CERTIFICATE_GRACE, acked).await;
                }
                lifecycle.update_node(&link, &key).await;
                lifecycle.signing.refill(&key, &link);
            });
        }
    }

    /// Waits until a node has acknowledged the certificate of the key's sharing.
    async fn await_ack(&self, key: &Key, number: u16) {
        loop {
            let next_ack = self.operations.deliveries.next_ack(&key.id());
            if self.has_acknowledged(key, number) {
                return;
            }
            next_ack.await;
        }
    }

    /// Returns the nodes that have acknowledged the key's sharing or a later one.
    pub(super) fn acknowledging_nodes(&self, key: &Key) -> BTreeSet<u32> {
        let numbers = self.links.roster().by_index().map(|(index, _)| index.get());
        numbers.filter(|number| self.has_acknowledged(key, *number)).map(u32::from).collect()
    }

    fn has_acknowledged(&self, key: &Key, number: u16) -> bool {
        self.sharing_at(&key.id(), number) >= Some(key.sharing().epoch_and_attempt())
    }

    /// Returns a node's latest sharing of a key, from its acknowledgements and its status.
    fn sharing_at(&self, key_id: &KeyId, number: u16) -> Option<EpochAndAttempt> {
        let acked = self.operations.deliveries.acks.lock().get(&(*key_id, number)).copied();
        let reported = self.links.get(number).and_then(|link| reported_sharing(&link, key_id));
        acked.max(reported)
    }

    pub(super) fn record_ack(&self, key_id: &KeyId, number: u16, sharing: Option<&v1::Sharing>) {
        let Some(sharing) = sharing else { return };
        if let Some(link) = self.links.get(number) {
            link.note_acknowledged(key_id, sharing);
        }

        let deliveries = &self.operations.deliveries;
        let mut acks = deliveries.acks.lock();
        let latest = acks.entry((*key_id, number)).or_default();
        *latest = (Epoch(sharing.epoch), Attempt(sharing.attempt)).max(*latest);
        deliveries.ack_signal(key_id).notify_waiters();
    }

    /// Sends a node the certificates it lacks, oldest first. Skips nodes without a record of the
    /// key.
    pub(super) async fn update_node(&self, link: &Link, key: &Key) {
        if let Some(latest) = self.sharing_at(&key.id(), link.index())
            && self.deliver(link, key, latest).await == Delivery::PredecessorMissing
        {
            self.repair_node(link, key).await;
        }
    }

    /// Like [`Self::update_node`], for a node that reports a missing certificate. Discards its
    /// acknowledgements and sends all certificates from its own epoch on, in case it is on a side
    /// branch. If that is not enough, it is on a deeper fork and gets the whole chain.
    pub(super) async fn repair_node(&self, link: &Link, key: &Key) {
        self.operations.deliveries.acks.lock().remove(&(key.id(), link.index()));

        let (epoch, _) = reported_sharing(link, &key.id()).unwrap_or_default();
        let epoch_start = (epoch.min(key.sharing().epoch), Attempt(0));
        let origin = (Epoch(0), Attempt(0));
        let delivery = self.deliver(link, key, epoch_start).await;
        if delivery == Delivery::PredecessorMissing && epoch_start != origin {
            self.deliver(link, key, origin).await;
        }
    }

    /// Sends a node the certificates after a sharing, unless another task is sending it some.
    async fn deliver(&self, link: &Link, key: &Key, after: EpochAndAttempt) -> Delivery {
        let certificates = key.certificates_after(after);
        if certificates.is_empty() {
            return Delivery::Complete;
        }

        let in_progress = &self.operations.deliveries.in_progress;
        if !in_progress.lock().insert((key.id(), link.index())) {
            return Delivery::InProgress;
        }
        let delivery = self.send_in_order(link, key, &certificates).await;
        in_progress.lock().remove(&(key.id(), link.index()));
        delivery
    }

    async fn send_in_order(
        &self,
        link: &Link,
        key: &Key,
        certificates: &[&Certificate],
    ) -> Delivery {
        let key_id = key.id();
        for certificate in certificates {
            let sharing = certificate.sharing();
            let activate = v1::Activate {
                key_id: Bytes::copy_from_slice(key_id.as_bytes()),
                certificate: certificate.encode().into(),
                epoch: sharing.epoch.0,
                attempt: sharing.attempt.0,
                parts: Vec::new(),
            };

            match link.call(coordinator_frame::Body::Activate(activate), NODE_TIMEOUT).await {
                Ok(node_frame::Body::ReshareProgress(progress)) => {
                    self.record_ack(&key_id, link.index(), progress.sharing.as_ref());
                }
                Ok(_) => return Delivery::Failed,
                Err(error) => {
                    tracing::warn!(node = link.index(), key = %key.row.name, %error, "failed to send a certificate; will retry");
                    if error.is_refusal(FailureCode::NeedCertificate) {
                        return Delivery::PredecessorMissing;
                    }
                    return Delivery::Failed;
                }
            }
        }
        Delivery::Complete
    }
}
