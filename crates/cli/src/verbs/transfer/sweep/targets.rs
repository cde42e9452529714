//! Applies the flags `--over` and `--wallet` to the policy's wallets.
//!
//! A *target* is one asset of one wallet, with the balance above which its deposit addresses are
//! swept.

use std::fmt::Display;

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{
        Document, Wallet,
        children::children_of,
        relayer::relayer_of,
        units::{Units, format::network_unit, written::WrittenAmount},
    },
};

use crate::fail::{Exit, Fail};

/// A value of `--over`. Its symbol can name a different asset on each chain.
pub(super) struct SweepThreshold {
    symbol: String,
    amount: WrittenAmount,
}

/// A wallet with deposit addresses, and the assets that are swept from them.
pub(super) struct SweptWallet {
    pub(super) wallet: Wallet,
    /// Tokens come before the coin that pays their gas.
    pub(super) targets: Vec<SweepTarget>,
}

/// One asset of one wallet, and the balance above which it is swept.
#[derive(Clone)]
pub(super) struct SweepTarget {
    pub(super) wallet: Wallet,
    pub(super) asset: Asset,
    pub(super) threshold: Amount,
}

impl SweepTarget {
    pub(super) fn wallet_id(&self) -> &str {
        self.wallet.id.as_str()
    }

    /// Returns the selector of a deposit address.
    pub(super) fn account(&self, child: u32) -> String {
        format!("{}/{child}", self.wallet.id)
    }
}

/// Parses the values of `--over`. Each must have a unit, and no two the same.
pub(super) fn read_thresholds(texts: &[String]) -> Result<Vec<SweepThreshold>, Fail> {
    let mut thresholds: Vec<SweepThreshold> = Vec::new();
    for text in texts {
        let amount = WrittenAmount::parse(text).map_err(|error| invalid_threshold(text, error))?;
        let Some(symbol) = amount.symbol().map(str::to_owned) else {
            return Err(invalid_threshold(text, "it has no unit"));
        };
        if thresholds.iter().any(|earlier| earlier.symbol.eq_ignore_ascii_case(&symbol)) {
            return Err(invalid_threshold(text, "its asset already has a threshold"));
        }
        thresholds.push(SweepThreshold { symbol, amount });
    }
    Ok(thresholds)
}

fn invalid_threshold(text: &str, problem: impl Display) -> Fail {
    Fail::new(Exit::Usage, format_args!("invalid --over {text:?}: {problem}"))
        .hint("give one amount for each asset, such as --over \"0.05 ETH\" --over \"100 USDC\"")
}

/// Returns the named wallets, or without names all that can be swept, with their targets.
pub(super) fn select_wallets(
    policy: &Document,
    names: &[String],
    thresholds: &[SweepThreshold],
) -> Result<Vec<SweptWallet>, Fail> {
    let mut wallets = find_wallets(policy, names)?;

    for threshold in thresholds {
        let mut is_used = false;
        for swept in &mut wallets {
            if let Some(target) = target_of(policy, &swept.wallet, threshold)? {
                swept.targets.push(target);
                is_used = true;
            }
        }
        if !is_used {
            let message = format!("no wallet that is swept has the asset {}", threshold.symbol);
            return Err(Fail::invalid(message).hint(
                "check --over and --wallet, or name the token with `quorate wallet asset add`",
            ));
        }
    }

    wallets.retain(|swept| !swept.targets.is_empty());
    for swept in &mut wallets {
        // The sort is stable, so the tokens keep the order of the flags.
        swept.targets.sort_by_key(|target| target.asset == Asset::Native);
    }
    Ok(wallets)
}

/// Returns the wallets to sweep, without targets. There is at least one, and one for each name.
fn find_wallets(policy: &Document, names: &[String]) -> Result<Vec<SweptWallet>, Fail> {
    let mut wallets = Vec::new();
    for wallet in policy.wallets().values() {
        let id = wallet.id.as_str();
        let is_wanted = names.is_empty() || names.iter().any(|name| name == id);
        let can_sweep =
            children_of(policy, &wallet.id).is_some() && relayer_of(policy, id).is_some();
        if is_wanted && can_sweep {
            wallets.push(SweptWallet { wallet: wallet.clone(), targets: Vec::new() });
        }
    }

    for name in names {
        if !wallets.iter().any(|swept| swept.wallet.id.as_str() == name) {
            return Err(missing_wallet(&format!("wallet {name:?}")));
        }
    }
    if wallets.is_empty() {
        return Err(missing_wallet("wallet"));
    }
    Ok(wallets)
}

fn missing_wallet(wallet: &str) -> Fail {
    Fail::invalid(format_args!("the policy has no {wallet} with deposit addresses and a relayer"))
        .hint("check its `children`, and the `wallets` of the [[relayer]]")
}

/// Applies a threshold to a wallet. Returns `None` if its chain has no asset with that symbol.
fn target_of(
    policy: &Document,
    wallet: &Wallet,
    threshold: &SweepThreshold,
) -> Result<Option<SweepTarget>, Fail> {
    let symbol = threshold.symbol.as_str();
    // A symbol that names no token can still be that of the chain's coin.
    let asset = Units::of_chain(policy, wallet.chain).asset_named(symbol).unwrap_or(Asset::Native);

    // Only the network's own symbol counts, so that a threshold in ETH never applies to the coin of
    // another EVM chain.
    let Some((unit, decimals)) = network_unit(policy, wallet.chain, asset) else { return Ok(None) };
    if !unit.eq_ignore_ascii_case(symbol) {
        return Ok(None);
    }

    match threshold.amount.in_unit(symbol, decimals) {
        Ok(threshold) => Ok(Some(SweepTarget { wallet: wallet.clone(), asset, threshold })),
        Err(error) => Err(Fail::invalid(format_args!("invalid --over: {error}"))),
    }
}
