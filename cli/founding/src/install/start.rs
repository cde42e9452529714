//! `quorate install --start`: starts the units, and then deletes the source directories.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_file_guard::disk::sync_folder_of;
use quorate_host::settings::read_text;
use quorate_node_cli::output::printable;

use super::{SOURCE_FILE, copy, plan::Plan};
use crate::{Error, Result};

/// Refuses an installed configuration that would stop working without the source directory.
pub(super) fn check_independent(plan: &Plan, text: &str) -> Result<()> {
    // Looks at every quoted text, so that it also covers the paths of seals, sinks and endpoints.
    for path in text.split(['"', '\'']).map(Path::new).filter(|path| path.is_absolute()) {
        let real = path.canonicalize().unwrap_or_default();
        if path.starts_with(&plan.folder) || real.starts_with(&plan.folder) {
            let config = plan.config.display();
            let path = path.display();
            let message = format!("{config} names {path}, which --start would delete");
            return Err(Error::invalid(message).hint("use a relative path, or omit --start"));
        }
    }
    Ok(())
}

/// Runs `systemctl` for one unit.
pub(super) fn systemctl(action: &[&str], unit: &str) -> Result<()> {
    let reason = match Command::new("systemctl").args(action).arg(unit).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => {
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        }
        Err(error) => error.to_string(),
    };
    let message = format!("{unit} is installed but not active: {}", printable(reason.trim()));
    Err(Error::failed(message).hint(format_args!(
        "no key was deleted; see `journalctl -u {unit}`, then repeat this command"
    )))
}

/// Deletes a source directory whose installed copy is in `settings`.
pub(super) fn remove_source(plan: &Plan, settings: &Path) -> Result<()> {
    // The configuration is the only file that was rewritten. Without it, a repeat goes to `finish_removal`.
    let removed = fs::remove_file(&plan.config).and_then(|()| sync_folder_of(&plan.config));
    removed.map_err(|error| Error::write(&plan.config, &error))?;
    remove_if_copied(&plan.folder, settings)
}

/// Completes an earlier `--start` that had begun to delete `folder`. Returns the directory of the
/// installed configuration, or `None` if there was no such run.
pub fn finish_removal(folder: &Path, config_dir: &Path) -> Result<Option<PathBuf>> {
    let source = folder.canonicalize().or_else(|_| std::path::absolute(folder));
    let source = source.map_err(|error| Error::read(folder, &error))?;
    for entry in config_dir.read_dir().into_iter().flatten().flatten() {
        let settings = entry.path();
        if !read_text(&settings.join(SOURCE_FILE)).is_ok_and(|text| Path::new(&text) == source) {
            continue;
        }
        if copy::is_copied(&source, &settings) {
            remove_if_copied(&source, &settings)?;
        }
        if !source.exists() {
            return Ok(Some(settings));
        }
    }
    Ok(None)
}

fn remove_if_copied(source: &Path, settings: &Path) -> Result<()> {
    if !copy::is_copied(source, settings) {
        let source = source.display();
        let settings = settings.display();
        return Err(Error::failed(format_args!("{source} has files that differ from {settings}"))
            .hint("the service runs; compare the two directories, then delete the first"));
    }
    let removed = fs::remove_dir_all(source).and_then(|()| sync_folder_of(source));
    removed.map_err(|error| Error::write(source, &error))
}
