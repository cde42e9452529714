//! Signatures of people and machines, each verified once.
//!
//! A request is judged anew at every step and for each of its signatures, an order for each of its keys. Whether a key counts is asked
//! every time; only the equation, which depends on nothing but its three inputs, is remembered.

use std::sync::{Mutex, PoisonError};

use crate::digest::{self, Tag};

/// How many signatures are remembered at most.
const SLOTS: usize = 4_096;

/// Digests of key, message and signature that have verified, each in the slot that its first bytes name.
static VERIFIED: [Mutex<Option<[u8; 32]>>; SLOTS] = [const { Mutex::new(None) }; SLOTS];

/// Whether the equation `holds`, or has held for the same inputs. The length of the key tells the algorithms apart.
pub(crate) fn once(
    key: &[u8],
    message: &[u8],
    signature: &[u8],
    holds: impl FnOnce() -> bool,
) -> bool {
    let name = digest::hash(Tag::VERIFIED, &[key, message, signature]);
    let [high, low, ..] = name;
    let Some(slot) = VERIFIED.get(usize::from(u16::from_be_bytes([high, low])) % SLOTS) else {
        return holds();
    };
    let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
    let is_valid = *slot == Some(name) || holds();
    if is_valid {
        *slot = Some(name);
    }
    is_valid
}
