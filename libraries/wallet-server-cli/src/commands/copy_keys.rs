//! `copy-keys`: copies all that a restore needs besides the backup folder.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use quorate_file_guard::disk::{folder_of, sync_folder_of};
use quorate_io::bounded;
use quorate_keystore::write_private;
use serde_json::json;

use crate::config::{Config, DEFAULT_FILE};
use crate::durability::file_system_of;
use crate::failure::{Failure, Result};
use crate::output::Report;

pub(super) fn copy_keys(config: &Config, config_file: &Path, folder: &Path) -> Result<Report> {
    let shown = folder.display().to_string();
    if let Some(problem) = problem_of(config, folder) {
        return Err(Failure::Invalid(format!(
            "{shown} {problem}, so nothing was written; name a new folder on a volume that \
            outlives this host, apart from the backups"
        )));
    }

    let keys = folder.join("keys");
    for new in [folder, &keys] {
        let created = DirBuilder::new().mode(0o700).create(new).and_then(|()| sync_folder_of(new));
        created.map_err(Failure::system(&format!("create {}", new.display())))?;
    }

    // Wallets' names derive from the configuration.
    let settings = bounded::read(config_file, bounded::CONFIG_FILE);
    let settings = settings.map_err(Failure::system("read the configuration"))?;
    write_private(&folder.join(DEFAULT_FILE), &settings)?;
    config.keys.copy_to(&keys)?;

    let text = format!(
        "Copied the keys and the configuration to {shown}. Keep it off this host, and apart from \
        the backups: together they open the server's shares."
    );
    Ok(Report { text, json: json!({"folder": shown}) })
}

fn problem_of(config: &Config, folder: &Path) -> Option<&'static str> {
    let Ok(volume) = file_system_of(folder_of(folder)) else {
        return Some("is not in an existing folder");
    };
    let is_on_volume = |path: &Path| file_system_of(path).is_ok_and(|other| other == volume);

    if folder.symlink_metadata().is_ok() {
        Some("exists")
    } else if is_on_volume(&config.keys.path) {
        Some("is on the file system of the keys")
    } else if config.backup_folder.as_deref().is_some_and(is_on_volume) {
        Some("is on the file system of the backup folder")
    } else {
        None
    }
}
