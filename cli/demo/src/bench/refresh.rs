//! Measures refresh throughput for many keys on one committee: pair setups once, then the keys in
//! batched key operations.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_client::ceremony::{self, Change};
use quorate_policy::governance::KeyOperation;
use quorate_policy::statement::{pair_setups::PairSetups, reshare::MAX_KEYS};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::KeyInfo,
};
use serde_json::json;

use super::rate;
use crate::{
    args::bench::BenchArgs,
    bounded,
    context::Context,
    fail::{Exit, Fail},
    local::LocalCluster,
    output::{Progress, Reply},
    people, sample,
};

/// Number of concurrent key generations; this is a node's default limit.
const CONCURRENT_KEYGENS: usize = 4;

/// Resource usage of a process.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// Peak resident memory, in bytes.
    memory: u64,
    /// Bytes written to disk.
    written: u64,
}

/// Resource usage of node 1 and the coordinator.
struct Cost {
    node: Usage,
    written: u64,
    stored: u64,
    coordinator: Usage,
}

/// Reads the number after `word` in a `/proc` file of the process. Returns 0 if it is missing.
fn number(process: u32, file: &str, word: &str) -> u64 {
    let text = bounded::read_text(format!("/proc/{process}/{file}").as_ref(), bounded::CONFIG_FILE)
        .unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(word));
    let digits = line.and_then(|line| line.split_whitespace().next());
    digits.and_then(|digits| digits.parse().ok()).unwrap_or_default()
}

fn used(process: Option<u32>) -> Usage {
    process.map_or_else(Usage::default, |process| Usage {
        memory: number(process, "status", "VmHWM:").saturating_mul(1024),
        written: number(process, "io", "write_bytes:"),
    })
}

fn size(path: &Path) -> u64 {
    std::fs::metadata(path).map_or(0, |metadata| metadata.len())
}

/// Generates the keys and refreshes all of them twice: with new pair setups, then with existing
/// ones.
///
/// # Errors
/// The cluster does not start, or a key generation or refresh fails.
pub(super) async fn measure(
    context: &Context,
    cluster: &mut LocalCluster,
    args: &BenchArgs,
) -> Result<Reply, Fail> {
    if args.no_batches {
        cluster.configure_nodes("[limits]\nreshare_batches = false\n")?;
    }
    cluster.start().await?;
    cluster.install(&cluster.made().sample.clone()).await?;
    let operator = cluster.client("operator").await?;

    let begun = Instant::now();
    make(context, &operator, args).await?;
    let made = begun.elapsed();

    let store = cluster.layout().node(1).join("node.db");
    let (before, size_before) = (used(cluster.node_process(1)), size(&store));
    let mut rounds = Vec::new();
    for renews_pairs in [true, false] {
        let bar = Progress::bar(context.output, u64::from(args.keys), "replacing shares");
        let begun = Instant::now();
        let mut keys = operator.keys().await?;
        keys.sort_by(|left, right| left.name.cmp(&right.name));
        for (at, batch) in keys.chunks(MAX_KEYS).enumerate() {
            order(cluster, &operator, batch, renews_pairs && at == 0).await?;
            batch.iter().for_each(|_| bar.step());
        }
        rounds.push(begun.elapsed());
    }

    let (after, size_after) = (used(cluster.node_process(1)), size(&store));
    let cost = Cost {
        node: after,
        written: after.written.saturating_sub(before.written),
        stored: size_after.saturating_sub(size_before),
        coordinator: used(cluster.coordinator_process()),
    };
    Ok(summarize(args, made, &rounds, &cost))
}

/// Generates the keys, a few at a time.
async fn make(context: &Context, operator: &Client, args: &BenchArgs) -> Result<(), Fail> {
    let threshold = operator.cluster_info().await?.threshold;
    let bar = Arc::new(Progress::bar(context.output, u64::from(args.keys), "making keys"));
    let next = Arc::new(AtomicU32::new(0));
    let workers: Vec<_> = (0..CONCURRENT_KEYGENS)
        .map(|_| {
            let (operator, bar, next) = (operator.clone(), Arc::clone(&bar), Arc::clone(&next));
            let (scheme, count) = (args.scheme.clone(), args.keys);
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return Ok::<(), Fail>(());
                    }
                    let name = format!("bench-{number:04}");
                    operator.create_key(&name, &scheme, threshold, |_| ()).await?;
                    bar.step();
                }
            })
        })
        .collect();
    for worker in workers {
        worker.await.map_err(|error| Fail::failed(format_args!("a worker stopped: {error}")))??;
    }
    Ok(())
}

/// Submits one refresh of `keys` and waits for it to finish. Without `renews_pairs` it does the work
/// of a scheduled refresh that follows another key's renewal of the pair setups.
async fn order(
    cluster: &LocalCluster,
    operator: &Client,
    keys: &[KeyInfo],
    renews_pairs: bool,
) -> Result<(), Fail> {
    let mut plan = ceremony::draft(&cluster.read()?, keys, &Change::default())?;
    if !renews_pairs {
        plan.pair_setups = PairSetups::Kept;
    }

    let matter = KeyOperation::Reshare(plan);
    let people = &cluster.made().sample.people;
    let person =
        people.first().ok_or_else(|| Fail::failed("the sample policy has no governors"))?;
    let common = people::common(cluster.id(), &person.id, sample::CREDENTIAL)?;
    let statement = cluster.sign(&person.id, &matter.clone().statement(common))?;
    let mut status = operator.submit_order(&[statement], false).await?;
    if status.is(OperationState::Running) {
        status = operator.watch_order(matter.request(), |_| ()).await?;
    }
    if status.is(OperationState::Done) {
        return Ok(());
    }
    let why = status.failure.map_or(status.state, |failure| failure.message);
    Err(Fail::new(Exit::Ended, why))
}

fn summarize(args: &BenchArgs, made: Duration, rounds: &[Duration], cost: &Cost) -> Reply {
    let count = usize::try_from(args.keys).unwrap_or(usize::MAX);
    let speed = |elapsed: &Duration| rate(count, *elapsed);
    let refreshed = u64::from(args.keys).saturating_mul(2).max(1);
    let per_key = |bytes: u64| bytes.checked_div(refreshed).unwrap_or_default();
    let fresh = rounds.first().map_or(0.0, speed);
    let kept = rounds.last().map_or(0.0, speed);

    let human = format!(
        "keys         {} of {}, generated at {:.1} keys/s\n\
         refresh      {fresh:.1} keys/s with new pair setups, {kept:.1} keys/s with existing ones\n\
         memory       node {} MiB, coordinator {} MiB at peak\n\
         disk         a node writes {} bytes for each key and refresh; its store grows by {}\n",
        args.keys,
        args.scheme,
        speed(&made),
        cost.node.memory >> 20,
        cost.coordinator.memory >> 20,
        per_key(cost.written),
        per_key(cost.stored),
    );

    let json = json!({
        "scheme": args.scheme, "keys": args.keys, "made_per_second": speed(&made),
        "refreshed_per_second": {"new_pairs": fresh, "kept_pairs": kept},
        "node_memory": cost.node.memory, "coordinator_memory": cost.coordinator.memory,
        "written_per_refresh": per_key(cost.written), "stored_per_refresh": per_key(cost.stored),
    });
    Reply::new(human, json)
}
