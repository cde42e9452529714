//! Wraps the data key under a key file or a passphrase.
//!
//! The *data key* encrypts the secrets in a node's store. A *wrap* is that key encrypted with
//! XChaCha20-Poly1305, behind an authenticated header that names the node and the parameters of the
//! key derivation.

use argon2::{Algorithm, Argon2, Params, Version};
use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use hkdf::Hkdf;
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_io::{bounded, text};
use quorate_node_state::codec::{Malformed, Reader, Writer};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::{Owner, SealError, random};
use crate::config::Unlock;

const MAGIC: &[u8; 8] = b"QWRAP/1\n";
/// Bounds on the stored cost: a changed record must not make the node allocate without limit.
const MAX_MEMORY_KIB: u32 = 2 << 20;
const MAX_PASSES: u32 = 64;
/// The kind of a wrap under a passphrase.
const PASSPHRASE: u8 = 2;

/// The secret that unlocks a store; wiped when dropped.
pub enum Secret {
    /// 32 random bytes.
    KeyFile(Zeroizing<[u8; 32]>),
    /// A passphrase.
    Passphrase(Zeroizing<Vec<u8>>),
}

impl core::fmt::Debug for Secret {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Secret({})", self.name())
    }
}

impl Secret {
    /// Reads the file that the configuration names; other users must not have access to it.
    ///
    /// # Errors
    /// [`SealError::File`].
    pub fn read(unlock: &Unlock) -> Result<Self, SealError> {
        let (Unlock::KeyFile(path) | Unlock::Passphrase(path)) = unlock else {
            let message = "the configuration has no [unlock]: only its seals open the store";
            return Err(SealError::File(message.to_owned()));
        };
        check_secret(path, SecretOwner::RootOrSelf).map_err(SealError::File)?;

        let is_key = matches!(unlock, Unlock::KeyFile(_));
        let limit = if is_key { bounded::KEY_FILE } else { bounded::PASSPHRASE_FILE };
        let read = bounded::read(path, limit)
            .map_err(|error| SealError::File(format!("{}: {error}", path.display())))?;
        let text = Zeroizing::new(read);

        let trimmed = text.trim_ascii_end();
        match unlock {
            Unlock::KeyFile(_) => {
                let mut key = Zeroizing::new([0; 32]);
                let digits = Zeroizing::new(text::decode(&text).unwrap_or_default());
                hex::decode_to_slice(digits.trim(), key.as_mut_slice()).map_err(|_| {
                    SealError::File(format!("{} must hold 64 hexadecimal digits", path.display()))
                })?;
                Ok(Self::KeyFile(key))
            }
            _ if trimmed.is_empty() => {
                Err(SealError::File(format!("{} holds no passphrase", path.display())))
            }
            _ => Ok(Self::Passphrase(Zeroizing::new(trimmed.to_vec()))),
        }
    }

    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::KeyFile(_) => "key file",
            Self::Passphrase(_) => "passphrase",
        }
    }

    const fn byte(&self) -> u8 {
        match self {
            Self::KeyFile(_) => 1,
            Self::Passphrase(_) => PASSPHRASE,
        }
    }
}

/// The cost of one passphrase guess (Argon2id, one lane).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Effort {
    /// Memory in KiB.
    pub memory_kib: u32,
    /// Passes over the memory.
    pub passes: u32,
}

impl Effort {
    /// Sets the cost; production uses [`Effort::default`].
    #[must_use]
    pub const fn new(memory_kib: u32, passes: u32) -> Self {
        Self { memory_kib, passes }
    }
}

impl Default for Effort {
    /// 256 MiB, three passes: about half a second.
    fn default() -> Self {
        Self::new(256 << 10, 3)
    }
}

/// The values that are derived from a secret and a salt.
struct WrappingKey {
    /// A value that the header repeats, which tells a wrong secret from a damaged wrap.
    check: [u8; 16],
    cipher: XChaCha20Poly1305,
}

fn wrapping(secret: &Secret, salt: &[u8; 32], effort: Effort) -> Result<WrappingKey, SealError> {
    let malformed = || SealError::Malformed("data key".to_owned());
    let mut root = Zeroizing::new([0; 32]);
    match secret {
        Secret::KeyFile(key) => root.copy_from_slice(key.as_slice()),
        Secret::Passphrase(text) => {
            let params = Params::new(effort.memory_kib, effort.passes, 1, Some(32))
                .map_err(|_| malformed())?;
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
                .hash_password_into(text, salt, root.as_mut_slice())
                .map_err(|_| malformed())?;
        }
    }

    let hkdf = Hkdf::<Sha256>::new(Some(salt), root.as_slice());
    let mut check = [0; 16];
    hkdf.expand(b"quorate/wrap/v1/check", &mut check).map_err(|_| malformed())?;
    let mut key = Zeroizing::new([0; 32]);
    hkdf.expand(b"quorate/wrap/v1/key", key.as_mut_slice()).map_err(|_| malformed())?;
    let cipher = XChaCha20Poly1305::new_from_slice(key.as_slice()).map_err(|_| malformed())?;
    Ok(WrappingKey { check, cipher })
}

fn header(
    secret: &Secret,
    owner: &Owner,
    effort: Effort,
    salt: &[u8; 32],
    check: &[u8; 16],
) -> Vec<u8> {
    Writer::new()
        .fixed(MAGIC)
        .bytes(owner.cluster.as_bytes())
        .fixed(&owner.node)
        .u8(secret.byte())
        .u32(effort.memory_kib)
        .u32(effort.passes)
        .fixed(salt)
        .fixed(check)
        .finish()
}

pub(super) fn wrap(
    secret: &Secret,
    owner: &Owner,
    effort: Effort,
    data_key: &[u8; 32],
) -> Result<Vec<u8>, SealError> {
    let mut salt = [0; 32];
    let mut nonce = [0; 24];
    random(&mut salt)?;
    random(&mut nonce)?;

    let wrapping = wrapping(secret, &salt, effort)?;
    let header = header(secret, owner, effort, &salt, &wrapping.check);
    let payload = Payload { msg: data_key, aad: &header };
    let sealed = wrapping.cipher.encrypt(&XNonce::from(nonce), payload);
    let sealed = sealed.map_err(|_| SealError::Malformed("data key".to_owned()))?;
    Ok(Writer::new().bytes(&header).fixed(&nonce).bytes(&sealed).finish())
}

/// A decoded wrap, not yet authenticated.
struct Wrapped<'a> {
    header: &'a [u8],
    owner: Owner,
    kind: u8,
    effort: Effort,
    salt: [u8; 32],
    check: [u8; 16],
    nonce: [u8; 24],
    sealed: &'a [u8],
}

fn parse(bytes: &[u8]) -> Result<Wrapped<'_>, Malformed> {
    let mut outer = Reader::new("data key", bytes);
    let header = outer.bytes()?;
    let nonce = outer.array()?;
    let sealed = outer.bytes()?;
    outer.finish()?;

    let mut reader = Reader::new("data key", header);
    if &reader.array::<8>()? != MAGIC {
        return Err(Malformed("data key"));
    }
    let owner = Owner::new(reader.text()?, reader.array()?);
    let kind = reader.u8()?;
    let effort = Effort::new(reader.u32()?, reader.u32()?);
    let salt = reader.array()?;
    let check = reader.array()?;
    reader.finish()?;

    if effort.memory_kib > MAX_MEMORY_KIB || effort.passes > MAX_PASSES {
        return Err(Malformed("data key"));
    }
    Ok(Wrapped { header, owner, kind, effort, salt, check, nonce, sealed })
}

/// Returns whether a wrap's header marks it as protected by a passphrase.
pub(super) fn is_passphrase(bytes: &[u8]) -> Result<bool, Malformed> {
    parse(bytes).map(|wrapped| wrapped.kind == PASSPHRASE)
}

/// Derives the wrapping key whose check value equals the header's. A passphrase also matches in the
/// forms in which editors and shells save the same text.
fn matching_wrapping(secret: &Secret, wrapped: &Wrapped<'_>) -> Result<WrappingKey, SealError> {
    let mut others = Vec::new();
    if let Secret::Passphrase(file) = secret {
        let forms = quorate_host::passphrase::passphrase_forms(file).into_iter();
        others.extend(forms.filter(|form| form != file).map(Secret::Passphrase));
    }

    for candidate in [secret].into_iter().chain(&others) {
        let wrapping = wrapping(candidate, &wrapped.salt, wrapped.effort)?;
        if wrapping.check == wrapped.check {
            return Ok(wrapping);
        }
    }
    Err(SealError::WrongSecret(secret.name()))
}

pub(super) fn unwrap(
    secret: &Secret,
    owner: &Owner,
    bytes: &[u8],
) -> Result<Box<Zeroizing<[u8; 32]>>, SealError> {
    let wrapped = parse(bytes).map_err(|_| SealError::Malformed("data key".to_owned()))?;
    if wrapped.owner != *owner {
        let name =
            |owner: &Owner| format!("cluster {:?} node {}", owner.cluster, hex::encode(owner.node));
        return Err(SealError::Swapped { expected: name(owner), found: name(&wrapped.owner) });
    }

    if wrapped.kind != secret.byte() {
        return Err(SealError::WrongSecret(secret.name()));
    }
    let wrapping = matching_wrapping(secret, &wrapped)?;

    let payload = Payload { msg: wrapped.sealed, aad: wrapped.header };
    let damaged = || SealError::Damaged("data key".to_owned());
    let opened = wrapping.cipher.decrypt(&XNonce::from(wrapped.nonce), payload);
    let opened = Zeroizing::new(opened.map_err(|_| damaged())?);

    let mut key = Box::new(Zeroizing::new([0; 32]));
    if opened.len() != key.len() {
        return Err(damaged());
    }
    key.copy_from_slice(&opened);
    Ok(key)
}
