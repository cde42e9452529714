//! A cache of verified signatures of people and machines.
//!
//! A request is evaluated again at every step and for each of its signatures, and a key operation
//! for each of its keys. Only the signature equation is cached, which depends on nothing but its
//! three inputs. Whether a key is authorised is checked every time.

use std::sync::{Mutex, PoisonError};

use crate::base::digest::{self, Tag};

/// The number of cache slots.
const SLOTS: usize = 4_096;

/// Digests of verified (key, message, signature) triples, each in the slot selected by its first
/// bytes.
static VERIFIED: [Mutex<Option<[u8; 32]>>; SLOTS] = [const { Mutex::new(None) }; SLOTS];

/// Runs `verify` unless the same inputs are cached as valid. The key's length distinguishes the
/// algorithms.
pub(crate) fn once(
    key: &[u8],
    message: &[u8],
    signature: &[u8],
    verify: impl FnOnce() -> bool,
) -> bool {
    let entry = digest::hash(Tag::VERIFIED, &[key, message, signature]);
    let [high, low, ..] = entry;
    let Some(slot) = VERIFIED.get(usize::from(u16::from_be_bytes([high, low])) % SLOTS) else {
        return verify();
    };

    let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
    let is_valid = *slot == Some(entry) || verify();
    if is_valid {
        *slot = Some(entry);
    }
    is_valid
}
