//! `quorate cluster bench --transfers`: transfers from one wallet on a local chain, beside raw requests.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_client::TransferState;
use quorate_founding::sample;
use quorate_node_cli::{
    fail::Exit,
    output::{Output, Reply},
};
use serde_json::json;
use tokio::task::JoinSet;

use super::{Load, Payer, progress_bar, spinner, summary::rate};
use crate::{
    DemoError, Result,
    args::BenchArgs,
    demo::chain::{ChainCluster, HOT_WALLET},
    local::{LocalCluster, anvil::require_anvil},
};

const ONE_WEI: &str = "1 base units of native";

/// Measures both on one cluster. Raw requests are only signed; transfers are also mined.
pub(super) async fn measure(
    output: Output,
    args: &BenchArgs,
    executable: &Path,
    dir: &Path,
) -> Result<Reply> {
    let progress = spinner(output, "starting a cluster, a relayer and a chain");
    // Each transfer counts its fee cap against this limit.
    let unlimited = |text: String| text.replace("max = \"100 ETH\"", "max = \"1000000 ETH\"");
    let cluster = LocalCluster::create(executable, dir, false)?;
    let chain = ChainCluster::start_with(executable, &require_anvil()?, cluster, unlimited).await?;
    let chain = Arc::new(chain);
    drop(progress);

    let to = ChainCluster::customer(0);
    let payer = Payer {
        client: chain.client.clone(),
        wallet: HOT_WALLET,
        initiator: sample::INITIATOR,
        key: chain.initiator.clone(),
        to: &to,
    };
    let (raw, raw_time) = Arc::new(Load::new(payer, args).await?).run(output, args).await?;
    let raw_rate = rate(raw.latencies.len(), raw_time);

    let elapsed = pay_all(output, args, &chain).await?;
    let count = usize::try_from(args.requests).unwrap_or(usize::MAX);
    let received = chain.anvil.number("eth_getBalance", json!([to, "latest"])).await?;
    let is_exact = received.saturating_to::<usize>() == count;
    let transfer_rate = rate(count, elapsed);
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
async fn pay_all(output: Output, args: &BenchArgs, chain: &Arc<ChainCluster>) -> Result<Duration> {
    let bar = progress_bar(output, args.requests, "paying");
    let started = Instant::now();
    let mut workers = JoinSet::new();
    for worker in 0..args.concurrency {
        let stride = usize::try_from(args.concurrency).unwrap_or(usize::MAX);
        let numbers = (worker..args.requests).step_by(stride);
        let chain = Arc::clone(chain);
        workers.spawn(async move {
            let mut ids = Vec::new();
            for number in numbers {
                let transfer = ChainCluster::withdrawal(ONE_WEI, 0, &format!("transfer-{number}"));
                ids.push(chain.send(&transfer).await?);
            }
            Ok::<_, DemoError>(ids)
        });
    }

    for ids in workers.join_all().await {
        for id in ids? {
            let is_mined = |state| matches!(state, TransferState::Included | TransferState::Final);
            chain.wait_until(id, |status| is_mined(status.state)).await?;
            bar.inc(1);
        }
    }

    Ok(started.elapsed())
}
