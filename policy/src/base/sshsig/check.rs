//! The verification of an armoured SSH signature, as `ssh-keygen -Y sign` writes it.

use ssh_key::public::KeyData;
use ssh_key::{LineEnding, PublicKey, SshSig};

use super::{MAX_PEM, NAMESPACE, SshSigError, is_armour_text};
use crate::base::assurance::Assurance;
use crate::base::ed25519::verify_ed25519;
use crate::base::passkey::authenticator_data::{USER_PRESENT, USER_VERIFIED};

/// A security key's signature ends with one byte of flags and four of a counter.
const FLAGS_FROM_END: usize = 4;

/// Verifies an armoured signature over `body` under the enrolled key, an OpenSSH public key line as
/// [`crate::credential::CredentialKey::Ssh`] holds it.
///
/// # Errors
/// [`SshSigError`], the first that applies of: malformed, namespace, key, touch, signature.
///
/// # Timing
/// Variable, on public values.
pub fn verify(enrolled: &str, body: &[u8], pem: &str) -> Result<(), SshSigError> {
    authenticate(enrolled, body, pem).map(drop)
}

/// Like [`verify`], but also returns the signature's [`Assurance`]: whether a security key made it,
/// and whether that key verified its user.
pub(crate) fn authenticate(
    enrolled: &str,
    body: &[u8],
    pem: &str,
) -> Result<Assurance, SshSigError> {
    if pem.len() > MAX_PEM || !is_armour_text(pem) {
        return Err(SshSigError::Malformed);
    }
    let signature = SshSig::from_pem(pem).map_err(|_| SshSigError::Malformed)?;
    let is_canonical = signature
        .to_pem(LineEnding::LF)
        .is_ok_and(|text| text.trim_end() == pem.trim_end_matches('\n'));
    if !is_canonical || signature.version() != SshSig::VERSION || !signature.reserved().is_empty() {
        return Err(SshSigError::Malformed);
    }

    // The namespace is signed, so a signature made for another program does not count here.
    if signature.namespace() != NAMESPACE {
        return Err(SshSigError::WrongNamespace);
    }
    let enrolled = PublicKey::from_openssh(enrolled).map_err(|_| SshSigError::WrongKey)?;
    let key = enrolled.key_data();
    if signature.public_key() != key {
        return Err(SshSigError::WrongKey);
    }
    if signature.algorithm() != key.algorithm() {
        return Err(SshSigError::Malformed);
    }

    let assurance = claimed_assurance(&signature)?;
    enrolled.verify(NAMESPACE, body, &signature).map_err(|_| SshSigError::Invalid)?;
    verify_strictly(key, body, &signature)?;
    Ok(assurance)
}

/// Returns whether a signature claims to be a security key's, made without a PIN or a fingerprint.
/// It is not verified.
pub(crate) fn lacks_user_verification(pem: &str) -> bool {
    let claimed = SshSig::from_pem(pem).ok().and_then(|it| claimed_assurance(&it).ok());
    matches!(claimed, Some(Assurance::SecurityKey { user_verified: false }))
}

/// Returns the assurance that a signature has if it is valid.
fn claimed_assurance(signature: &SshSig) -> Result<Assurance, SshSigError> {
    if !matches!(signature.public_key(), KeyData::SkEd25519(_) | KeyData::SkEcdsaSha2NistP256(_)) {
        return Ok(Assurance::PlainKey);
    }

    let flags = signature.signature_bytes().iter().rev().nth(FLAGS_FROM_END);
    let flags = flags.filter(|flags| *flags & USER_PRESENT != 0).ok_or(SshSigError::NotTouched)?;
    Ok(Assurance::SecurityKey { user_verified: flags & USER_VERIFIED != 0 })
}

/// For plain Ed25519 keys, also applies the strict verification that the rest of this crate uses,
/// which rejects a key or nonce point of small order.
fn verify_strictly(key: &KeyData, body: &[u8], signature: &SshSig) -> Result<(), SshSigError> {
    let KeyData::Ed25519(key) = key else {
        return Ok(());
    };
    let message = SshSig::signed_data(NAMESPACE, signature.hash_alg(), body)
        .map_err(|_| SshSigError::Malformed)?;
    let bytes =
        <[u8; 64]>::try_from(signature.signature_bytes()).map_err(|_| SshSigError::Malformed)?;
    if verify_ed25519(&key.0, &message, &bytes) { Ok(()) } else { Err(SshSigError::Invalid) }
}
