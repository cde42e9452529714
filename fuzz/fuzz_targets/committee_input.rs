//! A committee's messages, backups, members file and payments. A message or backup that decodes has
//! exactly one encoding.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _is_payment = quorate_committee::fuzzing::is_payment(bytes);
    if let Some(encoded) = quorate_committee::fuzzing::reencode(bytes) {
        assert_eq!(encoded, bytes);
    }
});
