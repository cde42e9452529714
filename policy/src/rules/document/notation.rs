//! Reads the values that people can write in several ways: amounts with units, timestamps with
//! offsets, and labels in any script.

use std::collections::{BTreeMap, BTreeSet};

use super::Wallet;
use super::check::Placed;
use super::units::Units;
use super::units::written::{UnitError, WrittenAmount};
use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::context::entries::AssetEntry;
use crate::chains::types::{Asset, Chain};

/// The parts of a document that define the units of its amounts.
#[derive(Debug, Default)]
pub(super) struct AmountContext {
    /// `None` in a restriction. It outlives policy versions, so its meaning must not depend on one.
    assets: Option<Vec<AssetEntry>>,
    wallets: BTreeMap<WalletId, Chain>,
    chains: BTreeSet<Chain>,
}

impl AmountContext {
    /// The context of a restriction, which accepts only base units.
    pub(super) fn base_units() -> Self {
        Self::default()
    }

    pub(super) fn new(assets: &[Placed<AssetEntry>]) -> Self {
        let assets = assets.iter().map(|placed| placed.value.clone());
        Self { assets: Some(assets.collect()), ..Self::default() }
    }

    pub(super) fn add_wallets(&mut self, wallets: &[Placed<Wallet>]) {
        for Placed { value, .. } in wallets {
            self.wallets.insert(value.id.clone(), value.chain);
            self.chains.insert(value.chain);
        }
    }

    /// The units on these chains.
    pub(super) fn on(&self, chains: impl IntoIterator<Item = Chain>) -> Option<Units<'_>> {
        Some(Units::new(self.assets.as_deref()?, chains))
    }

    /// The units on the chains of these wallets; `None` means all wallets.
    pub(super) fn of(&self, wallets: Option<&BTreeSet<WalletId>>) -> Option<Units<'_>> {
        match wallets {
            Some(named) => self.on(named.iter().filter_map(|id| self.wallets.get(id)).copied()),
            None => self.on(self.chains.iter().copied()),
        }
    }
}

/// Reads an amount in base units. A unit is accepted only with `units`, and only if the amount is
/// known to be of one `asset`.
pub(super) fn read_amount(
    value: &Value<'_, '_>,
    units: Option<&Units<'_>>,
    asset: Option<Asset>,
    problems: &mut Problems<'_>,
) -> Option<Amount> {
    let written = value.parsed(problems, WrittenAmount::parse)?;
    if let Some(amount) = written.base_units() {
        return Some(amount);
    }

    let Some(units) = units else {
        let message =
            "amounts in a restriction are integers in base units; `quorate tighten` converts units";
        return value.fault(message, problems);
    };
    let Some(asset) = asset else {
        let message =
            "an amount with a unit applies to exactly one asset; name it in `asset` beside it";
        return value.fault(message, problems);
    };

    match units.resolve(&written, Some(asset)) {
        Ok((_, amount)) => Some(amount),
        // These may only be the consequence of an invalid wallet or asset, which is reported.
        Err(UnitError::NoChain { .. } | UnitError::Unnamed { .. }) if !problems.is_empty() => None,
        Err(error) => value.fault(error.to_string(), problems),
    }
}

/// The asset of a set that has exactly one.
pub(super) fn only(assets: Option<&BTreeSet<Asset>>) -> Option<Asset> {
    assets.filter(|assets| assets.len() == 1)?.first().copied()
}
