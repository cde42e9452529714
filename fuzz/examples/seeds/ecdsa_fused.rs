//! Seeds of the `ecdsa_fused` target.

use crate::Seeds;
use crate::misbehaviour::lies;

pub fn seeds() -> Seeds {
    let mut out = lies(&[], 3);
    // There is one receiver, and no exchange of originals.
    out.retain(|name, _| name.ends_with("-start") || name.ends_with("-end"));
    out.insert("plain".to_owned(), vec![0]);
    out.insert("reordered".to_owned(), vec![0, 1, 0, 2, 0, 3, 0, 3, 0, 2]);
    out
}
