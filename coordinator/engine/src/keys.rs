//! The in-memory registry of the cluster's keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::RwLock;
use quorate_coordinator_store::store::{KeyRow, KeyStage, SharingRow, StoreError};
use quorate_core::{
    id::{Attempt, Epoch, KeyId, NodeId, Purpose},
    keys::PublicKeyPackage,
    lineage::{Learned, Lineage, LineageRefusal, Sharing},
    reshare::Certificate,
};
use quorate_policy::{
    address, chain::Address, document::Wallet, intent::SignedIntent, transaction::WalletKeys as _,
};
use quorate_proto::convert::wallet_keys::PackageKeys;

/// The coordinator's node id in a lineage: it tracks the sharings but is a member of none.
const OUTSIDER: NodeId = NodeId::from_bytes([0; 32]);

/// A usable key with its active sharing. Immutable: every change creates a new value.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    /// The stored row of its generation.
    pub(crate) row: KeyRow,
    /// Its sharings up to the active one, by the same rules as on the nodes.
    pub(crate) lineage: Lineage,
    /// The public package of the active sharing.
    pub(crate) package: PublicKeyPackage,
    /// 32 bytes (Ed25519) or 33 (secp256k1).
    pub(crate) public_key: Vec<u8>,
    /// The time at which the active sharing was stored here, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// Whether the key was retired or exported and no longer signs.
    pub(crate) ended: bool,
}

impl Key {
    /// Reads an active row; `None` if it is not active.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the package does not decode.
    pub(crate) fn read(row: &KeyRow) -> Result<Option<Self>, StoreError> {
        if row.stage != KeyStage::Active {
            return Ok(None);
        }
        let package = PublicKeyPackage::decode(&row.package)
            .map_err(|_| StoreError::Damaged("a public key package does not decode"))?;
        let public_key = package.public_key();
        Ok(Some(Self {
            row: row.clone(),
            lineage: Lineage::new(package.clone(), false),
            package,
            public_key,
            since_ms: row.created_ms,
            ended: false,
        }))
    }

    /// Returns the key after applying a certificate, and the certificate's effect.
    ///
    /// # Errors
    /// [`LineageRefusal`] if it does not continue the key's lineage.
    pub(crate) fn learn(
        &self,
        certificate: Certificate,
        now_ms: u64,
    ) -> Result<(Self, Learned), LineageRefusal> {
        self.update(now_ms, |lineage| lineage.learn(certificate, &OUTSIDER))
    }

    fn update(
        &self,
        now_ms: u64,
        change: impl FnOnce(&mut Lineage) -> Result<Learned, LineageRefusal>,
    ) -> Result<(Self, Learned), LineageRefusal> {
        let mut key = self.clone();
        let learned = change(&mut key.lineage)?;
        if matches!(learned, Learned::Activated(_)) {
            key.package = key.lineage.active().clone();
            key.since_ms = now_ms;
        }
        Ok((key, learned))
    }

    /// The key id.
    pub(crate) const fn id(&self) -> KeyId {
        self.package.key_id()
    }

    /// The number of members needed to sign.
    pub(crate) fn threshold(&self) -> usize {
        usize::from(self.package.params().threshold())
    }

    /// The active sharing.
    pub(crate) const fn sharing(&self) -> Sharing {
        Sharing::of(&self.package)
    }

    /// Epoch and attempt of the active sharing, as they appear in what nodes sign.
    pub(crate) fn epoch_and_attempt(&self) -> (u32, u32) {
        let (epoch, attempt) = self.sharing().epoch_and_attempt();
        (epoch.0, attempt.0)
    }

    /// Returns the certificates of the sharings after this epoch and attempt, oldest first.
    pub(crate) fn certificates_after(&self, sharing: (Epoch, Attempt)) -> Vec<&Certificate> {
        let chain = self.lineage.chain().iter();
        chain.filter(|certificate| certificate.sharing().epoch_and_attempt() > sharing).collect()
    }

    /// Returns the former members that took no part in the reshare that last removed them, and so
    /// may not know of it.
    pub(crate) fn removed_in_absence(&self) -> BTreeSet<NodeId> {
        let mut absent = BTreeSet::new();
        for request in self.lineage.chain().iter().map(Certificate::request) {
            absent.extend(request.active().nodes().values().copied());
            absent.retain(|node| !request.is_dealer(node) && !request.is_member(node));
        }
        absent
    }

    /// Returns the key's address on a chain; empty if the chain does not use the key's scheme.
    pub(crate) fn address(&self, chain: &str) -> String {
        let scheme = self.package.purpose().as_str();
        address::of(chain, scheme, &self.public_key).unwrap_or_default()
    }

    /// The address on the main network that keys of this scheme are mostly for.
    pub(crate) fn main_address(&self) -> String {
        self.address(match self.package.purpose() {
            Purpose::Bip340 => "bitcoin:mainnet",
            Purpose::Ecdsa => "ethereum:1",
            // A key for raw digests holds no funds.
            Purpose::EcdsaRaw => return String::new(),
            Purpose::Ed25519 => "solana:mainnet",
        })
    }
}

/// Every usable key, by id.
#[derive(Debug, Default)]
pub(crate) struct Keys(RwLock<BTreeMap<KeyId, Arc<Key>>>);

impl Keys {
    /// Adds a key.
    pub(crate) fn insert(&self, key: Arc<Key>) {
        self.0.write().insert(key.id(), key);
    }

    /// Applies a stored certificate. A row that the lineage refuses, for example because an
    /// operator has deleted its parent, is skipped: the nodes send their chain again if it is
    /// needed.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if it is invalid or its key is unknown.
    pub(crate) fn follow(&self, row: &SharingRow) -> Result<(), StoreError> {
        let damaged = StoreError::Damaged("a stored certificate is invalid");
        let Some(key) = self.get(&KeyId::from_bytes(row.key_id)) else {
            return Err(damaged);
        };
        let certificate = Certificate::decode(&row.certificate).map_err(|_| damaged)?;
        match key.update(row.at_ms, |lineage| lineage.replay(certificate, &OUTSIDER)) {
            Ok((key, _)) => self.insert(Arc::new(key)),
            Err(refusal) => {
                tracing::warn!(key = %key.row.name, epoch = row.epoch, attempt = row.attempt, %refusal, "stored reshare certificate skipped");
            }
        }
        Ok(())
    }

    /// Returns the key with this id.
    pub(crate) fn get(&self, id: &KeyId) -> Option<Arc<Key>> {
        self.0.read().get(id).cloned()
    }

    /// Returns the public key at a path below a key.
    pub(crate) fn public_key_at(&self, key_id: &[u8; 32], path: &[u32]) -> Option<Vec<u8>> {
        let key = self.get(&KeyId::from_bytes(*key_id))?;
        PackageKeys(&key.package).public_key_at(path)
    }

    /// Returns a wallet's key.
    pub(crate) fn of_wallet(&self, wallet: &Wallet) -> Option<Arc<Key>> {
        self.get(&KeyId::from_bytes(wallet.key_id))
    }

    /// Returns a wallet's address at a path below its key.
    pub(crate) fn wallet_address(&self, wallet: &Wallet, path: &[u32]) -> Option<Address> {
        let key = self.of_wallet(wallet)?;
        let keys = PackageKeys(&key.package);
        address::at(wallet.chain, keys.scheme()?, &keys.public_key_at(path)?).ok()
    }

    /// Returns the key that an intent names.
    pub(crate) fn of_intent(&self, signed: &SignedIntent) -> Option<Arc<Key>> {
        self.get(&KeyId::from_bytes(signed.intent().key_id))
    }

    /// Returns all keys.
    pub(crate) fn all(&self) -> Vec<Arc<Key>> {
        self.0.read().values().cloned().collect()
    }
}
