//! The key folder.
//!
//! A plain key file has 64 hexadecimal digits. A sealed one has a line `SEAL:TICKET:CIPHERTEXT` for
//! each seal, the last two in hexadecimal. The ciphertext is a nonce and the key under
//! XChaCha20-Poly1305, bound to the key's name. Its key is the one that the device gives for the
//! ticket.
//!
//! The file `copied` has the SHA-256 hash of each key file that `copy-keys` has last copied.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use quorate_file_guard::disk;
use quorate_host::secrets::{SecretOwner, check_secret};
use quorate_io::bounded;
use quorate_keystore::{Device, Key, write_private};
use quorate_service::sinks::webhook;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::failure::{Failure, Result};

pub(crate) const SECRET: &str = "secret";
const WEBHOOK: &str = "webhook";
const COPIED_FILE: &str = "copied";
const MASTER_PREFIX: &str = "master-";
const NONCE_BYTES: usize = 24;

pub(crate) struct KeyFolder {
    pub(crate) path: PathBuf,
    pub(crate) seals: BTreeMap<String, Device>,
}

pub(crate) fn master_key_name(number: u32) -> String {
    format!("{MASTER_PREFIX}{number}")
}

impl KeyFolder {
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.key"))
    }

    /// The numbers of the master keys. There is at least one.
    pub(crate) fn master_keys(&self) -> Result<BTreeSet<u32>> {
        let shown = self.path.display();
        let unreadable = |error| Failure::Invalid(format!("{shown}: {error}; check `keys`"));
        let entries = fs::read_dir(&self.path).and_then(Iterator::collect::<io::Result<Vec<_>>>);

        let number = |entry: &fs::DirEntry| {
            let name = entry.file_name();
            name.to_str()?.strip_prefix(MASTER_PREFIX)?.strip_suffix(".key")?.parse().ok()
        };
        let numbers: BTreeSet<u32> =
            entries.map_err(unreadable)?.iter().filter_map(number).collect();
        if numbers.is_empty() {
            let message = format!("{shown} has no file master-NUMBER.key; restore the key folder");
            return Err(Failure::Invalid(message));
        }
        Ok(numbers)
    }

    /// Copies every key file as it is into the empty folder `target`, and records that in both.
    pub(crate) fn copy_to(&self, target: &Path) -> Result<()> {
        let mut hashes = String::new();
        for name in self.names()? {
            let text = self.read_text(&name)?;
            write_private(&target.join(format!("{name}.key")), text.as_bytes())?;
            hashes += &format!("{}\n", hash_of(&text));
        }

        write_private(&target.join(COPIED_FILE), hashes.as_bytes())?;
        replace_file(&self.path.join(COPIED_FILE), &hashes)
    }

    /// Returns a key file that the last copy lacks.
    pub(crate) fn uncopied_file(&self) -> Result<Option<PathBuf>> {
        let hashes = bounded::read_text(&self.path.join(COPIED_FILE), bounded::CONFIG_FILE);
        let hashes = hashes.unwrap_or_default();
        for name in self.names()? {
            if !hashes.contains(&hash_of(&self.read_text(&name)?)) {
                return Ok(Some(self.file(&name)));
            }
        }
        Ok(None)
    }

    fn names(&self) -> Result<Vec<String>> {
        let master_keys = self.master_keys()?.into_iter().map(master_key_name);
        Ok(master_keys.chain([SECRET, WEBHOOK].map(str::to_owned)).collect())
    }

    fn read_text(&self, name: &str) -> Result<Zeroizing<String>> {
        let path = self.file(name);
        check_secret(&path, SecretOwner::RootOrSelf).map_err(Failure::Invalid)?;
        let text = bounded::read_text(&path, bounded::KEY_FILE).map(Zeroizing::new);
        text.map_err(|error| Failure::Invalid(format!("{}: {error}", path.display())))
    }

    pub(crate) fn webhook_key(&self) -> Result<webhook::Key> {
        webhook::Key::read(&self.file(WEBHOOK)).map_err(Failure::Invalid)
    }

    pub(crate) fn create_webhook_key(&self) -> Result<()> {
        let text = webhook::Key::from_seed(&*random()?).dangerous_to_text();
        Ok(write_private(&self.file(WEBHOOK), text.as_bytes())?)
    }

    /// Writes a new key. With seals, it never reaches the disk in plain form.
    pub(crate) fn create(&self, name: &str, seals: &[String]) -> Result<()> {
        let key = random()?;
        let text = match seals {
            [] => hex::encode(key.as_slice()),
            _ => self.sealed_text(name, &key, seals)?,
        };
        Ok(write_private(&self.file(name), Zeroizing::new(text).as_bytes())?)
    }

    /// Replaces a key's file atomically by a sealed one.
    pub(crate) fn seal(&self, name: &str, seals: &[String]) -> Result<()> {
        if name != SECRET && !self.master_keys()?.into_iter().any(|it| master_key_name(it) == name)
        {
            let message = format!("there is no key {name:?}; name `secret` or `master-NUMBER`");
            return Err(Failure::Invalid(message));
        }
        let text = self.sealed_text(name, &self.read(name)?, seals)?;
        replace_file(&self.file(name), &text)
    }

    /// Reads a plain key, or opens a sealed one with the first seal that works.
    pub(crate) fn read(&self, name: &str) -> Result<Key> {
        let path = self.file(name);
        let invalid = |problem: &str| Failure::Invalid(format!("{}: {problem}", path.display()));
        let text = self.read_text(name)?;

        let mut key = Key::default();
        if hex::decode_to_slice(text.trim(), key.as_mut_slice()).is_ok() {
            return Ok(key);
        }

        let mut failure = invalid("neither 64 hexadecimal digits nor a sealed key; restore it");
        for line in text.split_whitespace().filter_map(SealedKey::parse) {
            let error = match self.unseal(name, &line) {
                Ok(key) => return Ok(key),
                Err(error) => error,
            };
            tracing::warn!(key = name, seal = line.seal, %error, "a seal did not open");
            // One device that may return makes a restart worthwhile.
            if !matches!(failure, Failure::Unavailable(_)) {
                failure = error;
            }
        }
        Err(failure)
    }

    fn sealed_text(&self, name: &str, key: &Key, seals: &[String]) -> Result<String> {
        let line = |seal: &String| {
            let issued = self.device(seal)?.issue()?;
            let nonce = *random::<NONCE_BYTES>()?;
            let payload = Payload { msg: key.as_slice(), aad: &associated_data(name) };
            let encrypted = cipher(&issued.key).encrypt(&XNonce::from(nonce), payload);
            let encrypted = encrypted.map_err(|_| Failure::Failed("encryption failed".into()))?;

            let ciphertext = hex::encode([&nonce[..], &encrypted].concat());
            Ok(format!("{seal}:{}:{ciphertext}\n", hex::encode(issued.ticket)))
        };
        BTreeSet::from_iter(seals).into_iter().map(line).collect()
    }

    fn unseal(&self, name: &str, sealed: &SealedKey<'_>) -> Result<Key> {
        let wrapping_key = self.device(sealed.seal)?.recover(&sealed.ticket)?;
        let decrypt = || {
            let (nonce, msg) = sealed.ciphertext.split_first_chunk::<NONCE_BYTES>()?;
            let payload = Payload { msg, aad: &associated_data(name) };
            let plain = cipher(&wrapping_key).decrypt(&XNonce::from(*nonce), payload).ok()?;
            Zeroizing::new(plain).as_slice().try_into().ok().map(Key::new)
        };

        decrypt().ok_or_else(|| {
            Failure::Invalid(format!(
                "the seal {:?} does not open {name}.key; check that the device has the same key as \
                before, and that the file was neither changed nor renamed",
                sealed.seal
            ))
        })
    }

    fn device(&self, seal: &str) -> Result<&Device> {
        let missing = || format!("the seal {seal:?} is not configured; add its table [seal.NAME]");
        self.seals.get(seal).ok_or_else(|| Failure::Invalid(missing()))
    }
}

/// One line of a sealed key's file.
struct SealedKey<'a> {
    seal: &'a str,
    ticket: Vec<u8>,
    ciphertext: Vec<u8>,
}

impl<'a> SealedKey<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (seal, rest) = line.split_once(':')?;
        let (ticket, ciphertext) = rest.split_once(':')?;
        let (ticket, ciphertext) = (hex::decode(ticket).ok()?, hex::decode(ciphertext).ok()?);
        Some(Self { seal, ticket, ciphertext })
    }
}

fn replace_file(path: &Path, text: &str) -> Result<()> {
    disk::replace_private(path, text.as_bytes())
        .map_err(Failure::system(&format!("replace {}", path.display())))
}

fn hash_of(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

fn cipher(key: &Key) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new((&**key).into())
}

fn associated_data(name: &str) -> Vec<u8> {
    format!("quorate/wallet-server/sealed-key/{name}").into_bytes()
}

pub(crate) fn random<const N: usize>() -> Result<Zeroizing<[u8; N]>> {
    let mut bytes = Zeroizing::new([0; N]);
    getrandom::fill(bytes.as_mut_slice())
        .map_err(|error| Failure::Failed(format!("random number generator failed: {error}")))?;
    Ok(bytes)
}
