//! Policy documents: no panic, deterministic parsing, and every rejection has an explanation.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::document::Document;

fuzz_target!(|bytes: &[u8]| {
    let first = Document::parse(bytes);
    assert_eq!(first, Document::parse(bytes));
    if let Err(error) = first {
        assert!(!error.problems.is_empty());
    }
});
