//! The effect of well-known typed data. It is shown, matched and counted like a transaction with
//! the same effect.
//!
//! | typed data | becomes |
//! |---|---|
//! | `SafeTx` of a Safe | the transfers, approvals and calls that the Safe would make, alone or in a batch |
//! | `Permit` of ERC-2612 and of DAI; all permits of Permit2 | [`Kind::Erc20Approve`] of the whole amount |
//! | `TransferWithAuthorization`, `ReceiveWithAuthorization` (ERC-3009) | [`Kind::Erc20Transfer`] |
//! | anything else | [`Kind::TypedData`], for which a rule must name contract and type |
//!
//! A contract accepts signatures only for its exact type string. So a type that differs from these
//! in any way has no such effect, whatever its name.

use super::safe;
use super::typed::{Struct, TypedData, Value};
use crate::amount::Amount;
use crate::chain::{Address, Asset, Kind};
use crate::chains::evm::decoder::{self, PERMIT2};
use crate::message::Refusal;
use crate::time::{MAX_INSTANT_MS, format_utc};
use crate::transaction::{self, Caveats, Transfer};

const SAFE_TX: &str = "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)";
const PERMIT: &str =
    "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)";
const DAI_PERMIT: &str =
    "Permit(address holder,address spender,uint256 nonce,uint256 expiry,bool allowed)";
const TRANSFER: &str = "TransferWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)";
const RECEIVE: &str = "ReceiveWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)";

/// The types that Permit2 accepts: complete ones, then prefixes of those that add a witness field
/// of any type.
const PERMIT2_TYPES: [&str; 4] = [
    "PermitSingle(PermitDetails details,address spender,uint256 sigDeadline)PermitDetails(address token,uint160 amount,uint48 expiration,uint48 nonce)",
    "PermitBatch(PermitDetails[] details,address spender,uint256 sigDeadline)PermitDetails(address token,uint160 amount,uint48 expiration,uint48 nonce)",
    "PermitTransferFrom(TokenPermissions permitted,address spender,uint256 nonce,uint256 deadline)TokenPermissions(address token,uint256 amount)",
    "PermitBatchTransferFrom(TokenPermissions[] permitted,address spender,uint256 nonce,uint256 deadline)TokenPermissions(address token,uint256 amount)",
];
const PERMIT2_PREFIXES: [&str; 2] = [
    "PermitWitnessTransferFrom(TokenPermissions permitted,address spender,uint256 nonce,uint256 deadline,",
    "PermitBatchWitnessTransferFrom(TokenPermissions[] permitted,address spender,uint256 nonce,uint256 deadline,",
];

/// The transfers and the summary lines.
pub(super) type Effect = (Vec<Transfer>, Vec<String>);

/// Returns the effect of the wallet's signature over `data`.
pub(super) fn of(
    data: &TypedData,
    wallet: Address,
    caveats: &mut Caveats,
) -> Result<Effect, transaction::Refusal> {
    let contract = Address::Ethereum(data.contract);
    let message = &data.message;
    let known = match data.type_text.as_str() {
        SAFE_TX => return safe::confirmation(data, caveats),
        PERMIT => permit(message, data.contract),
        DAI_PERMIT => dai_permit(message, data.contract),
        TRANSFER | RECEIVE => authorization(message, data.contract),
        _ if data.contract == PERMIT2 => permit2(data, wallet, caveats),
        _ => {
            let transfer =
                new_transfer(Kind::TypedData, Asset::Native, (wallet, contract), Amount::ZERO);
            return Ok((vec![transfer], [data.heading(), data.fields()].concat()));
        }
    };
    // A permit without transfers would need no rule.
    let (transfers, lines) = known
        .filter(|(transfers, _)| !transfers.is_empty())
        .ok_or_else(|| Refusal::Permit { name: data.name.clone() })?;
    Ok((transfers, [lines, data.heading(), data.fields()].concat()))
}

const fn new_transfer(
    kind: Kind,
    asset: Asset,
    ends: (Address, Address),
    amount: Amount,
) -> Transfer {
    Transfer { kind, asset, from: ends.0, to: ends.1, amount, instruction: 0, selector: None }
}

/// Renders a Unix time in seconds.
fn instant(seconds: Amount) -> String {
    let ms = seconds.to_u64().and_then(|seconds| seconds.checked_mul(1000));
    match ms.filter(|ms| *ms <= MAX_INSTANT_MS) {
        Some(ms) => format_utc(ms),
        None => "the end of time".to_owned(),
    }
}

/// Builds an allowance. `used` is the deadline of the permit, `lasts` the duration of the
/// allowance.
fn allowance(
    token: [u8; 20],
    (owner, spender): (Address, Address),
    amount: Amount,
    (used, lasts): (&str, &str),
) -> (Transfer, String) {
    let asset = Asset::Erc20(token);
    let transfer = new_transfer(Kind::Erc20Approve, asset, (owner, spender), amount);
    let line = format!(
        "permit: {spender} may take {} of token {} from {owner} {lasts}; it can be used until {used}, and counts as spent",
        decoder::allowance_text(amount),
        Address::Ethereum(token)
    );
    (transfer, line)
}

fn permit(message: &Struct, token: [u8; 20]) -> Option<Effect> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let ends = (account("owner")?, account("spender")?);
    let used = instant(message.amount("deadline")?);
    let (transfer, line) =
        allowance(token, ends, message.amount("value")?, (&used, "at any time after"));
    Some((vec![transfer], vec![line]))
}

fn dai_permit(message: &Struct, token: [u8; 20]) -> Option<Effect> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let ends = (account("holder")?, account("spender")?);
    let amount = match message.get("allowed")? {
        Value::Bool(true) => Amount::MAX,
        _ => Amount::ZERO,
    };
    // For DAI, 0 means no expiry.
    let expiry = message.amount("expiry")?;
    let expiry = if expiry.is_zero() { Amount::MAX } else { expiry };
    let (transfer, line) = allowance(token, ends, amount, (&instant(expiry), "at any time after"));
    Some((vec![transfer], vec![line]))
}

/// Decodes an ERC-3009 transfer, which anybody, or only its recipient, may submit to the token.
fn authorization(message: &Struct, token: [u8; 20]) -> Option<Effect> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let (from, to) = (account("from")?, account("to")?);
    let amount = message.amount("value")?;
    let transfer = new_transfer(Kind::Erc20Transfer, Asset::Erc20(token), (from, to), amount);
    let line = format!(
        "transfer {amount} base units of token {} from {from} to {to}, which can be sent from {} until {}",
        Address::Ethereum(token),
        instant(message.amount("validAfter")?),
        instant(message.amount("validBefore")?),
    );
    Some((vec![transfer], vec![line]))
}

/// Decodes a Permit2 permit. Returns `None` for any other type at that address.
fn permit2(data: &TypedData, wallet: Address, caveats: &mut Caveats) -> Option<Effect> {
    let text = data.type_text.as_str();
    let begins = |beginning: &&str| text.starts_with(*beginning);
    let with_witness = PERMIT2_PREFIXES.iter().any(begins);
    (PERMIT2_TYPES.contains(&text) || with_witness).then_some(())?;
    let message = &data.message;
    let spender = Address::Ethereum(message.account("spender")?);
    // Decide by type, not by field names: the spender chooses the name of a witness field.
    let is_lasting = matches!(data.name.as_str(), "PermitSingle" | "PermitBatch");
    caveats.is_one_time = !is_lasting;
    let (permitted, deadline) =
        if is_lasting { ("details", "sigDeadline") } else { ("permitted", "deadline") };
    let used = instant(message.amount(deadline)?);
    let one = |value: &Value| {
        let Value::Struct(details) = value else {
            return None;
        };
        let amount = details.amount("amount")?;
        let lasts = match details.amount("expiration") {
            Some(end) => format!("until {}", instant(end)),
            None => "once".to_owned(),
        };
        let amount = if is_lasting { decoder::permit2_allowance(amount) } else { amount };
        Some(allowance(details.account("token")?, (wallet, spender), amount, (&used, &lasts)))
    };
    let all: Option<Vec<(Transfer, String)>> = match message.get(permitted)? {
        Value::List(items) => items.iter().map(one).collect(),
        single => Some(vec![one(single)?]),
    };
    let numbered = all?.into_iter().enumerate();
    Some(
        numbered
            .map(|(instruction, (transfer, line))| (Transfer { instruction, ..transfer }, line))
            .unzip(),
    )
}

#[cfg(test)]
mod tests {
    use alloy_primitives::keccak256;

    use super::*;

    /// The type hashes in the contracts: Safe 1.3 (`SAFE_TX_TYPEHASH`), the ERC-2612 reference,
    /// DAI, and USDC for ERC-3009.
    #[test]
    fn types_are_those_of_the_contracts() {
        for (text, hash) in [
            (SAFE_TX, "bb8310d486368db6bd6f849402fdd73ad53d316b5a4b2644ad6efe0f941286d8"),
            (PERMIT, "6e71edae12b1b97f4d1f60370fef10105fa2faae0126114a169c64845d6126c9"),
            (DAI_PERMIT, "ea2aa0a1be11a07ed86d755c93467f4f82362b452371d1ba94d1715123511acb"),
            (TRANSFER, "7c7c6cdb67a18743f49ec6fa9b35f50d52ed05cbed4cc592e13b44501c1a2267"),
            (RECEIVE, "d099cc98ef71107a616c4f0f941f04c322d8e254fe26b3c6668db87aae413de8"),
        ] {
            assert_eq!(hex::encode(keccak256(text)), hash, "{text}");
        }
    }
}
