//! The marker with which each end states that its ceremonies skip the ECDSA pair setup.
//!
//! No wallet uses that setup, because each channel makes its own. The marker starts the exchange id
//! and the server's nonce, so the frames' signatures and the ceremony's request id cover it.

use crate::party::random_nonce;

const SKIP_MARKER: [u8; 8] = *b"no-pairs";

/// Draws a nonce with the marker and 192 random bits.
pub(super) fn marked_nonce() -> [u8; 32] {
    let mut nonce = random_nonce();
    if let Some(prefix) = nonce.first_chunk_mut() {
        *prefix = SKIP_MARKER;
    }
    nonce
}

pub(super) fn has_marker(nonce: &[u8; 32]) -> bool {
    nonce.starts_with(&SKIP_MARKER)
}
