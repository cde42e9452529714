//! Encryption of secrets at rest. Only this module sees the bytes of a share: its output is
//! encrypted and its input is authenticated.
//!
//! A random 32-byte data key is wrapped under each of the store's seals: a key file, a passphrase
//! (Argon2id), a device, or a printed M-of-N split. HKDF derives one key per kind of record from
//! the data key. XChaCha20-Poly1305 seals each record with the cluster, node, key, epoch, kind and
//! attempt as associated data, so a record that is swapped for another does not open.

pub mod change;
mod settings;
mod stored;
mod unlock;
mod watch;
mod wrap;

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use hkdf::Hkdf;
use quorate_core::dkg::Pending;
use quorate_core::keys::KeyShare;
use quorate_core::known::Known;
use quorate_core::pair::PairRecord;
use quorate_core::reshare::Prepared;
use quorate_keystore::{Cause, DeviceError};
use quorate_node_state::codec::{Malformed, Reader, Writer};
use sha2::Sha256;
use zeroize::Zeroizing;

#[doc(inline)]
pub use quorate_node_state::rows::{Kind, Label};
pub use settings::{Seal, Seals, UNLOCK};
pub(crate) use unlock::{create, look, start};
pub use watch::{Health, Watch, Withdrawn};
pub use wrap::{Effort, Secret};

const MAGIC: &[u8; 8] = b"QSEAL/2\n";

/// The node that sealed records belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    /// Cluster id.
    pub cluster: String,
    /// Node id, 32 bytes.
    pub node: [u8; 32],
}

impl Owner {
    /// Creates the owner for a node of a cluster.
    #[must_use]
    pub fn new(cluster: impl Into<String>, node: [u8; 32]) -> Self {
        Self { cluster: cluster.into(), node }
    }
}

/// Error of sealing or opening a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// The record was changed after it was sealed.
    #[error(
        "sealed record {0} was changed after it was written; restore the store from a backup of this node"
    )]
    Damaged(String),
    /// The secret file cannot be used.
    #[error("{0}")]
    File(String),
    /// The bytes are not a sealed record.
    #[error("sealed record {0} is malformed; restore the store from a backup of this node")]
    Malformed(String),
    /// The system's random number generator failed.
    #[error("the system's random number generator failed")]
    Randomness,
    /// A well-formed record is stored under the wrong label or owner.
    #[error("sealed record does not belong here: expected {expected}, found {found}")]
    Swapped {
        /// The expected label or owner.
        expected: String,
        /// The label or owner in the record's header.
        found: String,
    },
    /// The passphrase or key file is not the one the store was made with.
    #[error("the {0} does not unlock this store; check which one this node was set up with")]
    WrongSecret(&'static str),
    /// A device did not return its key.
    #[error(transparent)]
    Device(DeviceError),
    /// One of several seals could not be used.
    #[error("seal {0}: {1}")]
    Seal(String, Box<Self>),
    /// Every seal that was tried has failed; each is a [`Self::Seal`].
    #[error("no seal opens this store{}", .0.iter().map(|error| format!("\n  {error}")).collect::<String>())]
    Closed(Vec<Self>),
}

impl SealError {
    /// Returns the cause; for several failures, that of the first.
    #[must_use]
    pub fn cause(&self) -> Cause {
        match self {
            Self::Device(error) => error.cause,
            Self::File(_) => Cause::File,
            Self::WrongSecret(_) => Cause::WrongKey,
            Self::Seal(_, error) => error.cause(),
            Self::Closed(all) => all.first().map_or(Cause::Failed, Self::cause),
            Self::Damaged(_) | Self::Malformed(_) | Self::Randomness | Self::Swapped { .. } => {
                Cause::Failed
            }
        }
    }

    fn of_seal(self, name: &str) -> Self {
        Self::Seal(name.to_owned(), Box::new(self))
    }
}

/// Holds the data key, and seals and opens records with it.
pub struct Vault {
    data_key: Box<Zeroizing<[u8; 32]>>,
    owner: Owner,
}

impl core::fmt::Debug for Vault {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Vault").field("owner", &self.owner).finish_non_exhaustive()
    }
}

impl Vault {
    /// Generates a data key and returns the vault with the wrapped key to store.
    ///
    /// # Errors
    /// [`SealError::Randomness`].
    pub fn create(
        secret: &Secret,
        owner: Owner,
        effort: Effort,
    ) -> Result<(Self, Vec<u8>), SealError> {
        let vault = Self::fresh(owner)?;
        let wrapped = vault.wrap(secret, effort)?;
        Ok((vault, wrapped))
    }

    /// Generates a data key, without wrapping it.
    pub(crate) fn fresh(owner: Owner) -> Result<Self, SealError> {
        let mut data_key = Box::new(Zeroizing::new([0; 32]));
        random(data_key.as_mut_slice())?;
        Ok(Self { data_key, owner })
    }

    fn wrap(&self, secret: &Secret, effort: Effort) -> Result<Vec<u8>, SealError> {
        wrap::wrap(secret, &self.owner, effort, &self.data_key)
    }

    /// Unwraps the data key.
    ///
    /// # Errors
    /// [`SealError::WrongSecret`], [`SealError::Swapped`] for the wrap of another node,
    /// [`SealError::Damaged`] or [`SealError::Malformed`].
    pub fn unlock(secret: &Secret, owner: Owner, wrapped: &[u8]) -> Result<Self, SealError> {
        let data_key = wrap::unwrap(secret, &owner, wrapped)?;
        Ok(Self { data_key, owner })
    }

    /// The node this vault belongs to.
    #[must_use]
    pub const fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Seals a secret under its label. The result holds the header, a 24-byte nonce, the ciphertext
    /// and its 16-byte tag.
    ///
    /// # Errors
    /// [`SealError::Randomness`].
    pub fn seal(&self, label: &Label, secret: &[u8]) -> Result<Vec<u8>, SealError> {
        let mut nonce = [0; 24];
        random(&mut nonce)?;
        let header = self.header(label);
        let payload = Payload { msg: secret, aad: &header };
        let sealed = self.cipher(label.kind)?.encrypt(&XNonce::from(nonce), payload);
        let sealed = sealed.map_err(|_| SealError::Damaged(label.to_string()))?;
        Ok(Writer::new().bytes(&header).fixed(&nonce).bytes(&sealed).finish())
    }

    /// Opens a record that must carry exactly this label.
    ///
    /// # Errors
    /// [`SealError::Malformed`], [`SealError::Swapped`] if its header names another label or owner,
    /// [`SealError::Damaged`].
    pub fn open(&self, label: &Label, record: &[u8]) -> Result<Zeroizing<Vec<u8>>, SealError> {
        let malformed = |_: Malformed| SealError::Malformed(label.to_string());
        let mut reader = Reader::new("sealed record", record);
        let header = reader.bytes().map_err(malformed)?;
        let nonce: [u8; 24] = reader.array().map_err(malformed)?;
        let sealed = reader.bytes().map_err(malformed)?;
        reader.finish().map_err(malformed)?;

        let expected = self.header(label);
        if header != expected {
            return Err(SealError::Swapped {
                expected: label.to_string(),
                found: describe(header).map_err(malformed)?,
            });
        }

        let payload = Payload { msg: sealed, aad: &expected };
        let opened = self.cipher(label.kind)?.decrypt(&XNonce::from(nonce), payload);
        opened.map(Zeroizing::new).map_err(|_| SealError::Damaged(label.to_string()))
    }

    /// Seals an active share.
    ///
    /// # Errors
    /// As [`Self::seal`].
    pub fn seal_share(&self, label: &Label, share: &KeyShare) -> Result<Vec<u8>, SealError> {
        self.seal(label, &share.dangerous_to_bytes())
    }

    /// Opens an active share; the share is checked against its own public commitment.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_share(&self, label: &Label, record: &[u8]) -> Result<KeyShare, SealError> {
        let bytes = self.open(label, record)?;
        KeyShare::dangerous_from_bytes(&bytes).map_err(|_| SealError::Malformed(label.to_string()))
    }

    /// Opens a share that waits for its certificate.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn open_pending(&self, label: &Label, record: &[u8]) -> Result<Pending, SealError> {
        let bytes = self.open(label, record)?;
        Pending::dangerous_from_bytes(&bytes).map_err(|_| SealError::Malformed(label.to_string()))
    }

    /// Opens this node's state for a sharing that awaits its certificate. Public records in `known`
    /// are not verified again.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn open_prepared(
        &self,
        label: &Label,
        record: &[u8],
        known: &Known<'_>,
    ) -> Result<Prepared, SealError> {
        let bytes = self.open(label, record)?;
        Prepared::dangerous_from_bytes_known(&bytes, known)
            .map_err(|_| SealError::Malformed(label.to_string()))
    }

    /// Seals this node's half of a pair setup.
    ///
    /// # Errors
    /// As [`Self::seal`].
    pub(crate) fn seal_pair(&self, label: &Label, pair: &PairRecord) -> Result<Vec<u8>, SealError> {
        self.seal(label, &pair.dangerous_to_bytes())
    }

    /// Opens this node's half of a pair setup.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn open_pair(&self, label: &Label, record: &[u8]) -> Result<PairRecord, SealError> {
        let bytes = self.open(label, record)?;
        PairRecord::dangerous_from_bytes(&bytes)
            .map_err(|_| SealError::Malformed(label.to_string()))
    }

    /// Computes the tag of a stored row that is not secret: 32 bytes, HMAC in its HKDF form.
    pub(crate) fn row_tag(&self, parts: &[&[u8]]) -> Result<[u8; 32], SealError> {
        let key = self.derive(b"rows")?;
        let mut input = Writer::new();
        for part in parts {
            input = input.bytes(part);
        }

        let mut tag = [0; 32];
        let hkdf = Hkdf::<Sha256>::from_prk(key.as_slice())
            .map_err(|_| SealError::Malformed("row key".to_owned()))?;
        hkdf.expand(&input.finish(), &mut tag)
            .map_err(|_| SealError::Malformed("row key".to_owned()))?;
        Ok(tag)
    }

    fn derive(&self, purpose: &[u8]) -> Result<Zeroizing<[u8; 32]>, SealError> {
        let mut key = Zeroizing::new([0; 32]);
        Hkdf::<Sha256>::new(Some(b"quorate/seal/v1"), self.data_key.as_slice())
            .expand(purpose, key.as_mut_slice())
            .map_err(|_| SealError::Malformed("data key".to_owned()))?;
        Ok(key)
    }

    fn cipher(&self, kind: Kind) -> Result<XChaCha20Poly1305, SealError> {
        let key = self.derive(kind.name().as_bytes())?;
        XChaCha20Poly1305::new_from_slice(key.as_slice())
            .map_err(|_| SealError::Malformed("data key".to_owned()))
    }

    fn header(&self, label: &Label) -> Vec<u8> {
        Writer::new()
            .fixed(MAGIC)
            .bytes(self.owner.cluster.as_bytes())
            .fixed(&self.owner.node)
            .u8(label.kind.byte())
            .fixed(&label.key)
            .u32(label.epoch)
            .u32(label.attempt)
            .finish()
    }
}

/// Describes a header's owner and label, for the error about a swapped record.
fn describe(header: &[u8]) -> Result<String, Malformed> {
    let mut reader = Reader::new("sealed record", header);
    let magic: [u8; 8] = reader.array()?;
    if &magic != MAGIC {
        return Err(Malformed("sealed record"));
    }

    let cluster = reader.text()?;
    let node: [u8; 32] = reader.array()?;
    let kind = reader.u8()?;
    let key: [u8; 32] = reader.array()?;
    let epoch = reader.u32()?;
    let attempt = reader.u32()?;
    reader.finish()?;

    let node = hex::encode(node);
    let key = hex::encode(key);
    Ok(format!(
        "cluster {cluster:?} node {node} kind {kind} key {key} epoch {epoch} attempt {attempt}"
    ))
}

/// Wraps a 32-byte key under a secret, for a separate file. `owner` identifies the key and must
/// match when unwrapping.
///
/// # Errors
/// [`SealError::Randomness`].
pub fn wrap_key(
    secret: &Secret,
    owner: &Owner,
    effort: Effort,
    key: &Zeroizing<[u8; 32]>,
) -> Result<Vec<u8>, SealError> {
    wrap::wrap(secret, owner, effort, key)
}

/// Unwraps the output of [`wrap_key`].
///
/// # Errors
/// [`SealError::WrongSecret`], [`SealError::Swapped`] for the key of another owner,
/// [`SealError::Damaged`] or [`SealError::Malformed`].
pub fn unwrap_key(
    secret: &Secret,
    owner: &Owner,
    bytes: &[u8],
) -> Result<Box<Zeroizing<[u8; 32]>>, SealError> {
    wrap::unwrap(secret, owner, bytes)
}

/// Fills a buffer with randomness from the operating system.
pub(crate) fn random(buffer: &mut [u8]) -> Result<(), SealError> {
    getrandom::fill(buffer).map_err(|_| SealError::Randomness)
}
