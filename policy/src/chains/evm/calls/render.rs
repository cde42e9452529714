//! Renders the lines of calls. Every party renders them and compares the result, so the wording of
//! a released summary version must not change.
//!
//! The *summary* is the text that approvers read and sign.

use crate::base::amount::{Amount, decimal};
use crate::base::time::{MAX_INSTANT_MS, format_utc};
use crate::chains::context::{DecodeContext, SummaryVersion};
use crate::chains::evm::networks;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Address, Asset, Chain, Kind};

const ETHER: &str = "ETH";
/// Decimals of the coin.
const COIN_DECIMALS: u8 = 18;
/// Decimals of a gas price in gwei.
const GWEI_DECIMALS: u8 = 9;
/// The bytes of calldata in one line.
const DATA_PER_LINE: usize = 64;

/// The name of a chain's coin in a summary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NativeUnit<'a>(&'a str);

impl<'a> NativeUnit<'a> {
    /// Version 1 calls every coin ETH. Version 2 uses the policy's name, or else the network's.
    pub(super) fn new(chain_id: u64, context: &DecodeContext<'a>) -> Self {
        if context.version == SummaryVersion::V1 {
            return Self(ETHER);
        }
        let named = context.policy.and_then(|policy| {
            let mut entries = policy.assets.iter();
            entries.find(|entry| {
                entry.chain == Chain::Ethereum(chain_id) && entry.asset == Asset::Native
            })
        });
        Self(named.map_or_else(|| networks::coin(chain_id), |entry| entry.name.as_str()))
    }

    /// Formats an amount in base units and in coins.
    pub(crate) fn amount(self, amount: Amount) -> String {
        let base_unit = if self.0 == ETHER { "wei" } else { "base units" };
        format!("{amount} {base_unit} ({} {})", decimal(amount, COIN_DECIMALS), self.0)
    }

    /// Formats the price of one unit of gas.
    pub(crate) fn gas_price(self, price: Amount) -> String {
        if self.0 == ETHER {
            format!("{} gwei", decimal(price, GWEI_DECIMALS))
        } else {
            format!("{price} base units")
        }
    }
}

/// The facts of a token call that its transfer does not hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenNotes<'n> {
    pub(super) called: Address,
    /// Whether ERC-721 has the same function, in which the number is an id.
    pub(super) may_be_erc721: bool,
    /// The period in which an allowance can be used.
    pub(super) period: &'n str,
}

/// The period of an allowance without an expiry.
pub(super) const ANY_TIME: &str = "at any time";

/// Renders a payment or an allowance.
pub(super) fn transfer(transfer: &Transfer, notes: TokenNotes<'_>, unit: NativeUnit<'_>) -> String {
    let Transfer { kind, asset, from, to, amount, .. } = transfer;
    let TokenNotes { called, may_be_erc721, period } = notes;
    let Asset::Erc20(token) = asset else {
        return format!("transfer {} from {from} to {to}", unit.amount(*amount));
    };

    let token = Address::Ethereum(*token);
    let or_single = if may_be_erc721 {
        format!(" (or number {amount}, if it is a collection of single tokens)")
    } else {
        String::new()
    };

    if *kind == Kind::Erc20Approve {
        format!(
            "approve: {to} may take {} of token {token}{or_single} {period}, by a call of {called} from {from}; counted as spent",
            allowance_text(*amount),
        )
    } else {
        format!("transfer {amount} base units of token {token}{or_single} from {from} to {to}")
    }
}

/// Renders the heading of a call of unknown effect.
pub(super) fn unknown_call(transfer: &Transfer, len: usize, unit: NativeUnit<'_>) -> String {
    let Transfer { from, to, amount, .. } = transfer;
    format!(
        "call {to} with {} from {from} and {len} bytes of data, whose effect is not known here",
        unit.amount(*amount)
    )
}

/// Renders raw data in hexadecimal.
pub(crate) fn data(data: &[u8]) -> impl Iterator<Item = String> {
    data.chunks(DATA_PER_LINE).enumerate().map(|(line, bytes)| {
        format!("data from byte {}: {}", line.saturating_mul(DATA_PER_LINE), hex::encode(bytes))
    })
}

/// Renders an allowance.
pub(crate) fn allowance_text(amount: Amount) -> String {
    if amount == Amount::MAX { "everything".to_owned() } else { format!("{amount} base units") }
}

/// Renders the period of a Permit2 allowance. Permit2 replaces an expiration of 0 with the time of
/// the current block (Uniswap/permit2, `src/libraries/Allowance.sol`).
pub(crate) fn permit2_expiry(expiration: Amount) -> String {
    match expiration.to_u64().and_then(|seconds| seconds.checked_mul(1000)) {
        Some(0) => "only in the block that includes it".to_owned(),
        Some(ms) if ms <= MAX_INSTANT_MS => format!("until {}", format_utc(ms)),
        _ => ANY_TIME.to_owned(),
    }
}
