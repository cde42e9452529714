//! A key in a device as the key of an initiator.

use std::sync::Arc;

use quorate_policy::initiator::{InitiatorKey, KeyError, Signing};

use crate::{Cause, Curve, DeviceError, KeyFile, Signer};

/// An initiator's key in a device. It signs on Tokio's blocking threads.
#[derive(Clone, Debug)]
pub struct Initiator {
    public: [u8; 32],
    signer: Arc<Signer>,
}

impl Initiator {
    /// Opens the key. This blocks.
    ///
    /// # Errors
    /// The device failed, or the key is not Ed25519.
    pub fn open(file: &KeyFile) -> Result<Self, DeviceError> {
        let (Curve::Ed25519, Ok(public)) =
            (file.public().curve(), file.public().as_bytes().try_into())
        else {
            return Err(Cause::File.error("an initiator's key must be ed25519"));
        };
        let signer = Arc::new(file.open()?);
        Ok(Self { public, signer })
    }
}

impl InitiatorKey for Initiator {
    fn public_key(&self) -> [u8; 32] {
        self.public
    }

    fn sign_message(&self, message: [u8; 32]) -> Signing<'_> {
        let signer = Arc::clone(&self.signer);
        Box::pin(async move {
            match tokio::task::spawn_blocking(move || signer.sign(&message)).await {
                Ok(Ok(signature)) => signature.try_into().map_err(|_| KeyError::WrongSignature),
                Ok(Err(error)) if error.cause.may_pass() => {
                    Err(KeyError::Unavailable(error.message))
                }
                Ok(Err(error)) => Err(KeyError::Refused(error.message)),
                Err(error) => Err(KeyError::Unavailable(error.to_string())),
            }
        })
    }
}
