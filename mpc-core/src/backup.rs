//! Publicly verifiable encrypted backups of a key share. Only the recovery key decrypts them.
//!
//! # Protocol
//! (Specification, 9.6.) Cut-and-choose with 128 rows. Each row splits the share into two additive
//! halves and encrypts both under the recovery key. A hash over all rows is the challenge that
//! selects which half of each row is opened. To pass verification with a wrong share, the prover
//! would have to guess all 128 challenge bits. The opened half and the decrypted half of a row add
//! up to the share, so one honest row is enough to restore it.
//!
//! ```text
//! row r     x_0 = Hs("pve/x"; a_0, label, r)    x_1 = s - x_0    e_b = Hs("pve/r"; a_b, label, r)    a_0, a_1 random
//!           c_b = (E = e_b * B | x_b + Hs("pve/pad"; EK, E, e_b * EK, label) | mac), X_b = x_b * g
//! label     key id, epoch, index, S
//! backup    1 | challenge 16 | 128 times: a_b 32 | c_(1-b) 96 | x_1 32 if b = 1
//! ```
//!
//! `s` is the share, `g` its curve's generator and `S = s * g`. Half `x_b` has the seed `a_b`, the
//! ciphertext `c_b` and the commitment `X_b`. `EK` is the public recovery key, `B` the ristretto255
//! generator and `e_b` an ephemeral key. `Hs` hashes to a scalar. In the backup, `b` is the row's
//! challenge bit.
//!
//! The backup identifies neither the share nor the recipient. Both are arguments of
//! [`Backup::verify`] and [`Backup::restore`], and a backup made for another label or recipient
//! does not verify.
//!
//! # Security
//! Anyone with the public key package can verify a backup, and should do so before relying on it:
//! no protocol verifies it automatically. Verification does not show that the recovery key still
//! exists; only a restore does. A backup defeats a refresh for anyone who can decrypt it, so
//! destroy the backups of an epoch together with its shares.
//!
//! A backup binds only its label, so **it does not authenticate the public key package**. With a
//! changed chain code it still verifies and restores, but every child key is wrong. Either store
//! the package with a signature, or derive a child from it and compare that with a public key or
//! address that you already know. The path must not be `m`, whose key ignores the chain code.
//!
//! # Examples
//! ```no_run
//! # use quorate_core::io::{FileStore, UnixTransport};
//! use quorate_core::{backup, identity::ExchangeKey, os_rng};
//!
//! # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, recovery_public_key: [u8; 32], recovery_key: ExchangeKey, known_child_key: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
//! let share = party.share("wallet").await?;
//! let backup = backup::create(&share, &recovery_public_key, &mut os_rng())?;
//! // Keep both with the backup.
//! let package = share.public();
//! let index = share.index();
//! backup.verify(package, index, &recovery_public_key)?;
//!
//! // On the offline machine that has the recovery key:
//! let restored = backup.restore(package, index, &recovery_key)?;
//!
//! // Check the chain code against a child key from your own records.
//! let child = restored.public().derive(&"m/0/0".parse()?)?;
//! if child.public_key != known_child_key {
//!     return Err("the package does not derive the known child; use another copy".into());
//! }
//! # Ok(()) }
//! ```

mod encryption;
mod node_keys;
mod parts;
mod row;

use crate::Misuse;
use crate::codec::{DecodeError, Problem, Reader, Writer};
use crate::group::{Ed25519, EncodedPoint, Secp256k1};
use crate::id::{PartyIndex, Suite};
use crate::identity::{ExchangeKey, exchange_point};
use crate::keys::{KeyGroup, KeyShare, PublicKeyPackage};
use crate::secret::SecretScalar;
use crate::transcript::{self, Tag};

#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use node_keys::{NodeKeys, open_node_keys, seal_node_keys};
#[cfg_attr(not(feature = "unstable"), doc(hidden))]
pub use parts::{PART_BYTES, PartsError, RecoveryPart, join, split};

use encryption::Recipient;
use row::{CommittedRow, OpenedRow};

/// Number of rows: a false backup passes with probability `2^-ROWS`.
const ROWS: usize = 128;
const VERSION: u8 = 1;

/// Longest encoded backup in bytes: every row opened on the side that also carries a half.
pub const MAX_BACKUP: usize = 17 + ROWS * (32 + encryption::BYTES + 32);

/// Identifies the share that a backup is for. Included in every hash of the backup.
struct Label<'a, G: KeyGroup> {
    package: &'a PublicKeyPackage,
    index: PartyIndex,
    share: EncodedPoint<G>,
}

impl<'a, G: KeyGroup> Label<'a, G> {
    fn new(package: &'a PublicKeyPackage, index: PartyIndex) -> Result<Self, Misuse> {
        let points =
            package.view::<G>().ok_or(Misuse::InvalidKey("the share is of another curve"))?;
        let share = points
            .verifying_shares
            .get(&index)
            .ok_or(Misuse::InvalidKey("the index is not a member"))?;
        Ok(Self { package, index, share: EncodedPoint::new(*share) })
    }

    fn absorb<const LANES: usize>(
        &self,
        transcript: transcript::Transcript<LANES>,
    ) -> transcript::Transcript<LANES> {
        transcript
            .field(self.package.key_id().as_bytes())
            .u32(self.package.epoch().0)
            .u16(self.index.get())
            .field(self.share)
    }
}

/// Error of creating, verifying or restoring a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The bytes are not a backup.
    #[error("malformed backup: {0}; use the unmodified backup file")]
    Malformed(#[from] DecodeError),
    /// The backup is for another key id, epoch, share or recovery key, or it was modified.
    #[error(
        "the backup does not prove that it holds this share for this recovery key; check key, epoch, index and recipient"
    )]
    Unproven,
    /// The backup verifies, but the recovery key does not decrypt it.
    #[error("the recovery key does not open the backup; use the one that it was made for")]
    WrongRecoveryKey,
    /// The arguments are inconsistent.
    #[error("misuse: {0}")]
    Misuse(#[from] Misuse),
}

/// An encrypted share with a proof of correct encryption. Public; at most [`MAX_BACKUP`] bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    challenge: Challenge,
    rows: Vec<OpenedRow>,
}

/// The cut-and-choose challenge. Bit `r` selects the opened half of row `r`, starting at the least
/// significant bit of the first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Challenge([u8; ROWS / 8]);

impl Challenge {
    /// Derives the challenge from the label, the recipient and all committed rows.
    fn of<G: KeyGroup>(
        label: &Label<'_, G>,
        recipient: &Recipient,
        rows: &[CommittedRow<G>],
    ) -> Self {
        let start =
            transcript::hash(Tag::PVE_CHALLENGE).field(recipient.encoded()).field(label.share);
        let digest = CommittedRow::absorb_all(rows, label.absorb(start)).digest();
        let mut bits = [0; ROWS / 8];
        bits.iter_mut().zip(digest).for_each(|(slot, byte)| *slot = byte);
        Self(bits)
    }

    /// The challenge bit of every row, in order.
    fn sides(self) -> impl Iterator<Item = bool> {
        self.0.into_iter().flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1 == 1))
    }
}

/// Encrypts `share` to the public recovery key `recipient` (32 bytes, from
/// [`ExchangeKey::public`]).
///
/// Constant time in the share. The rows come from random bytes hashed (*hedged*) with the share and
/// the recipient: two backups with the same rows and different challenges would reveal the share.
///
/// # Errors
/// [`BackupError::Malformed`] if `recipient` is not a key.
pub fn create(
    share: &KeyShare,
    recipient: &[u8; 32],
    rng: &mut impl rand_core::CryptoRng,
) -> Result<Backup, BackupError> {
    let rng = &mut share.hedge("backup/share", &[recipient], rng);
    create_unhedged(share, recipient, rng)
}

/// As [`create`], with the rows drawn directly from `rng`.
pub(crate) fn create_unhedged(
    share: &KeyShare,
    recipient: &[u8; 32],
    rng: &mut impl rand_core::CryptoRng,
) -> Result<Backup, BackupError> {
    match share.public().purpose().suite() {
        Suite::Ed25519 => create_on::<Ed25519>(share, recipient, rng),
        Suite::Secp256k1 => create_on::<Secp256k1>(share, recipient, rng),
    }
}

fn create_on<G: KeyGroup>(
    share: &KeyShare,
    recipient: &[u8; 32],
    rng: &mut impl rand_core::CryptoRng,
) -> Result<Backup, BackupError> {
    let recipient = Recipient::new(exchange_point(recipient)?);
    let label = Label::<G>::new(share.public(), share.index())?;
    let (_, secret) =
        share.view::<G>().ok_or(Misuse::InvalidKey("the share is of another curve"))?;
    Ok(prove(&label, &recipient, secret, rng))
}

/// Encrypts the halves of every row, and opens those that the challenge asks for.
fn prove<G: KeyGroup>(
    label: &Label<'_, G>,
    recipient: &Recipient,
    secret: &SecretScalar<G>,
    rng: &mut impl rand_core::CryptoRng,
) -> Backup {
    let drawn: Vec<row::Halves<G>> =
        (0..ROWS).map(|at| row::Halves::draw(label, row_number(at), secret, rng)).collect();
    let pairs: Vec<CommittedRow<G>> =
        drawn.iter().map(|halves| halves.encrypt(label, recipient)).collect();
    let challenge = Challenge::of(label, recipient, &pairs);
    #[cfg(quorate_constant_time)]
    let challenge = crate::constant_time::declassified("message field", challenge);
    let rows = challenge
        .sides()
        .zip(drawn.iter().zip(&pairs))
        .map(|(side, (halves, pair))| halves.open(side, pair))
        .collect();
    Backup { challenge, rows }
}

impl Backup {
    /// Verifies that the holder of the recovery key `recipient` can restore share `index` of
    /// `package`. Uses public values only, and does not check the
    /// [chain code](crate::backup#security).
    ///
    /// # Errors
    /// [`BackupError::Unproven`], or [`BackupError::Malformed`] if `recipient` is not a key.
    pub fn verify(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
        recipient: &[u8; 32],
    ) -> Result<(), BackupError> {
        match package.purpose().suite() {
            Suite::Ed25519 => self.verify_on::<Ed25519>(package, index, recipient),
            Suite::Secp256k1 => self.verify_on::<Secp256k1>(package, index, recipient),
        }
    }

    fn verify_on<G: KeyGroup>(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
        recipient: &[u8; 32],
    ) -> Result<(), BackupError> {
        let recipient = Recipient::new(exchange_point(recipient)?);
        let label = Label::<G>::new(package, index)?;
        let pairs: Option<Vec<CommittedRow<G>>> = self
            .sides()
            .map(|(at, side, opened)| opened.rebuild(&label, &recipient, at, side))
            .collect();
        // The challenge matches only if the re-encrypted halves are the ones that were hashed.
        let proven = pairs.is_some_and(|pairs| {
            pairs.len() == ROWS && Challenge::of(&label, &recipient, &pairs) == self.challenge
        });
        if proven { Ok(()) } else { Err(BackupError::Unproven) }
    }

    /// Verifies and decrypts the backup. The share gets a copy of `package`, whose
    /// [chain code](crate::backup#security) the caller must check.
    ///
    /// # Errors
    /// Those of [`Self::verify`], and [`BackupError::WrongRecoveryKey`].
    pub fn restore(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
        key: &ExchangeKey,
    ) -> Result<KeyShare, BackupError> {
        self.verify(package, index, &key.public())?;
        match package.purpose().suite() {
            Suite::Ed25519 => self.restore_on::<Ed25519>(package, index, key),
            Suite::Secp256k1 => self.restore_on::<Secp256k1>(package, index, key),
        }
    }

    fn restore_on<G: KeyGroup>(
        &self,
        package: &PublicKeyPackage,
        index: PartyIndex,
        key: &ExchangeKey,
    ) -> Result<KeyShare, BackupError> {
        let label = Label::<G>::new(package, index)?;
        let recipient = Recipient::new(exchange_point(&key.public())?);
        let candidates =
            self.sides().filter_map(|(at, _, opened)| opened.join(&label, &recipient, key, at));
        let mut matching = candidates.filter(|secret| secret.mul_base() == *label.share.point());
        let secret: SecretScalar<G> = matching.next().ok_or(BackupError::WrongRecoveryKey)?;
        Ok(KeyShare::new(package.clone(), index, secret)?)
    }

    /// Every row with its number and the side that is open.
    fn sides(&self) -> impl Iterator<Item = (u8, bool, &OpenedRow)> {
        self.challenge
            .sides()
            .zip(&self.rows)
            .enumerate()
            .map(|(at, (side, opened))| (row_number(at), side, opened))
    }

    /// Returns the canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(MAX_BACKUP);
        out.u8(VERSION).bytes(&self.challenge.0);
        for row in &self.rows {
            row.write(&mut out);
        }
        out.finish()
    }

    /// Decodes a backup without verifying it.
    ///
    /// # Errors
    /// A `DecodeError` for the first invalid field.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.u8("version")? != VERSION {
            return Err(DecodeError::new("version", Problem::Unknown));
        }
        let challenge = Challenge(reader.array("challenge")?);
        let rows = challenge
            .sides()
            .map(|side| OpenedRow::read(&mut reader, side))
            .collect::<Result<_, _>>()?;
        reader.finish("backup")?;
        Ok(Self { challenge, rows })
    }
}

/// There are [`ROWS`] rows, so their numbers fit.
fn row_number(at: usize) -> u8 {
    u8::try_from(at).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests;
