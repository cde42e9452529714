//! Seeds of the `reshare_session` target.

use crate::misbehaviour::lies;
use crate::{Seeds, named};

/// Scripts: scheme and reshare parameters, then decisions as the target reads them.
pub fn seeds() -> Seeds {
    let mut out = named([
        ("refresh", vec![0]),
        ("newcomer", vec![3]),
        ("leaver", vec![4]),
        ("higher-threshold", vec![7]),
        ("reordered", vec![0, 0, 5, 0, 3, 0, 7, 0, 2, 0, 1, 0, 9, 0, 4]),
        ("repeated", vec![2, 3, 0, 3, 1, 3, 2, 0, 0, 3, 0, 0, 0, 3, 2]),
        ("lost", vec![0, 4, 2]),
        ("late", vec![1, 0, 0, 7, 0, 200, 0, 0]),
        ("invented", vec![0, 9, 0, 0, 1, 0, 1, 1, 3, 1, 2, 3, 9, 0, 1, 0, 0, 1, 1, 2, 9, 9]),
    ]);
    out.extend(lies(&[0], 3));
    out
}
