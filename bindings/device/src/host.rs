//! The services of a platform.

use std::io;

use quorate_core::{Zeroizing, party::remote::HttpPost};

/// An HTTP client, and encrypted storage for one snapshot. Clones share their state.
pub(crate) trait Host: HttpPost + Clone + 'static {
    /// The platform's Unix time in milliseconds.
    fn unix_ms() -> u64;

    /// Reads the newest durable snapshot, if there is one.
    async fn load(&self) -> io::Result<Option<Zeroizing<Vec<u8>>>>;

    /// Replaces the snapshot atomically and durably. Returns `false` unless the stored one is the
    /// one that this host last loaded or saved.
    async fn save(&self, snapshot: &[u8]) -> io::Result<bool>;
}
