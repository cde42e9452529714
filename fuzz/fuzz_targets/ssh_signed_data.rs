//! The data under an SSH signature, as the CLI shows it to an approver: an accepted message is
//! exactly OpenSSH's encoding of its namespace and file hash.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    _ = cli::fuzzing::check_ssh_signed_data(bytes);
});
