//! Seeds of the `frost_session` target.

use crate::{Seeds, named};

/// Scripts: scheme, tree and batching, message, then decisions as the target reads them.
pub fn seeds() -> Seeds {
    named([
        ("ed25519-plain", vec![0, 0, 2, b'h', b'i', 0, 0, 0, 1, 2, 0, 0, 2, 1, 0]),
        ("bip340-plain", vec![1, 0, 2, b'h', b'i', 0, 0, 0, 1, 2, 0, 0, 2, 1, 0]),
        ("bip340-tree", vec![1, 1, 0, 0, 1, 0, 2, 2, 1, 0, 2, 2, 0]),
        ("batched", vec![0, 14, 0, 0, 0, 0, 1, 2, 0, 0, 7, 0, 0, 0, 1, 20, 1, 0, 0, 0, 190, 4]),
        ("batched-lie", vec![0, 8, 0, 0, 1, 0, 2, 8, 0, 0, 0, 0, 4, 1, 0, 0]),
        ("silent", vec![0, 0, 0, 0, 0, 0, 2, 6, 0, 0, 1, 2, 1, 0, 2, 0, 0]),
        ("silent-with-a-full-buffer", [vec![0; 3 + 2 * 16], vec![6, 0]].concat()),
        ("lie", vec![0, 0, 0, 0, 1, 0, 2, 8, 0, 0, 0, 0, 4, 1, 0, 0]),
        ("lie-of-another-length", vec![1, 0, 0, 0, 1, 0, 2, 8, 0, 0, 2, 1, 8, 0, 0, 4, 32]),
        ("repeated", vec![0, 0, 0, 0, 0, 0, 1, 4, 0, 0, 2, 0, 0, 5, 0, 0, 5, 0, 0]),
        (
            "changed-on-the-way",
            vec![1, 0, 0, 0, 0, 0, 1, 2, 0, 0, 7, 0, 0, 0, 0, 200, 1, 0, 0, 0, 190, 4],
        ),
        ("foreign-share", vec![0, 0, 0, 0, 0, 0, 1, 9, 0, 3, 4, 9, 0, 0, 3]),
    ])
}
