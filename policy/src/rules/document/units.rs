//! The names and decimals of assets on a set of chains.

pub mod foreign;
pub mod format;
pub mod written;

use std::collections::{BTreeMap, BTreeSet};

use self::format::in_unit;
use self::written::{UnitError, WrittenAmount};
use super::Document;
use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::chains::context::entries::AssetEntry;
use crate::chains::token_address;
use crate::chains::types::{Asset, Chain};

/// Converts between written amounts and base units for the wallets that an amount applies to.
///
/// A limit is one number of base units on all those wallets' chains, so an asset has a unit only if
/// its name and decimals are the same on all of them.
#[derive(Clone, Debug)]
pub struct Units<'d> {
    assets: &'d [AssetEntry],
    chains: BTreeSet<Chain>,
}

impl<'d> Units<'d> {
    /// The units of these chains' coins and of the named assets on them.
    pub fn new(assets: &'d [AssetEntry], chains: impl IntoIterator<Item = Chain>) -> Self {
        Self { assets, chains: chains.into_iter().collect() }
    }

    /// The units on one chain.
    #[must_use]
    pub fn of_chain(document: &'d Document, chain: Chain) -> Self {
        Self::new(document.assets(), [chain])
    }

    /// The units on the chains of these wallets; `None` means all wallets.
    #[must_use]
    pub fn of_wallets(document: &'d Document, wallets: Option<&BTreeSet<WalletId>>) -> Self {
        let all = document.wallets();
        match wallets {
            Some(ids) => {
                Self::new(document.assets(), ids.iter().filter_map(|id| Some(all.get(id)?.chain)))
            }
            None => Self::new(document.assets(), all.values().map(|wallet| wallet.chain)),
        }
    }

    /// The units that another policy version defines on the same chains.
    #[cfg(not(quorate_node_only))]
    pub(crate) fn with_assets<'o>(&self, assets: &'o [AssetEntry]) -> Units<'o> {
        Units { assets, chains: self.chains.clone() }
    }

    /// Converts a written amount to base units. Without `asset`, the symbol selects it.
    ///
    /// # Errors
    /// [`UnitError`] unless the amount has exactly one meaning.
    pub fn resolve(
        &self,
        written: &WrittenAmount,
        asset: Option<Asset>,
    ) -> Result<(Asset, Amount), UnitError> {
        let asset = match asset {
            Some(asset) => asset,
            None => self.asset_named(written.symbol().ok_or(UnitError::NoAsset)?)?,
        };
        if let Some(amount) = written.base_units() {
            return Ok((asset, amount));
        }
        let (symbol, decimals) = self.unit(asset)?;
        Ok((asset, written.in_unit(symbol, decimals)?))
    }

    /// Returns the asset with this symbol, ignoring case.
    ///
    /// # Errors
    /// [`UnitError`] if no asset or several have it.
    pub fn asset_named(&self, symbol: &str) -> Result<Asset, UnitError> {
        let entries = self.entries().map(|entry| (entry.asset, entry.name.as_str()));
        let coins = self.on_each_chain(Asset::Native);
        let coins = coins.filter_map(|(_, unit)| Some((Asset::Native, unit?.0)));
        let named = entries.chain(coins).filter(|(_, name)| name.eq_ignore_ascii_case(symbol));
        let mut assets = named.map(|(asset, _)| asset);

        let symbol = symbol.escape_default().to_string();
        let Some(first) = assets.next() else {
            return Err(UnitError::UnknownSymbol { symbol });
        };
        match assets.find(|other| *other != first) {
            Some(other) => Err(UnitError::AmbiguousSymbol { symbol, assets: [first, other] }),
            None => Ok(first),
        }
    }

    /// Returns the symbol and the decimals of an asset.
    ///
    /// # Errors
    /// [`UnitError`] if it has none, or different ones on two chains.
    pub fn unit(&self, asset: Asset) -> Result<(&'d str, u8), UnitError> {
        let mut units = self.on_each_chain(asset);
        let (chain, first) = units.next().ok_or(UnitError::NoChain { asset })?;
        match units.find(|(_, unit)| *unit != first) {
            Some((other, _)) => Err(UnitError::SeveralUnits { chains: [chain, other] }),
            None => first.ok_or(UnitError::Unnamed { asset, chain }),
        }
    }

    /// Formats an amount without rounding: `50 SOL`, or `7 base units of spl:…` if the asset has no
    /// unit.
    #[must_use]
    pub fn format(&self, asset: Asset, amount: Amount) -> String {
        in_unit(self.unit(asset).ok(), asset, amount)
    }

    /// Returns the asset's unit on each chain that can have the asset.
    fn on_each_chain(&self, asset: Asset) -> impl Iterator<Item = (Chain, Option<(&'d str, u8)>)> {
        let entries = self.entries().filter(|entry| entry.asset == asset);
        let named: BTreeMap<Chain, (&'d str, u8)> =
            entries.map(|entry| (entry.chain, (entry.name.as_str(), entry.decimals))).collect();

        let token = token_address(asset);
        let chains =
            self.chains.iter().filter(move |chain| token.is_none_or(|at| at.is_on(**chain)));
        chains.map(move |chain| {
            let coin = token.is_none().then(|| chain.coin());
            let coin = coin.map(|coin| (coin.name, coin.decimals));
            (*chain, named.get(chain).copied().or(coin))
        })
    }

    fn entries(&self) -> impl Iterator<Item = &'d AssetEntry> {
        self.assets.iter().filter(|entry| self.chains.contains(&entry.chain))
    }
}
