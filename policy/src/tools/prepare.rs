//! Converts the text that a person has typed into a transfer.

use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::chains::pasted::{PasteError, PastedAddress, parse_bare};
use crate::chains::payload::TransferIntent;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::deposit::{SenderError, resolve_selector};
use crate::rules::document::relayer::relayer_of;
use crate::rules::document::units::format::network_unit;
use crate::rules::document::units::written::{UnitError, WrittenAmount};
use crate::rules::document::{Document, Wallet};
use crate::rules::transfers::terms::{TransferError, check_transfer, resolve_amount};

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
    /// The recipient is not an address for this transfer.
    #[error("invalid recipient: it {0}")]
    Recipient(#[from] PasteError),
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
        recipient: parse_bare(recipient)?,
        memo: String::new(),
        fee_cap: fee_cap.transpose().map_err(PrepareError::FeeCap)?,
        authorization: Vec::new(),
    };

    check_transfer(Some(document.assets()), chain, &transfer)?;
    Ok(Prepared { chain, key_id, transfer })
}

/// Returns the bare address of a pasted recipient, if the text agrees with a transfer's wallet and
/// amount.
///
/// # Errors
/// [`PrepareError`].
pub fn pasted_recipient(
    document: &Document,
    wallet: &str,
    amount: &str,
    recipient: &PastedAddress,
) -> Result<Address, PrepareError> {
    let chain = resolve_selector(document, wallet, &[])?.wallet.chain;
    // A sweep of the whole balance has no amount yet.
    if amount.to_ascii_lowercase().starts_with("all") {
        return Ok(recipient.recipient(chain, None)?);
    }

    let (asset, paid) =
        resolve_amount(document.assets(), chain, amount).map_err(PrepareError::Amount)?;
    Ok(match network_unit(document, chain, asset) {
        Some(unit) => recipient.recipient_in_unit(chain, (asset, paid), unit)?,
        None => recipient.recipient(chain, Some((asset, paid)))?,
    })
}

/// Converts an amount of the native coin; a plain integer is in base units.
fn resolve_fee(document: &Document, chain: Chain, text: &str) -> Result<Amount, UnitError> {
    let asset = Asset::Native;
    let unit = network_unit(document, chain, asset);
    let (symbol, decimals) = unit.ok_or(UnitError::Unnamed { asset, chain })?;
    WrittenAmount::parse(text)?.in_unit(symbol, decimals)
}
