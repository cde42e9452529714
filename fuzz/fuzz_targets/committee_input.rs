//! A committee's messages, backups and members file. A message or backup that decodes has exactly
//! one encoding.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    if let Some(encoded) = quorate_committee::fuzzing::reencode(bytes) {
        assert_eq!(encoded, bytes);
    }
});
