//! The own key: in its file, or in a device that the file names.
use std::sync::{Arc, OnceLock};

use rustls::{
    pki_types::{PrivateKeyDer, pem::PemObject as _},
    sign::SigningKey,
};

use super::{ConfigError, FileKind, provider};

/// Makes a key of the bytes of a key file that is not PEM, or says why it cannot; none if the file is not of its kind. It may block.
pub type KeyLoader = fn(&[u8]) -> Option<Result<Arc<dyn SigningKey>, String>>;

static LOADER: OnceLock<KeyLoader> = OnceLock::new();

/// Has this process read such key files too. The first loader stays.
pub fn set_key_loader(loader: KeyLoader) {
    LOADER.get_or_init(|| loader);
}

pub(super) fn load(file: &[u8]) -> Result<Arc<dyn SigningKey>, ConfigError> {
    const MALFORMED: ConfigError = ConfigError::Malformed(FileKind::Key);
    if let Ok(der) = PrivateKeyDer::from_pem_slice(file) {
        // The provider wipes it.
        let key = provider().key_provider.load_private_key(der);
        return key.map_err(|_| MALFORMED);
    }
    let loaded = LOADER.get().and_then(|loader| loader(file));
    let refused = |why| ConfigError::Refused(format!("{}: {why}", FileKind::Key));
    loaded.ok_or(MALFORMED)?.map_err(refused)
}
