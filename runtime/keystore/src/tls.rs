//! A key in a device as the key of a TLS certificate.

use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    SignatureAlgorithm, SignatureScheme,
    pki_types::SubjectPublicKeyInfoDer,
    sign::{self, SigningKey},
};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::{Cause, Curve, DeviceError, KeyFile, Signer};

/// The files that may name a device.
static PATHS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Allows this process's TLS key file at `path` to be a [`KeyFile`].
///
/// Such a file names a module to load, or a secret to send to an address. Do not call this in a
/// process, such as a node or an approver's tool, that receives its key file from someone it trusts
/// less than its own configuration.
pub fn use_for_tls(path: &Path) {
    PATHS.lock().insert(path.to_path_buf());
    quorate_tls::config::set_key_loader(|bytes| {
        let opened = KeyFile::parse(bytes).transpose()?;
        let opened = opened.and_then(|file| run_blocking(|| on_disk(&file)?.open()));
        Some(match opened {
            Ok(signer) => Ok(Arc::new(TlsKey(Arc::new(signer)))),
            Err(error) => Err(error.to_string()),
        })
    });
}

/// Rereads the key file from its path to check its owner, since the channel passes only its bytes.
fn on_disk(seen: &KeyFile) -> Result<KeyFile, DeviceError> {
    let paths = PATHS.lock().clone();
    let mut failure = Cause::File.error("it was changed while it was read; try again");
    for path in paths {
        match KeyFile::read(&path) {
            Ok(Some(file)) if (file.device(), file.public()) == (seen.device(), seen.public()) => {
                return Ok(file);
            }
            Ok(_) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Runs a blocking device call from within a task, as rustls requires. Other tasks move to another
/// thread meanwhile, so that a slow device does not stall open connections.
fn run_blocking<T>(call: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(call),
        _ => call(),
    }
}

#[derive(Debug)]
struct TlsKey(Arc<Signer>);

impl SigningKey for TlsKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn sign::Signer>> {
        if !offered.contains(&self.0.public().curve().scheme()) {
            return None;
        }
        Some(Box::new(Self(Arc::clone(&self.0))))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.0.public().spki())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.0.public().curve() {
            Curve::Ed25519 => SignatureAlgorithm::ED25519,
            Curve::P256 => SignatureAlgorithm::ECDSA,
        }
    }
}

impl sign::Signer for TlsKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature = run_blocking(|| self.0.sign(message));
        signature.map_err(|error| rustls::Error::General(format!("own key: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.0.public().curve().scheme()
    }
}
