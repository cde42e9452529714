//! Seeds of the `ecdsa_session` target.

use crate::{Seeds, named};

/// One decision for each message; a change of a message takes the bytes after its decision.
pub fn seeds() -> Seeds {
    let pass = |count: usize| vec![0; count];
    let flip = [4, 0, 0, 0, 40, 1];
    let flip_response = [4, 0, 0, 0, 31, 1];
    let script =
        |choice: u8, before: usize, then: &[u8]| [&[choice], &pass(before)[..], then].concat();
    named([
        ("two", vec![0]),
        ("three", vec![1]),
        ("batched", vec![14]),
        ("batched-by-one-of-three", vec![5]),
        ("batched-lie-in-the-commitment", script(14, 2, &flip)),
        ("batched-lie-in-the-opening", script(14, 6 + 1, &flip)),
        ("batched-lie-in-the-response", script(14, 6 + 4 + 2 + 1, &flip_response)),
        ("lost", script(0, 2, &[1])),
        ("repeated", script(1, 0, &[2; 18])),
        ("changed-on-the-way", script(0, 0, &[3, 0, 0, 90, 1].repeat(6))),
        ("lie-in-the-commitment", script(0, 2, &flip)),
        ("lie-in-the-extension", script(0, 3, &flip)),
        ("lie-in-the-multiplication", script(0, 5, &flip)),
        ("lie-in-the-opening", script(0, 6 + 1, &flip)),
        ("lie-in-the-response", script(0, 6 + 4 + 2 + 1, &flip_response)),
        ("lie-among-three", script(1, 18 + 9 + 3 + 2, &flip_response)),
    ])
}
