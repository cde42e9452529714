//! Parses the secret of an existing key from the formats that wallets use.
//!
//! Nodes share a scalar. Ed25519 wallets store a seed instead, from which SHA-512 derives the
//! scalar (RFC 8032), and both have 32 bytes. The parser never guesses which one a file contains:
//! 64 hexadecimal digits are the scalar in `--secret-file` and the seed in `--seed-file`. Formats
//! that include the public key are accepted by both flags, and the public key is checked.

use std::path::Path;

use bitcoin::PrivateKey;
use ed25519_dalek::SigningKey;
use ed25519_dalek::hazmat::ExpandedSecretKey;
use quorate_core::id::{Purpose, Suite};
use quorate_core::secret::SecretBytes;
use quorate_io::text::NOT_TEXT;
use zeroize::Zeroizing;

use super::address::{OldWallet, bitcoin_chain};
use super::address_type::AddressType;
use super::format::Format;
use super::{descriptor, extended, keystore, mnemonic};
use crate::fail::Fail;
use crate::{args::KeyImportArgs, bounded};

/// The form in which a secret was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Descriptor,
    ExtendedKey,
    Keystore,
    Mnemonic,
    Scalar,
    Seed,
}

/// The secret to import, and the chain code for its child keys.
pub(super) struct ImportedSecret {
    pub(super) secret: SecretBytes<32>,
    pub(super) chain_code: [u8; 32],
    pub(super) form: Form,
    pub(super) wallet: OldWallet,
}

impl Form {
    pub(super) const fn as_str(self) -> &'static str {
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

/// Reads the key that the arguments name.
pub(super) fn read(args: &KeyImportArgs, purpose: Purpose) -> Result<ImportedSecret, Fail> {
    let file = args.secret_file.as_ref().or(args.seed_file.as_ref());
    let Some(file) = file.or(args.mnemonic_file.as_ref()) else {
        return Err(Fail::invalid(
            "pass --secret-file, --seed-file, or --mnemonic-file and --path",
        ));
    };
    if args.passphrase_file.as_ref() == Some(file) {
        return Err(Fail::invalid("the secret and its passphrase cannot come from the same input")
            .hint("save the passphrase in a file of its own"));
    }
    let contents = text(file)?;
    let passphrase = args.passphrase_file.as_deref().map(text).transpose()?;
    let passphrase = passphrase.as_ref().map(|text| text.trim_end_matches(['\r', '\n']));

    if let (Some(_), Some(path)) = (&args.mnemonic_file, &args.path) {
        return mnemonic::read(&contents, passphrase.unwrap_or_default(), path, purpose);
    }
    if args.seed_file.is_some() && purpose.suite() != Suite::Ed25519 {
        return Err(Fail::invalid(
            "a seed file is for ed25519 keys; the secret of a secp256k1 key is its scalar",
        )
        .hint("pass it with --secret-file, or pass a mnemonic with --mnemonic-file"));
    }

    let text = contents.trim().trim_matches(['"', '\'']);
    let format = Format::of(text)?;
    // To ignore an option would import another key than the one that was meant.
    if args.path.is_some() && format != Format::ExtendedKey {
        return Err(Fail::invalid("--path applies only to a mnemonic or a plain extended key")
            .hint("leave it out; this file determines its key"));
    }
    if passphrase.is_some() && format != Format::Keystore {
        return Err(Fail::invalid("--passphrase-file applies only to a mnemonic or a keystore")
            .hint("leave it out; this file is not encrypted"));
    }

    match (format, purpose) {
        (Format::Bare, Purpose::Ed25519) => ed25519(text, args.seed_file.is_some()),
        (Format::Bare, _) => secp256k1(text, purpose),
        (Format::Keystore, Purpose::Ecdsa) => keystore::read(text, passphrase),
        (Format::Keystore, _) => Err(Fail::invalid("a keystore holds an Ethereum or Tron key")
            .hint("pass --scheme ecdsa, --secret-file and --passphrase-file")),
        (_, Purpose::Ed25519) => {
            Err(Fail::invalid("an extended private key or a descriptor holds a secp256k1 key")
                .hint("pass --secret-file, and --scheme ecdsa or bip340"))
        }
        (Format::Descriptors, _) => descriptor::read(text, purpose),
        (Format::ExtendedKey, _) => extended::read(text, args.path.as_deref(), purpose),
    }
}

/// Takes a secret that has no chain code, and wipes the original.
pub(super) fn bare(secret: &mut [u8; 32], form: Form) -> ImportedSecret {
    let wallet = OldWallet::default();
    ImportedSecret { secret: SecretBytes::take(secret), chain_code: [0; 32], form, wallet }
}

/// Takes a key that was in WIF.
pub(super) fn wif(mut key: PrivateKey) -> Result<ImportedSecret, Fail> {
    let mut imported = bare(&mut key.inner.secret_bytes(), Form::Scalar);
    key.inner.non_secure_erase();
    if !key.compressed {
        return Err(Fail::invalid(
            "this key uses uncompressed public keys, whose addresses are not supported",
        )
        .hint("move its coins with the wallet that it comes from"));
    }
    imported.wallet.chain = Some(bitcoin_chain(key.network));
    Ok(imported)
}

/// Parses 64 hexadecimal digits or a Bitcoin WIF key.
fn secp256k1(text: &str, purpose: Purpose) -> Result<ImportedSecret, Fail> {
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
        Fail::invalid(
            "the secret is not 64 hexadecimal digits, a WIF key, an extended private key, a descriptor or a keystore",
        )
        .hint("check that the file has one whole key; a Solana key needs --scheme ed25519")
    })?;
    let mut bytes = <[u8; 32]>::try_from(&bytes[..]).map_err(|_| {
        Fail::invalid(format_args!(
            "the secret has {} hexadecimal digits instead of 64",
            bytes.len().saturating_mul(2)
        ))
    })?;
    Ok(bare(&mut bytes, Form::Scalar))
}

/// Parses a scalar, a seed, or a seed followed by its public key, as in the Solana CLI's key file
/// and in wallets' base58 exports.
fn ed25519(text: &str, is_seed: bool) -> Result<ImportedSecret, Fail> {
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
        Fail::invalid(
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
        32 => {
            Err(Fail::invalid("32 bytes in base58 are ambiguous: they may be a seed or an address")
                .hint("if it is the seed, pass it with --seed-file"))
        }
        64 => {
            let (secret, public) = bytes.split_at(32);
            let imported = seed(secret)?;
            if public_key(secret).as_ref().map(<[u8; 32]>::as_slice) != Some(public) {
                return Err(Fail::invalid("the public key in this file does not match its secret")
                    .hint(
                        "the file is damaged or is not a key file: export it from the wallet again",
                    ));
            }
            Ok(imported)
        }
        len => Err(Fail::invalid(format_args!(
            "the secret has {len} bytes; a seed has 32, and with its public key 64"
        ))),
    }
}

fn public_key(seed: &[u8]) -> Option<[u8; 32]> {
    let seed = Zeroizing::new(<[u8; 32]>::try_from(seed).ok()?);
    Some(SigningKey::from_bytes(&seed).verifying_key().to_bytes())
}

/// Derives the scalar from a seed, as in RFC 8032.
pub(super) fn seed(seed: &[u8]) -> Result<ImportedSecret, Fail> {
    let seed = <[u8; 32]>::try_from(seed).map(Zeroizing::new);
    let seed = seed.map_err(|_| Fail::invalid("a seed has 32 bytes"))?;
    let expanded = ExpandedSecretKey::from(&*seed);
    let mut scalar = expanded.scalar.to_bytes();
    Ok(bare(&mut scalar, Form::Seed))
}

/// Returns the public key that results if the secret file's digits are a seed, to detect a seed
/// passed as a scalar.
pub(super) fn as_seed(args: &KeyImportArgs) -> Option<[u8; 32]> {
    let file = args.secret_file.as_deref()?;
    // Standard input cannot be read twice.
    let text = (file != Path::new("-")).then(|| text(file).ok())??;
    public_key(&hexadecimal(text.trim())?)
}

fn hexadecimal(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let text = text.trim_matches(['"', '\'']);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    hex::decode(digits).ok().map(Zeroizing::new)
}

/// Reads a short secret text from a file or standard input.
fn text(file: &Path) -> Result<Zeroizing<String>, Fail> {
    let bytes = Zeroizing::new(bounded::read_or_stdin(file, bounded::KEY_FILE)?);
    let text = quorate_client::input::text(&bytes).map(Zeroizing::new);
    // UTF-16 without a mark has no zeros in Cyrillic, for example, but other control characters.
    let is_binary = |c: char| c.is_ascii_control() && !c.is_ascii_whitespace();
    match text {
        Some(text) if !text.contains(is_binary) => Ok(text),
        _ => Err(Fail::invalid(format_args!("{} is {NOT_TEXT}", file.display()))),
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::bip32::{DerivationPath, Xpriv};

    use super::*;

    /// RFC 8032, section 7.1, test 2: secret key (the seed) and public key.
    const SEED: &str = "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb";
    const PUBLIC: &str = "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c";

    fn public(imported: &ImportedSecret) -> String {
        hex::encode(
            super::super::public_key::<quorate_core::group::Ed25519>(&imported.secret)
                .expect("a scalar"),
        )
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
            let public =
                super::super::public_key::<quorate_core::group::Secp256k1>(&imported.secret);
            assert_eq!(hex::encode(public.expect("a scalar")), known);
        }
        // From a rust-bitcoin test: a WIF key for uncompressed public keys.
        let refused =
            secp256k1("5JYkZjmN7PVMjJUfJWfRFwtuXTGB439XV6faajeHPAM9Z2PT2R3", Purpose::Ecdsa);
        assert!(refused.err().expect("refused").message.contains("uncompressed"));
        assert!(secp256k1(scalar.split_at(62).0, Purpose::Ecdsa).is_err());
    }

    #[test]
    fn a_passphrase_is_normalised() {
        use clap::Parser as _;
        let dir = tempfile::tempdir().expect("a directory");
        let (words, passphrase) = (dir.path().join("words"), dir.path().join("passphrase"));
        let phrase = "legal winner thank year wave sausage worth useful legal winner thank yellow";
        std::fs::write(&words, format!("{phrase}\r\n")).expect("written");
        let key = |text: &[u8]| {
            std::fs::write(&passphrase, text).expect("written");
            let line = ["quorate", "key", "import", "x", "--scheme", "ecdsa", "--path", "m/0"];
            let line = line.map(Into::into).into_iter().chain([
                "--mnemonic-file".into(),
                words.clone().into_os_string(),
                "--passphrase-file".into(),
                passphrase.clone().into_os_string(),
            ]);
            let cli = crate::args::tree::CommandLine::parse_from(line);
            let crate::args::tree::Command::Key(crate::args::KeyCommand::Import(args)) =
                cli.command
            else {
                panic!("an import");
            };
            let imported = read(&args, Purpose::Ecdsa).expect("a key");
            *imported.secret.expose_secret()
        };
        // BIP 39 derives from the decomposed form.
        let mnemonic = bip39::Mnemonic::parse_normalized(phrase).expect("words");
        let seed = mnemonic.to_seed_normalized("cafe\u{301}");
        let curve = bitcoin::secp256k1::Secp256k1::new();
        let master = Xpriv::new_master(bitcoin::NetworkKind::Main, &seed).expect("a master");
        let steps: DerivationPath = "m/0".parse().expect("a path");
        let derived = master.derive_priv(&curve, &steps).expect("a key");
        let expected = derived.private_key.secret_bytes();
        for text in ["cafe\u{301}", "caf\u{e9}\n", "caf\u{e9}\r\n", "\u{feff}caf\u{e9}"] {
            assert_eq!(key(text.as_bytes()), expected, "{text:?}");
        }
    }
}
