//! Single-threaded, randomised fault simulation of a cluster: nodes, a coordinator, clocks, disks
//! and a network, with invariants checked after every step. See docs/internals/simulator.md.
//!
//! `QUORATE_SIM_SEED=<seed>` runs one schedule and prints its trace.
//! `QUORATE_SIM_SCHEDULES=<count>` sets the number of schedules, and `QUORATE_SIM_FIRST=<seed>` the
//! first seed.

#![expect(
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation,
    clippy::unwrap_in_result,
    reason = "a panic in a test helper fails the test, as intended"
)]

mod bug;
mod calls;
mod checks;
mod cluster;
mod coordinator;
mod counters;
mod dealer;
mod disk;
mod idempotency;
mod key_change;
mod limits;
mod memo;
mod misbehaviour;
mod mutant;
mod network;
mod node;
mod pregenerated;
mod records;
mod row_store;
mod schedule;
mod seeded_rng;
mod state_node;
mod transfers;
mod treasury;
mod wire;
mod world;

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorate_testkit::size::quick_or_full;

use bug::Bug;
use counters::Counters;
use mutant::Mutant;
use world::World;

/// The first seed; further schedules use consecutive seeds.
const FIRST: u64 = 1;
/// The number of schedules at full size.
const SCHEDULES: u64 = 100;
/// The number of schedules unless `QUORATE_FULL_TESTS=1`.
const QUICK_SCHEDULES: u64 = 20;
/// Number of schedules within which every broken rule must be detected.
const DETECTION_RUNS: u64 = 2_000;
/// Regression seeds, one per line.
const REGRESSION_SEEDS: &str = include_str!("seeds.txt");

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// Returns the number of schedules to run. The smaller models scale with it.
fn schedule_count() -> u64 {
    number("QUORATE_SIM_SCHEDULES").unwrap_or_else(|| quick_or_full(QUICK_SCHEDULES, SCHEDULES))
}

fn is_full_size() -> bool {
    schedule_count() >= SCHEDULES
}

/// Runs one schedule. Returns its counters and the violation, if any.
fn play(seed: u64, bug: Bug) -> (Counters, Option<String>) {
    let played = catch_unwind(AssertUnwindSafe(|| World::play(seed, bug, false)));
    let (counters, broken) = played.map_or_else(
        |_| (Counters::default(), Some("a panic".to_owned())),
        |report| (report.counters, report.broken),
    );
    // With a deliberate bug, only the violation expected for that bug counts.
    let is_meant = |broken: &String| {
        let mut expected_violations = bug.expected_violations().iter();
        bug == Bug::None || expected_violations.any(|finding| broken.contains(finding))
    };
    (counters, broken.filter(is_meant))
}

/// Runs seeds on all cores until one causes a violation, and returns the lowest failing seed.
fn first_broken(
    seeds: &[u64],
    play: impl Fn(u64) -> Option<String> + Sync,
) -> Option<(u64, String)> {
    let next = AtomicU64::new(0);
    let first = Mutex::new(None::<(u64, String)>);
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed) as usize) {
                    if let Some(broken) = play(*seed) {
                        let mut first = first.lock();
                        if first.as_ref().is_none_or(|(first, _)| seed < first) {
                            *first = Some((*seed, broken));
                        }
                        next.store(u64::MAX / 2, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    first.into_inner()
}

/// Like [`first_broken`], but also sums the counters of all schedules.
fn play_all(seeds: &[u64]) -> (Counters, Option<(u64, String)>) {
    let total = Mutex::new(Counters::default());
    let broken = first_broken(seeds, |seed| {
        let (counters, broken) = play(seed, Bug::None);
        let mut total = total.lock();
        total.add(&counters);
        broken
    });
    let total = total.into_inner();
    (total, broken)
}

/// Returns the regression seeds in `found`, followed by `usual` consecutive seeds, scaled by
/// [`schedule_count`].
fn seeds(found: &str, usual: u64) -> Vec<u64> {
    let found = found.lines().filter(|line| !line.starts_with('#'));
    let found = found.map(|line| line.trim().parse().expect("a seed"));
    let first = number("QUORATE_SIM_FIRST").unwrap_or(FIRST);
    found.chain(first..first + (usual * schedule_count()).div_ceil(SCHEDULES)).collect()
}

/// Fails the test and prints the replay command.
fn fail(test: &str, seed: u64, broken: &str) -> ! {
    panic!(
        "seed {seed}: {broken}\nreplay: QUORATE_SIM_SEED={seed} cargo test-crate quorate-signer-node --lib simulator::{test} -- --nocapture"
    )
}

/// Prints to stderr, bypassing the test runner's output capture.
fn show(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The result of one run of a smaller model.
struct Report {
    /// The violated invariant.
    broken: Option<String>,
    /// The events of the run.
    trace: Vec<String>,
}

/// Runs a smaller model with its usual seeds, or with `QUORATE_SIM_SEED` alone, printing the trace.
/// At full size they include those that are `detecting` a broken rule, which must pass without it.
fn every_run(
    test: &str,
    (found, usual): (&str, u64),
    detecting: &[u64],
    play: impl Fn(u64) -> Report + Sync,
) {
    if let Some(seed) = number("QUORATE_SIM_SEED") {
        let report = play(seed);
        report.trace.iter().for_each(|line| show(line));
        assert_eq!(report.broken, None, "seed {seed}");
        return;
    }
    let mut seeds = seeds(found, usual);
    if is_full_size() {
        let further: BTreeSet<u64> =
            detecting.iter().copied().filter(|it| !seeds.contains(it)).collect();
        seeds.extend(further);
    }
    if let Some((seed, broken)) = first_broken(&seeds, |seed| play(seed).broken) {
        fail(test, seed, &broken);
    }
}

/// Asserts that breaking a rule violates an invariant. Searches for another seed only if the
/// recorded one no longer detects it.
fn assert_detected_by(mutant: Mutant, recorded: u64, play: impl Fn(u64) -> Report + Sync) {
    let rule = mutant.name();
    let found = play(recorded).broken.map(|violation| (recorded, violation)).or_else(|| {
        show(&format!("simulator: run {recorded} no longer finds {rule}; record the seed below"));
        let seeds: Vec<u64> = (FIRST..FIRST + DETECTION_RUNS).collect();
        first_broken(&seeds, |seed| play(seed).broken)
    });
    let (seed, violation) = found.unwrap_or_else(|| panic!("breaking {rule} was not detected"));
    mutant.report_detection(&format!("run {seed}"), &violation);
}

#[test]
fn every_schedule_satisfies_the_invariants() {
    if let Some(seed) = number("QUORATE_SIM_SEED") {
        let report = World::play(seed, Bug::None, true);
        report.trace.iter().for_each(|line| show(line));
        assert_eq!(report.broken, None, "seed {seed}");
        return;
    }
    let seeds = seeds(REGRESSION_SEEDS, SCHEDULES);
    let begin = Instant::now();
    let (counters, broken) = play_all(&seeds);
    if let Some((seed, broken)) = broken {
        fail("every_schedule", seed, &broken);
    }
    show(&format!(
        "simulator: schedules {}, the last with seed {}, seconds {:.0}, {counters}",
        seeds.len(),
        seeds.last().copied().unwrap_or_default(),
        begin.elapsed().as_secs_f64()
    ));
    counters.assert_coverage();
}

/// Schedules are deterministic, so a failing seed can be replayed event by event.
#[test]
fn a_seed_replays_the_same_schedule() {
    for seed in [FIRST, FIRST + 1, FIRST + 2] {
        let (one, other) = (World::play(seed, Bug::None, true), World::play(seed, Bug::None, true));
        assert!(one.trace.len() > 50, "the trace of seed {seed} is too short");
        assert_eq!(one.trace, other.trace, "seed {seed}");
        assert_eq!(one.counters, other.counters, "seed {seed}");
    }
}

/// Tests the checks themselves: each deliberate bug must be detected.
#[expect(dead_code, reason = "a test of the woven copy")]
fn every_broken_rule_is_found() {
    if number("QUORATE_SIM_SEED").is_some() {
        return;
    }
    for bug in Bug::ALL {
        assert_detected_by(bug.into(), bug.detecting_seed(), |seed| Report {
            broken: play(seed, bug).1,
            trace: Vec::new(),
        });
    }
}

/// Returns every subset of these nodes.
pub(crate) fn subsets(nodes: &[usize]) -> Vec<Vec<usize>> {
    let mut subsets = vec![Vec::new()];
    for node in nodes {
        let larger =
            Vec::from_iter(subsets.iter().map(|subset| [subset.as_slice(), &[*node]].concat()));
        subsets.extend(larger);
    }
    subsets
}
