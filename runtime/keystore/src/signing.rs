//! A signing key that a device keeps.

use core::fmt;

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_tls::config::provider;
use rustls::{
    SignatureScheme,
    pki_types::{SubjectPublicKeyInfoDer, alg_id},
    sign::public_key_to_spki,
};

use crate::{Cause, DeviceError, pkcs11::Token};

/// The curve of a signing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Curve {
    /// Ed25519 by RFC 8032.
    Ed25519,
    /// ECDSA with SHA-256 on NIST P-256, for TLS with a token that has no Ed25519.
    P256,
}

impl Curve {
    /// Reads `ed25519` or `p256`.
    #[must_use]
    pub fn parse(word: &str) -> Option<Self> {
        let mut all = [Self::Ed25519, Self::P256].into_iter();
        all.find(|curve| curve.to_string() == word)
    }

    /// The curve's object identifier in DER.
    pub(crate) fn oid(self) -> Vec<u8> {
        match self {
            Self::Ed25519 => alg_id::ED25519.to_vec(),
            // The curve's OID follows the generic EC public key OID.
            Self::P256 => match &*alg_id::ECDSA_P256 {
                [_tag, length, rest @ ..] => rest.iter().skip((*length).into()).copied().collect(),
                _ => Vec::new(),
            },
        }
    }

    pub(crate) const fn scheme(self) -> SignatureScheme {
        match self {
            Self::Ed25519 => SignatureScheme::ED25519,
            Self::P256 => SignatureScheme::ECDSA_NISTP256_SHA256,
        }
    }
}

impl fmt::Display for Curve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ed25519 => "ed25519",
            Self::P256 => "p256",
        })
    }
}

/// A public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    curve: Curve,
    point: Vec<u8>,
}

impl PublicKey {
    pub(crate) fn new(curve: Curve, point: &[u8]) -> Option<Self> {
        let length = match curve {
            Curve::Ed25519 => 32,
            Curve::P256 => 65,
        };
        let point = point.to_vec();
        (point.len() == length).then_some(Self { curve, point })
    }

    pub(crate) fn of(key: &SigningKey) -> Self {
        Self { curve: Curve::Ed25519, point: key.verifying_key().to_bytes().to_vec() }
    }

    /// Its curve.
    #[must_use]
    pub const fn curve(&self) -> Curve {
        self.curve
    }

    /// 32 bytes for Ed25519, the uncompressed point for P-256.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.point
    }

    /// Returns the key as a `SubjectPublicKeyInfo`.
    #[must_use]
    pub fn spki(&self) -> SubjectPublicKeyInfoDer<'static> {
        let algorithm = match self.curve {
            Curve::Ed25519 => alg_id::ED25519,
            Curve::P256 => alg_id::ECDSA_P256,
        };
        public_key_to_spki(&algorithm, &self.point)
    }

    fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        let known = provider().signature_verification_algorithms.mapping.iter();
        known
            .filter(|(scheme, _)| *scheme == self.curve.scheme())
            .flat_map(|(_, algorithms)| algorithms.iter())
            .any(|algorithm| algorithm.verify_signature(&self.point, message, signature).is_ok())
    }
}

/// A key that is ready to sign.
pub struct Signer {
    public: PublicKey,
    secret: Secret,
}

pub(crate) enum Secret {
    InToken(Box<Token>),
    /// A device has unwrapped it.
    InMemory(Box<SigningKey>),
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer").field("public", &self.public).finish_non_exhaustive()
    }
}

impl Signer {
    /// Makes a test signature, so that an unusable key is detected immediately.
    pub(crate) fn new(public: PublicKey, secret: Secret) -> Result<Self, DeviceError> {
        let signer = Self { public, secret };
        // This message cannot be mistaken for a TLS handshake, and is longer than an initiator's
        // digest.
        signer.sign(b"quorate/device/v1: this key can be used")?;
        Ok(signer)
    }

    /// The public key.
    #[must_use]
    pub const fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Signs a message and verifies the result. The signature has 64 bytes for Ed25519 and is DER
    /// for P-256.
    ///
    /// # Errors
    /// The token failed, or signed with another key.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, DeviceError> {
        let signature = match (&self.secret, self.public.curve) {
            (Secret::InMemory(key), _) => Some(key.sign(message).to_bytes().to_vec()),
            (Secret::InToken(token), Curve::Ed25519) => Some(token.sign(&self.public, message)?),
            (Secret::InToken(token), Curve::P256) => {
                let read = p256::ecdsa::Signature::from_slice(&token.sign(&self.public, message)?);
                read.ok().map(|read| read.to_der().as_bytes().to_vec())
            }
        };
        let verified = signature.filter(|signature| self.public.verifies(message, signature));
        verified.ok_or_else(|| {
            Cause::WrongKey.error(format_args!(
                "the device's key is not {}: another key has its label",
                hex::encode(&self.public.point)
            ))
        })
    }
}
