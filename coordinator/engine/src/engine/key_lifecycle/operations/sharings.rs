//! Certified sharings: accepts them by the same rules as the nodes, stores them, and delivers them
//! to every node concerned.
//!
//! Anyone who knows the previous sharing can verify a certificate, so its source does not matter. A
//! node erases an old share only when it has the certificate, so delivery is retried.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    log,
    store::{KeyRow, KeyStage, KeyStep, SharingRow},
};
use quorate_core::{
    dkg::DkgCertificate,
    id::{Attempt, Epoch, KeyId},
    keys::PublicKeyPackage,
    known::Known,
    lineage::{Learned, LineageRefusal},
    reshare::Certificate,
    roster::{Member, Roster},
};
use quorate_proto::{
    convert::protocol,
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};

use super::refuse;
use crate::{
    clock,
    engine::key_lifecycle::KeyLifecycle,
    keys::Key,
    links::{CallError, Link},
};

/// Timeout for a node to store a certificate or return a key's history.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a node resharing many keys gets to acknowledge its own certificate, before it is sent
/// another node's copy.
const OWN_CERTIFICATE_GRACE: Duration = Duration::from_secs(1);

fn malformed(message: String) -> Failure {
    refuse(FailureCode::Malformed, message, "see the node's log")
}

/// Returns the sharing that a node's status reports for a key.
pub(super) fn reported_sharing(link: &Link, key_id: &KeyId) -> Option<(Epoch, Attempt)> {
    link.of_key(key_id, |key| {
        let sharing = key.sharing.as_ref()?;
        Some((Epoch(sharing.epoch), Attempt(sharing.attempt)))
    })
}

impl KeyLifecycle {
    /// Processes a certificate. One that is already known, or older, changes nothing.
    ///
    /// # Errors
    /// `MALFORMED` if it is invalid, `STALE` if it does not continue the key's known lineage.
    pub(super) async fn accept_certificate(self: &Arc<Self>, bytes: &Bytes) -> Result<(), Failure> {
        let invalid = |error: &dyn core::fmt::Display| {
            let message = format!("the certificate is invalid: {error}");
            refuse(
                FailureCode::Malformed,
                message,
                "correct the input; resending it unchanged will fail",
            )
        };

        let key_id = Certificate::key_of(bytes).map_err(|error| invalid(&error))?;
        let key = self.keys.get(&key_id).ok_or_else(unknown)?;
        // Every holder sends the certificate, so duplicates are common.
        let last = key.lineage.chain().last();
        if last.is_some_and(|last| last.encode() == *bytes) {
            return Ok(());
        }

        let known = Known::NOTHING.roster(self.links.roster()).package(&key.package);
        let certificate = Certificate::decode_known(bytes, &known);
        let certificate = certificate.map_err(|error| invalid(&error))?;
        let sharing = certificate.sharing();

        let turn = {
            let mut turns = self.operations.certificate_locks.lock();
            Arc::clone(turns.entry(key_id).or_default())
        };
        let _one_at_a_time = turn.lock().await;
        let key = self.keys.get(&key_id).ok_or_else(unknown)?;

        let since_ms = self.held_since(&key_id, Some(sharing.epoch_and_attempt()));
        let (key, learned) = match key.learn(certificate, since_ms) {
            Ok(learned) => learned,
            Err(refusal) => {
                self.report_refusal(&key, &refusal).await;
                if matches!(refusal, LineageRefusal::Conflict { .. })
                    && self.is_new_conflict(&key_id, None)
                {
                    self.broadcast_conflict(&key_id, bytes);
                }
                let hint = match refusal {
                    LineageRefusal::Gap { .. } => "send the intermediate certificates first",
                    _ => "follow docs/runbooks/key-fork.md",
                };
                return Err(refuse(FailureCode::Stale, refusal.to_string(), hint));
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
            log::warn!(key = %key.row.name, sharing = %sharing, "the shares of a key have been replaced");
            self.activate_sharing(key);
        } else {
            // Certified on a side branch, which a later certificate may continue.
            self.keys.insert(Arc::new(key));
        }
        Ok(())
    }

    /// Returns the median of the times since which nodes report holding a sharing (any sharing, for
    /// `None`), or now. The next refresh is scheduled from it, even if the coordinator has lost its
    /// store.
    fn held_since(&self, key_id: &KeyId, place: Option<(Epoch, Attempt)>) -> u64 {
        let links = self.links.all();
        let holders =
            links.iter().filter(|link| place.is_none() || reported_sharing(link, key_id) == place);
        let said = holders.filter_map(|link| {
            link.of_key(key_id, |key| (key.since_ms != 0).then_some(key.since_ms))
        });
        let mut said: Vec<u64> = said.collect();
        said.sort_unstable();
        let now_ms = clock::now_ms();
        said.get(said.len() / 2).map_or(now_ms, |said_ms| now_ms.min(*said_ms))
    }

    /// Activates a new sharing for signing, and sends its certificate to the nodes.
    fn activate_sharing(self: &Arc<Self>, key: Key) {
        let key = Arc::new(key);
        self.keys.insert(Arc::clone(&key));
        for link in self.links.all() {
            let (lifecycle, key) = (Arc::clone(self), Arc::clone(&key));
            let makes_it = self.is_in_batch_attempt(
                &key.id(),
                key.sharing().epoch_and_attempt(),
                link.index(),
            );
            self.tasks.spawn(async move {
                if makes_it {
                    let acked = lifecycle.await_ack(&key, link.index());
                    let _late = tokio::time::timeout(OWN_CERTIFICATE_GRACE, acked).await;
                }
                lifecycle.update_node(&link, &key).await;
                lifecycle.signing.refill(&key, &link);
            });
        }
    }

    /// Waits until a node has acknowledged the certificate of the key's sharing.
    async fn await_ack(&self, key: &Key, number: u16) {
        let key_id = key.id();
        loop {
            let more = self.operations.acked(&key_id).notified();
            if self.sharing_at(&key_id, number) >= Some(key.sharing().epoch_and_attempt()) {
                return;
            }
            more.await;
        }
    }

    /// Records a conflict. Returns whether it was not yet reported since the process started.
    fn is_new_conflict(&self, key_id: &KeyId, node: Option<u16>) -> bool {
        self.operations.reported_conflicts.lock().insert((*key_id, node))
    }

    /// Sends every node a certificate that conflicts with the active one. Each verifies it and
    /// stops using the key.
    fn broadcast_conflict(self: &Arc<Self>, key_id: &KeyId, certificate: &Bytes) {
        for link in self.links.all() {
            let activate = v1::Activate {
                key_id: Bytes::copy_from_slice(key_id.as_bytes()),
                certificate: certificate.clone(),
                ..Default::default()
            };
            self.tasks.spawn(async move {
                let body = coordinator_frame::Body::Activate(activate);
                if let Err(error) = link.call(body, NODE_TIMEOUT).await {
                    log::warn!(node = link.index(), %error, "the node returned an error for a conflicting certificate");
                }
            });
        }
    }

    /// Raises an alert, once, for a node that has stopped using a key because of conflicting
    /// sharings.
    pub(super) async fn alert_key_stopped(&self, key_id: &KeyId, key: &Key, node: u16) {
        if !self.is_new_conflict(key_id, Some(node)) {
            return;
        }
        log::error!(key = %key.row.name, node, "alert: a node has two conflicting certified sharings and has stopped signing with the key");
        let detail = serde_json::json!({
            "what": "conflict",
            "key": hex::encode(key_id),
            "node": node,
        });
        let noted = self.store.note("alert", None, detail, clock::now_ms());
        if let Err(error) = noted.await {
            log::error!(%error, "failed to store an alert");
        }
    }

    async fn report_refusal(&self, key: &Key, refusal: &LineageRefusal) {
        let is_due = match refusal {
            LineageRefusal::Conflict { .. } => true,
            LineageRefusal::Fork { .. } | LineageRefusal::Unproven { .. } => {
                let alerts = self.operations.refusal_alerts.lock();
                let mut alerts = alerts;
                alerts.insert(key.id(), key.sharing()) != Some(key.sharing())
            }
            _ => false,
        };
        if !is_due {
            return;
        }
        log::error!(key = %key.row.name, %refusal, "alert: a certificate conflicts with the key's lineage; follow docs/runbooks/key-fork.md");
        let detail = serde_json::json!({
            "what": "contradicting certificate",
            "key": hex::encode(key.id()),
            "why": refusal.to_string(),
        });
        if let Err(error) = self.store.note("alert", None, detail, clock::now_ms()).await {
            log::error!(%error, "failed to store an alert");
        }
    }

    /// Returns the nodes that have acknowledged the certificate of this sharing or a later one.
    pub(super) fn acked(&self, key_id: &KeyId, place: (Epoch, Attempt)) -> BTreeSet<u32> {
        let roster = self.links.roster();
        let numbers = roster.by_index().map(|(index, _)| index.get());
        numbers
            .filter(|number| self.sharing_at(key_id, *number).is_some_and(|at| at >= place))
            .map(u32::from)
            .collect()
    }

    /// Returns a node's latest sharing of a key, from its acknowledgements and its status.
    fn sharing_at(&self, key_id: &KeyId, number: u16) -> Option<(Epoch, Attempt)> {
        let acks = self.operations.acks.lock();
        let acked = acks.get(&(*key_id, number)).copied();
        let told = self.links.get(number).and_then(|link| reported_sharing(&link, key_id));
        acked.max(told)
    }

    pub(super) fn record_ack(&self, key_id: &KeyId, number: u16, sharing: Option<&v1::Sharing>) {
        let Some(sharing) = sharing else { return };
        if let Some(link) = self.links.get(number) {
            link.note_acknowledged(key_id, sharing);
        }
        let place = (Epoch(sharing.epoch), Attempt(sharing.attempt));
        let mut acks = self.operations.acks.lock();
        let known = acks.entry((*key_id, number)).or_insert(place);
        *known = place.max(*known);
        self.operations.acked(key_id).notify_waiters();
    }

    /// Sends a node the certificates it lacks, oldest first. Skips nodes without a record of the
    /// key.
    pub(super) async fn update_node(&self, link: &Link, key: &Key) {
        if let Some(place) = self.sharing_at(&key.id(), link.index())
            && !self.send_sharing_certificates(link, key, place).await
        {
            self.repair_node(link, key).await;
        }
    }

    /// Like [`Self::update_node`], for a node that reports a missing certificate. Discards its
    /// acknowledgements and sends all certificates from its own epoch on, in case it is on a side
    /// branch. If that is not enough, it is on a deeper fork and gets the whole chain.
    pub(super) async fn repair_node(&self, link: &Link, key: &Key) {
        self.operations.acks.lock().remove(&(key.id(), link.index()));
        let (epoch, _) = reported_sharing(link, &key.id()).unwrap_or_default();
        let below = (epoch.min(key.sharing().epoch), Attempt(0));
        let origin = (Epoch(0), Attempt(0));
        if !self.send_sharing_certificates(link, key, below).await && below != origin {
            self.send_sharing_certificates(link, key, origin).await;
        }
    }

    /// Sends the certificates after `place`. Returns false if the node refused one because it lacks
    /// the predecessor.
    async fn send_sharing_certificates(
        &self,
        link: &Link,
        key: &Key,
        place: (Epoch, Attempt),
    ) -> bool {
        let key_id = key.id();
        let missing = key.above(place);
        if missing.is_empty() {
            return true;
        }

        let entry = (key_id, link.index());
        let free = self.operations.deliveries.lock().insert(entry);
        if !free {
            return true;
        }

        let mut known = true;
        for certificate in missing {
            let sharing = certificate.sharing();
            let activate = v1::Activate {
                key_id: Bytes::copy_from_slice(key_id.as_bytes()),
                certificate: certificate.encode().into(),
                epoch: sharing.epoch.0,
                attempt: sharing.attempt.0,
                parts: Vec::new(),
            };
            let body = coordinator_frame::Body::Activate(activate);
            match link.call(body, NODE_TIMEOUT).await {
                Ok(node_frame::Body::ReshareProgress(progress)) => {
                    self.record_ack(&key_id, link.index(), progress.sharing.as_ref());
                }
                Ok(_) => break,
                Err(error) => {
                    log::warn!(node = link.index(), key = %key.row.name, %error, "failed to send a certificate; will retry");
                    known = !matches!(&error, CallError::Refused(failure, _) if failure.code() == FailureCode::NeedCertificate);
                    break;
                }
            }
        }

        self.operations.deliveries.lock().remove(&entry);
        known
    }

    /// Returns the public history of a key, for a node that has no record of it.
    pub(super) fn history_of(&self, key: &Key) -> v1::Chain {
        let chain = key.lineage.chain().iter();
        v1::Chain {
            key_id: Bytes::copy_from_slice(key.id().as_bytes()),
            base: key.row.package.clone(),
            base_parts: key.row.parts.values().cloned().collect(),
            certificates: chain.map(|certificate| certificate.encode().into()).collect(),
            name: key.row.name.clone(),
            key_request: Bytes::copy_from_slice(&key.row.request_id),
            imported: key.row.imported,
        }
    }

    async fn fetch_history(&self, link: &Link, key_id: &KeyId) -> Result<v1::Chain, Failure> {
        let query = v1::ChainQuery { key_id: Bytes::copy_from_slice(key_id.as_bytes()) };
        let answer = link.call(coordinator_frame::Body::ChainQuery(query), NODE_TIMEOUT).await;
        match answer {
            Ok(node_frame::Body::Chain(chain)) => Ok(chain),
            Ok(_) => Err(malformed("unexpected response type".to_owned())),
            Err(error) => Err(malformed(error.to_string())),
        }
    }

    /// Returns whether any of the first `threshold` members to answer reports the key as imported.
    /// One of them is honest, and a false warning is the lesser harm.
    pub(in crate::engine::key_lifecycle) async fn is_reported_imported(
        &self,
        key_id: &KeyId,
        members: &[Arc<Link>],
        threshold: u16,
    ) -> bool {
        let mut answers: FuturesUnordered<_> =
            members.iter().map(|link| self.fetch_history(link, key_id)).collect();
        let mut denials = 0_u16;
        while denials < threshold
            && let Some(answer) = answers.next().await
        {
            match answer {
                Ok(chain) if chain.imported => return true,
                Ok(_) => denials = denials.saturating_add(1),
                Err(_) => {}
            }
        }
        false
    }

    /// Fetches missing certificates from a node that is ahead, because the store is an older copy
    /// or a certificate never reached the coordinator.
    pub(super) async fn catch_up_from(
        self: &Arc<Self>,
        link: &Link,
        key_id: &KeyId,
    ) -> Result<(), Failure> {
        let chain = self.fetch_history(link, key_id).await?;
        for certificate in &chain.certificates {
            self.accept_certificate(certificate).await?;
        }
        Ok(())
    }

    /// Recovers a key that the store lacks because it was lost or is an older copy. The key's
    /// public package is trusted only if more than half of the original members return the same
    /// one, and only with a certificate from all of them.
    pub(super) async fn recover_unknown_key(
        self: &Arc<Self>,
        key_id: &KeyId,
        links: &[Arc<Link>],
    ) -> Result<(), Failure> {
        let mut shown: BTreeMap<Bytes, Vec<v1::Chain>> = BTreeMap::new();
        for link in links {
            if let Ok(chain) = self.fetch_history(link, key_id).await {
                let base = PublicKeyPackage::decode(&chain.base);
                // Only an original member can attest the original package.
                if base.is_ok_and(|base| base.index_of(&link.node()).is_some()) {
                    shown.entry(chain.base.clone()).or_default().push(chain);
                }
            }
        }

        let most = shown.into_iter().max_by_key(|(_, chains)| chains.len());
        let (base, mut chains) =
            most.ok_or_else(|| malformed("no node returned the key's history".to_owned()))?;
        let base = PublicKeyPackage::decode(&base)
            .map_err(|error| malformed(format!("the key's record does not decode: {error}")))?;
        // The package states its own threshold, so require a majority of its members regardless.
        let enough = (base.nodes().len() / 2).saturating_add(1);
        if chains.len() < enough.max(usize::from(self.cluster.threshold)) {
            return Err(malformed("too few nodes returned the same key record".to_owned()));
        }

        // Try every history, so that one node's additions or omissions cannot block the others.
        chains.sort_by_key(|chain| chain.certificates.len());
        let imported = chains.iter().any(|chain| chain.imported);
        let mut last = Ok(());
        for chain in &chains {
            let taken = self.recover_key(key_id, &base, chain, imported).await;
            if taken.is_err() {
                last = taken;
                continue;
            }
            for certificate in &chain.certificates {
                if let Err(failure) = self.accept_certificate(certificate).await {
                    last = Err(failure);
                    break;
                }
            }
        }

        if self.keys.get(key_id).is_some() { Ok(()) } else { last }
    }

    /// Recovers a key from the certificate of its generation.
    async fn recover_key(
        &self,
        key_id: &KeyId,
        base: &PublicKeyPackage,
        chain: &v1::Chain,
        imported: bool,
    ) -> Result<(), Failure> {
        let cluster = self.links.roster();
        let members = base.nodes().iter().map(|(index, node)| {
            let member = cluster.get(node).copied();
            member.map(|member| (cluster.index(node), Member { index: *index, ..member }))
        });
        let members: Option<Vec<_>> = members.collect();
        let members =
            members.ok_or_else(|| malformed("a holder is not in the cluster file".to_owned()))?;
        let roster = Roster::new(members.iter().map(|(_, member)| *member))
            .map_err(|error| malformed(error.to_string()))?;

        let parts: Vec<&[u8]> = chain.base_parts.iter().map(AsRef::as_ref).collect();
        let certificate = DkgCertificate::from_parts(&roster, parts)
            .map_err(|error| malformed(format!("the key's certificate is invalid: {error}")))?;
        if certificate.key_id() != base.key_id() || base.key_id() != *key_id {
            return Err(malformed("the certificate belongs to another key".to_owned()));
        }

        let request_id = protocol::request_id("key_request", &chain.key_request);
        let request_id = request_id.map_err(|_| malformed("no request id".to_owned()))?;
        let numbers: Vec<u16> = members
            .iter()
            .filter_map(|(number, _)| number.map(quorate_core::id::PartyIndex::get))
            .collect();
        let parts = certificate.parts().iter().filter_map(|(node, part)| {
            Some((cluster.index(node)?.get(), Bytes::from(part.clone())))
        });

        let row = KeyRow {
            request_id: *request_id.as_bytes(),
            name: chain.name.clone(),
            scheme: base.purpose().as_str().to_owned(),
            threshold: base.params().threshold(),
            stage: KeyStage::Running,
            created_ms: self.held_since(key_id, None),
            package: Bytes::new(),
            parts: BTreeMap::new(),
            nodes: numbers,
            imported,
        };

        let _one_at_a_time = self.governance.lock_administration().await;
        if self.keys.get(key_id).is_some() || self.ceremonies.needs_no_recovery(&request_id) {
            return Ok(());
        }

        log::warn!(name = row.name, "the nodes have a key that the store lacks; recovering it");
        // End a generation that is waiting for nodes which may never reconnect.
        self.ceremonies.close(&request_id);
        if !self.ceremonies.has(&request_id) {
            self.store.add_key(row).await.map_err(from_store)?;
        }

        let steps = [KeyStep::Certify(parts.collect()), KeyStep::Activate(chain.base.clone())];
        for step in steps {
            let row = self.store.step_key(*request_id.as_bytes(), step, clock::now_ms());
            let row = row.await.map_err(from_store)?;
            if let Some(key) = Key::read(&row).map_err(from_store)? {
                self.keys.insert(Arc::new(key));
            }
            self.ceremonies.record(row);
        }
        Ok(())
    }
}
