//! Backups of shares, and rebuilding a private key from them.

use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::str::FromStr;

use quorate_core::backup::{self, Backup, MAX_BACKUP};
use quorate_core::codec::{DecodeError, Reader, Writer};
use quorate_core::id::{PartyIndex, Suite};
use quorate_core::identity::ExchangeKey;
use quorate_core::keys::KeyShare;
use quorate_core::secret::SecretBytes;
use quorate_core::{Zeroizing, export, os_rng};
use sha2::{Digest as _, Sha256};

#[cfg(doc)]
use crate::ErrorKind;
use crate::message::unknown;
use crate::{Error, Item, PublicKeyPackage, Scheme, text_file};

const MAGIC: [u8; 16] = *b"quorate-backup-1";
const PUBLIC_KEY_PREFIX: &str = "recovery-";
/// The BIP 32 version, depth, parent and child number of a master `xprv`.
const XPRV_HEADER: [u8; 13] = [0x04, 0x88, 0xad, 0xe4, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// The offline secret that rebuilds a key from two members' backups. Wiped when dropped.
///
/// 1. On an offline machine, [create](Self::create) it, and give its public key to the hosts.
/// 2. After each generation, refresh and replacement, every host writes a [`ShareBackup`]. Only
///    backups of the same epoch combine, so [verify](ShareBackup::verify) all three against one
///    host's key.
/// 3. If two hosts are lost, [recover](Self::recover) the key offline, and move the funds.
///
/// This key and two backups bypass every callback, and no refresh revokes them. Keep them apart.
/// Rehearse a recovery with a test key, because nothing else shows that this key still exists.
///
/// This program does steps 1 and 3. It also depends on `hex`.
///
/// ```no_run
#[doc = include_str!("../examples/recover_key.rs")]
/// ```
#[derive(Debug)]
pub struct RecoveryKey(ExchangeKey);

impl RecoveryKey {
    /// Generates a key and writes it to a new file that only its owner can read.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the file exists or cannot be written.
    pub fn create(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let key = ExchangeKey::generate(&mut os_rng());
        let text = Zeroizing::new(hex::encode(key.dangerous_to_bytes()));
        let write = || {
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
            writeln!(file, "{}", text.as_str())?;
            file.sync_all()
        };
        write().map_err(|error| text_file::invalid(path, format!("{error}; choose a new file")))?;
        Ok(Self(key))
    }

    /// Reads the file of [`Self::create`].
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`].
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let key = ExchangeKey::dangerous_from_bytes(&text_file::read_key(path)?);
        key.map(Self).map_err(|_| text_file::invalid(path, "not a recovery key; check the path"))
    }

    /// The public key, to which hosts encrypt their backups.
    #[must_use]
    pub fn public(&self) -> RecoveryPublicKey {
        RecoveryPublicKey(self.0.public())
    }

    /// Rebuilds the private key, and checks it against the backups' public key.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] unless the backups are intact, for this recovery key, of one key
    /// and epoch, and from at least two members.
    pub fn recover(&self, backups: &[ShareBackup]) -> Result<RecoveredKey, Error> {
        let too_few = || Error::invalid("too few backups; pass those of two different members");
        let public = &backups.first().ok_or_else(too_few)?.public;
        if backups.iter().any(|backup| backup.public != *public) {
            let epochs: Vec<u32> = backups.iter().map(|backup| backup.public.epoch().0).collect();
            return Err(Error::invalid(format!(
                "the backups differ in key or epoch (epochs {epochs:?}); pass two that agree"
            )));
        }

        // The core interpolates only exported shares, so each is exported to this key.
        let reason = [0; 32];
        let mut exports = Vec::new();
        for ShareBackup { index, backup, .. } in backups {
            let share = backup.restore(public, *index, &self.0);
            let share =
                share.map_err(|error| Error::invalid(format!("member {index}: {error}")))?;
            let export = export::seal(&share, &self.0.public(), &reason, &mut os_rng());
            exports.push(export.map_err(Error::invalid)?);
        }
        let opened = export::open(exports, &self.0, &reason, public).map_err(|_| too_few())?;
        Ok(RecoveredKey { public: public.clone(), secret: opened.secret })
    }
}

/// The public half of a [`RecoveryKey`]. Its text starts with `recovery-` and has a checksum, so
/// that a typing error cannot produce backups that nobody opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPublicKey([u8; 32]);

impl fmt::Display for RecoveryPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PUBLIC_KEY_PREFIX}{}", hex::encode(with_checksum(&self.0)))
    }
}

impl FromStr for RecoveryPublicKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if let Some(digits) = text.trim().strip_prefix(PUBLIC_KEY_PREFIX)
            && let Ok(bytes) = hex::decode(digits)
            && let Some(key) = bytes.first_chunk::<32>()
            && *with_checksum(key) == bytes
        {
            return Ok(Self(*key));
        }
        Err(Error::invalid(
            "invalid public recovery key; copy all of it, starting with `recovery-`",
        ))
    }
}

/// One member's share, verifiably encrypted to a [`RecoveryKey`]. About 19 kB.
///
/// It shows the public key and chain code, and so all addresses. Store it away from its host, and
/// delete older epochs once every member has a backup of the new one.
///
/// ```no_run
/// # async fn example(committee: quorate_committee::Committee) -> Result<(), Box<dyn std::error::Error>> {
/// let recipient = std::fs::read_to_string("recovery.pub")?.parse()?;
/// let backup = committee.backup("eth", &recipient).await?;
/// let name = format!("eth-{}-{}.backup", backup.key().epoch().0, backup.member());
/// std::fs::write(name, backup.encode())?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareBackup {
    public: PublicKeyPackage,
    index: PartyIndex,
    backup: Backup,
}

impl ShareBackup {
    pub(crate) fn create(share: &KeyShare, recipient: &RecoveryPublicKey) -> Result<Self, Error> {
        let backup = backup::create(share, &recipient.0, &mut os_rng()).map_err(Error::invalid)?;
        Ok(Self { public: share.public().clone(), index: share.index(), backup })
    }

    /// The key and epoch that the backup names.
    #[must_use]
    pub const fn key(&self) -> &PublicKeyPackage {
        &self.public
    }

    /// The index of the member whose share this is.
    #[must_use]
    pub const fn member(&self) -> u16 {
        self.index.get()
    }

    /// Verifies, without any secret, that `recipient` can restore a share of `key` from this
    /// backup. Take `key` from your own [`Committee::key`](crate::Committee::key).
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`].
    pub fn verify(
        &self,
        key: &PublicKeyPackage,
        recipient: &RecoveryPublicKey,
    ) -> Result<(), Error> {
        if self.public != *key {
            return Err(Error::invalid("the backup is of another key or epoch; write a new one"));
        }
        self.backup.verify(key, self.index, &recipient.0).map_err(Error::invalid)
    }

    /// Returns the bytes of a backup file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(&MAGIC).u16(self.index.get());
        out.var(&self.public.encode()).var(&self.backup.encode());
        out.finish()
    }

    /// Decodes a backup file without verifying it.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        Self::read(Reader::new(bytes)).map_err(|error| {
            Error::invalid(format!("malformed backup ({error}); use another copy"))
        })
    }

    fn read(mut reader: Reader<'_>) -> Result<Self, DecodeError> {
        if reader.array("format")? != MAGIC {
            return Err(unknown("format"));
        }
        let index = PartyIndex::new(reader.u16("index")?).map_err(|_| unknown("index"))?;
        let public = PublicKeyPackage::decode(reader.var("key", MAX_BACKUP)?)?;
        let backup = Backup::decode(reader.var("backup", MAX_BACKUP)?)?;
        reader.finish("backup")?;
        Ok(Self { public, index, backup })
    }
}

/// A whole private key, from [`RecoveryKey::recover`]. Wiped when dropped.
#[derive(Debug)]
pub struct RecoveredKey {
    public: PublicKeyPackage,
    secret: SecretBytes<32>,
}

impl RecoveredKey {
    /// The public key and chain code.
    #[must_use]
    pub const fn public(&self) -> &PublicKeyPackage {
        &self.public
    }

    /// The private key at the path `m`: a big-endian scalar for secp256k1, and a little-endian
    /// scalar, not a seed, for Ed25519.
    #[must_use]
    pub const fn expose_secret(&self) -> &[u8; 32] {
        self.secret.expose_secret()
    }

    /// The BIP 32 master key, from which a wallet derives every child key. `None` for Ed25519.
    #[must_use]
    pub fn expose_xprv(&self) -> Option<Zeroizing<String>> {
        let is_bip32 = self.public.purpose().suite() == Suite::Secp256k1;
        is_bip32.then(|| xprv(self.public.chain_code(), self.expose_secret()))
    }

    /// Signs an Ed25519 item offline, such as a Solana message that moves the funds of one path. No
    /// wallet can import an Ed25519 key, because it has no seed.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] unless both the key and the item are Ed25519.
    pub fn sign(&self, item: &Item) -> Result<[u8; 64], Error> {
        if self.public.purpose().suite() != Suite::Ed25519 {
            return Err(Error::invalid(
                "only Ed25519 keys sign here; import `expose_xprv` into a wallet",
            ));
        }
        if item.scheme != Scheme::Ed25519 {
            return Err(Error::invalid(
                "the item's scheme does not fit the key; use `Scheme::Ed25519`",
            ));
        }

        let root = self.expose_secret();
        self.public
            .sign_ed25519_with_secret(root, &item.path, &item.preimage)
            .map_err(Error::invalid)
    }
}

pub(crate) fn xprv(chain_code: &[u8; 32], secret: &[u8; 32]) -> Zeroizing<String> {
    let payload = Zeroizing::new([XPRV_HEADER.as_slice(), chain_code, &[0], secret].concat());
    Zeroizing::new(bs58::encode(with_checksum(&payload)).into_string())
}

/// Appends the checksum of Base58Check.
pub(crate) fn with_checksum(payload: &[u8]) -> Zeroizing<Vec<u8>> {
    let checksum = Sha256::digest(Sha256::digest(payload));
    Zeroizing::new(payload.iter().chain(checksum.iter().take(4)).copied().collect())
}
