//! Runs the libraries of a row in turn, in one thread, and prints the median of each.

use std::time::{Duration, Instant};

use benches::{Filter, timed};
use serde_json::json;

/// The most runs of a library in one row.
const MAX_RUNS: usize = 301;
/// A run that takes longer than this, with its preparation, is slow.
const SLOW_RUN: Duration = Duration::from_secs(1);
/// The time after which a slow library starts no further run.
const SLOW_LIMIT: Duration = Duration::from_secs(6);
/// The time that the other libraries share. They stop together, so they meet the same noise.
const SHARED_LIMIT: Duration = Duration::from_secs(3);

/// The cost of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// Processor time.
    pub(crate) time: Duration,
    /// Bytes sent, if they are counted.
    pub(crate) bytes: Option<usize>,
}

/// Times `call`, which returns the bytes that all parties send, and returns the cost per party.
pub(crate) fn measure(parties: u16, call: impl FnOnce() -> usize) -> Cost {
    let (bytes, time) = timed(call);
    Cost { time: time / parties.into(), bytes: Some(bytes / usize::from(parties)) }
}

/// A crate's name, and its implementation with a key.
pub(crate) type Library<P> = (&'static str, Box<P>);

/// The runs of one library in one row.
#[derive(Clone, Default)]
struct Runs {
    costs: Vec<Cost>,
    /// Wall-clock time of all runs.
    elapsed: Duration,
    was_slow: bool,
}

/// The options of the command line.
pub(crate) struct Table {
    filter: Filter,
    max_runs: usize,
    is_json: bool,
}

impl Table {
    pub(crate) fn from_args() -> Self {
        let has = |flag| std::env::args().any(|argument| argument == flag);
        Self {
            filter: Filter::from_args(std::env::args()),
            max_runs: if has("--smoke") { 1 } else { MAX_RUNS },
            is_json: has("--json"),
        }
    }

    /// Prints a row for each selected step, which returns `None` if a library does not support it.
    /// Calls `make` only if a row is selected.
    pub(crate) fn print_rows<P: ?Sized>(
        &self,
        prefix: &str,
        steps: &[(&str, impl Fn(&mut P) -> Option<Cost>)],
        make: impl Fn() -> Vec<Library<P>>,
    ) {
        let mut libraries = None;
        for (name, step) in steps {
            let row = format!("{prefix}: {name}");
            if self.filter.admits(&row) {
                let libraries = libraries.get_or_insert_with(&make);
                let runs = self.take_turns(libraries, step);
                self.print(&row, libraries.iter().map(|(name, _)| *name).zip(runs));
            }
        }
    }

    fn take_turns<P: ?Sized>(
        &self,
        libraries: &mut [Library<P>],
        step: impl Fn(&mut P) -> Option<Cost>,
    ) -> Vec<Runs> {
        let mut all = vec![Runs::default(); libraries.len()];
        for _ in 0..self.max_runs {
            let shared: Duration = all.iter().filter(|it| !it.was_slow).map(|it| it.elapsed).sum();
            for ((_, library), runs) in libraries.iter_mut().zip(&mut all) {
                let (used, limit) =
                    if runs.was_slow { (runs.elapsed, SLOW_LIMIT) } else { (shared, SHARED_LIMIT) };
                if used < limit {
                    let start = Instant::now();
                    runs.costs.extend(step(library));
                    runs.was_slow = start.elapsed() > SLOW_RUN;
                    runs.elapsed += start.elapsed();
                }
            }
        }
        all
    }

    fn print(&self, row: &str, libraries: impl Iterator<Item = (&'static str, Runs)>) {
        let mut first = None;
        for (library, Runs { mut costs, .. }) in libraries.filter(|(_, it)| !it.costs.is_empty()) {
            costs.sort_unstable_by_key(|cost| cost.time);
            let runs = costs.len();
            let Cost { time, bytes } = costs[(runs - 1) / 2];
            let ms = time.as_secs_f64() * 1e3;

            if self.is_json {
                let line =
                    json!({"row": row, "library": library, "ms": ms, "bytes": bytes, "runs": runs});
                println!("{line}");
            } else {
                let ratio = ms / *first.get_or_insert(ms);
                let bytes = bytes.map(|it| format!("{it:>9} bytes")).unwrap_or_default();
                println!(
                    "{row:<34} {library:<18} {ms:>10.3} ms {ratio:>7.2}x {runs:>4} runs {bytes}"
                );
            }
        }
    }
}
