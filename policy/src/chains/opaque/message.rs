//! The checks and the summary of an opaque message.
//!
//! An opaque message is a byte string that is signed without being decoded. Rules see it as a zero
//! transfer from the wallet to itself, and approvers see its length and hash.

use super::{OPAQUE_MESSAGE, PREFIX, unframed};
use crate::base::amount::Amount;
use crate::base::digest::sha256;
use crate::base::sshsig::NAMESPACE;
use crate::chains::family::{Decoded, WalletRef};
use crate::chains::hooks::MessageFormat;
use crate::chains::message;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{AssembleError, Hash, Scheme, Task, Transfer, Tweak};
use crate::chains::types::Asset;

/// The longest message, in bytes: the most that one FROST request signs.
const MAX_MESSAGE: usize = 32 * 1024;

/// The start of the text of every statement.
const STATEMENT: &[u8] = b"quorate/";
/// The start of the data that an SSH signature covers (OpenSSH, `PROTOCOL.sshsig`). The namespace
/// follows, after its length in four bytes.
const SSH_SIGNED_DATA: &[u8] = b"SSHSIG";

pub(super) struct OpaqueMessages;

impl MessageFormat for OpaqueMessages {
    fn text_prefix(&self) -> &'static [u8] {
        PREFIX
    }

    fn encode_text(&self, text: &str) -> Vec<u8> {
        [PREFIX, text.as_bytes()].concat()
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let address = wallet.address()?;
        let message = raw.strip_prefix(PREFIX).ok_or_else(unframed)?;
        let (scheme, hash, algorithm) = match wallet.keys.scheme() {
            Some(Scheme::Ecdsa) => (Scheme::Ecdsa, Hash::Sha256, "ECDSA over its SHA-256"),
            _ => (Scheme::Ed25519, Hash::None, "Ed25519"),
        };
        check(message, scheme).map_err(DecodeError::Extension)?;

        let length = message.len();
        let digest = hex::encode(sha256(message));
        let headline = format!(
            "NOT DECODED, no amount or recipient verified: an opaque message of {length} bytes, SHA-256 {digest}"
        );
        let lines = vec![headline.clone(), format!("signs it with {algorithm} as {address}")];

        let transfer = Transfer {
            kind: OPAQUE_MESSAGE,
            asset: Asset::Native,
            from: address,
            to: address,
            amount: Amount::ZERO,
            instruction: 0,
            selector: None,
        };
        let path = wallet.path.to_vec();
        let task = Task { scheme, path, hash, message: message.to_vec(), tweak: Tweak::None };
        let mut decoded = message::decoded(vec![transfer], lines, task)?;

        // Set the headline of the only transfer. Only version 2 of the summary can show it.
        let caveats = &mut decoded.transaction.caveats;
        caveats.wordings.insert(0, Wording::new(headline));
        caveats.requires_v2 = true;
        Ok(decoded)
    }

    /// Returns the 64 bytes of the signature, without ECDSA's recovery id.
    fn encode_signature(
        &self,
        wallet: &WalletRef<'_>,
        _: &[u8],
        signature: &[u8],
    ) -> Result<Vec<u8>, AssembleError> {
        match (signature.split_first_chunk::<64>(), wallet.keys.scheme()) {
            (Some((bytes, [])), _) | (Some((bytes, [_])), Some(Scheme::Ecdsa)) => {
                Ok(bytes.to_vec())
            }
            _ => Err(AssembleError::Signature { index: 0, why: "it does not have 64 bytes" }),
        }
    }

    fn print_signature(&self, encoded: &[u8]) -> String {
        hex::encode(encoded)
    }
}

fn check(message: &[u8], scheme: Scheme) -> Result<(), String> {
    let length = message.len();
    if !(1..=MAX_MESSAGE).contains(&length) {
        return Err(format!(
            "the message has {length} bytes; send 1 to {MAX_MESSAGE}, or sign a file with `quorate request sign-file`"
        ));
    }

    // Bitcoin hashes twice, so the SHA-256 of these bytes could be the digest of any transaction.
    if scheme == Scheme::Ecdsa && length == 32 {
        let reason = "an ECDSA message of 32 bytes may be a hash; send the bytes before hashing";
        return Err(reason.to_owned());
    }

    // The signature must not be usable as one of Quorate's own statements, such as an approval.
    let namespace = message.strip_prefix(SSH_SIGNED_DATA).and_then(|rest| rest.get(4..));
    if message.starts_with(STATEMENT)
        || namespace.is_some_and(|namespace| namespace.starts_with(NAMESPACE.as_bytes()))
    {
        return Err(format!(
            "the message is reserved for Quorate's own statements; use a text or SSH namespace that does not start with {NAMESPACE}"
        ));
    }
    Ok(())
}
