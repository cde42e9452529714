//! Emergency key export: holders encrypt their shares to one recipient, who reconstructs the key.
//! The API calls such an encrypted share a *gift*.
//!
//! Afterwards the whole key has been in one place and must be treated as exposed; move the funds.
//! Approvers authorise an export at every node. This module only ensures that nobody but the
//! recipient can decrypt a share, and that a holder that sends a wrong one is identified.
//! (Specification, 9.3.)
//!
//! ```text
//! u8 1 | key id 32 | sharing 32 | u16 index | E 32 | ct 32
//! ct = s_i + Hs("export"; key id, sharing, u16 index, EK_r, reason, E, e * EK_r)
//! ```
//!
//! `s_i` is the share and `ct` its ciphertext. `EK_r` is the recipient's public key, `e` an
//! ephemeral secret key and `E` its public key (`sending` and `sent` in the code). `reason` is the
//! digest of the approved key operation, and `Hs` hashes to a scalar. A *sharing* is one set of
//! shares of a key; every reshare creates another.
//!
//! # Examples
//! ```rust
//! use quorate_core::{backup, export, id::Purpose, identity::ExchangeKey, local::Committee, os_rng};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let rng = &mut os_rng();
//!     let committee = Committee::generate(Purpose::Bip340, 2, 3, rng)?;
//!     let (public, share) = (committee.public(), committee.share(1)?);
//!     let recovery = ExchangeKey::generate(rng);
//!
//!     // Anyone can verify a backup; only the recovery key decrypts it.
//!     let backup = backup::create(share, &recovery.public(), rng)?;
//!     backup.verify(public, share.index(), &recovery.public())?;
//!     let restored = backup.restore(public, share.index(), &recovery)?;
//!
//!     // Two holders export the whole key. `reason` binds their shares to one approval.
//!     let reason = [7; 32];
//!     let one = export::seal(&restored, &recovery.public(), &reason, rng)?;
//!     let two = export::seal(committee.share(2)?, &recovery.public(), &reason, rng)?;
//!     assert!(export::open([one, two], &recovery, &reason, public)?.refused.is_empty());
//!     Ok(())
//! }
//! ```
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

#[cfg(not(quorate_node_only))]
mod recipient;

use rand_core::CryptoRng;

#[cfg(not(quorate_node_only))]
pub use self::recipient::{Opened, open};
use crate::codec::{DecodeError, Problem, Writer};
use crate::group::{Ed25519, Point, PointBytes, Ristretto255, Scalar, Secp256k1};
use crate::id::{KeyId, NodeId, PartyIndex, SharingId, Suite};
use crate::identity;
use crate::keys::{KeyGroup, KeyShare};
use crate::secret::SecretScalar;
use crate::transcript::{self, Tag};

const VERSION: u8 = 1;

/// Error of an export.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The recipient's key is not a ristretto255 point, or the share's curve does not match its
    /// record.
    #[error("the recipient or the share does not decode: {0}")]
    Malformed(#[from] DecodeError),
    /// Fewer than a threshold of distinct holders supplied a valid share.
    #[error("{got} shares, {needed} are needed; {} encrypted shares were rejected", refused.len())]
    TooFew {
        /// The number of valid shares.
        got: usize,
        /// The threshold.
        needed: u16,
        /// The rejected shares.
        refused: Vec<RefusedGift>,
    },
}

/// An encrypted share that was rejected. The others still count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedGift {
    /// Its position in the input, from 0.
    pub position: usize,
    /// The claimed holder, if that can be decoded.
    pub node: Option<NodeId>,
    /// The reason for the rejection.
    pub why: GiftFault,
}

/// The reason why an encrypted share was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GiftFault {
    /// It does not decode.
    #[error("does not decode: {0}")]
    Malformed(#[from] DecodeError),
    /// It belongs to another key or sharing, or its index is not a member's.
    #[error("belongs to another key or sharing")]
    OtherSharing,
    /// It is not the share, or was made for another recipient or reason.
    #[error("is not the share, or was encrypted for another recipient or reason")]
    WrongShare,
}

/// Encrypts this node's share to the recipient. `reason` binds it to the approval: the 32-byte
/// digest of the key operation.
///
/// 131 bytes. Constant time in the share. The ephemeral key is derived from random bytes and the
/// share together (*hedged*).
///
/// # Errors
/// [`ExportError::Malformed`] for a recipient that is no ristretto255 point.
pub fn seal(
    share: &KeyShare,
    recipient: &[u8; 32],
    reason: &[u8; 32],
    rng: &mut impl CryptoRng,
) -> Result<Vec<u8>, ExportError> {
    let rng = &mut share.hedge("export", &[recipient, reason], rng);
    seal_unhedged(share, recipient, reason, rng)
}

/// As [`seal`], with the ephemeral key drawn directly from `rng`.
pub(crate) fn seal_unhedged(
    share: &KeyShare,
    recipient: &[u8; 32],
    reason: &[u8; 32],
    rng: &mut impl CryptoRng,
) -> Result<Vec<u8>, ExportError> {
    let sending = SecretScalar::<Ristretto255>::random(rng);
    match share.public().purpose().suite() {
        Suite::Ed25519 => seal_on::<Ed25519>(share, recipient, reason, &sending),
        Suite::Secp256k1 => seal_on::<Secp256k1>(share, recipient, reason, &sending),
    }
}

fn seal_on<G: KeyGroup>(
    share: &KeyShare,
    recipient: &[u8; 32],
    reason: &[u8; 32],
    sending: &SecretScalar<Ristretto255>,
) -> Result<Vec<u8>, ExportError> {
    // The error for a share of another curve.
    let other = DecodeError::new("share", Problem::Unknown);
    let (_, secret) = share.view::<G>().ok_or(other)?;
    let context = PadContext {
        key: share.public().key_id(),
        sharing: share.public().sharing(),
        index: share.index(),
        recipient,
        reason,
        sent: sending.mul_base().encode(),
    };

    #[cfg(quorate_constant_time)]
    crate::constant_time::expect_secret("export's ephemeral key", sending.expose_secret());
    let agreed = identity::exchange_point(recipient)? * sending.expose_secret();
    let padded = *secret.expose_secret() + context.pad::<G>(&agreed);

    let mut out = Writer::with_capacity(131);
    out.u8(VERSION)
        .bytes(context.key.as_bytes())
        .bytes(context.sharing.as_bytes())
        .u16(context.index.get())
        .bytes(context.sent.as_slice())
        .bytes(&padded.encode());
    Ok(out.finish())
}

/// The values that the pad of one encrypted share is bound to.
struct PadContext<'a> {
    key: KeyId,
    sharing: SharingId,
    index: PartyIndex,
    recipient: &'a [u8; 32],
    reason: &'a [u8; 32],
    sent: PointBytes<Ristretto255>,
}

impl PadContext<'_> {
    fn pad<G: KeyGroup>(&self, agreed: &Point<Ristretto255>) -> Scalar<G> {
        transcript::wide(Tag::EXPORT)
            .field(self.key)
            .field(self.sharing)
            .u16(self.index.get())
            .field(self.recipient)
            .field(self.reason)
            .field(self.sent)
            .point(agreed)
            .scalar()
    }
}
