//! Benchmarks several implementations of one operation side by side.
//!
//! On a shared machine, absolute times are unreliable, but ratios of times measured together are
//! stable. So this measures thread CPU time, alternates between the contestants of a row on every
//! run, and prints each median with its ratio to the first.
#![forbid(unsafe_code)]

use core::fmt;
use core::hint::black_box;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
// Only benches use these. Cargo has no optional development dependencies, and would call them unused.
#[cfg(feature = "service")]
use {quorate_coordinator as _, quorate_signer_node as _};

/// Measurement duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Run until every contestant has a reliable median.
    Full,
    /// Run each contestant once, to check that it still works.
    Smoke,
}

impl Effort {
    /// Selects the effort from the command line. `cargo bench` passes `--bench`; with `--test`, or
    /// when run as a test, everything runs once.
    #[must_use]
    pub fn from_args(args: impl Iterator<Item = String>) -> Self {
        let args: Vec<_> = args.collect();
        let has = |name: &str| args.iter().any(|arg| arg == name);
        if has("--bench") && !has("--test") { Self::Full } else { Self::Smoke }
    }
}

/// Selects rows: all, or those whose name contains one of the command-line words.
#[derive(Clone, Debug)]
pub struct Filter(Vec<String>);

impl Filter {
    /// Builds the filter from the arguments that are not flags.
    #[must_use]
    pub fn from_args(args: impl Iterator<Item = String>) -> Self {
        Self(args.skip(1).filter(|arg| !arg.starts_with('-')).collect())
    }

    /// Returns whether the row is selected.
    #[must_use]
    pub fn admits(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|word| name.contains(word.as_str()))
    }
}

/// Processor time of this thread so far.
fn spent() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Measures the CPU time of a call. The result is kept alive and not optimised away.
pub fn timed<T>(call: impl FnOnce() -> T) -> (T, Duration) {
    let start = spent();
    let result = black_box(call());
    (result, spent().saturating_sub(start))
}

/// One implementation: its name, and a function that runs it once and returns the duration.
pub type Contestant<'a> = (&'static str, Box<dyn FnMut() -> Duration + 'a>);

/// Medians of one row, in the order of the contestants.
#[derive(Clone, Debug)]
pub struct Row {
    name: String,
    medians: Vec<(&'static str, Duration)>,
}

/// Runs the contestants in turn and returns the median of each.
#[must_use]
pub fn compare(name: String, effort: Effort, contestants: Vec<Contestant<'_>>) -> Row {
    const ROUNDS: usize = 301;
    const LIMIT: Duration = Duration::from_secs(4);
    let mut contestants = contestants;
    let mut samples = vec![Vec::with_capacity(ROUNDS); contestants.len()];
    let start = Instant::now();
    for round in 0..ROUNDS {
        for ((_, run), samples) in contestants.iter_mut().zip(&mut samples) {
            samples.push(run());
        }
        // Run a minimum number of rounds, so that slow contestants also get a median.
        if effort == Effort::Smoke || round >= 8 && start.elapsed() > LIMIT {
            break;
        }
    }
    let medians = contestants.iter().zip(samples).map(|((name, _), mut samples)| {
        samples.sort_unstable();
        (*name, samples.get(samples.len() / 2).copied().unwrap_or_default())
    });
    Row { name, medians: medians.collect() }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<34}", self.name)?;
        let first = self.medians.first().map_or(Duration::ZERO, |(_, median)| *median);
        for (name, median) in &self.medians {
            let micros = median.as_secs_f64() * 1e6;
            let ratio = median.as_secs_f64() / first.as_secs_f64().max(1e-9);
            write!(f, " {name:>18} {micros:>9.1} us {ratio:>5.2}x")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_are_per_contestant_and_in_order() {
        let slow = || Duration::from_micros(30);
        let mut next = 0;
        let uneven = move || {
            next += 1;
            Duration::from_micros(if next % 2 == 0 { 10 } else { 20 })
        };
        let row = compare(
            "row".to_owned(),
            Effort::Full,
            vec![("slow", Box::new(slow)), ("uneven", Box::new(uneven))],
        );
        let medians: Vec<_> =
            row.medians.iter().map(|(name, median)| (*name, median.as_micros())).collect();
        assert_eq!(medians, [("slow", 30), ("uneven", 20)]);
        assert!(row.to_string().ends_with("0.67x"));
    }

    #[test]
    fn a_smoke_run_measures_once() {
        let mut runs = 0;
        let run = || {
            runs += 1;
            Duration::ZERO
        };
        assert_eq!(
            compare(String::new(), Effort::Smoke, vec![("one", Box::new(run))]).medians.len(),
            1
        );
        assert_eq!(runs, 1);
    }

    #[test]
    fn effort_follows_cargo() {
        let effort = |args: &[&str]| Effort::from_args(args.iter().map(|arg| (*arg).to_owned()));
        assert_eq!(effort(&["bench", "--bench"]), Effort::Full);
        assert_eq!(effort(&["bench", "--test", "--bench"]), Effort::Smoke);
        assert_eq!(effort(&["bench"]), Effort::Smoke);
        let filter = |args: &[&str]| Filter::from_args(args.iter().map(|arg| (*arg).to_owned()));
        assert!(filter(&["bench", "--bench"]).admits("anything"));
        assert!(filter(&["bench", "2 of 3", "--bench"]).admits("ed25519 2 of 3: whole"));
        assert!(!filter(&["bench", "2 of 3", "--bench"]).admits("ed25519 3 of 5: whole"));
    }
}
