//! Signed messages in the simple format of BIP 322.
//!
//! The key signs a virtual transaction, the *proof*, which commits to the text and is valid on no
//! chain. Without the feature `bitcoin`, every message is refused.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

#[cfg(feature = "bitcoin")]
use super::decoder::Proof;
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::hooks::MessageFormat;
#[cfg(feature = "bitcoin")]
use crate::chains::message;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::AssembleError;

/// The tag under which BIP 322 hashes a message. A request holds it in front of the text.
pub(super) const TAG: &[u8] = b"BIP0322-signed-message";

pub(super) struct Bip322;

impl MessageFormat for Bip322 {
    fn text_prefix(&self) -> &'static [u8] {
        TAG
    }

    fn encode_text(&self, text: &str) -> Vec<u8> {
        [TAG, text.as_bytes()].concat()
    }

    #[cfg(feature = "bitcoin")]
    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let address = wallet.address()?;
        let text = message::check_text(self, raw, raw.strip_prefix(TAG))?;
        message::decoded_text(address, text, || Ok(proof(wallet, text)?.task()?))
    }

    #[cfg(not(feature = "bitcoin"))]
    fn decode(&self, _: &WalletRef<'_>, _: &[u8]) -> Result<Decoded, DecodeError> {
        Err(DecodeError::Key)
    }

    #[cfg(feature = "bitcoin")]
    fn encode_signature(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        let text =
            message::check_text(self, raw, raw.strip_prefix(TAG)).map_err(DecodeError::from)?;
        proof(wallet, text)?.witness(signature)
    }

    #[cfg(not(feature = "bitcoin"))]
    fn encode_signature(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        _: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        Err(DecodeError::Key.into())
    }

    /// Writes base64 after `smp`, the prefix of the simple format.
    fn print_signature(&self, encoded: &[u8]) -> String {
        format!("smp{}", BASE64_STANDARD.encode(encoded))
    }
}

#[cfg(feature = "bitcoin")]
fn proof(wallet: &WalletRef<'_>, text: &str) -> Result<Proof, DecodeError> {
    let scheme = wallet.keys.scheme().ok_or(DecodeError::Key)?;
    Proof::new(text, scheme, wallet.keys, wallet.path).ok_or(DecodeError::Key)
}
