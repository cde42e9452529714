//! Replies of Tron endpoints: no panic, and errors are short and printable.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_relayer::fuzz_replies;

fuzz_target!(|bytes: &[u8]| fuzz_replies("tron", bytes));
