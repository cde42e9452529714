//! The asset, amount, recipient and fee cap of a transfer: their conversion from text and their
//! validation.

use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::chains::context::entries::AssetEntry;
use crate::chains::payload::TransferIntent;
use crate::chains::token_address;
use crate::chains::types::{Address, Asset, Chain, Kind, Misspelt};
use crate::rules::deposit::sweep::is_payment;
use crate::rules::deposit::{SenderError, resolve_selector};
use crate::rules::document::relayer::relayer_of;
use crate::rules::document::units::Units;
use crate::rules::document::units::format::{network_unit, network_unit_among};
use crate::rules::document::units::written::{UnitError, WrittenAmount};
use crate::rules::document::{Document, Wallet};

/// Error for a transfer that its wallet's chain cannot pay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The chain's family has no transfers.
    #[error("transfers are not supported on {0}; submit a raw transaction")]
    Unsupported(Chain),
    /// The asset belongs to another family.
    #[error("the asset does not exist on {0}; check the wallet and the asset")]
    Asset(Chain),
    /// The recipient belongs to another family or network.
    #[error("the recipient is not an address on {0}; check the wallet and the recipient")]
    Recipient(Chain),
    /// The recipient is the sender.
    #[error("the recipient is the sending address; check the wallet and the recipient")]
    SelfPayment,
    /// The chain has no memos.
    #[error("transfers on {0} cannot have a memo; remove it")]
    Memo(Chain),
    /// The chain cannot pay this amount.
    #[error("invalid amount: {0}")]
    Amount(&'static str),
    /// The stated amount does not mean the transfer's asset and amount.
    #[error(
        "the amount {0:?} does not match the transfer's asset and base units under this policy; check the asset's name and decimals"
    )]
    StatedAmount(String),
}

/// Error converting text into a transfer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PrepareError {
    /// The policy has no such wallet or deposit address.
    #[error(transparent)]
    Wallet(#[from] SenderError),
    /// The wallet has no relayer.
    #[error("wallet {0} has no relayer; add it to a [[relayer]] of the policy")]
    NoRelayer(WalletId),
    /// The amount has no single meaning.
    #[error("invalid amount: {0}")]
    Amount(UnitError),
    /// The fee cap is not an amount of the native coin.
    #[error("invalid fee cap: {0}")]
    FeeCap(UnitError),
    /// The recipient is not an address.
    #[error("invalid recipient: {0}")]
    Recipient(Misspelt<Address>),
    /// The wallet's chain cannot pay the transfer.
    #[error(transparent)]
    Invalid(#[from] TransferError),
}

/// A transfer with the fields that its intent takes from the wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The wallet's chain.
    pub chain: Chain,
    /// The wallet's key.
    pub key_id: [u8; 32],
    /// The transfer, without a memo or an authorization.
    pub transfer: TransferIntent,
}

/// Converts a wallet selector, an amount such as `25 USDC`, a recipient and a fee cap (empty for
/// the default) into a transfer.
///
/// # Errors
/// [`PrepareError`].
pub fn prepare(
    document: &Document,
    wallet: &str,
    amount: &str,
    recipient: &str,
    fee_cap: &str,
) -> Result<Prepared, PrepareError> {
    let Wallet { ref id, chain, key_id, .. } = *resolve_selector(document, wallet, &[])?.wallet;
    relayer_of(document, wallet).ok_or_else(|| PrepareError::NoRelayer(id.clone()))?;
    let (asset, base_units) =
        resolve_amount(document.assets(), chain, amount).map_err(PrepareError::Amount)?;
    let fee_cap = (!fee_cap.is_empty()).then(|| resolve_fee(document, chain, fee_cap));
    let transfer = TransferIntent {
        asset,
        amount: base_units,
        stated_amount: amount.to_owned(),
        recipient: match Address::read(recipient) {
            Ok(address) | Err(Misspelt::Case(address)) => address,
            Err(error) => return Err(PrepareError::Recipient(error)),
        },
        memo: String::new(),
        fee_cap: fee_cap.transpose().map_err(PrepareError::FeeCap)?,
        authorization: Vec::new(),
    };
    check_transfer(Some(document.assets()), chain, &transfer)?;
    Ok(Prepared { chain, key_id, transfer })
}

/// Returns the highest fee of one attempt, in base units of the native coin.
#[must_use]
pub fn fee_cap(wallet: &Wallet, transfer: &TransferIntent) -> Amount {
    transfer.fee_cap.unwrap_or_else(|| default_fee_cap(wallet))
}

pub(crate) fn default_fee_cap(wallet: &Wallet) -> Amount {
    wallet.max_replacement_fee.unwrap_or(wallet.max_fee)
}

/// Checks a transfer against its chain and, if there is one, against the policy's units. Returns
/// its kind and the most rent that it deposits.
pub(crate) fn check_transfer(
    assets: Option<&[AssetEntry]>,
    chain: Chain,
    transfer: &TransferIntent,
) -> Result<(Kind, Amount), TransferError> {
    let TransferIntent { asset, amount, ref stated_amount, recipient, .. } = *transfer;
    let family = chain.implementation();
    let hook = family.transfers().ok_or(TransferError::Unsupported(chain))?;
    let pays = |kind: &&Kind| {
        is_payment(**kind)
            && kind.moves(&asset)
            && token_address(asset).is_none_or(|token| token.is_on(chain))
    };
    let kind = *family.info().kinds.iter().find(pays).ok_or(TransferError::Asset(chain))?;
    if !recipient.is_on(chain) {
        return Err(TransferError::Recipient(chain));
    }
    if !transfer.memo.is_empty() && !family.has_memos() {
        return Err(TransferError::Memo(chain));
    }
    if amount.is_zero() {
        return Err(TransferError::Amount("it must be above zero"));
    }
    if let Some(assets) = assets.filter(|_| !stated_amount.is_empty())
        && resolve_amount(assets, chain, stated_amount) != Ok((asset, amount))
    {
        return Err(TransferError::StatedAmount(stated_amount.clone()));
    }
    Ok((kind, hook.check_transfer(chain, transfer).map_err(TransferError::Amount)?))
}

/// Converts an amount with a symbol, or `N base units of ASSET`.
fn resolve_amount(
    assets: &[AssetEntry],
    chain: Chain,
    text: &str,
) -> Result<(Asset, Amount), UnitError> {
    if let Some((number, asset)) = text.split_once(" base units of ") {
        let parsed = Asset::parse(asset).ok().zip(Amount::parse(number).ok());
        return parsed.ok_or(UnitError::Syntax);
    }
    let written = WrittenAmount::parse(text)?;
    match Units::new(assets, [chain]).resolve(&written, None) {
        Err(unknown @ UnitError::UnknownSymbol { .. }) => {
            let coin = network_unit_among(assets, chain, Asset::Native);
            let is_coin = |(symbol, _): &(&str, u8)| {
                written.symbol().is_some_and(|it| it.eq_ignore_ascii_case(symbol))
            };
            let (symbol, decimals) = coin.filter(is_coin).ok_or(unknown)?;
            Ok((Asset::Native, written.in_unit(symbol, decimals)?))
        }
        result => result,
    }
}

/// Converts an amount of the native coin; a plain integer is in base units.
fn resolve_fee(document: &Document, chain: Chain, text: &str) -> Result<Amount, UnitError> {
    let asset = Asset::Native;
    let unit = network_unit(document, chain, asset);
    let (symbol, decimals) = unit.ok_or(UnitError::Unnamed { asset, chain })?;
    WrittenAmount::parse(text)?.in_unit(symbol, decimals)
}
