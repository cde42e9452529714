//! The public history of a key: its original package and all its certificates. The coordinator
//! gives it to new members, and recovers from the nodes' copies what its store lacks.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    store::{KeyRow, KeyStage, KeyStep},
};
use quorate_core::{
    dkg::DkgCertificate,
    id::{KeyId, PartyIndex},
    keys::PublicKeyPackage,
    roster::{Member, Roster},
};
use quorate_proto::{
    convert::protocol,
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};

use super::sharings::NODE_TIMEOUT;
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key, links::Link};

fn malformed(message: impl Into<String>) -> Failure {
    Failure::new(FailureCode::Malformed, message).hint("see the node's log")
}

/// Returns the public history of a key, for a node that has no record of it.
pub(super) fn history_of(key: &Key) -> v1::Chain {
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

async fn fetch_history(link: &Link, key_id: &KeyId) -> Result<v1::Chain, Failure> {
    let query = v1::ChainQuery { key_id: Bytes::copy_from_slice(key_id.as_bytes()) };
    match link.call(coordinator_frame::Body::ChainQuery(query), NODE_TIMEOUT).await {
        Ok(node_frame::Body::Chain(history)) => Ok(history),
        Ok(_) => Err(malformed("unexpected response type")),
        Err(error) => Err(malformed(error.to_string())),
    }
}

/// Verifies the certificate of a key's generation against its original package.
fn verify_generation(
    cluster: &Roster,
    key_id: &KeyId,
    base: &PublicKeyPackage,
    history: &v1::Chain,
) -> Result<DkgCertificate, Failure> {
    let mut members = Vec::new();
    for (index, node) in base.nodes() {
        let member =
            cluster.get(node).ok_or_else(|| malformed("a holder is not in the cluster file"))?;
        members.push(Member { index: *index, ..*member });
    }
    let roster = Roster::new(members).map_err(|error| malformed(error.to_string()))?;

    let parts: Vec<&[u8]> = history.base_parts.iter().map(AsRef::as_ref).collect();
    let certificate = DkgCertificate::from_parts(&roster, parts)
        .map_err(|error| malformed(format!("the key's certificate is invalid: {error}")))?;
    if certificate.key_id() != base.key_id() || base.key_id() != *key_id {
        return Err(malformed("the certificate belongs to another key"));
    }
    Ok(certificate)
}

impl KeyLifecycle {
    /// Returns whether any of the first `threshold` members to answer reports the key as imported.
    /// One of them is honest, and a false warning is the lesser harm.
    pub(in crate::engine::key_lifecycle) async fn is_reported_imported(
        &self,
        key_id: &KeyId,
        members: &[Arc<Link>],
        threshold: u16,
    ) -> bool {
        let mut answers: FuturesUnordered<_> =
            members.iter().map(|link| fetch_history(link, key_id)).collect();
        let mut denials = 0_u16;
        while denials < threshold
            && let Some(answer) = answers.next().await
        {
            match answer {
                Ok(history) if history.imported => return true,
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
        self.accept_history(&fetch_history(link, key_id).await?).await
    }

    async fn accept_history(self: &Arc<Self>, history: &v1::Chain) -> Result<(), Failure> {
        for certificate in &history.certificates {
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
        let mut by_base: BTreeMap<Bytes, Vec<v1::Chain>> = BTreeMap::new();
        for link in links {
            // Only an original member can attest the original package.
            if let Ok(history) = fetch_history(link, key_id).await
                && let Ok(base) = PublicKeyPackage::decode(&history.base)
                && base.index_of(&link.node()).is_some()
            {
                by_base.entry(history.base.clone()).or_default().push(history);
            }
        }

        let (base, mut histories) = by_base
            .into_iter()
            .max_by_key(|(_, histories)| histories.len())
            .ok_or_else(|| malformed("no node returned the key's history"))?;
        let base = PublicKeyPackage::decode(&base)
            .map_err(|error| malformed(format!("the key's record does not decode: {error}")))?;
        // The package states its own threshold, so require a majority of its members regardless.
        let majority = (base.nodes().len() / 2).saturating_add(1);
        if histories.len() < majority.max(usize::from(self.cluster.threshold)) {
            return Err(malformed("too few nodes returned the same key record"));
        }

        // Try every history, so that one node's additions or omissions cannot block the others.
        histories.sort_by_key(|history| history.certificates.len());
        let imported = histories.iter().any(|history| history.imported);
        let mut result = Ok(());
        for history in &histories {
            if let Err(failure) = self.recover_key(key_id, &base, history, imported).await {
                result = Err(failure);
            } else if let Err(failure) = self.accept_history(history).await {
                result = Err(failure);
            }
        }

        if self.keys.get(key_id).is_some() { Ok(()) } else { result }
    }

    /// Recovers a key from the certificate of its generation.
    async fn recover_key(
        &self,
        key_id: &KeyId,
        base: &PublicKeyPackage,
        history: &v1::Chain,
        imported: bool,
    ) -> Result<(), Failure> {
        let cluster = self.links.roster();
        let certificate = verify_generation(cluster, key_id, base, history)?;
        let request_id = protocol::request_id("key_request", &history.key_request)
            .map_err(|_| malformed("no request id"))?;

        let members = base.nodes().values().filter_map(|node| cluster.index(node));
        let row = KeyRow {
            request_id: *request_id.as_bytes(),
            name: history.name.clone(),
            scheme: base.purpose().as_str().to_owned(),
            threshold: base.params().threshold(),
            stage: KeyStage::Running,
            created_ms: self.held_since(key_id, None),
            package: Bytes::new(),
            parts: BTreeMap::new(),
            nodes: members.map(PartyIndex::get).collect(),
            imported,
        };

        let _one_at_a_time = self.governance.lock_administration().await;
        if self.keys.get(key_id).is_some() || self.ceremonies.needs_no_recovery(&request_id) {
            return Ok(());
        }

        tracing::warn!(name = row.name, "the nodes have a key that the store lacks; recovering it");
        // End a generation that is waiting for nodes which may never reconnect.
        self.ceremonies.close(&request_id);
        if !self.ceremonies.has(&request_id) {
            self.store.add_key(row).await.map_err(from_store)?;
        }

        let parts = certificate.parts().iter().filter_map(|(node, part)| {
            Some((cluster.index(node)?.get(), Bytes::from(part.clone())))
        });
        let steps = [KeyStep::Certify(parts.collect()), KeyStep::Activate(history.base.clone())];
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
