//! Reads the files that hold the secret to import.

use std::path::Path;

use quorate_core::id::Purpose;
use quorate_io::text::NOT_TEXT;
use quorate_recover::import::{ImportedSecret, KeyFile, public_key_as_seed, read_mnemonic};
use zeroize::Zeroizing;

use crate::{args::KeyImportArgs, bounded, fail::Fail};

/// The file name of standard input.
const STDIN: &str = "-";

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

    let contents = read_text(file)?;
    let passphrase = args.passphrase_file.as_deref().map(read_text).transpose()?;
    let passphrase = passphrase.as_ref().map(|text| text.trim_end_matches(['\r', '\n']));

    let path = args.path.as_deref();
    if let (Some(_), Some(path)) = (&args.mnemonic_file, path) {
        return Ok(read_mnemonic(&contents, passphrase.unwrap_or_default(), path, purpose)?);
    }
    let is_seed = args.seed_file.is_some();
    Ok(KeyFile { text: &contents, is_seed, passphrase, path }.read(purpose)?)
}

pub(super) fn reads_stdin(args: &KeyImportArgs) -> bool {
    let files = [&args.secret_file, &args.seed_file, &args.mnemonic_file, &args.passphrase_file];
    files.into_iter().flatten().any(|file| file == Path::new(STDIN))
}

/// Returns the public key that results if the secret file's digits are a seed.
pub(super) fn as_seed(args: &KeyImportArgs) -> Option<[u8; 32]> {
    let file = args.secret_file.as_deref()?;
    // Standard input cannot be read twice.
    if file == Path::new(STDIN) {
        return None;
    }
    public_key_as_seed(&read_text(file).ok()?)
}

/// Reads a short secret text from a file or standard input.
fn read_text(file: &Path) -> Result<Zeroizing<String>, Fail> {
    let bytes = Zeroizing::new(bounded::read_or_stdin(file, bounded::KEY_FILE)?);
    let text = quorate_io::text::decode(&bytes).map(Zeroizing::new);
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
