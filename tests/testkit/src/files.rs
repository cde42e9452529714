//! Private files, and the locks of stores.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    time::{Duration, Instant},
};

/// Writes a file that only its owner may read, as the services require of secrets.
pub fn write_private(path: &Path, text: &str) {
    fs::write(path, text).expect("the file is written");
    fs::set_permissions(path, Permissions::from_mode(0o600)).expect("the mode is set");
}

/// Waits until the locks of a closed store are free. Its writer finishes in the background, and
/// another test's child process shares all open files until it calls `exec`.
pub fn until_released(store: &Path) {
    let begun = Instant::now();
    for path in [store.with_extension("db.lock"), store.to_path_buf()] {
        let Ok(file) = File::open(path) else { continue };
        while file.try_lock().is_err() {
            assert!(begun.elapsed().as_secs() < 60, "the store stays locked");
            std::thread::sleep(Duration::from_millis(5));
        }
        // Closing the file is not enough, for the same reason.
        file.unlock().expect("the lock is released");
    }
}
