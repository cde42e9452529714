//! Seeds of the `export_gift` target.

use quorate_fuzz::committee::PURPOSES;
use quorate_fuzz::exports::gift;

use crate::{Seeds, named};

/// Encrypted shares, and scripts that select and mutate one.
pub fn seeds() -> Seeds {
    let mut out = named([
        ("changed-key", vec![0, 1, 0, 0, 5, 1]),
        ("changed-index", vec![1, 0, 0, 0, 66, 3]),
        ("changed-share", vec![1, 2, 0, 0, 120, 1]),
        ("short", vec![0, 0, 2, 1]),
    ]);
    for purpose in PURPOSES {
        for number in 1..=3 {
            let name = format!("{}-{number}", purpose.as_str());
            out.insert(name, gift(purpose, number).to_vec());
        }
    }
    out
}
