//! The table `[backup]` of `node.toml`: the folder of the automatic backups, and the recovery keys
//! to which they are encrypted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_core::group::{Point, Ristretto255};
use quorate_host::settings::Reader;

const MAX_RECIPIENTS: usize = 16;

/// The settings of the automatic backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSettings {
    /// The folder of the backups.
    pub folder: PathBuf,
    /// The public recovery keys, ascending.
    pub recipients: Vec<[u8; 32]>,
}

impl BackupSettings {
    /// Reads the table. Returns `None` if it is empty or has a problem.
    pub(super) fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let folder = reader.text("backup", "folder", Some(""));
        let recipients = reader.text("backup", "recipients", Some(""));
        let folder = folder?;
        let recipients = recipients?;

        let keys: Option<BTreeSet<_>> = recipients.split_whitespace().map(recovery_key).collect();
        let Some(keys) = keys.filter(|keys| keys.len() <= MAX_RECIPIENTS) else {
            let message = format!(
                "backup.recipients must be at most {MAX_RECIPIENTS} public keys from `quorate backup keygen`, with spaces between them"
            );
            reader.complain("backup", "recipients", message);
            return None;
        };
        if folder.is_empty() != keys.is_empty() {
            let message = "only one of backup.folder and backup.recipients is set; set both";
            reader.complain("backup", "folder", message);
            return None;
        }

        if folder.is_empty() {
            return None;
        }
        Some(Self { folder: base.join(folder), recipients: keys.into_iter().collect() })
    }
}

fn recovery_key(digits: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Point::<Ristretto255>::decode("recovery key", &bytes).ok()?;
    Some(bytes)
}
