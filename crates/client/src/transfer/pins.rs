//! The nodes whose closing commitments a client trusts.

use std::collections::BTreeSet;

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_policy::{
    cluster::{ClusterFile, MAX_NODES},
    governance::{Installed, SignedDocument, install},
    intent::SignedIntent,
    internal::transfers::{may_be_strict, verify_closing},
    statement::SignedStatement,
};
use quorate_proto::{internal::closings::TransferClosing, link::Waiver};
use tokio::sync::MutexGuard;

use crate::{connect::Client, error::Error, order::malformed, requests::with_retries};

/// Pinned node identities, for [`Options::node_pins`](crate::Options::node_pins).
///
/// A client with pins reports a transfer as void or failed only if enough pinned nodes have
/// committed never to sign it. Each commitment also names the quorums that its node requires, and
/// counts only if those are reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodePins {
    /// `None` for the nodes of the cluster file.
    identities: Option<BTreeSet<[u8; 32]>>,
    /// The lowest number of commitments that the caller accepts.
    needed: usize,
}

impl NodePins {
    /// Pins the nodes of the client's cluster file, which may include retired nodes and nodes
    /// without quota.
    ///
    /// A closing needs the cluster's threshold of them. Unless a strict rule may apply, a majority
    /// of the quota holders suffices too, if the policy's signatures lead back to the file's first
    /// governors.
    #[must_use]
    pub const fn cluster_file() -> Self {
        Self { identities: None, needed: 1 }
    }

    /// Pins the quota holders' Ed25519 identity keys. A closing needs a majority of them.
    ///
    /// # Errors
    /// [`Fix::Malformed`](crate::Fix::Malformed) unless there are 1 to 32 distinct keys.
    pub fn new(identities: &[[u8; 32]]) -> Result<Self, Error> {
        let distinct = BTreeSet::from_iter(identities.iter().copied());
        if distinct.len() != identities.len() || !(1..=MAX_NODES).contains(&distinct.len()) {
            return Err(malformed(format_args!(
                "node pins must be 1 to {MAX_NODES} distinct identity keys"
            )));
        }
        Ok(Self { needed: majority(distinct.len()), identities: Some(distinct) })
    }

    /// Raises the number of pinned nodes that must have committed. Under a strict rule, require at
    /// least the cluster's threshold, because `needed` hostile nodes can fake a closing.
    ///
    /// # Errors
    /// [`Fix::Malformed`](crate::Fix::Malformed) for a lower number, or one above that of the keys.
    pub fn with_needed(self, needed: usize) -> Result<Self, Error> {
        let most = self.identities.as_ref().map_or(MAX_NODES, BTreeSet::len);
        if !(self.needed..=most).contains(&needed) {
            return Err(malformed(format_args!(
                "node pins must need between {} and {most} commitments",
                self.needed
            )));
        }
        Ok(Self { needed, ..self })
    }

    /// Returns whether the nodes' statements prove that nothing pays under a transfer's key.
    pub(super) async fn verify(
        &self,
        client: &Client,
        transfer: &SignedIntent,
        closing: &TransferClosing,
    ) -> Result<bool, Error> {
        let (id, cluster) = (transfer.digest(), client.cluster());
        if self.is_waived(cluster, &id, closing) {
            return Ok(true);
        }
        let closes = |nodes: &BTreeSet<[u8; 32]>, needed: usize| {
            verify_closing(&id, &closing.commitments, nodes, needed.max(self.needed))
        };
        if let Some(identities) = &self.identities {
            return Ok(closes(identities, self.needed));
        }
        let (nodes, threshold) = (identities(cluster, None), usize::from(cluster.threshold));
        // A threshold of nodes includes an honest one, which names the true quorums.
        if closes(&nodes, threshold) {
            return Ok(true);
        }
        // No policy has fewer quota holders than the threshold.
        if !closes(&nodes, majority(threshold)) {
            return Ok(false);
        }
        let policy = client.fetch_verified_policy().await?;
        Ok(policy.as_ref().map(Installed::document).is_some_and(|policy| {
            let holders = identities(cluster, policy.keepers());
            !may_be_strict(policy, transfer) && closes(&holders, majority(holders.len()))
        }))
    }

    /// Returns whether every known node has given a non-signing commitment, as older nodes do. Such
    /// a commitment covers only its own node's share, so a quorum of them proves nothing.
    fn is_waived(&self, cluster: &ClusterFile, id: &[u8; 32], closing: &TransferClosing) -> bool {
        let waivers = closing.waivers.iter().take(MAX_NODES).filter_map(|it| Waiver::decode(it));
        let waivers = Vec::from_iter(waivers.filter(|waiver| waiver.intent == *id));
        let has_waived = |key: VerifyingKey| {
            waivers.iter().any(|waiver| {
                let digest = waiver.digest(cluster.cluster_id.as_str());
                key.verify_strict(&digest, &Signature::from_bytes(&waiver.signature)).is_ok()
            })
        };
        let mut nodes = identities(cluster, None);
        nodes.extend(self.identities.iter().flatten());
        nodes.len() >= self.needed
            && nodes.iter().all(|node| VerifyingKey::from_bytes(node).is_ok_and(has_waived))
    }
}

impl Client {
    /// Returns the active policy, after verifying each version against the one before it. A
    /// coordinator could otherwise name the nodes that it controls as the quota holders.
    async fn fetch_verified_policy(&self) -> Result<MutexGuard<'_, Option<Installed>>, Error> {
        let active = with_retries(|| self.policy(0)).await?.version;
        let mut latest = self.verified_policy.lock().await;
        let verified = latest.as_ref().map_or(0, |policy| policy.document().version());
        for version in verified.saturating_add(1)..=active {
            let info = with_retries(|| self.policy(version)).await?;
            let signatures = info.signatures.iter().map(|bytes| SignedStatement::decode(bytes));
            let signatures: Vec<_> =
                signatures.collect::<Result<_, _>>().map_err(Error::wrong_answer)?;
            // The signatures have expired since, but were all valid when the last one was made.
            let times = signatures.iter().map(|signed| signed.statement().common().issued_ms);
            let signed_ms = times.max().unwrap_or_default();
            let signed = SignedDocument { document: info.document.to_vec(), signatures };
            let next = install(latest.as_ref(), self.cluster(), &signed, signed_ms);
            *latest = Some(next.map_err(Error::wrong_answer)?);
        }
        Ok(latest)
    }
}

/// Returns the identity keys of the nodes with these indices, or of all nodes.
fn identities(cluster: &ClusterFile, indices: Option<&BTreeSet<u16>>) -> BTreeSet<[u8; 32]> {
    let nodes = cluster.nodes.iter();
    let named = nodes.filter(|node| indices.is_none_or(|indices| indices.contains(&node.index)));
    named.map(|node| node.identity).collect()
}

const fn majority(count: usize) -> usize {
    (count / 2).saturating_add(1)
}
