//! Measures refresh throughput for many keys on one committee: pair setups once, then the keys in
//! batched key operations.

use std::{
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use quorate_client::{
    Client,
    ceremony::{self, Change},
};
use quorate_io::bounded::{CONFIG_FILE, read_text};
use quorate_node_cli::{
    fail::{Exit, Fail},
    output::{Output, Reply},
};
use quorate_policy::{
    governance::KeyOperation,
    statement::{pair_setups::PairSetups, reshare::MAX_KEYS},
};
use quorate_proto::{
    states::{OperationState, Stateful as _},
    v1::KeyInfo,
};
use serde_json::json;

use super::{progress_bar, summary::rate};
use crate::{DemoError, Result, args::BenchArgs, local::LocalCluster};

/// Number of concurrent key generations; this is a node's default limit.
const CONCURRENT_KEYGENS: usize = 4;

/// The resources that node 1 and the coordinator have used so far, in bytes.
struct Usage {
    node_peak_memory: u64,
    coordinator_peak_memory: u64,
    node_written: u64,
    node_store: u64,
}

impl Usage {
    fn of(cluster: &LocalCluster) -> Self {
        let peak_memory = |process| read_proc(process, "status", "VmHWM:").saturating_mul(1024);
        let store = cluster.layout().node(1).join("node.db");
        Self {
            node_peak_memory: peak_memory(cluster.node_process(1)),
            coordinator_peak_memory: peak_memory(cluster.coordinator_process()),
            node_written: read_proc(cluster.node_process(1), "io", "write_bytes:"),
            node_store: store.metadata().map_or(0, |metadata| metadata.len()),
        }
    }
}

/// Reads the number after `label` in a `/proc` file of the process. Returns 0 if it is missing.
fn read_proc(process: Option<u32>, file: &str, label: &str) -> u64 {
    let read = || {
        let text = read_text(Path::new(&format!("/proc/{}/{file}", process?)), CONFIG_FILE).ok()?;
        let line = text.lines().find_map(|line| line.strip_prefix(label))?;
        line.split_whitespace().next()?.parse().ok()
    };
    read().unwrap_or(0)
}

/// Generates the keys and refreshes all of them twice: with new pair setups, then with existing
/// ones.
pub(super) async fn measure(
    output: Output,
    cluster: &mut LocalCluster,
    args: &BenchArgs,
) -> Result<Reply> {
    if args.no_batches {
        cluster.configure_nodes("[limits]\nreshare_batches = false\n")?;
    }
    cluster.start().await?;
    cluster.install(&cluster.made().sample).await?;
    let operator = cluster.client("operator").await?;

    let count = usize::try_from(args.keys).unwrap_or(usize::MAX);
    let generated = rate(count, generate_keys(output, &operator, args).await?);
    let before = Usage::of(cluster);
    let with_new_pairs = rate(count, refresh_all(output, cluster, &operator, args, true).await?);
    let with_kept_pairs = rate(count, refresh_all(output, cluster, &operator, args, false).await?);
    let after = Usage::of(cluster);

    let refreshes = u64::from(args.keys).saturating_mul(2);
    let per_refresh =
        |before: u64, after: u64| after.saturating_sub(before).checked_div(refreshes).unwrap_or(0);
    let written = per_refresh(before.node_written, after.node_written);
    let stored = per_refresh(before.node_store, after.node_store);

    let human = format!(
        "keys         {} of {}, generated at {generated:.1} keys/s\n\
         refresh      {with_new_pairs:.1} keys/s with new pair setups, {with_kept_pairs:.1} keys/s with existing ones\n\
         memory       node {} MiB, coordinator {} MiB at peak\n\
         disk         a node writes {written} bytes for each key and refresh; its store grows by {stored}\n",
        args.keys,
        args.scheme,
        after.node_peak_memory >> 20,
        after.coordinator_peak_memory >> 20,
    );
    let json = json!({
        "scheme": args.scheme, "keys": args.keys, "made_per_second": generated,
        "refreshed_per_second": {"new_pairs": with_new_pairs, "kept_pairs": with_kept_pairs},
        "node_memory": after.node_peak_memory, "coordinator_memory": after.coordinator_peak_memory,
        "written_per_refresh": written, "stored_per_refresh": stored,
    });
    Ok(Reply::new(human, json))
}

/// Generates the keys, a few at a time, and returns how long that took.
async fn generate_keys(output: Output, operator: &Client, args: &BenchArgs) -> Result<Duration> {
    let started = Instant::now();
    let threshold = operator.cluster_info().await?.threshold;
    let bar = progress_bar(output, args.keys, "making keys");
    let next = AtomicU32::new(0);

    let work = || async {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= args.keys {
                return Ok::<(), DemoError>(());
            }
            operator
                .create_key(&format!("bench-{number:04}"), &args.scheme, threshold, |_| ())
                .await?;
            bar.inc(1);
        }
    };
    try_join_all(Vec::from_iter((0..CONCURRENT_KEYGENS).map(|_| work()))).await?;
    Ok(started.elapsed())
}

/// Refreshes every key, and returns how long that took. Only the first batch may renew the pair
/// setups.
async fn refresh_all(
    output: Output,
    cluster: &LocalCluster,
    operator: &Client,
    args: &BenchArgs,
    mut renews_pairs: bool,
) -> Result<Duration> {
    let bar = progress_bar(output, args.keys, "replacing shares");
    let started = Instant::now();
    let mut keys = operator.keys().await?;
    keys.sort_by(|left, right| left.name.cmp(&right.name));

    for batch in keys.chunks(MAX_KEYS) {
        refresh(cluster, operator, batch, renews_pairs).await?;
        renews_pairs = false;
        batch.iter().for_each(|_| bar.inc(1));
    }
    Ok(started.elapsed())
}

/// Submits one refresh of `keys` and waits for it to finish. Without `renews_pairs` it does the work
/// of a scheduled refresh that follows another key's renewal of the pair setups.
async fn refresh(
    cluster: &LocalCluster,
    operator: &Client,
    keys: &[KeyInfo],
    renews_pairs: bool,
) -> Result<()> {
    let mut plan = ceremony::draft(&cluster.read()?, keys, &Change::default())?;
    if !renews_pairs {
        plan.pair_setups = PairSetups::Kept;
    }

    let status =
        cluster.run_key_operation(operator, &KeyOperation::Reshare(plan), &["alice"]).await?;
    if status.is(OperationState::Done) {
        return Ok(());
    }
    let why = status.failure.map_or(status.state, |failure| failure.message);
    Err(Fail::new(Exit::Ended, why).into())
}
