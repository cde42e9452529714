//! `quorate transfer sweep`: moves deposits to their wallet's main address, and from there what
//! exceeds a ceiling to a vault.
//!
//! A *pass* sweeps every wallet once. It takes the balances from the coordinator's copy of the
//! books, and the fees from the relayer's *quotes*. Both are unverified, so they choose only which
//! addresses are swept, and how much: the recipient is derived here, and no fee cap exceeds the
//! wallet's default.

mod ceilings;
mod keys;
mod pass;
mod spending;
mod submit;
mod summary;
mod targets;

use std::{convert::Infallible, sync::Arc, time::Duration};

use quorate_node_cli::signals::StopSignals;
use quorate_policy::initiator::InitiatorKey;
use serde_json::json;

use self::{
    pass::Pass,
    summary::Summary,
    targets::{Purpose, SweepThreshold, check_names, read_thresholds, select_wallets},
};
use super::{active_policy, open_initiator};
use crate::{
    args::transfer::TransferSweepArgs, context::Context, fail::Fail, lifetime::Lifetime,
    output::Reply,
};

/// The longest pause after a pass that could not start.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// The signer of all sweeps.
struct Initiator {
    id: String,
    key: Box<dyn InitiatorKey>,
}

/// The settings that all passes share.
struct Sweeper<'a> {
    context: &'a Context,
    args: &'a TransferSweepArgs,
    thresholds: Vec<SweepThreshold>,
    ceilings: Vec<SweepThreshold>,
    initiator: Arc<Initiator>,
}

pub(super) async fn run(context: &Context, args: &TransferSweepArgs) -> Result<Reply, Fail> {
    let thresholds = read_thresholds(&args.over, Purpose::Sweep)?;
    let ceilings = read_thresholds(&args.ceiling, Purpose::Ceiling)?;
    let (id, key) = open_initiator(context, &args.initiator)?;
    let initiator = Arc::new(Initiator { id, key });
    let sweeper = Sweeper { context, args, thresholds, ceilings, initiator };

    let Some(every) = args.every else { return sweeper.run_pass().await };
    let interval = Duration::from_millis(every.as_ms());

    // A pass can stop anywhere, because the next one finds its transfers by their idempotency
    // keys.
    let signals = StopSignals::for_service()?;
    let signal = tokio::select! {
        signal = signals.wait() => signal,
        never = sweeper.repeat_passes(interval) => match never {},
    };
    Ok(Reply::new(format!("stopped by {signal}"), json!({"stopped_by": signal})))
}

impl Sweeper<'_> {
    /// Runs one pass after another, and prints the result of each.
    async fn repeat_passes(&self, interval: Duration) -> Infallible {
        loop {
            let result = self.run_pass().await;
            let pause = if result.is_ok() { interval } else { interval.min(RETRY_PAUSE) };
            let _exit_code = self.context.output.finish(result.map_err(Into::into));
            tokio::time::sleep(pause).await;
        }
    }

    /// Sweeps all wallets once, under the policy that is active now.
    async fn run_pass(&self) -> Result<Reply, Fail> {
        let client = self.context.connect("client").await?;
        let policy = active_policy(&client).await?;
        let names = &self.args.wallet;
        let all = self.thresholds.iter().chain(&self.ceilings);
        check_names(&policy, names, &Vec::from_iter(all.map(SweepThreshold::purpose)))?;
        let wallets = select_wallets(&policy, names, &self.thresholds)?;
        let capped = select_wallets(&policy, names, &self.ceilings);
        let lifetime = Lifetime::new(&client, self.args.valid_for).await?;
        let pass = Arc::new(Pass {
            client,
            policy,
            initiator: Arc::clone(&self.initiator),
            lifetime,
            is_dry_run: self.args.dry_run,
        });

        let mut summary = Summary::default();
        for swept in &wallets {
            // One wallet's failure must not hold up the others.
            if let Err(fail) = pass.sweep_wallet(swept, &mut summary).await {
                summary.add_failure(swept.wallet.id.as_str(), fail);
            }
        }
        // Sweeps go on if the last vault has been removed.
        match capped {
            Ok(capped) => {
                for target in capped.iter().flat_map(|wallet| &wallet.targets) {
                    if let Err(fail) = pass.keep_below(target, &mut summary).await {
                        summary.add_failure(target.wallet_id(), fail);
                    }
                }
            }
            Err(fail) if wallets.is_empty() => return Err(fail),
            Err(fail) => summary.add_failure("--ceiling", fail),
        }
        Ok(summary.reply(self.args.dry_run))
    }
}
