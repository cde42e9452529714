//! Encryption at rest for any [`RecordStore`].
//!
//! ```text
//! header  the data key 32, then during a rotation the previous data key 32; as a value under the store key
//! value   u8 1 | nonce 24 | XChaCha20-Poly1305 ciphertext and tag, with the record's key as associated data
//! ```

use std::io;

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use rand_core::Rng as _;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::{RecordStore, rng};
use crate::secret::SecretBytes;

/// The record that holds the data key, encrypted under the store key.
const HEADER: &str = "encryption";
const VERSION: u8 = 1;
const NONCE_BYTES: usize = 24;
const ZERO_KEY: [u8; 32] = [0; 32];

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

/// The result of a store key's rotation. In both cases, only the new key opens the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "swapped keys change nothing, so check the result before you delete the old key"]
pub enum Rotation {
    /// This call has completed the rotation.
    Done,
    /// Nothing has changed. Unless an earlier call did the work, the two keys were swapped.
    AlreadyUnderNewKey,
}

impl<S: RecordStore> EncryptedStore<S> {
    /// Opens `store`, and initialises it if it is empty. `store_key` must be random, not a password.
    ///
    /// # Errors
    /// `InvalidInput` for a key of zeros, which is what a wiped buffer holds. `InvalidData` for a
    /// wrong key or a store with unencrypted records. Otherwise the store's error.
    pub async fn open(mut store: S, store_key: &[u8; 32]) -> io::Result<Self> {
        refuse_zeros(store_key)?;
        if store.get(HEADER).await?.is_none() && store.list("").await?.is_empty() {
            let data_key = SecretBytes::<32>::random(&mut rng());
            store.create(HEADER, &encrypt(store_key, HEADER, data_key.expose_secret())?).await?;
        }
        Self::open_existing(store, store_key).await
    }

    /// Takes `store` from `old_key`, and encrypts every record again under `new_key` and a new data
    /// key. `old_key` may be all zeros, to repair a store that was created under a wiped buffer.
    ///
    /// Repeat the call after an error or a crash. At every point one of the two keys opens the
    /// whole store, and opening it finishes the rotation.
    ///
    /// # Security
    /// The old key still decrypts earlier copies of the records, such as a disk's free blocks. If it
    /// has leaked, the shares and the identity have too: reshare to a node with an empty store.
    ///
    /// # Errors
    /// As [`Self::open`], and `InvalidData` for an empty store.
    pub async fn rotate_key(
        mut store: S,
        old_key: &[u8; 32],
        new_key: &[u8; 32],
    ) -> io::Result<Rotation> {
        refuse_zeros(new_key)?;
        let header = read_header(&mut store).await?;
        if decrypt(old_key, HEADER, &header).is_none() {
            let mut store = Self::open_existing(store, new_key).await?;
            let was_unfinished = read_header(&mut store.inner).await? != header;
            return Ok(if was_unfinished { Rotation::Done } else { Rotation::AlreadyUnderNewKey });
        }

        let Self { mut inner, data_key: previous } = Self::open_existing(store, old_key).await?;
        let data_key = SecretBytes::<32>::random(&mut rng());
        let both = [data_key.expose_secret().as_slice(), previous.expose_secret()];
        inner.put(HEADER, &encrypt(new_key, HEADER, &Zeroizing::new(both.concat()))?).await?;
        Self::open_existing(inner, new_key).await.map(|_| Rotation::Done)
    }

    async fn open_existing(mut store: S, store_key: &[u8; 32]) -> io::Result<Self> {
        let header = read_header(&mut store).await?;
        let mut plaintext = decrypt(store_key, HEADER, &header).unwrap_or_default();
        match plaintext.as_chunks_mut() {
            ([data_key], []) => Ok(Self { inner: store, data_key: SecretBytes::take(data_key) }),
            ([data_key, previous], []) => {
                let mut store = Self { inner: store, data_key: SecretBytes::take(data_key) };
                store.finish_rotation(store_key, previous).await?;
                Ok(store)
            }
            _ if decrypt(&ZERO_KEY, HEADER, &header).is_some() => Err(invalid_data(
                "the store is encrypted under a key of zeros, so every copy of it is readable; \
                 rotate its key with 32 zero bytes as the old key",
            )),
            _ => Err(invalid_data(
                "wrong store key or damaged header; use the key that the store was last given",
            )),
        }
    }

    /// Moves the records that are still under the previous data key, and then forgets that key.
    async fn finish_rotation(
        &mut self,
        store_key: &[u8; 32],
        previous: &[u8; 32],
    ) -> io::Result<()> {
        for key in self.list("").await? {
            // A damaged record stays as it is, so that it does not keep the others from opening.
            if let Some(stored) = self.inner.get(&key).await?
                && let Some(value) = decrypt(previous, &key, &stored)
            {
                self.put(&key, &value).await?;
            }
        }
        self.inner.put(HEADER, &encrypt(store_key, HEADER, self.data_key.expose_secret())?).await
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

async fn read_header(store: &mut impl RecordStore) -> io::Result<Zeroizing<Vec<u8>>> {
    store.get(HEADER).await?.ok_or_else(|| {
        invalid_data("the store has no encryption header; check its path, or use an empty store")
    })
}

fn refuse_zeros(store_key: &[u8; 32]) -> io::Result<()> {
    if store_key.ct_eq(&ZERO_KEY).into() {
        let message =
            "the store key is all zeros, as after its buffer was wiped; pass the real key";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    Ok(())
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
