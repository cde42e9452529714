//! Encryption at rest for any [`RecordStore`].
//!
//! ```text
//! value   u8 1 | nonce 24 | XChaCha20-Poly1305 ciphertext and tag, with the record's key as associated data
//! ```

use std::io;

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use rand_core::Rng as _;
use zeroize::Zeroizing;

use super::{RecordStore, rng};
use crate::secret::SecretBytes;

/// The record that holds the data key, encrypted under the store key.
const HEADER: &str = "encryption";
const VERSION: u8 = 1;
const NONCE_BYTES: usize = 24;

/// A store that encrypts and authenticates every value before it reaches another store.
///
/// A changed, truncated or renamed record fails with `InvalidData`, and never reads as missing.
/// The record key `encryption` is reserved. [`Party::open`](super::Party::open) has an example.
///
/// # Security
/// The keys and sizes of records stay visible. Deleting a record or restoring an older value is not
/// detected, and the store key also decrypts old copies, so never back up or restore the store.
#[derive(Debug)]
pub struct EncryptedStore<S> {
    inner: S,
    data_key: SecretBytes<32>,
}

impl<S: RecordStore> EncryptedStore<S> {
    /// Opens `store`, and initialises it if it is empty. `store_key` must be random, not a password.
    ///
    /// # Errors
    /// `InvalidData` for a wrong key or a store with unencrypted records, or the store's error.
    pub async fn open(mut store: S, store_key: &[u8; 32]) -> io::Result<Self> {
        if store.get(HEADER).await?.is_none() && store.list("").await?.is_empty() {
            let data_key = SecretBytes::<32>::random(&mut rng());
            store.create(HEADER, &encrypt(store_key, HEADER, data_key.expose_secret())?).await?;
        }

        let Some(header) = store.get(HEADER).await? else {
            let message = "the store has records but no encryption header; use an empty store";
            return Err(invalid_data(message));
        };
        let mut plaintext = decrypt(store_key, HEADER, &header).unwrap_or_default();
        let data_key = plaintext.as_mut_slice().try_into().map_err(|_| {
            invalid_data("wrong store key or damaged header; use the key that created the store")
        })?;
        Ok(Self { inner: store, data_key: SecretBytes::take(data_key) })
    }

    fn encrypt_record(&self, key: &str, value: &[u8]) -> io::Result<Vec<u8>> {
        encrypt(self.data_key.expose_secret(), unreserved(key)?, value)
    }

    fn decrypt_record(&self, key: &str, stored: &[u8]) -> io::Result<Zeroizing<Vec<u8>>> {
        decrypt(self.data_key.expose_secret(), unreserved(key)?, stored).ok_or_else(|| {
            invalid_data(&format!("record {key} is damaged; reshare to a node with an empty store"))
        })
    }
}

impl<S: RecordStore> RecordStore for EncryptedStore<S> {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let stored = self.inner.get(key).await?;
        stored.map(|stored| self.decrypt_record(key, &stored)).transpose()
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        let mut keys = self.inner.list(prefix).await?;
        keys.retain(|key| key != HEADER);
        Ok(keys)
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        let ciphertext = self.encrypt_record(key, value)?;
        self.inner.create(key, &ciphertext).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        let ciphertext = self.encrypt_record(key, value)?;
        self.inner.put(key, &ciphertext).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.inner.erase(unreserved(key)?).await
    }

    async fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        let stored = self.inner.get(key).await?;
        let stored = stored.as_deref().map(Vec::as_slice);
        let current = stored.map(|stored| self.decrypt_record(key, stored)).transpose()?;
        if current.as_deref().map(Vec::as_slice) != expected {
            return Ok(false);
        }

        // Encryption is randomised, so the inner store must compare the ciphertext that was read.
        let ciphertext = self.encrypt_record(key, value)?;
        self.inner.replace(key, stored, &ciphertext).await
    }
}

fn encrypt(secret: &[u8; 32], key: &str, value: &[u8]) -> io::Result<Vec<u8>> {
    let mut nonce = [0; NONCE_BYTES];
    rng().fill_bytes(&mut nonce);
    let ciphertext = XChaCha20Poly1305::new(secret.into())
        .encrypt(&XNonce::from(nonce), Payload { msg: value, aad: key.as_bytes() })
        .map_err(|_| io::Error::other("the record is too large to encrypt; split it"))?;
    Ok([&[VERSION], &nonce[..], &ciphertext].concat())
}

fn decrypt(secret: &[u8; 32], key: &str, stored: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (nonce, ciphertext) =
        stored.strip_prefix(&[VERSION])?.split_first_chunk::<NONCE_BYTES>()?;
    let payload = Payload { msg: ciphertext, aad: key.as_bytes() };
    let plaintext = XChaCha20Poly1305::new(secret.into()).decrypt(&XNonce::from(*nonce), payload);
    plaintext.ok().map(Zeroizing::new)
}

fn unreserved(key: &str) -> io::Result<&str> {
    if key == HEADER {
        let message = format!("the record key `{HEADER}` is reserved; choose another");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    Ok(key)
}

fn invalid_data(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
