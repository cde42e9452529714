//! The `max_fee` of a new wallet.

use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain, implementation},
    document::units::{Units, written::WrittenAmount},
};

use super::coin::{DEVELOPMENT_CHAIN, DEVELOPMENT_COIN};
use crate::{EditError, spending};

/// The default of each family that has one coin, in base units.
const FAMILY_DEFAULTS: [(&str, u64); 3] =
    [("bitcoin", 50_000), ("solana", 1_000_000), ("tron", 150_000_000)];

/// A hundredth of an EVM chain's coin, in base units.
const HUNDREDTH: u64 = 10_000_000_000_000_000;

/// The defaults of the EVM chains' coins, in hundredths. Each hundredth pays 100,000 gas at ten times
/// a usual price of 10 gwei. Filecoin, Fraxtal, Lens, Mantle and Moonbeam have more, because a
/// transfer there takes more gas or pays extra fees.
const EVM_DEFAULTS: [(u64, &[&str]); 7] = [
    (1, &["BERA", "BNB", "tBNB", "HYPE", "KAVA", "OKB", "RBTC", "USDT0", "XDAI", "XPL"]),
    (3, &["AVAX", "ETH", "IMX", "RON", "XDC"]),
    (10, &["APE", "CORE", "DEV", "FLOW", "FRAX", "GHO", "KAIA", "METIS", "MOVR", "S", "SEI"]),
    (20, &["CELO", "A-CELO", "S-CELO", "FTM", "MON", "USDC"]),
    (50, &["FIL", "GLMR", "POL"]),
    (100, &["FLR", "MNT"]),
    (500, &["CRO"]),
];

/// Returns the chosen fee, or else the chain's default, as the policy writes it.
pub(super) fn choose(
    units: &Units<'_>,
    chain: Chain,
    chosen: Option<&WrittenAmount>,
) -> Result<String, EditError> {
    if let Some(written) = chosen {
        spending::resolve(units, "--max-fee", written, Asset::Native)?;
        return Ok(written.to_string());
    }
    let default = default_for(chain).ok_or_else(|| {
        EditError::usage(format_args!("--max-fee is required on {chain}"))
            .hint("pass about ten times the usual fee of a token transfer on that chain")
    })?;
    Ok(spending::coin_amount(units, default))
}

/// Returns a fee that pays a token transfer at ten times its usual price, if the chain is known.
fn default_for(chain: Chain) -> Option<Amount> {
    let family = implementation(chain.family());
    let prefix = family.info().prefix;
    if let Some((_, fee)) = FAMILY_DEFAULTS.iter().find(|(name, _)| *name == prefix) {
        return Some(Amount::from_u64(*fee));
    }

    let coin =
        if chain == DEVELOPMENT_CHAIN { DEVELOPMENT_COIN } else { family.coin_symbol(chain) };
    let (hundredths, _) = EVM_DEFAULTS.iter().find(|(_, coins)| coins.contains(&coin))?;
    hundredths.checked_mul(HUNDREDTH).map(Amount::from_u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GWEI: u64 = 1_000_000_000;

    fn default_of(chain: &str) -> Option<u64> {
        default_for(Chain::parse(chain).expect("a chain"))?.to_u64()
    }

    #[test]
    fn the_default_follows_the_coin() {
        for chain in ["ethereum:1", "ethereum:8453", "ethereum:31337"] {
            assert_eq!(default_of(chain), Some(30_000_000 * GWEI), "{chain}");
        }
        // Monad's base fee is at least 100 gwei, and its nodes suggest a tip of 2.
        assert!(default_of("ethereum:143") >= Some(10 * 102 * GWEI * 100_000));
        assert_eq!(default_of("solana:mainnet"), Some(1_000_000));
        assert_eq!(default_of("ethereum:999777"), None);
    }

    #[test]
    fn every_named_coin_has_a_default() {
        for id in (1..=100_000).chain([11_142_220]) {
            let chain = Chain::Ethereum(id);
            let coin = implementation(chain.family()).coin_symbol(chain);
            assert!(coin == "coins" || default_for(chain).is_some(), "{coin}");
        }
    }
}
