//! A reshare with honest nodes and a malicious one, over a network that reorders, repeats, delays
//! and forges. Checks: no panic, no honest node is blamed, honest nodes that finish have the same
//! sharing of the same key, a prepared node can activate with another node's certificate, and they
//! fail only after misbehaviour or message loss.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::reshares;
use quorate_fuzz::script::Script;

fuzz_target!(|bytes: &[u8]| reshares::play(&mut Script::new(bytes), &[], 0));
