//! Log signing keys and the trust anchors for verifying them.
//!
//! Each party signs the *checkpoints* of its audit log (its size and Merkle root) with a separate
//! log key. A node *endorses* that key by signing it with its identity key, so a verifier needs
//! only the identities in the cluster file.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::origin::Name;
use crate::{Invalid, Origin, Party, text};

/// The signature types of c2sp.org/signed-note.
pub(crate) const ED25519: u8 = 0x01;
pub(crate) const COSIGNATURE: u8 = 0x04;

/// The secret key with which a party signs its checkpoints and cosigns others. It is fixed for the
/// life of a log.
pub struct LogKey {
    signing: SigningKey,
    /// The MAC key of the log's write-ahead journal.
    journal: Zeroizing<[u8; 32]>,
    public: PublicKey,
}

impl LogKey {
    /// The key of a node, endorsed by its identity key. The key is derived from `seed`, which may
    /// have other uses.
    ///
    /// # Errors
    /// `cluster` is not a valid cluster name.
    pub fn node(
        seed: &[u8; 32],
        cluster: &str,
        index: u16,
        sign_with_identity: impl FnOnce(&[u8; 32]) -> [u8; 64],
    ) -> Result<Arc<Self>, Invalid> {
        let mut key = Self::derive(seed, cluster, Party::Node(index))?;
        if let Some(key) = Arc::get_mut(&mut key) {
            key.public.endorsement = Some(sign_with_identity(&key.public.digest()));
        }
        Ok(key)
    }

    /// Derives a coordinator's key. It has no endorsement, so its log is trustworthy only with the
    /// nodes' cosignatures.
    ///
    /// # Errors
    /// `cluster` is not a valid cluster name.
    pub fn coordinator(seed: &[u8; 32], cluster: &str) -> Result<Arc<Self>, Invalid> {
        Self::derive(seed, cluster, Party::Coordinator)
    }

    /// Derives a watcher's key. It has no endorsement.
    ///
    /// # Errors
    /// `cluster` is not a valid cluster name.
    pub fn watcher(seed: &[u8; 32], cluster: &str) -> Result<Arc<Self>, Invalid> {
        Self::derive(seed, cluster, Party::Watcher)
    }

    fn derive(seed: &[u8; 32], cluster: &str, party: Party) -> Result<Arc<Self>, Invalid> {
        let name = Name::new(cluster, party).ok_or(Invalid::Malformed("the name of a cluster"))?;
        // A cosignature does not cover its signer's name, so each name needs a key of its own.
        let secret = |purpose: &str| {
            let hash = Sha256::new_with_prefix(format!("quorate/{purpose}/v1\n{name}\n"));
            Zeroizing::new(<[u8; 32]>::from(hash.chain_update(seed).finalize()))
        };

        let signing = SigningKey::from_bytes(&secret("log-seed"));
        Ok(Arc::new(Self {
            journal: secret("log-journal"),
            public: PublicKey { name, key: signing.verifying_key().to_bytes(), endorsement: None },
            signing,
        }))
    }

    /// The public half.
    #[must_use]
    pub const fn public(&self) -> &PublicKey {
        &self.public
    }

    pub(crate) fn sign(&self, message: &str) -> [u8; 64] {
        self.signing.sign(message.as_bytes()).to_bytes()
    }

    /// Computes the MAC of a journal record. Records need one because those found after a crash get
    /// signed. Truncating the digest prevents length extension.
    pub(crate) fn tag(&self, parts: &[&[u8]]) -> [u8; 16] {
        let keyed = Sha256::new_with_prefix(self.journal.as_slice());
        let hash = parts.iter().fold(keyed, |hash, part| hash.chain_update(part));
        prefix(&hash.finalize().into())
    }
}

impl fmt::Debug for LogKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogKey({}, ..)", self.public.name)
    }
}

/// The first bytes of a hash.
pub(crate) fn prefix<const N: usize>(hash: &[u8; 32]) -> [u8; N] {
    const { assert!(N <= 32) };
    hash.first_chunk().copied().unwrap_or([0; N])
}

/// The public key of a party's log, with a node's endorsement:
/// `quorate/<cluster>/<party> <key>[ <endorsement>]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    pub(crate) name: Name,
    pub(crate) key: [u8; 32],
    endorsement: Option<[u8; 64]>,
}

impl PublicKey {
    /// The party that it claims to belong to.
    #[must_use]
    pub const fn party(&self) -> Party {
        self.name.party
    }

    /// The verifier key of c2sp.org/signed-note with which other programs check the checkpoints of
    /// `origin`.
    #[must_use]
    pub fn verifier_key(&self, origin: &Origin) -> String {
        let id = hex::encode(self.id(&origin.to_string(), ED25519));
        let key = text::base64([&[ED25519], self.key.as_slice()].concat());
        format!("{origin}+{id}+{key}")
    }

    /// The key ID of c2sp.org/signed-note.
    pub(crate) fn id(&self, name: &str, signature_type: u8) -> [u8; 4] {
        let hash = Sha256::new_with_prefix(name).chain_update([b'\n', signature_type]);
        prefix(&hash.chain_update(self.key).finalize().into())
    }

    pub(crate) fn verifies(&self, message: &str, signature: &[u8]) -> bool {
        verifies(&self.key, message.as_bytes(), signature)
    }

    /// Returns the digest that the identity key signs to endorse this key.
    fn digest(&self) -> [u8; 32] {
        let hash = Sha256::new_with_prefix(format!("quorate/log-key/v1\n{}\n", self.name));
        hash.chain_update(self.key).finalize().into()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Self {
            name: Name::parse(words.next()?)?,
            key: text::from_base64(words.next()?)?,
            endorsement: match words.next() {
                Some(word) => Some(text::from_base64(word)?),
                None => None,
            },
        })
    }
}

fn verifies(key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    let checked = VerifyingKey::from_bytes(key)
        .and_then(|key| key.verify_strict(message, &Signature::from_slice(signature)?));
    checked.is_ok()
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, text::base64(self.key))?;
        if let Some(signature) = &self.endorsement {
            write!(f, " {}", text::base64(signature))?;
        }
        Ok(())
    }
}

impl FromStr for PublicKey {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let line = text.strip_suffix('\n').unwrap_or(text);
        Self::parse(line).ok_or(Invalid::Malformed("the key of a log"))
    }
}

text::serde_as_text!(PublicKey);

/// A verifier's trust anchors: the cluster's name and its nodes' identity keys.
#[derive(Clone, Debug)]
pub struct Trust {
    cluster: String,
    nodes: Vec<(u16, [u8; 32])>,
}

impl Trust {
    /// Creates trust anchors from node indices and identity keys. An index may repeat if its node
    /// was replaced.
    #[must_use]
    pub fn new(cluster: &str, nodes: impl IntoIterator<Item = (u16, [u8; 32])>) -> Self {
        Self { cluster: cluster.to_owned(), nodes: nodes.into_iter().collect() }
    }

    /// Checks that a key belongs to the cluster and, for a node, is endorsed. A coordinator's key
    /// needs no endorsement.
    pub(crate) fn admit(&self, key: &PublicKey) -> Result<(), Invalid> {
        let endorsed = |&(index, identity): &(u16, [u8; 32])| {
            let signed = |signature: [u8; 64]| verifies(&identity, &key.digest(), &signature);
            key.party() == Party::Node(index) && key.endorsement.is_some_and(signed)
        };
        let known = key.name.cluster == self.cluster
            && (key.party() == Party::Coordinator || self.nodes.iter().any(endorsed));
        if known { Ok(()) } else { Err(Invalid::Untrusted(key.name.to_string())) }
    }
}
