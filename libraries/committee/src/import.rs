//! Existing keys, and the record that keeps them apart from generated ones.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};

use quorate_core::Zeroizing;
use quorate_core::hd::chain_code_from_secret;
use quorate_core::id::{KeyId, Suite};
use quorate_core::party::migration::{MigrationSpec, OldShare};
use quorate_core::party::{PartyError, RecordStore as _, StoredKey};
use quorate_core::secret::SecretBytes;

use crate::backup::with_checksum;
use crate::limits::THRESHOLD;
use crate::store::HostStore;
use crate::{Error, Members, PublicKeyPackage, Purpose, lock};

/// A dealer's first frame in a replacement. The core ignores both, because they do not decode.
pub(crate) const GENERATED_FRAME: &[u8] = &[0, 0];
pub(crate) const IMPORTED_FRAME: &[u8] = &[0, 1];
/// The chain code that releases up to 0.2.0 gave to a key without one.
const ZERO_CHAIN_CODE: [u8; 32] = [0; 32];
/// An extended key has 78 bytes and a checksum, which are at most this many Base58 digits.
const MAX_EXTENDED_KEY: usize = 112;

/// A private key for [`Committee::import`](crate::Committee::import). Wiped when dropped.
///
/// # Security
/// An imported key has existed in one place. Any copy of it signs alone, also one taken on the
/// importing host, and no refresh changes that. Import only addresses that cannot change, and
/// delete the copies.
#[derive(Debug)]
pub struct ExistingKey {
    public: ExistingPublicKey,
    secret: Arc<OldShare>,
    /// Whether the key came with its chain code.
    is_extended: bool,
}

impl ExistingKey {
    /// Takes a key without children from memory, and wipes the source. It is a big-endian scalar for
    /// secp256k1, and a seed for Ed25519, such as the first 32 bytes of a Solana keypair. It keeps
    /// its address at the path `m`. Its chain code is a hash of the secret, so that its public key
    /// does not reveal its children.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput) for zeros, or a scalar that is
    /// too large.
    pub fn take(purpose: Purpose, bytes: &mut [u8; 32]) -> Result<Self, Error> {
        Self::new(purpose, SecretBytes::take(bytes), None)
    }

    /// Reads a BIP 32 extended private key, such as an `xprv` or a `zprv`. It becomes the path `m`,
    /// and keeps its unhardened children. So pass an account's key, not the master key: the address
    /// at `m/84'/0'/0'/0/5` is then at `m/0/5`.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput). It never shows the text.
    pub fn from_xprv(purpose: Purpose, text: &str) -> Result<Self, Error> {
        let ExtendedKey { chain_code, mut key } = ExtendedKey::parse(purpose, text)?;
        let [0, secret @ ..] = &mut *key else {
            return Err(Error::invalid("this is an extended public key; pass the private one"));
        };
        Self::new(purpose, SecretBytes::take(secret), Some(chain_code))
    }

    /// Keeps the children that a key from [`Self::take`] had after an import by release 0.2.0. The
    /// hosts name such a key with [`ExistingPublicKey::new`]. An extended key stays as it is.
    ///
    /// # Security
    /// Anybody who knows the public key can derive the public keys of these children.
    #[must_use]
    pub const fn with_zero_chain_code(mut self) -> Self {
        if !self.is_extended {
            self.public.chain_code = ZERO_CHAIN_CODE;
        }
        self
    }

    /// The public key, for every host's [`Host::with_import`](crate::Host::with_import).
    #[must_use]
    pub const fn public(&self) -> &ExistingPublicKey {
        &self.public
    }

    /// Returns whether `stored` is this key with a chain code of zeros, which it keeps for good.
    pub(crate) fn was_imported_with_zeros(&self, stored: &PublicKeyPackage) -> bool {
        let earlier = ExistingPublicKey { chain_code: ZERO_CHAIN_CODE, ..self.public.clone() };
        !self.is_extended && earlier.describes(stored)
    }

    fn new(
        purpose: Purpose,
        mut secret: SecretBytes<32>,
        chain_code: Option<[u8; 32]>,
    ) -> Result<Self, Error> {
        let invalid =
            || Error::invalid("invalid private key; pass its 32 bytes, not a wiped buffer");
        if secret.expose_secret().iter().fold(0, |bits, byte| bits | byte) == 0 {
            return Err(invalid());
        }

        let public_key = match purpose.suite() {
            Suite::Ed25519 => {
                let key = ed25519_dalek::SigningKey::from_bytes(secret.expose_secret());
                secret = SecretBytes::take(&mut Zeroizing::new(key.to_scalar()).to_bytes());
                key.verifying_key().to_bytes().to_vec()
            }
            Suite::Secp256k1 => {
                let key = k256::ecdsa::SigningKey::from_slice(secret.expose_secret());
                key.map_err(|_| invalid())?.verifying_key().to_sec1_bytes().into()
            }
        };

        let is_extended = chain_code.is_some();
        let chain_code =
            chain_code.unwrap_or_else(|| chain_code_from_secret(secret.expose_secret()));
        let public =
            ExistingPublicKey { chain_code, ..ExistingPublicKey::new(purpose, &public_key)? };
        Ok(Self { public, secret: Arc::new(OldShare::additive(secret)), is_extended })
    }
}

/// The public half of an [`ExistingKey`], with its purpose and chain code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExistingPublicKey {
    pub(crate) purpose: Purpose,
    pub(crate) public_key: Vec<u8>,
    pub(crate) chain_code: [u8; 32],
}

impl ExistingPublicKey {
    /// Describes a key without children: 32 bytes for Ed25519, or SEC 1 for secp256k1. For Taproot,
    /// pass the internal key with its parity byte. Only the private key determines the chain code,
    /// so the host takes that from the member who imports the key.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput).
    pub fn new(purpose: Purpose, public_key: &[u8]) -> Result<Self, Error> {
        let canonical = match purpose {
            Purpose::Ecdsa | Purpose::Bip340 => {
                let key = k256::ecdsa::VerifyingKey::from_sec1_bytes(public_key);
                key.map(|key| key.to_sec1_bytes().into()).ok()
            }
            Purpose::Ed25519 => {
                let key = ed25519_dalek::VerifyingKey::try_from(public_key);
                key.map(|key| key.to_bytes().to_vec()).ok()
            }
            Purpose::EcdsaRaw => {
                return Err(Error::invalid(
                    "a committee signs no bare digests; use Purpose::Ecdsa",
                ));
            }
        };
        let public_key = canonical.ok_or_else(|| {
            Error::invalid("invalid public key; pass 32 bytes for Ed25519, or 33 for secp256k1")
        })?;
        Ok(Self { purpose, public_key, chain_code: ZERO_CHAIN_CODE })
    }

    /// Reads a BIP 32 extended public key, such as an `xpub` or a `zpub`.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput). It never shows the text.
    pub fn from_xpub(purpose: Purpose, text: &str) -> Result<Self, Error> {
        let ExtendedKey { chain_code, key } = ExtendedKey::parse(purpose, text)?;
        if key.starts_with(&[0]) {
            return Err(Error::invalid("this is an extended private key; pass the public one"));
        }
        Ok(Self { chain_code, ..Self::new(purpose, key.as_slice())? })
    }

    /// The algorithm that the key signs with.
    #[must_use]
    pub const fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// The key: 32 bytes for Ed25519, or 33 for secp256k1.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// The chain code. It is all zeros in a description from [`Self::new`], which names none.
    #[must_use]
    pub const fn chain_code(&self) -> &[u8; 32] {
        &self.chain_code
    }

    pub(crate) fn describes(&self, key: &PublicKeyPackage) -> bool {
        key.purpose() == self.purpose
            && key.public_key() == self.public_key
            && *key.chain_code() == self.chain_code
    }

    /// The core's description of the ceremony in which the member `holder` deals this key.
    pub(crate) fn migration(&self, members: &Members, holder: u16) -> Result<MigrationSpec, Error> {
        let Self { purpose, public_key, chain_code } = self;
        let holder = members.get(holder).ok_or_else(|| Error::unavailable(holder))?.identity;
        let roster = members.roster.clone();
        MigrationSpec::whole_key(*purpose, public_key, *chain_code, holder, roster, THRESHOLD)
            .map_err(Error::from_party)
    }
}

/// The fields of a BIP 32 extended key that determine its children.
struct ExtendedKey {
    chain_code: [u8; 32],
    /// A compressed point, or a zero and a scalar.
    key: Zeroizing<[u8; 33]>,
}

impl ExtendedKey {
    fn parse(purpose: Purpose, text: &str) -> Result<Self, Error> {
        if purpose.suite() != Suite::Secp256k1 {
            return Err(Error::invalid(
                "extended keys are for secp256k1; pass an Ed25519 key's bytes",
            ));
        }

        let text = text.trim();
        let mut bytes = Zeroizing::new([0; 82]);
        if text.len() <= MAX_EXTENDED_KEY
            && bs58::decode(text).onto(bytes.as_mut_slice()) == Ok(bytes.len())
            && let Some(payload) = bytes.first_chunk::<78>()
            && with_checksum(payload).as_slice() == bytes.as_slice()
            && let Some((header, key)) = payload.split_last_chunk()
            && let Some(chain_code) = header.last_chunk()
        {
            return Ok(Self { chain_code: *chain_code, key: Zeroizing::new(*key) });
        }
        Err(Error::invalid("invalid extended key; copy all 111 characters, and nothing else"))
    }
}

/// An import that this host's program has allowed.
pub(crate) struct ExpectedImport {
    public: ExistingPublicKey,
    /// The private key, while the program that offers it keeps it.
    secret: Mutex<Weak<OldShare>>,
}

impl ExpectedImport {
    pub(crate) fn new(public: ExistingPublicKey) -> Self {
        Self { public, secret: Mutex::default() }
    }

    /// Returns whether `key` is the expected one. Unless the program has named a chain code, any
    /// will do: the member who chooses it has the private key, and so could reveal every child.
    pub(crate) fn admits(&self, key: &ExistingPublicKey) -> bool {
        let expected = &self.public;
        (key.purpose, &key.public_key) == (expected.purpose, &expected.public_key)
            && [key.chain_code, ZERO_CHAIN_CODE].contains(&expected.chain_code)
    }

    /// Lets this host deal `key`, if it is the expected one.
    pub(crate) fn offer(&self, key: &ExistingKey) {
        if self.admits(&key.public) {
            *lock(&self.secret) = Arc::downgrade(&key.secret);
        }
    }

    pub(crate) fn secret(&self) -> Option<Arc<OldShare>> {
        lock(&self.secret).upgrade()
    }
}

/// Marks the key that this host is about to import. The mark names the key, so that a failed import
/// does not affect another key of the same name.
pub(crate) async fn mark(
    store: &mut HostStore,
    name: &str,
    key: &ExistingPublicKey,
) -> io::Result<()> {
    store.put(&public_key_record(name), &key.public_key).await
}

pub(crate) async fn is_marked(
    store: &mut HostStore,
    name: &str,
    key: &StoredKey,
) -> Result<bool, PartyError> {
    if let Some(public_key) = store.get(&public_key_record(name)).await?
        && *public_key == key.public()?.public_key()
    {
        return Ok(true);
    }
    let key_id = store.get(&key_id_record(name)).await?;
    Ok(key_id.is_some_and(|id| *id == key.outline().key_id.as_bytes()))
}

/// Tells a new member a key's origin. Both dealers must state it and agree, so neither can hide or
/// invent an import. Silence is no statement: a proposer can make a host miss early frames.
pub(crate) struct OriginCheck {
    store: HostStore,
    name: String,
    key_id: KeyId,
    /// Whether each dealer says that the key was imported, by index.
    claims: BTreeMap<u16, bool>,
}

impl OriginCheck {
    pub(crate) fn new(store: &HostStore, name: &str, key_id: KeyId) -> Self {
        Self { store: store.clone(), name: name.to_owned(), key_id, claims: BTreeMap::new() }
    }

    /// Sees a frame before the core does. The key is stored only after frames of both dealers, and
    /// so after its mark.
    pub(crate) async fn observe(&mut self, dealer: u16, frame: &[u8]) -> io::Result<()> {
        if self.claims.contains_key(&dealer) {
            return Ok(());
        }
        if ![GENERATED_FRAME, IMPORTED_FRAME].contains(&frame) {
            return Err(io::Error::other(
                "a dealer did not state the key's origin; repeat the call",
            ));
        }
        self.claims.insert(dealer, frame == IMPORTED_FRAME);

        let claims: Vec<bool> = self.claims.values().copied().collect();
        match claims[..] {
            [true, true] => {
                self.store.put(&key_id_record(&self.name), self.key_id.as_bytes()).await
            }
            [true, false] | [false, true] => Err(io::Error::other(
                "only one dealer says that the key was imported; upgrade or check both",
            )),
            _ => Ok(()),
        }
    }
}

/// The mark of a member of the import.
fn public_key_record(name: &str) -> String {
    format!("imported.{name}")
}

/// The mark of a later member, which knows only the key's id before the key arrives.
fn key_id_record(name: &str) -> String {
    format!("imported.{name}.id")
}
