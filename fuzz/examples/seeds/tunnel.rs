//! Seeds of the `tunnel` target.

use crate::{Seeds, named};

/// Scripts: decisions as the target reads them; the lowest bit selects the endpoint.
pub fn seeds() -> Seeds {
    named([
        ("plain", vec![]),
        ("talk", vec![5, 3, b'o', b'n', b'e', 1, 0, 1, 4, 3, b't', b'w', b'o', 5, 0, 0, 1]),
        ("cut", vec![7, 100, 1, 1, 6, 200, 0, 0, 1]),
        ("changed", vec![9, 0, 0, 9, 1, 1, 0, 1]),
        ("dropped", vec![1, 10, 5, 2, 9, 9, 0]),
        ("repeated", vec![1, 12, 0, 0]),
        ("reordered", vec![1, 0, 5, 1, 7, 5, 1, 8, 15, 1, 1, 1]),
        ("closed", vec![1, 0, 1, 4, 1, 9, 16, 0, 0, 1]),
    ])
}
