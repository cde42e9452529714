//! Seeds of the `ed25519_verify` target.

use quorate_fuzz::committee::committee;

use crate::{Seeds, named};

/// A key, a signature and a message, or a script: key, its encoding, nonce, its small-order
/// component, its encoding, message, response.
pub fn seeds() -> Seeds {
    let (identity, message) = (committee().identity(1), [7; 32]);
    let signed = [&identity.public().as_bytes()[..], &identity.sign(&message), &message].concat();
    named([
        ("valid", [&[0], &signed[..]].concat()),
        ("valid-with-table", [&[1], &signed[..]].concat()),
        ("constructed", vec![2, 0, 0, 1, 9, 0, 0, 2, b'h', b'i']),
        ("mixed-order-key", vec![2, 4, 0, 1, 9, 0, 0, 1, 1]),
        ("mixed-order-nonce", vec![2, 1, 0, 1, 9, 3, 0, 1, 1]),
        ("small-order-key", vec![2, 8, 0, 1, 9]),
        ("small-order-nonce", vec![2, 0, 0, 0]),
        ("non-canonical-key", vec![2, 8, 2, 1, 9]),
        ("non-canonical-nonce", vec![2, 0, 0, 0, 0, 2]),
        ("response-plus-order", vec![2, 0, 0, 1, 9, 0, 0, 0, 1]),
    ])
}
