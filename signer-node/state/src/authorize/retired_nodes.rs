//! Keeps retired nodes, which the policy has permanently excluded, out of decisions.
//!
//! **Nothing that a retired node has signed counts, whatever its date**, because whoever has a lost
//! node's identity key would choose the date. This covers its confirmations of a key's public
//! record, and its *acknowledgements*: the signed first-seen times from which a request's delay is
//! measured.

use std::collections::BTreeSet;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{self, FailureCode};

use crate::State;
use crate::effects::PeerTimes;
use crate::id::RequestDigest;
use crate::refusal::NodeRefusal;
use crate::time::WallTime;

impl<S> State<S> {
    /// Returns the nodes that the policy in force has retired.
    pub fn retired_nodes(&self, now: Now) -> Vec<NodeId> {
        let retired = self.governance.book().retired_nodes(&now.into()).into_iter();
        retired
            .filter_map(|index| self.local.roster.node_id(PartyIndex::new(index).ok()?))
            .collect()
    }

    /// Refuses to sign or to share a key with a retired node.
    pub fn check_not_retired(
        &self,
        now: Now,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), NodeRefusal> {
        let retired = self.retired_nodes(now);
        let found = nodes.into_iter().find(|node| retired.contains(node));
        let Some(index) = found.and_then(|node| self.local.roster.index(&node)) else {
            return Ok(());
        };

        let message = format!("node {} is retired", index.get());
        Err(NodeRefusal::new(FailureCode::NotAuthorised, message, "choose other nodes"))
    }

    /// Returns the public record of a request's key. A node that does not know the key accepts the
    /// `shown` record if enough nodes have confirmed it.
    pub fn public_key_of(
        &self,
        now: Now,
        signed: &SignedIntent,
        sharing: Option<&v1::Sharing>,
        shown: Option<&v1::KeyRecord>,
    ) -> Result<PublicKeyPackage, NodeRefusal> {
        let retired = self.governance.book().retired_nodes(&now.into());
        self.keyring.public_key_of(signed, sharing, shown, &retired)
    }

    /// Returns the nodes that may sign with a key from now on, whose non-signing commitments a refund
    /// requires. The signed key record does not identify the members, so a node without a share
    /// requires all others that are not retired.
    pub fn possible_signers(&self, now: Now, public: &PublicKeyPackage) -> BTreeSet<NodeId> {
        if self.keyring.contains_key(&public.key_id()) {
            return public.nodes().values().copied().collect();
        }
        let retired = self.retired_nodes(now);
        let others = self.local.roster.nodes().filter(|node| *node != self.local.node);
        others.filter(|node| !retired.contains(node)).collect()
    }

    /// Returns the time at which a request was first seen, by this node or by enough others.
    pub(super) fn first_seen(
        &self,
        now: Now,
        request: &RequestDigest,
        acknowledgements: &[Bytes],
        public: &PublicKeyPackage,
        peer_times: &mut PeerTimes,
    ) -> Option<WallTime> {
        let digest = request.as_bytes();
        let own = self.requests.own_first_seen(now, digest);
        own.or_else(|| self.acknowledged_time(now, digest, acknowledgements, public, peer_times))
    }

    /// Returns the time at which enough other nodes first saw a request or an approval.
    pub(super) fn acknowledged_time(
        &self,
        now: Now,
        digest: &[u8; 32],
        acknowledgements: &[Bytes],
        public: &PublicKeyPackage,
        peer_times: &mut PeerTimes,
    ) -> Option<WallTime> {
        let retired = self.retired_nodes(now);
        self.requests.acknowledged_time(now, digest, acknowledgements, public, &retired, peer_times)
    }
}
