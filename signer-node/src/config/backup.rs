//! The table `[backup]` of `node.toml`: the folder of the automatic backups, and the recovery keys
//! to which they are encrypted.

use std::collections::BTreeSet;
use std::path::PathBuf;

use quorate_core::group::{Point, Ristretto255};
use quorate_host::settings::Tables;
use serde::Deserialize;

const MAX_RECIPIENTS: usize = 16;

/// The settings of the automatic backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSettings {
    /// The folder of the backups.
    pub folder: PathBuf,
    /// The public recovery keys, ascending.
    pub recipients: Vec<[u8; 32]>,
}

#[derive(Deserialize)]
struct BackupTable {
    folder: Option<PathBuf>,
    #[serde(default)]
    recipients: String,
}

impl BackupSettings {
    /// Reads the table. Returns `None` if it is empty or has a problem.
    pub(super) fn read(tables: &mut Tables<'_>) -> Option<Self> {
        let BackupTable { folder, recipients } = tables.read("backup")?;
        let keys: Option<BTreeSet<_>> = recipients.split_whitespace().map(recovery_key).collect();
        let Some(keys) = keys.filter(|keys| keys.len() <= MAX_RECIPIENTS) else {
            let rule = format!(
                "must be at most {MAX_RECIPIENTS} public keys from `quorate backup keygen`, with spaces between them"
            );
            tables.refuse("backup", "recipients", rule);
            return None;
        };

        let folder = tables.optional_path(folder);
        if folder.is_none() != keys.is_empty() {
            let message = "only one of backup.folder and backup.recipients is set; set both";
            tables.complain("backup", "folder", message);
        }
        Some(Self { folder: folder?, recipients: keys.into_iter().collect() })
    }
}

fn recovery_key(digits: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Point::<Ristretto255>::decode("recovery key", &bytes).ok()?;
    Some(bytes)
}
