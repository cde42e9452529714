//! Taint tracking: every random byte is secret, and so is everything computed from one, until a
//! marker declassifies it. Secret memory is undefined for memcheck.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Mutex;

use quorate_core::constant_time::{Marker, Secrecy};
use quorate_core::rand_core::{Rng, SeedableRng, TryCryptoRng, TryRng, utils};
use rand_chacha::ChaCha20Rng;

use crate::memcheck;

/// A repeatable generator whose output is secret.
pub struct SecretRng(ChaCha20Rng);

impl SecretRng {
    pub fn new() -> Self {
        Self(ChaCha20Rng::seed_from_u64(0))
    }

    /// Draws a public identifier, such as a coordinator chooses.
    pub fn public_id(&mut self) -> [u8; 32] {
        let mut id = [0; 32];
        self.0.fill_bytes(&mut id);
        id
    }
}

impl TryRng for SecretRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill_bytes(bytes);
        memcheck::make_undefined(bytes);
        Ok(())
    }
}

impl TryCryptoRng for SecretRng {}

/// Applies a marker, and prints each outcome once for each call site.
pub fn handle_marker(marker: &Marker) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let Marker { secrecy, name, memory, location } = *marker;
    let outcome = match (secrecy, memcheck::undefined_bytes(memory)) {
        (Secrecy::Public, 0) => return,
        (Secrecy::Public, _) => {
            memcheck::make_defined(memory);
            "declassified"
        }
        (Secrecy::Secret, count @ 1..) if count == memory.len() => "secret",
        (Secrecy::Secret, _) => "lost",
    };
    let line = format!("{outcome}\t{name}\t{}\t{}", location.file(), location.line());
    if PRINTED.lock().expect("one thread").insert(line.clone()) {
        println!("{line}");
    }
}
