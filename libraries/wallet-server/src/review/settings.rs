//! The operator's settings, their validation, and the names of limit counters.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Instant;

use bitcoin::hex::DisplayHex as _;
use quorate_core::party::channel::Charge;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Asset, Chain, Family};
use quorate_policy::document::units::written::{UnitError, WrittenAmount};
use quorate_policy::spending::{AssetList, check_limited_asset, wallet_path};
use quorate_policy::time::Period;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::{Reviewer, ReviewerBuilder};

/// The most limits, and the most named assets.
const MAX_ENTRIES: usize = 256;

/// The settings of a [`Reviewer`]. Values have the forms that a policy file uses.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ReviewSettings {
    /// The tables `[[limit]]`, 1 to 256. Chains without one are declined.
    #[serde(rename = "limit")]
    pub limits: Vec<LimitSettings>,
    /// The tables `[[asset]]`, at most 256.
    #[serde(rename = "asset")]
    pub assets: Vec<AssetSettings>,
    /// Whether texts are signed, such as those of `personal_sign`. Default: no.
    pub texts: bool,
    /// Whether a known EVM call with bytes after its arguments is
    /// [`Undecoded`](super::Refusal::Undecoded) instead of declined. Default: no.
    pub call_suffixes: bool,
    /// Whether spending an asset without a limit is [`Undecoded`](super::Refusal::Undecoded) instead
    /// of declined. Default: no.
    pub unlisted_assets: bool,
    /// The path at or below which Bitcoin inputs and change must be. Default: `m`.
    pub bitcoin_path: Option<String>,
}

/// The most of one asset that each wallet may spend in any period of a window.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LimitSettings {
    /// The chain, such as `ethereum:1`, `solana:mainnet` or `bitcoin:mainnet`.
    pub chain: String,
    /// `native`, `erc20:ADDRESS` or `spl:MINT`.
    pub asset: String,
    /// A number and the asset's symbol, such as `0.5 ETH`, or an integer in base units.
    pub amount: String,
    /// The most that [`Reviewer::grant`] raises the limit to. Default: `amount`.
    pub ceiling: Option<String>,
    /// A duration, such as `24h`.
    pub window: String,
}

/// The symbol and decimals of a token, or of the coin of an EVM chain.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AssetSettings {
    /// The chain.
    pub chain: String,
    /// The asset, as in [`LimitSettings::asset`].
    pub asset: String,
    /// The symbol, such as `USDC`.
    pub name: String,
    /// The number of decimals; 0 for an NFT collection.
    pub decimals: u8,
}

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {problem}")]
#[non_exhaustive]
pub struct SettingsError {
    /// The setting, such as `limit[0].window`. Tables are counted from 0.
    pub key: String,
    /// The problem and its remedy.
    pub problem: String,
}

/// A validated limit. Pass `counter` and `amount` to
/// [`Storage::remaining_limit`](crate::Storage::remaining_limit) for a wallet's remainder.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limit {
    /// The chain.
    pub chain: String,
    /// The asset.
    pub asset: String,
    /// The asset's symbol, unless it is a token without an `[[asset]]`.
    pub symbol: Option<String>,
    /// The asset's decimals, if it has a symbol.
    pub decimals: Option<u8>,
    /// The limit in base units.
    pub amount: u128,
    /// The most that one batch can be granted, in base units.
    pub ceiling: u128,
    /// The window, as the settings write it.
    pub window: String,
    /// The window in milliseconds.
    pub window_ms: u64,
    /// The name of the limit counter. It depends only on chain, asset and window.
    pub counter: String,
    pub(super) chain_and_asset: (Chain, Asset),
    /// The end of a replaced limit's last window.
    pub(super) ends_at: Option<Instant>,
}

impl Reviewer {
    /// Validates the settings. A server then calls [`ReviewerBuilder::keep_replaced_limits`].
    ///
    /// # Errors
    /// [`SettingsError`] for the first invalid setting.
    pub fn builder(settings: &ReviewSettings) -> Result<ReviewerBuilder, SettingsError> {
        if !(1..=MAX_ENTRIES).contains(&settings.limits.len()) {
            return Err(invalid("limit", "")(format!("list 1 to {MAX_ENTRIES} limits")));
        }
        let path = wallet_path(settings.bitcoin_path.as_deref().unwrap_or("m"));
        let mut reviewer = Self {
            limits: Vec::new(),
            positions: BTreeMap::new(),
            assets: read_assets(&settings.assets)?,
            signs_texts: settings.texts,
            refers_call_suffixes: settings.call_suffixes,
            refers_unlisted_assets: settings.unlisted_assets,
            bitcoin_path: path.map_err(invalid("bitcoin_path", ""))?,
        };

        for limit in &settings.limits {
            reviewer.add_limit(limit, None)?;
        }
        Ok(ReviewerBuilder(reviewer))
    }

    pub(super) fn add_limit(
        &mut self,
        written: &LimitSettings,
        ends_at: Option<Instant>,
    ) -> Result<(), SettingsError> {
        let table = &format!("limit[{}]", self.limits.len());
        let (chain, asset) = read_chain_and_asset(table, &written.chain, &written.asset)?;
        check_limited_asset(chain, asset).map_err(invalid(table, ".asset"))?;

        let mut listed = self.positions.keys().map(|(listed, _)| *listed);
        if let Some(other) = listed.find(|it| *it != chain && it.shares_transactions_with(chain)) {
            let problem =
                format!("a signature for {chain} is also valid on {other}; list only one");
            return Err(invalid(table, ".chain")(problem));
        }

        let window = Period::parse(&written.window).map_err(invalid(table, ".window"))?;
        if window == Period::ZERO {
            return Err(invalid(table, ".window")("window must be longer than zero"));
        }
        let counter = counter_name(chain, asset, window);
        if self.limits.iter().any(|limit| limit.counter == counter) {
            let problem = "an earlier limit has this chain, asset and window; remove one";
            return Err(invalid(table, "")(problem));
        }

        let unit = self.assets.unit(chain, asset);
        let read =
            |text, field| read_amount(text, (chain, asset), unit).map_err(invalid(table, field));
        let amount = read(written.amount.as_str(), ".amount")?;
        let ceiling = read(written.ceiling.as_deref().unwrap_or(&written.amount), ".ceiling")?;
        if ceiling < amount {
            return Err(invalid(table, ".ceiling")("ceiling is below amount; raise or remove it"));
        }

        let limit = Limit {
            chain: chain.to_string(),
            asset: asset.to_string(),
            symbol: unit.map(|(symbol, _)| symbol.to_owned()),
            decimals: unit.map(|(_, decimals)| decimals),
            amount,
            ceiling,
            window: written.window.clone(),
            window_ms: window.as_ms(),
            counter,
            chain_and_asset: (chain, asset),
            ends_at,
        };
        self.positions.entry((chain, asset)).or_default().push(self.limits.len());
        self.limits.push(limit);
        Ok(())
    }
}

impl Limit {
    /// Builds one charge from the conflict key and the amount of each payload.
    pub(super) fn charge(&self, parts: &[(Option<[u8; 32]>, Amount)]) -> Charge {
        let sum = parts.iter().fold(Amount::ZERO, |sum, (_, amount)| sum.saturating_add(*amount));
        let charge = Charge::new(&self.counter, saturating_u128(sum), self.amount, self.window_ms);
        parts.iter().fold(charge, |charge, (conflict_key, amount)| match conflict_key {
            Some(key) => charge.with_conflict_key(*key, saturating_u128(*amount)),
            None => charge,
        })
    }
}

fn invalid<E: Display>(table: &str, field: &str) -> impl FnOnce(E) -> SettingsError {
    move |problem| SettingsError { key: [table, field].concat(), problem: problem.to_string() }
}

fn read_assets(entries: &[AssetSettings]) -> Result<AssetList, SettingsError> {
    if entries.len() > MAX_ENTRIES {
        return Err(invalid("asset", "")(format!("list at most {MAX_ENTRIES} assets")));
    }
    let mut assets = AssetList::default();
    for (index, entry) in entries.iter().enumerate() {
        let table = &format!("asset[{index}]");
        let asset = read_chain_and_asset(table, &entry.chain, &entry.asset)?;
        assets.add(asset, &entry.name, entry.decimals).map_err(invalid(table, ""))?;
    }
    Ok(assets)
}

fn read_chain_and_asset(
    table: &str,
    chain: &str,
    asset: &str,
) -> Result<(Chain, Asset), SettingsError> {
    let chain = Chain::parse(chain).map_err(invalid(table, ".chain"))?;
    if ![Family::Bitcoin, Family::Ethereum, Family::Solana].contains(&chain.family()) {
        let problem = "the server cannot decode this chain; use an EVM chain, Solana or Bitcoin";
        return Err(invalid(table, ".chain")(problem));
    }
    Ok((chain, Asset::read(asset).map_err(invalid(table, ".asset"))?))
}

fn read_amount(
    text: &str,
    (chain, asset): (Chain, Asset),
    unit: Option<(&str, u8)>,
) -> Result<u128, String> {
    let written = WrittenAmount::parse(text).map_err(|error| error.to_string())?;
    let amount = match unit.map(|(symbol, decimals)| written.in_unit(symbol, decimals)) {
        Some(Err(error @ UnitError::WrongSymbol { .. }))
            if matches!(chain, Chain::Ethereum(2..)) =>
        {
            return Err(format!("{error}, or name the asset with `[[asset]]`"));
        }
        Some(amount) => amount.map_err(|error| error.to_string())?,
        None => written.base_units().ok_or_else(|| {
            format!("{asset} has no symbol; add an `[[asset]]`, or write an integer in base units")
        })?,
    };

    // Larger charges saturate at the maximum, so that must exceed every limit.
    match saturating_u128(amount) {
        u128::MAX => Err("amount is too large; write less than 2^128 - 1 base units".to_owned()),
        amount => Ok(amount),
    }
}

fn saturating_u128(amount: Amount) -> u128 {
    match amount.to_be_bytes().split_last_chunk() {
        Some((high, low)) if high == [0; 16] => u128::from_be_bytes(*low),
        _ => u128::MAX,
    }
}

/// Names a counter in at most 64 bytes, which is too few for a token's address. Ledgers store the
/// name, so another form would reset every wallet's limits.
fn counter_name(chain: Chain, asset: Asset, window: Period) -> String {
    if asset == Asset::Native {
        return format!("{chain}/native/{window}");
    }
    let hash = Sha256::digest(asset.to_string());
    format!("{chain}/{:.24}/{window}", hash.as_slice().to_lower_hex_string())
}
