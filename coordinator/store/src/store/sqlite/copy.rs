//! Online backup of a SQLite store.

use std::{fs::File, path::Path, time::Duration};

use rusqlite::{Connection, OpenFlags};

use super::{Store, StoreError, unavailable};

impl Store {
    /// Copies a consistent snapshot of a SQLite store into an empty or absent file, and syncs it.
    /// A running coordinator is not interrupted. Free pages are not copied.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if there is no store at `from` or either file is unusable. The
    /// file at `to` is then not a valid copy.
    pub fn copy_sqlite(from: &Path, to: &Path) -> Result<(), StoreError> {
        let failed = |path: &Path, error: &dyn core::fmt::Display| {
            unavailable(&format_args!("{}: {error}", path.display()))
        };
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let store =
            Connection::open_with_flags(from, flags).map_err(|error| failed(from, &error))?;
        store.busy_timeout(Duration::from_secs(5))?;
        let name = to.to_str().ok_or_else(|| failed(to, &"not UTF-8"))?;
        store.execute("VACUUM INTO ?", [name]).map_err(|error| failed(to, &error))?;
        File::open(to).and_then(|file| file.sync_all()).map_err(|error| failed(to, &error))
    }
}
