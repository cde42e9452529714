//! Signing nonces: the secrets behind a commitment. Used once and never stored.
//!
//! *Hedged* randomness is hashed with a secret, so a predictable generator alone does not reveal
//! it.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "field and group operations wrap by definition"
)]

use core::fmt;

use rand_core::CryptoRng;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::AnySuite;
use super::commitment::{Commitment, CommitmentPair};
use super::suite::Suite;
use crate::group::{Ed25519, Group, Scalar, Secp256k1};
use crate::id::{Epoch, KeyId, PartyIndex, Purpose, SessionId};
use crate::keys::KeyShare;
use crate::secret::{SecretScalar, hedge};
use crate::{Error, Misuse};

/// A public value that separates nonces which were made from the same random bytes.
pub(super) struct Context<'a> {
    pub(super) label: &'static str,
    pub(super) value: &'a [u8],
}

/// The two secret scalars behind a commitment. On the heap, so that moving the owner leaves no copy
/// behind.
pub(crate) struct SecretPair<G: Group>(Box<[SecretScalar<G>; 2]>);

impl<G: Group> SecretPair<G> {
    /// Consumes the pair and returns `d + factor * e`, its contribution to the signature's nonce.
    /// `d` and `e` are the hiding and binding nonces, and `factor` is the signer's binding factor.
    pub(crate) fn combine(self, factor: &Scalar<G>) -> Zeroizing<Scalar<G>> {
        let [hiding, binding] = &*self.0;
        #[cfg(quorate_constant_time)]
        crate::constant_time::expect_secret("FROST nonce", hiding.expose_secret());
        #[cfg(quorate_constant_time)]
        crate::constant_time::expect_secret("FROST nonce", binding.expose_secret());
        Zeroizing::new(*hiding.expose_secret() + *factor * *binding.expose_secret())
    }

    /// Derives the nonces and their commitment from 64 given random bytes (RFC 9591, section 4.1).
    pub(crate) fn derive<S: Suite<Group = G>>(
        hiding: &[u8; 32],
        binding: &[u8; 32],
        share: &SecretScalar<G>,
    ) -> Result<(Self, CommitmentPair<S>), Error> {
        let share = share.dangerous_to_bytes();
        let nonce = |random| S::h3(random, &share).map(SecretScalar::boxed);
        let secrets = [nonce(hiding)?, nonce(binding)?];
        let [hiding, binding] = &secrets;
        let commitment =
            CommitmentPair::to_secrets(hiding.expose_secret(), binding.expose_secret());
        Ok((Self(Box::new(secrets)), commitment))
    }

    #[cfg(test)]
    pub(crate) fn encoded(&self) -> [[u8; 32]; 2] {
        let [hiding, binding] = &*self.0;
        [hiding, binding].map(|nonce| nonce.expose_secret().encode())
    }

    /// Generates nonces. Each is a hash of 32 random bytes and the share, so a weak generator alone
    /// does not reveal them.
    fn generate<S: Suite<Group = G>>(
        share: &SecretScalar<G>,
        context: Option<&Context<'_>>,
        rng: &mut impl CryptoRng,
    ) -> Result<(Self, CommitmentPair<S>), Error> {
        let [mut hiding, mut binding] = [Zeroizing::new([0; 32]), Zeroizing::new([0; 32])];
        rng.fill_bytes(hiding.as_mut());
        rng.fill_bytes(binding.as_mut());

        // A repeating generator would cause nonce reuse across sessions, which reveals the share.
        let is_repeated = hiding.ct_eq(binding.as_slice());
        #[cfg(quorate_constant_time)]
        let is_repeated = crate::constant_time::declassified("check result", is_repeated);
        if bool::from(is_repeated) {
            return Err(Error::RandomnessUnavailable);
        }
        if let Some(Context { label, value }) = context {
            let secret = share.dangerous_to_bytes();
            for random in [&mut hiding, &mut binding] {
                **random =
                    *hedge::derive(label, random, secret.as_slice(), &[value]).expose_secret();
            }
        }
        Self::derive(&hiding, &binding, share)
    }
}

/// One pair of secret nonces, bound to the key, the epoch and the party that made it.
///
/// # Security
/// Two signature shares under the same nonces reveal the key share. That is why there is no
/// `Clone`, no encoding and no way to look inside, and why [`super::sign`] takes the nonces by
/// value: they are gone afterwards whether it succeeds or not. Nonces live in memory only; a
/// restarted node starts with none. Do not run a copy of a process that holds nonces.
pub struct Nonces {
    pub(crate) key_id: KeyId,
    pub(crate) epoch: Epoch,
    pub(crate) index: PartyIndex,
    pub(crate) commitment: Commitment,
    pub(crate) secrets: AnySuite<SecretPair<Ed25519>, SecretPair<Secp256k1>>,
}

impl Nonces {
    /// The public commitment to these nonces.
    #[doc(hidden)]
    #[must_use]
    pub const fn commitment(&self) -> &Commitment {
        &self.commitment
    }

    /// The key they are for.
    #[doc(hidden)]
    #[must_use]
    pub const fn key_id(&self) -> KeyId {
        self.key_id
    }

    /// The epoch of the share they are for.
    #[doc(hidden)]
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }
}

impl fmt::Debug for Nonces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nonces")
            .field("key_id", &self.key_id)
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}

/// Round one: makes a pair of nonces for one signature and the commitment to publish (RFC 9591,
/// section 5.1).
///
/// # Security
/// The nonces are hedged with the share only. A generator that gives the same 64 bytes to two calls
/// gives the same nonces, which reveals the share, and this function cannot notice it. Prefer
/// [`commit_for_session`].
///
/// # Errors
/// [`Error::RandomnessUnavailable`] if the generator gives the same 32 bytes twice in this call;
/// [`Misuse::InvalidRequest`] for a key that does not sign by FROST.
///
/// # Timing
/// Constant in the share and the nonces.
pub fn commit(share: &KeyShare, rng: &mut impl CryptoRng) -> Result<(Nonces, Commitment), Error> {
    commit_with(share, None, rng)
}

/// As [`commit`], with the nonces also hedged with a session id that the caller chooses. Different
/// ids give unrelated nonces even if the generator repeats. Other signers need not know the id.
///
/// # Security
/// The same id with the same random bytes gives the same nonces, which reveals the share even if
/// the message is the same. Use a new id for every attempt, and store it durably before the
/// commitment is sent so that a second use can be refused.
///
/// # Errors
/// Those of [`commit`].
pub fn commit_for_session(
    share: &KeyShare,
    session: SessionId,
    rng: &mut impl CryptoRng,
) -> Result<(Nonces, Commitment), Error> {
    let context = Context { label: "frost/session", value: session.as_bytes() };
    commit_with(share, Some(&context), rng)
}

pub(super) fn commit_with(
    share: &KeyShare,
    context: Option<&Context<'_>>,
    rng: &mut impl CryptoRng,
) -> Result<(Nonces, Commitment), Error> {
    let public = share.public();
    let (secrets, commitment) = match public.purpose() {
        Purpose::Ed25519 => {
            let (secrets, pair) = draw(share, context, rng)?;
            (AnySuite::Ed25519(secrets), AnySuite::Ed25519(pair))
        }
        Purpose::Bip340 => {
            let (secrets, pair) = draw(share, context, rng)?;
            (AnySuite::Taproot(secrets), AnySuite::Taproot(pair))
        }
        Purpose::Ecdsa | Purpose::EcdsaRaw => {
            return Err(Misuse::InvalidRequest("ecdsa keys do not sign by FROST").into());
        }
    };

    let commitment = Commitment(commitment);
    let nonces = Nonces {
        key_id: public.key_id(),
        epoch: public.epoch(),
        index: share.index(),
        commitment,
        secrets,
    };
    Ok((nonces, commitment))
}

fn draw<S: Suite>(
    share: &KeyShare,
    context: Option<&Context<'_>>,
    rng: &mut impl CryptoRng,
) -> Result<(SecretPair<S::Group>, CommitmentPair<S>), Error> {
    let (_, secret) =
        share.view().ok_or(Error::Unreachable("the key's curve does not match its purpose"))?;
    SecretPair::generate(secret, context, rng)
}
