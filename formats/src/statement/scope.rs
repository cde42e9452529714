//! The wallet, asset and period of a statement.

use quorate_policy::{
    chain::{Asset, Chain},
    document::{
        Document,
        units::{Units, format::network_unit},
    },
    wallet_selector::WalletSelector,
};

use super::{Period, Zone};

/// The reason why a statement cannot be made as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScopeError {
    /// The month is not `YYYY-MM`.
    #[error("the month is invalid; write it as 2026-12")]
    Month,
    /// A day is not `YYYY-MM-DD`.
    #[error("the date is invalid; write it as 2026-12-31")]
    Date,
    /// A time is not in the form of RFC 3339, or has no offset.
    #[error("the time is invalid; write it with its offset, as 2026-12-31T23:59:59+09:00")]
    Time,
    /// The text is neither a name of the IANA database nor an offset.
    #[error(
        "the time zone is unknown; write a name such as Asia/Tokyo, or an offset such as +09:00"
    )]
    TimeZone,
    /// The period does not end after its start.
    #[error("the period is empty; its end must come after its start")]
    EmptyPeriod,
    /// The wallet is neither `ID` nor `ID/7`.
    #[error("the wallet is invalid; write its id, or ID/7 for its deposit address 7")]
    Wallet,
    /// The wallet has no chain.
    #[error("the wallet is not in the policy and has no rows of this asset; check its id")]
    UnknownWallet,
    /// The text names no asset of the wallet's chain, or several.
    #[error(
        "the asset is unknown or ambiguous on the wallet's chain; write its symbol, `native`, or the token as in the policy"
    )]
    Asset,
}

impl ScopeError {
    /// Returns the input at fault.
    #[must_use]
    pub const fn field(self) -> &'static str {
        match self {
            Self::Month => "month",
            Self::Date | Self::Time | Self::EmptyPeriod => "period",
            Self::TimeZone => "time_zone",
            Self::Wallet | Self::UnknownWallet => "wallet",
            Self::Asset => "asset",
        }
    }
}

/// The selection of a statement's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementScope {
    /// `ID` for all addresses of a wallet, or `ID/7` for one deposit address.
    pub wallet: String,
    /// The asset.
    pub asset: Asset,
    /// The wallet's chain; `None` if the policy no longer has the wallet.
    pub chain: Option<Chain>,
    /// The period.
    pub period: Period,
    /// The time zone in which days are shown.
    pub zone: Zone,
}

impl StatementScope {
    /// Reads a wallet, and an asset given by its symbol or in the policy's notation. The zone is UTC.
    ///
    /// # Errors
    /// [`ScopeError::Wallet`] or [`ScopeError::Asset`].
    pub fn resolve(
        policy: &Document,
        wallet: &str,
        asset: &str,
        period: Period,
    ) -> Result<Self, ScopeError> {
        let Ok(WalletSelector { wallet: id, to_child: None, .. }) = WalletSelector::parse(wallet)
        else {
            return Err(ScopeError::Wallet);
        };
        let in_policy = policy.wallets().values().find(|wallet| wallet.id.as_str() == id);
        let chain = in_policy.map(|wallet| wallet.chain);
        let asset = read_asset(policy, chain, asset).ok_or(ScopeError::Asset)?;
        Ok(Self { wallet: wallet.to_owned(), asset, chain, period, zone: Zone::UTC })
    }

    /// Returns the asset's symbol, if it has one, and its notation in the policy.
    #[must_use]
    pub fn asset_names(&self, policy: &Document) -> Vec<String> {
        let unit = match self.chain {
            Some(chain) => network_unit(policy, chain, self.asset),
            None => Units::of_wallets(policy, None).unit(self.asset).ok(),
        };
        match unit {
            Some((symbol, _)) => vec![symbol.to_owned(), self.asset.to_string()],
            None => vec![self.asset.to_string()],
        }
    }

    /// Returns a file name that is safe in a header and on every file system.
    pub fn file_name(&self, unit: &str) -> String {
        let day = |ms| self.zone.day(ms);
        let days = self.period.start_ms().into_iter().chain(self.period.last_ms()).map(day);
        let words = ["statement", &self.wallet, unit].map(str::to_owned).into_iter().chain(days);
        let name = Vec::from_iter(words).join("_");
        name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-") + ".csv"
    }
}

/// Reads an asset in the policy's notation, or by its symbol.
fn read_asset(policy: &Document, chain: Option<Chain>, text: &str) -> Option<Asset> {
    let units = match chain {
        Some(chain) => Units::of_chain(policy, chain),
        None => Units::of_wallets(policy, None),
    };
    if let Ok(asset) = Asset::read(text).or_else(|_| units.asset_named(text)) {
        return Some(asset);
    }
    // Statements show an EVM coin under its network's symbol, so that must select it too.
    let (symbol, _) = network_unit(policy, chain?, Asset::Native)?;
    symbol.eq_ignore_ascii_case(text).then_some(Asset::Native)
}
