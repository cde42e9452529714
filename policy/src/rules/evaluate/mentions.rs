//! Finds everything that looks like an address in data whose meaning is unknown, in linear time.
//!
//! This catches a blocked address that a contract takes as it is. It cannot catch one that the
//! contract computes or looks up.

use crate::chains::families;
use crate::chains::hooks::ContractCalls;
use crate::chains::message::Field;
use crate::chains::types::{Address, SpellingError};

/// The length of an EVM address, in bytes.
const ACCOUNT: usize = 20;
/// The length of a word of calldata. An address argument fills its last 20 bytes.
const WORD: usize = 32;
/// Nested calldata shifts words by the length of a selector.
const SELECTOR: usize = 4;
/// The length of the shortest address text.
const MIN_TEXT: usize = 26;

/// Passes every candidate address in its input to a function.
pub(super) struct Scanner<F> {
    hooks: Vec<&'static dyn ContractCalls>,
    visit: F,
}

impl<F: FnMut(Address)> Scanner<F> {
    pub(super) fn new(visit: F) -> Self {
        Self { hooks: families().filter_map(|family| family.contracts()).collect(), visit }
    }

    /// Scans bytes that may be binary or text.
    pub(super) fn scan(&mut self, bytes: &[u8]) {
        self.binary(bytes);

        // Hexadecimal digits may have any case, no prefix, and other digits around them.
        for digits in bytes.split(|byte| !byte.is_ascii_hexdigit()) {
            for run in [Some(digits), digits.get(1..)].into_iter().flatten() {
                let even = run.as_chunks::<2>().0.as_flattened();
                if even.len() >= ACCOUNT * 2 {
                    self.binary(&hex::decode(even).unwrap_or_default());
                }
            }
        }

        let words = bytes.split(|byte| !byte.is_ascii_alphanumeric());
        for word in words.filter(|word| word.len() >= MIN_TEXT) {
            let read = str::from_utf8(word).map(Address::read);
            if let Ok(Ok(address) | Err(SpellingError::Case(address))) = read {
                (self.visit)(address);
            }
        }
    }

    /// Scans a value of typed data or an argument. Some protocols write addresses as integers.
    pub(super) fn scan_field(&mut self, field: &Field) {
        let digits = if field.is_bytes { field.text.strip_prefix("0x") } else { None };
        match (field.amount, digits.and_then(|digits| hex::decode(digits).ok())) {
            (Some(amount), _) => self.binary(&amount.to_be_bytes()),
            (None, Some(bytes)) => self.scan(&bytes),
            (None, None) => self.scan(field.text.as_bytes()),
        }
    }

    /// Visits every run of bytes that could be a 20-byte or a 32-byte address.
    fn binary(&mut self, bytes: &[u8]) {
        for (at, window) in bytes.array_windows::<ACCOUNT>().enumerate() {
            // Padding is full of small numbers. Those below 256 are flags, lengths and offsets; the
            // other short ones count only where an address argument would be.
            let is_aligned = at % WORD == WORD - ACCOUNT || bytes.len() == ACCOUNT;
            let zeros = window.iter().take_while(|byte| **byte == 0).count();
            if zeros < ACCOUNT - SELECTOR || (is_aligned && zeros < ACCOUNT - 1) {
                self.hooks.iter().map(|hook| hook.address_from(*window)).for_each(&mut self.visit);
            }
        }

        // A bridge names a 32-byte account of another chain in one word.
        let words = bytes.array_windows::<WORD>().step_by(SELECTOR);
        for word in words.filter(|word| !word.starts_with(&[0; SELECTOR])) {
            (self.visit)(Address::from_bytes(*word));
        }
    }
}
