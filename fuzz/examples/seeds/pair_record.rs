//! Seeds of the `pair_record` target.

use quorate_fuzz::signers::Trial;

use crate::misbehaviour::flipped;
use crate::{Seeds, named};

pub fn seeds() -> Seeds {
    let trial = Trial::of(false);
    let record = trial.signers.pair(&trial.victim(), &trial.adversary());
    let genuine = record.dangerous_to_bytes().to_vec();
    // The name follows the version, the peer and the generation.
    named([
        ("other-name", flipped(genuine.clone(), 1 + 32 + 4)),
        ("other-seed", flipped(genuine.clone(), genuine.len() - 1)),
        ("genuine", genuine),
    ])
}
