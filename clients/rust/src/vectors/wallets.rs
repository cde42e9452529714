//! Test wallets with known secret keys. Standard libraries sign for them, so the vectors do not
//! depend on the threshold protocols.

use alloy_primitives::keccak256;
use bitcoin::{
    NetworkKind,
    bip32::{ChildNumber, Xpriv},
    hashes::{Hash as _, sha256, sha256d},
    key::TapTweak as _,
    secp256k1::{Message, Secp256k1},
};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_core::{
    group::{self, Point},
    id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, SharingId},
    keys::{KeyFacts, KeyGroup, PublicKeyPackage, PublicPoints},
};
use quorate_policy::transaction::{EcdsaHash, Scheme, Task, ecdsa_hash};
use quorate_proto::{keys::DerivationPath, v1};
use serde_json::{Value, json};

use crate::{PublicKey, admin::Wallet};

pub(super) struct Holder {
    master: Xpriv,
    ed25519: SigningKey,
    pub(super) info: v1::WalletInfo,
    pub(super) wallet: Wallet,
}

impl Holder {
    /// All wallets have the same name and key id, as they would if a coordinator substituted its
    /// own key.
    pub(super) fn new(chain: &str, purpose: Purpose, seed: u8) -> Self {
        let master = Xpriv::new_master(NetworkKind::Test, &[seed; 32]).unwrap();
        let ed25519 = SigningKey::from_bytes(&[seed; 32]);
        let facts = KeyFacts {
            key_id: KeyId::from_bytes([7; 32]),
            sharing: SharingId::from_bytes([8; 32]),
            purpose,
            epoch: Epoch(0),
            attempt: Attempt(0),
            threshold: 2,
            chain_code: master.chain_code.to_bytes(),
        };

        let (package, path) = if purpose == Purpose::Ed25519 {
            let key = ed25519.verifying_key().to_bytes();
            (package::<group::Ed25519>(facts, &key), vec![])
        } else {
            let key = master.private_key.public_key(&Secp256k1::new()).serialize();
            (package::<group::Secp256k1>(facts, &key), vec![3])
        };

        let key = PublicKey::decode(&package).unwrap();
        let address = key.address(chain, &DerivationPath::new(path.clone()).unwrap());
        let info = v1::WalletInfo {
            id: "hot".to_owned(),
            chain: chain.to_owned(),
            key_id: key.id().to_vec().into(),
            scheme: key.scheme().to_owned(),
            public_key: key.bytes().into(),
            address: address.unwrap(),
            ready: true,
            path,
            public_package: package.into(),
            ..Default::default()
        };

        let wallet = Wallet::try_from(info.clone()).unwrap();
        Self { master, ed25519, info, wallet }
    }

    pub(super) fn sign(&self, task: &Task) -> Vec<u8> {
        if task.scheme == Scheme::Ed25519 {
            return self.ed25519.sign(&task.message).to_bytes().to_vec();
        }
        let secp = Secp256k1::new();
        let steps: Vec<ChildNumber> = task.path.iter().copied().map(Into::into).collect();
        let child = self.master.derive_priv(&secp, &steps).unwrap();
        let digest = Message::from_digest(match ecdsa_hash(task) {
            Some(EcdsaHash::DoubleSha256) => sha256d::Hash::hash(&task.message).to_byte_array(),
            Some(EcdsaHash::Keccak256) => keccak256(&task.message).0,
            Some(EcdsaHash::Sha256) => sha256::Hash::hash(&task.message).to_byte_array(),
            None => task.message.as_slice().try_into().unwrap(),
        });
        if task.scheme == Scheme::Bip340 {
            let key = child.to_keypair(&secp).tap_tweak(&secp, None).to_keypair();
            return secp.sign_schnorr_no_aux_rand(&digest, &key).serialize().to_vec();
        }
        let signature = secp.sign_ecdsa_recoverable(&digest, &child.private_key);
        let (id, both) = signature.serialize_compact();
        [&both[..], &[u8::try_from(id.to_i32()).unwrap()]].concat()
    }
}

/// Builds the public package for two members and the polynomial `secret * (1 + x)`.
fn package<G: KeyGroup>(facts: KeyFacts, key: &[u8]) -> Vec<u8> {
    let group_key = Point::<G>::decode("key", key).unwrap();
    let members = [(1, 2_u8), (2, 3)].map(|(x, factor)| (PartyIndex::new(x).unwrap(), factor));
    let nodes = members.map(|(index, factor)| (index, NodeId::from_bytes([factor; 32])));
    let shares = members.map(|(index, factor)| (index, group_key.mul_small_vartime(factor.into())));
    let points = PublicPoints { group_key, verifying_shares: shares.into() };
    PublicKeyPackage::new(facts, nodes.into(), points).unwrap().encode()
}

/// Renders the wallet as `GET /v1/wallets/{id}` does.
pub(super) fn json(info: &v1::WalletInfo) -> Value {
    let root = PublicKey::decode(&info.public_package).unwrap();
    let own = root.child(&DerivationPath::new(info.path.clone()).unwrap()).unwrap();
    json!({
        "id": info.id,
        "chain": info.chain,
        "key_id": hex::encode(&info.key_id),
        "ready": info.ready,
        "path": info.path,
        "address": info.address,
        "key": {
            "scheme": info.scheme,
            "public_key": hex::encode(own.public_key()),
            "chain_code": hex::encode(own.chain_code()),
            "root_public_key": hex::encode(root.bytes()),
            "root_chain_code": hex::encode(root.chain_code()),
            "public_package": hex::encode(&info.public_package),
        },
    })
}
