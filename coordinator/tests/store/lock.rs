//! Waits for the lock of a store that was just closed.

use std::{
    fs::File,
    path::Path,
    time::{Duration, Instant},
};

/// Waits until the lock is free. A runtime that is shutting down may still hold it, and so may
/// another test's child process, which shares all open files until it calls `exec`.
pub(crate) fn until_released(store: &Path) {
    let Ok(lock) = File::open(store.with_extension("db.lock")) else {
        return;
    };
    let begun = Instant::now();
    while lock.try_lock().is_err() {
        assert!(begun.elapsed().as_secs() < 60, "the store stays in use");
        std::thread::sleep(Duration::from_millis(5));
    }
    // Closing the file is not enough, for the same reason.
    lock.unlock().expect("unlocks");
}
