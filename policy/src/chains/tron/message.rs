//! Signed texts, as tronweb's `signMessageV2` makes them: EIP-191 with Tron's prefix.

use super::transaction::encode_signature;
use crate::chains::evm::message::{read_text, task};
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::hooks::MessageFormat;
use crate::chains::message;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::AssembleError;

/// The prefix of a text. Its signature cannot serve as a transaction's: no transaction starts with
/// 0x19, and texts are hashed with Keccak-256 instead of SHA-256.
const PREFIX: &[u8] = b"\x19TRON Signed Message:\n";

pub(super) struct TronMessages;

impl MessageFormat for TronMessages {
    fn text_prefix(&self) -> &'static [u8] {
        PREFIX
    }

    fn encode_text(&self, text: &str) -> Vec<u8> {
        [PREFIX, text.len().to_string().as_bytes(), text.as_bytes()].concat()
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let address = wallet.address()?;
        let text = read_text(self, raw)?;
        message::decoded_text(address, text, || Ok(task(wallet.path, raw.to_vec())))
    }

    fn encode_signature(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        Ok(encode_signature(signature)?.to_vec())
    }

    fn print_signature(&self, encoded: &[u8]) -> String {
        format!("0x{}", hex::encode(encoded))
    }
}
