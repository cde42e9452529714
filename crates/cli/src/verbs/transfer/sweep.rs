//! `quorate transfer sweep`: moves deposits to their wallet's main address.
//!
//! The books and the quotes are unverified. They choose only which addresses are swept, and how
//! much: the recipient is derived here, and no fee cap exceeds the wallet's default.

mod keys;
mod pass;
mod summary;

use std::{sync::Arc, time::Duration};

use quorate_client::internal::without_node_pins;
use quorate_node_cli::signals::StopSignals;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
    initiator::InitiatorKey,
    internal::{Units, WrittenAmount, deposit::children_of, network_unit, transfers::relayer_of},
};
use serde_json::json;

use self::{pass::Pass, summary::Summary};
use super::{active_policy, open_initiator};
use crate::{
    args::transfer::TransferSweepArgs,
    context::Context,
    fail::{Exit, Fail},
    lifetime::Lifetime,
    output::Reply,
};

/// The longest pause after a pass that could not start.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// A wallet with deposit addresses, and the balances above which they are swept.
#[derive(Debug, PartialEq, Eq)]
struct SweptWallet {
    id: String,
    chain: Chain,
    /// Tokens come before the coin that pays their gas.
    thresholds: Vec<(Asset, Amount)>,
}

/// The signer of all sweeps.
struct Initiator {
    id: String,
    key: Box<dyn InitiatorKey>,
}

pub(super) async fn run(context: &Context, args: &TransferSweepArgs) -> Result<Reply, Fail> {
    let thresholds = read_thresholds(&args.over)?;
    let (id, key) = open_initiator(&args.initiator)?;
    let initiator = Arc::new(Initiator { id, key });
    let pass = || run_pass(context, args, &thresholds, &initiator);
    let Some(interval) = args.every.map(|it| Duration::from_millis(it.as_ms())) else {
        return pass().await;
    };
    let passes = async {
        loop {
            let result = pass().await;
            let pause = if result.is_ok() { interval } else { interval.min(RETRY_PAUSE) };
            let _exit_code = context.output.finish(result);
            tokio::time::sleep(pause).await;
        }
    };
    // A pass can stop anywhere, because the next one finds its transfers by their keys.
    let signals = StopSignals::for_service().map_err(Fail::from_shared)?;
    let signal = tokio::select! {
        signal = signals.wait() => signal,
        never = passes => never,
    };
    Ok(Reply::new(format!("stopped by {signal}"), json!({"stopped_by": signal})))
}

async fn run_pass(
    context: &Context,
    args: &TransferSweepArgs,
    thresholds: &[WrittenAmount],
    initiator: &Arc<Initiator>,
) -> Result<Reply, Fail> {
    // No decision depends on a transfer being unpaid, so the nodes' proofs of that are not needed.
    let client = without_node_pins(&context.connect("client").await?);
    let policy = active_policy(&client).await?;
    let wallets = select_wallets(&policy, &args.wallet, thresholds)?;
    let lifetime = Lifetime::new(&client, args.valid_for).await?;
    let is_dry_run = args.dry_run;
    let pass =
        Arc::new(Pass { client, policy, initiator: Arc::clone(initiator), lifetime, is_dry_run });
    let mut summary = Summary::default();
    for wallet in &wallets {
        if let Err(fail) = pass.sweep_wallet(wallet, &mut summary).await {
            summary.add_failure(&wallet.id, fail);
        }
    }
    Ok(summary.into_reply(is_dry_run))
}

fn read_thresholds(texts: &[String]) -> Result<Vec<WrittenAmount>, Fail> {
    let mut all: Vec<WrittenAmount> = Vec::new();
    for text in texts {
        let usage = |problem: &dyn std::fmt::Display| {
            Fail::new(Exit::Usage, format_args!("invalid --over {text:?}: {problem}")).hint(
                "give one amount for each asset, such as --over \"0.05 ETH\" --over \"100 USDC\"",
            )
        };
        let amount = WrittenAmount::parse(text).map_err(|error| usage(&error))?;
        let symbol = amount.symbol().ok_or_else(|| usage(&"it has no unit"))?;
        if all.iter().filter_map(WrittenAmount::symbol).any(|it| it.eq_ignore_ascii_case(symbol)) {
            return Err(usage(&"its asset already has a threshold"));
        }
        all.push(amount);
    }
    Ok(all)
}

/// Returns the named wallets, or without names all that can be swept, with their thresholds.
fn select_wallets(
    policy: &Document,
    names: &[String],
    thresholds: &[WrittenAmount],
) -> Result<Vec<SweptWallet>, Fail> {
    let can_sweep =
        |id| children_of(policy, id).is_some() && relayer_of(policy, id.as_str()).is_some();
    let wallets = policy.wallets().values().filter(|wallet| {
        can_sweep(&wallet.id)
            && (names.is_empty() || names.iter().any(|it| it == wallet.id.as_str()))
    });
    let mut wallets = Vec::from_iter(wallets.map(|wallet| SweptWallet {
        id: wallet.id.to_string(),
        chain: wallet.chain,
        thresholds: Vec::new(),
    }));

    let missing = names.iter().find(|name| wallets.iter().all(|it| it.id != **name));
    if missing.is_some() || wallets.is_empty() {
        let name = missing.map(|name| format!(" {name:?}")).unwrap_or_default();
        let message =
            format!("the policy has no wallet{name} with deposit addresses and a relayer");
        return Err(Fail::invalid(message)
            .hint("check its `children`, and the `wallets` of the [[relayer]]"));
    }

    for threshold in thresholds {
        let (symbol, mut is_used) = (threshold.symbol().unwrap_or_default(), false);
        for wallet in &mut wallets {
            let named = Units::of_chain(policy, wallet.chain).asset_named(symbol);
            let asset = named.unwrap_or(Asset::Native);
            let unit = network_unit(policy, wallet.chain, asset);
            if let Some((_, decimals)) = unit.filter(|(name, _)| name.eq_ignore_ascii_case(symbol))
            {
                let amount = threshold.in_unit(symbol, decimals);
                let amount =
                    amount.map_err(|it| Fail::invalid(format_args!("invalid --over: {it}")))?;
                wallet.thresholds.push((asset, amount));
                is_used = true;
            }
        }
        if !is_used {
            return Err(Fail::invalid(format_args!(
                "no wallet that is swept has the asset {symbol}"
            ))
            .hint("check --over and --wallet, or name the token with `quorate wallet asset add`"));
        }
    }

    wallets.retain(|wallet| !wallet.thresholds.is_empty());
    for wallet in &mut wallets {
        wallet.thresholds.sort_by_key(|(asset, _)| *asset == Asset::Native);
    }
    Ok(wallets)
}
