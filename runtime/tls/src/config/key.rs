//! Loads the local private key, from its file or from a hardware device that the file refers to.
use std::sync::{Arc, OnceLock};

use rustls::{
    pki_types::{PrivateKeyDer, pem::PemObject as _},
    sign::SigningKey,
};

use super::{ConfigError, FileKind, provider};
use crate::identity::SpkiPin;

/// A loader for key files that are not PEM. It returns `None` if it does not recognise the format,
/// and may block.
pub type KeyLoader = fn(&[u8]) -> Option<Result<Arc<dyn SigningKey>, String>>;

static LOADER: OnceLock<KeyLoader> = OnceLock::new();

/// Installs a process-wide loader for such key files. Later calls have no effect.
pub fn set_key_loader(loader: KeyLoader) {
    LOADER.get_or_init(|| loader);
}

/// Loads the key whose public half hashes to `pin`, or else the file's last key. A PEM file has two
/// keys during a renewal, so that the certificate can be replaced in one step.
pub(super) fn load(file: &[u8], pin: SpkiPin) -> Result<Arc<dyn SigningKey>, ConfigError> {
    const MALFORMED: ConfigError = ConfigError::Malformed(FileKind::Key);
    let mut last = None;
    for der in PrivateKeyDer::pem_slice_iter(file).map_while(Result::ok) {
        // The provider wipes the encoded key.
        let key = provider().key_provider.load_private_key(der).map_err(|_| MALFORMED)?;
        if key.public_key().is_some_and(|spki| SpkiPin::of_spki(&spki) == pin) {
            return Ok(key);
        }
        last = Some(key);
    }

    if let Some(key) = last {
        return Ok(key);
    }

    // The file has no PEM key, so it may refer to a device.
    let loaded = LOADER.get().and_then(|loader| loader(file));
    let refused = |why| ConfigError::Refused(format!("{}: {why}", FileKind::Key));
    loaded.ok_or(MALFORMED)?.map_err(refused)
}
