//! Creates a recovery key, rebuilds a private key from two backups, or signs an Ed25519 message
//! with it. Run it offline.

use std::error::Error;
use std::io::{Write as _, stdout};
use std::{env, fs};

use quorate_committee::{Item, RecoveredKey, RecoveryKey, Scheme, ShareBackup};

const USAGE: &str = "usage: recover_key new KEY | recover_key rebuild KEY BACKUP BACKUP | \
    recover_key sign KEY PATH MESSAGE_HEX BACKUP BACKUP";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.as_slice() {
        [command, key_file] if command == "new" => {
            writeln!(stdout(), "{}", RecoveryKey::create(key_file)?.public())?;
        }
        [command, key_file, files @ ..] if command == "rebuild" => {
            let key = recover(key_file, files)?;
            writeln!(stdout(), "public-key {}", hex::encode(key.public().public_key()))?;
            writeln!(stdout(), "chain-code {}", hex::encode(key.public().chain_code()))?;
            writeln!(stdout(), "private-key {}", hex::encode(key.expose_secret()))?;
            if let Some(xprv) = key.expose_xprv() {
                writeln!(stdout(), "xprv {}", xprv.as_str())?;
            }
        }
        [command, key_file, path, message, files @ ..] if command == "sign" => {
            let item = Item::new(Scheme::Ed25519, path.parse()?, hex::decode(message)?);
            let signature = recover(key_file, files)?.sign(&item)?;
            writeln!(stdout(), "signature {}", hex::encode(signature))?;
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

fn recover(key_file: &str, backup_files: &[String]) -> Result<RecoveredKey, Box<dyn Error>> {
    let mut backups = Vec::new();
    for file in backup_files {
        let bytes = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
        let backup = ShareBackup::decode(&bytes);
        backups.push(backup.map_err(|error| format!("{file}: {error}"))?);
    }
    Ok(RecoveryKey::read(key_file)?.recover(&backups)?)
}
