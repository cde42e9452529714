//! `quorate transfer sweep`: runs passes of the sweeper, and prints their results.

mod report;

use std::{convert::Infallible, sync::Arc, time::Duration};

use quorate_chain_common::initiator::Initiator;
use quorate_node_cli::signals::StopSignals;
use quorate_relayer::sweeper::{Purpose, RETRY_PAUSE, SweepError, Sweeper, Thresholds};
use serde_json::json;

use super::{active_policy, open_initiator};
use crate::{
    args::transfer::TransferSweepArgs,
    certificate_metrics,
    context::Context,
    fail::{Exit, Fail},
    lifetime,
    output::Reply,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &TransferSweepArgs,
) -> Result<Reply, Fail> {
    certificate_metrics::serve_during(context, args.metrics, "sweeper", sweep(context, args)).await
}

async fn sweep(context: &Context, args: &TransferSweepArgs) -> Result<Reply, Fail> {
    let thresholds = Thresholds::parse(&args.over, Purpose::Sweep)?;
    let ceilings = Thresholds::parse(&args.ceiling, Purpose::Ceiling)?;
    let (id, key) = open_initiator(context, &args.initiator)?;
    let sweeper = Sweeper {
        thresholds,
        ceilings,
        wallets: args.wallet.clone(),
        valid_for: lifetime::stated(args.valid_for),
        is_dry_run: args.dry_run,
        initiator: Arc::new(Initiator { id, key }),
    };

    let Some(every) = args.every else { return run_pass(context, &sweeper).await };
    let interval = Duration::from_millis(every.as_ms());

    let signals = StopSignals::for_service()?;
    let signal = tokio::select! {
        signal = signals.wait() => signal,
        never = repeat_passes(context, &sweeper, interval) => match never {},
    };
    Ok(Reply::new(format!("stopped by {signal}"), json!({"stopped_by": signal})))
}

/// Runs one pass after another, and prints the result of each.
async fn repeat_passes(context: &Context, sweeper: &Sweeper, interval: Duration) -> Infallible {
    loop {
        let result = run_pass(context, sweeper).await;
        let pause = if result.is_ok() { interval } else { interval.min(RETRY_PAUSE) };
        let _exit_code = context.output.finish(result.map_err(Into::into));
        tokio::time::sleep(pause).await;
    }
}

async fn run_pass(context: &Context, sweeper: &Sweeper) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let policy = active_policy(&client).await?;
    let summary = sweeper.run_pass(client, policy).await?;
    Ok(report::reply(summary, sweeper.is_dry_run))
}

impl From<SweepError> for Fail {
    fn from(error: SweepError) -> Self {
        match error {
            SweepError::MalformedThreshold { purpose, .. } => {
                let flag = purpose.flag();
                Self::new(Exit::Usage, error).hint(format_args!(
                    "give one amount for each asset, such as {flag} \"0.05 ETH\" {flag} \"100 USDC\""
                ))
            }
            SweepError::NoWallet { purpose: Purpose::Sweep, .. } => Self::invalid(error)
                .hint("check its `children`, and the `wallets` of the [[relayer]]"),
            SweepError::NoWallet { purpose: Purpose::Ceiling, .. } => {
                Self::invalid(error).hint("name one with `quorate wallet vault add`")
            }
            SweepError::UnknownAsset { purpose, .. } => Self::invalid(error).hint(format_args!(
                "check {} and --wallet, or name the token with `quorate wallet asset add`",
                purpose.flag()
            )),
            SweepError::Invalid(message) => Self::invalid(message),
            SweepError::TooManyTransfers(_) => Self::new(Exit::Unavailable, error),
            SweepError::Clock(fault) => Self::failed(fault).hint("set the clock of this machine"),
            SweepError::Cluster(error) => error.into(),
        }
    }
}
