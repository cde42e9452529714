//! New shares of an old key, by honest nodes and one that lies, over a network that reorders, repeats, holds back and invents: no
//! panic, no honest node is ever blamed, all honest nodes that finish have the same sharing of the same key, whoever has prepared
//! something can take it into effect with the certificate of another, and lying or silence is what it takes to keep them from it.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::reshares;
use quorate_fuzz::script::Script;

fuzz_target!(|bytes: &[u8]| reshares::play(&mut Script::new(bytes), &[], 0));
