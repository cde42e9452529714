//! Applies the flags `--over`, `--ceiling` and `--wallet` to the policy's wallets.
//!
//! A *target* is one asset of one wallet, with the balance above which its deposit addresses are
//! swept, or above which its main address pays a vault.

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

/// The purpose of a threshold.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Sweep,
    Ceiling,
}

impl Purpose {
    const fn flag(self) -> &'static str {
        match self {
            Self::Sweep => "--over",
            Self::Ceiling => "--ceiling",
        }
    }

    fn applies_to(self, policy: &Document, wallet: &Wallet) -> bool {
        let has_addresses = match self {
            Self::Sweep => children_of(policy, &wallet.id).is_some(),
            Self::Ceiling => !wallet.vaults.is_empty(),
        };
        has_addresses && relayer_of(policy, wallet.id.as_str()).is_some()
    }

    fn missing_wallet(self, wallet: &str) -> Fail {
        let (addresses, hint) = match self {
            Self::Sweep => {
                ("deposit addresses", "check its `children`, and the `wallets` of the [[relayer]]")
            }
            Self::Ceiling => ("a vault", "name one with `quorate wallet vault add`"),
        };
        Fail::invalid(format_args!("the policy has no {wallet} with {addresses} and a relayer"))
            .hint(hint)
    }
}

/// A value of `--over` or `--ceiling`. Its symbol can name a different asset on each chain.
pub(super) struct SweepThreshold {
    purpose: Purpose,
    symbol: String,
    amount: WrittenAmount,
}

/// A wallet, and the assets that have a threshold in it.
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

impl SweepThreshold {
    pub(super) const fn purpose(&self) -> Purpose {
        self.purpose
    }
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

/// Parses the values of a flag. Each must have a unit, and no two the same.
pub(super) fn read_thresholds(
    texts: &[String],
    purpose: Purpose,
) -> Result<Vec<SweepThreshold>, Fail> {
    let mut thresholds: Vec<SweepThreshold> = Vec::new();
    for text in texts {
        let invalid = |problem: &dyn Display| invalid_threshold(purpose.flag(), text, problem);
        let amount = WrittenAmount::parse(text).map_err(|error| invalid(&error))?;
        let Some(symbol) = amount.symbol().map(str::to_owned) else {
            return Err(invalid(&"it has no unit"));
        };
        if thresholds.iter().any(|earlier| earlier.symbol.eq_ignore_ascii_case(&symbol)) {
            return Err(invalid(&"its asset already has a threshold"));
        }
        thresholds.push(SweepThreshold { purpose, symbol, amount });
    }
    Ok(thresholds)
}

fn invalid_threshold(flag: &str, text: &str, problem: impl Display) -> Fail {
    Fail::new(Exit::Usage, format_args!("invalid {flag} {text:?}: {problem}")).hint(format_args!(
        "give one amount for each asset, such as {flag} \"0.05 ETH\" {flag} \"100 USDC\""
    ))
}

/// Checks that each name is that of a wallet to which one of the thresholds can apply.
pub(super) fn check_names(
    policy: &Document,
    names: &[String],
    purposes: &[Purpose],
) -> Result<(), Fail> {
    for name in names {
        let wallet = policy.wallets().values().find(|wallet| wallet.id.as_str() == name);
        let applies = |purpose: &Purpose| wallet.is_some_and(|it| purpose.applies_to(policy, it));
        if let Some(first) = purposes.first().filter(|_| !purposes.iter().any(applies)) {
            return Err(first.missing_wallet(&format!("wallet {name:?}")));
        }
    }
    Ok(())
}

/// Returns the named wallets, or without names all, to which thresholds of one purpose apply.
pub(super) fn select_wallets(
    policy: &Document,
    names: &[String],
    thresholds: &[SweepThreshold],
) -> Result<Vec<SweptWallet>, Fail> {
    let Some(purpose) = thresholds.first().map(|first| first.purpose) else {
        return Ok(Vec::new());
    };
    let mut wallets = find_wallets(policy, names, purpose)?;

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
            return Err(Fail::invalid(message).hint(format_args!(
                "check {} and --wallet, or name the token with `quorate wallet asset add`",
                purpose.flag()
            )));
        }
    }

    wallets.retain(|swept| !swept.targets.is_empty());
    for swept in &mut wallets {
        // The sort is stable, so the tokens keep the order of the flags.
        swept.targets.sort_by_key(|target| target.asset == Asset::Native);
    }
    Ok(wallets)
}

/// Returns the wallets for a purpose, without targets. There is at least one.
fn find_wallets(
    policy: &Document,
    names: &[String],
    purpose: Purpose,
) -> Result<Vec<SweptWallet>, Fail> {
    let mut wallets = Vec::new();
    for wallet in policy.wallets().values() {
        let is_wanted = names.is_empty() || names.iter().any(|name| name == wallet.id.as_str());
        if is_wanted && purpose.applies_to(policy, wallet) {
            wallets.push(SweptWallet { wallet: wallet.clone(), targets: Vec::new() });
        }
    }

    if wallets.is_empty() {
        return Err(purpose.missing_wallet("wallet"));
    }
    Ok(wallets)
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
        Err(error) => {
            Err(Fail::invalid(format_args!("invalid {}: {error}", threshold.purpose.flag())))
        }
    }
}
