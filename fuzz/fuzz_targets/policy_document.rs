//! Policy documents and restrictions: no panic, deterministic parsing, no text is both, and every
//! rejection has an explanation.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_policy::document::Document;
use quorate_policy::document::restriction::Restriction;

fuzz_target!(|bytes: &[u8]| {
    let first = Document::parse(bytes);
    assert_eq!(first, Document::parse(bytes));
    if Restriction::is_one(bytes) {
        assert!(first.is_err(), "a restriction is also a policy");
        assert!(Restriction::parse(bytes).err().is_none_or(|error| !error.problems.is_empty()));
    }
    if let Err(error) = first {
        assert!(!error.problems.is_empty());
    }
});
