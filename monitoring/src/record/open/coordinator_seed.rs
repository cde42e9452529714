//! The file with the seed of a coordinator's log key.

use std::{
    io,
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::replace_private;
use quorate_host::settings::read_text;
use zeroize::Zeroizing;

use super::OpenError;

/// Returns the file of [`coordinator_seed()`]. Its name is chosen so that removing `coordinator.db*`
/// spares it.
#[must_use]
pub fn coordinator_seed_file(store: &Path) -> PathBuf {
    store.with_extension("log-key")
}

/// Loads or creates the seed of a coordinator's log key, in `coordinator.log-key` next to
/// `coordinator.db`. It is kept outside the log's folder, which auditors receive.
///
/// # Errors
/// [`OpenError::Key`].
pub fn coordinator_seed(
    store: &Path,
    fill: impl FnOnce(&mut [u8; 32]) -> io::Result<()>,
) -> Result<Zeroizing<[u8; 32]>, OpenError> {
    let path = coordinator_seed_file(store);
    let failed =
        |why: &dyn core::fmt::Display| OpenError::Key(format!("{}: {why}", path.display()));
    let mut seed = Zeroizing::new([0; 32]);

    if path.try_exists().map_err(|error| failed(&error))? {
        quorate_host::secrets::check_own_secret(&path).map_err(OpenError::Key)?;
        let text = Zeroizing::new(read_text(&path).map_err(|problem| failed(&problem.message))?);
        hex::decode_to_slice(text.trim(), &mut *seed).map_err(|_| {
            failed(&"not 64 hexadecimal digits; put the file back as it was, or set it aside together with the log")
        })?;
    } else {
        let written = fill(&mut seed).and_then(|()| write_seed(&path, &seed));
        written.map_err(|error| {
            failed(&format_args!(
                "{error}; let `store` name a file in a folder that this user can write to and that outlasts a restart, also with \
                 PostgreSQL; or set audit.enabled = false to start without a log"
            ))
        })?;
    }
    Ok(seed)
}

/// Writes the seed atomically and durably.
fn write_seed(path: &Path, seed: &[u8; 32]) -> io::Result<()> {
    let mut digits = Zeroizing::new([0; 64]);
    hex::encode_to_slice(seed, &mut *digits).map_err(io::Error::other)?;
    replace_private(path, &*digits)
}
