//! The key in a receipt: exactly the fields that nodes sign in their confirmations.

use quorate_client::PublicKey;
use quorate_core::{
    group::{Ed25519, Point, Secp256k1},
    id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, SharingId, Suite},
    keys::{KeyFacts, KeyGroup, PublicKeyPackage, PublicPoints},
};
use quorate_proto::{link::KeyRecord, v1};
use serde::{Deserialize, Serialize};

use super::{Hex, Roster, VerifyError};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Key {
    pub(super) name: String,
    id: Hex<[u8; 32]>,
    scheme: String,
    public_key: Hex,
    chain_code: Hex<[u8; 32]>,
    confirmations: Vec<Confirmation>,
}

/// A node's signature over a [`KeyRecord`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Confirmation {
    node: u16,
    signature: Hex,
}

/// Returns whether a threshold of these nodes confirm a key's ID, public key and chain code.
#[must_use]
pub fn is_key_confirmed(key: &PublicKey, roster: &Roster, nodes: &[v1::NodeInfo]) -> bool {
    Key::confirmed(key, roster, nodes).is_some_and(|key| roster.is_quorum(key.confirmations.len()))
}

impl Key {
    /// Returns the key under the name that most of these nodes confirm, with their confirmations,
    /// or `None` if no node confirms it.
    pub(super) fn confirmed(
        key: &PublicKey,
        roster: &Roster,
        nodes: &[v1::NodeInfo],
    ) -> Option<Self> {
        let mut confirming = Vec::new();
        for (node, identity) in roster.nodes() {
            if let Some(info) = nodes.iter().find(|info| info.index == u32::from(node))
                && let Some(status) = &info.status
                && let Some(state) = status.keys.iter().find(|state| state.key_id[..] == key.id())
            {
                let record =
                    KeyRecord { cluster_id: &roster.id, name: &state.name, package: key.package() };
                if record.is_signed(&identity, &state.confirmation) {
                    confirming.push((node, state));
                }
            }
        }

        let confirmations_of = |name: &str| {
            let same = confirming.iter().filter(|(_, state)| state.name == name);
            Vec::from_iter(same.map(|(node, state)| Confirmation {
                node: *node,
                signature: Hex(state.confirmation.to_vec()),
            }))
        };
        let names = confirming.iter().map(|(_, state)| state.name.as_str());
        let name = names.max_by_key(|name| confirmations_of(name).len())?;

        Some(Self {
            name: name.to_owned(),
            id: Hex(key.id()),
            scheme: key.scheme().to_owned(),
            public_key: Hex(key.bytes()),
            chain_code: Hex(*key.chain_code()),
            confirmations: confirmations_of(name),
        })
    }

    /// Returns the nodes listed as confirming the key, without verifying them.
    pub(super) fn confirmed_by(&self) -> Vec<u16> {
        self.confirmations.iter().map(|confirmation| confirmation.node).collect()
    }

    /// Returns the key if a threshold of nodes confirms it.
    pub(super) fn check(&self, roster: &Roster) -> Result<PublicKey, VerifyError> {
        let package = Purpose::parse(&self.scheme).and_then(|purpose| match purpose.suite() {
            Suite::Ed25519 => self.package::<Ed25519>(purpose),
            Suite::Secp256k1 => self.package::<Secp256k1>(purpose),
        });
        let package = package
            .ok_or_else(|| VerifyError::new("key", "it is not a valid key of a known scheme"))?;

        roster.check_quorum("key", &self.confirmed_by())?;
        let record = KeyRecord { cluster_id: &roster.id, name: &self.name, package: &package };
        for Confirmation { node, signature } in &self.confirmations {
            let signed =
                |(number, identity)| number == *node && record.is_signed(&identity, &signature.0);
            if !roster.nodes().any(signed) {
                return Err(VerifyError::new(
                    "key",
                    format_args!("the confirmation of node {node} does not verify"),
                ));
            }
        }
        PublicKey::decode(&package.encode()).map_err(|e| VerifyError::new("key", e))
    }

    /// Builds a package for child key derivation. A real package also lists the share holders, but
    /// nodes do not sign that part and a receipt omits it, so two placeholder holders of a constant
    /// polynomial are used.
    fn package<G: KeyGroup>(&self, purpose: Purpose) -> Option<PublicKeyPackage> {
        let group_key = Point::<G>::decode("public_key", &self.public_key.0).ok()?;
        let holders = [
            (PartyIndex::new(1).ok()?, NodeId::from_bytes([1; 32])),
            (PartyIndex::new(2).ok()?, NodeId::from_bytes([2; 32])),
        ];
        let facts = KeyFacts {
            key_id: KeyId::from_bytes(self.id.0),
            sharing: SharingId::from_bytes([0; 32]),
            purpose,
            epoch: Epoch(0),
            attempt: Attempt(0),
            threshold: 2,
            chain_code: self.chain_code.0,
        };
        let points = PublicPoints {
            group_key,
            verifying_shares: holders.map(|(index, _)| (index, group_key)).into(),
        };
        PublicKeyPackage::new(facts, holders.into(), points).ok()
    }
}
