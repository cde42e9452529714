//! Waits for the locks of a store that was just closed.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

/// Waits until the locks are free. The writer of a dropped store finishes in the background, and
/// another test's child process shares all open files until it calls `exec`.
pub(crate) fn until_released(store: &Path) {
    let begun = Instant::now();
    for path in [store.with_extension("db.lock"), store.to_path_buf()] {
        let Ok(file) = File::open(path) else { continue };
        while file.try_lock().is_err() {
            assert!(begun.elapsed().as_secs() < 60, "the store stays busy");
            std::thread::sleep(Duration::from_millis(5));
        }
        // Closing the file is not enough, for the same reason.
        file.unlock().unwrap();
    }
}
