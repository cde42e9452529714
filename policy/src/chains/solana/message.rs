//! Solana's off-chain messages, version 0.
//!
//! These are texts that a wallet signs, for example to prove that it owns an address. No
//! transaction starts with their prefix, so the signature cannot be used as a payment.

use super::family::task;
use crate::base::codec::is_printable;
use crate::chains::family::{Decoded, WalletRef, signature_of_64_bytes};
use crate::chains::hooks::MessageFormat;
use crate::chains::message;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::AssembleError;

const PREFIX: &[u8] = b"\xffsolana offchain";
/// The bytes of version, format and length between the prefix and the text.
const HEADER: usize = 4;
/// The longest text that hardware wallets show. Longer texts have their own format number.
const MAX_SHORT: usize = 1_212;

pub(super) struct OffchainMessages;

impl MessageFormat for OffchainMessages {
    fn text_prefix(&self) -> &'static [u8] {
        PREFIX
    }

    fn encode_text(&self, text: &str) -> Vec<u8> {
        // The formats are 0 for printable ASCII, 1 for short UTF-8 and 2 for long UTF-8.
        let format = match text.len() {
            ..=MAX_SHORT if is_printable(text) => 0,
            ..=MAX_SHORT => 1,
            _ => 2,
        };
        // The decoder refuses any text that is too long for the length field.
        let len = u16::try_from(text.len()).unwrap_or(u16::MAX);
        [PREFIX, &[0, format], &len.to_le_bytes(), text.as_bytes()].concat()
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let address = wallet.address()?;
        let text = message::check_text(self, raw, raw.get(PREFIX.len().saturating_add(HEADER)..))?;
        message::decoded_text(address, text, || Ok(task(wallet.path, raw)))
    }

    fn encode_signature(
        &self,
        _: &WalletRef<'_>,
        _: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        Ok(signature_of_64_bytes(signature)?.to_vec())
    }

    fn print_signature(&self, encoded: &[u8]) -> String {
        bs58::encode(encoded).into_string()
    }
}
