//! A migration of third-party shares with a hostile holder. The public key never changes, and only
//! that holder is blamed.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzz::parties::share_migration(bytes));
