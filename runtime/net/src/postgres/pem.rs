//! Reads the PEM files that a connection string names.

use std::{fs::File, io::Read as _, path::Path};

use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use zeroize::Zeroizing;

/// The size limit of a file, in bytes.
const MAX_FILE: usize = 4 << 20;

/// The functions that read PEM files. The programs pass those of `quorate-service`, which also
/// check a key's permissions. The default serves libraries, which must not depend on that crate.
#[derive(Clone, Copy, Debug)]
pub struct PemReader {
    /// Reads one or more certificates.
    pub certificates: fn(&Path) -> Result<Vec<CertificateDer<'static>>, String>,
    /// Reads a private key.
    pub private_key: fn(&Path) -> Result<PrivateKeyDer<'static>, String>,
}

impl Default for PemReader {
    fn default() -> Self {
        Self { certificates: read, private_key: |path| Ok(read(path)?.remove(0)) }
    }
}

/// Returns at least one item.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn read<T: PemObject>(path: &Path) -> Result<Vec<T>, String> {
    let shown = path.display();
    // Allocated once, so that a growing buffer leaves no copy of a key behind.
    let mut text = Zeroizing::new(Vec::with_capacity(MAX_FILE));
    let length =
        File::open(path).and_then(|file| file.take(MAX_FILE as u64).read_to_end(&mut text));
    if length.map_err(|error| format!("{shown}: {error}"))? == MAX_FILE {
        return Err(format!("{shown} is too large; use a file below 4 MiB"));
    }

    match T::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>() {
        Ok(items) if !items.is_empty() => Ok(items),
        _ => Err(format!("{shown} lacks the expected certificate or key; use a PEM file")),
    }
}
