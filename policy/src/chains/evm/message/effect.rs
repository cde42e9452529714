//! The effect of well-known typed data. It is shown, matched and counted like a transaction with
//! the same effect.
//!
//! | typed data | becomes |
//! |---|---|
//! | `SafeTx` of a Safe | the transfers, approvals and calls that the Safe would make, alone or in a batch |
//! | `PackedUserOperation` (ERC-4337) | the same for a smart account, and its gas |
//! | `Permit` of ERC-2612 and of DAI; all permits of Permit2 | [`Kind::Erc20Approve`] of the whole amount |
//! | `TransferWithAuthorization`, `ReceiveWithAuthorization` (ERC-3009) | [`Kind::Erc20Transfer`], for which a rule must name the type |
//! | anything else | [`Kind::TypedData`], for which a rule must name the type, and the contract or domain |
//!
//! A contract accepts signatures only for its exact type string. So a type that differs from these
//! in any way has no such effect, whatever its name. One that equals them is refused unless it is
//! bound to a contract and to the wallet's chain, since limits could not count it otherwise.
//!
//! The `CallReader` collects the effects of calls: the transfers that rules match, and the summary
//! that approvers read. `is_v1` means version 1 of that summary, whose wording is frozen.

use super::typed::{ChainBinding, Struct, TypedData, Value};
use crate::base::amount::Amount;
use crate::base::time::{MAX_INSTANT_MS, format_utc};
use crate::chains::evm::accounts::safe;
use crate::chains::evm::accounts::user_operation::{self, UserOperation};
use crate::chains::evm::calls::token::{PERMIT2, permit2_allowance};
use crate::chains::evm::calls::{CallReader, Effects, allowance_text, permit2_expiry};
use crate::chains::message::MessageRefusal;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::Transfer;
use crate::chains::transaction::wording::Wording;
use crate::chains::types::{Address, Asset, Kind};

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

/// Transfers, each with its summary line.
type Described = Vec<(Transfer, String)>;

/// Returns the effects of the wallet's signature over `data`, and the highest fee that it allows.
pub(super) fn of(
    data: &TypedData,
    mut reader: CallReader<'_>,
) -> Result<(Effects, Amount), DecodeError> {
    let message = &data.message;
    // Version 1 requires a chain id and a verifying contract of every type.
    if reader.is_v1() {
        contract_of(data, false)?;
    }

    let mut fee = Amount::ZERO;
    let mut trailer = Vec::new();
    // Decoded calls stand for the fields, and may be summarised. Other fields are shown in full.
    let shows_fields = match data.type_text.as_str() {
        safe::TYPE => {
            safe::read_confirmation(&mut reader, contract_of(data, false)?, message)?;
            false
        }
        user_operation::TYPE if !reader.is_v1() => {
            let operation = UserOperation::parse(contract_of(data, false)?, message)?;
            (fee, trailer) = operation.read(&mut reader)?;
            operation.is_opaque()
        }
        _ => {
            read_transfers(data, &mut reader)?;
            true
        }
    };

    let mut effects = if shows_fields {
        let mut effects = reader.finish(trailer);
        effects.lines.extend(data.heading().into_iter().chain(data.fields()));
        effects
    } else {
        reader.finish([trailer, data.heading()].concat())
    };

    // Without both `chainId` and `verifyingContract`, a rule must name the domain, except for a
    // permit. Rules match one typed value, so one from a nested Safe call is a violation.
    let is_permit = matches!(data.type_text.as_str(), PERMIT | DAI_PERMIT);
    let mut typed = data.for_rules(!data.domain.is_standard() && !is_permit);
    typed.authorization_end_ms = authorization_end_ms(data);
    if effects.remarks.typed.replace(typed).is_some() {
        effects.remarks.violation = Some(safe::nested_execution());
    }
    Ok((effects, fee))
}

/// Returns the verifying contract of typed data that must be bound to a contract and to the chain.
/// With `accepts_salt`, the domain's `salt` may hold the chain id, as in Polygon's bridged tokens.
fn contract_of(data: &TypedData, accepts_salt: bool) -> Result<[u8; 20], MessageRefusal> {
    let chain = data.domain.chain;
    if chain == ChainBinding::None || (chain == ChainBinding::Salt && !accepts_salt) {
        return Err(MessageRefusal::Domain(
            "names no chain id, which this type requires; set chainId",
        ));
    }
    data.domain.contract.ok_or(MessageRefusal::Domain(
        "names no verifying contract, which this type requires; set verifyingContract",
    ))
}

/// Reads typed data that makes no calls.
fn read_transfers(data: &TypedData, reader: &mut CallReader<'_>) -> Result<(), DecodeError> {
    let message = &data.message;
    let known = match data.type_text.as_str() {
        PERMIT => permit(message, contract_of(data, true)?),
        DAI_PERMIT => dai_permit(message, contract_of(data, true)?),
        TRANSFER | RECEIVE => authorization(message, contract_of(data, true)?),
        _ if data.domain.contract == Some(PERMIT2) => {
            contract_of(data, false)?;
            permit2(data, reader)
        }
        _ => return read_unknown(data, reader),
    };

    // Refuse a permit without transfers, because rules are checked only against transfers.
    let known = known.filter(|transfers| !transfers.is_empty());
    for (transfer, line) in
        known.ok_or_else(|| MessageRefusal::Permit { name: data.name.clone() })?
    {
        reader.push(transfer, vec![line])?;
    }
    Ok(())
}

/// Records typed data of unknown effect. Without a verifying contract, the wallet itself is the
/// destination.
fn read_unknown(data: &TypedData, reader: &mut CallReader<'_>) -> Result<(), DecodeError> {
    let contract = data.domain.contract;
    let from = Address::Ethereum(reader.wallet);
    let to = Address::Ethereum(contract.unwrap_or(reader.wallet));
    let transfer = new_transfer(Kind::TypedData, Asset::Native, from, to, Amount::ZERO);
    let index = reader.push(transfer, Vec::new())?;

    let binding = match (contract, data.domain.chain) {
        (None, ChainBinding::None) => "no contract and no chain",
        (None, _) => "no contract",
        (Some(_), ChainBinding::None) => "no chain, addressed to {to}",
        (Some(_), _) => return Ok(()),
    };
    let headline = format!("typed data of unknown effect, bound to {binding}");
    reader.caveats.wordings.insert(index, Wording::new(headline));
    Ok(())
}

const fn new_transfer(
    kind: Kind,
    asset: Asset,
    from: Address,
    to: Address,
    amount: Amount,
) -> Transfer {
    Transfer { kind, asset, from, to, amount, instruction: 0, selector: None }
}

/// Renders a Unix time in seconds.
fn instant(seconds: Amount) -> String {
    let ms = seconds.to_u64().and_then(|seconds| seconds.checked_mul(1000));
    match ms.filter(|ms| *ms <= MAX_INSTANT_MS) {
        Some(ms) => format_utc(ms),
        None => "the end of time".to_owned(),
    }
}

/// Builds an allowance that lasts for `duration`, from a permit with the deadline `usable_until`.
fn allowance(
    token: [u8; 20],
    owner: Address,
    spender: Address,
    amount: Amount,
    usable_until: &str,
    duration: &str,
) -> (Transfer, String) {
    let asset = Asset::Erc20(token);
    let transfer = new_transfer(Kind::Erc20Approve, asset, owner, spender, amount);
    let line = format!(
        "permit: {spender} may take {} of token {} from {owner} {duration}; it can be used until {usable_until}, and counts as spent",
        allowance_text(amount),
        Address::Ethereum(token)
    );
    (transfer, line)
}

fn permit(message: &Struct, token: [u8; 20]) -> Option<Described> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let owner = account("owner")?;
    let spender = account("spender")?;
    let usable_until = instant(message.amount("deadline")?);
    let (transfer, line) = allowance(
        token,
        owner,
        spender,
        message.amount("value")?,
        &usable_until,
        "at any time after",
    );
    Some(vec![(transfer, line)])
}

fn dai_permit(message: &Struct, token: [u8; 20]) -> Option<Described> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let owner = account("holder")?;
    let spender = account("spender")?;
    let amount = match message.get("allowed")? {
        Value::Bool(true) => Amount::MAX,
        _ => Amount::ZERO,
    };

    // For DAI, 0 means no expiry.
    let expiry = message.amount("expiry")?;
    let expiry = if expiry.is_zero() { Amount::MAX } else { expiry };
    let (transfer, line) =
        allowance(token, owner, spender, amount, &instant(expiry), "at any time after");
    Some(vec![(transfer, line)])
}

/// Decodes an ERC-3009 transfer, which anybody, or only its recipient, may submit to the token.
fn authorization(message: &Struct, token: [u8; 20]) -> Option<Described> {
    let account = |name| message.account(name).map(Address::Ethereum);
    let from = account("from")?;
    let to = account("to")?;
    let amount = message.amount("value")?;
    let transfer = new_transfer(Kind::Erc20Transfer, Asset::Erc20(token), from, to, amount);
    let line = format!(
        "transfer {amount} base units of token {} from {from} to {to}, which can be sent from {} until {}",
        Address::Ethereum(token),
        instant(message.amount("validAfter")?),
        instant(message.amount("validBefore")?),
    );
    Some(vec![(transfer, line)])
}

/// Returns the `validBefore` of an ERC-3009 transfer in milliseconds, or `None` for another type.
fn authorization_end_ms(data: &TypedData) -> Option<u64> {
    if !matches!(data.type_text.as_str(), TRANSFER | RECEIVE) {
        return None;
    }
    let seconds = data.message.amount("validBefore").and_then(Amount::to_u64);
    Some(seconds.map_or(u64::MAX, |seconds| seconds.saturating_mul(1000)))
}

/// Decodes a Permit2 permit. Returns `None` for any other type at that address.
fn permit2(data: &TypedData, reader: &mut CallReader<'_>) -> Option<Described> {
    let text = data.type_text.as_str();
    let begins = |beginning: &&str| text.starts_with(*beginning);
    let with_witness = PERMIT2_PREFIXES.iter().any(begins);
    if !PERMIT2_TYPES.contains(&text) && !with_witness {
        return None;
    }

    let message = &data.message;
    let spender = Address::Ethereum(message.account("spender")?);
    // Decide by type, not by field names: the spender chooses the name of a witness field.
    let is_lasting = matches!(data.name.as_str(), "PermitSingle" | "PermitBatch");
    reader.caveats.is_one_time = !is_lasting;
    let wallet = Address::Ethereum(reader.wallet);
    let (permitted, deadline) =
        if is_lasting { ("details", "sigDeadline") } else { ("permitted", "deadline") };
    let usable_until = instant(message.amount(deadline)?);

    let read_allowance = |value: &Value| {
        let Value::Struct(details) = value else {
            return None;
        };
        let amount = details.amount("amount")?;
        let duration = match details.amount("expiration") {
            Some(end) if reader.is_v1() => format!("until {}", instant(end)),
            Some(end) => permit2_expiry(end),
            None => "once".to_owned(),
        };
        let amount = if is_lasting { permit2_allowance(amount) } else { amount };
        Some(allowance(
            details.account("token")?,
            wallet,
            spender,
            amount,
            &usable_until,
            &duration,
        ))
    };

    match message.get(permitted)? {
        Value::List(items) => items.iter().map(read_allowance).collect(),
        single => Some(vec![read_allowance(single)?]),
    }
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
            (safe::TYPE, "bb8310d486368db6bd6f849402fdd73ad53d316b5a4b2644ad6efe0f941286d8"),
            (PERMIT, "6e71edae12b1b97f4d1f60370fef10105fa2faae0126114a169c64845d6126c9"),
            (DAI_PERMIT, "ea2aa0a1be11a07ed86d755c93467f4f82362b452371d1ba94d1715123511acb"),
            (TRANSFER, "7c7c6cdb67a18743f49ec6fa9b35f50d52ed05cbed4cc592e13b44501c1a2267"),
            (RECEIVE, "d099cc98ef71107a616c4f0f941f04c322d8e254fe26b3c6668db87aae413de8"),
        ] {
            assert_eq!(hex::encode(keccak256(text)), hash, "{text}");
        }
    }
}
