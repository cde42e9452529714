//! Round two: one signer's share of the signature.
//!
//! In FROST, each signer first publishes a *commitment* to two single-use nonces. The *package*
//! holds the key, the request and the commitments of all signers. `AnySuite` wraps a value for
//! either Ed25519 or BIP 340.

use core::fmt;

use super::AnySuite;
use super::nonces::{Nonces, SecretPair};
use super::package::{Package, SuitePackage};
use super::suite::Suite;
use crate::codec::{DecodeError, Problem};
use crate::group::{Ed25519, Scalar, Secp256k1};
use crate::id::Purpose;
use crate::keys::KeyShare;
use crate::{Error, Misuse};

/// One signer's signature share `z`: 32 bytes, public, and useless without the other shares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SignatureShare(pub(crate) AnySuite<Scalar<Ed25519>, Scalar<Secp256k1>>);

impl SignatureShare {
    /// The 32 bytes of the scalar in its group's encoding.
    #[must_use]
    pub fn encode(&self) -> [u8; 32] {
        match &self.0 {
            AnySuite::Ed25519(share) => share.encode(),
            AnySuite::Taproot(share) => share.encode(),
        }
    }

    /// Decodes a share made with a key of this purpose.
    ///
    /// # Errors
    /// The field `z` and what is wrong with it: `Length`, or `NotCanonical` at or above the order;
    /// `Unknown` for purposes that do not sign by FROST.
    pub fn decode(purpose: Purpose, bytes: &[u8]) -> Result<Self, DecodeError> {
        match purpose {
            Purpose::Ed25519 => Scalar::decode("z", bytes).map(AnySuite::Ed25519).map(Self),
            Purpose::Bip340 => Scalar::decode("z", bytes).map(AnySuite::Taproot).map(Self),
            Purpose::Ecdsa | Purpose::EcdsaRaw => {
                Err(DecodeError::new("purpose", Problem::Unknown))
            }
        }
    }
}

impl fmt::Debug for SignatureShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignatureShare(")?;
        self.encode().iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

/// Round two: this signer's share of the signature that the package describes (RFC 9591, section
/// 5.2).
///
/// # Security
/// The nonces are consumed, whatever the outcome; a refused call cannot be repeated with the same
/// ones. The caller must have built the package itself, from a request that it has approved itself.
/// A coordinator's package is only a proposal.
///
/// # Errors
/// All are [`Misuse`] and nothing was signed: [`Misuse::SharingMismatch`] if the package is for
/// another sharing of the share's key (see `Sharing::ensure_matches`),
/// [`Misuse::WrongKey`] if share, nonces and package are otherwise not of one key and epoch,
/// [`Misuse::NonceMismatch`] if the package has another commitment for this signer than the one to
/// these nonces, [`Misuse::InvalidSigners`] if this signer is not in the package.
///
/// # Timing
/// Constant in the share and the nonces.
///
/// Nonces cannot be used twice:
///
/// ```compile_fail,E0382
/// # use quorate_core::{frost, keys::KeyShare};
/// # fn twice(nonces: frost::Nonces, share: &KeyShare, one: &frost::Package, two: &frost::Package) {
/// let first = frost::sign(nonces, share, one);
/// let second = frost::sign(nonces, share, two);
/// # }
/// ```
pub fn sign(nonces: Nonces, share: &KeyShare, package: &Package) -> Result<SignatureShare, Error> {
    share.check_sharing(package.facts())?;
    let index = share.index();
    let public = share.public();
    let owner = (nonces.key_id, nonces.epoch, nonces.index);
    if owner != (public.key_id(), public.epoch(), index)
        || owner != (package.key_id(), package.epoch(), index)
    {
        return Err(Misuse::WrongKey.into());
    }
    // Key, chain code and sharing must match this share; an equal key id is not enough.
    if public.facts() != package.facts() {
        return Err(Misuse::WrongKey.into());
    }

    let listed = package
        .commitment(index)
        .ok_or(Misuse::InvalidSigners("this node is not among the signers"))?;
    if listed != nonces.commitment {
        return Err(Misuse::NonceMismatch.into());
    }

    let answer = match (&package.typed, nonces.secrets) {
        (AnySuite::Ed25519(typed), AnySuite::Ed25519(secrets)) => {
            AnySuite::Ed25519(respond(typed, secrets, share)?)
        }
        (AnySuite::Taproot(typed), AnySuite::Taproot(secrets)) => {
            AnySuite::Taproot(respond(typed, secrets, share)?)
        }
        (AnySuite::Ed25519(_), AnySuite::Taproot(_))
        | (AnySuite::Taproot(_), AnySuite::Ed25519(_)) => {
            return Err(Misuse::WrongKey.into());
        }
    };
    Ok(SignatureShare(answer))
}

fn respond<S: Suite>(
    typed: &SuitePackage<S>,
    secrets: SecretPair<S::Group>,
    share: &KeyShare,
) -> Result<Scalar<S::Group>, Error> {
    let (points, secret) = share.view().ok_or(Misuse::WrongKey)?;
    // The key enters the challenge, so it must be the share's key; an equal key id is not enough.
    if points.group_key != typed.points.group_key {
        return Err(Misuse::WrongKey.into());
    }
    let answer = typed.session.respond(share.index(), secrets, secret);
    answer.ok_or(Error::Unreachable("a listed signer is missing from the session"))
}
