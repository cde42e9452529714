//! Seeds of the `ecdsa_reshare` target.

use crate::misbehaviour::lies;
use crate::{Seeds, choices, named};

pub fn seeds() -> Seeds {
    let mut out = choices(&[], "refresh newcomer leaver higher-threshold poisoned-pair");
    out.extend(named([("batched", vec![8]), ("batched-poisoned-pair", vec![12])]));
    // A run with a new pair setup is slow, so it gets only one lie for each round.
    let with_setup = lies(&[4], 5).into_iter().filter(|(name, _)| name.ends_with("-middle"));
    out.extend(with_setup.map(|(name, script)| (format!("{name}-of-setup"), script)));
    out.extend(lies(&[0], 3));
    out
}
