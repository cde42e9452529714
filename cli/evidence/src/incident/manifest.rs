//! A bundle's manifest: its files and their hashes in `sha256sum` format, and a person's signature
//! over it.

use std::{collections::BTreeMap, fs::File, io::Read as _, path::Path};

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use quorate_policy::{credential::CredentialKey, sshsig};
use sha2::{Digest as _, Sha256};

use crate::{Error, ErrorKind, files};

/// The manifest's file name.
pub const MANIFEST: &str = "SHA256SUMS";
/// Signature file name; matches what `ssh-keygen` writes.
pub(crate) const SIGNATURE: &str = "SHA256SUMS.sig";

/// Prefix of the message that an Ed25519 key signs. It also makes the message longer than the
/// hashes that such keys otherwise sign.
const DOMAIN: &[u8] = b"quorate/incident/manifest/v1\n";
/// Maximum number of files in a bundle.
const MAX_FILES: usize = 200_000;
/// Maximum manifest size in bytes.
const MAX_MANIFEST: u64 = 64 * 1024 * 1024;

/// The hash of each file in hexadecimal, by its path in the bundle.
pub(crate) type Hashes = BTreeMap<String, String>;

/// Writes the directory's manifest, and signs it if a key is given. Returns the manifest's hash.
pub(super) fn write(dir: &Path, key: Option<&SigningKey>) -> Result<[u8; 32], Error> {
    let line = |(name, hash): (&String, &String)| format!("{hash}  {name}\n");
    let text: String = hashes(dir)?.iter().map(line).collect();
    files::write_new(&dir.join(MANIFEST), text.as_bytes())?;
    if let Some(key) = key {
        let signature = key.sign(&[DOMAIN, text.as_bytes()].concat());
        let line = format!("{}\n", hex::encode(signature.to_bytes()));
        files::write_new(&dir.join(SIGNATURE), line.as_bytes())?;
    }
    Ok(Sha256::digest(text).into())
}

/// A manifest that has been verified to list exactly the files in its directory.
#[derive(Debug)]
pub struct Manifest {
    text: Vec<u8>,
    pub(crate) files: Hashes,
}

impl Manifest {
    /// Compares a bundle's files with its manifest.
    ///
    /// # Errors
    /// A file was changed, added or removed.
    pub fn check(dir: &Path) -> Result<Self, Error> {
        // Opening a named pipe would block forever.
        let path = dir.join(MANIFEST);
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return Err(changed(dir, MANIFEST, "is not a regular file"));
        }
        let text = files::read(&path, MAX_MANIFEST).map_err(|error| {
            error.hint("expected a bundle-N directory created by `quorate incident bundle`")
        })?;

        let files = hashes(dir)?;
        let mut unlisted = files.clone();
        for line in String::from_utf8_lossy(&text).lines() {
            // A malformed line is reported as a fault of the manifest, which never lists itself.
            let (hash, name) = line.split_once("  ").unwrap_or((line, MANIFEST));
            match unlisted.remove(name) {
                Some(found) if found == hash => {}
                Some(_) => return Err(changed(dir, name, "was changed")),
                None => return Err(changed(dir, name, "is missing, or wrongly listed")),
            }
        }
        match unlisted.keys().next() {
            Some(name) => Err(changed(dir, name, "was added")),
            None => Ok(Self { text, files }),
        }
    }

    pub(crate) fn hash(&self) -> [u8; 32] {
        Sha256::digest(&self.text).into()
    }

    /// Verifies the manifest's signature against `key`.
    pub(crate) fn check_signature(&self, dir: &Path, key: &CredentialKey) -> Result<(), Error> {
        let most = u64::try_from(sshsig::MAX_PEM).unwrap_or(u64::MAX);
        let file = files::read(&dir.join(SIGNATURE), most)?;
        let text = String::from_utf8_lossy(&file);
        let is_signed = match key {
            CredentialKey::Passkey(_) => false,
            CredentialKey::Ssh(line) => sshsig::verify(line, &self.text, &text).is_ok(),
            CredentialKey::Ed25519(key) => self.is_signed_by(key, text.trim_end()),
        };
        if is_signed {
            Ok(())
        } else {
            Err(changed(dir, SIGNATURE, "is not the signer's signature over this manifest"))
        }
    }

    fn is_signed_by(&self, key: &[u8; 32], signature: &str) -> bool {
        let Ok(key) = VerifyingKey::from_bytes(key) else { return false };
        let Ok(signature) = <[u8; 64] as hex::FromHex>::from_hex(signature) else { return false };
        let message = [DOMAIN, &self.text].concat();
        key.verify_strict(&message, &Signature::from_bytes(&signature)).is_ok()
    }
}

fn changed(dir: &Path, name: &str, how: &str) -> Error {
    let message = format!("{}: {} {how}", dir.display(), name.escape_debug());
    Error::new(ErrorKind::Forged, message).hint(
        "this is not the bundle that was signed; get another copy, and keep this one as evidence",
    )
}

/// Hashes all files. A bundle may contain only regular files and one level of directories. Links
/// are not followed.
fn hashes(dir: &Path) -> Result<Hashes, Error> {
    let mut found = Hashes::new();
    let mut folders = vec![String::new()];
    while let Some(prefix) = folders.pop() {
        let folder = dir.join(&prefix);
        for entry in folder.read_dir().map_err(|e| Error::read(&folder, &e))? {
            let entry = entry.map_err(|e| Error::read(&folder, &e))?;
            let path = entry.path();
            let name = format!("{prefix}{}", entry.file_name().display());
            let kind = entry.file_type().map_err(|e| Error::read(&path, &e))?;
            if found.len().saturating_add(folders.len()) >= MAX_FILES {
                return Err(Error::invalid(format_args!(
                    "{} has more than {MAX_FILES} files",
                    dir.display()
                )));
            }

            if kind.is_dir() && prefix.is_empty() {
                folders.push(format!("{name}/"));
            } else if !kind.is_file() {
                return Err(changed(dir, &name, "is not a regular file"));
            } else if name != MANIFEST && name != SIGNATURE {
                found.insert(name, hash_of(&path).map_err(|e| Error::read(&path, &e))?);
            }
        }
    }
    Ok(found)
}

fn hash_of(path: &Path) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let mut hash = Sha256::new();
    let mut block = vec![0; 64 * 1024];
    loop {
        match file.read(&mut block)? {
            0 => return Ok(hex::encode(hash.finalize())),
            count => hash.update(block.get(..count).unwrap_or_default()),
        }
    }
}
