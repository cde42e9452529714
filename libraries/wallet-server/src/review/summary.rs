//! The decoded contents of a batch, for review hooks and events.

use quorate_policy::amount::Amount;
use quorate_policy::chain::Asset;
use quorate_policy::spending::AssetList;
use quorate_policy::transaction::Transfer;
use serde::Serialize;

use super::payloads::Payload;

/// One transaction or message. Amounts are decimal integers in base units, below 2^256.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PayloadSummary {
    /// The chain. For a message that names none, this is a listed chain of its family.
    pub chain: String,
    /// The transaction summary, in lines of printable ASCII.
    pub lines: Vec<String>,
    /// The payments, allowances and calls.
    pub transfers: Vec<TransferSummary>,
    /// The known outflow of each asset. That of the coin includes the highest fee and the rent.
    pub totals: Vec<AssetTotal>,
}

/// One payment, allowance or call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TransferSummary {
    /// The kind, as a policy names it, such as `transfer` or `erc20_approve`.
    pub kind: String,
    /// The asset.
    pub asset: String,
    /// The account that is debited.
    pub from: String,
    /// The recipient, token account, spender or called contract.
    pub to: String,
    /// The amount.
    pub amount: String,
    /// The function selector of a `contract_call`.
    pub selector: Option<String>,
}

/// The outflow of one asset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AssetTotal {
    /// The asset.
    pub asset: String,
    /// The amount.
    pub amount: String,
    /// The asset's symbol, unless it is a token without an `[[asset]]`.
    pub symbol: Option<String>,
    /// The asset's decimals, if it has a symbol.
    pub decimals: Option<u8>,
}

/// The parts of a payload that no limit covers, which its approver must check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UncheckedParts {
    /// Whether it has a call, an instruction or typed data of unknown effect.
    pub has_unknown_effect: bool,
    /// The bytes after the arguments of its call, in hexadecimal.
    pub call_suffix: Option<String>,
    /// The assets without a limit that it spends.
    pub unlisted_assets: Vec<String>,
}

impl PayloadSummary {
    pub(super) fn new(payload: &Payload, assets: &AssetList) -> Self {
        let total = |(asset, amount): (&Asset, &Amount)| {
            let (symbol, decimals) = assets.unit(payload.chain, *asset).unzip();
            AssetTotal {
                asset: asset.to_string(),
                amount: amount.to_string(),
                symbol: symbol.map(str::to_owned),
                decimals,
            }
        };
        Self {
            chain: payload.chain.to_string(),
            lines: payload.lines.clone(),
            transfers: payload.transfers.iter().map(TransferSummary::new).collect(),
            totals: payload.totals.iter().map(total).collect(),
        }
    }
}

impl TransferSummary {
    fn new(transfer: &Transfer) -> Self {
        Self {
            kind: transfer.kind.to_string(),
            asset: transfer.asset.to_string(),
            from: transfer.from.to_string(),
            to: transfer.to.to_string(),
            amount: transfer.amount.to_string(),
            selector: transfer.selector.map(|selector| selector.to_string()),
        }
    }
}
