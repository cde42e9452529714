//! BIP 39 mnemonics, derived with BIP 32 for secp256k1 and with SLIP-10 for Ed25519.
//!
//! Errors give a word's position, never the word.

use std::borrow::Cow;

use aws_lc_rs::hmac;
use bip0032::curve::ed25519::{Ed25519Curve, Ed25519DalekBackend};
use bip0032::slip10::{Slip10HardenedOnlyDerivation as _, Slip10MasterKey as _};
use bip0032::{ExtendedPrivateKey, HardenedDerivationPath};
use bip39::Mnemonic;
use bitcoin::NetworkKind;
use bitcoin::bip32::{DerivationPath, Xpriv};
use quorate_core::id::Purpose;
use quorate_node_cli::backup::{typed_words, words};
use zeroize::Zeroizing;

use super::extended::{ExtendedKey, parse_path};
use super::secret::{self, Form, ImportedSecret};
use crate::Error;

/// The number of words in the shortest mnemonic.
pub(super) const MIN_WORDS: usize = 12;
/// The length from which a run of letters and digits is a key, and not words without a space.
const MIN_KEY_LENGTH: usize = 32;

/// Derives the key at a path.
///
/// # Errors
/// The words are not an English BIP 39 mnemonic, or the path does not fit the scheme.
pub fn read_mnemonic(
    text: &str,
    passphrase: &str,
    path: &str,
    purpose: Purpose,
) -> Result<ImportedSecret, Error> {
    let mnemonic = parse(text)?;
    let path = parse_path(path)?;

    // BIP 39 requires NFKD, because systems encode the same letters differently.
    let mut passphrase = Cow::Borrowed(passphrase);
    Mnemonic::normalize_utf8_cow(&mut passphrase);
    let passphrase = Zeroizing::new(passphrase.into_owned());
    let seed = Zeroizing::new(mnemonic.to_seed_normalized(&passphrase));

    if purpose == Purpose::Ed25519 {
        return slip10(seed.as_slice(), &path);
    }
    let master = Xpriv::new_master(NetworkKind::Main, seed.as_slice()).map_err(Error::invalid)?;
    ExtendedKey(master).import_at(&path, purpose, Form::Mnemonic)
}

/// Derives an Ed25519 key. Its chain code is dropped, because it serves only hardened steps.
fn slip10(seed: &[u8], path: &DerivationPath) -> Result<ImportedSecret, Error> {
    let path: HardenedDerivationPath =
        format!("m/{path}").trim_end_matches('/').parse().map_err(|_| {
            Error::invalid("every step of an ed25519 key's path must be hardened (SLIP-10)").hint(
                "Solana wallets use m/44'/501'/0'/0'; for Bitcoin, Ethereum or Tron, pass --scheme ecdsa or bip340",
            )
        })?;
    let key = ExtendedPrivateKey::<Ed25519Curve<Ed25519DalekBackend>>::new_slip10(seed)
        .and_then(|master| master.derive_slip10_path(&path))
        .map_err(Error::invalid)?;
    Ok(ImportedSecret { form: Form::Mnemonic, ..secret::seed(key.to_bytes().as_slice())? })
}

/// Parses typed words, and names the other kinds of word list.
pub(super) fn parse(text: &str) -> Result<Mnemonic, Error> {
    if text.split(|c: char| !c.is_ascii_alphanumeric()).any(|run| run.len() >= MIN_KEY_LENGTH) {
        return Err(Error::invalid("the file seems to hold a key, not only a mnemonic")
            .hint("pass a key, a descriptor or a keystore with --secret-file"));
    }
    let typed = typed_words::split(text, MIN_WORDS)
        .map_err(|error| invalid(error).hint("check the words and their numbers"))?;

    let count = typed.len();
    let unknown = typed.iter().position(|word| typed_words::look_up(word).is_none());
    if matches!(count, 20 | 33) && unknown.is_some() {
        return Err(Error::invalid(format_args!(
            "these {count} words seem to be a SLIP-39 share, which is not supported"
        ))
        .hint("move the funds with the old wallet, or recover its xprv and pass that with --secret-file"));
    }
    if let Some(index) = unknown {
        let position = index.saturating_add(1);
        return Err(invalid(format_args!("word {position} is not on the English BIP 39 list"))
            .hint("check its spelling; other languages, and the lists of Monero and of Electrum before 2.0, are not supported"));
    }

    // No word has more than eight letters, so the text never grows and leaves no copy.
    let mut phrase = Zeroizing::new(String::with_capacity(count.saturating_mul(9)));
    for (_, word) in typed.iter().filter_map(|word| typed_words::look_up(word)) {
        phrase.push_str(word);
        phrase.push(' ');
    }
    Mnemonic::parse_normalized(&phrase).map_err(|error| match error {
        _ if count == words::WORDS => invalid("36 words are a part of a Quorate recovery key")
            .hint("pass the parts to `quorate backup join`"),
        _ if is_electrum_seed(phrase.trim_end()) => {
            invalid("the words have the checksum of an Electrum seed, which is not supported").hint(
                "pass Electrum's master private key with --secret-file; if the words are from another wallet, check them and their order",
            )
        }
        bip39::Error::BadWordCount(_) => {
            invalid(format_args!("it has {count} words instead of 12, 15, 18, 21 or 24"))
                .hint("check that none is missing; a passphrase goes into --passphrase-file")
        }
        _ => invalid("the checksum does not match")
            .hint("check the words and their order; if they are in columns, number them"),
    })
}

/// Checks Electrum's version prefix. About one in 200 mistyped mnemonics has one by chance.
fn is_electrum_seed(phrase: &str) -> bool {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, b"Seed version"), phrase.as_bytes());
    matches!(tag.as_ref(), [0x01, ..] | [0x10, 0x00..=0x2f, ..])
}

fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::invalid(format_args!("invalid mnemonic: {cause}"))
}
