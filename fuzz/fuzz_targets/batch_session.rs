//! A reshare in which some or all participants batch their signatures. It has the checks of `reshare_session`; in addition, a
//! certificate has version 2 only if every honest participant batches.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::reshares;
use quorate_fuzz::script::Script;

fuzz_target!(|bytes: &[u8]| {
    let mut script = Script::new(bytes);
    // The low bits name at most one node that does not batch; the high bits give the size of the batches.
    let choice = script.byte();
    let mut batching = vec![1, 2, 3, 4];
    batching.retain(|number| *number != u16::from(choice % 8));
    reshares::play(&mut script, &batching, choice >> 5);
});
