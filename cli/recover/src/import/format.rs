//! Recognises the format of a key file, and names the formats that cannot be imported.

use super::{descriptor, mnemonic};
use crate::Error;

/// The length of the longest base58 text of a bare key. Extended keys are longer.
const MAX_BARE_KEY: usize = 88;

/// A format of `--secret-file` and `--seed-file`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Keystore,
    Descriptors,
    ExtendedKey,
    /// A key without a chain code, or an unknown format.
    Bare,
}

impl Format {
    pub(super) fn of(text: &str) -> Result<Self, Error> {
        let refuse = |format: &str| {
            Err(Error::invalid(format_args!("the file is {format}, which cannot be imported")).hint(
                "export the private key or the mnemonic from the old wallet, or move the funds with it",
            ))
        };
        let has_field = |name: &str| text.starts_with('{') && text.contains(&format!("\"{name}\""));
        let runs = || text.split(|c: char| !c.is_alphanumeric());
        // The lengths rule out labels, and bare keys that have these letters by chance.
        let has_extended = |kind: &str| {
            text.len() > MAX_BARE_KEY
                && runs().any(|run| run.len() > 8 && run.get(1..4) == Some(kind))
        };
        let is_word = |run: &&str| run.len() >= 3 && run.chars().all(char::is_alphabetic);

        if has_field("ciphertext") || has_field("cipherparams") {
            Ok(Self::Keystore)
        } else if descriptor::find_all(text).next().is_some() {
            Ok(Self::Descriptors)
        } else if text.starts_with("-----BEGIN") {
            refuse("a key in PEM or OpenSSH format")
        } else if has_field("pubkey") && has_field("crypto") {
            refuse("a validator's BLS keystore (EIP-2335)")
        } else if has_field("encseed") {
            refuse("an Ethereum presale wallet")
        } else if has_field("iv") && has_field("data") {
            refuse("the encrypted vault of a browser wallet such as MetaMask")
        } else if has_extended("prv") {
            Ok(Self::ExtendedKey)
        } else if has_extended("pub") {
            refuse("an extended public key (xpub) without a secret")
        } else if text.starts_with("6P") && text.len() == 58 {
            refuse("an encrypted BIP 38 key")
        } else if text.starts_with('{') {
            refuse("JSON that is neither a keystore nor a list of descriptors")
        } else if runs().filter(is_word).count() >= mnemonic::MIN_WORDS {
            mnemonic::parse(text)?;
            Err(Error::invalid("the file is a mnemonic")
                .hint("pass it with --mnemonic-file and --path"))
        } else {
            Ok(Self::Bare)
        }
    }
}
