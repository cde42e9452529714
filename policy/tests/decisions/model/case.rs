//! One generated policy for each seed and chain family.

use std::env;
use std::ops::Range;

use super::fixture::{Features, Fixture, Generator};
use super::policy::PolicySpec;
use super::random::Random;

pub(super) struct GeneratedCase<'f> {
    seed: u64,
    pub(super) old: PolicySpec,
    /// The source of changes to `old` and of requests.
    pub(super) generator: Generator<'f>,
}

/// Generates a case for each seed and family. `QUORATE_MODEL_SEEDS=FROM..TO` replaces the seeds.
pub(super) fn cases(
    fixtures: &[Fixture],
    features: Features,
    seeds: Range<u64>,
) -> impl Iterator<Item = GeneratedCase<'_>> {
    let seeds = env::var("QUORATE_MODEL_SEEDS").map_or(seeds, |text| {
        let range =
            text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
        range.unwrap_or_else(|| panic!("QUORATE_MODEL_SEEDS is not a range; write it as 0..1000"))
    });
    seeds.flat_map(move |seed| {
        fixtures.iter().zip(0..).map(move |(fixture, number)| {
            let generator =
                Generator { fixture, features, random: Random::new((seed << 8) | number) };
            GeneratedCase { seed, old: generator.policy(), generator }
        })
    })
}

impl GeneratedCase<'_> {
    /// Describes a failure's inputs, and how to repeat it.
    pub(super) fn describe(&self, new: &PolicySpec) -> String {
        let Self { seed, old, generator } = self;
        let (family, next) = (generator.fixture.family, seed + 1);
        format!(
            "on {family}; repeat with QUORATE_MODEL_SEEDS={seed}..{next}\n# old\n{old}\n# new\n{new}"
        )
    }
}
