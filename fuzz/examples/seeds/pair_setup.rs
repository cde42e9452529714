//! Seeds of the `pair_setup` target.

use crate::Seeds;
use crate::misbehaviour::lies;

pub fn seeds() -> Seeds {
    let mut out = lies(&[], 5);
    // There is one receiver, and runs are slow.
    out.retain(|name, _| name.ends_with("-middle") || name.ends_with("-before-end"));
    out.insert("plain".to_owned(), vec![0]);
    out
}
