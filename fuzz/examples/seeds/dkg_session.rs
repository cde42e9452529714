//! Seeds of the `dkg_session` target.

use crate::misbehaviour::lies;
use crate::{Seeds, named};

/// Scripts: the scheme, then decisions as the target reads them.
pub fn seeds() -> Seeds {
    let mut out = named([
        ("ed25519-plain", vec![0]),
        ("bip340-plain", vec![1]),
        ("reordered", vec![0, 0, 5, 0, 3, 0, 7, 0, 2, 0, 1, 0, 9, 0, 4, 0, 3, 0, 8]),
        ("repeated", vec![1, 3, 0, 3, 1, 3, 2, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 2]),
        ("lost", vec![0, 4, 2]),
        ("late", vec![0, 0, 0, 7, 0, 200, 0, 0]),
        (
            "changed-on-the-way",
            vec![0, 5, 0, 0, 0, 60, 1, 5, 1, 2, 9, 0, 0, 6, 0, 0, 1, 4, 1, 2, 3, 4],
        ),
        ("invented", vec![0, 9, 0, 0, 1, 0, 1, 1, 3, 1, 2, 3, 9, 0, 1, 0, 0, 1, 1, 2, 9, 9]),
    ]);
    out.extend(lies(&[0], 3));
    out
}
