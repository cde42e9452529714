//! Signatures that people make with `ssh-keygen -Y sign -n quorate`.
//!
//! The formats are OpenSSH's (`PROTOCOL.sshsig`, `PROTOCOL.u2f`). Accepted keys: Ed25519, ECDSA on
//! P-256, and the security key forms of both. A security key must have been touched: OpenSSH itself
//! does not demand it of a signature, so the flag is read here.

#[cfg(feature = "ssh")]
mod check;

#[cfg(feature = "ssh")]
pub use self::check::verify;
#[cfg(feature = "ssh")]
pub(crate) use self::check::{authenticate, lacks_user_verification};

/// The namespace every signature must carry.
pub const NAMESPACE: &str = "quorate";
/// The longest armoured signature, in bytes.
pub const MAX_PEM: usize = 4096;

/// Error verifying an SSH signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SshSigError {
    /// The signature is well-formed and names the enrolled key, but does not verify over this text.
    #[error("it does not verify over this text; the text or the signature was changed")]
    Invalid,
    /// Not exactly the armour that `ssh-keygen` writes, or not of version 1, or with data in the
    /// reserved field.
    #[error("it is not an armoured ssh signature of version 1")]
    Malformed,
    /// The security key was not touched.
    #[error("the security key was not touched; sign again and touch the key")]
    NotTouched,
    /// The signature has a different namespace.
    #[error("it was made in another namespace; sign with `-n quorate`")]
    WrongNamespace,
    /// The signature is by a key other than the enrolled one.
    #[error("it was made by another key than the enrolled one")]
    WrongKey,
}

/// Returns whether a text has only the characters of an armoured signature: printable ASCII and
/// line feeds.
pub(crate) fn is_armour_text(pem: &str) -> bool {
    pem.bytes().all(|byte| byte == b'\n' || (0x20..=0x7e).contains(&byte))
}

/// Without the feature `ssh` no signature is read, so none counts.
#[cfg(not(feature = "ssh"))]
pub(crate) fn authenticate(
    _: &str,
    _: &[u8],
    _: &str,
) -> Result<crate::base::assurance::Assurance, SshSigError> {
    Err(SshSigError::Malformed)
}

#[cfg(not(feature = "ssh"))]
pub(crate) const fn lacks_user_verification(_: &str) -> bool {
    false
}
