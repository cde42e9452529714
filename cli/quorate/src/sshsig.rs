//! SSH signatures of files (OpenSSH, `PROTOCOL.sshsig`).

use std::{fs::File, io::Read as _, path::Path};

use sha2::{Digest, Sha256, Sha512};
use ssh_key::{
    HashAlg, SshSig,
    encoding::{Decode as _, Decoder},
};

use crate::fail::Fail;

const MAGIC: &[u8] = b"SSHSIG";
const READ_SIZE: u64 = 1 << 20;

/// The data that an SSH signature covers.
#[derive(Debug)]
pub(crate) struct SshSignedData {
    pub(crate) namespace: String,
    pub(crate) algorithm: HashAlg,
    pub(crate) file_hash: Vec<u8>,
}

impl SshSignedData {
    /// Returns the fields of a message that is exactly their encoding.
    pub(crate) fn of_message(message: &[u8]) -> Option<Self> {
        let rest = &mut Decoder::from_bytes(message.strip_prefix(MAGIC)?).ok()?;
        let namespace = String::decode(rest).ok()?;
        let _reserved = Vec::<u8>::decode(rest).ok()?;
        let algorithm = HashAlg::decode(rest).ok()?;
        let file_hash = Vec::decode(rest).ok()?;

        let data = Self { namespace, algorithm, file_hash };
        (data.to_message().ok()? == message).then_some(data)
    }

    pub(crate) fn to_message(&self) -> ssh_key::Result<Vec<u8>> {
        SshSig::signed_data_for_prehash(&self.namespace, self.algorithm, &self.file_hash)
    }
}

/// Hashes a file or pipe of any size.
pub(crate) fn hash_file(path: &Path, algorithm: HashAlg) -> Result<Vec<u8>, Fail> {
    let hash = match algorithm {
        HashAlg::Sha256 => hash::<Sha256>(path),
        HashAlg::Sha512 => hash::<Sha512>(path),
        other => return Err(Fail::invalid(format_args!("the hash {other} is not supported"))),
    };
    hash.map_err(|e| Fail::read(path, &e))
}

#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn hash<D: Digest>(path: &Path) -> std::io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut hasher = D::new();
    let mut chunk = Vec::new();
    while (&file).take(READ_SIZE).read_to_end(&mut chunk)? > 0 {
        hasher.update(&chunk);
        chunk.clear();
    }
    Ok(hasher.finalize().to_vec())
}
