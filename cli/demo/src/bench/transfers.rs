//! `quorate cluster bench --transfers`: transfers from one wallet on a local chain, beside raw requests.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_client::TransferState;
use serde_json::json;
use tokio::task::JoinSet;

use super::{Load, rate, run_workers};
use crate::{
    args::bench::BenchArgs,
    context::Context,
    demo::chain::ChainCluster,
    fail::{Exit, Fail},
    local::anvil::require_anvil,
    output::{Progress, Reply},
    sample,
};

const ONE_WEI: &str = "1 base units of native";

/// Measures both on one cluster. Raw requests are only signed; transfers are also mined.
pub(super) async fn measure(
    context: &Context,
    args: &BenchArgs,
    executable: &Path,
    dir: &Path,
) -> Result<Reply, Fail> {
    let progress = Progress::spinner(context.output, "starting a cluster, a relayer and a chain");
    // Each transfer counts its fee cap against this limit.
    let unlimited = |text: String| text.replace("max = \"100 ETH\"", "max = \"1000000 ETH\"");
    let cluster = crate::local::LocalCluster::create(executable, dir, false)?;
    let chain = ChainCluster::start_with(executable, &require_anvil()?, cluster, unlimited).await?;
    let chain = Arc::new(chain);
    drop(progress);

    let (client, key) = (chain.client.clone(), chain.initiator.clone());
    let (wallet, to) = (ChainCluster::withdrawal("", 0, "").wallet, ChainCluster::customer(0));
    let load = Load::new(client, &wallet, sample::INITIATOR, key, &to, args).await?;
    let (raw, raw_time) = run_workers(context, args, &Arc::new(load)).await?;
    let raw_rate = rate(raw.latencies.len(), raw_time);

    let elapsed = pay_all(context, args, &chain).await?;
    let count = usize::try_from(args.requests).unwrap_or(usize::MAX);
    let received = chain.anvil.number("eth_getBalance", json!([to, "latest"])).await?;
    let (transfer_rate, is_exact) =
        (rate(count, elapsed), received.saturating_to::<usize>() == count);
    let ratio = transfer_rate / raw_rate.max(f64::MIN_POSITIVE);
    let human = format!(
        "raw requests {raw_rate:.1}/s, signed\n\
         transfers    {transfer_rate:.1}/s, from submission until mined: {count} from one wallet in {:.2} s\n\
         ratio        {ratio:.2}\nreceived     {received} of {count} wei",
        elapsed.as_secs_f64()
    );
    let json = json!({
        "transfers": count, "concurrency": args.concurrency, "seconds": elapsed.as_secs_f64(),
        "per_second": transfer_rate, "raw_per_second": raw_rate, "ratio": ratio,
        "paid_once": is_exact, "errors": raw.errors,
    });
    let exit = if is_exact && raw.errors.is_empty() { Exit::Done } else { Exit::CheckFailed };
    Ok(Reply::new(human, json).exit(exit))
}

/// Submits all transfers, and returns the time until the last is mined.
async fn pay_all(
    context: &Context,
    args: &BenchArgs,
    chain: &Arc<ChainCluster>,
) -> Result<Duration, Fail> {
    let bar = Progress::bar(context.output, u64::from(args.requests), "paying");
    let (started, mut workers) = (Instant::now(), JoinSet::new());
    for worker in 0..args.concurrency {
        let stride = usize::try_from(args.concurrency).unwrap_or(usize::MAX);
        let (chain, numbers) = (Arc::clone(chain), (worker..args.requests).step_by(stride));
        workers.spawn(async move {
            let mut ids = Vec::new();
            for number in numbers {
                let transfer = ChainCluster::withdrawal(ONE_WEI, 0, &format!("transfer-{number}"));
                ids.push(chain.send(&transfer).await?);
            }
            Ok::<_, Fail>(ids)
        });
    }

    for ids in workers.join_all().await {
        for id in ids? {
            let is_mined = |state| matches!(state, TransferState::Included | TransferState::Final);
            chain.wait_until(id, |status| is_mined(status.state)).await?;
            bar.step();
        }
    }

    Ok(started.elapsed())
}
