//! Creates a recovery key, or rebuilds a private key from two backups. Run it offline.

use std::io::{Write as _, stdout};
use std::{env, fs};

use quorate_committee::{RecoveryKey, ShareBackup};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.as_slice() {
        [command, key_file] if command == "new" => {
            writeln!(stdout(), "{}", RecoveryKey::create(key_file)?.public())?;
        }
        [command, key_file, files @ ..] if command == "rebuild" => {
            let mut backups = Vec::new();
            for file in files {
                let bytes = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
                let backup = ShareBackup::decode(&bytes);
                backups.push(backup.map_err(|error| format!("{file}: {error}"))?);
            }

            let key = RecoveryKey::read(key_file)?.recover(&backups)?;
            writeln!(stdout(), "public-key {}", hex::encode(key.public().public_key()))?;
            writeln!(stdout(), "chain-code {}", hex::encode(key.public().chain_code()))?;
            writeln!(stdout(), "private-key {}", hex::encode(key.expose_secret()))?;
            if let Some(xprv) = key.expose_xprv() {
                writeln!(stdout(), "xprv {}", xprv.as_str())?;
            }
        }
        _ => {
            return Err("usage: recover_key new KEY | recover_key rebuild KEY BACKUP BACKUP".into());
        }
    }
    Ok(())
}
