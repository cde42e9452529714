//! Replies of Tron endpoints: no panic, and errors are short and printable.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_chain_access::fuzzing::fuzz_replies;

fuzz_target!(|bytes: &[u8]| fuzz_replies("tron", bytes));
