//! Applies the thresholds, the ceilings and the wallet names to the policy's wallets.
//!
//! A *target* is one asset of one wallet, with the balance above which its deposit addresses are
//! swept, or above which its main address pays a vault.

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

use super::SweepError;

/// The purpose of a list of thresholds.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// Above it, a deposit address is swept.
    Sweep,
    /// Above it, a main address pays its vault.
    Ceiling,
}

impl Purpose {
    /// Returns the name of the list in messages.
    #[must_use]
    pub const fn flag(self) -> &'static str {
        match self {
            Self::Sweep => "--over",
            Self::Ceiling => "--ceiling",
        }
    }

    pub(super) const fn needed_addresses(self) -> &'static str {
        match self {
            Self::Sweep => "deposit addresses",
            Self::Ceiling => "a vault",
        }
    }

    fn applies_to(self, policy: &Document, wallet: &Wallet) -> bool {
        let has_addresses = match self {
            Self::Sweep => children_of(policy, &wallet.id).is_some(),
            Self::Ceiling => !wallet.vaults.is_empty(),
        };
        has_addresses && relayer_of(policy, wallet.id.as_str()).is_some()
    }
}

/// The thresholds of one purpose, at most one for each symbol.
#[derive(Debug)]
pub struct Thresholds {
    purpose: Purpose,
    list: Vec<Threshold>,
}

/// An amount with its symbol, which can name a different asset on each chain.
#[derive(Debug)]
struct Threshold {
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

impl SweepTarget {
    pub(super) fn wallet_id(&self) -> &str {
        self.wallet.id.as_str()
    }

    /// Returns the selector of a deposit address.
    pub(super) fn account(&self, child: u32) -> String {
        format!("{}/{child}", self.wallet.id)
    }
}

impl Thresholds {
    /// Parses amounts such as `100 USDC`.
    ///
    /// # Errors
    /// One is malformed or has no unit, or two have the same unit.
    pub fn parse(texts: &[String], purpose: Purpose) -> Result<Self, SweepError> {
        let mut list: Vec<Threshold> = Vec::new();
        for text in texts {
            let malformed = |problem: &str| SweepError::MalformedThreshold {
                purpose,
                text: text.clone(),
                problem: problem.to_owned(),
            };
            let amount =
                WrittenAmount::parse(text).map_err(|error| malformed(&error.to_string()))?;
            let symbol = amount.symbol().ok_or_else(|| malformed("it has no unit"))?.to_owned();
            if list.iter().any(|earlier| earlier.symbol.eq_ignore_ascii_case(&symbol)) {
                return Err(malformed("its asset already has a threshold"));
            }
            list.push(Threshold { symbol, amount });
        }
        Ok(Self { purpose, list })
    }

    /// Returns the named wallets, or without names all, to which a threshold applies.
    pub(super) fn select_wallets(
        &self,
        policy: &Document,
        names: &[String],
    ) -> Result<Vec<SweptWallet>, SweepError> {
        if self.list.is_empty() {
            return Ok(Vec::new());
        }
        let mut wallets = self.find_wallets(policy, names)?;

        for threshold in &self.list {
            let mut is_used = false;
            for swept in &mut wallets {
                if let Some(target) = self.target_of(policy, &swept.wallet, threshold)? {
                    swept.targets.push(target);
                    is_used = true;
                }
            }
            if !is_used {
                let symbol = threshold.symbol.clone();
                return Err(SweepError::UnknownAsset { purpose: self.purpose, symbol });
            }
        }

        wallets.retain(|swept| !swept.targets.is_empty());
        for swept in &mut wallets {
            // The sort is stable, so the tokens keep the order of their thresholds.
            swept.targets.sort_by_key(|target| target.asset == Asset::Native);
        }
        Ok(wallets)
    }

    /// Returns the wallets for the purpose, without targets. There is at least one.
    fn find_wallets(
        &self,
        policy: &Document,
        names: &[String],
    ) -> Result<Vec<SweptWallet>, SweepError> {
        let mut wallets = Vec::new();
        for wallet in policy.wallets().values() {
            let is_wanted = names.is_empty() || names.iter().any(|name| name == wallet.id.as_str());
            if is_wanted && self.purpose.applies_to(policy, wallet) {
                wallets.push(SweptWallet { wallet: wallet.clone(), targets: Vec::new() });
            }
        }

        if wallets.is_empty() {
            return Err(SweepError::NoWallet {
                purpose: self.purpose,
                wallet: "wallet".to_owned(),
            });
        }
        Ok(wallets)
    }

    /// Applies a threshold to a wallet. Returns `None` if its chain has no asset with that symbol.
    fn target_of(
        &self,
        policy: &Document,
        wallet: &Wallet,
        threshold: &Threshold,
    ) -> Result<Option<SweepTarget>, SweepError> {
        let symbol = threshold.symbol.as_str();
        // A symbol that names no token can still be that of the chain's coin.
        let asset =
            Units::of_chain(policy, wallet.chain).asset_named(symbol).unwrap_or(Asset::Native);

        // Only the network's own symbol counts, so that a threshold in ETH never applies to the
        // coin of another EVM chain.
        let Some((unit, decimals)) = network_unit(policy, wallet.chain, asset) else {
            return Ok(None);
        };
        if !unit.eq_ignore_ascii_case(symbol) {
            return Ok(None);
        }

        match threshold.amount.in_unit(symbol, decimals) {
            Ok(threshold) => Ok(Some(SweepTarget { wallet: wallet.clone(), asset, threshold })),
            Err(error) => {
                Err(SweepError::Invalid(format!("invalid {}: {error}", self.purpose.flag())))
            }
        }
    }
}

/// Checks that each name is that of a wallet to which one of the lists can apply.
pub(super) fn check_names(
    policy: &Document,
    names: &[String],
    lists: [&Thresholds; 2],
) -> Result<(), SweepError> {
    let given = lists.into_iter().filter(|thresholds| !thresholds.list.is_empty());
    let purposes: Vec<Purpose> = given.map(|thresholds| thresholds.purpose).collect();
    let Some(&purpose) = purposes.first() else { return Ok(()) };

    let is_usable = |wallet: &Wallet| purposes.iter().any(|given| given.applies_to(policy, wallet));
    for name in names {
        let wallet = policy.wallets().values().find(|wallet| wallet.id.as_str() == name);
        if !wallet.is_some_and(is_usable) {
            return Err(SweepError::NoWallet { purpose, wallet: format!("wallet {name:?}") });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_threshold_needs_a_unit_of_its_own() {
        let parse = |texts: &[&str], purpose| {
            let texts: Vec<String> = texts.iter().map(ToString::to_string).collect();
            Thresholds::parse(&texts, purpose).map(drop).map_err(|error| error.to_string())
        };

        assert_eq!(parse(&["0.05 ETH", "100 USDC"], Purpose::Sweep), Ok(()));
        assert_eq!(
            parse(&["1 ETH", "2 eth"], Purpose::Ceiling).unwrap_err(),
            r#"invalid --ceiling "2 eth": its asset already has a threshold"#
        );
    }
}
