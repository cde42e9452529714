//! The server's secret, and the encryption of records.

use std::{fmt, io};

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use hkdf::Hkdf;
use quorate_core::identity::IdentityKey;
use sha2::Sha256;
use zeroize::Zeroizing;

use super::MasterKey;
use super::vault::ID_BYTES;
use crate::error::{Result, ServerError};

const IDENTITY_LABEL: &[u8] = b"quorate/wallet-server/identity";
const KEY_ID_LABEL: &[u8] = b"quorate/wallet-server/master-key-id";
const RECORD_LABEL: &[u8] = b"quorate/wallet-server/record";
const NONCE_BYTES: usize = 24;

/// The source of the server's identity key and record encryption keys. Wiped when dropped.
pub struct ServerSecret(Zeroizing<[u8; 32]>);

impl fmt::Debug for ServerSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerSecret").finish_non_exhaustive()
    }
}

impl ServerSecret {
    /// The secret with these 32 random bytes. Keep them in a secret manager, apart from both
    /// databases. They cannot be changed, and losing them loses every server share.
    #[must_use]
    pub const fn from_bytes(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    pub(super) fn identity(&self) -> Result<IdentityKey> {
        self.derive(&[], IDENTITY_LABEL).map(IdentityKey::from_seed)
    }

    /// The id of an operator's master key, which is also its check value.
    pub(super) fn key_id(&self, key: &MasterKey) -> Result<Vec<u8>> {
        let label = [KEY_ID_LABEL, &key.number.to_be_bytes()].concat();
        Ok(self.derive(&*key.bytes, &label)?.iter().copied().take(ID_BYTES).collect())
    }

    pub(super) fn encrypt(
        &self,
        epoch_key: &[u8],
        wallet: &str,
        name: &str,
        value: &[u8],
    ) -> Result<Vec<u8>> {
        let nonce = *random::<NONCE_BYTES>()?;
        let payload = Payload { msg: value, aad: &associated_data(wallet, name) };
        let ciphertext = self.cipher(epoch_key)?.encrypt(&XNonce::from(nonce), payload);
        Ok([&nonce[..], &ciphertext.map_err(|_| ServerError::Corrupt)?].concat())
    }

    pub(super) fn decrypt(
        &self,
        epoch_key: &[u8],
        wallet: &str,
        name: &str,
        stored: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>> {
        let (nonce, msg) = stored.split_first_chunk::<NONCE_BYTES>().ok_or(ServerError::Corrupt)?;
        let payload = Payload { msg, aad: &associated_data(wallet, name) };
        let value = self.cipher(epoch_key)?.decrypt(&XNonce::from(*nonce), payload);
        value.map(Zeroizing::new).map_err(|_| ServerError::Corrupt)
    }

    fn cipher(&self, epoch_key: &[u8]) -> Result<XChaCha20Poly1305> {
        Ok(XChaCha20Poly1305::new((&*self.derive(epoch_key, RECORD_LABEL)?).into()))
    }

    fn derive(&self, salt: &[u8], label: &[u8]) -> Result<Zeroizing<[u8; 32]>> {
        let mut key = Zeroizing::new([0; 32]);
        let expanded = Hkdf::<Sha256>::new(Some(salt), &*self.0).expand(label, &mut *key);
        expanded.map(|()| key).map_err(|_| ServerError::Corrupt)
    }
}

/// Unambiguous, because a wallet's name has no slash.
fn associated_data(wallet: &str, name: &str) -> Vec<u8> {
    format!("{wallet}/{name}").into_bytes()
}

pub(super) fn random<const N: usize>() -> Result<Zeroizing<[u8; N]>> {
    let mut bytes = Zeroizing::new([0; N]);
    getrandom::fill(&mut *bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}
