//! Benchmarks each step of Quorate's threshold ECDSA with Criterion, which reports confidence
//! intervals, outliers and the change since the last run. `benches/peers` has FROST's steps.
//!
//! Run it with `cargo bench -p benches --bench operations`. With `-- --test` everything runs once;
//! another argument filters by name, as in `-- "2 of 3: respond"`. Times are thread CPU time, not
//! wall-clock time.
#![expect(clippy::expect_used, reason = "a benchmark should stop on any failure")]

use std::time::Duration;

use benches::Contestant;
use criterion::Criterion;

#[expect(
    clippy::arithmetic_side_effects,
    reason = "a benchmark counts a few bytes and divides times"
)]
#[path = "contestants/ecdsa.rs"]
mod ecdsa;
#[expect(clippy::arithmetic_side_effects, reason = "a benchmark counts runs and bytes")]
#[path = "contestants/life.rs"]
mod life;

fn main() {
    let mut criterion = Criterion::default()
        .sample_size(20)
        .warm_up_time(Duration::from_millis(200))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();
    let measure = |name: String, contestants: Vec<Contestant<'_>>| {
        let mut group = criterion.benchmark_group(name);
        for (contestant, mut run) in contestants {
            group.bench_function(contestant, |bencher| {
                bencher.iter_custom(|times| (0..times).map(|_| run()).sum());
            });
        }
        group.finish();
    };
    ecdsa::for_each_row(measure);
    criterion.final_summary();
}
