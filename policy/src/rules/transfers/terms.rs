//! Validates the asset, amount, recipient and fee cap of a transfer.
//!
//! A transfer has its amount in base units, and may also carry the *stated amount* that its
//! initiator wrote, such as `3 ETH`. Both must agree under the policy's decimals. *Rent* is the
//! deposit that Solana requires for a new account.

use crate::base::amount::Amount;
use crate::chains::context::entries::AssetEntry;
use crate::chains::payload::TransferIntent;
use crate::chains::token_address;
use crate::chains::types::{Asset, Chain, Kind};
use crate::rules::deposit::sweep::is_payment;
use crate::rules::document::Wallet;
use crate::rules::document::units::Units;
use crate::rules::document::units::format::network_unit_among;
use crate::rules::document::units::written::{UnitError, WrittenAmount};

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

/// Returns the highest fee of one attempt, in base units of the native coin.
#[must_use]
pub fn fee_cap(wallet: &Wallet, transfer: &TransferIntent) -> Amount {
    transfer.fee_cap.unwrap_or_else(|| default_fee_cap(wallet))
}

/// Returns the fee cap of a transfer that states none.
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
    if assets.is_some_and(|assets| !means_stated_amount(assets, chain, transfer)) {
        return Err(TransferError::StatedAmount(stated_amount.clone()));
    }
    Ok((kind, hook.check_transfer(chain, transfer).map_err(TransferError::Amount)?))
}

/// Returns whether a transfer's asset and amount are those that its initiator wrote, in these units.
#[must_use]
pub fn means_stated_amount(assets: &[AssetEntry], chain: Chain, transfer: &TransferIntent) -> bool {
    let stated = &transfer.stated_amount;
    stated.is_empty()
        || resolve_amount(assets, chain, stated) == Ok((transfer.asset, transfer.amount))
}

/// Converts an amount with a symbol, or `N base units of ASSET`.
pub(crate) fn resolve_amount(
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
                written.symbol().is_some_and(|stated| stated.eq_ignore_ascii_case(symbol))
            };
            let (symbol, decimals) = coin.filter(is_coin).ok_or(unknown)?;
            Ok((Asset::Native, written.in_unit(symbol, decimals)?))
        }
        result => result,
    }
}
