//! Turns the benchmark's measurements into its report.

use std::time::Duration;

use quorate_node_cli::{fail::Exit, output::Reply};
use serde_json::json;

use super::load::Measurements;
use crate::args::BenchArgs;

/// Timing phase that is present only if quota holders other than the signers reserved the payment.
const RESERVATION_PROOFS: &str = "vouchers";
/// The timing phases in display order, each with its description.
const PHASES: [(&str, &str); 10] = [
    ("reserve", "from arrival until the coordinator has stored the debit"),
    (RESERVATION_PROOFS, "collecting reservation proofs from quota holders"),
    ("commitments", "FROST round 1: nonce commitments"),
    ("shares", "FROST round 2: signature shares"),
    ("aggregate", "combining the signature shares"),
    ("entry", "obtaining a preprocessed ECDSA nonce"),
    ("open", "ECDSA round 1: openings"),
    ("respond", "ECDSA round 2: responses"),
    ("total", "from arrival at the coordinator until the signature is complete"),
    (OVERHEAD, "latency at the client in addition to the total"),
];
/// Timing phase that the client computes: its own latency minus the coordinator's total.
pub(super) const OVERHEAD: &str = "transport and queues";

pub(super) fn summarize(
    args: &BenchArgs,
    transport: &str,
    mut all: Measurements,
    elapsed: Duration,
) -> Reply {
    all.latencies.sort_unstable();
    let signed = all.latencies.len();
    let failed: u64 = all.errors.values().sum();
    let per_second = rate(signed, elapsed);
    let [p50, p90, p99, max] =
        [50, 90, 99, 100].map(|percent| milliseconds(percentile(&all.latencies, percent)));

    let mut human = format!(
        "signed       {signed} of {} requests, {} in flight over {transport}, in {:.2} s\nthroughput   {per_second:.1} signatures/s\n\
         latency      p50 {p50:.1} ms, p90 {p90:.1} ms, p99 {p99:.1} ms, max {max:.1} ms\n",
        args.requests,
        args.concurrency,
        elapsed.as_secs_f64(),
    );
    let sent = u64::try_from(signed).unwrap_or(u64::MAX).saturating_add(failed);
    if sent < u64::from(args.requests) {
        human.push_str(&format!(
            "stopped      at the time limit of {} s; raise it with --seconds\n",
            args.seconds
        ));
    }

    let with_proofs = all.phases.get(RESERVATION_PROOFS).map_or(0, |total| total.requests);
    let with_proofs = share(with_proofs, signed);
    if signed > 0 {
        human.push_str(&format!(
            "limits       {:.1} % of payments needed an extra round trip for reservation proofs\n",
            with_proofs * 100.0
        ));
    }

    if !all.phases.is_empty() {
        human.push_str("mean time per phase, over the requests that had it:\n");
    }
    let mut means = serde_json::Map::new();
    let mut phases: Vec<_> = all.phases.iter().collect();
    phases.sort_by_key(|(phase, _)| PHASES.iter().position(|(name, _)| name == phase));
    for (phase, total) in phases {
        let known = PHASES.iter().find(|(name, _)| name == phase);
        let description = known.map_or("", |(_, description)| *description);
        let mean = total.microseconds.checked_div(total.requests).unwrap_or_default();
        let mean = milliseconds(Duration::from_micros(mean));
        human.push_str(&format!("  {phase:<22} {mean:>9.2} ms  {description}\n"));
        means.insert(phase.clone(), json!(mean));
    }

    for (error, count) in &all.errors {
        human.push_str(&format!("failed       {count} of the requests: {error}\n"));
    }

    let json = json!({
        "scheme": args.scheme, "requests": args.requests, "concurrency": args.concurrency,
        "signed": signed, "failed": failed, "seconds": elapsed.as_secs_f64(), "per_second": per_second,
        "latency_ms": {"p50": p50, "p90": p90, "p99": p99, "max": max}, "voucher_share": with_proofs,
        "transport": transport, "mean_ms": means, "errors": all.errors,
    });
    let exit = if signed == 0 || failed > 0 { Exit::CheckFailed } else { Exit::Done };
    Reply::new(human, json).exit(exit)
}

/// Returns the given percentile of the latencies (nearest rank).
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = sorted.len().saturating_mul(percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

#[expect(clippy::cast_precision_loss, reason = "a count of requests is far below 2^52")]
pub(super) fn rate(count: usize, elapsed: Duration) -> f64 {
    count as f64 / elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
}

/// Returns `some / all`, from 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "a count of requests is far below 2^52")]
fn share(some: u64, all: usize) -> f64 {
    some as f64 / (all as f64).max(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_rank() {
        let ms: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentile(&ms, 50), Duration::from_millis(50));
        assert_eq!(percentile(&ms, 99), Duration::from_millis(99));
        assert_eq!(percentile(&ms, 100), Duration::from_millis(100));
        assert_eq!(percentile(&ms[..1], 50), Duration::from_millis(1));
        assert_eq!(percentile(&[], 50), Duration::ZERO);
    }
}
