//! Parses the secret of an existing key from the formats that wallets use.
//!
//! Nodes share a scalar. Ed25519 wallets store a seed instead, from which SHA-512 derives the
//! scalar (RFC 8032), and both have 32 bytes. The parser never guesses which one a file contains:
//! 64 hexadecimal digits are the scalar in `--secret-file` and the seed in `--seed-file`. Formats
//! that include the public key are accepted by both flags, and the public key is checked.

use bitcoin::PrivateKey;
use ed25519_dalek::SigningKey;
use ed25519_dalek::hazmat::ExpandedSecretKey;
use quorate_core::group::{Ed25519, Secp256k1};
use quorate_core::id::{Purpose, Suite};
use quorate_core::secret::SecretBytes;
use zeroize::Zeroizing;

use super::address::{OldWallet, bitcoin_chain};
use super::address_type::AddressType;
use super::format::Format;
use super::{descriptor, extended, keystore};
use crate::Error;

/// The form in which a secret was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// An output descriptor (BIP 380).
    Descriptor,
    /// An extended private key (BIP 32).
    ExtendedKey,
    /// A Web3 keystore.
    Keystore,
    /// A mnemonic (BIP 39).
    Mnemonic,
    /// The scalar itself, in hexadecimal or WIF.
    Scalar,
    /// An Ed25519 seed.
    Seed,
}

/// The secret to import, and the chain code for its child keys.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct ImportedSecret {
    /// The scalar.
    pub secret: SecretBytes<32>,
    /// The file's chain code, if its format has one.
    pub chain_code: Option<[u8; 32]>,
    /// The form in which it was read.
    pub form: Form,
    /// The file's facts about the old wallet.
    pub wallet: OldWallet,
}

impl Form {
    /// The name in output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Descriptor => "descriptor",
            Self::ExtendedKey => "xprv",
            Self::Keystore => "keystore",
            Self::Mnemonic => "mnemonic",
            Self::Scalar => "scalar",
            Self::Seed => "seed",
        }
    }
}

impl ImportedSecret {
    /// Computes the public key on the scheme's curve.
    ///
    /// # Errors
    /// The secret is not a scalar of that curve.
    pub fn public_key(&self, purpose: Purpose) -> Result<Vec<u8>, Error> {
        match purpose.suite() {
            Suite::Ed25519 => super::public_key::<Ed25519>(&self.secret),
            Suite::Secp256k1 => super::public_key::<Secp256k1>(&self.secret),
        }
    }
}

/// A key file in any format but a mnemonic, with what the user says about it.
#[expect(missing_debug_implementations, reason = "it holds a secret")]
pub struct KeyFile<'a> {
    /// Its contents.
    pub text: &'a str,
    /// Whether 32 bare bytes are an Ed25519 seed, and not the scalar.
    pub is_seed: bool,
    /// The passphrase of a keystore.
    pub passphrase: Option<&'a str>,
    /// The path below an extended private key.
    pub path: Option<&'a str>,
}

impl KeyFile<'_> {
    /// Reads the secret.
    ///
    /// # Errors
    /// The file is damaged or unsupported, or does not fit the scheme or the options.
    pub fn read(&self, purpose: Purpose) -> Result<ImportedSecret, Error> {
        if self.is_seed && purpose.suite() != Suite::Ed25519 {
            return Err(Error::invalid(
                "a seed file is for ed25519 keys; the secret of a secp256k1 key is its scalar",
            )
            .hint("pass it with --secret-file, or pass a mnemonic with --mnemonic-file"));
        }

        let text = self.text.trim().trim_matches(['"', '\'']);
        let format = Format::of(text)?;
        // To ignore an option would import another key than the one that was meant.
        if self.path.is_some() && format != Format::ExtendedKey {
            return Err(Error::invalid(
                "--path applies only to a mnemonic or a plain extended key",
            )
            .hint("leave it out; this file determines its key"));
        }
        if self.passphrase.is_some() && format != Format::Keystore {
            return Err(Error::invalid(
                "--passphrase-file applies only to a mnemonic or a keystore",
            )
            .hint("leave it out; this file is not encrypted"));
        }

        match (format, purpose) {
            (Format::Bare, Purpose::Ed25519) => ed25519(text, self.is_seed),
            (Format::Bare, _) => secp256k1(text, purpose),
            (Format::Keystore, Purpose::Ecdsa) => keystore::read(text, self.passphrase),
            (Format::Keystore, _) => {
                Err(Error::invalid("a keystore holds an Ethereum or Tron key")
                    .hint("pass --scheme ecdsa, --secret-file and --passphrase-file"))
            }
            (_, Purpose::Ed25519) => {
                Err(Error::invalid("an extended private key or a descriptor holds a secp256k1 key")
                    .hint("pass --secret-file, and --scheme ecdsa or bip340"))
            }
            (Format::Descriptors, _) => descriptor::read(text, purpose),
            (Format::ExtendedKey, _) => extended::read(text, self.path, purpose),
        }
    }
}

/// Takes a secret that has no chain code, and wipes the original.
pub(super) fn bare(secret: &mut [u8; 32], form: Form) -> ImportedSecret {
    let wallet = OldWallet::default();
    ImportedSecret { secret: SecretBytes::take(secret), chain_code: None, form, wallet }
}

/// Takes a key that was in WIF.
pub(super) fn wif(mut key: PrivateKey) -> Result<ImportedSecret, Error> {
    let mut imported = bare(&mut key.inner.secret_bytes(), Form::Scalar);
    key.inner.non_secure_erase();
    if !key.compressed {
        return Err(Error::invalid(
            "this key uses uncompressed public keys, whose addresses are not supported",
        )
        .hint("move its coins with the wallet that it comes from"));
    }
    imported.wallet.chain = Some(bitcoin_chain(key.network));
    Ok(imported)
}

/// Parses 64 hexadecimal digits or a Bitcoin WIF key.
fn secp256k1(text: &str, purpose: Purpose) -> Result<ImportedSecret, Error> {
    // Electrum writes the address type before the key.
    let (address_type, text) = match text.split_once(':') {
        Some(("p2pkh", key)) => (Some(AddressType::Legacy), key),
        Some(("p2wpkh-p2sh", key)) => (Some(AddressType::NestedSegwit), key),
        Some(("p2wpkh", key)) => (Some(AddressType::Segwit), key),
        _ => (None, text),
    };
    if let Some(address_type) = address_type {
        address_type.check(purpose, "the key is for")?;
    }
    if let Ok(key) = PrivateKey::from_wif(text) {
        return wif(key);
    }

    let bytes = hexadecimal(text).ok_or_else(|| {
        Error::invalid(
            "the secret is not 64 hexadecimal digits, a WIF key, an extended private key, a descriptor or a keystore",
        )
        .hint("check that the file has one whole key; a Solana key needs --scheme ed25519")
    })?;
    let mut bytes = <[u8; 32]>::try_from(&bytes[..]).map_err(|_| {
        Error::invalid(format_args!(
            "the secret has {} hexadecimal digits instead of 64",
            bytes.len().saturating_mul(2)
        ))
    })?;
    Ok(bare(&mut bytes, Form::Scalar))
}

/// Parses a scalar, a seed, or a seed followed by its public key, as in the Solana CLI's key file
/// and in wallets' base58 exports.
fn ed25519(text: &str, is_seed: bool) -> Result<ImportedSecret, Error> {
    let text = text.trim().trim_matches(['"', '\'']);
    let is_list = text.starts_with('[');
    let hexadecimal = hexadecimal(text);
    let is_hex = hexadecimal.is_some();
    let bytes = if is_list {
        serde_json::from_str(text).ok().map(Zeroizing::new)
    } else {
        hexadecimal.or_else(|| bs58::decode(text).into_vec().ok().map(Zeroizing::new))
    };
    let bytes = bytes.ok_or_else(|| {
        Error::invalid(
            "the secret is not a Solana CLI key file (id.json), a base58 secret key or hexadecimal digits",
        )
    })?;

    match bytes.len() {
        32 if is_hex && !is_seed => {
            let mut scalar = [0; 32];
            scalar.copy_from_slice(&bytes);
            Ok(bare(&mut scalar, Form::Scalar))
        }
        32 if is_list || is_seed => seed(&bytes),
        32 => Err(Error::invalid(
            "32 bytes in base58 are ambiguous: they may be a seed or an address",
        )
        .hint("if it is the seed, pass it with --seed-file")),
        64 => {
            let (secret, public) = bytes.split_at(32);
            let imported = seed(secret)?;
            if public_key_of_seed(secret).as_ref().map(<[u8; 32]>::as_slice) != Some(public) {
                return Err(Error::invalid(
                    "the public key in this file does not match its secret",
                )
                .hint(
                    "the file is damaged or is not a key file: export it from the wallet again",
                ));
            }
            Ok(imported)
        }
        len => Err(Error::invalid(format_args!(
            "the secret has {len} bytes; a seed has 32, and with its public key 64"
        ))),
    }
}

fn public_key_of_seed(seed: &[u8]) -> Option<[u8; 32]> {
    let seed = Zeroizing::new(<[u8; 32]>::try_from(seed).ok()?);
    Some(SigningKey::from_bytes(&seed).verifying_key().to_bytes())
}

/// Derives the scalar from a seed, as in RFC 8032.
pub(super) fn seed(seed: &[u8]) -> Result<ImportedSecret, Error> {
    let seed = <[u8; 32]>::try_from(seed).map(Zeroizing::new);
    let seed = seed.map_err(|_| Error::invalid("a seed has 32 bytes"))?;
    let expanded = ExpandedSecretKey::from(&*seed);
    let mut scalar = expanded.scalar.to_bytes();
    Ok(bare(&mut scalar, Form::Seed))
}

/// Returns the public key that results if these digits are a seed, to detect a seed passed as a
/// scalar.
#[must_use]
pub fn public_key_as_seed(text: &str) -> Option<[u8; 32]> {
    public_key_of_seed(&hexadecimal(text.trim())?)
}

fn hexadecimal(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let text = text.trim_matches(['"', '\'']);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    hex::decode(digits).ok().map(Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 8032, section 7.1, test 2: secret key (the seed) and public key.
    const SEED: &str = "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb";
    const PUBLIC: &str = "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c";

    fn public(imported: &ImportedSecret) -> String {
        hex::encode(super::super::public_key::<Ed25519>(&imported.secret).expect("a scalar"))
    }

    #[test]
    fn every_form_of_a_seed_gives_the_public_key_that_its_owner_knows() {
        let pair = hex::decode(format!("{SEED}{PUBLIC}")).expect("digits");
        let list = serde_json::to_string(&pair).expect("a list");
        let short = serde_json::to_string(&pair[..32]).expect("a list");
        let base58 = bs58::encode(&pair).into_string();
        let short58 = bs58::encode(&pair[..32]).into_string();
        for text in [&list, &format!("{list}\r\n"), &short, &base58, &format!("\"{base58}\"")] {
            for is_seed in [true, false] {
                let imported = ed25519(text, is_seed).expect("a key");
                assert_eq!(
                    (imported.form, public(&imported)),
                    (Form::Seed, PUBLIC.to_owned()),
                    "{text}"
                );
            }
        }
        for text in [SEED, &format!("0x{SEED}\n"), &short58] {
            assert_eq!(public(&ed25519(text, true).expect("a key")), PUBLIC, "{text}");
        }
        assert!(ed25519(&short58, false).is_err(), "it may be an address");
        let imported = ed25519(SEED, false).expect("32 bytes");
        assert_eq!(imported.form, Form::Scalar, "bare digits are a scalar");
    }

    #[test]
    fn a_damaged_key_file_is_refused() {
        let mut pair = hex::decode(format!("{SEED}{PUBLIC}")).expect("digits");
        pair[3] ^= 1;
        let list = serde_json::to_string(&pair).expect("a list");
        let (short, _) = SEED.split_at(62);
        for text in [&list, "[1,2,3]", "[300]", "", "id.json", short] {
            assert!(ed25519(text, false).is_err(), "{text}");
            assert!(ed25519(text, true).is_err(), "{text}");
        }
    }

    #[test]
    fn a_bitcoin_key_in_wif_is_its_scalar() {
        // BIP 84, test vectors: the first receiving address.
        let wif = "KyZpNDKnfs94vbrwhJneDi77V6jF64PWPF8x5cdJb8ifgg2DUc9d";
        let known = "0330d54fd0dd420a6e5f8d3624f5f3482cae350f79d5f0753bf5beef9c2d91af3c";
        let imported = secp256k1(wif, Purpose::Ecdsa).expect("a key");
        let scalar = hex::encode(imported.secret.expose_secret());
        for text in [&scalar, &format!("0x{}", scalar.to_uppercase())] {
            let imported = secp256k1(text, Purpose::Ecdsa).expect("a key");
            let public = super::super::public_key::<Secp256k1>(&imported.secret);
            assert_eq!(hex::encode(public.expect("a scalar")), known);
        }
        // From a rust-bitcoin test: a WIF key for uncompressed public keys.
        let refused =
            secp256k1("5JYkZjmN7PVMjJUfJWfRFwtuXTGB439XV6faajeHPAM9Z2PT2R3", Purpose::Ecdsa);
        assert!(refused.err().expect("refused").message.contains("uncompressed"));
        assert!(secp256k1(scalar.split_at(62).0, Purpose::Ecdsa).is_err());
    }
}
